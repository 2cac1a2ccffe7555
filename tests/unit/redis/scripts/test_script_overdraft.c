/* test_script_overdraft.c - how far append.lua lets awaited follow-ups exceed maxmemory. */
#include "fixtures/script.h"
#include "redis/conn/error.h"

enum { MIB = 1 << 20, GROUP_MIB = 8, HISTORY_MIB = 64, CHECKED_EVERY = 16 };

#define GROUP_A "g:one:a"
#define GROUP_B "g:two:b"

static char large[MIB + 1];
static const char *history_bytes;
static int outbox_mib;
static int number;

static void set_full(bool full)
{
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %d", full), 0);
}

/* The channels a and b have a group each, and c has none. */
static void start(void)
{
    setup();
    memset(large, 'x', MIB);
    history_bytes = "268435456";
    outbox_mib = 1;
    number = 0;
    ck_assert_int_eq(server_command(server, "HSET g %s 1 a one=1 b two=1", ""), 3);
    set_full(true);
}

/* True if Redis has accepted one event with this tag. Any refusal must be for lack of memory. */
static bool accepts(const char *channel, const char *body, const char *tag)
{
    char first[12];
    snprintf(first, sizeof first, "%d", ++number);
    run(EVB_SCRIPT_APPEND, "8", "s", "t", "m", "l", "g", GROUP_A, GROUP_B, "g:two:a", "0", first,
        "0", "60000", "1000", history_bytes, channel, body, tag, "1", NULL);
    ck_assert_msg(*story == '{' || evb_error_is(story + 1, EVB_ERROR_OOM), "%s", story);
    return *story == '{';
}

/* Returns how many of `most` large follow-ups pass. */
static int fill(const char *channel, int most)
{
    char tag[32];
    int count = 0;
    snprintf(tag, sizeof tag, "1 awaited %d", outbox_mib * MIB);
    while (count < most && accepts(channel, large, tag))
        count++;
    return count;
}

START_TEST(only_awaited_follow_ups_pass)
{
    ck_assert(!accepts("a", "{", "1 exempt"));
    ck_assert(accepts("a", "{", "1 awaited"));
    ck_assert(!accepts("a", "{", "1 exempt"));
    ck_assert(!accepts("a", "{", NULL));
    ck_assert_int_eq(server_command(server, "XLEN s"), 1);
    ck_assert_int_eq(server_command(server, "XLEN " GROUP_A), 1);
}
END_TEST

START_TEST(repeated_call_stores_nothing)
{
    ck_assert_int_eq(fill("a", GROUP_MIB), GROUP_MIB);
    number--;
    ck_assert(accepts("a", large, "1 awaited"));
    ck_assert_ptr_nonnull(strstr(story, " -1}"));
    ck_assert_int_eq(server_command(server, "XLEN " GROUP_A), GROUP_MIB);
}
END_TEST

START_TEST(each_group_has_its_own_allowance)
{
    ck_assert_int_eq(fill("a", 20), GROUP_MIB);
    ck_assert_ptr_nonnull(strstr(story, "allowance of the group one: "));
    ck_assert_str_eq(strrchr(story, ' '), " a");
    ck_assert_int_eq(server_command(server, "XLEN s"), GROUP_MIB);
    ck_assert_int_eq(fill("b", 20), GROUP_MIB);
}
END_TEST

START_TEST(allowance_is_the_size_of_the_outbox)
{
    outbox_mib = 12;
    ck_assert_int_eq(fill("a", 20), outbox_mib);
    ck_assert_int_eq(fill("b", 20), outbox_mib);
}
END_TEST

/* One of them then catches up, which leaves more for the other. */
START_TEST(groups_of_a_channel_share_the_allowance)
{
    outbox_mib = 20;
    set_full(false);
    ck_assert_int_eq(server_command(server, "HSET g a %s", "one=1 two=1"), 0);
    set_full(true);
    ck_assert_int_eq(fill("a", 30), 10);
    ck_assert_int_eq(server_command(server, "XTRIM " GROUP_A " MAXLEN 0"), 10);
    ck_assert_int_eq(fill("a", 30), 5);
    ck_assert_ptr_nonnull(strstr(story, "allowance of the group two: "));
}
END_TEST

/* A due event is stored at maxmemory too, so it does not show that there is free memory. */
START_TEST(free_memory_renews_the_allowance)
{
    ck_assert_int_eq(fill("a", 20), GROUP_MIB);
    for (int i = 0; i < CHECKED_EVERY; i++)
        ck_assert(accepts("c", "{", "1 released"));
    ck_assert_int_eq(fill("a", 20), 0);
    set_full(false);
    for (int i = 0; i < CHECKED_EVERY; i++)
        ck_assert(accepts("c", "{", NULL));
    ck_assert_int_eq(server_command(server, "HEXISTS g (overdraft)"), 0);
    set_full(true);
    ck_assert_int_eq(fill("a", 20), GROUP_MIB);
}
END_TEST

START_TEST(accounts_survive_the_eviction_of_the_history)
{
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory-policy volatile-lru"), 0);
    ck_assert_int_eq(fill("a", 20), GROUP_MIB);
    ck_assert_int_eq(server_command(server, "EXISTS s t m"), 0);
    ck_assert_int_eq(server_command(server, "XTRIM " GROUP_A " MAXLEN %d", GROUP_MIB - 3), 3);
    ck_assert_int_eq(fill("a", 20), 3);
}
END_TEST

START_TEST(growing_history_has_an_allowance)
{
    ck_assert_int_eq(fill("c", 2 * HISTORY_MIB), HISTORY_MIB);
    ck_assert_ptr_nonnull(strstr(story, "allowance of the history: "));
}
END_TEST

/* As when each follow-up replaces an acknowledged job. */
START_TEST(history_is_charged_at_most_the_excess)
{
    ck_assert_int_eq(fill("c", 2 * HISTORY_MIB), HISTORY_MIB);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory %d", HISTORY_MIB * MIB / 2), 0);
    ck_assert_int_eq(fill("c", 4), 4);
}
END_TEST

START_TEST(history_at_its_limit_needs_no_allowance)
{
    history_bytes = "4194304";
    ck_assert_int_eq(fill("c", HISTORY_MIB + 8), HISTORY_MIB + 8);
    ck_assert_int_le(server_command(server, "XLEN s"), 5);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script overdraft");
    TCase *tests = tcase_create("redis script overdraft");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, start, teardown);
    tcase_add_test(tests, only_awaited_follow_ups_pass);
    tcase_add_test(tests, repeated_call_stores_nothing);
    tcase_add_test(tests, each_group_has_its_own_allowance);
    tcase_add_test(tests, allowance_is_the_size_of_the_outbox);
    tcase_add_test(tests, groups_of_a_channel_share_the_allowance);
    tcase_add_test(tests, free_memory_renews_the_allowance);
    tcase_add_test(tests, accounts_survive_the_eviction_of_the_history);
    tcase_add_test(tests, growing_history_has_an_allowance);
    tcase_add_test(tests, history_is_charged_at_most_the_excess);
    tcase_add_test(tests, history_at_its_limit_needs_no_allowance);
    return suite_run(suite, argc, argv);
}
