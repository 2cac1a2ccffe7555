/* it_burst.c - the default limits: a backlog holds a burst, and prefetching adapts. */
#include "base/clock.h"
#include "features/claim/claim_event.h"
#include "features/group/group_state.h"
#include "features/replay/replay_state.h"
#include "harness/bus.h"
#include "harness/failing.h"
#include "harness/must.h"
#include "harness/no_reserve.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { BURST = 100000, PREFETCH = 1000 };

static atomic_int begun, handled, released;

static int wait_for_release(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)user;
    atomic_fetch_add(&begun, 1);
    if (!atomic_load(&released))
        until_count(&released, 1, 2 * SOON);
    return handle_count(sub, event, &handled);
}

static int count_accepted(evbus *bus, int count, const char *json)
{
    int accepted = 0;
    for (int i = 0; i < count; i++)
        accepted += evbus_publish(bus, "row", json) > 0;
    return accepted;
}

static void publish(evbus *bus, int count, const char *json)
{
    ck_assert_int_eq(count_accepted(bus, count, json), count);
}

static const char *large_json(void) /* 64 KiB */
{
    static char json[1 << 16];
    memset(json, 'x', sizeof json - 1);
    json[0] = json[sizeof json - 2] = '"';
    return json;
}

/* ---- local bursts ---- */

static const char *const deliveries[] = {"deliver=loop", "deliver=workers"};

START_TEST(handler_receives_a_burst)
{
    evbus *bus = without_reserve(bus_with("bus.mode", "local-only", NULL));
    evbus_sub *sub = bus_subscribe(bus, "row", deliveries[_i], wait_for_release, NULL);
    publish(bus, 1, NULL);
    expect_count(&begun, 1, SOON);
    ck_assert_int_eq(count_accepted(bus, BURST + 1, "{\"id\":7}"), BURST);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 1);
    atomic_store(&released, 1);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&handled), 1 + BURST);
    bus_end(bus);
}
END_TEST

static const struct {
    const char *setting, *value, *options;
    int published;
    bool large;
    int least, most; /* queued */
} limits[] = {
    {NULL, NULL, NULL, BURST + 1, false, BURST, BURST},
    {NULL, NULL, NULL, 1100, true, 1000, 1024},
    {NULL, NULL, "size=1000", 1100, false, 1000, 1000},
    {NULL, NULL, "bytes=4MiB", 100, true, 60, 64},
    {"queue.size", "1000", NULL, 1100, false, 1000, 1000},
    {"queue.size", "1000", NULL, 100, true, 100, 100},
    {"queue.bytes", "4MiB", NULL, 100, true, 60, 64},
    {"queue.bytes", "4MiB", NULL, 2000, false, 2000, 2000},
};

