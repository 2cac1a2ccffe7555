/* test_script_feed.c - feed.lua keeps a pattern group's lease and hold, and
 * settle_ordered.lua advances each ordering key once. */
#include "fixtures/script.h"

#define OWN "{\"node\":\"aaaaaaaaaaaaaaaa\",\"data\":1}"
#define CALL(key, member, seen)                                                                    \
    run(EVB_SCRIPT_FEED, "6", "g", "f", "l", "t", "r", "s", "name", "p:", "a.*", key, "control",   \
        member, "90000", seen, NULL)
#define FEED(key, member) CALL(key, member, "")
#define VERIFY(seen)      CALL("none", "me", seen)

/* The group is at 100-10. The history has lost 11 and 12, and has 13 and a bundle of 14 to 16. */
static void fill(void)
{
    server_command(server, "HSET f at 100-10");
    server_command(server, "XADD s 300-13 c p:a.b e %s", OWN);
    server_command(server, "XADD s 400-16 c p:a.b e %s k 3", OWN);
    server_command(server, "HSET t last 400-16");
}

/* No member listens here. That ends the lease only of one that Redis has seen listening. */
START_TEST(only_the_member_with_the_lease_sets_the_key)
{
    fill();
    FEED("type", "me");
    FEED("none", "other");
    ck_assert_str_eq(ask("HGET f %s", "key"), "type");
    server_command(server, _i ? "HSET f heard 1" : "HSET f till 1");
    FEED("none", "other");
    ck_assert_str_eq(ask("HGET f %s", "key"), "none");
}
END_TEST

/* Keys of a deleted stream keep the group from catching up. */
START_TEST(a_member_renews_the_hold_of_a_group_that_lags)
{
    fill();
    server_command(server, "HSET t epoch 1 %s %s", "hold group (patterns)", "50-5 1");
    server_command(server, "HSET f orphans 1");
    server_command(server, "XADD g * e %s", OWN);
    FEED("none", "me");
    const char *hold = ask("HGET t %s", "hold group (patterns)");
    ck_assert_msg(strncmp(hold, "50-5 ", 5) == 0 && strlen(hold) >= 5 + 13, "%s", hold);
}
END_TEST

/* After a flush, a member can call before it has registered the group again. */
START_TEST(an_unregistered_group_gets_no_position)
{
    fill();
    server_command(server, "DEL f");
    FEED("none", "me");
    ck_assert_int_eq(server_command(server, "EXISTS f g r"), 0);
    server_command(server, "HSET r p:a.* name=1");
    FEED("none", "me");
    ck_assert_str_eq(ask("HGET f %s", "at"), "400-16");
}
END_TEST

/* The history's entries are 300-13 and 400-16. */
START_TEST(a_rollback_differs_from_trimming)
{
    static const struct {
        const char *seen, *result;
    } rows[] = {
        {"300-13", "-1"},  {"400-15", "-1"}, /* stored, also within a bundle */
        {"200-12", "-1"},                    /* trimmed */
        {"500-17", "400"},                   /* beyond the end */
        {"350-14", "300"}, {"200-13", "0"},  /* their numbers were reused */
    };
    fill();
    server_command(server, "HSET f at 400-16");
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        char expected[40];
        snprintf(expected, sizeof expected, "{400-16 0 0 %s }", rows[i].result);
        ck_assert_str_eq(VERIFY(rows[i].seen), expected);
    }

    server_command(server, "DEL s");
    ck_assert_str_eq(VERIFY("300-13"), "{400-16 0 0 -1 }"); /* the history has expired */
    server_command(server, "XADD s 350-1 c p:a.b e %s", OWN);
    ck_assert_str_eq(VERIFY("300-13"), "{400-16 0 0 -1 }"); /* and its numbers have restarted */
}
END_TEST

#define A          "000000000000000a"
#define B          "000000000000000b"
#define C          "000000000000000c"
#define FREED(...) run(EVB_SCRIPT_FREED, "2", "g", "l", "me", __VA_ARGS__, NULL)

static void deliver(const char *member, const char *id, const char *key)
{
    server_command(server, "XADD g %s e old a 0 d 0 k %s", id, key);
    server_command(server, "XREADGROUP GROUP evbus %s STREAMS g >", member);
    server_command(server, "ZADD l 0 %s", key);
}

