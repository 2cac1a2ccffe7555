/* test_laps.c - the verdicts on a reader's pace. */
#include "base/list.h"
#include "harness/check.h"
#include "harness/suite.h"
#include "redis/history/laps.h"

struct lap {
    int read, added, live; /* events */
    int busy_ms, waited_ms;
    int trimmed; /* entries */
};

static const struct lap losing = {.read = 500, .added = 700, .live = 500};
static struct evb_laps laps;
static struct evb_lap_mark mark;

static void begin(void)
{
    laps = (struct evb_laps){0};
    mark = (struct evb_lap_mark){.now_ms = 1000, .at = 10, .last = 100000};
    ck_assert(!evb_laps_advance(&laps, &mark));
}

static bool is_outrun(void)
{
    return evb_laps_is_outrun(&laps, mark.now_ms);
}

static bool run_lap(struct lap lap)
{
    evb_laps_note_room(&laps, false, mark.now_ms);
    evb_laps_note_room(&laps, false, mark.now_ms + lap.waited_ms / 2);
    evb_laps_note_room(&laps, true, mark.now_ms + lap.waited_ms);
    laps.live_events += lap.live;
    laps.read_events += lap.read;
    laps.trimmed += lap.trimmed;
    mark.at += (uint64_t)(lap.read + lap.trimmed);
    mark.last += (uint64_t)lap.added;
    mark.busy_ms += lap.busy_ms;

    mark.now_ms += EVB_LAP_MS - 1;
    ck_assert(!evb_laps_advance(&laps, &mark));
    mark.now_ms++;
    ck_assert(evb_laps_advance(&laps, &mark));
    return is_outrun();
}

static const struct {
    struct lap lap;
    bool is_outrun;
} first_laps[] = {
    {{.read = 500, .added = 700, .live = 500}, true},
    {{.read = 899, .added = 800, .live = 800}, true}, /* it would gain too slowly */
    {{.read = 900, .added = 800, .live = 800}, false},
    {{.read = 500, .added = 700, .live = 100}, false}, /* other types fill the link */
    {{.read = 5, .added = 700, .live = 5}, false},
    {{.read = 500, .added = 700, .live = 500, .busy_ms = 7000}, true},
    {{.read = 500, .added = 700, .live = 500, .busy_ms = 8000}, false},
    {{.read = 500, .added = 700, .live = 500, .waited_ms = 7000}, true},
    {{.read = 500, .added = 700, .live = 500, .waited_ms = 8000}, false},
};

START_TEST(idle_reader_is_outrun_by_live_events)
{
    ck_assert_int_eq(run_lap(first_laps[_i].lap), first_laps[_i].is_outrun);
}
END_TEST

START_TEST(verdict_lasts_until_half_of_the_pace_suffices)
{
    ck_assert(run_lap(losing));
    ck_assert(run_lap((struct lap){.read = 1000, .added = 900}));
    ck_assert(run_lap((struct lap){.read = 1000, .added = 450}));
    ck_assert(!run_lap((struct lap){.read = 1000, .added = 440}));
}
END_TEST

START_TEST(busy_reader_stays_outrun_while_it_gains)
{
    ck_assert(run_lap(losing));
    ck_assert(run_lap((struct lap){.read = 1000, .added = 700, .busy_ms = EVB_LAP_MS}));
    ck_assert(!run_lap((struct lap){.read = 600, .added = 700, .busy_ms = EVB_LAP_MS}));
}
END_TEST

START_TEST(verdict_ends_while_the_backlog_stays_full)
{
    ck_assert(run_lap(losing));
    evb_laps_note_room(&laps, false, mark.now_ms);
    ck_assert(evb_laps_is_outrun(&laps, mark.now_ms + EVB_LAP_MS - 1));
    ck_assert(!evb_laps_is_outrun(&laps, mark.now_ms + EVB_LAP_MS));
}
END_TEST

START_TEST(verdict_without_gain_is_suspended_for_eight_minutes)
{
    for (int lap = 1; lap <= 60; lap++) {
        ck_assert_int_eq(run_lap(losing), lap <= 8 || (lap >= 40 && lap <= 48));
        ck_assert_int_eq(evb_laps_is_losing(&laps), lap > 8);
    }
}
END_TEST

START_TEST(losing_lasts_until_the_reader_is_closer_than_at_its_start)
{
    for (int lap = 0; lap < 11; lap++)
        run_lap(losing);
    run_lap((struct lap){.read = 1100, .added = 700});
    ck_assert(evb_laps_is_losing(&laps));
    run_lap((struct lap){.read = 701, .added = 700});
    ck_assert(!evb_laps_is_losing(&laps));
}
END_TEST

