/* test_script_letters.c - the scripts about dead letters and groups, run by a real redis-server: what
 * counts as a letter, in which forms of envelopes, and which notes are tidied up. */
#include "fixtures/script.h"

#define ENVELOPE(id, group)                                                                        \
    "{\"node\":\"0123456789abcdef\",\"local\":true,\"seq\":               1,\"eventId\":\"" id     \
    "\",\"type\":\"job.dead\",\"attrs\":{\"dead.reason\":\"r\",\"dead.group\":\"" group            \
    "\"},\"data\":{\"eventId\":\"no\",\"id\":\"no\"}}"
#define CLOUD(id, group)                                                                           \
    "{\"node\":\"0123456789abcdef\",\"local\":true,\"evbusseq\":\"0000000000000001\","             \
    "\"specversion\":\"1.0\",\"id\":\"" id "\",\"source\":\"a-service-of-the-shop\",\"type\":"     \
    "\"job.dead\",\"evbusattrs\":\"{\\\"dead.group\\\":\\\"" group                                 \
    "\\\"}\",\"data\":{\"eventId\":\"no\"}}"

#define KEYS         "d", "s", "t", "latest", "order", "letters", "totals"
#define DROP(id, by) run(EVB_SCRIPT_LETTER, "7", KEYS, id, by, "600000", "0", NULL)
#define UPKEEP()     run(EVB_SCRIPT_UPKEEP, "7", KEYS, "p:", "?9000000000000", "?1000000", NULL)
#define TALLY()      run(EVB_SCRIPT_TALLY, "7", KEYS, "p:", "", NULL)

static void add(const char *position, const char *channel, const char *envelope)
{
    ck_assert_int_eq(server_command(server, "XADD s %s c %s e %s", position, channel, envelope), 0);
    server_command(server, "HSET latest %s %s", channel, position);
    server_command(server, "HSET t last %s", position);
}

static void fill(void)
{
    add("1-1", "p:job.dead", ENVELOPE("a", "g"));
    add("2-2", "p:job", "{}");
    add("3-3", "p:job.dead", CLOUD("b", "h"));
    add("4-4", "p:other.dead", "{\"data\":7}"); /* another program's */
    add("5-5", "p:job.dead", ENVELOPE("c", "g"));
}

/* The positions of the letters in "history" or "store". */
static const char *list(const char *where, const char *group, const char *id)
{
    static char positions[100];
    const char *reply = run(EVB_SCRIPT_LETTERS, "7", KEYS, where, "+", "-", group, id, NULL);
    ck_assert_msg(!strncmp(reply, "{end ", 5), "%s", reply);
    positions[0] = '\0';
    for (const char *at = reply; (at = strstr(at + 1, " p:job.dead"));) {
        size_t used = strlen(positions);
        snprintf(positions + used, sizeof positions - used, "%.4s", at - 3);
    }
    return positions;
}

/* What version 0.1.0 writes when it retries or drops a letter. */
static void settle_as_older_tool(const char *id)
{
    server_command(server, "HSET d %s %s %s 0", id, "6 x", "");
}

START_TEST(what_is_a_letter)
{
    ck_assert_str_eq(list("history", "", ""), "");
    ck_assert_str_eq(UPKEEP(), "{0 0 0}");
    ck_assert_int_eq(server_command(server, "DBSIZE"), 0);
    fill();
    ck_assert_str_eq(list("history", "", ""), "5-5 3-3 1-1 ");
    ck_assert_str_eq(list("history", "h", ""), "3-3 ");
    ck_assert_str_eq(TALLY(), "{ {p:job g 2 0} {p:job h 1 0}}");
    ck_assert_str_eq(DROP("b", "x"), "1");
    ck_assert_str_eq(DROP("a", "x"), "1");
    ck_assert_str_eq(list("history", "", ""), "5-5 ");
    ck_assert_str_eq(TALLY(), "{ {p:job g 1 0}}");
}
END_TEST

START_TEST(letters_are_imported_once)
{
    fill();
    settle_as_older_tool("b");
    ck_assert_str_eq(UPKEEP(), "{0 0 0}");
    ck_assert_str_eq(UPKEEP(), "{0 0 0}");
    ck_assert_str_eq(list("history", "", ""), "");
    ck_assert_str_eq(list("store", "", ""), "5-5 1-1 ");
    ck_assert_str_eq(list("store", "", "a"), "1-1 ");
    ck_assert_str_eq(list("store", "h", ""), "");
    add("6-6", "p:job.dead", ENVELOPE("d", "g"));
    ck_assert_str_eq(list("history", "", ""), "6-6 ");
    ck_assert_str_eq(TALLY(), "{ {p:job g 3 0}}");
    ck_assert_str_eq(DROP("a", "x"), "1");
    server_command(server, "XTRIM s MINID 6-6");
    ck_assert_str_eq(DROP("c", "x"), "1");
    ck_assert_str_eq(DROP("a", "y"), "0");
    ck_assert_str_eq(list("store", "", ""), "");
}
END_TEST

