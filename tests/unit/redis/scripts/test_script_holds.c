/* test_script_holds.c - how far append.lua spares unread events beyond a default size or count,
 * and how far refused writes shrink the history. With small limits that are marked as defaults; on
 * a real redis-server. */
#include "base/list.h"
#include "fixtures/script.h"
#include "harness/soon.h"
#include "harness/until.h"

enum { MIB = 1 << 20, BYTES = 3000 };

static const struct {
    const char *max_events, *max_bytes;
    int plain;  /* events that fit within these limits */
    int factor; /* for unread events */
} limits[] = {{"+1000000", "+1048576", MIB / 3272, 4},
              {"+320", "1073741824", 320, 4},
              {"1000000", "1048576", MIB / 3272, 1},
              {"320", "+268435456", 320, 1}};

static int published;

/* False if Redis refuses the event. */
static bool append(const char *max_events, const char *max_bytes)
{
    static char event[BYTES + 1];
    memset(event, 'x', BYTES);
    run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", published ? "1" : "0",
        EVB_NUMBER(published + 1), "0", "86400000", max_events, max_bytes, "a", event, NULL);
    bool is_accepted = *story == '{';
    published += is_accepted;
    return is_accepted;
}

static void add(int row, int count)
{
    while (count--)
        ck_assert_msg(append(limits[row].max_events, limits[row].max_bytes), "%s", story);
}

static void hold_at_the_end(void)
{
    run(EVB_SCRIPT_HOLD, "3", "s", "t", "l", "durable totals", ask("HGET t last", NULL), "", "0",
        "import", NULL);
    ck_assert_str_eq(story, "1");
}

static void expect_about(int events)
{
    long long length = server_command(server, "XLEN s");
    ck_assert_msg(length > events * 85 / 100 && length < events * 115 / 100, "%lld events, not %d",
                  length, events);
}

START_TEST(unread_events_exceed_a_default_four_times)
{
    int plain = limits[_i].plain, factor = limits[_i].factor;
    published = 0;
    FENCE("3600000");
    add(_i, 2 * plain);
    expect_about(plain);

    hold_at_the_end();
    add(_i, 2 * plain);
    expect_about(factor == 1 ? plain : 2 * plain);
    add(_i, 3 * plain);
    expect_about(factor * plain);

    hold_at_the_end();
    add(_i, plain / 4);
    expect_about(plain);
}
END_TEST

/* "?" marks a guest's defaults, which yield while a service uses the history. */
START_TEST(guest_limits_a_history_that_only_holds_keep)
{
    static const struct {
        const char *hours_left;
        bool is_trimmed;
    } rows[] = {{"190", false}, {"170", true}};
    server_command(server, "CONFIG SET stream-node-max-entries 2");
    FENCE("3600000");
    server_command(server, "PEXPIRE t %lld", atoll(rows[_i].hours_left) * 3600000);
    for (int i = 1; i <= 100; i++)
        run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", EVB_NUMBER(i), "0", "?43200000",
            "?10", "?268435456", "a", "{", NULL);
    ck_assert_int_eq(server_command(server, "XLEN s") < 100, rows[_i].is_trimmed);
}
END_TEST

static void hold_for_a_copy(int unattended_ms)
{
    run(EVB_SCRIPT_HOLD, "3", "s", "t", "l", "group g:a", ask("HGET t last", NULL), "",
        EVB_NUMBER(unattended_ms), "", NULL);
    server_command(server, "HSET t owed %s", "0 0");
}

START_TEST(no_limit_trims_an_attended_copy)
{
    enum { MINUTE = 60000 };
    int plain = limits[_i].plain, count = limits[_i].factor * plain + plain / 2;
    published = 0;
    FENCE("3600000");
    add(_i, 1);
    hold_for_a_copy(59 * MINUTE);
    add(_i, count);
    EXPECT_SOON(FENCE("1") && atoi(ask("HGET t overdue", NULL)) == published);
    ck_assert_int_ge(server_command(server, "XLEN s"), count);

    server_command(server, "HSET t %s %s", "hold group g:a", "1-1 1");
    server_command(server, "HDEL t held");
    server_command(server, "HSET t owed %s", "0 0");
    add(_i, plain / 4);
    expect_about(plain);
    ck_assert_int_eq(server_command(server, "HEXISTS t owed"), 0);
}
END_TEST

