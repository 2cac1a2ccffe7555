/* it_forgotten.c - what a publisher reports when Redis has forgotten its events or a group. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static char *self;
static struct server *server;
static evbus *bus;
static atomic_int gaps, handled;
static char gap[1024];

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    if (gaps == 0)
        snprintf(gap, sizeof gap, "%s", (const char *)evbus_event_data(event, NULL));
    gaps++;
    return 0;
}

static void begin(void)
{
    log_clear();
    gaps = 0;
    server = server_start(NULL);
}

static void end(void)
{
    if (bus) {
        ck_assert_int_eq(evbus_stat(bus, "unknown") + evbus_stat(bus, "failed_redis"), 0);
        expect_accounts(bus);
        bus_end(bus);
    }
    bus = NULL;
    server_free(server);
}

/* The failover window holds the last ten events. */
static void open_publisher(const char *key, const char *value)
{
    bus = server_bus(server, "reconnect.max.retries", "0", "outbox.events", "10", key, value, NULL);
    log_watch(bus);
    bus_subscribe(bus, "evbus.gap", NULL, on_gap, NULL);
    expect_connected(bus, SOON);
}

static void publish(int count, int delay_ms)
{
    for (int i = 0; i < count; i++) {
        int64_t acked = evbus_stat(bus, "acked");
        evbus_event *event = evbus_event_new("job.run");
        if (delay_ms)
            evbus_event_set_delay(event, delay_ms);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
        expect_stat(bus, "acked", acked + 1, SOON);
    }
}

static void save(void)
{
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
}

static void disconnect(void)
{
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
}

static void reconnect(void)
{
    evbus_reconnect(bus);
    expect_connected(bus, SOON);
}

static void restart(void)
{
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    server_run(server);
    reconnect();
}

static int flush(void)
{
    return evbus_flush(bus, suite_patience(SOON));
}

static void join(evbus *member, const char *pattern)
{
    must_subscribe(member, pattern, "group=g", handle_count, &handled);
}

static void create_group(const char *pattern)
{
    evbus *member = server_bus(server, NULL);
    join(member, pattern);
    bus_end(member);
}

/* ---- events ---- */

enum { EVENTS, JOBS, SCHEDULED, KINDS };

START_TEST(rollback_is_counted_once)
{
    int delay_ms = _i == SCHEDULED ? 3600000 : 0;
    if (_i == JOBS)
        create_group("job.run");
    open_publisher("history.exclude", _i == JOBS ? "job.run" : "other");
    publish(5, delay_ms);
    save();
    publish(20, delay_ms);
    restart();
    ck_assert_int_eq(evbus_stat(bus, "rolled_back"), 10);
    ck_assert_int_eq(flush(), EVBUS_EREMOTE);
    restart();
    ck_assert_int_eq(flush(), 0);
    ck_assert_int_eq(log_count("Redis has lost up to"), 1);
    publish(3, delay_ms);
    restart();
    ck_assert_int_eq(evbus_stat(bus, "rolled_back"), 13);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
}
END_TEST

START_TEST(rollback_fails_no_flush_without_a_window)
{
    open_publisher("failover.window", "0");
    publish(5, 0);
    save();
    publish(20, 0);
    restart();
    ck_assert_int_eq(evbus_stat(bus, "rolled_back"), 20);
    ck_assert_int_eq(flush(), 0);
}
END_TEST

START_TEST(rollback_beyond_the_window_fails_one_flush)
{
    open_publisher(NULL, NULL);
    publish(5, 0);
    save();
    publish(4, 0);
    ck_assert_int_eq(flush(), 0);
    publish(26, 0);
    restart();
    ck_assert_int_eq(flush(), EVBUS_EREMOTE);
    ck_assert_msg(strstr(evbus_last_error(), "lost up to 16 "), "%s", evbus_last_error());
    ck_assert_int_eq(flush(), 0);
    ck_assert_int_eq(evbus_stat(bus, "rolled_back"), 20);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 15);
}
END_TEST

START_TEST(flushed_events_fail_no_later_flush)
{
    open_publisher(NULL, NULL);
    publish(5, 0);
    save();
    publish(30, 0);
    ck_assert_int_eq(flush(), 0);
    restart();
    ck_assert_int_eq(flush(), 0);
    ck_assert_int_eq(evbus_stat(bus, "rolled_back"), 20);
}
END_TEST

