/* it_one_address.c - failovers behind one address, which is a symbolic link here: as with a proxy,
 * moving it leaves open connections alone. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { BUSES = 4 };

static struct server *old, *new;
static char address[120];
static evbus *buses[BUSES];
static int bus_count;
static struct recorder seen;

struct matches {
    const char *text;
    atomic_int count;
};

static int count_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    struct matches *gaps = user;
    (void)sub;
    gaps->count += strstr(evbus_event_data(event, NULL), gaps->text) != NULL;
    return 0;
}

static void lead_to(const struct server *server)
{
    char next[130];
    snprintf(next, sizeof next, "%s+", address);
    ck_assert_int_eq(symlink(server->socket, next), 0);
    ck_assert_int_eq(rename(next, address), 0);
}

static bool is_linked(void *replica)
{
    char *info = server_text(replica, "INFO replication");
    bool linked = info && strstr(info, "master_link_status:up");
    free(info);
    return linked;
}

static void follow(struct server *replica, const struct server *master)
{
    ck_assert_int_ge(server_command(replica, "REPLICAOF 127.0.0.1 %d", master->port), 0);
    ck_assert(until(is_linked, replica, SOON));
}

/* The library waits one second for a master when it closes, and three for resent events. With its
 * clock slowed down, these limits are 30 seconds or more. */
static _Atomic int64_t slow_since_us;

static int64_t slow_clock_us(void)
{
    int64_t since_us = slow_since_us;
    return since_us + (now_us() - since_us) / 30;
}

static void slow_down_clock(void)
{
    slow_since_us = now_us();
    evb_clock_set(NULL, slow_clock_us);
}

static void begin(void)
{
    old = server_plan(true, "repl-diskless-sync no");
    new = server_plan(true, "repl-diskless-sync no");
    server_run(old);
    server_run(new);
    snprintf(address, sizeof address, "%s/master", suite_folder());
    lead_to(old);
    follow(new, old);
    recorder_init(&seen);
}

static void end(void)
{
    while (bus_count > 0)
        bus_end(buses[--bus_count]);
    server_free(old);
    server_free(new);
    recorder_fini(&seen);
    unlink(address);
}

/* No heartbeat comes to its help, unless the setting asks for them. */
static evbus *open_bus(const char *key, const char *value)
{
    evbus *bus = bus_with("redis.path", address, "redis.ping.interval", "1h", "redis.ping.timeout",
                          "30s", "reconnect.backoff", "1ms", "reconnect.backoff.max", "10ms",
                          "history.exclude", "live", "lease.ttl", "60s", key, value, NULL);
    expect_connected(bus, SOON);
    return buses[bus_count++] = bus;
}

static void record(evbus *bus, const char *type, const char *options)
{
    must_subscribe(bus, type, options, recorder_handle, &seen);
}

static void publish(evbus *bus, const char *type, int publisher, int first, int last)
{
    for (int n = first; n <= last; n++)
        ck_assert_int_gt(publish_numbered(bus, type, publisher, n), 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static void await_event(int publisher, int number)
{
    struct wait wait = wait_for(SOON);
    while (!recorder_has(&seen, publisher, number) && wait_more(&wait))
        ;
    ck_assert_msg(recorder_has(&seen, publisher, number), "event %d has not arrived", number);
}

/* A write that the new master lacks rules out a partial resynchronization. */
static void promote(void)
{
    EXPECT_SOON(stream_length(new) == stream_length(old));
    ck_assert_int_ge(server_command(new, "REPLICAOF NO ONE"), 0);
    ck_assert_int_ge(server_command(old, "SET unreplicated 1"), 0);
    lead_to(new);
}

/* Events 11 to 20 reach the old master in a snapshot, and it relays the next ten. */
static void relay_after_snapshot(void)
{
    publish(open_bus(NULL, NULL), "t", 0, 1, 10);
    await_event(0, 10);
    promote();
    evbus *publisher = open_bus(NULL, NULL);
    publish(publisher, "t", 0, 11, 20);
    follow(old, new);
    publish(publisher, "t", 0, 21, 30);
    await_event(0, 30);
}

static const char *const kinds[] = {NULL, "from=all", "durable=d", "leader=l"};

START_TEST(relayed_events_skip_nothing)
{
    record(open_bus(NULL, NULL), "t", kinds[_i]);
    relay_after_snapshot();
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){30});
}
END_TEST

START_TEST(without_tracking_a_gap_names_the_permission)
{
    static struct matches gaps = {.text = "+client|tracking"};
    ck_assert_int_ge(server_command(old, "ACL SETUSER default -client"), 0);
    evbus *bus = open_bus(NULL, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, count_gap, &gaps);
    record(bus, "t", NULL);
    relay_after_snapshot();
    publish(bus, "other", 1, 1, 1); /* the replica refuses it */
    expect_count(&gaps.count, 1, SOON);
}
END_TEST

