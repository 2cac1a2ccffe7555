/* it_examples.c - the example programs, the demo, and the documents that speak of them. */
#include "harness/bus.h"
#include "harness/child.h"
#include "harness/http.h"
#include "harness/program.h"
#include "harness/sentinel.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus.h>
#include <fcntl.h>
#include <glob.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static void contains(const char *text, const char *part)
{
    if (!strstr(text, part))
        ck_abort_msg("no \"%s\" in: %.1500s", part, text);
}

static struct program *run(int status, const char *input, char *const argv[])
{
    struct program *program = program_start(input, argv);
    program_end(program);
    if (program->status != status)
        ck_abort_msg("%s: exit %d, not %d; out: %.1500s\nerr: %.1500s", argv[0], program->status,
                     status, program->out, program->err);
    return program;
}

static struct program *shell(const char *script)
{
    char *argv[] = {"sh", "-c", (char *)script, NULL};
    return run(0, NULL, argv);
}

/* For the programs that are started next. */
static void use_server(const struct server *server)
{
    setenv("EVBUS_REDIS_PATH", server->socket, 1);
    program_set_patience();
}

static char *read_text(const char *path)
{
    enum { ROOM = 1 << 18 };
    char *text = calloc(1, ROOM);
    FILE *file = fopen(path, "re");
    ck_assert_msg(file && text, "%s is not there: tests run in the folder of the Makefile", path);
    size_t length = fread(text, 1, ROOM - 1, file);
    ck_assert_uint_lt(length, ROOM - 1);
    fclose(file);
    return text;
}

/* ---- the programs ---- */

START_TEST(hello)
{
    char *argv[] = {(char *)program_built("hello"), NULL};
    struct program *program = run(0, NULL, argv);
    ck_assert_str_eq(program->out, "task.created 7\n");
    program_free(program);
}
END_TEST

/* Four spans of one trace. */
START_TEST(tracing)
{
    char *argv[] = {(char *)program_built("tracing"), NULL}, trace[16];
    struct program *program = run(0, NULL, argv);
    int count = 0;
    snprintf(trace, sizeof trace, "%.14s", program->out);
    for (const char *at = program->out; (at = strstr(at, trace)); at++)
        count++;
    ck_assert_msg(count == 4 && strstr(program->out, "parent none  publish order.paid"), "%s",
                  program->out);
    program_free(program);
}
END_TEST

START_TEST(own_loop)
{
    char *argv[] = {(char *)program_built("own_loop"), NULL};
    struct program *program = run(0, NULL, argv);
    ck_assert_str_eq(program->out, "clock.tick {\"n\":1}\nclock.tick {\"n\":2}\n"
                                   "clock.tick {\"n\":3}\nclosed: no error\n");
    program_free(program);
}
END_TEST

START_TEST(queue_poll_alone)
{
    char *argv[] = {(char *)program_built("queue_poll"), NULL};
    struct program *program = run(0, "a.b {\"x\":1}\n\nc\nbad..type {}\nd.e not json\n", argv);
    ck_assert_str_eq(program->out,
                     "a.b {\"x\":1}\nc \nd.e not json\n"); /* nobody checks local data */
    contains(program->err, "bad..type: ");
    program_free(program);
}
END_TEST

START_TEST(queue_poll_and_redis)
{
    struct server *server = server_start(NULL);
    char command[512];
    use_server(server);
    snprintf(command, sizeof command, "mkfifo %s/fifo && exec %s <>%s/fifo", suite_folder(),
             program_built("queue_poll"), suite_folder()); /* an input that never ends */
    char *argv[] = {"sh", "-c", command, NULL};
    struct program *program = program_start(NULL, argv);
    struct wait wait = wait_for(10000);
    while (server_publish(server, "evbus:events:from.afar", "{\"data\":{\"y\":2}}", 16) == 0 &&
           wait_more(&wait))
        ;
    program_expect_out(program, "from.afar {\"y\":2}\n");
    program_free(program);
    server_free(server);
}
END_TEST

