/* test_overload.c - when a responder begins and stops skipping requests, on a clock that only the
 * test moves. */
#include "base/clock.h"
#include "harness/suite.h"
#include "local/overload.h"

enum { TIMEOUT = 5000, RUN = 200, NEEDED = 2 * RUN + 100 };

static int64_t now_ms = 1000000000;
static struct evb_overload *_Atomic responder, *_Atomic neighbour;
static int warnings;
static bool states_timeout = true; /* as this library does, but not every client */
static int64_t backdated_ms;       /* of the event's time */

static int64_t read_clock(void)
{
    return now_ms * 1000;
}

static void begin(void)
{
    evb_clock_set(read_clock, read_clock);
}

static void end(void)
{
    evb_overload_unref(atomic_exchange(&responder, NULL));
    evb_overload_unref(atomic_exchange(&neighbour, NULL));
    warnings = 0;
    states_timeout = true;
    backdated_ms = 0;
    evb_clock_set(NULL, NULL);
}

static evbus_event *request_with(int64_t left_ms)
{
    evbus_event *request = evbus_event_new("price.get");
    request->exchange = evb_event_exchange(request);
    request->exchange->deadline_ms = now_ms + left_ms;
    request->exchange->timeout_ms = states_timeout ? TIMEOUT : 0;
    request->time_us = (now_ms + left_ms - TIMEOUT - backdated_ms) * 1000;
    return request;
}

static void reply_after(evbus_event *request, int64_t run_ms)
{
    now_ms += run_ms;
    warnings += evb_overload_note_reply(request, evb_event_time_left_ms(request) == 0, false);
    evbus_event_unref(request);
}

static void run(int64_t left_ms, int64_t run_ms)
{
    evbus_event *request = request_with(left_ms);
    evb_overload_note_start(&responder, request);
    reply_after(request, run_ms);
}

static bool skips(const struct evb_overload *overload, int64_t left_ms)
{
    evbus_event *request = request_with(left_ms);
    bool skipped = evb_overload_skips(overload, request);
    evbus_event_unref(request);
    return skipped;
}

static void overload_with(int64_t run_ms)
{
    run(run_ms + 1, run_ms);
    ck_assert(!skips(responder, 1));
    run(1, run_ms);
    ck_assert(skips(responder, 1));
}

START_TEST(late_reply_starts_the_skipping)
{
    begin();
    overload_with(RUN);
    ck_assert(skips(responder, NEEDED - 1));
    ck_assert(!skips(responder, NEEDED));
    ck_assert_int_eq(warnings, 1);
    end();
}
END_TEST

START_TEST(responder_that_keeps_up_has_no_state)
{
    begin();
    run(TIMEOUT, RUN);
    run(TIMEOUT - RUN, 2 * TIMEOUT);
    ck_assert_ptr_null(responder);
    end();
}
END_TEST

/* With index 1, quick calls precede it. */
START_TEST(one_slow_call_causes_no_skipping)
{
    begin();
    for (int i = 0; i < 3 * _i; i++)
        run(2000, 1);
    run(1000, 2000);
    ck_assert(!skips(responder, 1));
    ck_assert_int_eq(warnings, 0);
    end();
}
END_TEST

START_TEST(calls_that_hang_together_cause_no_skipping)
{
    begin();
    run(1000, 2 * TIMEOUT);
    run(1000, 2 * TIMEOUT);
    ck_assert(!skips(responder, 1));
    end();
}
END_TEST

START_TEST(slow_call_in_an_overload_skips_no_more)
{
    begin();
    overload_with(RUN);
    run(NEEDED, 2000);
    ck_assert(!skips(responder, NEEDED));
    end();
}
END_TEST

START_TEST(faster_runs_lower_the_needed_time)
{
    begin();
    overload_with(RUN);
    for (int i = 0; i < 8; i++)
        run(NEEDED, 10);
    ck_assert(skips(responder, 119));
    ck_assert(!skips(responder, 120));
    end();
}
END_TEST

