/* test_claim_event.c - events that wait for their claim, and what becomes of them by what Redis
 * answers. One thread, a Redis in memory. */
#include "bus/bus.h"
#include "features/claim/claim_event.h"
#include "fixtures/claim.h"
#include <pthread.h>
#include <stdatomic.h>

/* ---- what waits for its claim: its bounds, who gives way, what is counted ---- */

static evbus_sub *sub;
static int rc; /* the handler's */

static int on_claimed(evbus_sub *one, evbus_event *event, void *user)
{
    (void)one;
    (void)user;
    tell("%s ", evbus_event_type(event));
    return strcmp(evbus_event_type(event), "t.good") == 0 ? 0 : rc;
}

static void claim(const char *options)
{
    sub = evbus_subscribe(bus, "t.*", options, on_claimed, NULL);
    ck_assert_msg(sub != NULL, "%s", evbus_last_error());
    rc = 0;
}

static void finish(void)
{
    evbus_unsubscribe(sub);
    sub = NULL;
    end();
}

static const struct {
    const char *options, *story;
    int dropped;
} bounds[] = {
    {"claim=c size=3 full=drop-oldest", "t.c t.d t.e ", 2},
    {"claim=c size=3 full=drop-newest", "t.a t.b t.c ", 2},
    {"claim=c size=3 full=lag", "t.a t.b t.c t.d t.e ", 0}, /* two wait in the reserve */
    {"claim=c size=5", "t.a t.b t.c t.d t.e ", 0},
    {"claim=c bytes=1 full=drop-newest", "", 5},
};

START_TEST(bounded)
{
    static const char *const types[] = {"t.a", "t.b", "t.c", "t.d", "t.e"};
    char last[] = "claims_won=5";
    begin();
    claim(bounds[_i].options);
    for (int i = 0; i < 5; i++) {
        evbus_event *event = evbus_event_new(types[i]);
        ck_assert_int_eq(evbus_event_set_id(event, types[i]), 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 5 - bounds[_i].dropped);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), bounds[_i].dropped);
    ck_assert_int_le(evbus_sub_stat(sub, "peak"), 5 - bounds[_i].dropped);
    last[strlen(last) - 1] = (char)('5' - bounds[_i].dropped);
    await_stat(last);
    run_for(base, 5);
    expect(bounds[_i].story);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    finish();
}
END_TEST

static bool is_waiting(void *claims)
{
    return evb_claim_next_due_ms(claims) != INT64_MAX;
}

/* What somebody else has in progress gives way first. */
START_TEST(others_give_way)
{
    char last[] = "t.d ";
    begin();
    claim("claim=c size=3 full=drop-oldest");
    set_key("evbus:claim:c:t.b", "other");
    publish_id("t.b");
    ck_assert(run_until(base, is_waiting, sub->extra->part[EVB_PART_claim], suite_patience(10000)));
    publish_id("t.a");
    publish_id("t.c");
    publish_id("t.d");
    await(last);
    set_key("evbus:claim:c:t.b", "");
    run_for(base, 100);
    expect("t.a t.c t.d ");
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 1);
    finish();
}
END_TEST

/* While it is in progress elsewhere it takes its room: the subscription is slow, until it is well. */
START_TEST(slow)
{
    char won[] = "claims_won=2";
    begin();
    claim("claim=c size=2 full=drop-newest");
    set_key("evbus:claim:c:t.a", "other");
    set_key("evbus:claim:c:t.b", "other");
    publish_id("t.a");
    publish_id("t.b");
    publish_id("t.c");
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 1);
    run_for(base, 10);
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 1);
    set_key("evbus:claim:c:t.a", "");
    set_key("evbus:claim:c:t.b", "");
    await_stat(won);
    run_for(base, 5);
    ck_assert_int_eq(evbus_sub_stat(sub, "slow"), 0);
    finish();
}
END_TEST

