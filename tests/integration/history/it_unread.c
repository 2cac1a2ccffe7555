/* it_unread.c - the default limits fit the server's memory, and count the checkpoints of 0.15.0.
 * test_unread.c has what takes days. */
#include "bus/partition.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define HOUR_MS 3600000LL
#define DAY_MS  (24 * HOUR_MS)

enum { MIB = 1 << 20, MAXMEMORY = 32 * MIB, EVENT_BYTES = 30000, EVENTS_PER_MIB = 32 };

static struct server *server;

static evbus *connected(evbus *bus)
{
    expect_connected(bus, SOON);
    return bus;
}

#define SERVICE(...) connected(server_bus(server, "log.stderr", "no", __VA_ARGS__))

static void start_server(void)
{
    server = server_start(NULL);
}

static void free_server(void)
{
    server_free(server);
}

static long long now_ms(void)
{
    return now_wall_us() / 1000;
}

/* ---- memory ---- */

static void limit_memory(void)
{
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %d", MAXMEMORY), 0);
}

/* Another application's data. */
static void use_memory(int mib)
{
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 0"), 0);
    for (int i = 0; i < mib * EVENTS_PER_MIB; i++)
        ck_assert_int_gt(server_command(server, "SETRANGE other:%d %d x", i, EVENT_BYTES), 0);
    limit_memory();
}

static void publish_mib(evbus *bus, int mib)
{
    static char data[EVENT_BYTES + 1];
    memset(data, '1', EVENT_BYTES);
    data[0] = data[EVENT_BYTES - 1] = '"';
    for (int i = 1; i <= mib * EVENTS_PER_MIB; i++) {
        bus_publish(bus, "order", data);
        if (i % 4 == 0)
            must(evbus_flush(bus, suite_patience(SOON)) == 0);
    }
}

static void expect_mib(double least, double most)
{
    double mib = (double)server_command(server, "MEMORY USAGE " STREAM_KEY " SAMPLES 0") / MIB;
    /* Redis 6 and 8.8 leave out the allocator's rounding. */
    least = least * EVENT_BYTES * EVENTS_PER_MIB / MIB;
    ck_assert_msg(mib >= least && mib <= most, "the history has %.2f MiB", mib);
}

static bool has_refused_writes(void)
{
    char *info = server_text(server, "INFO errorstats");
    bool found = strstr(info, "errorstat_OOM") != NULL;
    free(info);
    return found;
}

/* Runs a durable subscription until it has handled this many events or reported a gap. */
static int run_durable(int events)
{
    atomic_int handled = 0, gaps = 0;
    evbus *bus = SERVICE(NULL);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    must_subscribe(bus, "order", "durable=totals", handle_count, &handled);
    EXPECT_SOON(atomic_load(&handled) >= events || atomic_load(&gaps) > 0);
    must_close(bus);
    return gaps;
}

/* No heartbeat helps the publisher. */
START_TEST(read_events_leave_a_quarter_of_the_memory_free)
{
    limit_memory();
    evbus *bus = SERVICE("redis.ping.interval", "1h", NULL);
    publish_mib(bus, 40);
    expect_mib(18, 24);
    ck_assert(!has_refused_writes());
    must_close(bus);
}
END_TEST

START_TEST(coalesced_events_leave_memory_free)
{
    static char data[1001];
    memset(data, '1', sizeof data - 1);
    limit_memory();
    evbus *bus = SERVICE("redis.ping.interval", "1h", "publish.coalesce", "yes", NULL);
    for (int i = 1; i <= 40000; i++) {
        bus_publish(bus, "order", data);
        if (i % 200 == 0)
            must(evbus_flush(bus, suite_patience(SOON)) == 0);
    }
    expect_mib(16, 26);
    ck_assert(!has_refused_writes());
    must_close(bus);
}
END_TEST

/* In the second run, the service that trims has not set the size, but another one has. */
START_TEST(idle_service_shrinks_the_history_to_a_quarter)
{
    evbus *bus = SERVICE(_i ? "history.max.bytes" : NULL, "20MiB", NULL);
    publish_mib(bus, 12);
    must_close(bus);
    use_memory(17);
    must_close(SERVICE(NULL));
    expect_mib(_i ? 11 : 7, _i ? 13 : 9);
}
END_TEST

