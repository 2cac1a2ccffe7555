/* test_group.c - a bus's groups against a script: what is asked of Redis, what becomes of each
 * answer, and of a lack of memory anywhere on the way; their members; what Redis holds for them. */
#include "base/err.h"
#include "features/group/group_hand.h"
#include "local/queue.h"
#include "fixtures/group.h"
#include "harness/until.h"
#include <pthread.h>

/* ---- what is asked of Redis, what becomes of each answer ---- */

/* Otherwise a slow Redis gets heartbeats faster than it answers, and results queue behind them. */
START_TEST(heartbeat_waits_for_the_previous_one)
{
    int ok = 0;
    evbus_sub *sub = join(&ok);
    struct evb_group *group = stands();
    int before = members;
    for (int i = 0; i < 3; i++) {
        group->all->beat_at_ms = 0;
        evb_group_on_timer(group->all);
    }
    await_answers(group);
    ck_assert_int_eq(members, before + 1);
    group->all->beat_at_ms = 0;
    evb_group_on_timer(group->all);
    await_answers(group);
    ck_assert_int_eq(members, before + 2);
    evbus_unsubscribe(sub);
}
END_TEST

static const struct {
    const char *answer;
    int error;
    const char *why;
} refusals[] = {
    {"-NOPERM no\r\n", EVBUS_EDENIED, "NOPERM no (~evbus:group:{0}*"},
    {"-WRONGTYPE x\r\n", EVBUS_EREMOTE, "WRONGTYPE x"},
    {"+OK\r\n", EVBUS_EREMOTE, "malformed reply of the script"},
};

START_TEST(refused)
{
    int ok = 0;
    answer_script(MEMBER, refusals[_i].answer, 0);
    evbus_sub *sub = join(&ok);
    expect_refused(sub, refusals[_i].error, refusals[_i].why);
    evbus_unsubscribe(sub);
}
END_TEST

static void on_closed(int result, void *user)
{
    *(int *)user = result == 0 ? 1 : -1;
}

static bool is_closed(void *closed)
{
    return *(int *)closed != 0;
}

static char *refuse_all(char **word, int count, void *user)
{
    (void)word;
    (void)count;
    (void)user;
    return strdup("-NOPERM no\r\n");
}

/* What was not begun is given back; one who may not say so does not wait for ever. */
START_TEST(closes)
{
    int closed = 0;
    char back[] = "tell:1-1:left ";
    scripted_answer(server, "XREADGROUP", ENTRY("1-1", GOOD), 1);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "job", "group=g", 0);
    await_reads(2);
    if (_i)
        scripted_eval(server, refuse_all, NULL);
    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, &closed), 0);
    ck_assert(run_until(base, is_closed, &closed, 20000));
    ck_assert_int_eq(closed, 1);
    ck_assert_int_eq(strstr(called, back) != NULL, _i == 0);
    evbus_event *none;
    ck_assert_int_eq(evbus_queue_next(queue, 0, &none, NULL), EVBUS_ECLOSED);
    evbus_queue_free(queue);
    evbus_unsubscribe(sub);
}
END_TEST

static bool has_rung(void *times)
{
    return rings >= *(int *)times;
}

static const struct {
    const char *ring, *pending;
} last_ones[] = {
    {"$3\r\n1-1\r\n", "*0\r\n"}, /* the command that waits is answered, and brings one */
    {"-OOM no\r\n", "*1\r\n*4\r\n$3\r\n1-1\r\n$1\r\nc\r\n:0\r\n:1\r\n"},
};