START_TEST(a_flush_that_timed_out_covers_nothing)
{
    open_publisher(NULL, NULL);
    publish(5, 0);
    save();
    publish(30, 0);
    disconnect();
    bus_publish(bus, "job.run", "1");
    ck_assert_int_eq(evbus_flush(bus, 1), EVBUS_ETIMEDOUT);
    reconnect();
    expect_stat(bus, "acked", 36, SOON);
    restart();
    ck_assert_int_eq(flush(), EVBUS_EREMOTE);
}
END_TEST

START_TEST(nothing_is_reported_without_a_loss)
{
    open_publisher(NULL, NULL);
    publish(30, 0);
    disconnect();
    reconnect();
    save();
    restart();
    publish(10, 0); /* these are resent */
    restart();
    ck_assert_int_eq(flush(), 0);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 40);
    ck_assert_int_eq(evbus_stat(bus, "rolled_back"), 0);
    ck_assert_int_eq(log_count("Redis has lost up to") + log_count("Redis has no record"), 0);
}
END_TEST

/* After an empty restart, or an eviction; without and with a failover window. */
START_TEST(a_missing_mark_is_only_logged)
{
    open_publisher("failover.window", _i / 2 ? "60s" : "0");
    publish(30, 0);
    if (_i % 2)
        ck_assert_int_eq(
            server_command(server, "EVAL %s 0",
                           "return redis.call('DEL', redis.call('KEYS', '*:mark:*')[1])"),
            1);
    else
        restart();
    for (int i = 0; i < 2; i++) {
        disconnect();
        reconnect();
    }
    ck_assert_int_eq(flush(), 0);
    ck_assert_int_eq(log_count("Redis has no record"), 1);
    ck_assert_int_eq(evbus_stat(bus, "rolled_back") + log_count("Redis has lost up to") +
                         evbus_stat(bus, "gaps"),
                     0);
}
END_TEST

/* ---- groups ---- */

static void expect_one_gap(const char *text)
{
    expect_count(&gaps, 1, SOON);
    ck_assert_msg(strstr(gap, "\"flushed\"") && strstr(gap, text), "%s", gap);
    disconnect();
    reconnect();
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 1);
}

START_TEST(a_lost_group_is_a_gap)
{
    create_group("job.run");
    open_publisher("redis.ping.interval", "100ms");
    publish(1, 0);
    if (_i)
        server_command(server, "FLUSHALL");
    else
        restart();
    expect_one_gap("\"pattern\":\"job.run\"");
    ck_assert_int_eq(log_count("no longer has group"), 0);
}
END_TEST

/* The backlog can be older than the publisher, and than the history. */
START_TEST(the_gap_starts_with_the_group_or_the_history)
{
    static const char *const setups[] = {
        "redis.call('HSET', 'evbus:group:{0}', '(begun) g:evbus:events:job.run', '1500000000000')",
        "redis.call('HSET', 'evbus:history:{0}:state', 'epoch', '1500000000.5')"};
    create_group("job.run");
    ck_assert_int_eq(server_command(server, "EVAL %s 0", setups[_i]), 0);
    open_publisher(NULL, NULL);
    publish(1, 0);
    restart();
    expect_one_gap("\"from\":\"2017-07-14T02:40:00.000Z\"");
}
END_TEST

/* In round 1, a member recreates the group after the publisher has missed it. */
START_TEST(starting_a_member_is_advised_only_if_none_returns)
{
    create_group("job.run");
    open_publisher("redis.ping.timeout", "1h");
    publish(1, 0);
    restart();
    expect_count(&gaps, 1, SOON);
    if (_i == 1) {
        create_group("job.run");
        disconnect();
        reconnect(); /* by now it has read the registry again */
    }
    for (int i = 0; i < 2; i++)
        ck_assert(clock_advance(20000, NULL) && clock_await_replies(bus));
    ck_assert_int_eq(log_count("start one"), _i == 0);
}
END_TEST

