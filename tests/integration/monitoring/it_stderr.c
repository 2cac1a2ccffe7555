/* it_stderr.c - what a program without a log finds on standard error. Each case runs this program
 * again, because the library notes descriptor 2 when it is loaded. */
#include "harness/callbacks.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

enum { FILE_LIMIT = 1 << 20 };

static const char *self;
static char output[8192];

/* ---- the program ---- */

static void overflow_queue(evbus *bus, const char *options)
{
    evbus_queue *queue = evbus_queue_open(bus, options);
    evbus_sub *sub = evbus_queue_subscribe(queue, "t", NULL, 0);
    for (int i = 0; i < 11; i++)
        evbus_publish(bus, "t", "1");
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
}

static void leave_explicit_backlog(evbus *bus, bool closes)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "t", "ack=explicit", 0);
    for (int i = 0; i < 11; i++)
        evbus_publish(bus, "t", "1");
    if (closes)
        evbus_close(bus, -1);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
}

/* Leaves two files with an event each. The next bus takes the first as its own. */
static void leave_outbox_files(void)
{
    evbus *buses[2];
    for (int i = 0; i < 2; i++) {
        buses[i] = evbus_open_env(NULL, "log.stderr=no");
        evbus_publish(buses[i], "t", "1");
    }
    for (int i = 0; i < 2; i++)
        evbus_free(buses[i]);
}

static void publish_in_an_outage(evbus *bus, const char *steps)
{
    struct wait wait = wait_for(SOON);
    while (evbus_stat(bus, "connect_errors") == 0 && wait_more(&wait))
        continue;
    for (int i = 0; i < 11; i++) {
        evbus_event *event = evbus_event_new("t");
        if (strstr(steps, "report") && (i > 0 || !strstr(steps, "report-ten")))
            evbus_publish_report(bus, event, 0, report_ignore, NULL);
        else
            evbus_publish_event(bus, event, strstr(steps, "batch") ? EVBUS_BATCH : 0);
        evbus_event_unref(event);
    }
}

static int run_program(const char *steps)
{
    int flags = fcntl(STDERR_FILENO, F_GETFL);
    signal(SIGPIPE, SIG_DFL);
    signal(SIGXFSZ, SIG_DFL);
    if (strstr(steps, "file-limit"))
        setrlimit(RLIMIT_FSIZE, &(struct rlimit){FILE_LIMIT, FILE_LIMIT});
    if (strstr(steps, "default-log"))
        evbus_set_log(NULL, 0, NULL, NULL);
    if (strstr(steps, "orphans"))
        leave_outbox_files();
    evbus *bus = evbus_default();
    if (strstr(steps, "own-log"))
        evbus_set_log(bus, 0, NULL, NULL);
    if (strstr(steps, "reuse"))
        dup2(STDOUT_FILENO, STDERR_FILENO);
    if (strstr(steps, "comma")) /* a warning on this thread */
        evbus_unsubscribe(evbus_subscribe(bus, "t", "claim=a,size=3", handle_ok, NULL));
    if (strstr(steps, "explicit"))
        leave_explicit_backlog(bus, strstr(steps, "close"));
    else if (strstr(steps, "close"))
        evbus_close(bus, -1);
    else if (strstr(steps, "queue"))
        overflow_queue(bus, strstr(steps, "size="));
    else
        publish_in_an_outage(bus, steps);
    if (strstr(steps, "abort"))
        _exit(0);
    if (!strstr(steps, "exit"))
        evbus_free(bus);
    return !bus || (!strstr(steps, "reuse") && flags != fcntl(STDERR_FILENO, F_GETFL));
}

/* ---- the tests ---- */

/* `setting` is an environment variable, or NULL. */
static void run(const char *steps, const char *setting, int out, int error)
{
    char path[200];
    snprintf(path, sizeof path, "EVBUS_REDIS_PATH=%s/no-server", suite_folder());
    char *mode = strstr(steps, "queue") ? "EVBUS_BUS_MODE=local-only" : path;
    char *environment[] = {strstr(steps, "empty-url") ? "EVBUS_REDIS_URL=" : mode,
                           "EVBUS_CLOSE_TIMEOUT=50ms", "EVBUS_OUTBOX_BYTES=4MiB", (char *)setting,
                           NULL};
    char *words[] = {(char *)self, "program", (char *)steps, NULL};
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        dup2(out, STDOUT_FILENO);
        dup2(error, STDERR_FILENO);
        execve(self, words, environment);
        _exit(127);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, 0);
}