START_TEST(unread_events_go_only_when_redis_refuses_writes)
{
    limit_memory();
    run_durable(0);
    evbus *bus = SERVICE(NULL);
    publish_mib(bus, 25);
    must_close(SERVICE(NULL));
    ck_assert_int_eq(stream_length(server), 25 * EVENTS_PER_MIB);
    publish_mib(bus, 10);
    must_close(bus);
    expect_mib(20, 32);
    ck_assert_int_eq(run_durable(35 * EVENTS_PER_MIB), 1);
}
END_TEST

START_TEST(limit_that_only_blocks_writes_trims_nothing)
{
    evbus *bus = SERVICE(NULL);
    publish_mib(bus, 2);
    must_close(bus);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);
    bus_end(SERVICE(NULL));
    ck_assert_int_eq(stream_length(server), 2 * EVENTS_PER_MIB);
}
END_TEST

/* Stores events of three hours ago, and a hold before them. */
static void spare_old_events(int mib)
{
    static const char script[] = "for i = 1, ARGV[2] + 0 do redis.call('XADD', KEYS[1], ARGV[1] .. "
                                 "'-' .. i, 'c', 'evbus:events:old', 'e', ('x'):rep(ARGV[3])) end";
    long long ms = now_ms() - 3 * HOUR_MS;
    char hold[64];
    ck_assert_int_eq(server_command(server, "EVAL %s 1 " STREAM_KEY " %lld %d %d", script, ms,
                                    mib * EVENTS_PER_MIB, EVENT_BYTES),
                     0);
    snprintf(hold, sizeof hold, "%lld-0 %lld", ms, now_ms());
    server_command(server, "HSET " STREAM_STATE " %s %s", "hold durable totals", hold);
}

START_TEST(spared_events_yield_to_other_data)
{
    limit_memory();
    spare_old_events(12);
    must_close(SERVICE(NULL));
    expect_mib(11.5, 13);
    use_memory(13);
    must_close(SERVICE(NULL));
    expect_mib(11.5, 13);
    use_memory(18);
    must_close(SERVICE(NULL));
    expect_mib(7, 9.5);
    use_memory(25);
    must_close(SERVICE(NULL));
    expect_mib(3.8, 4.3);
}
END_TEST

START_TEST(spared_events_yield_to_a_burst)
{
    limit_memory();
    spare_old_events(20);
    evbus *bus = SERVICE("redis.ping.interval", "1h", NULL);
    publish_mib(bus, 16);
    expect_mib(23, 28);
    ck_assert(!has_refused_writes());
    must_close(bus);
}
END_TEST

START_TEST(user_without_info_spares_8_mib)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER app on >secret ~* &* +@all -info"), 0);
    limit_memory();
    spare_old_events(12);
    evbus *bus = SERVICE("redis.username", "app", "redis.password", "secret", NULL);
    expect_mib(7.5, 8.5);
    publish_mib(bus, 18);
    expect_mib(25, 27);
    must_close(bus);
}
END_TEST

START_TEST(refusals_shrink_the_history_of_a_user_without_info)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER app on >secret ~* &* +@all -info"), 0);
    limit_memory();
    evbus *bus = SERVICE("redis.username", "app", "redis.password", "secret", NULL);
    publish_mib(bus, 36);
    must_close(bus);
    use_memory(32);
    for (int i = 0; i < 8; i++)
        bus_end(SERVICE("redis.username", "app", "redis.password", "secret", NULL));
    expect_mib(7, 8.5);
}
END_TEST

/* ---- checkpoints of 0.15.0 ---- */

/* As 0.15.0 leaves a key, and its field in the index. */
static void store_checkpoint(struct server *on, const char *tag, const char *kind,
                             const char *field, const char *checkpoint, long long unused_ms)
{
    char key[64], entry[80], lifetime[64], listed[64];
    long long length = 372 * DAY_MS, ends = now_ms() - unused_ms + length;
    snprintf(key, sizeof key, "evbus:%s:{%s}:totals", kind, tag);
    snprintf(entry, sizeof entry, "index %s", key);
    snprintf(lifetime, sizeof lifetime, "%lld %lld", length, ends);
    snprintf(listed, sizeof listed, "0 %lld", ends);
    server_command(on, "HSET %s %s %s lifetime %s", key, field, checkpoint, lifetime);
    server_command(on, "HSET evbus:history:{%s}:checkpoints %s %s", tag, entry, listed);
}