/* What Redis gives out in the last moment goes back, too, and the consumer goes after that. */
START_TEST(closes_while_it_reads)
{
    int closed = 0, once = 1;
    join_queue(NULL, "group=g");
    answer_script(RING, last_ones[_i].ring, 0);
    scripted_answer(server, "XPENDING", last_ones[_i].pending, 1);
    ck_assert_int_eq(evbus_close_async(bus, -1, on_closed, &closed), 0);
    ck_assert(run_until(base, has_rung, &once, suite_patience(20000)));
    if (_i == 0) {
        run_for(base, 5);
        ck_assert_int_eq(closed, 0);
        evb_group_part_of(bus->partition)->groups->link.state = EVB_BLOCKING_IDLE;
        evb_group_link_hooks.answer(reply_of(ENTRY("1-1", GOOD)),
                                    evb_group_part_of(bus->partition)->groups);
    }
    ck_assert(run_until(base, is_closed, &closed, suite_patience(20000)));
    ck_assert_str_eq(called, "tell:1-1:left takeover:::me: ");
    evbus_queue_free(own_queue);
    evbus_unsubscribe(mine);
    if (reader)
        redisReaderFree(reader);
    evb_gate_fini(&gate);
}
END_TEST

/* Whatever allocation fails: nothing crashes, nothing leaks, and in the end it is handled. */
START_TEST(no_memory)
{
    int ok = 0;
    for (long n = 0;; n++) {
        char settled[] = "tell:1-1 ";
        called[0] = story[0] = '\0';
        scripted_answer(server, "XREADGROUP", ENTRY("1-1", GOOD), 1);
        failing_at(n, false);
        evbus_sub *sub = evbus_subscribe(bus, "job", "group=g", handle, &ok);
        run_for(base, 3);
        bool failed = failing_off();
        if (!failed)
            await_call(settled);
        if (sub)
            evbus_unsubscribe(sub);
        evbus_free(bus);
        turn();
        if (!failed)
            break;
        bus = open_on(1, "history.enabled", "no", "log.level", "none", NULL);
        await_mode(EVBUS_MODE_HYBRID);
    }
    bus = NULL;
}
END_TEST

/* ---- members: what may be one ---- */

static const struct {
    const char *type, *options, *why;
    int code;
} not_members[] = {
    {"job", "group=a/b", "group=a/b: a name may contain only letters, digits and . _ -",
     EVBUS_EINVAL},
    {"job", "group=a:b", "group=a:b: a name may contain only letters, digits and . _ -",
     EVBUS_EINVAL},
    {"job", "group=\303\244", "a name may contain only letters, digits and . _ -", EVBUS_EINVAL},
    {"job.*", "group=g", "job.*: its events come from the history", EVBUS_ENOTSUP},
    {">", "group=g", "its events come from the history", EVBUS_ENOTSUP},
    {"evbus.gap", "group=g", "group: evbus.gap never leaves this process", EVBUS_EINVAL},
};

START_TEST(may_not_be_one)
{
    const char *type = not_members[_i].type, *options = not_members[_i].options;
    ck_assert_ptr_null(evbus_subscribe(bus, type, options, on_event, NULL));
    ck_assert_int_eq(evbus_last_code(), not_members[_i].code);
    ck_assert_msg(strstr(evbus_last_error(), not_members[_i].why), "%s", evbus_last_error());
}
END_TEST

/* Its dead letters' type has to be one, too. */
START_TEST(how_long_a_type)
{
    char type[EVB_TYPE_MAX + 1];
    size_t most = EVB_TYPE_MAX - strlen(EVB_DEAD_SUFFIX);
    memset(type, 'x', sizeof type);
    type[most + 1] = '\0';
    ck_assert_ptr_null(evbus_subscribe(bus, type, "group=g", on_event, NULL));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), ".dead have 255 bytes at most"), "%s",
                  evbus_last_error());
    type[most] = '\0';
    mine = evbus_subscribe(bus, type, "group=g", on_event, NULL);
    ck_assert_msg(mine != NULL, "%s", evbus_last_error());
}
END_TEST

