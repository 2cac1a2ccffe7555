/* it_tool_limits.c - what the tools report when Redis is full, a group refuses events, the history
 * is trimmed or a process is paused. */
#include "fixtures/gateway.h"
#include <sys/stat.h>

enum { WAIT_MS = 30000 };

/* Runs a shell command in which `evbus` uses the test's server. */
static struct program *shell(const char *command)
{
    char script[1000];
    snprintf(script, sizeof script, "evbus() { %s -s %s \"$@\"; }; %s", program_built("evbus"),
             server->socket, command);
    return program_start(NULL, (char *[]){"sh", "-c", script, NULL});
}

static void expect_end(struct program *program, int status, const char *message)
{
    if (program_end(program) != status || !strstr(program->err, message))
        ck_abort_msg("not status %d with \"%s\", but %d: %.1500s", status, message, program->status,
                     program->err);
    program_free(program);
}

/* The group accepts two events of the type "job". */
static void limit_group(void)
{
    evbus *bus = server_bus(server, NULL);
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(bus, "job", "group=g", handle_fail, NULL), WAIT_MS), 0);
    bus_end(bus);
    expect_end(shell("evbus groups -W 60 limit job g 2"), 0, "");
}

START_TEST(pub_names_refused_lines)
{
    limit_group();
    expect_end(shell("printf '{\"type\":\"%s\"}\\n' job job job job other job other | evbus pub -W "
                     "60 -l --envelope"),
               1, "\nevbus: line 4: not stored\nevbus: line 6: not stored: ");
}
END_TEST

START_TEST(pub_wait_fails_if_nobody_has_the_event)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER default resetkeys"), 0);
    expect_end(shell("evbus pub -W 60 --wait a"), 1, "has not stored the event");
    expect_end(shell("evbus pub -W 60 --wait a >&2"), 1, "failed: refused by Redis");
    expect_end(shell("evbus pub -W 60 --wait --json a >&2"), 1, "\"refused by Redis\"");
    expect_end(shell("evbus -X history.enabled=no pub -W 60 --wait a"), 0, "");
}
END_TEST

/* Follow-ups have no delivery reports. */
START_TEST(pub_names_unconfirmed_follow_ups)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER default -publish"), 0);
    expect_end(shell("export EVBUS_JOB=yes; seq 3 | evbus pub -W 60 -l job"), 4,
               "lines 1-3: possibly not stored");
}
END_TEST

/* The timeout also limits connecting, so it cannot be short. */
START_TEST(pub_names_unanswered_lines)
{
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
    struct program *tool = shell("seq 9 | evbus pub -l -X outbox.events=3 job");
    program_expect_err(tool, "stopped at line 4: nothing after line 3 was published");
    expect_end(tool, 27, "lines 1-3: ");
}
END_TEST

/* Starts `evbus pub -l` with an input that stays open. The shell runs `before` first. */
static struct program *start_endless(const char *before, const char *flags, FILE **input)
{
    char path[120], command[600];
    snprintf(path, sizeof path, "%s/lines", server->folder);
    ck_assert_int_eq(mkfifo(path, 0600), 0);
    snprintf(command, sizeof command, "%s\nexec %s -s %s pub -W 60 -l %s job <%s", before,
             program_built("evbus"), server->socket, flags, path);
    struct program *tool = shell(command);
    *input = fopen(path, "we");
    return tool;
}

static void write_lines(FILE *input, int count)
{
    while (count-- > 0)
        fputs("1\n", input);
    fflush(input);
}

static void publish_lines(FILE *input, int count, int stored)
{
    write_lines(input, count);
    struct wait wait = wait_for(WAIT_MS);
    while (server_command(server, "XLEN evbus:history:{0}") < stored)
        ck_assert_msg(wait_more(&wait), "the lines are not stored");
}

START_TEST(pub_reports_events_that_redis_forgot)
{
    FILE *input;
    struct program *tool = start_endless("", "-X failover.window=60s -X outbox.events=10", &input);
    publish_lines(input, 5, 5);
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    publish_lines(input, 50, 55);
    server_kill(server);
    server_run(server);
    publish_lines(input, 1, 6);
    program_expect_err(tool, "Redis has lost up to ");
    fclose(input);
    expect_end(tool, 1, "Redis has lost up to ");
}
END_TEST