static const struct {
    const char *kind, *field, *epoch;
    long long unused_ms;
    int kept;
} released[] = {{"durable", "place", "", 13 * DAY_MS, 3},
                {"leader", "place:order 2", " 1.1", 6 * DAY_MS, 3},
                {"durable", "place", "", 15 * DAY_MS, 0}};

/* The read events are a millisecond older than the others. */
static void store_history(struct server *on, const char *tag, char checkpoint[64], int row)
{
    static long long ms;
    ms = ms ? ms : now_ms() - 3 * HOUR_MS;
    for (int n = 1; n <= 5; n++)
        server_command(on, "XADD evbus:history:{%s} %lld-%d c evbus:events:old e x", tag,
                       ms + (n > 2), n);
    snprintf(checkpoint, 64, "%lld-2%s", ms, released[row].epoch);
}

START_TEST(checkpoint_without_a_hold_counts)
{
    char checkpoint[64];
    store_history(server, "0", checkpoint, _i);
    store_checkpoint(server, "0", released[_i].kind, released[_i].field, checkpoint,
                     released[_i].unused_ms);
    evbus *bus = SERVICE("redis.ping.interval", "50ms", NULL);
    EXPECT_SOON(server_command(server, "XLEN " STREAM_KEY) < 5);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM_KEY), released[_i].kept);
    must_close(bus);
}
END_TEST

/* A holder that was killed has left its lease. */
START_TEST(checkpoint_is_imported_before_its_lease_ends)
{
    char checkpoint[64];
    store_history(server, "0", checkpoint, 0);
    store_checkpoint(server, "0", "durable", "place", checkpoint, 0);
    server_command(server, "HSET evbus:durable:{0}:totals owner old until %lld", now_ms() + DAY_MS);
    evbus *bus = SERVICE("redis.ping.interval", "50ms", NULL);
    EXPECT_SOON(server_command(server, "XLEN " STREAM_KEY) < 5);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM_KEY), 3);
    must_close(bus);
}
END_TEST

/* Its heartbeats also spare the events that another user's durable subscription has not read. */
START_TEST(user_without_the_index_keeps_the_history)
{
    char checkpoint[64], hold[100];
    store_history(server, "0", checkpoint, 0);
    snprintf(hold, sizeof hold, "%s %lld", checkpoint, now_ms());
    server_command(server, "HSET " STREAM_KEY ":state %s %s", "hold totals", hold);
    server_command(server, "ACL SETUSER app on >secret +@all &* ~evbus:group:* ~evbus:later:* "
                           "~" STREAM_KEY " ~" STREAM_KEY ":[slm]*");

    evbus *bus = SERVICE("redis.username", "app", "redis.password", "secret", NULL);
    EXPECT_SOON(server_command(server, "XLEN " STREAM_KEY) < 5);
    bus_publish(bus, "t", "1");
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM_KEY), 4);
    bus_end(bus);
}
END_TEST

START_TEST(all_checkpoints_of_a_large_index_are_imported)
{
    enum { KEYS = 600 }; /* more than a page */
    static const char script[] =
        "for i = 1, ARGV[1] + 0 do local key = 'evbus:leader:{0}:' .. i "
        "redis.call('HSET', key, 'place:a', '1-1 1.1', 'place:b', '1-1 1.1') "
        "redis.call('HSET', KEYS[1], 'index ' .. key, '0 99999999999999') end";
    static const char count[] = "local n = 0 for _, f in ipairs(redis.call('HKEYS', KEYS[1])) do "
                                "n = n + (f:find('^hold leader') and 1 or 0) end return n";
    server_command(server, "EVAL %s 1 evbus:history:{0}:checkpoints %d", script, KEYS);
    evbus *bus = SERVICE(NULL);
    EXPECT_SOON(server_command(server, "EVAL %s 1 " STREAM_STATE, count) == 2LL * KEYS);
    must_close(bus);
}
END_TEST