/* The n-th allocation fails: nothing is changed. */
START_TEST(no_memory_to_join)
{
    evbus_sub *sub = evb_sub_new();
    ck_assert_int_eq(evb_sub_make_extra(sub), 0);
    sub->keeper = bus;
    long before = failing_live();
    sub->fn = on_event;
    failing_at(_i, false);
    struct evb_sub_options options = {.group = "g", .retries = 3, .size = 64};
    ck_assert_int_eq(evb_feature_group.attach(sub, &options, "job"), EVBUS_ENOMEM);
    ck_assert(failing_off());
    ck_assert_ptr_null(evb_member_of(sub));
    ck_assert(sub->fn == on_event);
    ck_assert(!sub->guarded);
    ck_assert_int_eq(failing_live(), before);
    evb_sub_unref(sub);
}
END_TEST

/* ---- members: what a handler's answers mean ---- */

static struct evb_node hand;
static evbus_event *event;

static int call(evbus_sub *sub, evbus_event *of, void *user)
{
    (void)sub;
    (void)of;
    tell("called ");
    return *(int *)user;
}

static void answered(struct evb_hold *hold)
{
    if (hold->answer == EVB_ANSWER_FAILED)
        tell("%s:%lld ", hold->event ? "failed" : "dropped", (long long)hold->delay_ms);
    else
        tell("%s ", hold->answer == EVB_ANSWER_HANDLED ? "handled" : "not-called");
    evb_list_remove(&hold->node);
    evb_hold_unref(hold);
}

static struct evb_hold *give(void)
{
    event = evbus_event_new("job");
    struct evb_hold *hold =
        evb_hold_new(bus, event, &(struct evb_group_hand){"1-1", 1, 0, "", ""}, 1, answered);
    ck_assert_ptr_nonnull(hold);
    evb_list_init(&hand);
    evb_list_push(&hand, &hold->node);
    return hold;
}

static const struct {
    const char *options;
    int before, answer, result;
    const char *story, *later; /* when nobody holds the event any more */
} answers_of[] = {
    {"group=g", 0, 0, EVB_CALL_JOB, "called handled ", ""},
    {"group=g", 0, 7, 7, "called failed:-1 ", ""},
    {"group=g", 0, -7, -7, "called failed:-1 ", ""},
    {"group=g", 0, EVB_CALL_NONE, EVB_CALL_FAILED, "called failed:-1 ", ""},
    {"group=g", 0, EVBUS_LATER, EVB_CALL_JOB, "called ", "dropped:-1 "},
    {"group=g limit=2", 1, 0, EVB_CALL_JOB, "called handled ", ""},
    {"group=g limit=2", 1, EVB_CALL_NONE, EVB_CALL_FAILED, "called failed:-1 ", ""},
    {"group=g limit=2", 1, EVBUS_LATER, EVB_CALL_JOB, "called ", "dropped:-1 "},
    {"group=g limit=2", 2, 0, EVB_CALL_NONE, "not-called ", ""}, /* another member's */
};

START_TEST(what_its_answer_means)
{
    int rc = 0;
    join_handler(answers_of[_i].options, call, &rc);
    for (int i = 0; i < answers_of[_i].before; i++) {
        give();
        mine->fn(mine, event, mine->user);
        evbus_event_unref(event);
        go_round();
    }
    story[0] = '\0';
    rc = answers_of[_i].answer;
    give();
    ck_assert_int_eq(mine->fn(mine, event, mine->user), answers_of[_i].result);
    go_round();
    expect(answers_of[_i].story);
    evbus_event_unref(event);
    go_round();
    expect(answers_of[_i].later);
}
END_TEST

/* What was taken back meanwhile is somebody else's. */
START_TEST(too_late)
{
    int rc = 0;
    join_handler("group=g", call, &rc);
    struct evb_hold *hold = give();
    ck_assert(evb_hold_take_back(hold, false));
    ck_assert_int_eq(mine->fn(mine, event, mine->user), EVB_CALL_NONE);
    evb_list_remove(&hold->node);
    evb_hold_unref(hold);
    evbus_event_unref(event);
    go_round();
    expect("");
}
END_TEST

