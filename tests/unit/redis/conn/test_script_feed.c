/* test_script_feed.c - feed.lua gives a group only events of its own history. */
#include "fixtures/script.h"

#define OWN     "{\"node\":\"aaaaaaaaaaaaaaaa\",\"data\":1}"
#define FOREIGN "{\"node\":\"bbbbbbbbbbbbbbbb\",\"data\":1}"
#define FEED(upto, ...)                                                                            \
    run(EVB_SCRIPT_FEED, "6", "g", "f", "l", "t", "r", "s", "me", "9000", upto, "name",            \
        "p:", "a.*", "none", "control", __VA_ARGS__)

/* The group is at 100-10. The history has lost 11 and 12, and has 13 and a bundle of 14 to 16. */
static void fill(void)
{
    server_command(server, "HSET f at 100-10");
    server_command(server, "XADD s 300-13 c p:a.b e %s", OWN);
    server_command(server, "XADD s 400-16 c p:a.b e %s k 3", OWN);
    server_command(server, "HSET t last 400-16");
}

static const struct {
    const char *position, *event;
    bool is_own, is_own_if_empty;
} events[] = {
    {"200-11", OWN, true, true},       {"300-13", OWN, true, true},
    {"400-14", OWN, true, true},       {"400-16", OWN, true, true},
    {"200-3", FOREIGN, false, false},  {"200-17", FOREIGN, false, false},
    {"300-13", FOREIGN, false, true},  {"350-14", FOREIGN, false, true},
    {"400-17", FOREIGN, false, false}, {"500-12", FOREIGN, false, false},
};

START_TEST(events_are_checked_against_the_history)
{
    for (int is_empty = 0; is_empty < 2; is_empty++)
        for (size_t i = 0; i < sizeof events / sizeof *events; i++) {
            server_command(server, "FLUSHALL");
            fill();
            if (is_empty)
                server_command(server, "XTRIM s MAXLEN 0");
            bool is_own = is_empty ? events[i].is_own_if_empty : events[i].is_own;
            FEED("", events[i].position, "", events[i].event, NULL);
            ck_assert_msg(server_command(server, "XLEN g") == is_own, "%zu: %s", i, story);
            ck_assert_str_eq(ask("HGET f %s", "at"), is_own ? events[i].position : "100-10");
        }
}
END_TEST

START_TEST(the_group_moves_only_to_its_own_positions)
{
    fill();
    FEED("500-2", NULL);
    ck_assert_str_eq(ask("HGET f %s", "at"), "100-10");
    FEED("400-16", NULL);
    ck_assert_str_eq(ask("HGET f %s", "at"), "400-16");
}
END_TEST

/* After a flush, live events can make a member call before it has registered the group again. */
START_TEST(an_unregistered_group_gets_no_position)
{
    fill();
    server_command(server, "DEL f");
    FEED("", NULL);
    FEED("", "400-16", "", OWN, NULL);
    ck_assert_int_eq(server_command(server, "EXISTS f g r"), 0);
    server_command(server, "HSET r p:a.* name=1");
    FEED("", NULL);
    ck_assert_str_eq(ask("HGET f %s", "at"), "400-16");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script feed");
    TCase *tests = tcase_create("feed");
    tcase_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, events_are_checked_against_the_history);
    tcase_add_test(tests, the_group_moves_only_to_its_own_positions);
    tcase_add_test(tests, an_unregistered_group_gets_no_position);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