static void read_output(const int fds[2])
{
    close(fds[1]);
    size_t length = 0;
    for (ssize_t n; (n = read(fds[0], output + length, sizeof output - 1 - length)) > 0;)
        length += (size_t)n;
    close(fds[0]);
}

static const struct {
    const char *steps, *setting;
    const char *line; /* part of the only line about drops; NULL: there is none */
} programs[] = {
    /* Real time: at exit, the library waits only half a second for its loop to count these. */
    {"outbox exit", NULL, "11 events were dropped unsent when the bus ended (Redis: "},
    {"queue size=10", NULL, "1 event was dropped from the full backlog of the queue for t"},
    {"abort queue size=10", NULL, "1 event was dropped from the full backlog"},
    {"outbox report-ten", "EVBUS_OUTBOX_EVENTS=10",
     "1 event was dropped because the outbox was full (Redis: "},
    {"outbox", NULL, "11 events were dropped unsent when the bus ended (Redis: "},
    {"outbox", NULL, "call evbus_close() before freeing the bus"},
    {"outbox batch", NULL, "11 events were dropped"},
    {"outbox report", NULL, NULL},
    {"own-log outbox", NULL, NULL},
    {"outbox", "EVBUS_LOG_STDERR=no", NULL},
    {"abort outbox", NULL, NULL},   /* an outage */
    {"queue size=100", NULL, NULL}, /* unsubscribing */
    {"queue size=10 full=drop-oldest", NULL, NULL},
    {"queue size=10", "EVBUS_QUEUE_FULL=drop-newest", NULL},
    {"outbox", "EVBUS_OUTBOX_FULL=off", NULL},
    {"outbox report", "EVBUS_OUTBOX_EVENTS=10", NULL},
    {"own-log queue size=10", NULL, NULL},
    {"default-log queue size=10", NULL, NULL},
    {"queue size=10", "EVBUS_LOG_STDERR=no", NULL},
    {"queue size=10", "EVBUS_LOG_LEVEL=none", NULL},
    {"queue size=10", "EVBUS_LOG_LEVEL=error", NULL},
    {"queue size=10", "LOG_LEVEL=silent", NULL},
    {"queue size=10", "EVBUS_LOG_LEVEL=warning", "1 event was dropped"},
    {"queue size=10", "EVBUS_LOG_LEVEL=debug", "1 event was dropped"},
    {"queue size=10", "LOG_LEVEL=info", "1 event was dropped"},
    {"explicit queue close", NULL, "11 events that waited for handlers were dropped"},
    {"explicit queue close", "EVBUS_LOG_STDERR=yes", "11 events that waited for handlers"},
    {"own-log explicit queue close", NULL, NULL},
    {"explicit queue", NULL, NULL}, /* unsubscribing */
};

START_TEST(only_unexpected_drops_are_written)
{
    int fds[2];
    ck_assert_int_eq(pipe(fds), 0);
    run(programs[_i].steps, programs[_i].setting, STDOUT_FILENO, fds[1]);
    read_output(fds);
    const char *steps = programs[_i].steps, *line = programs[_i].line;
    int drops = 0, others = 0;
    ck_assert_msg(!line || strstr(output, line), "%s", output);
    for (char *rest, *at = strtok_r(output, "\n", &rest); at; at = strtok_r(NULL, "\n", &rest)) {
        drops += strstr(at, " dropped") != NULL;
        others += strstr(at, " dropped") == NULL;
    }
    ck_assert_int_eq(drops, line != NULL);
    bool has_outage = strstr(steps, "outbox"), times_out = strstr(steps, "exit");
    ck_assert_int_le(others, has_outage + times_out);
}
END_TEST

/* Runs the program, and counts a text on its standard error. */
static int count_written(const char *steps, const char *setting, const char *text)
{
    int fds[2], count = 0;
    ck_assert_int_eq(pipe(fds), 0);
    run(steps, setting, STDOUT_FILENO, fds[1]);
    read_output(fds);
    for (const char *at = output; (at = strstr(at, text)); at++)
        count++;
    return count;
}