/* The order of those that go back is that in which they came. */
START_TEST(order)
{
    struct evb_claim *a, *b;
    begin();
    claim("claim=c");
    struct evb_claim_sub *claims = sub->extra->part[EVB_PART_claim];
    publish_id("t.a");
    publish_id("t.b");
    publish_id("t.c");
    a = evb_claim_take(claims, &claims->fresh, EVB_CLAIM_ASKED);
    b = evb_claim_take(claims, &claims->fresh, EVB_CLAIM_ASKED);
    ck_assert_int_eq(claims->hand_count, 2);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 3); /* they wait yet */
    evb_claim_move_back(b);
    evb_claim_move_back(a);
    ck_assert_int_eq(claims->hand_count, 0);
    ck_assert_ptr_eq(evb_claim_take(claims, &claims->fresh, EVB_CLAIM_PARKED), a);
    ck_assert_ptr_eq(evb_claim_take(claims, &claims->fresh, EVB_CLAIM_PARKED), b);
    evb_claim_unpark(claims);
    ck_assert_int_eq(evb_claim_state_of(a), EVB_CLAIM_FRESH);
    ck_assert_ptr_null(evb_claim_take_due(claims, INT64_MAX, true));
    ck_assert_int_eq(evb_claim_next_due_ms(claims), INT64_MAX);
    char last[] = "t.c ";
    await(last);
    expect("t.a t.b t.c ");
    finish();
}
END_TEST

/* ---- what becomes of an event by what Redis answers ---- */

static bool is_live(void *unused)
{
    (void)unused;
    return evbus_sub_wait(sub, 0) == 0;
}

static void begin_live(void)
{
    begin();
    claim("claim=c");
    ck_assert(run_until(base, is_live, NULL, suite_patience(10000)));
}

START_TEST(wins)
{
    char want[] = "t.b ", settled[] = "done evbus:claim:c:t.b ";
    publish_id("t.a");
    publish_id("t.b");
    expect(""); /* it waits for Redis */
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 2);
    await(want);
    expect("t.a t.b ");
    await_call(settled);
    ck_assert_ptr_nonnull(strstr(last_call, " 3600000")); /* history.ttl is longer */
    run_for(base, 5);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "done");
    ck_assert_int_eq(evbus_stat(bus, "claims_won"), 2);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
}
END_TEST

START_TEST(done_elsewhere)
{
    char lost[] = "claims_lost=2";
    set_key("evbus:claim:c:t.a", "done");
    set_key("evbus:claim:c:t.b", "done");
    publish_id("t.a");
    send_id("t.b");
    await_stat(lost);
    expect("");
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
}
END_TEST

/* Somebody has it in progress: it is looked at again, until it is free or done. */
START_TEST(in_progress)
{
    char won[] = "claims_won=1", lost[] = "claims_lost=1";
    set_key("evbus:claim:c:t.a", "other-1");
    set_key("evbus:claim:c:t.b", "1"); /* as others write it */
    send_id("t.a");
    publish_id("t.b");
    run_for(base, 60);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 2);
    expect("");
    set_key("evbus:claim:c:t.a", "");
    await_stat(won);
    set_key("evbus:claim:c:t.b", "done");
    await_stat(lost);
    run_for(base, 5);
    expect("t.a ");
    ck_assert_int_eq(evbus_stat(bus, "claims_taken_over"), 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
}
END_TEST

static bool is_idle(void *claims)
{
    return evb_claim_is_empty(claims);
}

/* Ends the delays as a clock would. */
static void await_failures(int count)
{
    char failed[20];
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    snprintf(failed, sizeof failed, "failed=%d", count);
    for (int level = 0; level < EVB_CLAIM_LEVELS; level++)
        EVB_LIST_EACH(&claims->waiting[level], node)
            evb_container(node, struct evb_claim, node)->due_ms = 1;
    evb_claim_post(claims);
    await_stat(failed);
}

static struct evb_claim *fail_until(int count)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    for (int done = (int)evbus_stat(bus, "failed"); done < count; done++) {
        await_failures(done + 1);
        ck_assert(run_until(base, is_waiting, claims, suite_patience(10000)));
    }
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "");
    return evb_container(claims->waiting[EVB_CLAIM_LEVELS - 1].next, struct evb_claim, node);
}

static void expect_last_failure(int count)
{
    await_failures(count);
    ck_assert(run_until(base, is_idle, evb_claim_sub_of(sub), suite_patience(10000)));
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), count);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "");
}

START_TEST(fails_until_another_event_succeeds)
{
    char handled[] = "done evbus:claim:c:t.good";
    rc = -1;
    publish_id("t.a");
    fail_until(5);
    publish_id("t.good");
    await_call(handled);
    expect_last_failure((int)evbus_stat(bus, "failed") + 1);
}
END_TEST