START_TEST(a_pattern_group_has_its_own_row)
{
    add("1-1", "p:job.dead", ENVELOPE("a", "g\",\"dead.attempts\":\"1\",\"dead.pattern\":\"j*"));
    ck_assert_str_eq(TALLY(), "{ {p:j* g 1 0}}");
    UPKEEP();
    ck_assert_str_eq(TALLY(), "{ {p:j* g 1 0}}");
}
END_TEST

/* Version 0.15.0 left only the note if its user lacked +hdel. */
START_TEST(a_letter_with_a_note_leaves_the_store)
{
    add("1-1", "p:job.dead", ENVELOPE("a", "g"));
    add("2-2", "p:job.dead", ENVELOPE("b", "g"));
    UPKEEP();
    server_command(server, "HSET d a %s %s 0", "9999999999999 x", "");
    ck_assert_str_eq(list("store", "", ""), "2-2 ");
    UPKEEP();
    ck_assert_str_eq(TALLY(), "{ {p:job g 1 0}}");
}
END_TEST

/* Publishers maintain the store too, and need not have the permissions of members. */
START_TEST(letters_expire_without_xdel)
{
    fill();
    server_command(server, "ACL SETUSER default -xdel");
    ck_assert_str_eq(run(EVB_SCRIPT_UPKEEP, "7", KEYS, "p:", "?1000", "?1000000", NULL), "{0 0 3}");
    ck_assert_int_eq(server_command(server, "XLEN order"), 0);
    ck_assert_ptr_nonnull(strstr(TALLY(), "{p:job g 0 2}"));
    ck_assert_int_gt(server_command(server, "PTTL totals"), 0);
}
END_TEST

static void expect_expiry(long long least_ms, long long most_ms)
{
    static const char *const keys[] = {"d", "order", "letters", "totals"};
    for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
        ck_assert_int_ge(server_command(server, "PTTL %s", keys[i]), least_ms);
        ck_assert_int_le(server_command(server, "PTTL %s", keys[i]), most_ms);
    }
}

/* Version 0.17.0 gave the keys a century. The limit that a service sets later applies only to its
 * own letters. */
START_TEST(letters_without_an_age_limit_lose_their_expiry)
{
    enum { DAY_MS = 86400000 };
    fill();
    UPKEEP();
    expect_expiry(-1, -1);
    server_command(server, "HDEL totals lasts");
    server_command(server, "EVAL %s 4 d order letters totals",
                   "for _, key in ipairs(KEYS) do redis.call('PEXPIRE', key, 3153600000000) end");
    server_command(server, "HSET totals ttl %d", DAY_MS);
    if (_i == 1)
        server_command(server, "ACL SETUSER default -persist");

    for (int i = 0; i < 2; i++) {
        UPKEEP();
        ck_assert_str_eq(DROP(i ? "a" : "b", "x"), "1");
        expect_expiry(_i == 1 ? 3600LL * DAY_MS : -1, _i == 1 ? 3650LL * DAY_MS : -1);
    }
}
END_TEST

START_TEST(counting_does_not_read_the_history)
{
    fill();
    UPKEEP();
    add("6-6", "p:job", "{}");
    server_command(server, "CONFIG RESETSTAT");
    TALLY();
    char *stats = server_text(server, "INFO commandstats");
    ck_assert_msg(!strstr(stats, "range"), "%s", stats);
    free(stats);
}
END_TEST

START_TEST(once)
{
    fill();
    ck_assert_str_eq(DROP("a", "x"), "1");
    ck_assert_str_eq(DROP("a", "x"), "1"); /* the same call, whose answer was lost */
    ck_assert_str_eq(DROP("a", "y"), "0");
}
END_TEST

/* A note stays as long as its letter may be there. */
START_TEST(notes_are_tidied_up)
{
    fill();
    server_command(server, "HSET d a %s b %s", "2 x", "3 x");
    server_command(server, "XTRIM s MINID 3-3");
    ck_assert_str_eq(DROP("c", "x"), "1");
    ck_assert_int_eq(server_command(server, "HEXISTS d a"), 0);
    ck_assert_int_eq(server_command(server, "HEXISTS d b"), 1);
    ck_assert_int_eq(server_command(server, "HEXISTS d c"), 1);
    ck_assert_int_gt(server_command(server, "PTTL d"), 500000);
    server_command(server, "PEXPIRE s 900000");
    DROP("d", "x");
    ck_assert_int_gt(server_command(server, "PTTL d"), 800000);
    ck_assert_str_eq(DROP("c", "y"), "0");
}
END_TEST