START_TEST(of_no_group)
{
    int rc = 0;
    join_handler("group=g", call, &rc);
    event = evbus_event_new("job");
    ck_assert_int_eq(mine->fn(mine, event, mine->user), EVB_CALL_NONE);
    evbus_event_unref(event);
    expect("");
}
END_TEST

/* ---- members: who waits ---- */

START_TEST(is_over)
{
    int rc = 0;
    evb_group_enter(join_handler("group=g", call, &rc), _i, 0, NULL);
    evb_sub_end(mine);
    ck_assert_int_eq(evb_feature_group.wait(mine, -1), EVBUS_ECLOSED);
    ck_assert_str_eq(evbus_last_error(), "the subscription has ended");
}
END_TEST

static atomic_int waiting;

static void *wait_long(void *result)
{
    atomic_fetch_add(&waiting, 1);
    *(int *)result = evb_feature_group.wait(mine, -1);
    return NULL;
}

static void stand(struct evb_group *group)
{
    evb_group_enter(group, EVB_GROUP_STANDS, 0, NULL);
}

static void refuse(struct evb_group *group)
{
    evb_group_enter(group, EVB_GROUP_ASKED, 0, NULL);
    evb_group_enter(group, EVB_GROUP_REFUSED, EVBUS_EDENIED, "x");
}

static void finish(struct evb_group *group)
{
    (void)group;
    evb_sub_end(mine);
}

static const struct {
    void (*does)(struct evb_group *group);
    int result;
} wakes[] = {{stand, 0}, {refuse, EVBUS_EDENIED}, {finish, EVBUS_ECLOSED}};

/* However many wait. */
START_TEST(wakes_who_waits)
{
    enum { WAITERS = 4 };
    int rc = 0, result[WAITERS];
    pthread_t thread[WAITERS];
    struct evb_group *group = join_handler("group=g", call, &rc);
    evb_group_enter(group, EVB_GROUP_OPEN, 0, NULL);
    for (int i = 0; i < WAITERS; i++)
        ck_assert_int_eq(pthread_create(&thread[i], NULL, wait_long, &result[i]), 0);
    ck_assert(until_count(&waiting, WAITERS, 20000));
    wakes[_i].does(group);
    for (int i = 0; i < WAITERS; i++) {
        pthread_join(thread[i], NULL);
        ck_assert_int_eq(result[i], wakes[_i].result);
    }
}
END_TEST

/* ---- what Redis holds for this bus: it is renewed, and what never came here goes back ---- */

START_TEST(refused_to_look)
{
    int ok = 0;
    scripted_answer(server, "XPENDING", "-NOPERM no\r\n", 0);
    evbus_sub *sub = join(&ok);
    expect_refused(sub, EVBUS_EDENIED, "XPENDING is refused: NOPERM no");
    evbus_unsubscribe(sub);
}
END_TEST

#define IDLE(id, ms) "*4\r\n$3\r\n" id "\r\n$1\r\nc\r\n:" ms "\r\n:1\r\n"
#define ROW(id)      IDLE(id, "20000")

/* ---- renewing ---- */

static const struct {
    int entries, commands;
} batches[] = {{1, 1}, {255, 1}, {256, 1}, {257, 2}, {512, 2}, {513, 3}};

START_TEST(renews_in_batches)
{
    char entry[EVB_ENTRY_ID];
    struct evb_group *group = join_queue(NULL, "group=g");
    for (int i = 1; i <= batches[_i].entries; i++) {
        snprintf(entry, sizeof entry, "%d-1", i);
        put_hold(&group->hand, entry);
    }
    scripted_deafen(server, SCRIPTED_PUBLISHER, true); /* commands are longer than it reads */
    evb_group_renew_all(group);
    ck_assert_int_eq(group->asks, batches[_i].commands);
}
END_TEST

