/* test_lease.c - one bus's lease on a leader's name: how it begins and ends, when it is asked for,
 * who is told of it. */
#include "base/clock.h"
#include "fixtures/lease.h"
#include "harness/log.h"

/* ---- who shares it, how it begins and ends, and what becomes of it while the link is away ---- */

static void connect_again(const char *history)
{
    bus = open_on(1, "reconnect.backoff", "1ms", "reconnect.backoff.max", "5ms", "lease.ttl", "1s",
                  "history.enabled", history, NULL);
    changes = evbus_subscribe(bus, "evbus.leader", NULL, on_leader, NULL);
    await_mode(EVBUS_MODE_HYBRID);
}

/* One lease for all of the bus's subscriptions of the name, and a place for each. */
START_TEST(shared)
{
    hold();
    await_answer(0);
    evbus_sub *second = evbus_subscribe(bus, "t", "leader=c", on_t, NULL);
    evbus_sub *third = evbus_subscribe(bus, "u.*", "leader=c", on_t, NULL);
    evbus_sub *stranger = evbus_subscribe(bus, "t", "leader=d", on_t, NULL);
    await_said(" lease d t ");
    keeper_lease(keeper, evbus_node(bus), 1, "");
    await_said(" lease c t ");
    ck_assert_ptr_nonnull(strstr(last(), " t 2 "));
    ck_assert_ptr_nonnull(strstr(last(), " u.* "));
    evbus_unsubscribe(second);
    evbus_unsubscribe(third);
    evbus_unsubscribe(stranger);
}
END_TEST

static void on_closed(int result, void *user)
{
    (void)user;
    tell("closed:%d ", result);
}

START_TEST(leaves)
{
    hold();
    await_answer(0);
    expect("gained:self:1} ");
    if (_i) {
        evbus_unsubscribe(sub);
        sub = NULL;
        await_said(" leave ");
        await_told("lost:nobody:0} ");
    } else {
        ck_assert_int_eq(evbus_close_async(bus, 10000, on_closed, NULL), 0);
        await_told("closed:0 ");
        await_said(" leave ");
        ck_assert_int_eq(evbus_sub_stat(sub, "leading"), 0);
    }
    ck_assert_int_eq(evbus_stat(bus, "leases_lost"), 0); /* it went by itself */
}
END_TEST

/* It need not wait for that where the holder says that it leaves. */
START_TEST(hears)
{
    char inbox[60];
    keeper_lease(keeper, "other", 7, "");
    hold();
    await_answer(0);
    keeper_lease(keeper, "", 7, "");
    int count = keeper_count(keeper, KEEPER_LEASE);
    snprintf(inbox, sizeof inbox, "evbus:inbox:%s", evbus_node(bus));
    scripted_publish(server, inbox, "lease d", 7);
    scripted_publish(server, inbox, "leas", 4);
    scripted_publish(server, inbox, "fence:99", 8);
    run_for(base, 20);
    ck_assert_int_eq(keeper_count(keeper, KEEPER_LEASE), count);
    scripted_publish(server, inbox, "lease c", 7);
    run_for(base, 20);
    ck_assert_int_gt(keeper_count(keeper, KEEPER_LEASE), count);
    expect("changed:other:7} gained:self:8} ");
}
END_TEST

/* The scripts and the link are lost: it goes on, without anybody in between. */
START_TEST(link_is_lost)
{
    hold();
    await_answer(0);
    keeper_forget(keeper);
    int count = keeper_count(keeper, KEEPER_LEASE);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_asked(count + 1);
    await_said(" stay ");
    await_answer(0);
    expect("gained:self:1} ");
}
END_TEST

