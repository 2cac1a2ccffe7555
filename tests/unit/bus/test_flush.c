/* test_flush.c - a flush completes after the reports of the events accepted before it. */
#include "fixtures/bus.h"

static void on_done(int result, void *user)
{
    tell("%s%d ", (const char *)user, result);
}

START_TEST(flush_is_in_order)
{
    bus = open_on(_i, NULL);
    if (_i)
        await_mode(EVBUS_MODE_HYBRID);
    ck_assert_int_eq(evbus_flush_async(bus, on_done, "F"), 0);
    for (int i = 0; i < 3; i++) {
        evbus_event *event = evbus_event_new("t");
        ck_assert_int_gt(evbus_publish_report(bus, event, 0, on_report, NULL), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush_async(bus, on_done, "f"), 0);
    expect("");
    await("f0 ");
    expect(_i ? "F0 a:t a:t a:t f0 " : "F0 l:t l:t l:t f0 ");
    ck_assert_int_eq(evbus_flush_async(bus, NULL, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_flush_async(NULL, on_done, NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_flush(bus, 100), EVBUS_EDEADLK);
    ck_assert_int_eq(evbus_flush(bus, 0), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("flush");
    TCase *tests = tcase_create("flush");

    suite_add_tcase(suite, tests);
    tcase_set_timeout(tests, suite_patience(60));
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, flush_is_in_order, 0, 2);
    return run(suite);
}
