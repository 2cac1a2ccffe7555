/* test_timer.c - timers on the loop: the first time counts, and none of them needs memory later.
 * And the waiting times between tries. */
#include "base/clock.h"
#include "base/rand.h"
#include "base/timer.h"
#include "fixtures/unit.h"
#include "harness/scripted.h"
#include "harness/suite.h"
#include <event2/event.h>

static struct event_base *base;
static struct evb_loop loop;
static struct evb_timer timer;
static int fired;

static void on_timer(void *user)
{
    ck_assert_ptr_eq(user, &fired);
    ck_assert_int_eq(timer.at_ms, 0);
    fired++;
}

static void setup(void)
{
    base = event_base_new();
    ck_assert_int_eq(evb_loop_init(&loop, base), 0);
    ck_assert_int_eq(evb_timer_init(&timer, &loop, on_timer, &fired), 0);
    fired = 0;
}

static void teardown(void)
{
    evb_timer_stop(&timer);
    evb_loop_fini(&loop);
    event_base_free(base);
    evb_timer_fini(&timer); /* it may live longer than its loop */
    evb_timer_fini(&timer);
}

static bool has_fired(void *count)
{
    return fired >= *(int *)count;
}

static void expect_fired(int count)
{
    ck_assert(run_until(base, has_fired, &count, suite_patience(10000)));
    run_for(base, 5);
    ck_assert_int_eq(fired, count);
}

START_TEST(at_the_first_time)
{
    evb_timer_within(&timer, 3600000);
    int64_t late_ms = timer.at_ms;
    evb_timer_within(&timer, 10);
    ck_assert_int_lt(timer.at_ms, late_ms);
    evb_timer_within(&timer, 7200000);
    int64_t before_ms = evb_clock_mono_ms();
    expect_fired(1);
    ck_assert_int_ge(evb_clock_mono_ms(), before_ms);
    evb_timer_within(&timer, -5); /* at once, in the loop's next turn */
    ck_assert_int_eq(fired, 1);
    expect_fired(2);
}
END_TEST

START_TEST(stopped)
{
    evb_timer_stop(&timer);
    evb_timer_within(&timer, 1);
    evb_timer_stop(&timer);
    ck_assert_int_eq(timer.at_ms, 0);
    expect_fired(0);
    evb_timer_within(&timer, 1);
    expect_fired(1);
}
END_TEST

START_TEST(no_memory)
{
    struct evb_timer other;
    atomic_store(&memory_left, 0);
    ck_assert_int_eq(evb_timer_init(&other, &loop, on_timer, NULL), EVBUS_ENOMEM);
    evb_timer_fini(&other);
    evb_timer_within(&timer, 1);
    expect_fired(1);
    atomic_store(&memory_left, -1);
}
END_TEST

/* ---- backoff: every wait from 0 to its ceiling, and the ceilings double ---- */

static uint64_t shown;

static void fill_shown(void *out, size_t length)
{
    for (size_t i = 0; i + 8 <= length; i += 8)
        memcpy((char *)out + i, &shown, 8);
}

static int64_t next_with(struct evb_backoff *backoff, int64_t dice)
{
    shown = (uint64_t)dice;
    evb_rand_set(fill_shown);
    return evb_backoff_next_ms(backoff);
}

static void restore_dice(void)
{
    evb_rand_set(NULL);
    evb_clock_set(NULL, NULL);
}

static const struct {
    int64_t base_ms, max_ms;
    int64_t ceilings[8];
} courses[] = {
    {100, 2000, {100, 200, 400, 800, 1600, 2000, 2000, 2000}},
    {100, 100, {100, 100, 100, 100, 100, 100, 100, 100}},
    {500, 100, {100, 100, 100, 100, 100, 100, 100, 100}},
    {1, 100, {1, 2, 4, 8, 16, 32, 64, 100}},
    {100, 1600, {100, 200, 400, 800, 1600, 1600, 1600, 1600}},
    {0, 1000, {0, 0, 0, 0, 0, 0, 0, 0}},
    {3600000,
     86400000,
     {3600000, 7200000, 14400000, 28800000, 57600000, 86400000, 86400000, 86400000}},
};