/* The history is trimmed in steps, so the distance rises and falls. */
START_TEST(trimming_hides_no_lost_ground)
{
    for (int lap = 1; lap <= 40; lap++) {
        run_lap((struct lap){.read = 500, .added = 700, .trimmed = lap % 2 ? 0 : 450});
        ck_assert_int_eq(evb_laps_is_losing(&laps), lap > 8);
    }
    run_lap(losing);
    run_lap((struct lap){.read = 900, .added = 700});
    ck_assert(evb_laps_is_losing(&laps));
    run_lap((struct lap){.read = 701, .added = 700});
    ck_assert(!evb_laps_is_losing(&laps));
}
END_TEST

START_TEST(trimmed_replay_that_outpaces_new_events_is_no_trend)
{
    for (int lap = 1; lap <= 40; lap++) {
        run_lap((struct lap){.read = 500, .added = 100, .trimmed = 1000});
        ck_assert(!evb_laps_is_losing(&laps));
    }
}
END_TEST

/* Back on its channel, it would read even fewer events before they are trimmed. */
START_TEST(trimmed_reader_stays_outrun)
{
    for (int lap = 1; lap <= 20; lap++)
        ck_assert(run_lap((struct lap){.read = 500, .added = 700, .live = 500, .trimmed = 200}));
}
END_TEST

START_TEST(burst_between_gains_is_no_trend)
{
    for (int lap = 1; lap <= 40; lap++) {
        run_lap(lap % 9 ? losing : (struct lap){.read = 701, .added = 700});
        ck_assert(!evb_laps_is_losing(&laps));
    }
}
END_TEST

START_TEST(three_long_laps_are_a_trend)
{
    for (int lap = 1; lap <= 3; lap++) {
        mark.at += 5;
        mark.last += 7;
        mark.now_ms += 20 * (int64_t)EVB_LAP_MS;
        ck_assert(evb_laps_advance(&laps, &mark));
        ck_assert_int_eq(evb_laps_is_losing(&laps), lap == 3);
    }
}
END_TEST

START_TEST(link_bound_needs_consecutive_idle_laps)
{
    for (int lap = 1; lap <= 9; lap++) {
        run_lap(losing);
        ck_assert_int_eq(evb_laps_is_link_bound(&laps), lap == 9);
    }
    run_lap((struct lap){.read = 5, .added = 7, .waited_ms = EVB_LAP_MS});
    run_lap(losing);
    ck_assert(!evb_laps_is_link_bound(&laps));
}
END_TEST

START_TEST(busy_reader_can_lose_ground)
{
    for (int lap = 0; lap < 9; lap++)
        ck_assert(!run_lap((struct lap){.read = 5, .added = 7, .busy_ms = EVB_LAP_MS}));
    ck_assert(evb_laps_is_losing(&laps));
}
END_TEST

START_TEST(rollback_restarts_the_lap)
{
    laps.live_events = 500;
    mark.now_ms += EVB_LAP_MS;
    mark.last -= 10;
    ck_assert(!evb_laps_advance(&laps, &mark));
    ck_assert(!is_outrun());
    ck_assert(run_lap(losing));
}
END_TEST

START_TEST(inherited_verdict_needs_live_events)
{
    if (_i)
        run_lap(losing);
    struct evb_laps from = laps;
    evb_laps_inherit(&laps, &from);
    evb_laps_advance(&laps, &mark);
    ck_assert(!is_outrun());

    laps.live_events = 8;
    evb_laps_advance(&laps, &mark);
    ck_assert_int_eq(is_outrun(), _i);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("laps");
    TCase *tests = tcase_create("laps");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin, NULL);
    tcase_add_loop_test(tests, idle_reader_is_outrun_by_live_events, 0, (int)EVB_COUNT(first_laps));
    tcase_add_test(tests, verdict_lasts_until_half_of_the_pace_suffices);
    tcase_add_test(tests, busy_reader_stays_outrun_while_it_gains);
    tcase_add_test(tests, verdict_ends_while_the_backlog_stays_full);
    tcase_add_test(tests, verdict_without_gain_is_suspended_for_eight_minutes);
    tcase_add_test(tests, losing_lasts_until_the_reader_is_closer_than_at_its_start);
    tcase_add_test(tests, trimming_hides_no_lost_ground);
    tcase_add_test(tests, trimmed_replay_that_outpaces_new_events_is_no_trend);
    tcase_add_test(tests, trimmed_reader_stays_outrun);
    tcase_add_test(tests, burst_between_gains_is_no_trend);
    tcase_add_test(tests, three_long_laps_are_a_trend);
    tcase_add_test(tests, link_bound_needs_consecutive_idle_laps);
    tcase_add_test(tests, busy_reader_can_lose_ground);
    tcase_add_test(tests, rollback_restarts_the_lap);
    tcase_add_loop_test(tests, inherited_verdict_needs_live_events, 0, 2);
    return suite_run(suite, argc, argv);
}