static const int end_signals[] = {SIGTERM, SIGINT, SIGHUP};

static int count_printed_lines(struct program *tool)
{
    int lines = 0;
    program_expect_out(tool, "\n");
    for (const char *at = tool->out; (at = strchr(at, '\n')); at++)
        lines++;
    return lines;
}

/* The unfinished last line is not published. */
START_TEST(pub_reports_refusals_at_once_and_after_a_signal)
{
    FILE *input;
    limit_group();
    signal(end_signals[_i], SIG_DFL);
    struct program *tool = start_endless("", _i ? "--wait --bytes" : "--wait", &input);
    write_lines(input, 3);
    program_expect_err(tool, "line 3: not stored: ");
    ck_assert_ptr_nonnull(strstr(tool->err, "limit"));
    fputs("4\n5\n6", input);
    fflush(input);
    for (struct wait wait = wait_for(WAIT_MS); count_printed_lines(tool) < 5;)
        ck_assert_msg(wait_more(&wait), "not all outcomes are printed: %s", tool->out);
    program_signal(tool, end_signals[_i]);
    expect_end(tool, 128 + end_signals[_i],
               "nothing after line 5 was published\nevbus: lines 4-5: not stored\nevbus: 3 of 5 ");
    fclose(input);
}
END_TEST

START_TEST(pub_reports_a_full_redis_while_it_waits_for_input)
{
    FILE *input;
    struct program *tool = start_endless("", "", &input);
    publish_lines(input, 1, 1);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
    write_lines(input, 3);
    program_expect_err(tool, "events are waiting for Redis: Redis is out of memory");
    program_signal(tool, SIGTERM);
    expect_end(tool, 128 + SIGTERM, "3 of 4 events were not confirmed");
    fclose(input);
}
END_TEST

/* As under nohup(1), or in the background of a script. */
START_TEST(pub_leaves_ignored_signals_ignored)
{
    FILE *input;
    struct program *tool = start_endless("trap '' INT HUP", "", &input);
    publish_lines(input, 1, 1);
    program_signal(tool, SIGINT);
    program_signal(tool, SIGHUP);
    publish_lines(input, 1, 2);
    fclose(input);
    expect_end(tool, 0, "");
}
END_TEST

START_TEST(follow_ups_are_reported_while_the_input_is_open)
{
    FILE *input;
    ck_assert_int_eq(server_command(server, "ACL SETUSER default -publish"), 0);
    struct program *tool = start_endless("export EVBUS_JOB=yes", "", &input);
    write_lines(input, 1);
    program_expect_err(tool, "needs +publish");
    fclose(input);
    expect_end(tool, 4, "line 1: possibly not stored");
}
END_TEST

START_TEST(long_running_commands_report_a_refusal)
{
    static const char *const commands[] = {"pub -W 60 --count 2 --interval 1h job",
                                           "bench -W 1h --events 1"};
    char command[400];
    ck_assert_int_eq(server_command(server, "ACL SETUSER default -publish"), 0);
    snprintf(command, sizeof command, "exec %s -s %s %s", program_built("evbus"), server->socket,
             commands[_i]);
    struct program *tool = shell(command);
    program_expect_err(tool, "needs +publish");
    program_signal(tool, SIGTERM);
    expect_end(tool, 128 + SIGTERM, "");
}
END_TEST

START_TEST(responder_reports_a_refused_reply)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER mute on >p ~* &* +@all -publish"), 0);
    struct program *responder = program_start(
        NULL, (char *[]){(char *)program_built("evbus"), "-s", server->socket, "--user", "mute",
                         "-a", "p", "reply", "--exec", "echo 1", "question", NULL});
    struct wait wait = wait_for(WAIT_MS);
    while (server_command(server, "PUBLISH evbus:events:question {}") < 1)
        ck_assert_msg(wait_more(&wait), "the responder does not subscribe");
    struct program *requester =
        program_start_tool(NULL, (char *[]){(char *)program_built("evbus"), "-s", server->socket,
                                            "request", "question", NULL});
    program_expect_err(responder, "needs +publish");
    program_free(requester);
    program_free(responder);
}
END_TEST