/* Redis is killed once, and no task is left out. */
START_TEST(task_scheduler)
{
    char *argv[] = {(char *)program_built("task_scheduler"), "-r", "200", "-d", "4", NULL};
    struct program *program = run(0, NULL, argv);
    contains(program->out, "Redis is killed");
    contains(program->out, "tasks: 800 created, 0 not scheduled\n");
    contains(program->out, "while Redis was there: ");
    contains(program->out, "while it was away: ");
    ck_assert_str_eq(program->err, "");
    program_free(program);
}
END_TEST

/* The second gateway cannot publish, while the coordinator stays connected. */
START_TEST(task_scheduler_finds_lost_events)
{
    struct server *server = server_start(NULL);
    char path[256], database[256];
    snprintf(path, sizeof path, "%s", program_built("task_scheduler"));
    snprintf(database, sizeof database, "%s/tasks", suite_folder());
    use_server(server);
    setenv("EVBUS_POLL_INTERVAL", "100ms", 1);
    setenv("COORDINATOR_LOG_LEVEL", "info", 1);
    struct program *coordinator =
        program_start(NULL, (char *[]){path, "coordinator", database, NULL});
    program_expect_err(coordinator, "leader");
    char *gateway[] = {path, "gateway", database, "-r", "3", "-d", "1", NULL};
    program_free(run(0, NULL, gateway));

    setenv("API_GATEWAY_EVENT_MAX_BYTES", "8", 1);
    struct program *program = run(0, NULL, gateway);
    contains(program->err, "event.max.bytes");
    contains(program->out, "tasks: 3 created, 0 not scheduled\n");
    program_free(program);
    program_free(coordinator);
    server_free(server);
}
END_TEST

START_TEST(help_prints_usage)
{
    static const char *const names[] = {"ask",    "durable",    "failover",      "leader",
                                        "replay", "work_queue", "task_scheduler"};
    setenv("EVBUS_REDIS_PATH", "/nonexistent/socket", 1);
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        struct program *program =
            run(2, NULL, (char *[]){(char *)program_built(names[i]), "--help", NULL});
        contains(program->err, "usage: ");
        program_free(program);
    }
}
END_TEST

START_TEST(task_scheduler_refuses)
{
    char *argv[] = {(char *)program_built("task_scheduler"), "coordinator", NULL, NULL};
    struct program *program = run(2, NULL, argv);
    contains(program->err, "usage: task_scheduler coordinator FILE\n");
    program_free(program);
    argv[2] = "README.md";
    program = run(1, NULL, argv);
    ck_assert_str_eq(program->err, "README.md: has other contents; name a new file\n");
    program_free(program);
}
END_TEST

static bool has_reminders_group(void *bus)
{
    char *groups = evbus_groups_json(bus, NULL, suite_patience(30000));
    bool is_listed = groups && strstr(groups, "\"reminders\"");
    evbus_string_free(groups);
    return is_listed;
}

static void stop_reminders(struct program *program)
{
    program_signal(program, SIGTERM);
    ck_assert_int_eq(program_end(program), 0);
    program_free(program);
}

