/* it_tool_pipes.c - evbus pub and --exec in shell scripts: causes, timeouts and standard input. */
#include "harness/program.h"
#include "harness/server.h"
#include "harness/suite.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;

static void set_up(void)
{
    char tool[1024];
    server = server_start(NULL);
    program_set_patience();
    snprintf(tool, sizeof tool, "%s -s %s", program_built("evbus"), server->socket);
    setenv("E", tool, 1);
    strcat(tool, " pub -W 60");
    setenv("PUB", tool, 1);
}

static void tear_down(void)
{
    server_free(server);
}

static struct program *start(const char *script)
{
    return program_start(NULL, (char *[]){"sh", "-c", (char *)script, NULL});
}

/* `out` and `err` are parts of its output; `err` NULL: there is no message. */
static void expect_end(struct program *program, int status, const char *out, const char *err)
{
    ck_assert_msg(program_end(program) == status && strstr(program->out, out) &&
                      (err ? strstr(program->err, err) != NULL : !program->err[0]),
                  "status %d; out: %.900s; err: %.900s", program->status, program->out,
                  program->err);
    program_free(program);
}

static void expect(const char *script, int status, const char *out, const char *err)
{
    expect_end(start(script), status, out, err);
}

static struct program *start_listener(const char *script)
{
    struct program *program = start(script);
    program_expect_err(program, "listening");
    return program;
}

static const struct {
    const char *options, *command, *correlation;
} causes[] = {
    {"-X correlation.inherit=true", "$PUB --id new out", "flow trace"},
    {"--group g", "$PUB out", "flow trace"},
    {"", "$PUB --attr traceparent=own out", "flow own"},
    {"", "$PUB --correlation own out", "own "},
    {"", "EVBUS_TYPE=evbus.gap $PUB --id new out", "new "},
    {"-X correlation.inherit=no", "$PUB --id new out", "new "},
};

START_TEST(command_inherits_from_its_event)
{
    char text[256];
    struct program *next =
        start_listener("exec $E sub -v -C 1 "
                       "--exec 'echo \"<$EVBUS_CORRELATION $EVBUS_TRACEPARENT>\"' out");
    snprintf(text, sizeof text, "exec $E sub -v -C 1 %s --exec 'echo \"<$({ %s; } 2>&1)>\"' in",
             causes[_i].options, causes[_i].command);
    struct program *worker = start_listener(text);
    expect("$PUB --correlation flow --attr traceparent=trace in", 0, "", NULL);
    expect_end(worker, 0, "<>", ""); /* no warning about its variables or the envelope on stdin */
    snprintf(text, sizeof text, "<%s>", causes[_i].correlation);
    expect_end(next, 0, text, "");
}
END_TEST

START_TEST(command_records_its_cause)
{
    struct program *worker = start_listener("exec $E sub -v -C 1 "
                                            "--exec '$PUB out; $PUB --correlation flow same' in");
    expect("$PUB --id cause --correlation flow in", 0, "", NULL);
    expect_end(worker, 0, "", "");
    expect("$E history -W 60 --json --type out", 0, "\"evbuscause\":\"cause\"", "");
    expect("$E history -W 60 --json --type same", 0, "\"evbuscause\":\"cause\"", "");
}
END_TEST

static const struct {
    const char *options, *command, *status;
} limited[] = {
    {"--group first", "$PUB --count 3 next", "<0>"},
    {"--group first", "$PUB --wait next", "<1>"},
    {"--group first", "$PUB -X event.max.bytes=8 next 12345678901", "<1>"},
    {"", "$PUB next", "<1>"},
};

START_TEST(backlog_limit_exempts_the_output_of_a_job)
{
    char text[256];
    struct program *member = start_listener("exec $E sub -v -C 1 --group second next");
    expect("$PUB next", 0, "", NULL);
    expect_end(member, 0, "", "");
    expect("$E groups -W 60 limit next second 1 && $PUB next", 0, "", NULL);
    expect("$PUB next", 1, "", "limit");
    snprintf(text, sizeof text, "exec $E sub -v -C 1 %s --exec '%s; echo \"<$?>\"' in",
             limited[_i].options, limited[_i].command);
    struct program *worker = start_listener(text);
    expect("$PUB in", 0, "", NULL);
    expect_end(worker, 0, limited[_i].status, "");
}
END_TEST