/* Silence: it ends here by the clock, and goes on when there is an answer. */
START_TEST(ends_by_itself)
{
    hold();
    await_answer(0);
    keeper_answer(keeper, KEEPER_LEASE, "", 1);
    int count = keeper_count(keeper, KEEPER_LEASE);
    await_asked(count + 1);
    await_told("lost:nobody:1} ");
    ck_assert_int_eq(evbus_sub_stat(sub, "leading"), 0);
    ck_assert_int_eq(evbus_sub_wait(sub, 0), EVBUS_ETIMEDOUT);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_answer(0);
    expect("gained:self:1} lost:nobody:1} gained:self:1} ");
}
END_TEST

START_TEST(without_history)
{
    evbus_free(bus);
    connect_again("no");
    sub = evbus_subscribe(bus, "t", "leader=c", on_t, NULL);
    await_answer(0);
    expect("gained:self:1} evbus.poll ");
    evbus_publish(bus, "t", "1");
    turn();
    expect("t ");
}
END_TEST

START_TEST(late_listener_is_warned_once_and_gets_no_gained)
{
    log_watch(bus);
    if (_i)
        changes = evbus_subscribe(bus, "evbus.leader", NULL, on_leader, NULL);
    sub = evbus_subscribe(bus, "t", "leader=c", on_t, NULL);
    await_answer(0);
    expect(_i ? "gained:self:1} " : "");
    ck_assert_int_eq(log_count("has missed"), 0);
    for (int i = 0; i < 2; i++) {
        evbus_sub *late = evbus_subscribe(bus, "evbus.leader", NULL, on_leader, NULL);
        turn();
        expect("");
        ck_assert_int_eq(log_warnings("leader c: ", "evbus.leader has missed \"gained\""), 1);
        evbus_unsubscribe(late);
    }
}
END_TEST

/* Each allocation fails once: there is a subscription or there is none, and nothing is left. */
START_TEST(no_memory)
{
    bool failed = true;
    int none = 0;
    for (long n = 0; failed && n < 100; n++) {
        failing_at(n, false);
        sub = evbus_subscribe(bus, "t", "leader=c away=last poll=1s", on_t, NULL);
        failed = failing_off();
        none += !sub;
        ck_assert(sub || evbus_last_code() == EVBUS_ENOMEM);
        turn();
        evbus_unsubscribe(sub);
        sub = NULL;
        turn();
    }
    ck_assert(!failed);
    ck_assert_int_ge(none, 10);
}
END_TEST

/* ---- when it is asked for, and in which words ---- */

START_TEST(takes_and_renews)
{
    char words[240];
    hold();
    ck_assert_int_eq(evbus_sub_wait(sub, 0), EVBUS_ETIMEDOUT);
    snprintf(words, sizeof words,
             " 3 evbus:leader:{0}:c evbus:leader-waiting:{0}:c evbus:history:{0}:checkpoints "
             "%s take 1000 604800000 0 evbus:inbox:%s lease c t ",
             evbus_node(bus), evbus_node(bus));
    await_said(words);
    await_answer(0); /* not before Redis knows where it begins */
    ck_assert_msg(strstr(last(), "-0 1.5") != NULL, "%s", last());
    ck_assert_int_eq(evbus_sub_stat(sub, "leading"), 1);
    expect("gained:self:1} ");
    int count = keeper_count(keeper, KEEPER_LEASE);
    await_asked(count + 4);
    await_said(" stay 1000 604800000 1 ");
    ck_assert_int_eq(evbus_stat(bus, "leases_gained"), 1);
    expect("");
}
END_TEST

START_TEST(follows)
{
    keeper_lease(keeper, "other", 7, "");
    hold();
    await_answer(0);
    ck_assert_int_eq(evbus_sub_stat(sub, "leading"), 0);
    expect("changed:other:7} ");
    int count = keeper_count(keeper, KEEPER_LEASE);
    keeper_lease(keeper, "", 7, "");
    await_told("gained:self:8} "); /* when that one's second is over */
    ck_assert_int_eq(keeper_count(keeper, KEEPER_LEASE), count + 1);
    await_said(" careful ");
}
END_TEST