/* Dice that show the ceiling give the ceiling, one more gives 0: so the bound is that and no
 * other. */
START_TEST(ceilings)
{
    struct evb_backoff highest, lowest;
    evb_backoff_init(&highest, courses[_i].base_ms, courses[_i].max_ms);
    evb_backoff_init(&lowest, courses[_i].base_ms, courses[_i].max_ms);
    for (int round = 0; round < 2; round++) {
        for (int n = 0; n < 8; n++) {
            int64_t ceiling = courses[_i].ceilings[n];
            ck_assert_int_eq(next_with(&highest, ceiling), ceiling);
            ck_assert_int_eq(next_with(&lowest, ceiling + 1), 0);
            ck_assert_int_eq(highest.attempts, n + 1);
        }
        evb_backoff_reset(&highest);
        evb_backoff_reset(&lowest);
    }
}
END_TEST

START_TEST(stays_at_the_top)
{
    struct evb_backoff backoff;
    evb_backoff_init(&backoff, 1, 86400000);
    for (int n = 0; n < 5000; n++)
        ck_assert_int_le(evb_backoff_next_ms(&backoff), 86400000);
    ck_assert_int_eq(next_with(&backoff, 86400000), 86400000);
    ck_assert_int_eq(next_with(&backoff, 86400001), 0);
}
END_TEST

static int64_t shown_us;

static int64_t show_time(void)
{
    return shown_us;
}

/* The waits of a server that answers and dies again after a second go on growing. They begin anew
 * when one has worked for as long as the longest wait. */
START_TEST(works_for_a_second)
{
    struct evb_backoff backoff;
    evb_backoff_init(&backoff, 100, 2000);
    shown_us = 1000000;
    evb_clock_set(NULL, show_time);
    for (int n = 0; n < 6; n++) {
        int64_t ceiling = courses[0].ceilings[n];
        ck_assert_int_eq(next_with(&backoff, ceiling), ceiling);
        evb_backoff_works(&backoff);
        ck_assert_int_eq(backoff.attempts, 0);
        shown_us += 1000000;
        evb_backoff_works(&backoff);
    }
    shown_us += 999000; /* 1.999 s in all */
    ck_assert_int_eq(next_with(&backoff, 2000), 2000);
    evb_backoff_works(&backoff);
    shown_us += 2000000;
    ck_assert_int_eq(next_with(&backoff, 100), 100);
    ck_assert_int_eq(next_with(&backoff, 200), 200);
}
END_TEST

START_TEST(spreads_over_the_whole)
{
    struct evb_backoff backoff;
    int quarters[4] = {0};
    for (int n = 0; n < 4000; n++) {
        evb_backoff_init(&backoff, 1000, 1000);
        int64_t wait_ms = evb_backoff_next_ms(&backoff);
        ck_assert(wait_ms >= 0 && wait_ms <= 1000);
        quarters[wait_ms < 1000 ? wait_ms / 250 : 3]++;
    }
    for (int i = 0; i < 4; i++)
        ck_assert(quarters[i] > 800 && quarters[i] < 1200);
}
END_TEST

int main(int argc, char **argv)
{
    evbus_set_allocator(memory_alloc, memory_resize, memory_release);
    Suite *suite = suite_create("timer");
    TCase *tests = tcase_create("timer");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 30);
    tcase_add_test(tests, at_the_first_time);
    tcase_add_test(tests, stopped);
    tcase_add_test(tests, no_memory);
    suite_add_tcase(suite, tests);
    tests = unit_case(suite, "backoff");
    tcase_add_checked_fixture(tests, NULL, restore_dice);
    tcase_add_loop_test(tests, ceilings, 0, (int)EVB_COUNT(courses));
    tcase_add_test(tests, stays_at_the_top);
    tcase_add_test(tests, works_for_a_second);
    tcase_add_test(tests, spreads_over_the_whole);
    return suite_run(suite, argc, argv);
}