static void lose_race(const char *type, int64_t finished_ms_ago)
{
    char key[40], lost[40];
    snprintf(key, sizeof key, "evbus:claim:c:%s", type);
    snprintf(lost, sizeof lost, "claims_lost=%d", (int)evbus_stat(bus, "claims_lost") + 1);
    done_left_ms = evb_claim_sub_of(sub)->keep_ms - finished_ms_ago;
    set_key(key, "done");
    publish_id(type);
    await_stat(lost);
}

enum rival { RUNS, HAS_RUN, STARTS_LATER, HAS_LEFT, RIVALS };

/* A process that starts later has not received the event, so giving up would lose it. */
START_TEST(fails_until_another_process_succeeds)
{
    char handled[] = "done evbus:claim:c:t.good";
    rc = -1;
    if (_i != STARTS_LATER)
        lose_race("t.before", 0);
    if (_i == HAS_LEFT) {
        publish_id("t.good");
        await_call(handled);
    }
    publish_id("t.a");
    fail_until(5);
    lose_race("t.after", _i == HAS_RUN ? 60000 : 0);
    int failures = (int)evbus_stat(bus, "failed");
    if (_i == RUNS)
        expect_last_failure(failures + 1);
    else
        fail_until(failures + 2);
}
END_TEST

START_TEST(fails_for_an_hour)
{
    rc = -1;
    publish_id("t.a");
    fail_until(3)->first_failure_ms -= 3600000;
    expect_last_failure(4);
}
END_TEST

START_TEST(positive_result_has_three_attempts)
{
    rc = 1;
    publish_id("t.a");
    fail_until(2);
    expect_last_failure(3);
}
END_TEST

START_TEST(new_event_goes_before_a_retry)
{
    rc = -1;
    publish_id("t.a");
    fail_until(3)->due_ms = 1;
    publish_id("t.good");
    await_failures(4);
    expect("t.a t.a t.a t.good t.a ");
}
END_TEST

/* What was asked for is asked for again with the same owner, and is won if it was. */
START_TEST(answer_is_lost)
{
    char asked[] = "take evbus:claim:c:t.a", told[] = "t.a ", owner[100];
    answer_with("", 1);
    send_id("t.a");
    await_call(asked);
    ck_assert_int_eq(sscanf(last_call, "%*s %*s %99s", owner), 1);
    set_key("evbus:claim:c:t.a", owner);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await(told);
    run_for(base, 5);
    ck_assert_int_eq(evbus_stat(bus, "claims_won"), 1);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "done");
}
END_TEST

/* "done" is said again when its answer was lost, and that it was said before is no lapse. */
START_TEST(done_is_lost)
{
    char told[] = "t.a ", asked[] = "done evbus:claim:c:t.a";
    publish_id("t.a");
    await(told);
    set_key("evbus:claim:c:t.a", "done"); /* it had come so far */
    answer_with("", 1);
    await_call(asked);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    await_mode(EVBUS_MODE_HYBRID);
    run_for(base, 10);
    expect("t.a ");
    ck_assert_int_eq(evbus_stat(bus, "claims_lapsed"), 0);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
}
END_TEST

static bool is_done(void *key)
{
    return !strcmp(value_of(key), "done");
}

static int refuse_next_command(evbus_sub *one, evbus_event *event, void *user)
{
    answer_with(user, 1);
    return on_claimed(one, event, NULL);
}

START_TEST(done_is_sent_again_after_busy)
{
    char error[] = "-BUSY Redis is busy running a script\r\n", key[] = "evbus:claim:d:u.a";
    evbus_sub *other = evbus_subscribe(bus, "u.a", "claim=d", refuse_next_command, error);
    publish_id("u.a");
    ck_assert(run_until(base, is_done, key, suite_patience(10000)));
    ck_assert_int_eq(script_calls, 3);
    expect("u.a ");
    evbus_unsubscribe(other);
}
END_TEST

/* It passes, and the event is asked for again. */
START_TEST(busy)
{
    char told[] = "t.a ";
    answer_with("-BUSY Redis is busy running a script\r\n", 1);
    publish_id("t.a");
    await(told);
    expect("t.a ");
}
END_TEST

static const struct {
    const char *away, *away_story, *refused_story, *back_story;
} aways[] = {
    {"run", "t.a ", "t.c ", ""},
    {"skip", "", "", ""},
    {"wait", "", "", "t.a "},
};

