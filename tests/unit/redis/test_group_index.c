/* test_redis_grouped.c - what publishers know of groups: read before READY, and again when somebody
 * tells; and what becomes of an event whose type has some. */
#include "fixtures/redis.h"
#include "fixtures/reply.h"
#include "harness/keeper.h"

#define CONTROL "evbus:inbox:groups"
#define NONE    "*2\r\n$1\r\n0\r\n*0\r\n"
#define OF_C    "*2\r\n$1\r\n0\r\n*4\r\n$0\r\n\r\n$1\r\n1\r\n$1\r\nc\r\n$15\r\nw=9999999999999\r\n"
#define OF_D    "*2\r\n$1\r\n5\r\n*2\r\n$1\r\nd\r\n$15\r\nw=9999999999999\r\n"

static struct keeper *keeper;

static void setup_groups(void)
{
    setup();
    set.stream = (struct evb_stream_settings){.key_prefix = "evbus:",
                                              .node = "0123456789abcdef",
                                              .ttl_ms = 3600000,
                                              .max_events = 5000,
                                              .max_bytes = 70000};
    keeper = keeper_start(server);
}

static void teardown_groups(void)
{
    keeper_free(keeper);
    teardown();
}

static bool has_read(void *times)
{
    return scripted_count(server, "HSCAN") >= *(int *)times && !redis.grouped.reading;
}

static void await_read(int times)
{
    ck_assert(run_until(base, has_read, &times, 20000));
}

static bool has(const char *channel)
{
    return evb_map_get(&redis.grouped.types.map, channel, strlen(channel)) != NULL;
}

START_TEST(read_before_ready)
{
    scripted_answer(server, "HSCAN", "", 0);
    set.connect_timeout_ms = 50;
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_BACKOFF);
    ck_assert_str_eq(story, "dialing handshake backoff ");
    scripted_answer(server, "HSCAN", NONE, 0);
    await(EVB_REDIS_READY);
    ck_assert_str_eq(scripted_last(server, "HSCAN"), "HSCAN evbus:group:{0} 0 COUNT 500");
    ck_assert(!has("c") && !has(""));
}
END_TEST

/* Of two pages; and once more when somebody tells. */
START_TEST(told_of_new_ones)
{
    scripted_answer(server, "HSCAN", OF_D, 1);
    come_up();
    ck_assert(has("d"));
    scripted_answer(server, "HSCAN", OF_C, 0);
    ck_assert_int_eq(scripted_publish(server, CONTROL, "c", 1), 1);
    await_read(3);
    ck_assert(has("c") && !has("d") && !has(""));
    ck_assert_str_eq(story, ""); /* it is no message to anybody */
}
END_TEST

/* A group that comes to stand here while the registry is read is not forgotten with its last page,
 * which may be too old to have it. */
START_TEST(comes_while_it_reads)
{
    come_up();
    scripted_answer(server, "HSCAN", OF_D, 1);
    evb_grouped_read(&redis.grouped);
    evb_grouped_add(&redis.grouped, "c", "w");
    ck_assert(has("c"));
    await_read(3);
    ck_assert(has("c") && has("d"));
}
END_TEST

static const struct {
    const char *answer, *why;
} bad[] = {
    {"+OK\r\n", "malformed reply to HSCAN"},
    {"*2\r\n$1\r\n0\r\n*1\r\n$1\r\nc\r\n", "malformed reply to HSCAN"},
    {"*2\r\n$1\r\n0\r\n*2\r\n$1\r\nc\r\n:1\r\n", "malformed reply to HSCAN"},
    {"-LOADING x\r\n", "Redis is loading its data"},
    {"-MASTERDOWN x\r\n", "the registry of groups cannot be read: MASTERDOWN x"},
};

START_TEST(no_answer)
{
    scripted_answer(server, "HSCAN", bad[_i].answer, 1);
    ck_assert_int_eq(open_redis(), 0);
    start();
    await(EVB_REDIS_BACKOFF);
    ck_assert_msg(strstr(last_why, bad[_i].why), "%s", last_why);
    await(EVB_REDIS_READY);
}
END_TEST

START_TEST(no_right)
{
    scripted_answer(server, "HSCAN", "-NOPERM x\r\n", 0);
    come_up();
    ck_assert_uint_ne(redis.lacks.told & 1U << EVB_LACK_GROUPS, 0);
    publish(1, 0);
    char first[] = "a1 ";
    await_story(first);
    ck_assert_int_eq(scripted_count(server, "EVAL"), 0);
}
END_TEST