/* With index 1, its time is a minute early. With 2, only that time shows how long it has waited. */
START_TEST(request_in_its_first_half_always_runs)
{
    begin();
    backdated_ms = _i == 1 ? 60000 : 0;
    states_timeout = _i != 2;
    overload_with(2000);
    ck_assert(skips(responder, TIMEOUT / 2));
    ck_assert(!skips(responder, TIMEOUT / 2 + 1));
    end();
}
END_TEST

START_TEST(idle_responder_skips_nothing)
{
    begin();
    overload_with(RUN);
    now_ms += NEEDED + 1000;
    ck_assert(!skips(responder, 1));
    end();
}
END_TEST

START_TEST(overload_ends_and_the_next_has_no_warning)
{
    begin();
    overload_with(RUN);
    for (int i = 0; i < 8; i++) {
        ck_assert(skips(responder, 1));
        run(TIMEOUT, RUN);
    }
    ck_assert(!skips(responder, 1));
    overload_with(RUN);
    ck_assert_int_eq(warnings, 1);
    end();
}
END_TEST

/* Otherwise each later burst would lose its last requests, although they can finish in time. */
START_TEST(empty_backlog_ends_the_overload)
{
    begin();
    overload_with(RUN);
    now_ms += RUN;
    run(TIMEOUT - 1, RUN);
    ck_assert(!skips(responder, RUN + 1));
    end();
}
END_TEST

/* With index 0, the request is young but was waiting. With 1, it was slow to arrive. */
START_TEST(pause_with_a_backlog_does_not_end_the_overload)
{
    begin();
    overload_with(RUN);
    now_ms += _i ? TIMEOUT : RUN;
    run(_i ? NEEDED : TIMEOUT - RUN, RUN);
    ck_assert(skips(responder, RUN + 1));
    end();
}
END_TEST

/* With index 1, each has its own alias, as with ack=explicit, and the responder starts first. */
START_TEST(neighbour_with_the_same_requests_skips_nothing)
{
    begin();
    for (int i = 0; i < 2; i++) {
        evbus_event *request = request_with(1);
        evbus_event *own = _i ? evb_event_alias(request) : evbus_event_ref(request);
        evbus_event *other = _i ? evb_event_alias(request) : evbus_event_ref(request);
        evb_overload_note_start(_i ? &responder : &neighbour, _i ? own : other);
        evb_overload_note_start(_i ? &neighbour : &responder, _i ? other : own);
        evbus_event_unref(other);
        evbus_event_unref(request);
        reply_after(own, RUN);
    }
    ck_assert(skips(responder, 1));
    ck_assert(!skips(neighbour, 1));
    end();
}
END_TEST

START_TEST(reply_may_follow_the_end_of_the_subscription)
{
    begin();
    evbus_event *request = request_with(1);
    evb_overload_note_start(&responder, request);
    evb_overload_unref(atomic_exchange(&responder, NULL));
    reply_after(request, 1);
    ck_assert_int_eq(warnings, 1);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("overload");
    suite_add(suite, NULL, late_reply_starts_the_skipping, 60);
    suite_add(suite, NULL, responder_that_keeps_up_has_no_state, 60);
    suite_add_loop(suite, NULL, one_slow_call_causes_no_skipping, 60, 2);
    suite_add(suite, NULL, calls_that_hang_together_cause_no_skipping, 60);
    suite_add(suite, NULL, slow_call_in_an_overload_skips_no_more, 60);
    suite_add(suite, NULL, faster_runs_lower_the_needed_time, 60);
    suite_add_loop(suite, NULL, request_in_its_first_half_always_runs, 60, 3);
    suite_add(suite, NULL, idle_responder_skips_nothing, 60);
    suite_add(suite, NULL, overload_ends_and_the_next_has_no_warning, 60);
    suite_add(suite, NULL, empty_backlog_ends_the_overload, 60);
    suite_add_loop(suite, NULL, pause_with_a_backlog_does_not_end_the_overload, 60, 2);
    suite_add_loop(suite, NULL, neighbour_with_the_same_requests_skips_nothing, 60, 2);
    suite_add(suite, NULL, reply_may_follow_the_end_of_the_subscription, 60);
    return suite_run(suite, argc, argv);
}