/* After an outage it is for who held it to come first; then for whoever asks. */
START_TEST(lets_the_holder_come_first)
{
    keeper_lease(keeper, "other", 7, "");
    hold();
    await_answer(0);
    keeper_lease(keeper, "", 7, "");
    int count = keeper_count(keeper, KEEPER_LEASE);
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_asked(count + 1);
    await_said(" look ");
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER); /* and once more, at once */
    await_asked(count + 2);
    await_said(" look ");
    await_answer(0);
    ck_assert_int_eq(evbus_sub_stat(sub, "leading"), 0);
    await_told("gained:self:8} ");
    await_said(" take ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_LEASE), count + 3);
}
END_TEST

static bool is_set(void *flag)
{
    return *(bool *)flag;
}

/* The notice arrives during a question that gets no answer. A later holder's election may have been
 * rolled back, so the bus must still wait for a whole lease. */
START_TEST(notice_of_a_lost_connection_does_not_shorten_the_wait)
{
    char inbox[60];
    keeper_lease(keeper, "other", 7, "");
    hold();
    await_answer(0);
    struct evb_lease *lease = evb_container(evb_leases_of(bus)->next, struct evb_lease, node);
    keeper_lease(keeper, "", 7, "");
    keeper_answer(keeper, KEEPER_LEASE, "", 1);
    int count = keeper_count(keeper, KEEPER_LEASE);
    snprintf(inbox, sizeof inbox, "evbus:inbox:%s", evbus_node(bus));
    for (int i = 0; i < 2; i++)
        scripted_publish(server, inbox, "lease c", 7);
    await_asked(count + 1);
    ck_assert(run_until(base, is_set, &lease->noticed, suite_patience(10000)));

    int64_t lost_ms = evb_clock_mono_ms();
    scripted_close(server, SCRIPTED_PUBLISHER | SCRIPTED_SUBSCRIBER);
    await_told("gained:self:8} ");
    ck_assert_int_ge(evb_clock_mono_ms() - lost_ms, 1000);
}
END_TEST

/* Each allocation fails once while it is registered: it goes on, or tries again. */
START_TEST(no_memory_later)
{
    for (long n = 0; n < 60; n++) {
        sub = evbus_subscribe(bus, "t", "leader=c away=last poll=1s", on_t, NULL);
        ck_assert_ptr_nonnull(sub);
        failing_at(n, false);
        turn();
        bool failed = failing_off();
        evbus_unsubscribe(sub);
        sub = NULL;
        await_mode(EVBUS_MODE_HYBRID);
        turn();
        if (!failed)
            break;
    }
}
END_TEST

/* As a round of the loop does, at whose end what was said is written. True: it is under way. */
static bool ask(struct evb_lease *lease, bool leave)
{
    evb_loop_begin(&bus->loop);
    evb_lease_question(lease, leave);
    bool is_under_way = lease->asked;
    evb_loop_end(&bus->loop);
    return is_under_way;
}

/* ---- the words ---- */

static char asked[1000]; /* what was, when note_asked() was called */

static void note_asked(void *unused)
{
    (void)unused;
    snprintf(asked, sizeof asked, "%s", last());
}

static bool is_noted(void *words)
{
    return strstr(asked, words) != NULL;
}

static const struct {
    bool leave, holds, looks, waited;
    int64_t above;
    const char *words;
} modes[] = {
    {false, false, false, false, 0, " take 1000 604800000 0 "},
    {false, false, false, false, 7, " careful 1000 604800000 7 "},
    {false, false, false, true, 7, " take 1000 604800000 7 "},
    {false, false, true, false, 7, " look 1000 604800000 7 "},
    {false, false, true, true, 7, " look 1000 604800000 7 "},
    {false, true, true, true, 7, " stay 1000 604800000 7 "},
    {true, true, true, true, 7, " leave 1000 604800000 7 "},
    {true, false, false, false, 0, " leave 1000 604800000 0 "},
};

