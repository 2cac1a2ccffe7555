/* test_group_hand.c - what becomes of each entry that a member is given, and of each answer; what
 * Redis is told of them; dead letters. */
#include "features/group/group_hand.h"
#include "features/group/group_dead_letter.h"
#include "fixtures/group.h"
#include "local/queue.h"

/* ---- what it is given ---- */

static const struct {
    const char *entry;
    int answer;
    const char *call, *story;
} given[] = {
    {ENTRY("1-1", "3\r\n{\"x"), 0, "tell:1-1 ", ""}, /* no event: never to be had */
    {"*1\r\n*2\r\n$34\r\n" KEY "\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*-1\r\n", 0, "tell:1-1 ", ""},
    {"*1\r\n*2\r\n$34\r\n" KEY
     "\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*4\r\n$1\r\ne\r\n$7\r\n{\"x\":1}\r\n$1\r\na\r\n$1\r\n1\r\n",
     0, "tell:1-1 ", "{\"x\":1}:2 "},
};

START_TEST(what_is_told)
{
    int answer = given[_i].answer;
    char call[40];
    snprintf(call, sizeof call, "%s", given[_i].call);
    scripted_answer(server, "XREADGROUP", given[_i].entry, 1);
    evbus_sub *sub = join(&answer);
    await_call(call);
    ck_assert_str_eq(story, given[_i].story);
    evbus_unsubscribe(sub);
}
END_TEST

static const char *const nothing[] = {":1\r\n", "*0\r\n", "*2\r\n:1\r\n*0\r\n", "*-1\r\n"};

/* Without an id there is nothing to settle. */
START_TEST(no_entry)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    take(nothing[_i]);
    ck_assert(evb_group_is_empty(group));
}
END_TEST

static const struct {
    const char *options;
    int64_t in_hand, done, room;
    bool full, ended;
} rooms[] = {
    {"group=g size=10", 0, 0, 10, false, false},
    {"group=g size=10", 3, 0, 7, false, false},
    {"group=g size=10", 10, 0, 0, false, false},
    {"group=g size=10", 11, 0, 0, false, false},
    {"group=g size=10", 0, 0, 0, true, false},
    {"group=g size=10", 0, 0, 0, false, true},
    {"group=g size=10 limit=5", 0, 0, 5, false, false},
    {"group=g size=10 limit=5", 2, 1, 2, false, false},
    {"group=g size=10 limit=5", 2, 3, 0, false, false},
    {"group=g size=10 limit=5", 3, 3, 0, false, false},
    {"group=g size=10 limit=12", 0, 5, 7, false, false},
    {"group=g size=10 limit=50", 3, 3, 7, false, false},
};

START_TEST(room)
{
    struct evb_group *group = join_handler(rooms[_i].options, on_event, NULL);
    member()->in_hand = rooms[_i].in_hand;
    member()->full = rooms[_i].full;
    if (mine->limit)
        atomic_store(&mine->limit->done, rooms[_i].done);
    if (rooms[_i].ended)
        evb_sub_end(mine);
    ck_assert_int_eq(evb_group_room(group), rooms[_i].room);
    evbus_sub *other = evbus_subscribe(bus, "job", "group=g size=20", on_event, NULL);
    go_round();
    ck_assert_int_eq(evb_group_room(group), rooms[_i].room + 20);
    evbus_unsubscribe(other);
}
END_TEST

/* The queue of a member may hold others' events, too. */
START_TEST(no_room_after_all)
{
    char back[] = "tell:2-1:unstarted ";
    struct evb_group *group = join_queue("size=10", "group=g");
    take(ONE("1-1", GOOD));
    own_queue->fifo.max_bytes = own_queue->fifo.bytes + 1;
    take(ONE("2-1", GOOD));
    ck_assert(member()->full);
    ck_assert_int_eq(member()->in_hand, 1);
    ck_assert_int_eq(evbus_stat(bus, "group_deliveries"), 1);
    await_call(back);
    pull(); /* then there is some */
    go_round();
    ck_assert(!member()->full);
    ck_assert_int_gt(evb_group_room(group), 0);
    evbus_event_unref(pulled);
}
END_TEST

