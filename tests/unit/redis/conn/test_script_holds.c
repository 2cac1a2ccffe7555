/* test_script_holds.c - how far append.lua spares unread events beyond a default size or count,
 * with small limits that are marked as defaults; on a real redis-server. */
#include "base/list.h"
#include "fixtures/script.h"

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

static void add(int row, int count)
{
    static char event[BYTES + 1];
    memset(event, 'x', BYTES);
    while (count--) {
        run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", published ? "1" : "0",
            EVB_NUMBER(published + 1), "0", "86400000", limits[row].max_events,
            limits[row].max_bytes, "a", event, NULL);
        ck_assert_msg(*story == '{', "%s", story);
        published++;
    }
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

int main(int argc, char **argv)
{
    Suite *suite = suite_create("scripts: holds");
    suite_use_fixture(setup, teardown);
    suite_add_loop(suite, NULL, unread_events_exceed_a_default_four_times, 60, EVB_COUNT(limits));
    suite_add_loop(suite, NULL, guest_limits_a_history_that_only_holds_keep, 60, 2);
    return suite_run(suite, argc, argv);
}
