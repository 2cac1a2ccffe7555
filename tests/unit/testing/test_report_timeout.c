/* test_report_timeout.c - waits without a timeout of their own end in an outage, and their events
 * are still sent. On memory:// and in simulated time. */
#include "bus/bus.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/suite.h"
#include <evbus_test.h>

#define URL "memory://timeouts"

enum { SECOND = 1000, MINUTE = 60 * SECOND };

struct result {
    atomic_int calls, outcome, error;
};

static evbus *bus;
static struct result timed, untimed, flushed;

static void advance(int ms)
{
    must(evbus_memory_advance(ms) == 0);
}

static void set_redis(int state)
{
    ck_assert_int_eq(evbus_memory_set(URL, state), 0);
    advance(0);
}

static void start(const char *key, const char *value)
{
    timed = untimed = flushed = (struct result){0};
    bus = bus_with("redis.url", URL, "log.stderr", "no", "close.timeout", "0", key, value, NULL);
    advance(0);
}

static void end(void)
{
    bus_end(bus);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct result *result = user;
    (void)receivers;
    ck_assert_str_eq(evbus_event_type(event), "order.paid");
    result->outcome = outcome;
    result->error = error;
    result->calls++;
}

static void on_flushed(int error, void *user)
{
    struct result *result = user;
    result->error = error;
    result->calls++;
}

static void publish(int flags, struct result *result)
{
    evbus_event *event = evbus_event_new("order.paid");
    must(evbus_publish_report(bus, event, flags, on_report, result) > 0);
    evbus_event_unref(event);
}

static void begin_waits_in_outage(int flags)
{
    set_redis(EVBUS_TEST_AWAY);
    publish(flags | EVBUS_REPORT_TIMEOUT, &timed);
    publish(flags, &untimed);
    must(evbus_flush_async(bus, on_flushed, &flushed) == 0);
}

static void expect_result(struct result *result, int outcome, int error)
{
    ck_assert_int_eq(result->calls, 1);
    ck_assert_int_eq(result->outcome, outcome);
    ck_assert_int_eq(result->error, error);
}

START_TEST(waits_end_and_events_stay)
{
    start(NULL, NULL);
    begin_waits_in_outage(_i ? EVBUS_BATCH : 0);
    advance(MINUTE / 2);
    ck_assert_int_eq(timed.calls + flushed.calls, 0);

    advance(MINUTE / 2 + SECOND);
    expect_result(&timed, EVBUS_UNKNOWN, EVBUS_ETIMEDOUT);
    expect_result(&flushed, 0, EVBUS_ETIMEDOUT);
    ck_assert_int_eq(untimed.calls, 0);

    set_redis(EVBUS_TEST_SERVES);
    advance(10 * SECOND);
    expect_result(&untimed, EVBUS_ACKED, 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), _i ? 1 : 2);
    ck_assert_int_eq(timed.calls + flushed.calls, 2);
    end();
}
END_TEST

START_TEST(outcome_in_time_is_the_only_report)
{
    start(NULL, NULL);
    publish(EVBUS_REPORT_TIMEOUT, &timed);
    advance(2 * MINUTE);
    expect_result(&timed, EVBUS_ACKED, 0);
    end();
}
END_TEST

START_TEST(freeing_ends_the_waits)
{
    start(NULL, NULL);
    ck_assert_int_eq(evbus_publish_report(bus, NULL, EVBUS_REPORT_TIMEOUT, on_report, &timed),
                     EVBUS_EINVAL);
    begin_waits_in_outage(0);
    advance(SECOND);
    ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
    end();
    expect_result(&timed, EVBUS_FAILED, EVBUS_ECLOSED);
    expect_result(&flushed, 0, EVBUS_ECLOSED);
}
END_TEST

START_TEST(outbox_age_replaces_the_timeout)
{
    start("outbox.age", "3m");
    begin_waits_in_outage(0);
    advance(2 * MINUTE);
    ck_assert_int_eq(timed.calls + flushed.calls, 0);
    advance(2 * MINUTE);
    expect_result(&timed, EVBUS_EXPIRED, EVBUS_ETIMEDOUT);
    end();
}
END_TEST

/* Threads that wait for a queue end only when the bus has closed. */
START_TEST(closing_gives_up_after_its_timeout)
{
    static const struct {
        int timeout_ms, still_open_ms;
    } cases[] = {{SECOND, MINUTE / 2}, {3 * MINUTE, 2 * MINUTE}, {-1, 5 * MINUTE}};
    start(NULL, NULL);
    set_redis(EVBUS_TEST_AWAY);
    publish(0, &untimed);
    must(evbus_close_async(bus, cases[_i].timeout_ms, on_flushed, &flushed) == 0);
    advance(cases[_i].still_open_ms);
    ck_assert_int_eq(untimed.calls, 0);

    if (cases[_i].timeout_ms < 0)
        set_redis(EVBUS_TEST_SERVES);
    advance(MINUTE + SECOND);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_CLOSED);
    ck_assert_int_eq(untimed.outcome, cases[_i].timeout_ms < 0 ? EVBUS_ACKED : EVBUS_FAILED);
    end();
}
END_TEST

static int outbox_items(void)
{
    int count = 0;
    EVB_LIST_EACH(&bus->partition->redis.outbox.items, node)
        count++;
    return count;
}

/* Otherwise a program that keeps flushing would grow for as long as the outage lasts. */
START_TEST(ended_flushes_leave_the_outbox)
{
    atomic_int is_held = 0;
    start(NULL, NULL);
    begin_waits_in_outage(0);
    for (int i = 0; i < 10; i++)
        ck_assert_int_eq(evbus_flush(bus, 1), EVBUS_ETIMEDOUT);
    advance(MINUTE + SECOND);

    bus_hold_loop(bus, &is_held);
    ck_assert_int_eq(outbox_items(), 2);
    is_held = 0;
    set_redis(EVBUS_TEST_SERVES);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("report timeout");
    suite_add_loop(suite, NULL, waits_end_and_events_stay, 60, 2);
    suite_add(suite, NULL, outcome_in_time_is_the_only_report, 60);
    suite_add(suite, NULL, freeing_ends_the_waits, 60);
    suite_add(suite, NULL, outbox_age_replaces_the_timeout, 60);
    suite_add_loop(suite, NULL, closing_gives_up_after_its_timeout, 60, 3);
    suite_add(suite, NULL, ended_flushes_leave_the_outbox, 60);
    return suite_run(suite, argc, argv);
}