enum { NO_EVENT = 4 };

static const struct {
    const char *entry;
    bool full;
    int64_t bytes;
    const char *call;
} scarce[] = {
    {ONE("1-1", GOOD), false, 1000, "tell:1-1 "},
    {ONE("1-1", GOOD), true, 1000, "tell:1-1:unstarted "},
    {ONE("1-1", GOOD), false, 1, "letter:1-1 "},
    {TRIED("1-1", GOOD, "9"), false, 1000, "letter:1-1 "},
    [NO_EVENT] = {ONE("1-1", "3\r\n{\"x"), false, 1000, "tell:1-1 "},
};

/* Whatever allocation fails, it is given, goes back, or stays pending in Redis. */
START_TEST(no_memory_to_take)
{
    char call[40];
    struct evb_group *group = join_queue(NULL, "group=g ack=call");
    bool failed = true;
    snprintf(call, sizeof call, "%s", scarce[_i].call);
    own_queue->fifo.max_bytes = scarce[_i].bytes;
    for (long n = 0; failed; n++) {
        const struct evb_reply *entry = reply_of(scarce[_i].entry);
        called[0] = '\0';
        member()->full = scarce[_i].full;
        group->scan.missed = false;
        failing_at(n, false);
        evb_group_take(group, entry);
        failed = failing_off();
        bool got = evbus_queue_next(own_queue, 0, &pulled, NULL) == 1;
        bool is_left = !got && evb_group_is_empty(group);
        ck_assert_msg(!is_left || group->scan.missed, "%ld: nobody looks for it", n);
        if (got)
            answer(evbus_event_ack);
        await_answers(group);
        ck_assert_msg(got || _i == NO_EVENT || strcmp(called, "tell:1-1 ") != 0, "%ld: lost", n);
        ck_assert_int_eq(member()->in_hand, 0);
    }
    await_call(call);
    ck_assert_str_eq(called, call);
}
END_TEST

/* ---- what goes back ---- */

START_TEST(returns)
{
    char call[] = "tell:2-1:inherited ";
    struct evb_group *group = join_queue(NULL, "group=g");
    const struct evb_group_hand one = {"1-1", 1, 0, "", ""}, two = {"2-1", 1, 0, "", ""};
    failing_at(0, false);
    evb_group_return(group, &one, EVB_BACK_INHERITED);
    ck_assert(failing_off());
    ck_assert(evb_group_is_empty(group));
    evb_group_return(group, &two, EVB_BACK_INHERITED);
    await_call(call);
    ck_assert_str_eq(called, call);
}
END_TEST

/* ---- answers ---- */

static const struct {
    int64_t setting_ms;
    const char *entry;
    int said_ms;
    int64_t delay_ms; /* 0: at once */
} delays[] = {
    {0, ONE("1-1", GOOD), -1, 0},
    {1000, ONE("1-1", GOOD), 0, 0},
    {1000, ONE("1-1", GOOD), -1, 1000},
    {1000, TRIED("1-1", GOOD, "1"), -1, 2000},
    {1000, TRIED("1-1", GOOD, "3"), -1, 8000},
    {1000, TRIED("1-1", GOOD, "3"), 70, 70},
    {0, ONE("1-1", GOOD), 70, 70},
    {1000000, TRIED("1-1", GOOD, "1"), -1, 2000000},
    {1000000, TRIED("1-1", GOOD, "2"), -1, 3600000},
    {1000000, TRIED("1-1", GOOD, "9"), -1, 3600000},
    {86400000, ONE("1-1", GOOD), -1, 3600000},
    {1, "*2\r\n$3\r\n1-1\r\n*4\r\n$1\r\ne\r\n$" GOOD "\r\n$1\r\na\r\n$2\r\n99\r\n", -1, 3600000},
};