/* Its own test, with a Redis inside; and the service itself, until a signal ends it. */
START_TEST(reminders)
{
    char *argv[] = {(char *)program_built("test_reminders"), NULL};
    struct program *program = run(0, NULL, argv);
    ck_assert_str_eq(program->out, "Dear customer, basket anna is still waiting.\n");
    program_free(program);
    struct server *server = server_start(NULL);
    use_server(server);
    argv[0] = (char *)program_built("reminders");
    program = program_start(NULL, argv);
    evbus *shop = server_bus(server, NULL);
    expect_connected(shop, 30000);
    ck_assert(until(has_reminders_group, shop, 30000));
    stop_reminders(program);

    /* In a backlog, the payment must not overtake its basket, nor wait for an invalid event. */
    setenv("EVBUS_GROUP_RETRY_DELAY", "10m", 1);
    bus_publish(shop, "basket.filled", "{}");
    for (int i = 0; i < 100; i++)
        bus_publish(shop, "basket.filled", "{\"basket\":\"ben\"}");
    bus_publish(shop, "basket.paid", "{\"basket\":\"ben\"}");
    bus_publish(shop, "basket.filled", "{\"basket\":\"anna\"}");
    ck_assert_int_eq(evbus_flush(shop, suite_patience(30000)), 0);
    program = program_start(NULL, argv);
    struct wait wait = wait_for(30000);
    while (evbus_cancel(shop, "basket.remind", "anna", suite_patience(30000)) != 1)
        ck_assert(wait_more(&wait));
    ck_assert_int_eq(evbus_cancel(shop, "basket.remind", "ben", suite_patience(30000)), 0);

    stop_reminders(program);
    bus_end(shop);
    server_free(server);
}
END_TEST

/* Each line without the position, which is the server's time: "t.a 1". */
static void expect_replay(const char *file, const char *lines)
{
    char *argv[] = {(char *)program_built("replay"), (char *)file, NULL};
    char *rest = NULL, got[512] = "";
    struct program *program = run(0, NULL, argv);
    for (char *line = strtok_r(program->out, "\n", &rest); line;
         line = strtok_r(NULL, "\n", &rest)) {
        size_t length = strlen(got);
        char *type = strchr(line, ' ');
        ck_assert_ptr_nonnull(type);
        int words = strncmp(type, " evbus.gap ", 11) == 0 ? 10 : (int)strlen(type);
        snprintf(got + length, sizeof got - length, "%.*s\n", words - 1, type + 1);
    }
    ck_assert_str_eq(got, lines);
    program_free(program);
}

static void publish_and_flush(evbus *bus, const char *type, const char *first, const char *second)
{
    ck_assert_int_gt(evbus_publish(bus, type, first), 0);
    ck_assert_int_gt(evbus_publish(bus, type, second), 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(10000)), 0);
}

/* What was published before it began; what came since it ran last; what is gone is told. */
START_TEST(replay)
{
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, NULL);
    char place[256];
    snprintf(place, sizeof place, "%s/place", suite_folder());
    use_server(server);
    publish_and_flush(bus, "t.a", "1", "2");
    expect_replay(NULL, "t.a 1\nt.a 2\n");
    expect_replay(place, "t.a 1\nt.a 2\n");
    publish_and_flush(bus, "t.b", "3", "4");
    expect_replay(place, "t.b 3\nt.b 4\n");
    expect_replay(place, "");
    expect_replay(NULL, "t.a 1\nt.a 2\nt.b 3\nt.b 4\n");
    server_command(server, "FLUSHALL");
    publish_and_flush(bus, "t.c", "5", "6");
    expect_replay(place, "evbus.gap\nt.c 5\nt.c 6\n");
    evbus_free(bus);
    server_free(server);
}
END_TEST

/* The history ends with the event that was stored last, whatever its timestamp. */
START_TEST(replay_backdated)
{
    enum { WAIT_FOR_END_S = 30 }; /* replay.c gives up after that time */
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, NULL);
    char place[256];
    snprintf(place, sizeof place, "%s/backdated", suite_folder());
    use_server(server);
    publish_and_flush(bus, "t.a", "1", "2");
    evbus_event *old = evbus_event_new("t.old");
    ck_assert_int_eq(evbus_event_set_time_us(old, (time(NULL) - 60) * 1000000LL), 0);
    ck_assert_int_gt(evbus_publish_event(bus, old, 0), 0);
    evbus_event_unref(old);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(10000)), 0);
    expect_replay(place, "t.a 1\nt.a 2\nt.old -\n");
    time_t began = time(NULL);
    expect_replay(place, "");
    ck_assert_int_lt(time(NULL) - began, WAIT_FOR_END_S);
    evbus_free(bus);
    server_free(server);
}
END_TEST