/* By the script alone, whatever the history's settings; others by PUBLISH. */
START_TEST(goes_by_the_script)
{
    char first[] = "a1 ", second[] = "a2 ";
    come_up();
    publish(1, 0);
    await_story(first);
    ck_assert_int_eq(keeper_count(keeper, KEEPER_APPEND), 0);
    scripted_answer(server, "HSCAN", OF_C, 0);
    scripted_publish(server, CONTROL, "c", 1);
    await_read(2);
    keeper_answer(keeper, KEEPER_APPEND, "*3\r\n$4\r\n1000\r\n:7\r\n:2\r\n", 0);
    publish(2, 0);
    await_story(second);
    ck_assert_int_eq(keeper_count(keeper, KEEPER_APPEND), 1);
    ck_assert_msg(strstr(keeper_last(keeper, KEEPER_APPEND), " 1 unstored 1"), "%s",
                  keeper_last(keeper, KEEPER_APPEND));
    ck_assert_int_eq(scripted_count(server, "PUBLISH"), 2); /* the fence, the first */
    ck_assert_int_eq((int)evb_metrics_read(&metrics, EVB_COUNT_kept), 0);
}
END_TEST

static void ignore(void *user)
{
    (void)user;
}

/* The registry is being read again, so the event may have a new group. Only a user that has the
 * history is known to have the script. */
