/* test_group_read.c - the command that waits for entries of all groups: for whom it asks, who is
 * woken, what becomes of its answers and of its connection. */
#include "fixtures/group.h"

enum { GROUPS = 4 };

static evbus_sub *sub[GROUPS]; /* of types "t0", "t1", ... */

static void end(void)
{
    for (int i = 0; i < GROUPS && sub[i]; i++)
        evbus_unsubscribe(sub[i]);
    teardown_group();
}

static struct evb_group *group_at(int index)
{
    struct evb_node *node = evb_group_part_of(bus->partition)->groups->list.next;
    while (index--)
        node = node->next;
    return evb_container(node, struct evb_group, node);
}

static bool has_looked(void *count)
{
    int looked = 0;
    EVB_LIST_EACH(&evb_group_part_of(bus->partition)->groups->list, node)
        looked += evb_scan_allows_reading(evb_group_at(node));
    return looked == *(int *)count;
}

/* So many groups that may be read, with these sizes in turn; nothing is read meanwhile. */
static struct evb_groups *join_many(int count, const char *const sizes[], int kinds)
{
    for (int i = 0; i < count; i++) {
        char type[16], options[40];
        snprintf(type, sizeof type, "t%d", i);
        snprintf(options, sizeof options, "group=g size=%s", sizes[i % kinds]);
        sub[i] = evbus_subscribe(bus, type, options, on_event, NULL);
        ck_assert_ptr_nonnull(sub[i]);
        go_round();
        evb_group_part_of(bus->partition)->groups->phase = EVB_GROUPS_STOPPING;
    }
    ck_assert(run_until(base, has_looked, &count, suite_patience(20000)));
    evb_group_part_of(bus->partition)->groups->phase = EVB_GROUPS_RUNNING;
    return evb_group_part_of(bus->partition)->groups;
}

/* "<types> <COUNT> <BLOCK>" of the command that is sent now */
static const char *command(struct evb_groups *all)
{
    static char text[200];
    char words[512], block[20], most[20], *rest;
    int before = scripted_count(server, "XREADGROUP");
    all->link.state = EVB_BLOCKING_IDLE;
    evb_group_go(all);
    ck_assert_int_eq(all->link.state, EVB_BLOCKING_READING);
    await_reads(before + 1);
    snprintf(words, sizeof words, "%s", scripted_last(server, "XREADGROUP"));
    ck_assert_int_eq(sscanf(strstr(words, "COUNT"), "COUNT %19s BLOCK %19s", most, block), 2);
    text[0] = '\0';
    for (char *word = strtok_r(strstr(words, "STREAMS"), " ", &rest); word;
         word = strtok_r(NULL, " ", &rest))
        if (strstr(word, "events:"))
            snprintf(text + strlen(text), sizeof text - strlen(text), "%s ",
                     strstr(word, "events:") + 7);
    snprintf(text + strlen(text), sizeof text - strlen(text), "%s %s", most, block);
    return text;
}

/* ---- for whom it asks ---- */

/* The entries that the next round asks of t0, t1 and t2. */
static const char *next_round(struct evb_groups *all)
{
    static char text[40];
    int asked[3] = {0};
    all->link.state = EVB_BLOCKING_IDLE;
    all->poll_at_ms = 0;
    evb_group_go(all);
    for (int i = 0; i < 3; i++) {
        struct evb_group *group = group_at(i);
        asked[group->type[1] - '0'] = group->read.asked ? (int)group->read.asked : 0;
        group->read.received = group->read.asked ? group->read.asked : group->read.received;
    }
    snprintf(text, sizeof text, "%d %d %d", asked[0], asked[1], asked[2]);
    return text;
}

static const struct {
    int64_t largest[3]; /* -1: no backlog */
    const char *rounds[3];
} plans[] = {
    {{0, 0, 0}, {"1 1 1", "4 4 4", "16 10 16"}},
    {{0, -1, -1}, {"1 8 8", "4 8 8", "16 8 8"}},
    {{2 << 20, 0, -1}, {"1 1 16", "2 0 16", "2 4 16"}},
    {{8 << 20, 8 << 20, 8 << 20}, {"1 0 0", "0 1 0", "0 0 1"}},
};