START_TEST(fails_for_a_while)
{
    char back[40] = "tell:1-1:failed ";
    struct evb_group *group = join_queue(NULL, "group=g retries=100 ack=call");
    group->all->delay_ms = delays[_i].setting_ms;
    stop_clock();
    take(delays[_i].entry);
    pull();
    ck_assert_int_eq(evbus_event_nack(pulled, delays[_i].said_ms), 0);
    evbus_event_unref(pulled);
    go_round();
    ck_assert(evb_list_empty(&group->hand));
    if (delays[_i].delay_ms)
        snprintf(back, sizeof back, "tell:1-1:retry+%lld ", (long long)delays[_i].delay_ms);
    await_call(back);
    ck_assert_int_eq(member()->in_hand, 0);
}
END_TEST

/* Who has it lets it go without a word: pulled, that is a try, and there is nothing to bury. */
START_TEST(let_go)
{
    char back[] = "tell:1-1:failed ", idle[] = "tell:1-1:left ";
    struct evb_group *group = join_queue(NULL, "group=g retries=0 ack=call");
    group->all->delay_ms = 1000;
    take(ONE("1-1", GOOD));
    if (_i) {
        pull();
        evbus_event_unref(pulled);
    } else {
        evbus_queue_free(own_queue);
        own_queue = NULL;
    }
    go_round();
    ck_assert(evb_list_empty(&group->hand));
    await_call(_i ? back : idle);
    ck_assert_str_eq(called, _i ? back : idle);
}
END_TEST

/* ---- which entries end as dead letters, and what becomes of them until Redis has those ---- */

static const struct {
    const char *queue, *options, *entry;
    bool nacked;
    const char *reason, *attempts;
} deaths[] = {
    {"", "group=g retries=0 ack=call", ONE("1-1", GOOD), true, "its handler failed", "1"},
    {"", "group=g retries=1 ack=call", TRIED("1-1", GOOD, "1"), true, "its handler failed", "2"},
    {"", "group=g retries=1", TRIED("1-1", GOOD, "2"), false,
     "all attempts are used up, and none was acknowledged", "2"},
    {"bytes=1", "group=g", ONE("1-1", GOOD), false, "the subscription has bytes=1", "0"},
    {NULL, "group=g bytes=1", TRIED("1-1", GOOD, "1"), false, "the subscription has bytes=1", "1"},
    {NULL, "group=g bytes=1 deliver=workers", ONE("1-1", GOOD), false,
     "the subscription has bytes=1", "0"},
};

static struct evb_group *die(int i)
{
    struct evb_group *group = deaths[i].queue ? join_queue(deaths[i].queue, deaths[i].options)
                                              : join_handler(deaths[i].options, on_event, NULL);
    take(deaths[i].entry);
    if (deaths[i].nacked) {
        pull();
        answer(nack);
    }
    ck_assert_int_eq(member()->in_hand, 0);
    return group;
}

static bool has_died(void *unused)
{
    (void)unused;
    return evbus_stat(bus, "group_dead") == 1;
}

/* It settles the entry, which stays in hand until then. */
START_TEST(dies)
{
    char want[100];
    struct evb_group *group = die(_i);
    live += mine->lanes != NULL; /* a thread's record stays */
    ck_assert_ptr_null(first_in(&group->hand)->member);
    go_round();
    ck_assert(run_until(base, has_died, NULL, suite_patience(20000)));
    ck_assert(evb_group_is_empty(group));
    ck_assert_str_eq(called, "letter:1-1 ");
    ck_assert_msg(strstr(letter, deaths[_i].reason), "%s", letter);
    snprintf(want, sizeof want, "\"dead.attempts\":\"%s\"", deaths[_i].attempts);
    ck_assert_msg(strstr(letter, want), "%s", letter);
    expect("");
}
END_TEST