START_TEST(goes_by_the_script_while_it_reads)
{
    set.stream.enabled = _i;
    hooks.recovery.answers = hooks.recovery.live = ignore;
    come_up();
    keeper_answer(keeper, KEEPER_APPEND, "*3\r\n$4\r\n1000\r\n:7\r\n:2\r\n", 0);
    evb_grouped_read(&redis.grouped);
    publish(1, 0);
    await_story("a1 ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_APPEND), _i);
    await_read(2);
    publish(2, 0);
    await_story("a2 ");
    ck_assert_int_eq(keeper_count(keeper, KEEPER_APPEND), _i);
}
END_TEST

/* Knows another group than the publisher; the calls' keys and first words are told. */
static char *with_another_group(char **word, int count, void *calls)
{
    ck_assert_int_eq(count, 3 + atoi(word[2]) + 6 + 3 * 3 + 1);
    tell("%s", word[2]);
    for (int i = 8; i < 3 + atoi(word[2]) + 2; i++)
        tell(" %s", word[i]);
    tell("; ");
    return strdup((*(int *)calls)++ == 0 ? "*3\r\n$6\r\nGROUPS\r\n$1\r\nc\r\n$7\r\nv=1 w=1\r\n"
                                         : "*5\r\n$4\r\n1000\r\n:7\r\n:2\r\n:2\r\n:2\r\n");
}

/* The streams of a type's groups stand once in a call. If there are others, the same events go again
 * with those. */
START_TEST(declares_the_groups)
{
    char third[] = "a3 ";
    int calls = 0;
    scripted_answer(server, "HSCAN", OF_C, 0);
    scripted_eval(server, with_another_group, &calls);
    come_up();
    evb_loop_begin(&loop);
    for (int id = 1; id <= 3; id++)
        publish(id, 0);
    evb_loop_end(&loop);
    await_story(third);
    ck_assert_str_eq(story, "6 evbus:group:{0}:w:c 0 1; "
                            "7 evbus:group:{0}:v:c evbus:group:{0}:w:c 0 1; a1 a2 a3 ");
}
END_TEST

/* Without memory for what it learns, it asks again, and not without a pause. */
START_TEST(other_groups_again_and_again)
{
    come_up();
    ck_assert(evb_stream_undeclared(&redis.stream));
    ck_assert(!evb_stream_undeclared(&redis.stream));
    evb_stream_appended(&redis.stream);
    ck_assert(evb_stream_undeclared(&redis.stream));
}
END_TEST

/* Those that it learns are known even where there is no room for more. */
START_TEST(learns_without_room)
{
    struct evb_item *item = bare_item(1);
    scripted_answer(server, "HSCAN", OF_D, 1);
    come_up();
    ck_assert(!evb_grouped_learn(&redis.grouped, array_of("s1000;i7;i2")));
    ck_assert(!evb_grouped_learn(&redis.grouped, array_of("sGROUPS;sc")));
    ck_assert(has("d"));
    redis.grouped.types.bytes = 16 << 20;
    ck_assert(evb_grouped_learn(&redis.grouped, array_of("sGROUPS;sc;sv=5 w=7;se;sx=9")));
    ck_assert(!has("d") && has("c") && has("e") && redis.grouped.types.all);
    ck_assert_uint_eq(evb_grouped_count(item, &redis.grouped), 2);
    ck_assert_int_eq(redis.grouped.types.soonest_ms, 5);
    evb_item_free(item);
}
END_TEST

/* A row counts as append.lua reads it. */
static const struct {
    const char *row;
    size_t groups;
} rows[] = {{"a=1", 1}, {"a=1 b=2", 2}, {"a=b=3", 2}, {"", 0}, {"a", 0}, {" =1", 0}, {"a b=", 1}};

START_TEST(counts_groups)
{
    char answer[100];
    struct evb_item *item = bare_item(1);
    snprintf(answer, sizeof answer, "*2\r\n$1\r\n0\r\n*2\r\n$1\r\nc\r\n$%zu\r\n%s\r\n",
             strlen(rows[_i].row), rows[_i].row);
    scripted_answer(server, "HSCAN", answer, 0);
    come_up();
    ck_assert_uint_eq(evb_grouped_count(item, &redis.grouped), rows[_i].groups);
    evb_item_free(item);
}
END_TEST

/* Never past the group. */
START_TEST(fails_without_the_script)
{
    char first[] = "f1 ", second[] = "f2 ";
    scripted_answer(server, "HSCAN", OF_C, 0);
    keeper_answer(keeper, KEEPER_APPEND, "-NOPERM x\r\n", 0);
    come_up();
    publish(1, 0);
    await_story(first);
    ck_assert_msg(strstr(evbus_last_error(), "with groups"), "%s", evbus_last_error());
    ck_assert_int_eq(evbus_last_code(), EVBUS_EDENIED);
    publish(2, 0);
    await_story(second);
    ck_assert_int_eq(keeper_count(keeper, KEEPER_APPEND), 1);
    ck_assert_int_eq(scripted_count(server, "PUBLISH"), 1);
}
END_TEST

START_TEST(did_not_reach_a_group)
{
    char first[] = "f1 ";
    scripted_answer(server, "HSCAN", OF_C, 0);
    keeper_answer(keeper, KEEPER_APPEND, "*3\r\n$4\r\n1000\r\n:7\r\n$11\r\nGROUP OOM x\r\n", 0);
    come_up();
    publish(1, 0);
    await_story(first);
    ck_assert_msg(strstr(evbus_last_error(), "did not get it: OOM x"), "%s", evbus_last_error());
}
END_TEST

static void on_gone(const struct evb_lost_group *group, void *user)
{
    ck_assert_ptr_eq(user, &redis);
    tell("%s/%s:%d ", group->channel, group->name, (int)group->entries);
}

static char *forget(char **word, int count, void *user)
{
    (void)user;
    for (int i = 2; i < count; i++)
        tell("%s ", word[i]);
    return strdup(*word[2] == '1' ? "*3\r\n$1\r\nc\r\n$1\r\nw\r\n$3\r\nkey\r\n"
                                  : "*3\r\n$1\r\nc\r\n$1\r\nw\r\n:5\r\n");
}

/* Whoever finds it first says so. */
START_TEST(nobody_is_left)
{
    char gone[] = "c/w:5 ";
    hooks.gone = on_gone;
    set.ping_interval_ms = 5;
    scripted_answer(server, "HSCAN", "*2\r\n$1\r\n0\r\n*2\r\n$1\r\nc\r\n$6\r\nw=1000\r\n", 1);
    scripted_eval(server, forget, NULL);
    come_up();
    await_story(gone);
    ck_assert_msg(strstr(story, "1 evbus:group:{0} " CONTROL " 60000 120010 0 "
                                "2 evbus:group:{0} key " CONTROL " 60000 120010 0 c/w:5 "),
                  "%s", story);
    await_read(2);
    ck_assert(!has("c"));
}
END_TEST

START_TEST(too_many_to_know)
{
    come_up();
    redis.grouped.types.all = true;
    keeper_answer(keeper, KEEPER_APPEND, "*3\r\n$4\r\n1000\r\n:7\r\n:2\r\n", 0);
    char first[] = "a1 ";
    publish(1, 0);
    await_story(first);
    ck_assert_int_eq(keeper_count(keeper, KEEPER_APPEND), 1);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis grouped");
    TCase *all = tcase_create("grouped");
    tcase_add_checked_fixture(all, setup_groups, teardown_groups);
    tcase_set_timeout(all, 120);
    tcase_add_test(all, read_before_ready);
    tcase_add_test(all, told_of_new_ones);
    tcase_add_test(all, comes_while_it_reads);
    tcase_add_loop_test(all, no_answer, 0, (int)EVB_COUNT(bad));
    tcase_add_test(all, no_right);
    tcase_add_test(all, goes_by_the_script);
    tcase_add_loop_test(all, goes_by_the_script_while_it_reads, 0, 2);
    tcase_add_test(all, declares_the_groups);
    tcase_add_test(all, other_groups_again_and_again);
    tcase_add_test(all, learns_without_room);
    tcase_add_loop_test(all, counts_groups, 0, (int)EVB_COUNT(rows));
    tcase_add_test(all, fails_without_the_script);
    tcase_add_test(all, did_not_reach_a_group);
    tcase_add_test(all, nobody_is_left);
    tcase_add_test(all, too_many_to_know);
    suite_add_tcase(suite, all);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed != 0;
}