START_TEST(mode)
{
    keeper_lease(keeper, "other", 7, "");
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    asked[0] = '\0';
    keeper_after(keeper, KEEPER_LEASE, note_asked, NULL);
    lease->holds = modes[_i].holds;
    lease->looks = modes[_i].looks;
    lease->waited = modes[_i].waited;
    lease->above = modes[_i].above;
    ck_assert(ask(lease, modes[_i].leave));
    ck_assert_int_eq(lease->leaving, modes[_i].leave);
    ck_assert_msg(run_until(base, is_noted, (void *)modes[_i].words, suite_patience(10000)),
                  "%s: %s", modes[_i].words, asked);
}
END_TEST

static bool has_place;

static bool fake_place(struct evb_lease_member *member, char *out, size_t room)
{
    snprintf(out, room, "%s-is-here", member->sub->entry->pattern);
    return has_place;
}

static const struct {
    bool leads, has_place;
    const char *words;
} placed[] = {
    {true, true, " lease c t t-is-here "},
    {true, false, " lease c t  "},
    {false, true, " lease c t  "},
};

/* A place is said of those alone that lead and have one. */
START_TEST(place)
{
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    struct evb_lease_member *member =
        evb_container(lease->members.next, struct evb_lease_member, node);
    while (lease->asked)
        run_for(base, 1);
    asked[0] = '\0';
    keeper_after(keeper, KEEPER_LEASE, note_asked, NULL);
    has_place = placed[_i].has_place;
    member->place = fake_place;
    member->leads = placed[_i].leads;
    ck_assert(ask(lease, false));
    ck_assert(run_until(base, is_noted, " lease ", suite_patience(10000)));
    ck_assert_str_eq(strstr(asked, " lease "), placed[_i].words);
}
END_TEST

/* Each says its own, and who has ended is noted. */
START_TEST(places)
{
    char words[100];
    hold();
    await_answer(0);
    await_said(" c t 0-0 1.5"); /* the end of the empty history */
    evbus_sub *second = evbus_subscribe(bus, "u", "leader=c", on_t, NULL);
    await_said(" u ");
    snprintf(words, sizeof words, "%s", strstr(last(), " c t "));
    ck_assert_str_eq(words, " c t 0-0 1.5  u  ");
    struct evb_lease *lease = lease_now();
    ck_assert_uint_eq(lease->asked_count, 2);
    while (lease->asked)
        run_for(base, 1);
    evbus_unsubscribe(second);
    ck_assert(ask(lease, false));
    int number = 0;
    EVB_LIST_EACH(&lease->members, node) {
        struct evb_lease_member *member = evb_container(node, struct evb_lease_member, node);
        ck_assert_int_eq(member->asked, number);
        ck_assert_int_eq(member->over, number == 1);
        number++;
    }
    ck_assert_int_eq(number, 2);
}
END_TEST

/* ---- when ---- */

START_TEST(one_at_a_time)
{
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    while (lease->asked)
        run_for(base, 1);
    evb_timer_stop(&lease->timer);
    int count = keeper_count(keeper, KEEPER_LEASE);
    ck_assert(ask(lease, false) && ask(lease, false) && ask(lease, true));
    ck_assert(!lease->leaving);
    while (lease->asked)
        run_for(base, 1);
    ck_assert_int_eq(keeper_count(keeper, KEEPER_LEASE), count + 1);
}
END_TEST

START_TEST(nobody_to_ask)
{
    evbus_free(bus);
    bus = NULL;
    if (_i)
        scripted_listen(server, false);
    bus = open_on(_i, NULL);
    hold();
    turn();
    struct evb_lease *lease = lease_now();
    ck_assert(!evb_lease_is_ready(lease));
    ck_assert(!ask(lease, false));
    ck_assert_int_eq(keeper_count(keeper, KEEPER_LEASE), 0);
    scripted_listen(server, true);
}
END_TEST