/* Redis away: this process's events go by the setting. What was handled without it is marked when
 * it is back, before it is published. */
START_TEST(away)
{
    begin_with("claim.away", aways[_i].away);
    claim("claim=c");
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    publish_id("t.a");
    run_for(base, 20);
    expect(aways[_i].away_story);
    ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), _i == 1);
    scripted_listen(server, true);
    await_mode(EVBUS_MODE_HYBRID);
    run_for(base, 20);
    expect(aways[_i].back_story);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), _i == 1 ? "" : "done");
    ck_assert_int_eq(evbus_stat(bus, "claims_lapsed"), 0);
    finish();
}
END_TEST

/* Redis returns before the first retry, or after the last. */
START_TEST(fails_during_an_outage)
{
    char once[] = "t.a ", thrice[] = "t.a t.a t.a ";
    rc = 1; /* has three attempts */
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    publish_id("t.a");
    await(_i ? thrice : once);
    scripted_listen(server, true);
    await_mode(EVBUS_MODE_HYBRID);
    await(thrice);
    run_for(base, 6000);
    expect(thrice);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "");
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
    ck_assert_int_eq(evbus_stat(bus, "claims_lapsed"), 0);
}
END_TEST

/* It is handled, dropped, or waits: by the setting. */
static bool is_decided(void *setting)
{
    int i = *(int *)setting;
    return script_calls && !strcmp(story, aways[i].refused_story) &&
           evbus_sub_stat(sub, "dropped") == (i == 1) && evbus_sub_stat(sub, "queued") == (i == 2);
}

/* And where a right is missing all of them do. */
START_TEST(refused)
{
    begin_with("claim.away", aways[_i].away);
    claim("claim=c");
    answer_with("-NOPERM this user has no permissions to run the 'eval' command\r\n", 0);
    publish_id("t.c");
    ck_assert(run_until(base, is_decided, &_i, suite_patience(10000)));
    expect(aways[_i].refused_story);
    finish();
}
END_TEST

/* ---- with a worker ---- */

static atomic_int working, go_on;
static int64_t published_us;

static int on_worker(evbus_sub *one, evbus_event *event, void *user)
{
    (void)one;
    (void)event;
    (void)user;
    atomic_fetch_add(&working, 1);
    while (!atomic_load(&go_on))
        nap_us(500);
    return 0;
}

static bool is_working(void *unused)
{
    (void)unused;
    return atomic_load(&working) > 0;
}

static bool is_delivered(void *unused)
{
    (void)unused;
    return evbus_sub_stat(sub, "delivered") > 0;
}

static bool is_owned(void *key)
{
    return *value_of(key);
}

static void *make_record(void *unused)
{
    ck_assert_ptr_nonnull(evb_thread_self());
    return unused;
}

/* The worker's record is the process's, and made before anybody counts. */
static void begin_working(void)
{
    pthread_t thread;
    make_record(NULL); /* this thread's comes first */
    ck_assert_int_eq(pthread_create(&thread, NULL, make_record, NULL), 0);
    pthread_join(thread, NULL);
    begin();
    atomic_store(&working, 0);
    atomic_store(&go_on, 0);
    sub = evbus_subscribe(bus, "t.*", "claim=c deliver=workers key=all", on_worker, NULL);
    published_us = simtime_mono_us();
    publish_id("t.a");
    publish_id("t.b");
    ck_assert(run_until(base, is_working, NULL, suite_patience(10000)));
    run_for(base, 5);
    all_calls[0] = '\0';
}

/* Lets both events finish. The next one waits in its handler again. */
static void finish_both(void)
{
    atomic_store(&go_on, 1);
    await_call((char[]){"done evbus:claim:c:t.b"});
    atomic_store(&working, 0);
    atomic_store(&go_on, 0);
}

static void end_working(void)
{
    evbus_unsubscribe(sub);
    end();
}

/* At a third of it, the one in the handler and the one behind it. */
START_TEST(renewed)
{
    char a[] = "take evbus:claim:c:t.a", b[] = "take evbus:claim:c:t.b", done[] = "claims_won=2";
    await_call(a);
    ck_assert_int_ge(simtime_mono_us() - published_us, 200000);
    await_call(b);
    atomic_store(&go_on, 1);
    await_stat(done);
    ck_assert_int_eq(evbus_stat(bus, "claims_lapsed"), 0);
}
END_TEST