START_TEST(backlogs_take_turns_within_the_budget)
{
    static const char *const sizes[] = {"300", "10", "20"};
    struct evb_groups *all = join_many(3, sizes, 3);
    for (int i = 0; i < 3; i++)
        group_at(i)->read = (struct evb_group_reading){
            .state = plans[_i].largest[i] >= 0 ? EVB_READ_BACKLOG : EVB_READ_CAUGHT_UP,
            .largest = plans[_i].largest[i]};
    for (int i = 0; i < 3; i++) {
        ck_assert_str_eq(next_round(all), plans[_i].rounds[i]);
        ck_assert_int_eq(all->block_ms, 0);
    }
}
END_TEST

static const struct {
    const char *size, *command;
} counts[] = {{"1", "t0 1 5000"}, {"1000", "t0 16 5000"}};

START_TEST(no_more_than_there_is_room_for)
{
    struct evb_groups *all = join_many(1, &counts[_i].size, 1);
    ck_assert_str_eq(command(all), counts[_i].command);
}
END_TEST

/* Who may not be read, is not; nor is anybody where none may. */
START_TEST(only_those_that_may)
{
    static const char *const sizes[] = {"10"};
    struct evb_groups *all = join_many(4, sizes, 1);
    evb_group_enter(group_at(0), EVB_GROUP_OPEN, 0, NULL);
    group_at(1)->scan.state = EVB_SCAN_DUE;
    group_at(2)->presence = EVB_CONSUMER_LEAVING;
    ck_assert_str_eq(command(all), "t3 10 5000");
    evb_container(group_at(3)->members.next, struct evb_member, node)->full = true;
    all->link.state = EVB_BLOCKING_IDLE;
    evb_group_go(all);
    ck_assert_int_eq(all->link.state, EVB_BLOCKING_IDLE);
}
END_TEST

/* ---- who is woken ---- */

/* One without room wakes nobody, nor does anybody while the bus closes or reading fails. */
START_TEST(does_not_ring)
{
    static const char *const sizes[] = {"10"};
    struct evb_groups *all = join_many(2, sizes, 1);
    struct evb_member *member = evb_container(group_at(1)->members.next, struct evb_member, node);
    member->full = true;
    ck_assert_str_eq(command(all), "t0 10 5000");
    evb_group_go(all);
    ck_assert(!all->rung);
    member->full = false;
    all->phase = EVB_GROUPS_STOPPING;
    evb_group_go(all);
    all->phase = EVB_GROUPS_RUNNING;
    all->errors = 2;
    evb_group_go(all);
    ck_assert(!all->rung);
    all->link.state = EVB_BLOCKING_PAUSED;
    all->errors = 0;
    evb_group_go(all);
    ck_assert(!all->rung);
    ck_assert_int_eq(all->link.state, EVB_BLOCKING_PAUSED);
    all->link.state = EVB_BLOCKING_READING;
}
END_TEST

/* ---- answers ---- */

static void bring(const char *bytes)
{
    struct evb_groups *all = evb_group_part_of(bus->partition)->groups;
    all->link.state = EVB_BLOCKING_IDLE;
    all->read_failed = false;
    evb_group_link_hooks.answer(reply_of(bytes), all);
}

#define BELL_ENTRIES(entries) "*1\r\n*2\r\n$%zu\r\n%s\r\n" entries

START_TEST(bells_are_settled)
{
    char bytes[400], want[] = "bell:1-1:2-1 ";
    struct evb_group *group = join_queue(NULL, "group=g");
    const char *bell = group->all->wire.bell;
    snprintf(bytes, sizeof bytes,
             BELL_ENTRIES("*4\r\n" ONE("1-1", "0\r\n") ":5\r\n" ONE("2-1", "0\r\n") "*0\r\n"),
             strlen(bell), bell);
    bring(bytes);
    await_call(want);
    ck_assert_str_eq(called, want);
    snprintf(bytes, sizeof bytes, BELL_ENTRIES("*1\r\n:5\r\n"), strlen(bell), bell);
    bring(bytes);
    bring(bytes);
    await_reads(4);
    ck_assert_str_eq(called, want);
}
END_TEST