static int64_t stopped(void)
{
    return 5000000000;
}

static int64_t armed(struct evb_lease *lease)
{
    return lease->timer.at_ms - stopped() / 1000;
}

/* The earliest counts. */
START_TEST(arms)
{
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    evb_clock_set(simtime_wall_us, stopped);
    evb_timer_stop(&lease->timer);
    ck_assert_int_eq(lease->timer.at_ms, 0);
    evb_timer_within(&lease->timer, 60000);
    evb_timer_within(&lease->timer, 70000);
    ck_assert_int_eq(armed(lease), 60000);
    evb_timer_within(&lease->timer, 1500);
    ck_assert_int_eq(armed(lease), 1500);
    evb_timer_within(&lease->timer, 1500);
    ck_assert_int_eq(armed(lease), 1500);
    evb_timer_within(&lease->timer, -5);
    ck_assert_int_eq(armed(lease), 0);
    int count = keeper_count(keeper, KEEPER_LEASE);
    evb_clock_set(simtime_wall_us, clock_ahead);
    await_asked(count + 1); /* it fires */
}
END_TEST

static const struct {
    int64_t left_us, ms;
} holders[] = {
    {1000000, 333},                                             /* a third of its time */
    {333000, 333},  {332000, 333}, {331000, 332}, {5000, 6},    /* or when it ends */
    {1, 1},         {0, 1},        {-1000, 333},  {-5000, 333}, /* it has ended */
};

/* A lost link stops the timer, also if it was about to report the end of the lease. */
START_TEST(expired_lease_ends_at_once)
{
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    evb_clock_set(simtime_wall_us, stopped);
    atomic_store(&lease->until_us, stopped() - 5000);
    evb_lease_lost(lease->part);
    ck_assert_int_eq(armed(lease), 0);
    evb_clock_set(simtime_wall_us, clock_ahead);
}
END_TEST

START_TEST(arms_holder)
{
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    lease->told = holders[_i].left_us >= 0;
    evb_clock_set(simtime_wall_us, stopped);
    evb_timer_stop(&lease->timer);
    atomic_store(&lease->until_us, stopped() + holders[_i].left_us);
    evb_lease_arm_holder(lease);
    ck_assert_int_eq(armed(lease), holders[_i].ms);
    evb_clock_set(simtime_wall_us, clock_ahead);
}
END_TEST

/* ---- want of memory ---- */

/* The connection ends, and the lease is renewed on the next one. */
START_TEST(no_memory_to_ask)
{
    hold();
    await_answer(0);
    struct evb_lease *lease = lease_now();
    bool failed = true;
    for (long n = 0; failed; n++) {
        ck_assert_int_lt(n, 20);
        while (lease->asked || !evb_lease_is_ready(lease))
            run_for(base, 1);
        int count = keeper_count(keeper, KEEPER_LEASE);
        evb_timer_stop(&lease->timer);
        failing_at(n, false);
        bool is_under_way = ask(lease, n == 0);
        failed = failing_off();
        ck_assert(failed || is_under_way);
        ck_assert(!lease->leaving);
        await_asked(count + 1);
        await_said(" stay ");
    }
    await_answer(0);
    ck_assert_int_eq(evbus_sub_stat(sub, "leading"), 1);
    expect("gained:self:1} ");
}
END_TEST

/* ---- what evbus.leader, the log, the counters and members are told ---- */

static struct evb_lease *lease; /* which never joins: what is told is all that comes of it */

static int on_data(evbus_sub *one, evbus_event *event, void *user)
{
    (void)one;
    (void)user;
    ck_assert_str_eq(evbus_event_type(event), "evbus.leader");
    tell("%s ", evbus_event_data(event, NULL));
    return 0;
}

static void begin_lease(void)
{
    begin();
    changes = evbus_subscribe(bus, "evbus.leader", NULL, on_data, NULL);
    lease = evb_lease_new(bus, "c");
    ck_assert(changes && lease);
    turn();
    story[0] = '\0';
}

