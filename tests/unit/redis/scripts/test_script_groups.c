/* test_script_groups.c - the shortcuts that keep scripts cheap beside many groups and members. */
#include "base/list.h"
#include "base/sha1.h"
#include "fixtures/script.h"

#define REGISTRY "group:{0}"
#define ROW_A    "a\tp:a.\tp:\ta.*\n"
#define ROW_B    "b\tp:b.\tp:\tb.*\n"
#define ROW_C    "c\tp:c.\tp:\tc.*\n"

/* The bytes that a call allocates in Lua: they cover the replies of commands, and their parsing. */
static long long allocated_by(enum evb_script script, const char *const word[], size_t count)
{
    struct evb_buf text = {0}, words = {0};
    evb_buf_printf(&text, "%slocal function run() ", scripts.head);
    for (size_t i = 0; evb_script_part(script, i); i++)
        evb_buf_text(&text, evb_script_part(script, i));
    evb_buf_text(&text, " end collectgarbage('stop') local before = collectgarbage('count') run() "
                        "local used = collectgarbage('count') - before collectgarbage('restart') "
                        "return math.floor(used * 1024)");
    evb_buf_printf(&words, "*%zu\r\n", 2 + count);
    evb_script_word(&words, "EVAL", 4);
    evb_script_word(&words, text.data, text.length);
    for (size_t i = 0; i < count; i++)
        evb_script_word(&words, word[i], strlen(word[i]));
    evb_buf_fini(&text);
    ck_assert_msg(atoll(send_words(&words)) > 0, "%s", story);
    return atoll(story);
}

/* ---- publishing ---- */

static const char *const changed_lists[] = {
    ROW_A ROW_B ROW_C, ROW_B ROW_C, ROW_A ROW_C, ROW_C ROW_B, ROW_C ROW_A ROW_B, ROW_C,
};

/* The publisher has found `rows` for "c.x" in the list ROW_A ROW_B. */
static const char *append_beside(const char *list, const char *rows)
{
    char digest[EVB_SHA1_TEXT], told[100];
    struct evb_sha1 sha;
    evb_sha1_init(&sha);
    evb_sha1_add(&sha, ROW_A ROW_B, strlen(ROW_A ROW_B));
    evb_sha1_end(&sha, digest);
    snprintf(told, sizeof told, "0 %s %s", digest, rows);
    server_command(server, "HSET " REGISTRY " %s 1 (patterns) %s", "", list);
    return run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", REGISTRY, "0", "1", told, "60000", "100",
               "1000000", "p:c.x", "{", NULL);
}

START_TEST(an_outdated_list_is_corrected)
{
    append_beside(changed_lists[_i], "");
    ck_assert_msg(strstr(story, "{GROUPS (patterns) "), "%s", story);
    ck_assert_ptr_nonnull(strstr(story, changed_lists[_i]));
    ck_assert_int_eq(server_command(server, "XLEN s"), 0);
}
END_TEST

START_TEST(an_unrelated_event_leaves_pattern_groups_current)
{
    char fanned[80];
    append_beside(ROW_A ROW_B, "");
    snprintf(fanned, sizeof fanned, "0-0 %.60s", ask("HGET t %s", "last"));
    ck_assert_int_eq(server_command(server, "XLEN s"), 1);
    ck_assert_str_eq(ask("HGET t %s", "fanned"), fanned);
}
END_TEST

/* The digest covers the list, but not the channel that the publisher has matched. */
START_TEST(rows_from_the_publisher_are_matched_again)
{
    append_beside(ROW_A ROW_B, ROW_A);
    ck_assert_msg(server_command(server, "XLEN s") == 1, "%s", story);
}
END_TEST

#define JOB_STREAM "group:{0}:a:p:a.*"
#define FEED       "feed:{0}:a:p:a.*"
#define LINE       "line:{0}:a:p:a.*"
enum { JOBS = 1000 };