static int until_line(struct child *child, const char *want, const char *counted)
{
    const char *line;
    int count = 0;
    do {
        line = child_line(child);
        ck_assert_msg(line != NULL, "no \"%s\"", want);
        count += !strcmp(line, counted);
    } while (strncmp(line, want, strlen(want)) != 0);
    return count;
}

/* All drop it and all have it anew; one has fetched it, also after another one has died. */
START_TEST(cache_invalidation)
{
    enum { PROCESSES = 3 };
    struct server *server = server_start(NULL);
    struct child child[PROCESSES];
    const char *const words[] = {program_built("cache_invalidation"), NULL};
    int refills = 0;
    use_server(server);
    setenv("EVBUS_CLAIM_PREFIX", "aiponge:locks:", 1);
    for (int i = 0; i < PROCESSES; i++) {
        char address[32];
        int port = server_free_port();
        snprintf(address, sizeof address, "127.0.0.1:%d", port);
        setenv("EVBUS_HTTP_LISTEN", address, 1);
        child_start(&child[i], words);
        until_line(&child[i], "ready", ""); /* with or without Redis */
        http_await(port, "GET /health/ready", "\"connected\":true");
    }
    fputs("drop welcome\n", child[0].to);
    fflush(child[0].to);
    for (int i = 0; i < PROCESSES; i++)
        refills += until_line(&child[i], "loaded welcome", "refilling welcome");
    ck_assert_int_eq(refills, 1);
    for (int i = 0; i < PROCESSES; i++) {
        fputs("get welcome\n", child[i].to);
        fflush(child[i].to);
        until_line(&child[i], "welcome: as of ", "");
    }
    for (int i = 0; i < PROCESSES; i++)
        ck_assert_int_eq(child_wait(&child[i]), 0);
    ck_assert_int_eq(
        server_command(server, "EVAL %s 0", "return #redis.call('KEYS', 'aiponge:locks:refill:*')"),
        2); /* the claim of one event, and its note */
    server_free(server);
}
END_TEST

/* It starts without Redis, and a gap empties its cache. */
START_TEST(cache_invalidation_in_outages)
{
    struct server *server = server_plan(false, NULL);
    struct child child;
    char first[100];
    use_server(server);
    setenv("EVBUS_LOG_STDERR", "no", 1);
    setenv("EVBUS_RECONNECT_BACKOFF_MAX", "200ms", 1);
    setenv("EVBUS_HISTORY_ENABLED", "no", 1); /* each outage is a gap */
    child_start(&child, (const char *const[]){program_built("cache_invalidation"), NULL});
    until_line(&child, "ready", "");
    for (int round = 0; round < 2; round++) {
        fputs("get welcome\n", child.to);
        fflush(child.to);
        until_line(&child, "welcome: as of ", "");
        if (round > 0)
            ck_assert_str_ne(child.line, first);
        snprintf(first, sizeof first, "%s", child.line);
        if (round > 0)
            server_kill(server);
        server_run(server);
        until_line(&child, "dropped all", "");
    }
    fputs("get welcome\n", child.to);
    fflush(child.to);
    until_line(&child, "welcome: as of ", "");
    ck_assert_str_ne(child.line, first);
    ck_assert_int_eq(child_wait(&child), 0);
    server_free(server);
}
END_TEST

/* An id that is not UTF-8 ends the program, which must still close its bus. */
START_TEST(cache_invalidation_closes_after_a_failure)
{
    struct server *server = server_start(NULL);
    use_server(server);
    char *argv[] = {(char *)program_built("cache_invalidation"), NULL};
    struct program *program = run(1, "drop welcome\ndrop \377\n", argv);
    contains(program->out, "refilling welcome\n");
    ck_assert_msg(!strstr(program->err, "unconfirmed"), "%s", program->err);
    program_free(program);
    server_free(server);
}
END_TEST