/* Letters that a subscriber has kept may be older than all that the history has. */
START_TEST(older_than_the_history)
{
    add("99999999999999-1", "c", "{}");
    server_command(server, "HSET t last 99999999999999-1");
    ck_assert_str_eq(DROP("b", "x"), "1");
    ck_assert_str_eq(DROP("b", "y"), "0");
}
END_TEST

/* The event comes from the history if it is still there, else from the letter. */
START_TEST(put_back)
{
#define BACK(id, at, envelope, key)                                                                \
    run(EVB_SCRIPT_LETTER, "10", KEYS, "g:g:c", "g", "l", id, "x", "60000", "0", "c", "g", "e",    \
        at, envelope, key, NULL)
    ck_assert_str_eq(BACK("a", "", "{}", ""), "-1");
    server_command(server, "HSET g c %s", "gg=5 h=7");
    ck_assert_str_eq(BACK("a", "", "{}", ""), "-1");
    server_command(server, "HSET g c %s", "h=7 g=5");
    ck_assert_str_eq(BACK("a", "1-1", "", ""), "-2");
    ck_assert_int_eq(server_command(server, "EXISTS d"), 0);
    add("1-1", "c", "{\"eventId\":\"e\"}");
    add("2-2", "c", "{\"eventId\":\"f\"}");
    ck_assert_str_eq(BACK("a", "1-1", "", ""), "1");
    ck_assert_str_eq(BACK("b", "2-2", "{\"of\":\"letter\"}", ""), "1");
    char *all = server_text(server, "XRANGE g:g:c - +");
    ck_assert_msg(strstr(all, "{\"eventId\":\"e\"}") && strstr(all, "{\"of\":\"letter\"}"), "%s",
                  all);
    free(all);
    ck_assert_int_eq(server_command(server, "EXISTS l"), 0);
    server_command(server, "PEXPIRE g:g:c 900000");
    ck_assert_str_eq(BACK("c", "8-8", "{}", "0123456789abcdef"), "1");
    ck_assert_str_eq(BACK("d", "9-9", "{}", "0123456789abcdef"), "1");
    ck_assert_int_eq(server_command(server, "XLEN g:g:c"), 3); /* the other one waits */
    ck_assert_int_eq(server_command(server, "ZCARD l"), 2);
    ck_assert_int_gt(server_command(server, "PTTL l"), 800000);
}
END_TEST

START_TEST(groups)
{
    ck_assert_str_eq(run(EVB_SCRIPT_GROUP, "1", "k", "1000", NULL), "{0 0 0 0 0 0 0}");
    server_command(server, "XGROUP CREATE k evbus 0 MKSTREAM");
    server_command(server, "XADD k 9000000000000-1 e x"); /* in the future: its age is 0 */
    server_command(server, "XADD k * e x a 2 d 0");
    server_command(server, "XADD k * e x a 0 d 0");
    ck_assert_str_eq(run(EVB_SCRIPT_GROUP, "1", "k", "1000", NULL), "{3 0 1 0 0 0 3}");
    free(server_text(server, "XREADGROUP GROUP evbus m COUNT 2 STREAMS k >"));
    server_command(server, "XCLAIM k evbus (gone) 0 9000000000000-1 RETRYCOUNT 2");
    const char *reply = run(EVB_SCRIPT_GROUP, "1", "k", "100000", NULL);
    ck_assert_msg(!strncmp(reply, "{2 1 2 0 0 0 3 m 1 ", 19), "%s", reply);
    server_command(server, "XCLAIM k evbus (retry) 0 9000000000000-1 RETRYCOUNT 2");
    reply = run(EVB_SCRIPT_GROUP, "1", "k", "100000", NULL);
    ck_assert_msg(!strncmp(reply, "{2 1 2 1 0 0 3 m 1 ", 19), "%s", reply);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("script_letters");
    TCase *tests = tcase_create("letters");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 60);
    tcase_add_test(tests, what_is_a_letter);
    tcase_add_test(tests, letters_are_imported_once);
    tcase_add_test(tests, a_pattern_group_has_its_own_row);
    tcase_add_test(tests, a_letter_with_a_note_leaves_the_store);
    tcase_add_test(tests, counting_does_not_read_the_history);
    tcase_add_test(tests, letters_expire_without_xdel);
    tcase_add_loop_test(tests, letters_without_an_age_limit_lose_their_expiry, 0, 2);
    tcase_add_test(tests, once);
    tcase_add_test(tests, notes_are_tidied_up);
    tcase_add_test(tests, older_than_the_history);
    tcase_add_test(tests, put_back);
    tcase_add_test(tests, groups);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
