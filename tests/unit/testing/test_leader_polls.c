/* test_leader_polls.c - the schedule of when=always across elections, on memory:// in simulated
 * time. bus_end() does not release a lease, so it stands for a crash. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <string.h>

#define URL       "memory://polls"
#define DAILY     "leader=l poll=1d when=always"
#define MINUTE_MS INT64_C(60000)
#define HOUR_MS   (60 * MINUTE_MS)
#define DAY_MS    (24 * HOUR_MS)

enum { MAX_POLLS = 64 };

static struct {
    int64_t at_ms, since_ms;
} polls[MAX_POLLS]; /* those with the reason "interval" */
static atomic_int poll_count, takeover_count;
static _Atomic int64_t last_at_ms, last_since_ms; /* of the last poll, for any reason */
static atomic_bool holds_polls;                   /* polls block while it is set */
static atomic_bool fails_polls;
static const char *history;

static int on_call(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    const char *reason = evbus_event_field(event, "reason");
    if (reason && strcmp(reason, "interval") == 0) {
        ck_assert_int_lt(poll_count, MAX_POLLS);
        polls[poll_count].at_ms = evbus_event_time_us(event) / 1000;
        polls[poll_count].since_ms = time_us_of(evbus_event_field(event, "since")) / 1000;
        poll_count++;
    }
    if (reason) {
        last_at_ms = evbus_event_time_us(event) / 1000;
        last_since_ms = time_us_of(evbus_event_field(event, "since")) / 1000;
    }
    takeover_count += reason && strcmp(reason, "takeover") == 0;
    while (reason && holds_polls)
        nap_us(1000);
    return fails_polls ? -1 : 0;
}

static void advance(int64_t ms)
{
    must(evbus_memory_advance(ms) == 0);
}

static evbus *open_bus(void)
{
    return bus_with("redis.url", URL, "lease.ttl", "5m", "history.enabled", history, NULL);
}

static evbus *start(const char *options)
{
    evbus *bus = open_bus();
    must_subscribe(bus, "task.*", options, on_call, NULL);
    advance(0);
    return bus;
}

static void setup(void)
{
    poll_count = takeover_count = 0;
    holds_polls = fails_polls = false;
    history = "yes";
}

static void teardown(void)
{
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}

/* Real time passes as well, so times are compared to within ten minutes. */
static void expect_about(int64_t ms, int64_t expected_ms)
{
    ck_assert_int_gt(ms, expected_ms - 10 * MINUTE_MS);
    ck_assert_int_lt(ms, expected_ms + 10 * MINUTE_MS);
}

/* The leader is replaced every eleven hours: by a deploy, by a crash, and without history. */
START_TEST(daily_poll_runs_once_a_day_across_elections)
{
    history = _i == 2 ? "no" : "yes";
    evbus *leader = start(DAILY);
    for (int election = 1; election <= 7; election++) {
        advance(11 * HOUR_MS);
        evbus *next = start(DAILY);
        (_i == 1 ? bus_end : must_close)(leader);
        leader = next;
        advance(_i == 1 ? 6 * MINUTE_MS : 0);
        EXPECT_SOON(evbus_stat(leader, "leases_gained") == 1);
    }
    advance(0);
    ck_assert_int_eq(poll_count, 3);
    ck_assert_int_eq(takeover_count, _i == 2 ? 8 : 0);
    for (int i = 1; i < 3; i++) {
        expect_about(polls[i].at_ms - polls[i - 1].at_ms, DAY_MS);
        if (_i != 2)
            ck_assert_int_eq(polls[i].since_ms, polls[i - 1].at_ms);
    }
    bus_end(leader);
}
END_TEST

/* In the second case, the subscription joins a lease that its bus already holds. */
START_TEST(overdue_poll_comes_at_once_and_covers_the_time_without_a_leader)
{
    evbus *bus = start(DAILY);
    advance(DAY_MS + HOUR_MS);
    must_close(bus);
    advance(3 * DAY_MS);
    bus = open_bus();
    if (_i)
        must_subscribe(bus, "other", "leader=l", on_call, NULL);
    must_subscribe(bus, "task.*", DAILY, on_call, NULL);
    advance(0);
    ck_assert_int_eq(poll_count, 2);
    ck_assert_int_eq(polls[1].since_ms, polls[0].at_ms);
    advance(DAY_MS + HOUR_MS);
    ck_assert_int_eq(poll_count, 3);
    expect_about(polls[2].at_ms - polls[1].at_ms, DAY_MS);
    bus_end(bus);
}
END_TEST

/* The first poll is `takeover`, or `back` in a process that starts before Redis. */
START_TEST(first_poll_of_a_leader_replaces_an_overdue_one)
{
    history = _i ? "yes" : "no";
    evbus *bus = start(DAILY);
    advance(DAY_MS + HOUR_MS);
    must_close(bus);
    advance(3 * DAY_MS);
    must(evbus_memory_set(URL, _i ? EVBUS_TEST_AWAY : EVBUS_TEST_SERVES) == 0);
    bus = open_bus();
    bus_subscribe(bus, "task.*", DAILY, on_call, NULL);
    advance(MINUTE_MS);
    must(evbus_memory_set(URL, EVBUS_TEST_SERVES) == 0);
    advance(HOUR_MS);
    ck_assert_int_eq(evbus_stat(bus, "polls"), 1);
    ck_assert_int_eq(last_since_ms, polls[0].at_ms);
    int64_t first_ms = last_at_ms;
    bus_end(bus);

    bus = start(DAILY);
    advance(DAY_MS);
    ck_assert_int_eq(poll_count, 2);
    expect_about(polls[1].at_ms - first_ms, DAY_MS);
    bus_end(bus);
}
END_TEST