/* The rest is settled with the next ring; there is one at most where Redis is sane. */
START_TEST(bells_without_end)
{
    enum { RINGS = 1000 };
    struct evb_group *group = join_queue(NULL, "group=g");
    const char *bell = group->all->wire.bell;
    char *bytes = calloc(RINGS + 1, 40);
    sprintf(bytes, "*1\r\n*2\r\n$%zu\r\n%s\r\n*%d\r\n", strlen(bell), bell, RINGS);
    for (int i = 0; i < RINGS; i++)
        strcat(bytes, ONE("1-1", "0\r\n"));
    scripted_deafen(server, SCRIPTED_PUBLISHER, true); /* the command is longer than it reads */
    bring(bytes);
    ck_assert_int_eq(bus->partition->redis.asks.count, 1);
    free(bytes);
}
END_TEST

static const char *const strange[] = {
    "*-1\r\n",
    "*0\r\n",
    "+OK\r\n",
    "*1\r\n:5\r\n",
    "*1\r\n*1\r\n$1\r\nx\r\n",
    "*1\r\n*2\r\n:1\r\n*0\r\n",
    "*1\r\n*2\r\n$34\r\n" KEY "\r\n$1\r\nx\r\n",
    "*1\r\n*2\r\n$34\r\n" KEY "\r\n*1\r\n:5\r\n",
    "*1\r\n*2\r\n$5\r\nother\r\n*1\r\n" ONE("1-1", GOOD),
};

/* It reads on. */
START_TEST(nothing_to_take)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    group->all->errors = 1;
    group->all->link.asked_ms -= 1000; /* it has waited */
    bring(strange[_i]);
    ck_assert_int_eq(group->all->errors, 0);
    await_reads(2);
    ck_assert(evb_group_is_empty(group));
    ck_assert_str_eq(called, "");
}
END_TEST

/* The largest one that came counts, less with every answer. */
START_TEST(sizes_are_remembered)
{
    enum { LARGE = 64 * 1024 };
    struct evb_group *group = join_queue("bytes=10MiB", "group=g");
    char *bytes = calloc(1, LARGE + 200);
    int head = sprintf(bytes,
                       "*1\r\n*2\r\n$34\r\n" KEY "\r\n*2\r\n:5\r\n*2\r\n$3\r\n1-1\r\n*2\r\n"
                       "$1\r\ne\r\n$%d\r\n",
                       LARGE);
    memset(bytes + head, ' ', LARGE);
    memcpy(bytes + head, "{}", 2);
    strcat(bytes, "\r\n");
    bring(bytes);
    ck_assert_int_eq(group->read.largest, LARGE);
    bring(ENTRY("2-1", GOOD));
    ck_assert_int_eq(group->read.largest, LARGE - LARGE / 8);
    free(bytes);
}
END_TEST

/* ---- errors ---- */

START_TEST(refused)
{
    int ok = 0;
    scripted_answer(server, "XREADGROUP", "-NOPERM no\r\n", 0);
    evbus_sub *one = join(&ok);
    expect_refused(one, EVBUS_EDENIED, "XREADGROUP is refused: NOPERM no");
    evbus_unsubscribe(one);
}
END_TEST

static const char *const gone[] = {"-NOGROUP No such key\r\n",
                                   "-UNBLOCKED the stream key no longer exists\r\n"};