START_TEST(several_lost_groups_are_one_gap)
{
    create_group("job.run");
    create_group("job.*");
    open_publisher(NULL, NULL);
    publish(1, 0);
    restart();
    expect_one_gap("lost groups: 2");
    ck_assert_ptr_null(strstr(gap, "\"pattern\""));
}
END_TEST

START_TEST(a_member_reports_its_group_itself)
{
    open_publisher(NULL, NULL);
    join(bus, "job.run");
    publish(1, 0);
    restart();
    expect_one_gap("with its backlog");
}
END_TEST

START_TEST(a_deleted_group_is_no_gap)
{
    create_group("job.run");
    open_publisher(NULL, NULL);
    publish(1, 0);
    disconnect();
    ck_assert_int_eq(server_command(server, "HDEL evbus:group:{0} evbus:events:job.run"), 1);
    reconnect();
    ck_assert_int_eq(log_count("no longer has group"), 1);
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
}
END_TEST

/* ---- a program without a log ---- */

/* This is a new process, because the library notes descriptor 2 when it is loaded. */
static int run_program(const char *url, const char *settings)
{
    evbus *own = evbus_open_url(url, settings);
    for (int i = 0; i < 3; i++)
        evbus_publish(own, "job.run", "1");
    if (evbus_flush(own, -1) != 0 || puts("flushed") < 0 || fflush(stdout) != 0)
        return 1;
    return pause();
}

START_TEST(a_rollback_reaches_standard_error)
{
    static const char lower_mark[] = "redis.call('SET', redis.call('KEYS', '*:mark:*')[1], 1)";
    struct program *program =
        program_start(NULL, (char *[]){self, "program", server->url, "failover.window=0", NULL});
    program_expect_out(program, "flushed");
    ck_assert_int_eq(server_command(server, "EVAL %s 0", lower_mark), 0);
    server_command(server, "CLIENT KILL TYPE pubsub");
    program_expect_err(program, "Redis has lost up to 2 acknowledged events");
    program_free(program);
}
END_TEST

START_TEST(damaged_records_reach_standard_error)
{
    char path[120], settings[200];
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    snprintf(settings, sizeof settings, "outbox.file=%s outbox.bytes=2MiB", path);
    server_kill(server);
    evbus *first = server_bus(server, "outbox.file", path, "outbox.bytes", "2MiB", NULL);
    for (int i = 0; i < 100; i++)
        bus_publish(first, "job.run", "1");
    bus_end(first);
    ck_assert_int_eq(truncate(path, 8192), 0);
    server_run(server);
    struct program *program =
        program_start(NULL, (char *[]){self, "program", server->url, settings, NULL});
    program_expect_err(program, "events are damaged");
    program_free(program);
}
END_TEST

int main(int argc, char **argv)
{
    self = argv[0];
    if (argc == 4 && strcmp(argv[1], "program") == 0)
        return run_program(argv[2], argv[3]);
    Suite *suite = suite_create("forgotten");
    suite_use_fixture(begin, end);
    suite_add_loop(suite, NULL, rollback_is_counted_once, 120, KINDS);
    suite_add(suite, NULL, rollback_fails_no_flush_without_a_window, 120);
    suite_add(suite, NULL, rollback_beyond_the_window_fails_one_flush, 120);
    suite_add(suite, NULL, flushed_events_fail_no_later_flush, 120);
    suite_add(suite, NULL, a_flush_that_timed_out_covers_nothing, 120);
    suite_add(suite, NULL, nothing_is_reported_without_a_loss, 120);
    suite_add_loop(suite, NULL, a_missing_mark_is_only_logged, 120, 4);
    suite_add_loop(suite, NULL, a_lost_group_is_a_gap, 120, 2);
    suite_add_loop(suite, NULL, the_gap_starts_with_the_group_or_the_history, 120, 2);
    suite_add_loop(suite, NULL, starting_a_member_is_advised_only_if_none_returns, 120, 2);
    suite_add(suite, NULL, several_lost_groups_are_one_gap, 120);
    suite_add(suite, NULL, a_member_reports_its_group_itself, 120);
    suite_add(suite, NULL, a_deleted_group_is_no_gap, 120);
    suite_add(suite, NULL, a_rollback_reaches_standard_error, 120);
    suite_add(suite, NULL, damaged_records_reach_standard_error, 120);
    return suite_run(suite, argc, argv);
}