START_TEST(cache_invalidation_alone)
{
    struct child child;
    const char *const words[] = {program_built("cache_invalidation"), NULL};
    child_start(&child, words);
    until_line(&child, "ready", "");
    fputs("drop welcome\n", child.to);
    fflush(child.to);
    ck_assert_int_eq(until_line(&child, "loaded welcome", "refilling welcome"), 1);
    ck_assert_int_eq(child_wait(&child), 0);
}
END_TEST

START_TEST(replay_without_redis)
{
    char *argv[] = {(char *)program_built("replay"), NULL};
    struct program *program = run(1, NULL, argv);
    contains(program->err, "this bus has no history");
    program_free(program);
}
END_TEST

/* Dates differ, the rest does not. */
static void expect_analytics(const char *want)
{
    char *argv[] = {(char *)program_built("batch_analytics"), NULL};
    struct program *program = run(0, NULL, argv);
    char *rest = NULL, got[512] = "";
    for (char *line = strtok_r(program->out, "\n", &rest); line;
         line = strtok_r(NULL, "\n", &rest)) {
        size_t length = strlen(got);
        bool member = line[0] == ' ';
        ck_assert(!member || strlen(line) > 13);
        snprintf(got + length, sizeof got - length, "%s\n", member ? line + 13 : line);
    }
    ck_assert_str_eq(got, want);
    ck_assert_str_eq(program->err, "");
    program_free(program);
}

START_TEST(batch_analytics)
{
    expect_analytics("analytics.events.batch of 5\nalice login\nbob login\nalice song.play\n"
                     "alice song.stop\nbob logout\n");
    setenv("EVENT_BUS_BATCH_SIZE", "3", 1);
    setenv("EVENT_BUS_BATCH_INTERVAL_MS", "30000", 1);
    expect_analytics("analytics.events.batch of 3\nalice login\nbob login\nalice song.play\n"
                     "analytics.events.batch of 2\nalice song.stop\nbob logout\n");
}
END_TEST

/* Others find them on the channel that they always had. */
START_TEST(batch_analytics_and_redis)
{
    struct server *server = server_start(NULL);
    use_server(server);
    setenv("EVBUS_KEY_PREFIX", "aiponge:", 1);
    expect_analytics("analytics.events.batch of 5\nalice login\nbob login\nalice song.play\n"
                     "alice song.stop\nbob logout\n");
    char *kept = server_text(server, "XRANGE aiponge:history:{0} - +");
    contains(kept, "aiponge:events:analytics.events.batch");
    contains(kept, "],\"count\":5}");
    free(kept);
    server_free(server);
}
END_TEST

static struct program *start_worker(const char *crash)
{
    char *argv[] = {(char *)program_built("work_queue"), "work", (char *)crash, NULL};
    struct program *program = program_start(NULL, argv);
    program_expect_out(program, "ready\n");
    return program;
}

/* One worker dies over its third job, the next takes over, and nobody can do the fourth. They run
 * one after the other, because the short group.reclaim would let one take the other's jobs. */
START_TEST(work_queue)
{
    enum { JOBS = 40 };
    struct server *server = server_start(NULL);
    use_server(server);
    setenv("EVBUS_REDIS_PING_INTERVAL", "200ms", 1);
    setenv("EVBUS_GROUP_RECLAIM", "500ms", 1);
    setenv("EVBUS_RECONNECT_BACKOFF_MAX", "200ms", 1);
    setenv("EVBUS_GROUP_RETRY_DELAY", "10ms", 1);
    setenv("EVBUS_GROUP_RETRIES", "1", 1);
    struct program *crashing = start_worker("crash");
    char *argv[] = {(char *)program_built("work_queue"), "submit", "40", NULL};
    program_free(run(0, NULL, argv));
    ck_assert_int_eq(program_end(crashing), 7);
    struct program *one = start_worker(NULL);
    program_expect_out(one, "given up {\"n\":4,\"broken\":true}: its handler failed");
    struct wait wait = wait_for(20000);
    while (server_command(server, "XLEN evbus:group:{0}:workers:evbus:events:job") != 0 &&
           wait_more(&wait))
        ;
    program_signal(one, SIGTERM);
    ck_assert_int_eq(program_end(one), 0);
    for (int n = 1; n <= JOBS; n++) {
        char done[32];
        snprintf(done, sizeof done, "done {\"n\":%d}", n);
        if (n != 4 && !strstr(crashing->out, done) && !strstr(one->out, done))
            ck_abort_msg("nobody has done %d", n);
    }
    contains(one->out, "(another try)");
    program_free(crashing);
    program_free(one);
    server_free(server);
}
END_TEST

