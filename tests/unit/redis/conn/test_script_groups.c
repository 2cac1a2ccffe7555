/* test_script_groups.c - the shortcuts that keep scripts cheap beside many groups and members. */
#include "base/list.h"
#include "fixtures/script.h"

#define REGISTRY "group:{0}"
#define ROW_A    "a\tp:a.\tp:\ta.*\n"
#define ROW_B    "b\tp:b.\tp:\tb.*\n"
#define ROW_C    "c\tp:c.\tp:\tc.*\n"

/* What a publisher says after it has found no group for "c.x" in the list ROW_A ROW_B. */
#define NONE_MATCHES "0 28\n" ROW_B

static const char *const changed_lists[] = {
    ROW_A ROW_B ROW_C, ROW_B ROW_C, ROW_A ROW_C, ROW_C ROW_A ROW_B, ROW_C,
};

static const char *append_beside(const char *list)
{
    server_command(server, "HSET " REGISTRY " %s 1 (patterns) %s", "", list);
    return run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", REGISTRY, "0", "1", NONE_MATCHES,
               "60000", "100", "1000000", "p:c.x", "{", NULL);
}

START_TEST(an_outdated_list_is_corrected)
{
    ck_assert_int_eq(strlen(ROW_A ROW_B), 28);
    ck_assert_msg(strstr(append_beside(changed_lists[_i]), "{GROUPS (patterns) "), "%s", story);
    ck_assert_ptr_nonnull(strstr(story, changed_lists[_i]));
    ck_assert_int_eq(server_command(server, "XLEN s"), 0);
}
END_TEST

START_TEST(an_unrelated_event_leaves_pattern_groups_current)
{
    char fanned[80];
    append_beside(ROW_A ROW_B);
    snprintf(fanned, sizeof fanned, "0-0 %.60s", ask("HGET t %s", "last"));
    ck_assert_int_eq(server_command(server, "XLEN s"), 1);
    ck_assert_str_eq(ask("HGET t %s", "fanned"), fanned);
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
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