/* A call frees about 64 MiB. */
START_TEST(trimming_works_in_steps)
{
    enum { EVENTS = 1500 };
    server_command(server, "EVAL %s 1 s %d",
                   "local e = ('x'):rep(64000) for i = 1, ARGV[1] + 0 do "
                   "redis.call('XADD', KEYS[1], '1-' .. i, 'c', 'a', 'e', e) end",
                   EVENTS);
    published = 0;
    if (_i)
        add(2, 1);
    else
        FENCE("3600000");
    ck_assert_int_gt(server_command(server, "XLEN s"), EVENTS / 5);
    ck_assert_int_lt(server_command(server, "XLEN s"), EVENTS / 2);
    if (_i)
        add(2, 32);
    else
        FENCE("3600000");
    ck_assert_int_lt(server_command(server, "XLEN s"), 64);
}
END_TEST

static void refuse(const char *max_bytes, int count)
{
    while (count--)
        ck_assert_msg(!append("+1000000", max_bytes) && strstr(story, "OOM"), "%s", story);
}

/* The history keeps a quarter of its largest refused size, or 8 MiB if that is more. A partition
 * with less than the default size of 256 MiB keeps its share of the 8 MiB. */
START_TEST(hidden_maxmemory_shrinks_the_history_to_a_floor)
{
    enum { EVENTS = 640 };
    static const struct {
        const char *max_bytes;
        int kept;
    } rows[] = {{"+4194304", EVENTS / 4}, {"+33554432", MIB / 3272}};
    published = 0;
    ck_assert_int_eq(server_command(server, "ACL SETUSER default -info"), 0);
    while (published < EVENTS)
        ck_assert_msg(append("+1000000", rows[_i].max_bytes), "%s", story);
    ck_assert_int_eq(server_command(server, "CONFIG SET maxmemory 1"), 0);

    refuse(rows[_i].max_bytes, 1);
    expect_about(EVENTS * 3 / 4);
    refuse(rows[_i].max_bytes, 20);
    expect_about(rows[_i].kept);
}
END_TEST

/* Without maxmemory, two groups share the size in the arguments, which is 1 GiB for a bus. */
START_TEST(largest_abandoned_group_yields_to_the_shared_size)
{
    static const char fill[] =
        "redis.call('HSET', KEYS[1], ARGV[1], 'g=' .. (redis.call('TIME')[1] + 86400) .. '000', "
        "'(ttl) g:' .. ARGV[1], '604800000.518400000') for i = 1, ARGV[2] + 0 do "
        "redis.call('XADD', KEYS[1] .. ':g:' .. ARGV[1], '*', 'e', ('x'):rep(10000)) end";
    server_command(server, "EVAL %s 1 g a 30", fill);
    server_command(server, "EVAL %s 1 g b 20", fill);
    run(EVB_SCRIPT_FORGET, "3", "g", "g:g:a", "g:g:b", "in", "60000", "60000", "0",
        _i ? "400000" : "600000", "0", "1", "1", NULL);
    ck_assert_str_eq(story, _i ? "{a g 30}" : "{}");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("scripts: holds");
    suite_use_fixture(setup, teardown);
    suite_add_loop(suite, NULL, unread_events_exceed_a_default_four_times, 60, EVB_COUNT(limits));
    suite_add_loop(suite, NULL, guest_limits_a_history_that_only_holds_keep, 60, 2);
    suite_add_loop(suite, NULL, no_limit_trims_an_attended_copy, 60, EVB_COUNT(limits));
    suite_add_loop(suite, NULL, trimming_works_in_steps, 60, 2);
    suite_add_loop(suite, NULL, hidden_maxmemory_shrinks_the_history_to_a_floor, 60, 2);
    suite_add_loop(suite, NULL, largest_abandoned_group_yields_to_the_shared_size, 60, 2);
    return suite_run(suite, argc, argv);
}