START_TEST(nobody_to_ask)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    put_hold(&group->hand, "1-1");
    cut();
    evb_group_renew_all(group);
    evb_scan_start(group, 0);
    ck_assert_int_eq(group->asks, 0);
    ck_assert_int_eq(group->scan.state, EVB_SCAN_DUE);
    ck_assert_int_eq(scripted_count(server, "XCLAIM"), 0);
}
END_TEST

/* ---- looking ---- */

/* Of those that this bus knows of none goes back a second time, wherever they stand. */
static const struct {
    size_t list;
    const char *called;
} known[] = {
    {offsetof(struct evb_group, hand), "tell:3-1:unstarted "},
    {offsetof(struct evb_group, acks), "tell:1-1:2-1 tell:3-1:unstarted "},
    {offsetof(struct evb_group, backs), "tell:1-1:unstarted:2-1:unstarted:3-1:unstarted "},
    {offsetof(struct evb_group, told_acks), "tell:3-1:unstarted "},
    {offsetof(struct evb_group, told_backs), "tell:3-1:unstarted "},
};

START_TEST(known_ones_stay)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    struct evb_node *list = (struct evb_node *)(void *)((char *)group + known[_i].list);
    put_hold(list, "1-1");
    put_hold(list, "2-1");
    scripted_answer(server, "XPENDING", "*3\r\n" ROW("2-1") ROW("3-1") ROW("1-1"), 1);
    evb_scan_start(group, 20000);
    ck_assert_int_eq(group->scan.state, EVB_SCAN_REPEATING);
    await_answers(group);
    ck_assert_int_eq(group->scan.state, EVB_SCAN_DONE);
    ck_assert_str_eq(called, known[_i].called);
}
END_TEST

/* What was given out since the command that waits was asked is in its answer, which may come later
 * than this one, on its own connection. */
START_TEST(on_its_way)
{
    struct evb_group *group = join_queue(NULL, "group=g ack=call");
    int64_t now_ms = stop_clock();
    group->all->link.asked_ms = now_ms - 1000;
    scripted_answer(server, "XPENDING",
                    "*3\r\n" IDLE("1-1", "0") IDLE("2-1", "1000") IDLE("3-1", "1002"), 1);
    evb_scan_start(group, 0);
    await_answers(group);
    ck_assert(evb_scan_allows_reading(group));
    ck_assert_str_eq(called, "tell:3-1:unstarted ");
    take(ONE("1-1", GOOD));
    pull();
    answer(evbus_event_ack);
    await_answers(group);
    ck_assert_str_eq(called, "tell:3-1:unstarted tell:1-1 ");
    group->read.asked = 0;
    scripted_answer(server, "XPENDING", "*1\r\n" IDLE("2-1", "1000"), 1);
    evb_scan_start(group, 0);
    await_answers(group);
    ck_assert_str_eq(called, "tell:3-1:unstarted tell:1-1 tell:2-1:unstarted ");
}
END_TEST

static const char *const no_rows[] = {":1\r\n", "*0\r\n", "*1\r\n:5\r\n", "*1\r\n*-1\r\n",
                                      "$1\r\nx\r\n"};

START_TEST(rows_that_are_none)
{
    char bytes[200], back[] = "tell:4-1:inherited ";
    snprintf(bytes, sizeof bytes, "*2\r\n%s%s", no_rows[_i], ROW("4-1"));
    scripted_answer(server, "XPENDING", bytes, 1);
    struct evb_group *group = join_queue(NULL, "group=g");
    await_call(back);
    ck_assert(group->scan.state == EVB_SCAN_DONE && group->scan.back == EVB_BACK_UNBEGUN);
    ck_assert_int_eq(strncmp(called, back, strlen(back)), 0);
}
END_TEST

