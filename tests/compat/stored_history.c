/* stored_history.c - the cases of stored.c for the history's limits, holds, ranges and
 * summaries. */
#include "compat/stored.h"
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/stream.h"
#include "harness/until.h"
#include <evbus.h>
#include <stdlib.h>
#include <string.h>

static void await_in_status_report(const char *text)
{
    evbus *observer = server_bus(server, "bus.role", "observer", NULL);
    expect_connected(observer, FAST_MS);
    bool has = false;
    for (struct wait w = wait_for(FAST_MS); !has;) {
        ck_assert_msg(wait_more(&w), "no report has %s", text);
        char *reports = evbus_services_json(observer, 500);
        has = reports && strstr(reports, text);
        evbus_string_free(reports);
    }
    bus_end(observer);
}

/* Each version records a part of the limits. Then both apply all of them without any setting. */
START_TEST(recorded_limits)
{
    struct child member;
    setup(_i, false);
    server_command(server, "XADD " STREAM_KEY " %lld-1 c evbus:events:old e x",
                   (long long)now_wall_us() / 1000 - 5LL * HOUR_MS);
    start(&member, first_kind, "history.ttl=8d history.max.bytes=1GiB");
    finish(&member);
    start(&member, second_kind, "history.max.events=2000000");
    finish(&member);

    for (int i = 0; i < 2; i++) {
        start(&member, i ? second_kind : other_kind, "");
        await_in_status_report("{\"history.ttl\":\"192h\",\"history.max.events\":\"2000000\","
                               "\"history.max.bytes\":\"1GiB\"}");
        finish(&member);
        ck_assert_int_eq(server_command(server, "XLEN " STREAM_KEY), 1);
    }
    teardown();
}
END_TEST

/* Reads the three events of the type "rare", and returns how many XRANGE calls that took. */
static int count_reads_for_rare_events(const char *kind)
{
    static const char label[] = "cmdstat_xrange:calls=";
    struct child reader;
    start(&reader, kind, "");
    ck_assert_int_eq(server_command(server, "CONFIG RESETSTAT"), 0);
    tell(&reader, "sub rare ok rare from=all");
    expect_in_order(&reader, "rare", 1, 3);
    finish(&reader);

    char *stats = server_text(server, "INFO commandstats");
    const char *calls = strstr(stats, label);
    ck_assert_ptr_nonnull(calls);
    int count = atoi(calls + strlen(label));
    free(stats);
    return count;
}

/* One version summarizes the history. The other skips the blocks without a wanted type, and
 * removes the summaries of trimmed events. */
START_TEST(summaries)
{
    struct child member;
    setup(_i, false);
    start(&member, first_kind, "");
    for (int n = 1; n <= 3; n++) {
        tell(&member, "publish common 1 2000 0");
        tell(&member, "publish rare %d %d 0", n, n);
    }
    finish(&member);

    int scanning = count_reads_for_rare_events(first_kind);
    ck_assert(reply_has("HKEYS " STREAM_STATE, "types:"));
    ck_assert_int_lt(count_reads_for_rare_events(second_kind), scanning / 3);

    ck_assert_int_gt(server_command(server, "XTRIM " STREAM_KEY " MAXLEN 0"), 0);
    start(&member, second_kind, "");
    await_count(server, "HEXISTS " STREAM_STATE " summaries", 0);
    ck_assert(!reply_has("HKEYS " STREAM_STATE, "types:"));
    finish(&member);
    teardown();
}
END_TEST

/* The first half of each of blocks 1 to 3 has too many long types for the whole block. */
static void publish_long_types(void)
{
    struct child publisher;
    start(&publisher, first_kind, "");
    tell(&publisher, "publish common 1 255 0");
    for (int block = 1; block <= 3; block++) {
        for (int user = 0; user < 64; user++)
            tell(&publisher, "publish user.%058d 1 2 0", user);
        tell(&publisher, "publish common 1 127 0");
        tell(&publisher, "publish rare %d %d 0", block, block);
    }
    tell(&publisher, "publish common 1 1 0");
    finish(&publisher);
}

static bool has_digests(int block)
{
    char command[80];
    snprintf(command, sizeof command, "HGET " STREAM_STATE " types:%d", block);
    return reply_has(command, "#\n");
}