START_TEST(flushing_another_database_disturbs_nothing)
{
    evbus *bus = open_bus("redis.db", "1"), *publisher = open_bus("redis.db", "1");
    record(bus, "live", NULL);
    for (int n = 1; n <= 2000; n++) {
        ck_assert_int_gt(publish_numbered(publisher, "live", 0, n), 0);
        if (n % 100 == 50)
            ck_assert_int_ge(server_command(old, "FLUSHDB"), 0);
    }
    await_event(0, 2000);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){2000});
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
}
END_TEST

START_TEST(unstored_event_for_a_replica_is_resent_or_unknown)
{
    ck_assert_int_ge(server_command(old, "ACL SETUSER default -client"), 0); /* no flush notice */
    evbus *publisher = open_bus("publish.resend", _i ? "yes" : "no");
    promote();
    record(open_bus(NULL, NULL), "live", NULL);
    follow(old, new);
    nap_us(300000); /* the role of the handshake counts for 250 ms */
    publish(publisher, "live", 0, 1, 1);
    publish(publisher, "live", 0, 2, 2);
    await_event(0, 2);
    ck_assert_int_eq(recorder_has(&seen, 0, 1), _i);
    ck_assert_int_eq(evbus_stat(publisher, "unknown"), !_i);
}
END_TEST

START_TEST(unstored_events_before_a_demotion_are_reported)
{
    static struct matches gaps = {.text = "\"dropped\""};
    evbus *publisher = open_bus("failover.window", "0");
    promote();
    evbus *bus = open_bus("redis.ping.interval", "50ms");
    bus_subscribe(bus, "evbus.gap", NULL, count_gap, &gaps);
    record(bus, "live", NULL);
    publish(publisher, "live", 0, 1, 5);
    follow(old, new);
    expect_count(&gaps.count, 1, SOON);
}
END_TEST

static atomic_int released;

static int stop_at_29(evbus_sub *sub, evbus_event *event, void *recorder)
{
    recorder_handle(sub, event, recorder);
    if (recorder_has(recorder, 0, 29))
        until_count(&released, 1, 4 * SOON);
    return 0;
}

/* All that the subscriber had seen is resent. Before it reads on, the new master trims one of the
 * events that only it had. The naps order the positions of the two masters. */
START_TEST(resent_events_do_not_hide_trimmed_ones)
{
    static struct matches gaps = {.text = "\"pattern\":\"t\""};
    static atomic_int live;
    evbus *publisher = open_bus(NULL, NULL), *bus = open_bus(NULL, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, count_gap, &gaps);
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(bus, "t", NULL, handle_count, &live), suite_patience(SOON)),
        0);
    evbus_sub *sub = bus_subscribe(bus, "t", "from=all size=1 deliver=workers", stop_at_29, &seen);
    for (int n = 1; n <= 30; n++) {
        if (n == 3)
            promote();
        if (n == 28)
            publish(open_bus(NULL, NULL), "t", 1, 1, 2);
        nap_us(2000);
        publish(publisher, "t", 0, n, n);
        await_event(0, n < 30 ? n : 29);
        nap_us(2000);
    }
    EXPECT_SOON(evbus_sub_stat(sub, "queued") != 0);
    server_kill(old);
    publish(publisher, "t", 0, 31, 31);
    expect_count(&live, 33, SOON);
    ck_assert_int_eq(
        server_command(new, "XTRIM " STREAM_KEY " MAXLEN %d", (int)stream_length(new) - 3), 3);
    released = 1;
    await_event(0, 31);
    ck_assert(!recorder_has(&seen, 1, 1));
    expect_count(&gaps.count, 1, SOON);
}
END_TEST

static int uptime_seconds(struct server *server)
{
    char *info = server_text(server, "INFO server");
    int seconds = atoi(strstr(info, "uptime_in_seconds:") + strlen("uptime_in_seconds:"));
    free(info);
    return seconds;
}

START_TEST(window_resends_to_a_new_master)
{
    const char *type = _i ? "live" : "t";
    EXPECT_SOON(!_i || uptime_seconds(new) >= 3); /* a younger one may be the old one, restarted */
    evbus *publisher = open_bus(NULL, NULL);
    promote();
    record(open_bus(NULL, NULL), type, NULL);
    publish(publisher, type, 0, 1, 10);
    server_kill(old);
    await_event(0, 10);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){10});
}
END_TEST