static long long cost_of_job(const char *channel, const char *mark)
{
    const char *word[15 + 2 * JOBS] = {"8",  "s", "t", mark, "l",     REGISTRY, JOB_STREAM, FEED,
                                       LINE, "0", "1", "0",  "60000", "100000", "100000000"};
    for (int i = 0; i < JOBS; i++) {
        word[15 + 2 * i] = channel;
        word[16 + 2 * i] =
            "{\"node\":\"aaaaaaaaaaaaaaaa\",\"local\":true,\"seq\":1,\"type\":\"a.x\","
            "\"correlationId\":\"1\",\"attrs\":{\"k\":\"1\"}";
    }
    return allocated_by(EVB_SCRIPT_APPEND, word, EVB_COUNT(word)) / JOBS;
}

/* The row has 32 digits and the envelope, which has some 130 bytes with its position. */
START_TEST(an_ordered_job_allocates_little_besides_its_row_in_the_line)
{
    server_command(server, "HSET " REGISTRY " %s 1 (patterns) %s p:a.* a=1", "", ROW_A);
    server_command(server, "HSET " FEED " at 0-0 key attr:k");
    long long job = cost_of_job("p:a.x", "m1"), event = cost_of_job("p:b.x", "m2");
    ck_assert_int_eq(server_command(server, "ZCARD " LINE), JOBS);
    ck_assert_int_le(job, event + 450);
}
END_TEST

#define EXACT_STREAM "group:{0}:a:p:a.x"

static const struct {
    const char *field, *value, *stream; /* the field is in the registry */
    long long extra_bytes;
} single_jobs[] = {{"p:a.x", "a=1", EXACT_STREAM, 1600}, {"(patterns)", ROW_A, JOB_STREAM, 5600}};

static long long cost_of_single(const char *stream, const char *after, const char *number)
{
    const char *word[] = {"8",   "s",    "t",   "m",     "l",      REGISTRY,    stream,  FEED, LINE,
                          after, number, after, "60000", "100000", "100000000", "p:a.x", "{"};
    return allocated_by(EVB_SCRIPT_APPEND, word, EVB_COUNT(word));
}

/* Redis creates a script's functions and tables for each call, which no count of commands shows. */
START_TEST(a_single_job_allocates_little_more_than_an_event)
{
    const char *stream = single_jobs[_i].stream;
    cost_of_single(stream, "0", "1"); /* creates the history */
    long long event = cost_of_single(stream, "1", "2");
    server_command(server, "HSET " REGISTRY " %s 1 p:a.* a=1 %s %s", "", single_jobs[_i].field,
                   single_jobs[_i].value);
    server_command(server, "HSET " FEED " at %s key none", ask("HGET t %s", "last"));
    long long job = cost_of_single(stream, "2", "3");
    ck_assert_int_eq(server_command(server, "XLEN %s", stream), 1);
    ck_assert_int_le(job - event, single_jobs[_i].extra_bytes);
}
END_TEST

/* ---- heartbeats ---- */

#define STREAM "group:{0}:g:a"
enum { WAITING = 5 };

static const char *beat(const char *flags)
{
    return run(EVB_SCRIPT_MEMBER, "3", REGISTRY, STREAM, "bell", "a", "g", "60000", "control",
               "90000", "me", "0-0", "", flags, NULL);
}

/* Each of `count` new jobs goes to the consumer `name`, in which %d stands for the job's number. */
static void deliver(const char *name, int count)
{
    server_command(server, "EVAL %s 1 " STREAM " %s %d",
                   "for i = 1, ARGV[2] do redis.call('XADD', KEYS[1], '*', 'e', '{}') "
                   "redis.call('XREADGROUP', 'GROUP', 'evbus', ARGV[1]:format(i), 'STREAMS', "
                   "KEYS[1], '>') end",
                   name, count);
}