/* Somebody else has taken both: the one that runs is told as lapsed and writes nothing over it, the
 * one that waits is not begun. */
START_TEST(lapsed)
{
    char lapse[] = "claims_lapsed=1", a[] = "take evbus:claim:c:t.b";
    set_key("evbus:claim:c:t.a", "other-1");
    set_key("evbus:claim:c:t.b", "other-2");
    await_call(a);
    await_stat(lapse);
    atomic_store(&go_on, 1);
    ck_assert(run_until(base, is_delivered, NULL, suite_patience(10000)));
    run_for(base, 100);
    ck_assert_int_eq(atomic_load(&working), 1);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "other-1");
    ck_assert_str_eq(value_of("evbus:claim:c:t.b"), "other-2");
    ck_assert_int_eq(evbus_stat(bus, "claims_lapsed"), 1);
    ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 1); /* it may become free */
    ck_assert_int_eq(evbus_sub_stat(sub, "failed"), 0);
}
END_TEST

/* Begun while Redis is away: it is claimed when that is back, before others can hear of it. */
START_TEST(begun_while_away)
{
    char take[] = "take evbus:claim:c:t.c", done[] = "done evbus:claim:c:t.c";
    finish_both();
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    publish_id("t.c");
    ck_assert(run_until(base, is_working, NULL, suite_patience(10000)));
    scripted_listen(server, true);
    await_call(take);
    ck_assert_ptr_null(strstr(last_publish, "t.c"));
    atomic_store(&go_on, 1);
    await_call(done);
    run_for(base, 5);
    ck_assert_str_eq(value_of("evbus:claim:c:t.c"), "done");
    ck_assert_int_eq(atomic_load(&working), 1);
    ck_assert_int_eq(evbus_stat(bus, "claims_lapsed"), 0);
}
END_TEST

/* Redis will not for a moment when it is back: it is claimed all the same while its handler runs. */
START_TEST(claimed_when_calm)
{
    char take[] = "take evbus:claim:c:t.c", owned[] = "evbus:claim:c:t.c";
    finish_both();
    scripted_listen(server, false);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_mode(EVBUS_MODE_DEGRADED);
    publish_id("t.c");
    ck_assert(run_until(base, is_working, NULL, suite_patience(10000)));
    answer_with("-BUSY Redis is busy running a script\r\n", 1);
    scripted_listen(server, true);
    await_call(take);
    ck_assert(run_until(base, is_owned, owned, suite_patience(5000)));
    atomic_store(&go_on, 1);
    await_call((char[]){"done evbus:claim:c:t.c"});
    ck_assert_str_eq(value_of(owned), "done");
    ck_assert_int_eq(atomic_load(&working), 1);
}
END_TEST

/* What is not begun is given back. */
START_TEST(ends)
{
    char released[] = "release evbus:claim:c:t.b";
    atomic_store(&go_on, 1);
    evbus_unsubscribe(sub);
    sub = evbus_subscribe(bus, "x", NULL, on_worker, NULL);
    if (atomic_load(&working) == 1)
        await_call(released);
    run_for(base, 5);
    ck_assert_str_eq(value_of("evbus:claim:c:t.a"), "done");
    ck_assert_str_eq(value_of("evbus:claim:c:t.b"), atomic_load(&working) == 1 ? "" : "done");
}
END_TEST

/* ---- doors ---- */

START_TEST(doors)
{
    begin();
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    ck_assert_ptr_null(evbus_subscribe(bus, "t", "claim=c deliver=inline", on_claimed, NULL));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "deliver=workers"));
    ck_assert_ptr_null(evbus_queue_subscribe(queue, "t", "claim=c", 0));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_subscribe(bus, "t", "claim=", on_claimed, NULL));
    evbus_queue_free(queue);
    end();

    setup(); /* without Redis there is nobody else */
    bus = open_on(0, NULL);
    claim("claim=c");
    publish_id("t.a");
    turn();
    expect("t.a ");
    evbus_unsubscribe(sub);
    evbus_free(bus);
    bus = NULL;
    turn();
    teardown();
}
END_TEST