/* Nothing is read before it is known what was lost. */
START_TEST(no_answer_of_that_kind)
{
    int ok = 0;
    scripted_answer(server, "XPENDING", "+OK\r\n", 0);
    evbus_sub *sub = join(&ok);
    expect_refused(sub, EVBUS_EREMOTE, "XPENDING is refused: ?");
    ck_assert_int_eq(the_group()->scan.state, EVB_SCAN_DUE);
    ck_assert_int_eq(scripted_count(server, "XREADGROUP"), 0);
    evbus_unsubscribe(sub);
}
END_TEST

static bool is_looking(void *unused)
{
    (void)unused;
    return evb_group_part_of(bus->partition)->groups && the_group()->scan.state == EVB_SCAN_RUNNING;
}

/* It looks again with the next connection. */
START_TEST(answer_is_lost)
{
    int ok = 0;
    scripted_answer(server, "XPENDING", "", 0);
    evbus_sub *sub = join(&ok);
    ck_assert(run_until(base, is_looking, NULL, suite_patience(20000)));
    cut();
    ck_assert(the_group()->scan.state == EVB_SCAN_DUE &&
              the_group()->scan.back == EVB_BACK_INHERITED);
    ck_assert_int_eq(the_group()->asks, 0);
    scripted_answer(server, "XPENDING", "*0\r\n", 0);
    scripted_listen(server, true);
    await_reads(1);
    ck_assert(evb_scan_allows_reading(the_group()));
    evbus_unsubscribe(sub);
}
END_TEST

/* What there is no memory for stays pending in Redis; the others go back. */
START_TEST(no_memory_to_give_back)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    struct evb_node *asked = &bus->partition->redis.asks.list;
    scripted_answer(server, "XPENDING", "", 1);
    evb_scan_start(group, 0);
    ck_assert(!evb_list_empty(asked));
    const struct evb_reply *rows = reply_of("*2\r\n" ROW("1-1") ROW("2-1"));
    failing_at(0, false);
    evb_asks_answer(&bus->partition->redis.asks, rows);
    ck_assert(failing_off());
    ck_assert(evb_scan_allows_reading(group));
    await_answers(group);
    ck_assert_str_eq(called, "tell:2-1:unstarted ");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("group");
    TCase *all = tcase_create("group");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, teardown);
    tcase_add_test(all, heartbeat_waits_for_the_previous_one);
    tcase_add_loop_test(all, refused, 0, (int)EVB_COUNT(refusals));
    tcase_add_loop_test(all, closes, 0, 2);
    tcase_add_loop_test(all, closes_while_it_reads, 0, (int)EVB_COUNT(last_ones));
    tcase_add_test(all, no_memory);
    suite_add_tcase(suite, all);

    all = tcase_create("member");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, teardown_group);
    tcase_add_loop_test(all, may_not_be_one, 0, (int)EVB_COUNT(not_members));
    tcase_add_test(all, how_long_a_type);
    tcase_add_loop_test(all, no_memory_to_join, 0, 2);
    tcase_add_loop_test(all, what_its_answer_means, 0, (int)EVB_COUNT(answers_of));
    tcase_add_test(all, too_late);
    tcase_add_test(all, of_no_group);
    tcase_add_loop_test(all, is_over, 0, EVB_GROUP_REFUSED + 1);
    tcase_add_loop_test(all, wakes_who_waits, 0, (int)EVB_COUNT(wakes));
    suite_add_tcase(suite, all);

    all = tcase_create("own");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, teardown_group);
    tcase_add_test(all, refused_to_look);
    tcase_add_loop_test(all, renews_in_batches, 0, (int)EVB_COUNT(batches));
    tcase_add_test(all, nobody_to_ask);
    tcase_add_loop_test(all, known_ones_stay, 0, (int)EVB_COUNT(known));
    tcase_add_test(all, on_its_way);
    tcase_add_loop_test(all, rows_that_are_none, 0, (int)EVB_COUNT(no_rows));
    tcase_add_test(all, no_answer_of_that_kind);
    tcase_add_test(all, answer_is_lost);
    tcase_add_test(all, no_memory_to_give_back);
    suite_add_tcase(suite, all);
    return run(suite);
}
