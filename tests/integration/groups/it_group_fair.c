/* it_group_fair.c - groups share a reader, members share jobs, and short-lived members reclaim. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "redis/conn/script.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { JOBS = 20 };

#define STREAM "evbus:group:{0}:g:evbus:events:job"

static struct server *server;
static evbus *bus, *other;

static evbus *open_with(const char *key, const char *value)
{
    evbus *opened = server_bus(server, "redis.ping.interval", "100ms", "reconnect.backoff.max",
                               "100ms", "bus.mode", "hybrid", key, value, NULL);
    expect_connected(opened, SOON);
    return opened;
}

static void begin(void)
{
    server = server_start(NULL);
    bus = open_with(NULL, NULL);
    other = open_with(NULL, NULL);
}

static void end(void)
{
    bus_end(bus);
    bus_end(other);
    server_free(server);
}

/* Adds entries to the stream of the group g in one step. */
static void add_entries(const char *type, int count, int bytes)
{
    server_command(
        server, "EVAL %s 0 %s %d %d",
        "local e = '{\"x\":\"' .. string.rep('x', ARGV[3]) .. '\"}' for _ = 1, ARGV[2] do "
        "redis.call('XADD', 'evbus:group:{0}:g:evbus:events:' .. ARGV[1], '*', 'e', e) "
        "end return 0",
        type, count, bytes);
}

/* ---- reading ---- */

/* Each round trip ends with one XACK. */
static long round_trips(void)
{
    char *stats = server_text(server, "INFO commandstats"), *calls = strstr(stats, "xack:calls=");
    long count = calls ? strtol(calls + strlen("xack:calls="), NULL, 10) : 0;
    free(stats);
    return count;
}

static const struct {
    int groups, large;
} crowds[] = {{20, 1}, {1000, 0}};