/* Each allocation fails once: the event is handled, or counted as dropped, and nothing is left. */
START_TEST(no_memory)
{
    bool failed = true;
    for (long n = 0; failed && n < 200; n++) {
        begin();
        claim("claim=c");
        failing_at(n, false);
        evbus_event *event = evbus_event_new("t.a");
        if (event && evbus_publish_event(bus, event, 0) > 0)
            run_for(base, 10);
        failed = failing_off();
        evbus_event_unref(event);
        for (int i = 0; i < 1000 && evbus_sub_stat(sub, "queued"); i++)
            run_for(base, 2);
        ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 0);
        story[0] = '\0';
        finish();
    }
    ck_assert(!failed);
}
END_TEST

/* Each allocation after the claim's reply fails once, and the event is still handled. */
START_TEST(won_without_memory)
{
    enum { MAX_DELAY_US = 1000000 }; /* less than the backoff after a refusal */
    bool failed = true;
    int n = 0;
    script_known = true; /* so the first reply is not NOSCRIPT */
    for (; failed; n++) {
        char type[20], handled[20], asked[60], settled[60];
        ck_assert_int_lt(n, 50);
        snprintf(type, sizeof type, "t.%d", n);
        snprintf(handled, sizeof handled, "t.%d ", n);
        snprintf(asked, sizeof asked, "take evbus:claim:c:t.%d ", n);
        snprintf(settled, sizeof settled, "done evbus:claim:c:t.%d ", n);
        publish_id(type);
        await_call(asked); /* the bus has not read the reply yet */
        ck_assert_int_eq(evbus_sub_stat(sub, "queued"), 1);
        int64_t asked_us = simtime_mono_us();
        failing_at(n, false);
        run_for(base, 2);
        failed = failing_off();
        await(handled);
        expect(handled);
        ck_assert_int_lt(simtime_mono_us() - asked_us, MAX_DELAY_US);
        await_call(settled);
        ck_assert_int_eq(evbus_sub_stat(sub, "dropped"), 0);
        all_calls[0] = '\0';
    }
    ck_assert_int_gt(n, 1);
}
END_TEST

/* Freed with events in each state. */
START_TEST(freed)
{
    begin();
    claim("claim=c");
    ck_assert(run_until(base, is_live, NULL, suite_patience(10000)));
    set_key("evbus:claim:c:t.a", "other");
    send_id("t.a");
    run_for(base, 10);
    answer_with("", 0);
    send_id("t.b");
    if (_i)
        run_for(base, 10);
    publish_id("t.c");
    finish();
    ck_assert_str_eq(story, "");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("claim_event");
    TCase *tests = tcase_create("claim_event");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, bounded, 0, (int)EVB_COUNT(bounds));
    tcase_add_test(tests, others_give_way);
    tcase_add_test(tests, slow);
    tcase_add_test(tests, order);

    tests = tcase_create("answers");
    TCase *workers = tcase_create("workers"), *alone = tcase_create("alone");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin_live, finish);
    tcase_add_test(tests, wins);
    tcase_add_test(tests, done_elsewhere);
    tcase_add_test(tests, in_progress);
    tcase_add_test(tests, fails_until_another_event_succeeds);
    tcase_add_loop_test(tests, fails_until_another_process_succeeds, 0, RIVALS);
    tcase_add_test(tests, fails_for_an_hour);
    tcase_add_test(tests, positive_result_has_three_attempts);
    tcase_add_test(tests, new_event_goes_before_a_retry);
    tcase_add_loop_test(tests, fails_during_an_outage, 0, 2);
    tcase_add_test(tests, answer_is_lost);
    tcase_add_test(tests, done_is_lost);
    tcase_add_test(tests, busy);
    tcase_add_test(tests, done_is_sent_again_after_busy);
    tcase_add_test(tests, won_without_memory);
    suite_add_tcase(suite, workers);
    suite_set_timeout(workers, 60);
    tcase_add_checked_fixture(workers, begin_working, end_working);
    tcase_add_test(workers, renewed);
    tcase_add_test(workers, lapsed);
    tcase_add_test(workers, begun_while_away);
    tcase_add_test(workers, claimed_when_calm);
    tcase_add_test(workers, ends);
    suite_add_tcase(suite, alone);
    suite_set_timeout(alone, 60);
    tcase_add_loop_test(alone, away, 0, (int)EVB_COUNT(aways));
    tcase_add_loop_test(alone, refused, 0, (int)EVB_COUNT(aways));
    tcase_add_test(alone, doors);
    tcase_add_test(alone, no_memory);
    tcase_add_loop_test(alone, freed, 0, 2);
    return run(suite);
}