static const struct {
    int death;
    char back[40];
} tries[] = {{0, "tell:1-1:retry+5000 "},
             {1, "tell:1-1:retry+5000 "},
             {2, "tell:1-1:postponed+5000 "},
             {3, "tell:1-1:postponed+5000 "},
             {4, "tell:1-1:postponed+5000 "}};

/* Redis refuses the dead letter: the job is retried later, and only a failure counts. */
START_TEST(no_letter_is_no_try)
{
    answer_script(LETTER, "-NOPERM no\r\n", 1);
    stop_clock();
    die(tries[_i].death);
    char back[40];
    snprintf(back, sizeof back, "%s", tries[_i].back);
    await_call(back);
    ck_assert_int_eq(evbus_stat(bus, "group_dead"), 0);
}
END_TEST

/* The bus ends while a letter is under way: the entry is somebody else's. */
START_TEST(no_answer_to_a_letter)
{
    char sent[] = "letter:1-1 ";
    answer_script(LETTER, "", 1);
    struct evb_group *group = die(2);
    await_call(sent);
    evb_group_give_back(group, true);
    ck_assert_int_eq(length_of(&group->hand), 1);
    ck_assert(evb_list_empty(&group->backs));
    if (_i)
        evb_group_drop_all(group);
}
END_TEST

static bool is_answered(void *unused)
{
    (void)unused;
    return *called && bus->partition->redis.asks.count == 0;
}

/* The answer comes when nobody waits for it any more. */
START_TEST(answer_to_nobody)
{
    struct evb_group *group = die(2);
    go_round();
    evb_group_drop_all(group);
    ck_assert(run_until(base, is_answered, NULL, suite_patience(20000)));
    ck_assert_str_eq(called, "letter:1-1 ");
    ck_assert_int_eq(evbus_stat(bus, "group_dead"), 0);
}
END_TEST

/* ---- what Redis is told: in which commands, and what if it does not take it now ---- */

static const struct kind { /* of what is to be told */
    size_t list, told;
    const char *call;
} kinds[] = {
    {offsetof(struct evb_group, acks), offsetof(struct evb_group, told_acks), "tell:1-1:2-1 "},
    {offsetof(struct evb_group, backs), offsetof(struct evb_group, told_backs),
     "tell:1-1:unstarted:2-1:inherited "},
};

enum { KINDS = 2 };

static struct evb_node *list_at(size_t offset)
{
    return (struct evb_node *)(void *)((char *)the_group() + offset);
}

/* Two that are to be told. */
static void put_two(const struct kind *kind)
{
    put_hold(list_at(kind->list), "1-1");
    put_hold(list_at(kind->list), "2-1")->back = EVB_BACK_INHERITED;
}

static const struct {
    const char *answer;
    bool settled, again;
    int error;
} answers_to[] = {
    {":2\r\n", true, false, 0},
    {":0\r\n", true, false, 0}, /* somebody has taken them over */
    {"-NOSCRIPT No matching script\r\n", false, true, 0},
    {"-BUSY Redis is busy\r\n", false, false, 0},
    {"-NOPERM no\r\n", false, false, EVBUS_EDENIED},
    {"-WRONGTYPE x\r\n", false, false, EVBUS_EREMOTE},
    {"+OK\r\n", false, false, 0},
};

/* What is not settled is told again, in its order: at once where that helps. */
START_TEST(tells)
{
    const struct kind *kind = &kinds[_i % KINDS];
    int i = _i / KINDS;
    struct evb_group *group = join_queue(NULL, "group=g");
    answer_script(TELL, answers_to[i].answer, 1);
    put_two(kind);
    evb_group_send(group);
    ck_assert_int_eq(length_of(list_at(kind->told)), 2);
    await_answers(group);
    ck_assert_int_eq(group->announce.error, answers_to[i].error);
    if (!answers_to[i].settled && !answers_to[i].again) {
        ck_assert_int_eq(length_of(list_at(kind->list)), 2);
        ck_assert_str_eq(called, kind->call);
        evb_group_send(group);
        await_answers(group);
    }
    ck_assert_int_eq(strncmp(called, kind->call, strlen(kind->call)), 0);
    ck_assert_str_eq(called + strlen(kind->call), answers_to[i].settled ? "" : kind->call);
    ck_assert(evb_group_is_empty(group));
    ck_assert_int_eq(evbus_stat(bus, "group_acks"), _i % KINDS ? 0 : 2);
}
END_TEST