/* Each announces itself anew; with the second error in a row that waits for the next beat. */
START_TEST(streams_have_gone)
{
    struct evb_group *group = join_queue(NULL, "group=g");
    for (int i = 1; i <= 2; i++) {
        bring(gone[_i]);
        ck_assert_int_eq(group->announce.state, EVB_GROUP_ASKED - (i > 1));
        ck_assert_int_eq(group->all->errors, i);
        await_answers(group);
        ck_assert_int_eq(group->announce.state, i == 1 ? EVB_GROUP_STANDS : EVB_GROUP_OPEN);
    }
    ck_assert_int_eq(members, 2);
}
END_TEST

/* An error of other kinds is theirs who were asked for; the others announce themselves. */
START_TEST(whose_error_it_is)
{
    static const char *const sizes[] = {"10"};
    join_many(3, sizes, 1);
    group_at(0)->read.asked = 10;
    group_at(1)->read.asked = group_at(2)->read.asked = 0;
    evb_group_enter(group_at(2), EVB_GROUP_REFUSED, EVBUS_EREMOTE, "of old");
    evb_group_part_of(bus->partition)->groups->errors = 1;
    bring("-WRONGTYPE x\r\n");
    ck_assert_int_eq(group_at(0)->announce.state, EVB_GROUP_REFUSED);
    ck_assert_str_eq(group_at(0)->announce.why, "XREADGROUP is refused: WRONGTYPE x");
    ck_assert_int_eq(group_at(1)->announce.state, EVB_GROUP_OPEN);
    ck_assert_str_eq(group_at(2)->announce.why, "of old");
}
END_TEST

/* ---- its connection ---- */

/* After a frame that was too large entries come one by one. */
START_TEST(goes_down)
{
    static const char *const sizes[] = {"10"};
    struct evb_groups *all = join_many(2, sizes, 1);
    group_at(0)->read.asked = 10;
    evb_group_link_hooks.down(EVBUS_EAWAY, "x", all);
    ck_assert(group_at(0)->read.state == EVB_READ_CAUGHT_UP);
    evb_group_link_hooks.down(EVBUS_EPARSE, "x", all);
    ck_assert(group_at(0)->read.state != EVB_READ_CAUGHT_UP &&
              group_at(1)->read.state == EVB_READ_CAUGHT_UP);
    ck_assert_int_ge(group_at(0)->read.largest, (int64_t)all->link.conn.link.max_frame);
}
END_TEST

static const char *const empty[] = {"*-1\r\n", "*0\r\n"};

/* A server or a proxy that does not wait for entries is not asked again and again. */
START_TEST(answers_at_once)
{
    scripted_answer(server, "XREADGROUP", empty[_i], 0);
    struct evb_group *group = join_queue(NULL, "group=g");
    run_for(base, 300);
    ck_assert_int_le(scripted_count(server, "XREADGROUP"), 2);
    scripted_answer(server, "XREADGROUP", ENTRY("1-1", GOOD), 1);
    group->all->beat_at_ms = 0;
    evb_group_arm(group->all);
    await_reads(4); /* this one has brought something */
    ck_assert_int_eq(member()->in_hand, 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("group read");
    TCase *all = tcase_create("read");
    tcase_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup_group, end);
    tcase_add_loop_test(all, backlogs_take_turns_within_the_budget, 0, (int)EVB_COUNT(plans));
    tcase_add_loop_test(all, no_more_than_there_is_room_for, 0, (int)EVB_COUNT(counts));
    tcase_add_test(all, only_those_that_may);
    tcase_add_test(all, does_not_ring);
    tcase_add_test(all, bells_are_settled);
    tcase_add_test(all, bells_without_end);
    tcase_add_loop_test(all, nothing_to_take, 0, (int)EVB_COUNT(strange));
    tcase_add_test(all, sizes_are_remembered);
    tcase_add_test(all, refused);
    tcase_add_loop_test(all, streams_have_gone, 0, (int)EVB_COUNT(gone));
    tcase_add_test(all, whose_error_it_is);
    tcase_add_test(all, goes_down);
    tcase_add_loop_test(all, answers_at_once, 0, (int)EVB_COUNT(empty));
    suite_add_tcase(suite, all);
    return run(suite);
}