START_TEST(idle_groups_do_not_slow_a_busy_one)
{
    atomic_int handled = 0;
    evbus_sub *subs[1000];
    server = server_start(NULL);
    bus = server_bus(server, "bus.mode", "hybrid", NULL);
    for (int i = 0; i < crowds[_i].groups; i++) {
        char type[16];
        snprintf(type, sizeof type, "t%d", i);
        subs[i] = evbus_subscribe(bus, type, "group=g", handle_count, &handled);
    }
    for (int i = 0; i < crowds[_i].groups; i++)
        must_confirm(subs[i]);
    add_entries("t2", crowds[_i].large, 1000000);
    expect_count(&handled, crowds[_i].large, SOON);
    add_entries("t1", 320, 1);
    expect_count(&handled, crowds[_i].large + 320, SOON);
    ck_assert_int_lt(round_trips(), 80);
    for (int i = 0; i < crowds[_i].groups; i++)
        evbus_unsubscribe(subs[i]);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* A prefetch of 64 that is split in two needs 200 of them. */
START_TEST(a_backlog_is_read_in_whole_prefetches)
{
    atomic_int handled = 0;
    begin();
    must_subscribe(bus, "job", "group=g size=64", handle_count, &handled);
    add_entries("job", 6400, 1);
    expect_count(&handled, 6400, SOON);
    ck_assert_int_gt(round_trips(), 0);
    ck_assert_int_lt(round_trips(), 170);
    end();
}
END_TEST

static atomic_int busy_handled, busy_handled_before;

static int note_progress(evbus_sub *sub, evbus_event *event, void *user)
{
    atomic_store(&busy_handled_before, atomic_load(&busy_handled));
    return handle_count(sub, event, user);
}

START_TEST(backlogs_do_not_starve_a_quiet_group)
{
    atomic_int quiet = 0;
    begin();
    for (int i = 0; i < 8; i++)
        must_subscribe(bus, (char[]){(char)('a' + i), '\0'}, "group=g", handle_count,
                       &busy_handled);
    must_subscribe(bus, "job", "group=g", note_progress, &quiet);
    server_command(server, "EVAL %s 0",
                   "local function add(type) redis.call('XADD', 'evbus:group:{0}:g:evbus:events:' "
                   ".. type, '*', 'e', '{}') end for i = 0, 7999 do add(string.char(97 + i % 8)) "
                   "end for _ = 1, 20 do add('job') end return 0");
    expect_count(&quiet, 20, SOON);
    ck_assert_int_lt(atomic_load(&busy_handled_before), 4000);
    end();
}
END_TEST

START_TEST(large_events_after_small_ones_fit_the_replies)
{
    atomic_int handled = 0;
    begin();
    must_subscribe(bus, "job", "group=g", handle_count, &handled);
    server_command(
        server, "EVAL %s 1 " STREAM,
        "local large = '{\"x\":\"' .. string.rep('x', 1000000) .. '\"}' for i = 1, 250 do "
        "redis.call('XADD', KEYS[1], '*', 'e', i > 200 and large or '{}') end return 0");
    expect_count(&handled, 250, SOON);
    ck_assert_int_eq(evbus_stat(bus, "protocol_errors"), 0);
    end();
}
END_TEST

/* ---- sharing ---- */

struct worker {
    atomic_int allowed, started, done;
    int number[2 * JOBS];
};

/* Finishes only as many jobs as it is allowed to. */
static int work(evbus_sub *sub, evbus_event *event, void *user)
{
    struct worker *worker = user;
    (void)sub;
    int at = atomic_load(&worker->started);
    worker->number[at] =
        evbus_event_attempt(event) == 1 ? (int)strtol(evbus_event_field(event, "n"), NULL, 10) : -1;
    atomic_fetch_add(&worker->started, 1);
    until_count(&worker->allowed, at + 1, 2 * SOON);
    atomic_fetch_add(&worker->done, 1);
    return 0;
}

static void publish_jobs(int from, int to)
{
    for (int n = from; n <= to; n++) {
        char json[32];
        snprintf(json, sizeof json, "{\"n\":%d}", n);
        bus_publish(bus, "job", json);
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

START_TEST(unstarted_jobs_move_to_an_idle_member)
{
    static struct worker stuck, idle = {.allowed = JOBS};
    server = server_start(NULL);
    bus = open_with("redis.ping.interval", "10m"); /* its read stays blocked */
    other = open_with("redis.ping.interval", "10m");
    must_subscribe(bus, "job", "group=g deliver=workers", work, &stuck);
    publish_jobs(1, JOBS);
    expect_stat(bus, "group_deliveries", JOBS, SOON);
    /* On the loop: jobs that wait for a delayed worker thread would be offered back. */
    must_subscribe(_i ? bus : other, "job", "group=g", work, &idle);
    expect_count(&idle.done, JOBS - 1, SOON);
    ck_assert_int_eq(idle.number[0], 2);
    for (int i = 0; i < JOBS - 1; i++)
        ck_assert_int_gt(idle.number[i], 1); /* as a first attempt */
    atomic_store(&stuck.allowed, JOBS);
    end();
    ck_assert_int_eq(atomic_load(&stuck.started), 1);
}
END_TEST

static bool has_asked_for_peers(void *unused)
{
    struct evb_scripts scripts;
    (void)unused;
    evb_scripts_init(&scripts, false);
    if (server->others[0]) { /* in a Cluster, scripts contain the master's id */
        char *id = server_text(server, "CLUSTER MYID");
        evb_scripts_name_master(&scripts, id);
        free(id);
    }
    char *cached =
        server_text(server, "SCRIPT EXISTS %s", evb_script_digest(&scripts, EVB_SCRIPT_PEERS));
    bool asked = strchr(cached, '1');
    free(cached);
    return asked;
}

START_TEST(a_sole_member_keeps_its_jobs_in_order)
{
    static struct worker slow;
    begin();
    /* A member stops reading when its queue is half full. */
    must_subscribe(bus, "job", "group=g deliver=workers size=128", work, &slow);
    publish_jobs(1, JOBS);
    ck_assert(until(has_asked_for_peers, NULL, SOON));
    publish_jobs(JOBS + 1, 2 * JOBS);
    expect_stat(bus, "group_deliveries", 2 * (int64_t)JOBS, SOON);
    atomic_store(&slow.allowed, 2 * JOBS);
    expect_count(&slow.done, 2 * JOBS, SOON);
    for (int i = 0; i < 2 * JOBS; i++)
        ck_assert_int_eq(slow.number[i], i + 1);
    ck_assert_int_eq(evbus_stat(bus, "group_deliveries"), 2 * (int64_t)JOBS);
    end();
}
END_TEST

/* ---- reclaiming ---- */

/* Each member lives for less than the grace period of 1.2 s. */
START_TEST(short_lived_members_reclaim)
{
    atomic_int handled = 0;
    server = server_start(NULL);
    server_command(server, "XGROUP CREATE " STREAM " evbus 0 MKSTREAM");
    add_entries("job", 1, 1);
    server_command(server, "EVAL %s 1 " STREAM,
                   "local id = redis.call('XREADGROUP', 'GROUP', 'evbus', 'dead', 'COUNT', 1, "
                   "'STREAMS', KEYS[1], '>')[1][2][1][1] return #redis.call('XCLAIM', KEYS[1], "
                   "'evbus', 'dead', 0, id, 'IDLE', 3600000, 'JUSTID')");
    int64_t since_us = now_us();
    for (struct wait w = wait_for(SOON); !atomic_load(&handled) && wait_more(&w);) {
        bus = open_with("group.reclaim", "1s");
        must_subscribe(bus, "job", "group=g", handle_count, &handled);
        nap_us(100000);
        bus_end(bus);
    }
    ck_assert_int_eq(atomic_load(&handled), 1);
    ck_assert_int_ge(now_us() - since_us, 1200000); /* it could have been an outage */
    server_free(server);
}
END_TEST

/* ---- conflicts ---- */

#define SAME_KEY  "the same key"
#define SAME_NAME "its own group.consumer"

static evbus *open_member(const char *consumer, const char *options)
{
    static atomic_int handled;
    evbus *opened = open_with("group.consumer", consumer);
    log_watch(opened);
    must_subscribe(opened, "job.*", options, handle_count, &handled);
    return opened;
}

/* Waits until the member of this name has sent two more heartbeats. */
static void await_heartbeats(const char *consumer)
{
    char key[100];
    snprintf(key, sizeof key, "evbus:consumer:{0}:g:evbus:events:job.*:%s", consumer);
    for (int i = 0; i < 2; i++) {
        EXPECT_SOON(server_command(server, "EXISTS %s", key) == 1);
        server_command(server, "DEL %s", key);
    }
    EXPECT_SOON(server_command(server, "EXISTS %s", key) == 1);
}

START_TEST(conflicts_are_reported_and_restarts_are_not)
{
    server = server_start(NULL);
    bus_end(open_member("a", "group=g deliver=workers key=all"));
    bus = open_member("a", "group=g deliver=workers key=attr:k");
    other = open_member("b", "group=g deliver=workers key=attr:k");
    await_heartbeats("b");
    ck_assert_int_eq(log_warnings(SAME_KEY) + log_warnings(SAME_NAME), 0);
    bus_end(other);
    other = open_member(_i ? "a" : "b", _i ? "group=g deliver=workers key=attr:k"
                                           : "group=g deliver=workers key=none");
    EXPECT_SOON(log_warnings(_i ? SAME_NAME : SAME_KEY) >= 2);
    ck_assert_int_eq(log_warnings(_i ? SAME_KEY : SAME_NAME), 0);
    end();
}
END_TEST

START_TEST(a_restarted_consumer_gets_its_job_at_once)
{
    atomic_int handled = 0;
    server = server_start(NULL);
    server_command(server, "XGROUP CREATE " STREAM " evbus 0 MKSTREAM");
    add_entries("job", 1, 1);
    server_command(server, "XREADGROUP GROUP evbus me STREAMS " STREAM " >");
    bus = server_bus(server, "group.consumer", "me", "group.reclaim", "1h", NULL);
    must_subscribe(bus, "job", "group=g", handle_count, &handled);
    expect_count(&handled, 1, SOON);
    ck_assert_int_eq(handled, 1);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group fair");
    TCase *all = tcase_create("fair");
    suite_set_timeout(all, 90);
    tcase_add_loop_test(all, idle_groups_do_not_slow_a_busy_one, 0, 2);
    tcase_add_test(all, backlogs_do_not_starve_a_quiet_group);
    tcase_add_test(all, large_events_after_small_ones_fit_the_replies);
    tcase_add_loop_test(all, unstarted_jobs_move_to_an_idle_member, 0, 2);
    tcase_add_test(all, a_sole_member_keeps_its_jobs_in_order);
    tcase_add_test(all, short_lived_members_reclaim);
    tcase_add_loop_test(all, conflicts_are_reported_and_restarts_are_not, 0, 2);
    tcase_add_test(all, a_restarted_consumer_gets_its_job_at_once);
    suite_add_tcase(suite, all);
    /* A loop that needs over 20 ms for a prefetch splits it. */
    suite_add_realtime(suite, "prefetches", a_backlog_is_read_in_whole_prefetches, 90);
    return suite_run(suite, argc, argv);
}
