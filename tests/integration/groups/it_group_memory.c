/* it_group_memory.c - groups on a server with a small maxmemory, and the holds of their copies. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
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
    must_confirm(evbus_queue_subscribe(queue, pattern, "group=g", 0));
    evbus_queue_free(queue);
    must_close(worker);
}

static void set_end_of_group(const char *pattern, long long in_ms)
{
    ck_assert_int_eq(server_command(server, "HSET " REGISTRY " " PREFIX "%s g=%lld", pattern,
                                    now_wall_us() / 1000 + in_ms),
                     0);
}

static bool has_room(void)
{
    char *info = server_text(server, "INFO memory");
    long long used = strtoll(strstr(info, "used_memory:") + strlen("used_memory:"), NULL, 10);
    free(info);
    return used < MAXMEMORY / 16 * 13;
}

START_TEST(other_events_do_not_displace_uncopied_jobs)
{
    enum { EARLIER = 7, LIVE = 1 };
    publish_mib("job.a", EARLIER);
    create_group(patterns[_i]);
    publish_mib("job.a", LIVE);
    for (int i = 0; i < 32; i++) {
        publish_mib("other", 1);
        EXPECT_SOON(has_room());
    }
    ck_assert(!has_refused_writes());

    evbus *worker = open_bus(NULL, NULL);
    must_subscribe(worker, patterns[_i], "group=g", handle_count, &handled);
    EXPECT_SOON(handled >= (EARLIER + LIVE) * EVENTS_PER_MIB || gaps > 0);
    ck_assert_int_eq(gaps, 0);
    EXPECT_SOON(!has_hold(patterns[_i]));
    must_close(worker);
}
END_TEST

START_TEST(removed_group_holds_nothing)
{
    const char *pattern = patterns[_i % 2];
    publish_mib("job.a", 7);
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

/* The backlog of g is above a quarter of maxmemory, and that of the other group is below. */
START_TEST(backlog_above_a_quarter_of_the_memory_lasts_a_day)
{
    create_group("job.a");
    create_group("job.b");
    publish_mib("job.a", 9);
    publish_mib("job.b", 1);
    set_end_of_group("job.a", 5 * DAY_MS);
    set_end_of_group("job.b", 5 * DAY_MS);
    bus_end(producer);
    producer = open_bus(NULL, NULL);
    expect_count(&gaps, 1, SOON);
    ck_assert_int_eq(server_command(server, "HEXISTS " REGISTRY " " PREFIX "job.a"), 0);
    ck_assert_int_eq(server_command(server, "HEXISTS " REGISTRY " " PREFIX "job.b"), 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("groups on a small server");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, "displace", other_events_do_not_displace_uncopied_jobs, 120, 2);
    suite_add_loop(suite, "removed", removed_group_holds_nothing, 120, 4);
    suite_add(suite, "backlog", backlog_above_a_quarter_of_the_memory_lasts_a_day, 120);
    return suite_run(suite, argc, argv);
}