static bool is_settled(void *groups)
{
    return ((struct evb_groups *)groups)->phase == EVB_GROUPS_SETTLED;
}

static const struct {
    const char *answer;
    bool again;
} last_answers[] = {{":2\r\n", false}, {"-NOPERM no\r\n", false}, {"-NOSCRIPT x\r\n", true}};

/* Who closes the bus does not wait for a right, but for an answer. */
START_TEST(tells_at_the_end)
{
    const struct kind *kind = &kinds[_i % KINDS];
    int i = _i / KINDS;
    struct evb_group *group = join_queue(NULL, "group=g");
    answer_script(TELL, last_answers[i].answer, 1);
    put_two(kind);
    group->all->link.state = EVB_BLOCKING_IDLE;
    group->presence = EVB_CONSUMER_LEAVING; /* it waits for nothing else */
    group->all->phase = EVB_GROUPS_SETTLING;
    evb_group_send(group);
    evb_group_send_soon(group->all);
    expect("");
    ck_assert(run_until(base, is_settled, group->all, suite_patience(10000)));
    ck_assert(evb_group_is_empty(group));
    ck_assert_str_eq(called + strlen(kind->call), last_answers[i].again ? kind->call : "");
    ck_assert_int_eq(evbus_stat(bus, "group_acks"), kind == kinds && i != 1 ? 2 : 0);
}
END_TEST

static const struct {
    int entries, commands;
} batches[] = {{255, 1}, {256, 1}, {257, 2}, {513, 3}};

START_TEST(tells_in_batches)
{
    char entry[EVB_ENTRY_ID];
    const struct kind *kind = &kinds[_i % KINDS];
    struct evb_group *group = join_queue(NULL, "group=g");
    for (int i = 1; i <= batches[_i / KINDS].entries; i++) {
        snprintf(entry, sizeof entry, "%d-1", i);
        put_hold(list_at(kind->list), entry);
    }
    scripted_deafen(server, SCRIPTED_PUBLISHER, true); /* commands are longer than it reads */
    evb_group_send(group);
    ck_assert_int_eq(group->asks, batches[_i / KINDS].commands);
    ck_assert_int_eq(length_of(list_at(kind->told)), batches[_i / KINDS].entries);
}
END_TEST

/* The answer is lost with the connection: Redis may or may not have done it, and is told again. */
START_TEST(answer_is_lost)
{
    const struct kind *kind = &kinds[_i];
    char call[40];
    snprintf(call, sizeof call, "%s", kind->call);
    struct evb_group *group = join_queue(NULL, "group=g");
    answer_script(TELL, "", 1);
    put_two(kind);
    evb_group_send(group);
    await_call(call);
    cut();
    ck_assert_int_eq(group->asks, 0);
    ck_assert_int_eq(length_of(list_at(kind->list)), 2);
    called[0] = '\0';
    evb_group_send(group); /* nobody is there */
    ck_assert_int_eq(group->asks, 0);
    ck_assert_int_eq(length_of(list_at(kind->list)), 2);
    scripted_listen(server, true);
    await_call(call);
    await_answers(group);
    ck_assert_str_eq(called, call);
    ck_assert(evb_group_is_empty(group));
}
END_TEST