static long long cost_of_beat(void)
{
    const char *word[] = {"3",       REGISTRY, STREAM, "bell", "a", "g", "60000",
                          "control", "90000",  "me",   "0-0",  "",  "0"};
    return allocated_by(EVB_SCRIPT_MEMBER, word, EVB_COUNT(word));
}

START_TEST(a_heartbeat_does_not_list_the_members)
{
    beat("0");
    deliver("(retry)", 3);
    deliver("few%d", 50);
    long long few = cost_of_beat();
    deliver("many%d", 1000);
    ck_assert_int_le(cost_of_beat(), 2 * few);
}
END_TEST

START_TEST(a_heartbeat_does_not_parse_the_other_groups)
{
    struct evb_buf row = {0};
    for (int i = 0; i < 1000; i++)
        evb_buf_printf(&row, "%s%d=1%s", i == 500 ? "g=1 " : "", i, i < 999 ? " " : "");
    beat("0");
    long long alone = cost_of_beat();
    server_command(server, "HSET " REGISTRY " a %s", row.data);
    ck_assert_int_le(cost_of_beat(), alone + 6 * (long long)row.length);
    char *now = server_text(server, "HGET " REGISTRY " a"), *own = strstr(now, " g=") + 3;
    ck_assert_int_eq(strncmp(now, row.data, (size_t)(own - now)), 0);
    ck_assert_uint_eq(strspn(own, "0123456789"), 13);
    ck_assert_str_eq(own + 13, row.data + (own - now) + 1);
    free(now);
    evb_buf_fini(&row);
}
END_TEST

START_TEST(the_registry_is_not_searched_linearly)
{
    beat("0");
    ck_assert_str_eq(ask("OBJECT ENCODING %s", REGISTRY), "hashtable");
    ck_assert_uint_eq(strlen(ask("HGET " REGISTRY " %s", "(seen)")), 13);
}
END_TEST

static const struct {
    int large, retrying, gone, busy;
} loads[] = {{1, 2, 3, 20}, {1, 2, 3, 100}, {0, 0, 0, 100}, {1, 40, 3, 100}, {40, 2, 40, 100}};

START_TEST(a_large_group_has_exact_figures)
{
    int parked = loads[_i].large + loads[_i].retrying + loads[_i].gone;
    char figures[60];
    beat("0");
    deliver("(>1024)", loads[_i].large);
    deliver("member%d", loads[_i].busy);
    deliver("(retry)", loads[_i].retrying);
    deliver("(gone)", loads[_i].gone);
    for (int i = 0; i < WAITING; i++)
        server_command(server, "XADD " STREAM " * e {}");
    snprintf(figures, sizeof figures, " 0-0 %d %d %d %d ", WAITING + parked, loads[_i].busy,
             loads[_i].retrying, parked + loads[_i].busy);
    ck_assert_msg(strstr(beat("0"), figures), "%s", story);
    ck_assert_msg(strstr(beat("0?"), figures), "%s", story);
}
END_TEST

START_TEST(a_member_without_notices_learns_of_a_purge)
{
    beat("0");
    deliver("member%d", 100);
    server_command(server, "XGROUP CREATECONSUMER " STREAM " evbus %s", "(purged 7-7)");
    ck_assert_msg(strstr(beat("0?"), " 7-7   0 0  -1}"), "%s", story);
}
END_TEST

START_TEST(a_takeover_claims_the_oldest_jobs_of_all_members)
{
    static const char *const ids[] = {"9-9", "9-10", "10-1", "10-2"};
    server_command(server, "XGROUP CREATE g evbus 0 MKSTREAM");
    for (int i = 0; i < 4; i++) {
        server_command(server, "XADD g %s e {}", ids[i]);
        server_command(server, "XREADGROUP GROUP evbus dead%d STREAMS g >", 3 - i);
    }
    ck_assert_str_eq(
        run(EVB_SCRIPT_TAKEOVER, "1", "g", "0", "", "me", "", "0", "1000", "1", "3", "5", NULL),
        "{0 0 - 1 9-9 2 0 9-10 10-1}");
}
END_TEST