/* Reads the rare events from the second half of block 2 on. */
static void resume_inside_block(const char *kind)
{
    struct child reader;
    char *position = server_text(server, "EVAL %s 1 " STREAM_KEY,
                                 "return redis.call('XRANGE', KEYS[1], '-', '+')[650][1]");
    start(&reader, kind, "");
    tell(&reader, "sub rare ok rare from=%s", position);
    expect_in_order(&reader, "rare", 2, 3);
    finish(&reader);
    free(position);
}

/* One version keeps the other's digests, and removes those of trimmed events. */
START_TEST(summaries_with_digests)
{
    struct child member;
    setup(_i, false);
    publish_long_types();
    count_reads_for_rare_events(first_kind);
    count_reads_for_rare_events(second_kind);
    ck_assert(has_digests(1) && has_digests(2) && has_digests(3));

    resume_inside_block(second_kind);
    ck_assert(has_digests(2));

    ck_assert_int_gt(server_command(server, "XTRIM " STREAM_KEY " MAXLEN 0"), 0);
    start(&member, second_kind, "");
    await_count(server, "HEXISTS " STREAM_STATE " summaries", 0);
    ck_assert(!reply_has("HKEYS " STREAM_STATE, "types:"));
    finish(&member);
    teardown();
}
END_TEST

/* One version writes the digests, and the other skips blocks by them. */
START_TEST(digests)
{
    enum { BLOCKS = 24 };
    struct child member;
    setup(_i, false);
    start(&member, first_kind, "");
    for (int block = 1; block <= BLOCKS; block++)
        for (int user = 0; user < 64; user++)
            tell(&member, "publish user.%058d 1 4 0", user);
    tell(&member, "publish rare 1 3 0");
    finish(&member);

    int scanning = count_reads_for_rare_events(first_kind);
    ck_assert(has_digests(1) && has_digests(BLOCKS - 1));
    ck_assert_int_lt(count_reads_for_rare_events(second_kind), scanning / 3);
    teardown();
}
END_TEST

/* After history.ttl, the events behind a checkpoint remain. One of 0.15.0 has no hold yet. A
 * leader's hold can lag, so only the event from before the subscription must go. */
START_TEST(unread_events)
{
    const char *holder = variant_of(_i) ? "leader" : "durable";
    struct child member;
    setup_with_clock(_i, 0);
    start(&member, first_kind, "");
    tell(&member, "publish old 1 1 0");
    finish(&member);
    start(&member, first_kind, "");
    tell(&member, "sub work ok task %s=reports", holder);
    tell(&member, "publish task 1 2 0");
    await(&member, NULL, "work", 1, 2);
    finish(&member);
    start(&member, first_kind, "");
    tell(&member, "publish task 3 5 0");
    finish(&member);

    clock_server_set(server, 3 * HOUR_MS / 1000);
    start(&member, second_kind, "");
    for (struct wait w = wait_for(FAST_MS); server_command(server, "XLEN " STREAM_KEY) == 6;)
        ck_assert_msg(wait_more(&w), "the history is not trimmed");
    tell(&member, "sub work ok task %s=reports", holder);
    expect_in_order(&member, "work", 3, 5);
    finish(&member);
    teardown();
}
END_TEST

/* Each version publishes more than a range, and the second catches up through all events. */
START_TEST(ranges)
{
    struct child member;
    setup(_i, false);
    for (int n = 0; n < 2000; n += 1000) {
        start(&member, n ? second_kind : first_kind, "");
        tell(&member, "publish task.%058d %d %d 0", 0, n + 1, n + 1000);
        finish(&member);
    }
    ck_assert_int_eq(server_command(server, "HEXISTS " STREAM_STATE " ranges"), 1);

    start(&member, second_kind, "");
    tell(&member, "sub all ok task.* from=all");
    expect_in_order(&member, "all", 1, 2000);
    finish(&member);
    teardown();
}
END_TEST

void add_history_cases(Suite *suite)
{
    add(suite, "recorded_limits", recorded_limits, 1);
    add(suite, "summaries", summaries, 1);
    add(suite, "summaries_with_digests", summaries_with_digests, 1);
    add(suite, "digests", digests, 1);
    add(suite, "unread_events", unread_events, 2);
    add(suite, "ranges", ranges, 1);
}