START_TEST(work_queue_submits_more_than_its_outbox_holds)
{
    struct server *server = server_start(NULL);
    use_server(server);
    setenv("EVBUS_OUTBOX_EVENTS", "10", 1);
    char *argv[] = {(char *)program_built("work_queue"), "submit", "2000", NULL};
    program_free(run(0, NULL, argv));
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 2000);
    server_free(server);
}
END_TEST

/* Waits until the program has printed `text` once more. */
static void expect_another(struct program *program, const char *text)
{
    program_expect_out(program, "");
    size_t before = strlen(program->out);
    for (struct wait wait = wait_for(20000); !strstr(program->out + before, text);) {
        ck_assert_msg(wait_more(&wait), "no further \"%s\" in: %.1500s", text, program->out);
        program_expect_out(program, "");
    }
}

/* Two of them, while the master is replaced: neither misses a number of the other. */
START_TEST(failover)
{
    struct sentinels all;
    struct program *program[2];
    char *argv[] = {(char *)program_built("failover"), "100000", NULL};
    sentinels_start(&all, NULL);
    for (int i = 0; i < SENTINEL_WATCH; i++) /* or a pause of 2 s suspends failovers for 30 s */
        server_command(all.watch[i], "SENTINEL DEBUG tilt-trigger 600000 tilt-period 1");
    setenv("EVBUS_SENTINEL_HOSTS", all.hosts, 1);
    setenv("EVBUS_FAILOVER_WINDOW", "60s", 1);
    program_set_patience();
    for (int i = 0; i < 2; i++)
        program[i] = program_start(NULL, argv);
    for (int i = 0; i < 2; i++)
        program_expect_out(program[i], "the other process is at ");
    sentinels_fail_over(&all);
    for (int i = 0; i < 2; i++)
        program_expect_out(program[i], "is the master now");
    for (int i = 0; i < 2; i++)
        expect_another(program[i], "the other process is at ");
    for (int i = 0; i < 2; i++) {
        char summary[80];
        program_signal(program[i], SIGTERM);
        ck_assert_int_eq(program_end(program[i]), 0);
        contains(program[i]->out, "\npublished ");
        int count = atoi(strstr(program[i]->out, "\npublished ") + strlen("\npublished "));
        snprintf(summary, sizeof summary, "published %d, acknowledged %d, failovers 1\n", count,
                 count);
        contains(program[i]->out, summary);
        ck_assert_msg(!strstr(program[i]->out, "WRONG"), "%s", program[i]->out);
        program_free(program[i]);
    }
    sentinels_end(&all);
}
END_TEST

START_TEST(ask_alone)
{
    setenv("ASK_TIMEOUT_MS", "60000", 1);
    char *argv[] = {(char *)program_built("ask"), NULL};
    struct program *program = run(0, NULL, argv);
    ck_assert_str_eq(program->out, "HELLO\n");
    ck_assert_str_eq(program->err, "");
    program_free(program);
}
END_TEST