/* In the second case, the subscription ends meanwhile, and leaves the poll to its successor. */
START_TEST(poll_waits_until_redis_has_its_time)
{
    const char *options = "leader=l poll=1h when=always";
    evbus *bus = bus_with("redis.url", URL, "lease.ttl", "5m", "redis.ping.timeout", "1h", NULL);
    evbus_sub *sub = must_subscribe(bus, "task.*", options, on_call, NULL);
    advance(58 * MINUTE_MS);
    must(evbus_memory_set(URL, EVBUS_TEST_SILENT) == 0);
    must(evbus_clock_advance(2 * MINUTE_MS + 1000, NULL, NULL) >= 0);
    must(evbus_clock_advance(0, NULL, NULL) >= 0);
    ck_assert_int_eq(poll_count, 0);
    if (_i)
        bus_unsubscribe(sub);
    must(evbus_memory_set(URL, EVBUS_TEST_SERVES) == 0);
    if (_i) {
        advance(0);
        ck_assert_int_eq(poll_count, 0);
        must_subscribe(bus, "task.*", options, on_call, NULL);
    }
    EXPECT_SOON(poll_count == 1);
    bus_end(bus);
}
END_TEST

/* The leader is cut off during the poll, and ends. */
START_TEST(unfinished_poll_is_not_repeated_and_the_next_covers_it)
{
    evbus *first = start(DAILY);
    advance(DAY_MS + HOUR_MS);
    must_close(first);
    advance(DAY_MS);
    holds_polls = true;
    evbus *blocked = open_bus();
    bus_subscribe(blocked, "task.*", DAILY " deliver=workers key=all", on_call, NULL);
    EXPECT_SOON(poll_count == 2);
    must(evbus_memory_set(URL, EVBUS_TEST_AWAY) == 0);
    EXPECT_SOON(evbus_mode(blocked) == EVBUS_MODE_DEGRADED);
    holds_polls = false;
    bus_end(blocked);
    must(evbus_memory_set(URL, EVBUS_TEST_SERVES) == 0);

    evbus *next = start(DAILY);
    advance(23 * HOUR_MS);
    ck_assert_int_eq(poll_count, 2);
    advance(2 * HOUR_MS);
    ck_assert_int_eq(poll_count, 3);
    ck_assert_int_eq(polls[2].since_ms, polls[0].at_ms);
    bus_end(next);
}
END_TEST

/* An outage restarts the interval, so with frequent outages only `back` can cover that time. */
START_TEST(since_covers_the_time_before_an_outage)
{
    evbus *bus = start(DAILY " away=last");
    advance(DAY_MS + 12 * HOUR_MS);
    must(evbus_memory_set(URL, EVBUS_TEST_AWAY) == 0);
    advance(MINUTE_MS);
    must(evbus_memory_set(URL, EVBUS_TEST_SERVES) == 0);
    advance(HOUR_MS);
    ck_assert_int_eq(evbus_stat(bus, "polls"), 2);
    ck_assert_int_eq(last_since_ms, polls[0].at_ms);
    int64_t back_ms = last_at_ms;
    advance(DAY_MS);
    ck_assert_int_eq(poll_count, 2);
    ck_assert_int_eq(polls[1].since_ms, back_ms);
    expect_about(polls[1].at_ms - back_ms, DAY_MS);
    bus_end(bus);
}
END_TEST

/* In the second case, another leader makes the next poll. */
START_TEST(next_poll_covers_failed_ones)
{
    evbus *bus = start(DAILY);
    advance(DAY_MS + HOUR_MS);
    fails_polls = true;
    advance(2 * DAY_MS);
    fails_polls = false;
    if (_i) {
        must_close(bus);
        bus = start(DAILY);
    }
    advance(2 * DAY_MS);

    ck_assert_int_eq(poll_count, 5);
    for (int i = 1; i <= 3; i++)
        ck_assert_int_eq(polls[i].since_ms, polls[0].at_ms);
    ck_assert_int_eq(polls[4].since_ms, polls[3].at_ms);
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("leader_polls");
    TCase *tests = tcase_create("polls");
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, daily_poll_runs_once_a_day_across_elections, 0, 3);
    tcase_add_loop_test(tests, overdue_poll_comes_at_once_and_covers_the_time_without_a_leader, 0,
                        2);
    tcase_add_loop_test(tests, first_poll_of_a_leader_replaces_an_overdue_one, 0, 2);
    tcase_add_loop_test(tests, poll_waits_until_redis_has_its_time, 0, 2);
    tcase_add_test(tests, unfinished_poll_is_not_repeated_and_the_next_covers_it);
    tcase_add_test(tests, since_covers_the_time_before_an_outage);
    tcase_add_loop_test(tests, next_poll_covers_failed_ones, 0, 2);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