/* Each limit that is set applies, even at the value that the setting reports by default. */
START_TEST(queue_holds_up_to_its_limits)
{
    evbus *bus = bus_with("bus.mode", "local-only", limits[_i].setting, limits[_i].value, NULL);
    evbus_queue *queue = evbus_queue_open(without_reserve(bus), limits[_i].options);
    evbus_sub *sub = evbus_queue_subscribe(queue, "row", NULL, 0);
    int accepted =
        count_accepted(bus, limits[_i].published, limits[_i].large ? large_json() : NULL);
    ck_assert_int_eq(evbus_queue_stat(queue, "queued"), accepted);
    ck_assert_int_ge(evbus_queue_stat(queue, "queued"), limits[_i].least);
    ck_assert_int_le(evbus_queue_stat(queue, "queued"), limits[_i].most);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

static const char *const pulled[] = {NULL, "ack=explicit",
                                     "ack=explicit concurrency=8 key=correlation"};

START_TEST(memory_is_released_after_a_burst)
{
    enum { EVENTS = 20000, FEW_BLOCKS = 100 };
    failing_install();
    evbus *bus = bus_with("bus.mode", "local-only", NULL);
    long before = failing_live();
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "row", pulled[_i], 0);
    ck_assert_int_lt(failing_live() - before, FEW_BLOCKS);
    for (int i = 0; i < EVENTS; i++) {
        char key[16];
        evbus_event *event = evbus_event_new("row");
        snprintf(key, sizeof key, "%d", i);
        evbus_event_set_correlation(event, key);
        evbus_publish_event(bus, event, 0);
        evbus_event_unref(event);
    }
    int taken = 0;
    for (evbus_event *event; evbus_queue_next(queue, 0, &event, NULL) == 1; taken++) {
        if (pulled[_i])
            evbus_event_ack(event);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(taken, EVENTS);
    ck_assert_int_lt(failing_live() - before, FEW_BLOCKS);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

/* ---- prefetching ---- */

static const struct {
    const char *options;
    bool shared; /* with an ordinary subscription */
} prefetching[] = {
    {"group=g", false},
    {"group=g", true},
    {"durable=d", false},
};

START_TEST(queue_prefetches_no_burst)
{
    enum { EVENTS = 3 * PREFETCH };
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "lease.ttl", "10m", NULL);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *other =
        prefetching[_i].shared ? evbus_queue_subscribe(queue, "other", NULL, 0) : NULL;
    evbus_sub *sub = evbus_queue_subscribe(queue, "row", prefetching[_i].options, 0);
    must_confirm(sub);
    publish(bus, EVENTS, NULL);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    EXPECT_SOON(evbus_queue_stat(queue, "queued") > PREFETCH / 2);
    int taken = 0;
    for (evbus_event *event;
         taken < EVENTS && evbus_queue_next(queue, suite_patience(SOON), &event, NULL) == 1;
         taken++)
        evbus_event_unref(event);
    ck_assert_int_eq(taken, EVENTS);
    ck_assert_int_le(evbus_queue_stat(queue, "peak"), PREFETCH);
    if (other)
        evbus_unsubscribe(other);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* ---- windows ---- */

enum { TRIP_US = 20000, FAST = 1500, SLOW = 10, PER_TRIP = 150 };

static _Atomic int64_t simulated_us;
static atomic_llong largest, latest; /* sizes of the window */

static int64_t read_simulated(void)
{
    return atomic_load(&simulated_us);
}

static int64_t jobs_in_flight(evbus_sub *sub)
{
    return evb_member_of(sub)->in_hand;
}

static int64_t job_limit(evbus_sub *sub)
{
    return evb_member_of(sub)->size;
}

static int64_t claims_in_flight(evbus_sub *sub)
{
    return evb_claim_sub_of(sub)->hand_count;
}

static int64_t claim_limit(evbus_sub *sub)
{
    return evb_claim_sub_of(sub)->handling.size;
}

static int64_t page_limit(evbus_sub *sub)
{
    return evb_replay_of(sub)->reader.page.size;
}

static const struct {
    const char *options;
    int64_t (*in_flight)(evbus_sub *sub), (*limit)(evbus_sub *sub);
    int64_t first, least, most; /* the first size, and the range of the largest */
} windows[] = {
    {"group=g", jobs_in_flight, job_limit, 64, 257, 2000},
    {"group=g size=100", jobs_in_flight, job_limit, 100, 64, 100},
    {"claim=c from=all", claims_in_flight, claim_limit, 64, 129, 2000},
    {"durable=d from=all", page_limit, page_limit, 256, 400, 2000},
};

/* The clock advances only here, in whole round trips, so the machine's speed does not matter. The
 * handler finishes PER_TRIP events in each. After FAST events, it needs a round trip for each. */
static int simulate_distance(evbus_sub *sub, evbus_event *event, void *user)
{
    struct evbus *bus = sub->keeper;
    int row = *(const int *)user, count = atomic_load(&handled);
    if (count == 0) {
        atomic_store(&simulated_us, evb_clock_mono_us());
        evb_clock_set(NULL, read_simulated);
    }
    EVB_PARTITIONS(bus, part)
        part->redis.asks.round_trip_us = TRIP_US;
    if (count % PER_TRIP == 0 || count >= FAST)
        atomic_fetch_add(&simulated_us, TRIP_US);
    if (windows[row].in_flight(sub) > atomic_load(&largest))
        atomic_store(&largest, windows[row].in_flight(sub));
    atomic_store(&latest, windows[row].limit(sub));
    return handle_count(sub, event, &handled);
}

START_TEST(window_adapts_to_a_distant_server)
{
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "redis.ping.interval", "60s", "lease.ttl", "10m", NULL);
    evbus *first = server_bus(server, NULL);
    ck_assert_int_eq(evbus_sub_wait(bus_subscribe(first, "row", "group=g", handle_count, &begun),
                                    suite_patience(SOON)),
                     0);
    ck_assert_int_eq(evbus_close(first, suite_patience(SOON)), 0);
    bus_end(first); /* the group now collects jobs */
    expect_connected(bus, SOON);
    publish(bus, FAST, NULL);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    bus_subscribe(bus, "row", windows[_i].options, simulate_distance, &_i);
    expect_count(&handled, FAST, SOON);
    ck_assert_int_ge(atomic_load(&largest), windows[_i].least);
    ck_assert_int_le(atomic_load(&largest), windows[_i].most);
    for (int i = 1; i <= SLOW && windows[_i].limit != page_limit;
         i++) { /* it reads no more pages */
        publish(bus, 1, NULL);
        expect_count(&handled, FAST + i, SOON);
        if (i == SLOW)
            ck_assert_int_eq(atomic_load(&latest), windows[_i].first);
    }
    evb_clock_set(NULL, NULL);
    ck_assert_int_eq(evbus_stat(bus, "group_redeliveries") + evbus_stat(bus, "dropped"), 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("burst");
    suite_add_loop(suite, NULL, handler_receives_a_burst, 120,
                   sizeof deliveries / sizeof *deliveries);
    suite_add_loop(suite, NULL, queue_holds_up_to_its_limits, 120, sizeof limits / sizeof *limits);
    suite_add_loop(suite, NULL, memory_is_released_after_a_burst, 120,
                   sizeof pulled / sizeof *pulled);
    suite_add_loop(suite, NULL, queue_prefetches_no_burst, 120,
                   sizeof prefetching / sizeof *prefetching);
    suite_add_loop(suite, NULL, window_adapts_to_a_distant_server, 120,
                   sizeof windows / sizeof *windows);
    return suite_run(suite, argc, argv);
}