static struct server *master_of(struct cluster *cluster, const char *tag)
{
    long long slot = server_command(cluster->node[0], "CLUSTER KEYSLOT %s", tag);
    return cluster->node[cluster_owner(cluster, (int)slot)];
}

static long long count_events(struct cluster *cluster)
{
    long long sum = 0;
    for (int i = 0; i < EVB_PARTITIONS_MOST; i++)
        sum += server_command(master_of(cluster, evb_partition_tags[i]), "XLEN evbus:history:{%s}",
                              evb_partition_tags[i]);
    return sum;
}

START_TEST(leader_holds_another_partition_until_it_is_deleted)
{
    const char *home = evb_partition_tags[EVB_PARTITIONS_MOST - 1];
    struct cluster cluster;
    char checkpoint[64];
    if (server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return;
    }
    cluster_start(&cluster, 3, false);
    for (int i = 0; i < EVB_PARTITIONS_MOST - 1; i++)
        store_history(master_of(&cluster, evb_partition_tags[i]), evb_partition_tags[i], checkpoint,
                      1);
    store_checkpoint(master_of(&cluster, home), home, "leader", "place:order", checkpoint, HOUR_MS);

    evbus *bus = connected(bus_with("redis.url", cluster.url, "redis.ping.interval", "50ms", NULL));
    EXPECT_SOON(count_events(&cluster) <= 3);
    ck_assert_int_eq(count_events(&cluster), 3);
    must(evbus_leader_delete(bus, "totals", SOON) == 1);
    EXPECT_SOON(count_events(&cluster) == 0);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

/* The keys of a history with the default age limit would live for over seven days. */
START_TEST(hold_does_not_extend_an_adopted_age_limit)
{
    atomic_int handled = 0;
    bus_end(SERVICE("history.ttl", "2h", NULL));
    evbus *bus = SERVICE("redis.ping.interval", "1h", NULL);
    must_subscribe(bus, "order", "durable=totals", handle_count, &handled);
    bus_publish(bus, "order", "1");
    expect_count(&handled, 1, SOON);
    must_close(bus);

    ck_assert_int_eq(server_command(server, "HEXISTS " STREAM_STATE " %s", "hold durable totals"),
                     1);
    long long left_ms = server_command(server, "PTTL " STREAM_STATE);
    ck_assert_msg(left_ms > 0 && left_ms <= DAY_MS, "the state lives for %lld ms", left_ms);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("unread events");
    suite_add(suite, NULL, leader_holds_another_partition_until_it_is_deleted, 120);
    suite_use_fixture(start_server, free_server);
    suite_add(suite, NULL, read_events_leave_a_quarter_of_the_memory_free, 60);
    suite_add(suite, NULL, coalesced_events_leave_memory_free, 60);
    suite_add_loop(suite, NULL, idle_service_shrinks_the_history_to_a_quarter, 60, 2);
    suite_add(suite, NULL, unread_events_go_only_when_redis_refuses_writes, 60);
    suite_add(suite, NULL, limit_that_only_blocks_writes_trims_nothing, 60);
    suite_add(suite, NULL, spared_events_yield_to_other_data, 60);
    suite_add(suite, NULL, spared_events_yield_to_a_burst, 60);
    suite_add(suite, NULL, user_without_info_spares_8_mib, 60);
    suite_add(suite, NULL, refusals_shrink_the_history_of_a_user_without_info, 60);
    suite_add_loop(suite, NULL, checkpoint_without_a_hold_counts, 60,
                   sizeof released / sizeof *released);
    suite_add(suite, NULL, checkpoint_is_imported_before_its_lease_ends, 60);
    suite_add(suite, NULL, user_without_the_index_keeps_the_history, 60);
    suite_add(suite, NULL, all_checkpoints_of_a_large_index_are_imported, 60);
    suite_add(suite, NULL, hold_does_not_extend_an_adopted_age_limit, 60);
    return suite_run(suite, argc, argv);
}