/* Who closes the bus waits no longer then; what may not have been told is kept for what comes. */
START_TEST(answer_is_lost_at_the_end)
{
    const struct kind *kind = &kinds[_i];
    struct evb_group *group = join_queue(NULL, "group=g");
    answer_script(TELL, "", 1);
    put_two(kind);
    group->all->phase = EVB_GROUPS_SETTLING;
    evb_group_send(group);
    cut();
    go_round();
    ck_assert(group->all->phase == EVB_GROUPS_SETTLED);
    ck_assert_int_eq(length_of(list_at(kind->list)), 2);
}
END_TEST

/* The connection is there, but not what comes first on it. */
START_TEST(not_yet)
{
    const struct kind *kind = &kinds[_i];
    struct evb_group *group = join_queue(NULL, "group=g");
    put_two(kind);
    atomic_store(&bus->partition->redis.state, EVB_REDIS_HANDSHAKE);
    evb_group_send(group);
    ck_assert_int_eq(group->asks, 0);
    ck_assert_int_eq(length_of(list_at(kind->list)), 2);
    atomic_store(&bus->partition->redis.state, EVB_REDIS_READY);
}
END_TEST

/* The n-th allocation fails: it stays to be told, and is told on this connection or the next. */
START_TEST(no_memory_to_tell)
{
    const struct kind *kind = &kinds[_i % KINDS];
    char call[40];
    snprintf(call, sizeof call, "%s", kind->call);
    struct evb_group *group = join_queue(NULL, "group=g");
    put_two(kind);
    failing_at(_i / KINDS, false);
    evb_group_send(group);
    ck_assert(failing_off());
    ck_assert_int_eq(group->asks, 0);
    ck_assert_int_eq(length_of(list_at(kind->list)), 2);
    evb_group_send_soon(group->all);
    await_call(call);
    await_answers(group);
    ck_assert(evb_group_is_empty(group));
}
END_TEST

/* The bus ends first. */
START_TEST(nobody_is_left)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    put_two(&kinds[_i]);
    evb_group_send_soon(group->all);
    evbus_free(bus);
    bus = NULL;
    ck_assert_str_eq(called, "");
}
END_TEST

/* ---- what stands in a dead letter, and that failing to make one changes nothing ---- */

static evbus_event *event, *sent;
static const struct evb_dead dead = {.group = "g",
                                     .type = "job",
                                     .reason = "because",
                                     .attempts = 6,
                                     .stream = "stream",
                                     .entry = "1-1"};

static void on_letter(evbus_event *of, int outcome, int error, int64_t receivers, void *user)
{
    (void)receivers;
    ck_assert_ptr_eq(user, &dead);
    sent = evbus_event_ref(of);
    tell("%d:%d ", outcome, error);
}

static void setup_dead(void)
{
    setup();
    scripted_listen(server, false);
    bus = open_on(1, NULL);
    event = evbus_event_new("job");
    ck_assert_int_eq(evbus_event_set_bytes(event, "\0x", 2), 0);
    ck_assert_int_eq(evbus_event_set_version(event, "2.1"), 0);
    ck_assert_int_eq(evbus_event_set_correlation(event, "c"), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "a", "b"), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "dead.reason", "of old"), 0);
    ck_assert_int_eq(evb_event_freeze(event, "0123456789abcdef", "s"), 0);
}

static void teardown_dead(void)
{
    evbus_event_unref(event);
    evbus_event_unref(sent);
    sent = NULL;
    teardown();
}

static void expect_attr(const char *name, const char *value)
{
    const char *is = evbus_event_attr(sent, name);
    ck_assert_msg(is && !strcmp(is, value), "%s: %s", name, is ? is : "none");
}