START_TEST(ask_another_process)
{
    struct server *server = server_start(NULL);
    char command[512];
    use_server(server);
    setenv("ASK_TIMEOUT_MS", "60000", 1);
    char *asks[] = {(char *)program_built("ask"), "hello", "", "you", NULL};
    struct program *program = run(1, NULL, asks);
    contains(program->out, "no responder: no responder subscribes to text.upper\n");
    program_free(program);
    snprintf(command, sizeof command, "mkfifo %s/asks && exec %s serve <>%s/asks", suite_folder(),
             program_built("ask"), suite_folder()); /* an input that never ends */
    char *serves[] = {"sh", "-c", command, NULL};
    struct program *serving = program_start(NULL, serves);
    program_expect_out(serving, "serving\n");
    asks[0] = (char *)program_built("ask");
    program = run(1, NULL, asks);
    ck_assert_str_eq(program->out, "HELLO\nrefused by the responder: no text\nYOU\n");
    program_free(program);
    program_free(serving);
    server_free(server);
}
END_TEST

START_TEST(ask_without_redis)
{
    setenv("EVBUS_REDIS_PATH", "/nonexistent/socket", 1);
    setenv("ASK_TIMEOUT_MS", "100", 1);
    char *argv[] = {(char *)program_built("ask"), "hello", NULL};
    struct program *program = run(1, NULL, argv);
    contains(program->err, "no connection to Redis within 100 ms");
    program_free(program);
}
END_TEST

/* ---- the demo ---- */

static size_t demo_folders(void)
{
    glob_t found;
    char pattern[128];
    snprintf(pattern, sizeof pattern, "%s/evbus-demo-*", suite_folder());
    size_t count = glob(pattern, 0, NULL, &found) == 0 ? found.gl_pathc : 0;
    globfree(&found);
    return count;
}

static struct program *start_demo(void)
{
    char *argv[] = {(char *)program_built("evbus"), "demo", NULL};
    setenv("TMPDIR", suite_folder(), 1);
    setenv("EVBUS_OUTBOX_EVENTS", "1", 1); /* what surrounds it must not spoil it */
    return program_start(NULL, argv);
}

START_TEST(demo)
{
    struct program *program = start_demo();
    program_end(program);
    ck_assert_msg(program->status == 0, "exit %d: %s\n%s", program->status, program->out,
                  program->err);
    contains(program->out, "degraded -> hybrid");
    contains(program->out, "hybrid -> degraded");
    contains(program->out, "received 1600, missing 0, duplicated or out of order 0");
    ck_assert_ptr_null(strstr(program->out, "WRONG"));
    ck_assert_ptr_null(strchr(program->out, '\033')); /* no terminal, no colour */
    ck_assert_uint_eq(demo_folders(), 0);
    program_free(program);
}
END_TEST

/* Ended in the middle, while a server and a second process run. */
START_TEST(demo_interrupted)
{
    struct program *program = start_demo();
    program_expect_out(program, "subscribes to demo.>");
    int server_pid = 0, peer_pid = 0;
    sscanf(strstr(program->out, ", pid "), ", pid %d", &server_pid);
    sscanf(strstr(program->out, "process "), "process %d", &peer_pid);
    program_signal(program, SIGINT);
    ck_assert_int_eq(program_end(program), 1);
    contains(program->err, "interrupted by a signal");
    ck_assert_uint_eq(demo_folders(), 0);
    ck_assert_int_gt(server_pid, 1);
    ck_assert_int_ne(kill(server_pid, 0), 0);
    ck_assert_msg(peer_pid <= 1 || kill(peer_pid, 0) != 0, "process %d lives", peer_pid);
    program_free(program);
}
END_TEST

START_TEST(demo_killed_leaves_no_server)
{
    struct program *program = start_demo();
    int server_pid = 0;
    char path[64], state = 'R';
    program_expect_out(program, "subscribes to demo.>");
    sscanf(strstr(program->out, ", pid "), ", pid %d", &server_pid);
    ck_assert_int_gt(server_pid, 1);
    program_signal(program, SIGKILL);
    snprintf(path, sizeof path, "/proc/%d/stat", server_pid);
    for (struct wait wait = wait_for(20000); state != 'Z' && wait_more(&wait);) {
        FILE *file = fopen(path, "re");
        if (!file || fscanf(file, "%*d (%*[^)]) %c", &state) != 1)
            state = 'Z';
        if (file)
            fclose(file);
    }
    ck_assert_int_eq(state, 'Z');
    program_free(program);
}
END_TEST

