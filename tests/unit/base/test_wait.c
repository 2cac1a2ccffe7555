/* test_wait.c - deadlines on the monotonic clock. */
#include "base/clock.h"
#include "base/wait.h"
#include "fixtures/unit.h"
#include <errno.h>
#include <evbus.h>
#include <limits.h>

static long before;

static void setup(void)
{
    before = atomic_load(&memory_live);
}

static void teardown(void)
{
    evb_clock_set(NULL, NULL);
    ck_assert_int_eq(atomic_load(&memory_live), before);
}

static int64_t mono_us;

static int64_t test_mono(void)
{
    return mono_us;
}

START_TEST(deadlines)
{
    ck_assert_int_eq(evb_deadline_ms(-1), INT64_MAX);
    ck_assert_int_eq(evb_deadline_ms(INT_MIN), INT64_MAX);
    ck_assert_int_eq(evb_time_left_ms(INT64_MAX), -1);
    ck_assert_int_eq(evb_time_left_ms(0), 0);
    ck_assert_int_eq(evb_time_left_ms(evb_deadline_ms(0)), 0);
    ck_assert_int_eq(evb_time_left_ms(INT64_MAX - 1), INT_MAX);
    int left = evb_time_left_ms(evb_deadline_ms(100000));
    ck_assert(left > 50000 && left <= 100000);
    left = evb_time_left_ms(evb_deadline_ms(INT_MAX));
    ck_assert(left > INT_MAX - 50000);
    mono_us = INT64_C(1) << 50; /* a test's clock moves no deadline */
    int64_t deadline_ms = evb_deadline_ms(100000);
    evb_clock_set(NULL, test_mono);
    left = evb_time_left_ms(deadline_ms);
    ck_assert(left > 50000 && left <= 100000);
    ck_assert_int_lt(evb_deadline_ms(100000) - deadline_ms, 50000);
}
END_TEST

START_TEST(conditions_know_the_monotonic_clock)
{
    pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
    pthread_cond_t cond;
    evb_cond_init(&cond);
    pthread_mutex_lock(&lock);
    ck_assert_int_eq(evb_cond_wait(&cond, &lock, 0), ETIMEDOUT);
    ck_assert_int_eq(evb_cond_wait(&cond, &lock, evb_deadline_ms(0)), ETIMEDOUT);
    int64_t start = unit_now_us(), deadline_ms = evb_deadline_ms(20);
    while (evb_cond_wait(&cond, &lock, deadline_ms) != ETIMEDOUT)
        continue;
    ck_assert_int_ge(unit_now_us() - start, 19000);
    pthread_mutex_unlock(&lock);
    pthread_cond_destroy(&cond);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("wait");
    TCase *tests = unit_case(suite, "wait");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, deadlines);
    tcase_add_test(tests, conditions_know_the_monotonic_clock);
    return unit_run(suite);
}
