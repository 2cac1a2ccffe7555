/* it_group_memory.c - groups on a server with a small maxmemory, and the holds of their copies. */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/commandstats.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define REGISTRY "evbus:group:{0}"
#define PREFIX   "evbus:events:"
#define DAY_MS   86400000LL

enum { MIB = 1 << 20, MAXMEMORY = 32 * MIB, EVENT_BYTES = 30000, EVENTS_PER_MIB = 32 };

static const char *const patterns[] = {"job.a", "job.*"};

static struct server *server;
static evbus *producer;
static atomic_int handled, gaps;

static evbus *open_bus(const char *setting, const char *value)
{
    evbus *bus = server_bus(server, "redis.ping.interval", "1s", setting, value, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    expect_connected(bus, SOON);
    return bus;
}

static void set_up(void)
{
    server = server_start(NULL);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %d", MAXMEMORY), 0);
    producer = open_bus(NULL, NULL);
}

static void tear_down(void)
{
    bus_end(producer);
    server_free(server);
}

static void publish_mib(const char *type, int mib)
{
    static char data[EVENT_BYTES + 1];
    memset(data, '1', EVENT_BYTES);
    data[0] = data[EVENT_BYTES - 1] = '"';
    for (int i = 1; i <= mib * EVENTS_PER_MIB; i++) {
        bus_publish(producer, type, data);
        if (i % 4 == 0)
            must(evbus_flush(producer, suite_patience(SOON)) == 0);
    }
}

static bool has_refused_writes(void)
{
    char *reply = server_text(server, "INFO errorstats");
    bool found = strstr(reply, "errorstat_OOM") != NULL;
    free(reply);
    return found;
}

static bool has_hold(const char *pattern)
{
    const char *script = "return redis.call('HEXISTS', KEYS[1], 'hold group g:' .. ARGV[1])";
    return server_command(server, "EVAL %s 1 " STREAM_STATE " " PREFIX "%s", script, pattern) == 1;
}

/* The member takes hardly any jobs, and leaves. */
static void create_group(const char *pattern)
{
    evbus *worker = open_bus(NULL, NULL);
    evbus_queue *queue = evbus_queue_open(worker, "size=4");
    evbus_sub *sub = must_confirm(evbus_queue_subscribe(queue, pattern, "group=g", 0));
    evbus_queue_free(queue);
    evbus_unsubscribe(sub);
    must_close(worker);
}

static void set_end_of_group(const char *pattern, long long in_ms)
{
    ck_assert_int_eq(server_command(server, "HSET " REGISTRY " " PREFIX "%s g=%lld", pattern,
                                    now_wall_us() / 1000 + in_ms),
                     0);
}

static long long used_memory(void)
{
    char *info = server_text(server, "INFO memory");
    long long used = strtoll(strstr(info, "used_memory:") + strlen("used_memory:"), NULL, 10);
    free(info);
    return used;
}

static bool has_room(void)
{
    return used_memory() < MAXMEMORY / 16 * 13;
}

/* Leaves this part of maxmemory free. */
static void leave_free(double part)
{
    long long most = (long long)((double)used_memory() / (1 - part));
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %lld", most), 0);
}

static void expect_jobs(const char *pattern, int mib)
{
    evbus *worker = open_bus(NULL, NULL);
    must_subscribe(worker, pattern, "group=g", handle_count, &handled);
    EXPECT_SOON(handled >= mib * EVENTS_PER_MIB || gaps > 0);
    ck_assert_int_eq(gaps, 0);
    EXPECT_SOON(!has_hold(pattern));
    must_close(worker);
}

/* has_room() leaves 6 MiB for the uncopied jobs, one step of the loop, and the memory of Lua,
 * which Redis 8 counts. */
START_TEST(other_events_do_not_displace_uncopied_jobs)
{
    enum { EARLIER = 4, LIVE = 1 };
    publish_mib("job.a", EARLIER);
    create_group(patterns[_i]);
    ck_assert(_i == 1 || has_hold(patterns[_i])); /* a pattern's member may have copied all */
    publish_mib("job.a", LIVE);
    for (int i = 0; i < 32; i++) {
        publish_mib("other", 1);
        EXPECT_SOON(has_room());
    }
    ck_assert(!has_refused_writes());
    expect_jobs(patterns[_i], EARLIER + LIVE);
}
END_TEST

/* No regular heartbeat comes in time. In the second half, the publisher cannot see maxmemory. */
START_TEST(stopped_copy_outlasts_a_burst_and_stops_no_publisher)
{
    enum { EARLIER = 10, LIVE = 1 };
    publish_mib("job.a", EARLIER);
    create_group(patterns[_i % 2]);
    ck_assert(has_hold(patterns[_i % 2]));
    bus_end(producer);
    if (_i >= 2)
        ck_assert_int_eq(server_command(server, "ACL SETUSER default -info"), 0);
    producer = server_bus(server, "redis.ping.interval", "1h", "log.stderr", "no", NULL);
    publish_mib("job.a", LIVE);
    publish_mib("other", 36);
    expect_jobs(patterns[_i % 2], EARLIER + LIVE);
}
END_TEST

START_TEST(copy_under_a_backlog_limit_is_not_protected)
{
    publish_mib("job.a", 10);
    create_group("job.a");
    must(evbus_group_limit(producer, "job.a", "g", 10, suite_patience(SOON)) == 1);
    publish_mib("other", 36);
    evbus *worker = open_bus(NULL, NULL);
    must_subscribe(worker, "job.a", "group=g", handle_count, &handled);
    EXPECT_SOON(gaps > 0);
    must_close(worker);
}
END_TEST

START_TEST(removed_group_holds_nothing)
{
    const char *pattern = patterns[_i % 2];
    publish_mib("job.a", 10);
    create_group(pattern);
    ck_assert(has_hold(pattern));
    if (_i < 2) {
        must(evbus_group_delete(producer, pattern, "g", suite_patience(SOON)) >= 0);
    } else {
        set_end_of_group(pattern, -DAY_MS);
        bus_end(producer);
        producer = open_bus(NULL, NULL);
        expect_count(&gaps, 1, SOON);
    }
    ck_assert(!has_hold(pattern));
}
END_TEST

static bool exists(const char *pattern)
{
    return server_command(server, "HEXISTS " REGISTRY " " PREFIX "%s", pattern) == 1;
}

/* Waits until the producer has had a heartbeat from start to end. */
static void pass_heartbeat(void)
{
    for (int i = 0; i < 3; i++) {
        long long pings = server_calls(server, "ping");
        EXPECT_SOON(server_calls(server, "ping") > pings);
    }
}

static void restart_producer(void)
{
    bus_end(producer);
    producer = server_bus(server, "redis.ping.interval", "100ms", "log.stderr", "no", NULL);
    bus_subscribe(producer, "evbus.gap", NULL, handle_count, &gaps);
    expect_connected(producer, SOON);
}

static const struct {
    const char *policy, *ttl;
    long long absent_ms;
    int mib, other_mib;
    double free;
    bool is_removed;
} backlogs[] = {
    {"noeviction", NULL, 2 * DAY_MS, 6, 0, 0.03, true},
    {"noeviction", NULL, 2 * DAY_MS, 6, 0, 0.1, false},
    {"noeviction", NULL, DAY_MS / 2, 6, 0, 0.03, false},
    {"noeviction", NULL, 2 * DAY_MS, 2, 12, 0.03, false},
    {"noeviction", "604800000", 2 * DAY_MS, 6, 0, 0.03, false},
    {"volatile-lru", NULL, 2 * DAY_MS, 6, 0, 0.03, false},
    {"volatile-lru", NULL, 2 * DAY_MS, 6, 0, -0.03, true},
};

START_TEST(largest_abandoned_group_yields_to_a_lack_of_memory)
{
    create_group("job.a");
    create_group("job.b");
    publish_mib("job.a", backlogs[_i].mib);
    publish_mib("job.b", 1);
    server_command(server, "XTRIM " STREAM_KEY " MAXLEN 0");
    server_command(server, "SETRANGE other %d x", backlogs[_i].other_mib * MIB);
    set_end_of_group("job.a", 7 * DAY_MS - backlogs[_i].absent_ms);
    set_end_of_group("job.b", 5 * DAY_MS);
    if (backlogs[_i].ttl)
        server_command(server, "HSET " REGISTRY " %s %s", "(ttl) g:" PREFIX "job.a",
                       backlogs[_i].ttl);
    restart_producer();
    pass_heartbeat();
    server_command(server, "CONFIG SET maxmemory-policy %s", backlogs[_i].policy);
    leave_free(backlogs[_i].free);

    if (backlogs[_i].is_removed)
        EXPECT_SOON(!exists("job.a"));
    pass_heartbeat();
    ck_assert_int_eq(exists("job.a"), !backlogs[_i].is_removed);
    ck_assert(exists("job.b"));
}
END_TEST

static const struct {
    const char *policy;
    int percent; /* of maxmemory that is used */
    bool is_hurried;
} copies[] = {{"noeviction", 90, false}, {"noeviction", 80, true}, {"volatile-lru", 90, true}};

static long long count_copies(void)
{
    return server_command(server, "XLEN " REGISTRY ":g:" PREFIX "job.a");
}

/* The history is nearly as large as a short memory allows, and the member takes no jobs. */
START_TEST(copies_leave_the_last_eighth_to_other_writes)
{
    enum { LARGE = 128 * MIB, EARLIER = 31 };
    server_command(server, "CONFIG SET maxmemory %d", LARGE);
    publish_mib("job.a", EARLIER);
    server_command(server, "SETRANGE other %d x", 36 * MIB);
    restart_producer();
    evbus_queue *queue = evbus_queue_open(producer, "size=4");
    evbus_sub *sub = must_confirm(evbus_queue_subscribe(queue, "job.a", "group=g", 0));
    pass_heartbeat();
    long long paced = count_copies();

    server_command(server, "CONFIG SET maxmemory-policy %s", copies[_i].policy);
    server_command(server, "SETRANGE more %lld x",
                   LARGE / 100LL * copies[_i].percent - used_memory());
    if (copies[_i].is_hurried)
        EXPECT_SOON(count_copies() > paced + EVENTS_PER_MIB);
    pass_heartbeat();
    ck_assert_int_eq(count_copies() > paced + EVENTS_PER_MIB, copies[_i].is_hurried);
    evbus_queue_free(queue);
    evbus_unsubscribe(sub);
}
END_TEST

static int reject(evbus_sub *, evbus_event *event, void *)
{
    return evbus_event_reject(event, "invalid");
}

static long long count_letters(void)
{
    return server_command(server, "XLEN evbus:dead:{0}:order");
}

static void bury_mib(evbus *worker, int mib)
{
    long long dead = evbus_stat(worker, "group_dead");
    for (int i = 1; i <= mib; i++) {
        publish_mib("job.a", 1);
        expect_stat(worker, "group_dead", dead + (long long)i * EVENTS_PER_MIB, SOON);
    }
}

static const struct {
    const char *policy, *key, *value;
    int before, other; /* MiB */
    double free;
    int after;
} letters[] = {
    {"noeviction", NULL, NULL, 6, 28, 0.11, 6},
    {"noeviction", NULL, NULL, 1, 28, 0.11, 3},
    {"noeviction", "group.dead.max.bytes", "256MiB", 6, 28, 0.11, 8},
    {"noeviction", NULL, NULL, 6, 28, 0.3, 8},
    {"volatile-lru", NULL, NULL, 10, 18, 0.11, 10},
    {"volatile-lru", NULL, NULL, 6, 28, 0.11, 8},
    {"volatile-lru", NULL, NULL, 10, 14, 0.3, 12},
    {"volatile-lru", "group.dead.max.bytes", "256MiB", 10, 18, 0.11, 12},
    {"volatile-lru", "group.dead.ttl", "1d", 10, 18, 0.11, 12},
};

/* Two more MiB are rejected. An eighth of maxmemory is about 5 MiB, and a quarter 9 or 10. */
START_TEST(dead_letters_stop_growing_when_memory_is_short)
{
    bus_end(producer);
    producer = open_bus("history.max.bytes", "64KiB");
    evbus *worker = server_bus(server, "history.max.bytes", "64KiB", "log.stderr", "no",
                               letters[_i].key, letters[_i].value, NULL);
    must_subscribe(worker, "job.a", "group=g", reject, NULL);
    bury_mib(worker, letters[_i].before);
    server_command(server, "CONFIG SET maxmemory 0");
    server_command(server, "SETRANGE other %d x", letters[_i].other * MIB);
    server_command(server, "CONFIG SET maxmemory-policy %s", letters[_i].policy);
    /* Redis 8 counts the garbage of Lua as used memory, and would have more room once that is gone. */
    ck_assert_int_eq(server_command(server, "SCRIPT FLUSH SYNC"), 0);
    leave_free(letters[_i].free);
    bury_mib(worker, 2);
    ck_assert_int_ge(count_letters(), letters[_i].after * EVENTS_PER_MIB - 1);
    ck_assert_int_le(count_letters(), letters[_i].after * EVENTS_PER_MIB);
    must_close(worker);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("groups on a small server");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, "displace", other_events_do_not_displace_uncopied_jobs, 120, 2);
    suite_add_loop(suite, "removed", removed_group_holds_nothing, 120, 4);
    suite_add_loop(suite, "burst", stopped_copy_outlasts_a_burst_and_stops_no_publisher, 120, 4);
    suite_add(suite, "limit", copy_under_a_backlog_limit_is_not_protected, 120);
    suite_add_loop(suite, "backlog", largest_abandoned_group_yields_to_a_lack_of_memory, 120,
                   EVB_COUNT(backlogs));
    suite_add_loop(suite, "eighth", copies_leave_the_last_eighth_to_other_writes, 120,
                   EVB_COUNT(copies));
    suite_add_loop(suite, "letters", dead_letters_stop_growing_when_memory_is_short, 120,
                   EVB_COUNT(letters));
    return suite_run(suite, argc, argv);
}
