/* test_server_clock.c - the server's clock across steps, in simulated time. */
#include "base/clock.h"
#include "harness/suite.h"
#include "redis/history/server_clock.h"
#include <stdlib.h>

#define EPOCH_MS INT64_C(1800000000000)
enum { HOUR_MS = 3600000 };

static struct evb_server_clock known;
static int64_t now_ms, local_ahead_ms, server_ahead_ms;
static struct evb_position last;

static int64_t wall_us(void)
{
    return (EPOCH_MS + now_ms + local_ahead_ms) * 1000;
}

static int64_t mono_us(void)
{
    return now_ms * 1000;
}

static void setup(void)
{
    now_ms = 1000;
    local_ahead_ms = server_ahead_ms = 0;
    last = (struct evb_position){0, 0};
    evb_clock_set(wall_us, mono_us);
    evb_server_clock_init(&known);
}

static void teardown(void)
{
    evb_clock_set(NULL, NULL);
}

static void barrier(int64_t round_trip_ms)
{
    int64_t asked_ms = now_ms, server_ms = EPOCH_MS + now_ms + server_ahead_ms;
    now_ms += round_trip_ms;
    evb_server_clock_update(&known, server_ms, asked_ms, last);
}

static struct evb_position store(void)
{
    uint64_t ms = (uint64_t)(EPOCH_MS + now_ms + server_ahead_ms);
    last = (struct evb_position){ms > last.ms ? ms : last.ms, last.n + 1};
    return last;
}

START_TEST(a_slow_reply_does_not_change_ages)
{
    barrier(0);
    barrier(3000);
    struct evb_position at = store();
    now_ms += 700;
    ck_assert_int_eq(evb_server_clock_age_ms(&known, at), 701);
}
END_TEST

START_TEST(an_unseen_step_back_does_not_add_to_ages)
{
    barrier(0);
    server_ahead_ms = -HOUR_MS;
    struct evb_position at = store();
    now_ms += 700;
    ck_assert_int_eq(evb_server_clock_age_ms(&known, at), 700);
}
END_TEST

START_TEST(a_past_time_is_never_after_later_positions)
{
    ck_assert_int_eq(evb_server_clock_time_ms(&known, now_ms), 0);
    barrier(0);
    int64_t then_ms = now_ms += 10;
    now_ms += 10;
    server_ahead_ms = _i ? -HOUR_MS : HOUR_MS;
    barrier(0);
    ck_assert_int_eq(evb_server_clock_time_ms(&known, then_ms),
                     EPOCH_MS + then_ms - 1 - (_i ? HOUR_MS : 0));
    ck_assert_int_eq(evb_server_clock_time_ms(&known, now_ms),
                     EPOCH_MS + now_ms - 1 + server_ahead_ms);
}
END_TEST

START_TEST(a_rollback_discards_lost_positions)
{
    struct evb_position kept = store();
    barrier(1);
    store();
    barrier(1);
    int64_t then_ms = now_ms;
    ck_assert_uint_eq(evb_server_clock_reached(&known, then_ms).n, 2);
    last = kept;
    barrier(1);
    ck_assert_uint_eq(evb_server_clock_reached(&known, then_ms).n, 1);
    last = (struct evb_position){0, 0};
    barrier(1);
    ck_assert_uint_eq(evb_server_clock_reached(&known, then_ms).n, 0);
}
END_TEST

START_TEST(a_local_step_shows_without_a_barrier)
{
    struct evb_position at = store();
    barrier(0);
    now_ms += 700;
    local_ahead_ms = HOUR_MS;
    ck_assert_int_eq(evb_server_clock_ahead_ms(&known), HOUR_MS - 1);
    ck_assert_int_eq(evb_server_clock_age_ms(&known, at), 701);
}
END_TEST

/* After a step back, positions stand still, and only the barriers date them. */
START_TEST(ages_survive_a_step_and_many_barriers)
{
    enum { BEATS = 200, BEAT_MS = 5000, STEP_AT = 100 };
    struct evb_position at[BEATS];
    for (int i = 0; i < BEATS; i++) {
        server_ahead_ms = i < STEP_AT ? 0 : _i ? -HOUR_MS : HOUR_MS;
        at[i] = store();
        now_ms += BEAT_MS;
        barrier(0);
    }
    for (int i = 0; i < BEATS; i++) {
        int64_t true_ms = (int64_t)(BEATS - i) * BEAT_MS;
        int64_t error_ms = _i && i >= STEP_AT ? BEAT_MS + true_ms / 3 : 1;
        int64_t age_ms = evb_server_clock_age_ms(&known, at[i]);
        ck_assert_int_ge(age_ms, true_ms - error_ms);
        ck_assert_int_le(age_ms, true_ms + error_ms);
    }
    ck_assert_int_eq(evb_server_clock_age_ms(&known, (struct evb_position){UINT64_MAX, 1}), 0);
}
END_TEST

/* With index 0, the clocks agree, and the first barrier is slow too. */
START_TEST(a_slow_barrier_does_not_change_the_skew)
{
    const int64_t skews_ms[] = {0, HOUR_MS, -HOUR_MS};
    local_ahead_ms = skews_ms[_i];
    if (_i > 0)
        barrier(0);

    int64_t asked_ms = now_ms;
    now_ms += 3000; /* on its way to the server */
    evb_server_clock_update(&known, EPOCH_MS + now_ms, asked_ms, last);
    ck_assert_int_le(llabs(evb_server_clock_skew_ms(&known) - local_ahead_ms), 1);
    barrier(3000);
    ck_assert_int_le(llabs(evb_server_clock_skew_ms(&known) - local_ahead_ms), 1);

    server_ahead_ms = 5000;
    barrier(0);
    ck_assert_int_le(llabs(evb_server_clock_skew_ms(&known) - local_ahead_ms + 5000), 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("server_clock");
    TCase *tests = tcase_create("server_clock");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, a_slow_reply_does_not_change_ages);
    tcase_add_test(tests, an_unseen_step_back_does_not_add_to_ages);
    tcase_add_loop_test(tests, a_past_time_is_never_after_later_positions, 0, 2);
    tcase_add_test(tests, a_rollback_discards_lost_positions);
    tcase_add_test(tests, a_local_step_shows_without_a_barrier);
    tcase_add_loop_test(tests, ages_survive_a_step_and_many_barriers, 0, 2);
    tcase_add_loop_test(tests, a_slow_barrier_does_not_change_the_skew, 0, 3);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