START_TEST(demo_without_redis_server)
{
    setenv("PATH", suite_folder(), 1);
    struct program *program = start_demo();
    ck_assert_int_eq(program_end(program), 1);
    contains(program->err, "redis-server, which is not installed: run \"make deps\"");
    ck_assert_str_eq(program->out, "");
    ck_assert_uint_eq(demo_folders(), 0);
    program_free(program);
}
END_TEST

/* ---- the documents ---- */

START_TEST(readme_shows_hello)
{
    char *readme = read_text("README.md"), *program = read_text("examples/hello.c");
    ck_assert_msg(strstr(readme, program) != NULL,
                  "the program in README.md is not examples/hello.c");
    free(readme);
    free(program);
}
END_TEST

static bool have(const char *name)
{
    char script[128];
    snprintf(script, sizeof script, "command -v %s || true", name);
    struct program *program = shell(script);
    bool found = program->out[0] != '\0';
    program_free(program);
    if (!found)
        suite_skip("%s is not installed", name);
    return found;
}

START_TEST(manual_is_well_formed)
{
    if (have("mandoc"))
        program_free(shell("mandoc -Tlint -Wwarning man/*.[1-9] >&2"));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("examples");
    suite_add_realtime(suite, "hello", hello, 30); /* manual.sh runs it with longer timeouts */
    suite_add(suite, "tracing", tracing, 30);
    suite_add(suite, "own_loop", own_loop, 30);
    suite_add(suite, "queue_poll_alone", queue_poll_alone, 30);
    suite_add(suite, "queue_poll_and_redis", queue_poll_and_redis, 30);
    suite_add(suite, "replay", replay, 60);
    suite_add(suite, "replay_backdated", replay_backdated, 60);
    suite_add(suite, "replay_without_redis", replay_without_redis, 30);
    suite_add(suite, "batch_analytics", batch_analytics, 30);
    suite_add(suite, "batch_analytics_and_redis", batch_analytics_and_redis, 30);
    suite_add(suite, "ask_alone", ask_alone, 30);
    suite_add(suite, "ask_another_process", ask_another_process, 30);
    suite_add(suite, "ask_without_redis", ask_without_redis, 30);
    suite_add(suite, "cache_invalidation", cache_invalidation, 60);
    suite_add(suite, "cache_invalidation_in_outages", cache_invalidation_in_outages, 60);
    suite_add(suite, "cache_invalidation_alone", cache_invalidation_alone, 30);
    suite_add(suite, "cache_invalidation_closes_after_a_failure",
              cache_invalidation_closes_after_a_failure, 90);
    suite_add(suite, "work_queue", work_queue, 60);
    suite_add(suite, "work_queue_submits_more_than_its_outbox_holds",
              work_queue_submits_more_than_its_outbox_holds, 90);
    suite_add(suite, "failover", failover, 60);
    suite_add(suite, "task_scheduler", task_scheduler, 90);
    suite_add(suite, "task_scheduler_finds_lost_events", task_scheduler_finds_lost_events, 90);
    suite_add(suite, "help_prints_usage", help_prints_usage, 90);
    suite_add(suite, "task_scheduler_refuses", task_scheduler_refuses, 30);
    suite_add(suite, "reminders", reminders, 60);
    suite_add(suite, "demo", demo, 60);
    suite_add(suite, "demo_interrupted", demo_interrupted, 60);
    suite_add(suite, "demo_without_redis_server", demo_without_redis_server, 30);
    /* After the tests that count folders, because a killed demo leaves its own. */
    suite_add(suite, "demo_killed_leaves_no_server", demo_killed_leaves_no_server, 60);
    suite_add(suite, "readme_shows_hello", readme_shows_hello, 30);
    suite_add(suite, "manual_is_well_formed", manual_is_well_formed, 30);
    return suite_run(suite, argc, argv);
}
