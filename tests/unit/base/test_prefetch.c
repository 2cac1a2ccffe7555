/* test_prefetch.c - the adaptive window, with a simulated consumer. */
#include "base/prefetch.h"
#include "fixtures/unit.h"

enum { LEAST = 64, FAR_US = 20000, NEAR_US = 100, MIB = 1 << 20 };

static struct evb_prefetch window;
static int64_t now_us;

static void begin(int64_t most, int64_t max_bytes)
{
    now_us = 1000000000;
    evb_prefetch_init(&window, LEAST, most, max_bytes);
    ck_assert_int_eq(evb_prefetch_update(&window, now_us, FAR_US), LEAST);
}

/* Fetches a window and then handles it, `rounds` times. Returns the next size. */
static int64_t work(int rounds, int64_t trip_us, int64_t event_us)
{
    while (rounds-- > 0) {
        now_us += trip_us + window.size * event_us;
        evb_prefetch_finish(&window, window.size);
        evb_prefetch_update(&window, now_us, trip_us);
    }
    return window.size;
}

static const struct {
    int64_t trip_us, event_us, least, most;
} paces[] = {
    {FAR_US, 1, EVB_PREFETCH_MOST, EVB_PREFETCH_MOST},
    {FAR_US, 40, 1450, 1500}, /* three round trips of work, and one of waiting */
    {FAR_US, 1000, LEAST, LEAST},
    {NEAR_US, 10, LEAST, LEAST},
    {0, 1, LEAST, LEAST},
    {10000000, 1000, LEAST, 1000}, /* a second of work at most */
};

START_TEST(size_follows_the_handler_and_the_round_trip)
{
    begin(EVB_PREFETCH_MOST, INT64_MAX);
    int64_t size = work(1000, paces[_i].trip_us, paces[_i].event_us);
    ck_assert_int_ge(size, paces[_i].least);
    ck_assert_int_le(size, paces[_i].most);
}
END_TEST

START_TEST(grows_with_each_round_trip_up_to_its_limit)
{
    begin(2000, INT64_MAX);
    ck_assert_int_eq(work(1, FAR_US, 0), 256);
    ck_assert_int_eq(work(1, FAR_US, 0), 1024);
    ck_assert_int_eq(work(1, FAR_US, 0), 2000);
}
END_TEST

START_TEST(shrinks_after_four_round_trips_of_slow_work)
{
    begin(EVB_PREFETCH_MOST, INT64_MAX);
    work(3, FAR_US, 0);
    evb_prefetch_finish(&window, 100);
    ck_assert_int_eq(evb_prefetch_update(&window, now_us + FAR_US, FAR_US), EVB_PREFETCH_MOST);
    ck_assert_int_eq(evb_prefetch_update(&window, now_us + INT64_C(4) * FAR_US, FAR_US), 100);
}
END_TEST

START_TEST(large_events_limit_the_size)
{
    begin(EVB_PREFETCH_MOST, INT64_C(4) * MIB);
    evb_prefetch_weigh(&window, 8192);
    ck_assert_int_eq(work(10, FAR_US, 0), 384);
    evb_prefetch_weigh(&window, MIB);
    ck_assert_int_eq(evb_prefetch_update(&window, now_us, FAR_US), LEAST);
}
END_TEST

START_TEST(a_lost_connection_lowers_the_limit_for_a_minute)
{
    begin(EVB_PREFETCH_MOST, INT64_MAX);
    evb_prefetch_cut(&window, now_us); /* the size was not the cause */
    ck_assert_int_eq(work(10, FAR_US, 0), EVB_PREFETCH_MOST);
    evb_prefetch_cut(&window, now_us);
    ck_assert_int_eq(window.size, LEAST);
    ck_assert_int_eq(work(10, FAR_US, 0), 1024);
    evb_prefetch_cut(&window, now_us);
    ck_assert_int_eq(work(2900, FAR_US, 0), 256);
    ck_assert_int_eq(work(200, FAR_US, 0), EVB_PREFETCH_MOST);
}
END_TEST

static int64_t excess_after(int64_t ms, int64_t finished, int64_t unstarted)
{
    now_us += ms * 1000;
    evb_prefetch_finish(&window, finished);
    return evb_prefetch_excess(&window, now_us, unstarted);
}

START_TEST(excess_is_what_the_handler_cannot_start_soon)
{
    begin(EVB_PREFETCH_MOST, INT64_MAX);
    work(3, FAR_US, 0);
    ck_assert_int_eq(excess_after(0, 0, 4000), 0);
    ck_assert_int_eq(excess_after(1999, 0, 4000), 0); /* a short stall */
    ck_assert_int_eq(excess_after(1, 4000, 4000), 0);
    ck_assert_int_eq(excess_after(4000, 1000, 4000), 3500);
    ck_assert_int_eq(window.size, 500);
    ck_assert_int_eq(excess_after(2000, 0, 500), 500 - LEAST);
    ck_assert_int_eq(excess_after(60000, 0, 4000), 0); /* idle time does not count */
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("prefetch");
    TCase *tests = unit_case(suite, "prefetch");
    tcase_add_loop_test(tests, size_follows_the_handler_and_the_round_trip, 0,
                        (int)(sizeof paces / sizeof *paces));
    tcase_add_test(tests, grows_with_each_round_trip_up_to_its_limit);
    tcase_add_test(tests, shrinks_after_four_round_trips_of_slow_work);
    tcase_add_test(tests, large_events_limit_the_size);
    tcase_add_test(tests, a_lost_connection_lowers_the_limit_for_a_minute);
    tcase_add_test(tests, excess_is_what_the_handler_cannot_start_soon);
    return unit_run(suite);
}