static void end_lease(void)
{
    evb_lease_unref(lease);
    end();
}

static void expect_told(const char *want)
{
    turn();
    expect(want);
}

static const struct {
    const char *change, *name, *node, *told;
    int64_t fence;
} changes_told[] = {
    {"changed", "c", "other",
     "{\"name\":\"c\",\"change\":\"changed\",\"node\":\"other\",\"fence\":7} ", 7},
    {"lost", "c", "", "{\"name\":\"c\",\"change\":\"lost\",\"node\":null,\"fence\":0} ", 0},
    {"gained", "a\"b\\", "x\ny", /* a name is its user's, and a node what Redis says */
     "{\"name\":\"a\\\"b\\\\\",\"change\":\"gained\",\"node\":\"x\\ny\",\"fence\":9007199254740993}"
     " ",
     9007199254740993},
};

START_TEST(of_each_change)
{
    struct evb_lease *named = evb_lease_new(bus, changes_told[_i].name);
    evb_lease_tell(named, changes_told[_i].change, changes_told[_i].node, changes_told[_i].fence);
    expect_told(changes_told[_i].told);
    evb_lease_unref(named);
}
END_TEST

static void on_log(int level, const char *line, void *user)
{
    (void)user;
    const char *text = strstr(line, "leader ");
    if (level == EVBUS_LOG_INFO && text)
        tell("%s; ", text);
}

START_TEST(logged)
{
    evbus_unsubscribe(changes);
    changes = NULL;
    evbus_set_log(bus, EVBUS_LOG_INFO, on_log, NULL);
    evb_lease_tell(lease, "changed", "other", 7);
    evb_lease_tell(lease, "lost", "", 0);
    expect("leader c: changed; other leads, fencing token 7; leader c: lost; nobody leads, fencing "
           "token 0; ");
    evbus_set_log(bus, 0, NULL, NULL);
}
END_TEST

/* Then it is not told: whole, or not at all. */
START_TEST(no_memory_to_tell)
{
    static const char end[] = "\",\"change\":\"changed\",\"node\":\"other\",\"fence\":7} ";
    char name[1000];
    memset(name, 'n', sizeof name - 1);
    name[sizeof name - 1] = '\0';
    struct evb_lease *named = evb_lease_new(bus, name);
    bool failed = true;
    int none = 0;
    for (long n = 0; failed; n++) {
        ck_assert_int_lt(n, 50);
        failing_at(n, false);
        evb_lease_tell(named, "changed", "other", 7);
        turn();
        failed = failing_off();
        ck_assert(failed || story[0]);
        none += !story[0];
        if (story[0])
            ck_assert_str_eq(strchr(story, '\0') - (sizeof end - 1), end);
        story[0] = '\0';
    }
    ck_assert_int_ge(none, 3); /* without the text's beginning, its rest, the event */
    evb_lease_unref(named);
}
END_TEST

/* ---- members ---- */

static void on_turn(struct evb_lease_member *member, enum evb_lease_turn turn)
{
    tell("%d:%d,%d ", member->number, turn, member->leads);
}

/* Leading goes on, as far as they were told, only where the time is up and there is no answer. */
START_TEST(members)
{
    struct evb_lease_member all[] = {{.turn = on_turn, .number = 1, .leads = true},
                                     {.turn = on_turn, .number = 2}};
    char want[20];
    bool leads = _i == EVB_TURN_ENDED;
    for (size_t i = 0; i < EVB_COUNT(all); i++)
        evb_list_push(&lease->members, &all[i].node);
    evb_lease_tell_members(lease, (enum evb_lease_turn)_i);
    snprintf(want, sizeof want, "1:%d,%d 2:%d,0 ", _i, leads, _i);
    expect(want);
    ck_assert(all[0].leads == leads && !all[1].leads);
}
END_TEST