/* In the second case, the address still leads to the demoted master. */
START_TEST(closing_resends_the_window_or_warns)
{
    ck_assert_int_ge(server_command(old, "ACL SETUSER default -client"), 0); /* no flush notice */
    evbus *publisher = open_bus(NULL, NULL);
    log_watch(publisher);
    promote();
    publish(publisher, "t", 0, 1, 10);
    follow(old, new);
    lead_to(_i ? old : new);
    slow_down_clock();
    evbus_close(publisher, 0);
    expect_stat(publisher, "disconnects", 1, SOON);
    if (_i) /* no master comes, so the limit has to expire */
        evb_clock_set(NULL, NULL);
    ck_assert_int_eq(evbus_close(publisher, suite_patience(SOON)), 0);
    ck_assert_int_eq(stream_length(new), _i ? 0 : 10);
    ck_assert_int_eq(log_count("may lack up to 10 acknowledged"), _i);
}
END_TEST

START_TEST(window_resends_nothing_to_the_same_server)
{
    evbus *publisher = open_bus(NULL, NULL);
    publish(publisher, "live", 0, 1, 10);
    ck_assert_int_gt(server_command(old, "CLIENT KILL TYPE pubsub"), 0);
    expect_stat(publisher, "connects", 2, SOON);
    publish(publisher, "live", 0, 11, 11);
    ck_assert_int_eq(evbus_stat(publisher, "resent"), 0);
}
END_TEST

/* A bus holds live events back until it has read the history. */
static void await_recovery(evbus *bus, evbus *publisher)
{
    record(bus, "mark", NULL);
    publish(publisher, "mark", 2, 1, 1);
    await_event(2, 1);
}

/* The subscriber receives events of two publishers that the new master lacks. Returns the number
 * of its gaps. Closing reports those that still wait. */
static int64_t gaps_after_rollback(const char *options, const char *second_window)
{
    evbus *bus = open_bus("redis.ping.interval", "50ms");
    evbus *first = open_bus(NULL, NULL);
    evbus *second = open_bus("failover.window", second_window);
    record(bus, "t", options);
    publish(first, "t", 0, 1, 10);
    await_event(0, 10);
    promote();
    publish(second, "t", 1, 1, 5);
    publish(first, "t", 0, 11, 20);
    await_event(0, 20);
    slow_down_clock();
    server_kill(old);
    publish(first, "t", 0, 21, 21);
    publish(second, "t", 1, 6, 6);
    await_event(0, 21);
    await_event(1, 6);
    recorder_expect_perfect(&seen, "the subscriber", 2, (int[]){21, 6});
    await_recovery(bus, first);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    return evbus_stat(bus, "gaps");
}

START_TEST(resent_events_fill_a_rollback)
{
    ck_assert_int_eq(gaps_after_rollback(kinds[_i], "60s"), 0);
}
END_TEST

/* The subscription resumes after event 10. The bus knows no such position, and has no subscription
 * to recover events for. */
START_TEST(resent_events_fill_a_rollback_during_a_replay)
{
    evbus *bus = open_bus(NULL, NULL);
    evbus *publisher = open_bus(NULL, NULL);
    publish(publisher, "t", 0, 1, 10);
    record(bus, "t", "from=all");
    await_event(0, 10);
    promote();
    publish(publisher, "t", 0, 11, 20);
    await_event(0, 20);
    slow_down_clock();
    server_kill(old);
    publish(publisher, "t", 0, 21, 21);
    await_event(0, 21);
    await_recovery(bus, publisher);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    recorder_expect_perfect(&seen, "the subscriber", 3, (int[]){21, 0, 1});
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
}
END_TEST

START_TEST(partly_filled_rollback_is_a_gap)
{
    ck_assert_int_gt(gaps_after_rollback(kinds[_i], "0"), 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("one_address");
    TCase *tcase = tcase_create("one_address");
    suite_set_timeout(tcase, 60);
    tcase_add_checked_fixture(tcase, begin, end);
    tcase_add_loop_test(tcase, relayed_events_skip_nothing, 0, 4);
    tcase_add_test(tcase, without_tracking_a_gap_names_the_permission);
    tcase_add_test(tcase, flushing_another_database_disturbs_nothing);
    tcase_add_loop_test(tcase, unstored_event_for_a_replica_is_resent_or_unknown, 0, 2);
    tcase_add_test(tcase, unstored_events_before_a_demotion_are_reported);
    tcase_add_loop_test(tcase, window_resends_to_a_new_master, 0, 2);
    tcase_add_loop_test(tcase, resent_events_do_not_hide_trimmed_ones, 0, 1);
    tcase_add_loop_test(tcase, closing_resends_the_window_or_warns, 0, 2);
    tcase_add_test(tcase, window_resends_nothing_to_the_same_server);
    tcase_add_loop_test(tcase, resent_events_fill_a_rollback, 0, 4);
    tcase_add_test(tcase, resent_events_fill_a_rollback_during_a_replay);
    tcase_add_loop_test(tcase, partly_filled_rollback_is_a_gap, 0, 4);
    suite_add_tcase(suite, tcase);
    return suite_run(suite, argc, argv);
}
