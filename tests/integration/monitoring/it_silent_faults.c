/* it_silent_faults.c - the warning about releasing an event without a result again and again. */
#include "base/clock.h"
#include "base/list.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

static _Atomic int64_t clock_ms = 1;
static evbus *local_bus;
static evbus_queue *queue;
static evbus_sub *payments;

static int64_t read_clock_us(void)
{
    return clock_ms * 1000;
}

static void open_queue(void)
{
    evb_clock_set(NULL, read_clock_us);
    local_bus = bus_with(NULL);
    log_watch(local_bus);
    queue = evbus_queue_open(local_bus, NULL);
    payments = evbus_queue_subscribe(queue, "payment", "ack=explicit concurrency=2 key=none", 0);
    bus_publish(local_bus, "payment", "1");
}

static void free_queue(void)
{
    evb_clock_set(NULL, NULL);
    evbus_unsubscribe(payments);
    evbus_queue_free(queue);
    bus_end(local_bus);
}

static void release_times(int count)
{
    for (int i = 0; i < count; i++)
        evbus_event_unref(must_take(queue));
}

START_TEST(thousandth_release_warns_once_a_minute)
{
    release_times(999);
    ck_assert_int_eq(log_warnings("payment was released without"), 0);
    clock_ms += 9000;
    release_times(1);
    ck_assert_int_eq(log_warnings("payment was released without"), 1);

    clock_ms += 30000;
    release_times(1000);
    ck_assert_int_eq(log_warnings("payment was released without"), 1);
    clock_ms += 30000;
    release_times(1000);
    ck_assert_int_eq(log_warnings("payment was released without"), 2);
}
END_TEST

START_TEST(alternating_events_are_counted_separately)
{
    bus_publish(local_bus, "payment", "2");
    for (int i = 0; i < 1000; i++) {
        ck_assert_int_eq(log_warnings("payment was released without"), 0);
        evbus_event *first = must_take(queue), *second = must_take(queue);
        evbus_event_unref(first);
        evbus_event_unref(second);
    }
    ck_assert_int_eq(log_warnings("payment was released without"), 1);
}
END_TEST

START_TEST(slow_releases_and_those_of_other_events_do_not_warn)
{
    release_times(600);
    clock_ms += 11000;
    release_times(600);

    must_ack(must_take(queue));
    bus_publish(local_bus, "payment", "2");
    release_times(600);
    ck_assert_int_eq(log_warnings("payment was released without"), 0);
}
END_TEST

START_TEST(returning_does_not_warn)
{
    for (int i = 0; i < 1001; i++) {
        evbus_event *event = must_take(queue);
        ck_assert_int_eq(evbus_event_return(event), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(log_warnings("payment was released without"), 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("silent faults");
    suite_use_fixture(open_queue, free_queue);
    suite_add(suite, NULL, thousandth_release_warns_once_a_minute, 60);
    suite_add(suite, NULL, alternating_events_are_counted_separately, 60);
    suite_add(suite, NULL, slow_releases_and_those_of_other_events_do_not_warn, 60);
    suite_add(suite, NULL, returning_does_not_warn, 60);
    return suite_run(suite, argc, argv);
}