/* Through Redis alone: nobody gets it here, and it fails with the bus. */
START_TEST(says_why)
{
    size_t length;
    evbus_sub *sub = subscribe(">", NULL, "here:");
    ck_assert_int_eq(evb_dead_send(bus, event, &dead, on_letter, (void *)&dead), 0);
    turn();
    evbus_free(bus);
    bus = NULL;
    evbus_unsubscribe(sub);
    ck_assert_ptr_null(strstr(story, "here:job"));
    ck_assert_ptr_nonnull(strstr(story, "5:-7 "));
    ck_assert_str_eq(evbus_event_type(sent), "job.dead");
    ck_assert_int_eq(memcmp(evbus_event_data(sent, &length), "\0x", 2), 0);
    ck_assert_uint_eq(length, 2);
    ck_assert(!evbus_event_is_json(sent));
    ck_assert_str_eq(evbus_event_version(sent), "2.1");
    ck_assert_str_eq(evbus_event_correlation(sent), "c");
    ck_assert_str_ne(evbus_event_id(sent), evbus_event_id(event));
    expect_attr("a", "b");
    expect_attr("dead.reason", "because");
    expect_attr("dead.group", "g");
    expect_attr("dead.attempts", "6");
    expect_attr("dead.id", evbus_event_id(event));
    expect_attr("dead.time", evbus_event_timestamp(event));
    ck_assert_ptr_null(evbus_event_attr(sent, "dead.position"));
}
END_TEST

START_TEST(no_memory_for_a_letter)
{
    for (long n = 0;; n++) {
        failing_at(n, false);
        int rc = evb_dead_send(bus, event, &dead, on_letter, (void *)&dead);
        bool failed = failing_off();
        ck_assert(rc == 0 || failed);
        if (rc == 0)
            break;
        ck_assert_int_eq(rc, EVBUS_ENOMEM);
    }
    evbus_free(bus);
    bus = NULL;
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("group hand");
    TCase *all = tcase_create("hand");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, teardown_group);
    tcase_add_loop_test(all, what_is_told, 0, (int)EVB_COUNT(given));
    tcase_add_loop_test(all, no_entry, 0, (int)EVB_COUNT(nothing));
    tcase_add_loop_test(all, room, 0, (int)EVB_COUNT(rooms));
    tcase_add_test(all, no_room_after_all);
    tcase_add_loop_test(all, no_memory_to_take, 0, (int)EVB_COUNT(scarce));
    tcase_add_test(all, returns);
    tcase_add_loop_test(all, fails_for_a_while, 0, (int)EVB_COUNT(delays));
    tcase_add_loop_test(all, let_go, 0, 2);
    suite_add_tcase(suite, all);

    all = tcase_create("dead");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, teardown_group);
    tcase_add_loop_test(all, dies, 0, (int)EVB_COUNT(deaths));
    tcase_add_loop_test(all, no_letter_is_no_try, 0, (int)EVB_COUNT(tries));
    tcase_add_loop_test(all, no_answer_to_a_letter, 0, 2);
    tcase_add_test(all, answer_to_nobody);
    suite_add_tcase(suite, all);

    all = tcase_create("tell");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, teardown_group);
    tcase_add_loop_test(all, tells, 0, KINDS * (int)EVB_COUNT(answers_to));
    tcase_add_loop_test(all, tells_at_the_end, 0, KINDS * (int)EVB_COUNT(last_answers));
    tcase_add_loop_test(all, tells_in_batches, 0, KINDS * (int)EVB_COUNT(batches));
    tcase_add_loop_test(all, answer_is_lost, 0, KINDS);
    tcase_add_loop_test(all, answer_is_lost_at_the_end, 0, KINDS);
    tcase_add_loop_test(all, not_yet, 0, KINDS);
    tcase_add_loop_test(all, no_memory_to_tell, 0, 2 * KINDS);
    tcase_add_loop_test(all, nobody_is_left, 0, KINDS);
    suite_add_tcase(suite, all);

    all = tcase_create("dead");
    tcase_add_checked_fixture(all, setup_dead, teardown_dead);
    tcase_add_test(all, says_why);
    tcase_add_test(all, no_memory_for_a_letter);
    suite_add_tcase(suite, all);
    return run(suite);
}