/* The keys A, B and C are in flight. Two events wait for A, and one for B. */
static void fill_line(const char *member_with_b)
{
    server_command(server, "XGROUP CREATE g evbus 0 MKSTREAM");
    deliver("me", "1-1", A);
    deliver(member_with_b, "2-1", B);
    deliver("me", "3-1", C);
    server_command(server, "ZADD l 0 " A "0000000000000001a1 0 " A "0000000000000002a2 0 " B
                           "0000000000000003b1");
}

/* The events in the stream, a bar, and then the line: each key's letter or a waiting event. */
static const char *jobs(void)
{
    return ask("EVAL %s 2 g l", "local all = {} "
                                "for _, one in ipairs(redis.call('XRANGE', KEYS[1], '-', '+')) do "
                                "all[#all + 1] = one[2][2] end all[#all + 1] = '|' "
                                "for _, one in ipairs(redis.call('ZRANGE', KEYS[2], 0, -1)) do "
                                "all[#all + 1] = one:sub(#one > 16 and 33 or 16) end "
                                "return table.concat(all, ' ')");
}

START_TEST(entries_are_settled_in_any_order)
{
    fill_line("me");
    ck_assert_str_eq(FREED("2-1", B, "1-1", A, "3-1", C), "3");
    ck_assert_str_eq(jobs(), "b1 a1 | a a2 b");
}
END_TEST

START_TEST(an_entry_of_another_member_keeps_its_key)
{
    fill_line("other");
    ck_assert_str_eq(FREED("1-1", A, "2-1", B, "3-1", C), "2");
    ck_assert_str_eq(jobs(), "old a1 | a a2 b b1");
}
END_TEST

START_TEST(renewal_leaves_an_entry_to_the_member_that_took_it_over)
{
    fill_line("other");
    ck_assert_str_eq(run(EVB_SCRIPT_HELD, "1", "g", "me", "1-1", "2-1", "3-1", "4-1", NULL),
                     "{1-1 3-1}");
    ck_assert_str_eq(run(EVB_SCRIPT_HELD, "1", "g", "other", "2-1", NULL), "{2-1}");
}
END_TEST

START_TEST(a_deleted_entry_frees_no_key)
{
    fill_line("me");
    server_command(server, "XDEL g 1-1 3-1");
    ck_assert_str_eq(FREED("1-1", A, "2-1", B, "3-1", C), "3");
    ck_assert_str_eq(jobs(), "b1 | a a1 a2 b c");
}
END_TEST

START_TEST(a_repeated_key_ends_the_call)
{
    fill_line("me");
    deliver("me", "4-1", A);
    ck_assert_str_eq(FREED("1-1", A, "3-1", C, "4-1", A, "2-1", B), "-2");
    ck_assert_str_eq(FREED("4-1", A, "2-1", B), "2");
    ck_assert_str_eq(jobs(), "a1 a2 b1 | a b");
}
END_TEST

static const char *const denied[] = {"-xadd", "-zadd", "-zremrangebyscore"};

START_TEST(a_denied_command_loses_no_waiting_event)
{
    fill_line("me");
    ck_assert_str_eq(ask("ACL SETUSER default %s", denied[_i]), "OK");
    ck_assert_msg(*FREED("1-1", A, "2-1", B) == '!', "%s", story);
    ck_assert_str_eq(ask("ACL SETUSER default %s", "+@all"), "OK");
    ck_assert_str_eq(FREED("1-1", A, "2-1", B), "2");
    ck_assert_str_eq(jobs(), "old a1 b1 | a a2 b c");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script feed");
    TCase *tests = tcase_create("feed");
    tcase_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, only_the_member_with_the_lease_sets_the_key, 0, 2);
    tcase_add_test(tests, a_member_renews_the_hold_of_a_group_that_lags);
    tcase_add_test(tests, an_unregistered_group_gets_no_position);
    tcase_add_test(tests, a_rollback_differs_from_trimming);
    tcase_add_test(tests, entries_are_settled_in_any_order);
    tcase_add_test(tests, an_entry_of_another_member_keeps_its_key);
    tcase_add_test(tests, renewal_leaves_an_entry_to_the_member_that_took_it_over);
    tcase_add_test(tests, a_deleted_entry_frees_no_key);
    tcase_add_test(tests, a_repeated_key_ends_the_call);
    tcase_add_loop_test(tests, a_denied_command_loses_no_waiting_event, 0, 3);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