START_TEST(bench_keeps_little_in_redis)
{
    expect_end(shell("evbus bench -X history.max.bytes=1GiB --events 300 --size 100000"), 0, "");
    long long bytes =
        server_command(server, "MEMORY USAGE evbus:inbox:bench:history:{0} SAMPLES 0");
    ck_assert_int_gt(bytes, 0);
    ck_assert_int_lt(bytes, 6 << 20);
}
END_TEST

START_TEST(bench_ends_when_redis_is_full)
{
    static const char *const commands[] = {
        "evbus bench -W 200ms", "evbus bench -W 200ms --events 1", "evbus bench -W 200ms --rate 1",
        "evbus bench -W 200ms -X outbox.events=10"};
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
    if (server_command(server, "SUBSCRIBE probe") < 0) { /* as in Redis 8.8 */
        expect_end(shell(commands[0]), 1, "raise maxmemory");
        return;
    }
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++)
        expect_end(shell(commands[i]), 27, "events were received, and none for 0.2 s");
}
END_TEST

START_TEST(jobs_names_the_holder_of_a_trimmed_event)
{
    evbus *bus = server_bus(server, "lease.ttl", "60s", NULL);
    evbus_sub *sub =
        bus_subscribe(bus, "paid", "durable=ledger retries=forever", handle_fail, NULL);
    ck_assert_int_eq(evbus_sub_wait(sub, WAIT_MS), 0);
    expect_end(shell("evbus pub -W 60 --id held paid 1"), 0, "");
    expect_end(shell("evbus pub -W 60 -X history.max.events=1 --count 1000 other 1"), 0, "");
    expect_end(shell("evbus jobs -W 60 --id held"), 1,
               "may still hold it in memory\nevbus: durable ledger (paid) has not passed");
    bus_end(bus);
}
END_TEST

/* The event and the pause usually fall between the same two samples. */
START_TEST(chart_shows_one_event_in_a_slow_tick)
{
    if (skip_without_gateway())
        return;
    start(NULL);
    answers(ask(NULL, "/api/events/publish", "{\"type\":\"rare\"}"), "201", "");
    program_signal(gateway, SIGSTOP);
    nap_us(2100000);
    program_signal(gateway, SIGCONT);
    ask_until(NULL, "/dashboard/state", "[1,");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("tool: limits");
    add(suite, "refused_lines", pub_names_refused_lines);
    add(suite, "pub_nobody", pub_wait_fails_if_nobody_has_the_event);
    add(suite, "follow_ups", pub_names_unconfirmed_follow_ups);
    suite_realtime(add(suite, "unanswered_lines", pub_names_unanswered_lines));
    add(suite, "rollback", pub_reports_events_that_redis_forgot);
    TCase *tcase = add(suite, "signals", pub_reports_refusals_at_once_and_after_a_signal);
    tcase_add_loop_test(tcase, pub_reports_refusals_at_once_and_after_a_signal, 1, 3);
    add(suite, "full_redis", pub_reports_a_full_redis_while_it_waits_for_input);
    add(suite, "ignored_signals", pub_leaves_ignored_signals_ignored);
    add(suite, "endless_follow_ups", follow_ups_are_reported_while_the_input_is_open);
    tcase = add(suite, "long_running", long_running_commands_report_a_refusal);
    tcase_add_loop_test(tcase, long_running_commands_report_a_refusal, 1, 2);
    add(suite, "refused_reply", responder_reports_a_refused_reply);
    add(suite, "bench_memory", bench_keeps_little_in_redis);
    add(suite, "bench_ends", bench_ends_when_redis_is_full);
    add(suite, "trimmed_event", jobs_names_the_holder_of_a_trimmed_event);
    add(suite, "slow_tick", chart_shows_one_event_in_a_slow_tick);
    return suite_run(suite, argc, argv);
}