START_TEST(remaining_orphans_are_written_once)
{
    char setting[200];
    snprintf(setting, sizeof setting, "EVBUS_OUTBOX_FILE=%s/outboxes-XXXXXX", suite_folder());
    ck_assert_ptr_nonnull(mkdtemp(strchr(setting, '=') + 1));
    ck_assert_int_eq(count_written("orphans close", setting, "1 event of ended processes"), 1);
}
END_TEST

static const struct {
    const char *steps, *setting;
    int warnings;
} required_redis[] = {
    {"empty-url close", "EVBUS_HEALTH_REQUIRE_REDIS=yes", 1},
    {"empty-url close", "EVBUS_HEALTH_REQUIRE_REDIS=no", 0},
    {"queue close", "EVBUS_HEALTH_REQUIRE_REDIS=yes", 0}, /* local-only */
    {"close", "EVBUS_HEALTH_REQUIRE_REDIS=yes", 0},       /* an outage */
};

START_TEST(required_redis_that_is_not_configured_is_written_once)
{
    ck_assert_int_eq(count_written(required_redis[_i].steps, required_redis[_i].setting,
                                   "no Redis is configured"),
                     required_redis[_i].warnings);
}
END_TEST

START_TEST(reused_descriptor_is_left_alone)
{
    int data[2];
    ck_assert_int_eq(pipe(data), 0);
    run("reuse queue size=10", NULL, data[1], STDERR_FILENO);
    read_output(data);
    ck_assert_str_eq(output, "");
}
END_TEST

/* A pipe or a socket whose reader has gone, or does not read. */
START_TEST(unwritable_descriptor_neither_blocks_nor_kills)
{
    int fds[2];
    ck_assert_int_eq(_i % 2 ? socketpair(AF_UNIX, SOCK_STREAM, 0, fds) : pipe(fds), 0);
    if (_i < 2) {
        close(fds[0]);
    } else {
        fcntl(fds[1], F_SETFL, O_NONBLOCK);
        while (write(fds[1], output, sizeof output) > 0)
            continue;
        fcntl(fds[1], F_SETFL, 0);
    }
    run("queue size=10", NULL, STDOUT_FILENO, fds[1]);
}
END_TEST

START_TEST(log_to_a_broken_pipe_does_not_kill)
{
    int fds[2];
    ck_assert_int_eq(pipe(fds), 0);
    close(fds[0]);
    run("comma queue size=10", "EVBUS_LOG_STDERR=yes", STDOUT_FILENO, fds[1]);
}
END_TEST

/* As under systemd. */
START_TEST(socket_gets_the_line)
{
    int fds[2];
    ck_assert_int_eq(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
    run("queue size=10", NULL, STDOUT_FILENO, fds[1]);
    read_output(fds);
    ck_assert_msg(strstr(output, "1 event was dropped") != NULL, "%s", output);
}
END_TEST

START_TEST(file_at_its_size_limit_does_not_kill)
{
    FILE *file = tmpfile();
    ck_assert_ptr_nonnull(file);
    ck_assert_int_eq(lseek(fileno(file), FILE_LIMIT, SEEK_SET), FILE_LIMIT);
    run("file-limit queue size=10", NULL, STDOUT_FILENO, fileno(file));
    ck_assert_int_eq(lseek(fileno(file), 0, SEEK_END), 0);
    fclose(file);
}
END_TEST

int main(int argc, char **argv)
{
    self = argv[0];
    if (argc == 3 && strcmp(argv[1], "program") == 0)
        return run_program(argv[2]);
    Suite *suite = suite_create("stderr");
    TCase *tests = tcase_create("stderr");
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, only_unexpected_drops_are_written, 1,
                        sizeof programs / sizeof programs[0]);
    tcase_add_test(tests, remaining_orphans_are_written_once);
    tcase_add_loop_test(tests, required_redis_that_is_not_configured_is_written_once, 0,
                        sizeof required_redis / sizeof *required_redis);
    tcase_add_test(tests, reused_descriptor_is_left_alone);
    tcase_add_loop_test(tests, unwritable_descriptor_neither_blocks_nor_kills, 0, 4);
    tcase_add_test(tests, log_to_a_broken_pipe_does_not_kill);
    tcase_add_test(tests, socket_gets_the_line);
    tcase_add_test(tests, file_at_its_size_limit_does_not_kill);
    suite_add_tcase(suite, tests);
    tests = suite_realtime(tcase_create("realtime"));
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, only_unexpected_drops_are_written, 0, 1);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
