/* test_connect.c - evbus_wait_connected() and evbus_reconnect(). */
#include "fixtures/bus.h"

START_TEST(calls_need_a_bus_with_redis)
{
    bus = open_on(false, NULL);
    ck_assert_int_eq(evbus_wait_connected(bus, 0), EVBUS_ENOTSUP);
    ck_assert_int_eq(evbus_reconnect(bus), EVBUS_ENOTSUP);
    ck_assert_int_eq(evbus_wait_connected(NULL, 0), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_reconnect(NULL), EVBUS_EINVAL);
}
END_TEST

START_TEST(wait_on_the_loop_needs_timeout_zero)
{
    bus = open_on(true, NULL);
    ck_assert_int_eq(evbus_wait_connected(bus, 100), EVBUS_EDEADLK);
    ck_assert_int_eq(evbus_wait_connected(bus, 0), EVBUS_ETIMEDOUT);
    await_mode(EVBUS_MODE_HYBRID);
    ck_assert_int_eq(evbus_wait_connected(bus, 0), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("connect");
    TCase *tests = tcase_create("connect");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, calls_need_a_bus_with_redis);
    tcase_add_test(tests, wait_on_the_loop_needs_timeout_zero);
    return run(suite);
}
