/* test_health.c - the status of a bus and its reason. See it_health.c for subscriptions. */
#include "bus/health.h"
#include "fixtures/bus.h"

START_TEST(healthy_bus_has_no_reason)
{
    char reason[EVB_REASON_TEXT] = "stale";
    bus = open_on(_i, NULL);
    if (_i)
        await_mode(EVBUS_MODE_HYBRID);
    ck_assert_str_eq(evb_bus_health(bus, reason), "healthy");
    ck_assert_str_eq(reason, "");
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
}
END_TEST

START_TEST(unreachable_redis_is_the_reason)
{
    char reason[EVB_REASON_TEXT];
    scripted_listen(server, false);
    bus = open_on(true, "health.require.redis", _i ? "yes" : "no", NULL);
    ck_assert_str_eq(evb_bus_health(bus, reason), _i ? "unhealthy" : "degraded");
    ck_assert_msg(strstr(reason, "not connected to Redis"), "%s", reason);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 0);
}
END_TEST

static void count_missing_redis(int level, const char *line, void *user)
{
    (void)level;
    atomic_fetch_add((atomic_int *)user, strstr(line, "no Redis is configured") != NULL);
}

START_TEST(required_redis_that_is_not_configured_warns_and_is_not_ready)
{
    static atomic_int warnings;
    allow_second_thread();
    bus = evbus_open_url("", "health.require.redis=yes");
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_WARNING, count_missing_redis, &warnings), 0);
    ck_assert(!evbus_ready(bus));
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 0);
    ck_assert_int_eq(evbus_close(bus, -1), 0);
    ck_assert_int_eq(warnings, 1);
    evbus_free(bus);

    bus = evbus_open_url("", "health.require.redis=yes bus.mode=local-only");
    ck_assert(evbus_ready(bus));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("health");
    TCase *tests = tcase_create("health");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, healthy_bus_has_no_reason, 0, 2);
    tcase_add_loop_test(tests, unreachable_redis_is_the_reason, 0, 2);
    tcase_add_test(tests, required_redis_that_is_not_configured_warns_and_is_not_ready);
    return run(suite);
}