/* ---- gained and lost ---- */

static void expect_counts(int64_t gained, int64_t lost)
{
    ck_assert_int_eq(evbus_stat(bus, "leases_gained"), gained);
    ck_assert_int_eq(evbus_stat(bus, "leases_lost"), lost);
}

static void expect_gained(const char *change, int64_t fence)
{
    char want[200];
    snprintf(want, sizeof want,
             "{\"name\":\"c\",\"change\":\"%s\",\"node\":\"%s\",\"fence\":%lld} ", change,
             evbus_node(bus), (long long)fence);
    expect_told(want);
    ck_assert_str_eq(lease->holder, evbus_node(bus));
    ck_assert_int_eq(lease->holder_fence, fence);
    ck_assert(lease->told);
}

START_TEST(gained_and_lost)
{
    evb_lease_tell_lost(lease, "other", 3, true); /* it had not been gained */
    expect_told("");
    atomic_store(&lease->fence, 5);
    evb_lease_tell_gained(lease, 5);
    expect_gained("gained", 5);
    expect_counts(1, 0);
    evb_lease_tell_gained(lease, 5); /* renewed */
    expect_told("");
    atomic_store(&lease->fence, 8);
    evb_lease_tell_gained(lease, 5); /* the same holder, with another number */
    expect_gained("changed", 8);
    expect_counts(1, 0);
    evb_lease_tell_lost(lease, "other", 9, _i);
    expect_told("{\"name\":\"c\",\"change\":\"lost\",\"node\":\"other\",\"fence\":9} ");
    expect_counts(1, _i); /* one that left by itself is not counted */
    evb_lease_tell_lost(lease, "other", 9, true);
    expect_told("");
    expect_counts(1, _i);
    evb_lease_tell_gained(lease, 8);
    expect_gained("gained", 8);
    expect_counts(2, _i);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("lease");
    TCase *tests = lease_case(suite, "lease");
    tcase_add_test(tests, shared);
    tcase_add_loop_test(tests, leaves, 0, 2);
    tcase_add_test(tests, hears);
    tcase_add_test(tests, link_is_lost);
    tcase_add_test(tests, ends_by_itself);
    tcase_add_test(tests, without_history);
    tcase_add_loop_test(tests, late_listener_is_warned_once_and_gets_no_gained, 0, 2);
    tcase_add_test(tests, no_memory);

    tests = lease_case(suite, "lease ask");
    tcase_add_test(tests, takes_and_renews);
    tcase_add_test(tests, follows);
    tcase_add_test(tests, lets_the_holder_come_first);
    tcase_add_test(tests, notice_of_a_lost_connection_does_not_shorten_the_wait);
    tcase_add_test(tests, no_memory_later);
    tcase_add_loop_test(tests, mode, 0, (int)EVB_COUNT(modes));
    tcase_add_loop_test(tests, place, 0, (int)EVB_COUNT(placed));
    tcase_add_test(tests, places);
    tcase_add_test(tests, one_at_a_time);
    tcase_add_loop_test(tests, nobody_to_ask, 0, 2);
    tcase_add_test(tests, arms);
    tcase_add_loop_test(tests, arms_holder, 0, (int)EVB_COUNT(holders));
    tcase_add_test(tests, expired_lease_ends_at_once);
    tcase_add_test(tests, no_memory_to_ask);

    tests = tcase_create("lease tell");
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, begin_lease, end_lease);
    tcase_add_loop_test(tests, of_each_change, 0, (int)EVB_COUNT(changes_told));
    tcase_add_test(tests, logged);
    tcase_add_test(tests, no_memory_to_tell);
    tcase_add_loop_test(tests, members, EVB_TURN_GAINING, EVB_TURN_REFUSED + 1);
    tcase_add_loop_test(tests, gained_and_lost, 0, 2);
    suite_add_tcase(suite, tests);
    return run(suite);
}