START_TEST(request_inherits_from_its_event)
{
    struct program *last =
        start_listener("exec $E reply -v -C 1 --exec 'echo $EVBUS_CORRELATION' b");
    struct program *first = start_listener("exec $E reply -v -C 1 --exec '$E request -W 60 b' a");
    expect("$E request -W 60 --correlation flow a", 0, "flow", NULL);
    expect_end(first, 0, "", "");
    expect_end(last, 0, "", "");
}
END_TEST

START_TEST(job_that_times_out_is_retried_and_dead_lettered)
{
    struct program *worker =
        start_listener("exec $E sub -v -C 2 --group g -X group.retries=1 -X group.retry.delay=10ms "
                       "--job-timeout 100ms --exec 'sleep 600 | cat' job");
    expect("$PUB job", 0, "", NULL);
    expect_end(worker, 1, "", "timed out after 0.1 s");
    expect("$E dead -W 60 list --json", 0, "timed out after 0.1 s", "");
    expect("$E sub --job-timeout 1 job", 2, "", "requires --exec");
}
END_TEST

/* The producer is left with most of its data. */
START_TEST(reading_stops_at_the_size_limit)
{
    expect("{ head -c 20000000 /dev/zero || echo stopped >&2; } | $PUB --bytes --file - a", 1, "",
           "stopped");
    expect("$PUB --bytes --file /dev/zero a", 1, "", "event.max.bytes allows 1048576");
    expect("head -c 2097152 /dev/zero | $PUB -X event.max.bytes=2MiB --bytes --file - a", 0, "",
           NULL);
    expect("printf '1\\n%020000d\\n3' 2 | $PUB -X event.max.bytes=1kB -l --wait a | grep -c acked",
           0, "2", "line 2: the data is too large");
}
END_TEST

START_TEST(ignored_input_is_reported_and_left)
{
    expect("printf '1\\nrest' | { read -r first; $PUB a; cat; }", 0, "rest", "--file -");
    expect("$PUB a </bin/sh", 0, "", "--file -");
    expect("printf '1\\n2\\n' | while read -r n; do $PUB a $n; done", 0, "", NULL);
    expect("$PUB a </dev/null && : | $PUB a", 0, "", NULL);
}
END_TEST

static const char *const consumers[] = {"--group g", "--durable d"};

static void store_five_jobs(const char *consumer)
{
    setenv("AS", consumer, 1);
    struct program *first = start_listener("exec $E sub -v -C 1 $AS job");
    expect("seq 0 5 | $PUB -l job", 0, "", NULL);
    expect_end(first, 0, "", "");
}

/* The reader exits only when the third line is in the pipe. */
START_TEST(line_that_the_reader_has_not_taken_is_delivered_again)
{
    store_five_jobs(consumers[_i]);
    expect("$E sub $AS --format %d job | { read -r a; read -r b; echo \"<$a $b>\";"
           "bash -c 'until read -t 0; do sleep 0.01; done'; }",
           0, "<1 2>", "");
    expect("$E sub $AS -C 3 --format %d job | sort | tr -d '\\n'", 0, "345", "");
}
END_TEST

START_TEST(timeout_ends_the_wait_for_the_reader)
{
    store_five_jobs(consumers[_i]);
    setenv("FIFO", server->folder, 1);
    expect("mkfifo $FIFO/out; $E sub $AS -W 1 job 1<>$FIFO/out", 27, "", "within 1 s");
    expect("$E sub $AS -C 5 --format %d job | sort | tr -d '\\n'", 0, "12345", "");
}
END_TEST

#define WAITING "history -W 60 --waiting --json"

static const char *const formats[] = {"", "-X wire.format=cloudevents",
                                      "-X wire.time=unix -X wire.attributes=beside"};