/* ---- refilling ---- */

#define FEED_A "feed:{0}:a:p:a.*"

static const char *refill_a(void)
{
    return run(EVB_SCRIPT_REFILL, "6", REGISTRY, "s", "t", "group:{0}:a:p:a.*", FEED_A,
               "line:{0}:a:p:a.*", "0", NULL);
}

static const char *check_refill(void)
{
    return run(EVB_SCRIPT_REFILL, "3", REGISTRY, "s", "t", "600000", NULL);
}

static void record_a_pass(void)
{
    server_command(server, "HSET " REGISTRY " (patterns) %s p:a.* a=1", ROW_A);
    server_command(server, "HSET " FEED_A " at 0-0 key all");
    ck_assert_str_eq(check_refill(), "{1 1}");
    ck_assert_str_eq(refill_a(), "{0 1}");
    ck_assert_str_eq(check_refill(), "{0 1}");
}

START_TEST(a_pass_expires_even_if_the_clock_is_set_back)
{
    record_a_pass();
    const char *rest = strchr(ask("HGET " REGISTRY " %s", "(refilled)"), ' ');
    server_command(server, "HSET " REGISTRY " (refilled) %s%s", _i ? "9999999999999" : "1", rest);
    ck_assert_str_eq(check_refill(), "{1 1}");
}
END_TEST

START_TEST(a_pass_without_all_groups_does_not_count)
{
    record_a_pass();
    server_command(server, "HSET " REGISTRY " (patterns) %s", ROW_A ROW_B);
    ck_assert_str_eq(check_refill(), "{1 2}");
    ck_assert_str_eq(refill_a(), "{0 2}");
    ck_assert_str_eq(check_refill(), "{1 2}");
}
END_TEST

START_TEST(a_pass_that_is_denied_a_command_does_not_count)
{
    record_a_pass();
    server_command(server, "XADD s 1-1 c p:a.x e %s", "{\"id\":\"i\",\"type\":\"a.x\"}");
    server_command(server, "HSET t last 1-1 fanned %s", "0-0 1-1");
    server_command(server, "HSET " FEED_A " skipped 1-1");
    server_command(server, "ACL SETUSER default -zadd");
    refill_a();
    ck_assert_str_eq(check_refill(), "{1 1}");
    server_command(server, "ACL SETUSER default +zadd");
    refill_a();
    ck_assert_str_eq(check_refill(), "{0 1}");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script groups");
    TCase *tests = tcase_create("groups");
    suite_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, an_outdated_list_is_corrected, 0, (int)EVB_COUNT(changed_lists));
    tcase_add_test(tests, an_unrelated_event_leaves_pattern_groups_current);
    tcase_add_test(tests, rows_from_the_publisher_are_matched_again);
    tcase_add_test(tests, an_ordered_job_allocates_little_besides_its_row_in_the_line);
    tcase_add_loop_test(tests, a_single_job_allocates_little_more_than_an_event, 0,
                        (int)EVB_COUNT(single_jobs));
    tcase_add_test(tests, a_heartbeat_does_not_list_the_members);
    tcase_add_test(tests, a_heartbeat_does_not_parse_the_other_groups);
    tcase_add_test(tests, the_registry_is_not_searched_linearly);
    tcase_add_loop_test(tests, a_large_group_has_exact_figures, 0, (int)EVB_COUNT(loads));
    tcase_add_test(tests, a_member_without_notices_learns_of_a_purge);
    tcase_add_test(tests, a_takeover_claims_the_oldest_jobs_of_all_members);
    tcase_add_loop_test(tests, a_pass_expires_even_if_the_clock_is_set_back, 0, 2);
    tcase_add_test(tests, a_pass_without_all_groups_does_not_count);
    tcase_add_test(tests, a_pass_that_is_denied_a_command_does_not_count);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