/* Another key.prefix stands for the other server. */
START_TEST(scheduled_events_are_copied_with_their_due_times)
{
    setenv("FORMAT", formats[_i], 1);
    expect("$PUB $FORMAT --delay 7d --id week --attr a=1 t '{\"evbusscheduled\":true}' &&"
           "$PUB $FORMAT --delay 30d --id month t",
           0, "", NULL);
    expect("$E " WAITING " | $PUB -X key.prefix=new: --envelope -l", 0, "", NULL);
    expect("show() { $E \"$@\" " WAITING " | sed 's/\"node\":\"[0-9a-f]*\"//'; };"
           "[ \"$(show)\" = \"$(show -X key.prefix=new:)\" ] && show | grep -c 'true}$'",
           0, "2\n", NULL);
    expect("$E -X key.prefix=new: history -W 60", 0, "", "no events");
    expect("$E " WAITING " --limit 1", 0, "month", "use --until for earlier ones");
}
END_TEST

#define FUTURE "\"eventId\":\"e\",\"type\":\"t\",\"timestamp\":\"2031-01-02T03:04:05.678Z\""
#define PAST   "\"eventId\":\"e\",\"type\":\"t\",\"timestamp\":\"2021-01-02T03:04:05.678Z\""

static const struct {
    const char *envelope, *options, *list, *ending;
} marks[] = {
    {"{ \"evbusscheduled\" : true ,\n" FUTURE ",\"data\":1}", "", "--waiting",
     "\"e\",\"data\":1,\"evbusscheduled\":true}"},
    {"{" FUTURE ",\"data\":\"\\\"}\" ,\n\"evbusscheduled\":true\n}", "", "--waiting",
     "\"e\",\"data\":\"\\\"}\",\"evbusscheduled\":true}"},
    {"{" FUTURE ",\"evbusscheduled\":true,\"data\":1}", "--delay 0s", "", "\"e\",\"data\":1,"},
    {"{" PAST ",\"evbusscheduled\":true,\"data\":1}", "", "", "\"e\",\"data\":1,"},
    {"{" FUTURE ",\"data\":1}", "", "", "\"e\",\"data\":1,"},
    {"{" FUTURE ",\"attrs\":{\"evbusscheduled\":true},\"data\":1}", "", "", "true},\"data\":1,"},
    {"{" FUTURE ",\"evbusscheduled\":false,\"data\":1}", "", "", "false},\"data\":1,"},
};

START_TEST(only_the_top_level_mark_schedules_an_envelope)
{
    setenv("ENVELOPE", marks[_i].envelope, 1);
    setenv("OPTIONS", marks[_i].options, 1);
    setenv("LIST", marks[_i].list, 1);
    expect("printf %s \"$ENVELOPE\" | $PUB --envelope $OPTIONS", 0, "", NULL);
    expect("$E history -W 60 --json $LIST", 0, marks[_i].ending, NULL);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool, pipes");
    TCase *tests = tcase_create("pipes");
    tcase_add_checked_fixture(tests, set_up, tear_down);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, command_inherits_from_its_event, 0, sizeof causes / sizeof *causes);
    tcase_add_test(tests, request_inherits_from_its_event);
    tcase_add_test(tests, command_records_its_cause);
    tcase_add_loop_test(tests, backlog_limit_exempts_the_output_of_a_job, 0,
                        sizeof limited / sizeof limited[0]);
    tcase_add_test(tests, job_that_times_out_is_retried_and_dead_lettered);
    tcase_add_test(tests, reading_stops_at_the_size_limit);
    tcase_add_test(tests, ignored_input_is_reported_and_left);
    tcase_add_loop_test(tests, line_that_the_reader_has_not_taken_is_delivered_again, 0, 2);
    tcase_add_loop_test(tests, timeout_ends_the_wait_for_the_reader, 0, 2);
    tcase_add_loop_test(tests, scheduled_events_are_copied_with_their_due_times, 0,
                        sizeof formats / sizeof formats[0]);
    tcase_add_loop_test(tests, only_the_top_level_mark_schedules_an_envelope, 0,
                        sizeof marks / sizeof marks[0]);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
