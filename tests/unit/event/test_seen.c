/* test_seen.c - marks of nodes and the window of foreign ids. */
#include "event/event.h"
#include "event/seen.h"
#include "harness/check.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define A "aaaaaaaaaaaaaaaa"
#define B "bbbbbbbbbbbbbbbb"

static struct evb_seen seen;

static void setup(void)
{
    evb_seen_init(&seen, 3, 1000);
}

static void teardown(void)
{
    evb_seen_fini(&seen);
}

static bool id(const char *text, int64_t now_ms)
{
    return evb_seen_id(&seen, text, strlen(text), 0, now_ms);
}

/* Event `seq` of a node, as its only maker made it. */
static bool seq(const char *node, uint64_t number, int64_t now_ms)
{
    return evb_seen_seq(&seen, node, number, (uint32_t)number * 7, EVB_SEEN_OTHER, now_ms);
}

START_TEST(once_each)
{
    ck_assert(seq(A, 5, 0));
    ck_assert(!seq(A, 5, 0)); /* SUBSCRIBE and PSUBSCRIBE both sent it */
    ck_assert(seq(B, 5, 0));
    ck_assert(seq(A, 7, 0)); /* 6 went elsewhere, or comes late */
    ck_assert(seq(A, 6, 0));
    ck_assert(!seq(A, 6, 0));
    ck_assert(!seq(A, 5, 0));
    ck_assert(!seq(A, 7, 0));
    ck_assert(!seq(B, 5, 0));
    ck_assert_uint_eq(seen.nodes.count, 2);
}
END_TEST

/* Somebody publishes numbers of others: the one that is next, all that follow, the highest there
 * is. */
START_TEST(forged_numbers_hide_nothing)
{
    const uint32_t forged = 2000000000;
    ck_assert(seq(A, 5, 0));
    for (uint64_t number = 6; number < 2000; number++)
        ck_assert(evb_seen_seq(&seen, A, number, forged, EVB_SEEN_OTHER, 0));
    ck_assert(evb_seen_seq(&seen, A, UINT64_MAX, forged, EVB_SEEN_OTHER, 0));
    for (uint64_t number = 6; number < 3000; number++) {
        ck_assert(seq(A, number, 0));
        ck_assert(!seq(A, number, 0));
    }
}
END_TEST

/* By which an event is known: type and id. */
START_TEST(marks)
{
    evbus_event *event[4];
    static const char *const words[4][2] = {{"a", "1"}, {"a", "2"}, {"b", "1"}, {"a", "1"}};
    for (int i = 0; i < 4; i++) {
        event[i] = evb_event_make(words[i][0], 1, NULL, 0, false);
        ck_assert_int_eq(evbus_event_set_id(event[i], words[i][1]), 0);
    }
    for (int i = 1; i < 4; i++)
        ck_assert_int_eq(evb_seen_mark(event[0]) == evb_seen_mark(event[i]), i == 3);
    for (int i = 0; i < 4; i++)
        evbus_event_unref(event[i]);
}
END_TEST

/* All numbers, each third, each 64th, each 4096th: half of what is remembered is remembered surely. */
START_TEST(the_last_are_remembered)
{
    static const uint64_t widths[] = {1, 3, 64, 4096};
    const uint64_t width = widths[_i], count = 4 * EVB_SEEN_EVENTS, sure = EVB_SEEN_EVENTS / 2;
    for (uint64_t i = 1; i <= count; i++) {
        ck_assert(seq(A, i * width, 0));
        if (i > sure && i % 5 == 0)
            ck_assert_msg(!seq(A, (i - sure) * width, 0), "%" PRIu64 " of %" PRIu64, i - sure, i);
    }
    ck_assert(seq(A, width, 0)); /* forgotten: a double beats a loss */
    ck_assert_uint_le(seen.bytes, EVB_SEEN_EVENTS * sizeof(uint64_t));
}
END_TEST

/* A subscriber joins late. After a failover the publisher resends its window, which begins with
 * events that the subscriber has never received. */
START_TEST(older_events_do_not_evict_newer_ones)
{
    char node[EVB_NODE_LENGTH + 1];
    for (uint64_t joined = 2; joined < 500; joined++) {
        snprintf(node, sizeof node, "%016" PRIx64, joined);
        for (uint64_t number = joined; number < joined + 28; number++)
            ck_assert(seq(node, number, 0));
        for (uint64_t number = 1; number < joined + 28; number++)
            if (seq(node, number, 0) != (number < joined))
                ck_abort_msg("event %" PRIu64 ", joined at %" PRIu64, number, joined);
    }
}
END_TEST

/* A subscriber to some of a node's types receives bursts of numbers with irregular gaps. */
START_TEST(nothing_is_forgotten_while_the_table_grows)
{
    static uint64_t numbers[EVB_SEEN_EVENTS / 2];
    uint64_t state = (uint64_t)_i, number = 0;
    for (size_t i = 0; i < EVB_SEEN_EVENTS / 2; i++) {
        state = state * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
        number += state >> 62 ? 1 : 1 + (state >> 32) % 200;
        numbers[i] = number;
        if (!seq(A, number, 0))
            ck_abort_msg("event %zu was taken for a duplicate", i);
    }
    for (size_t i = 0; i < EVB_SEEN_EVENTS / 2; i++)
        if (seq(A, numbers[i], 0))
            ck_abort_msg("event %zu was forgotten", i);
    ck_assert_uint_le(seen.bytes, EVB_SEEN_EVENTS * sizeof(uint64_t));
}
END_TEST

/* What many nodes send takes no more memory than it may; the last few of each are known for all
 * that. */
START_TEST(memory_is_bounded)
{
    char node[EVB_NODE_LENGTH + 1];
    for (uint64_t i = 0; i < 300; i++) {
        snprintf(node, sizeof node, "%016" PRIx64, i);
        for (uint64_t number = 1; number <= EVB_SEEN_EVENTS; number++)
            ck_assert(seq(node, number, (int64_t)i));
        for (uint64_t back = 0; back < 4; back++)
            ck_assert(!seq(node, EVB_SEEN_EVENTS - back, (int64_t)i));
    }
    ck_assert_uint_le(seen.bytes, EVB_SEEN_BYTES);
    ck_assert_uint_gt(seen.bytes, EVB_SEEN_BYTES / 2);
    evb_seen_prune(&seen, 1000, 100);
    ck_assert_uint_eq(seen.bytes, 0);
}
END_TEST

START_TEST(taken_back)
{
    ck_assert(seq(A, 5, 0));
    evb_seen_take_back(&seen, A, 5, 35);
    ck_assert(seq(A, 5, 0));
    ck_assert(!seq(A, 5, 0));
    evb_seen_take_back(&seen, A, 6, 42); /* never noted */
    evb_seen_take_back(&seen, B, 5, 35);
    ck_assert(!seq(A, 5, 0));
}
END_TEST

/* After the history was lost somebody sends again what it had: what came before the last of it
 * comes no more. What has no position may come late. */
START_TEST(sent_again)
{
    ck_assert(evb_seen_seq(&seen, A, UINT64_MAX, 1, EVB_SEEN_KEPT, 0)); /* forged */
    ck_assert(evb_seen_seq(&seen, A, 99998, 1, EVB_SEEN_KEPT, 0));
    ck_assert(evb_seen_seq(&seen, A, 100000, 1, EVB_SEEN_KEPT, 0));
    ck_assert(evb_seen_seq(&seen, A, 100002, 1, EVB_SEEN_OTHER, 0));
    evb_seen_lost(&seen, EVB_SEEN_KEPT, 0);
    ck_assert(!evb_seen_seq(&seen, A, 99999, 1, EVB_SEEN_KEPT, 0));
    ck_assert(!evb_seen_seq(&seen, A, 100000, 1, EVB_SEEN_KEPT, 0));
    ck_assert(evb_seen_seq(&seen, A, 99997, 1, EVB_SEEN_OTHER, 0));
    ck_assert(evb_seen_seq(&seen, A, 100001, 1, EVB_SEEN_KEPT, 0));
    ck_assert(!evb_seen_seq(&seen, A, 5, 1, EVB_SEEN_KEPT, 0)); /* however many are resent */
    ck_assert(evb_seen_seq(&seen, B, 5, 1, EVB_SEEN_KEPT, 0));
    ck_assert(!evb_seen_seq(&seen, A, 99996, 1, EVB_SEEN_KEPT, 59999));
    ck_assert(evb_seen_seq(&seen, A, 99996, 1, EVB_SEEN_KEPT, 60000));
}
END_TEST

START_TEST(runs_are_counted)
{
    for (uint64_t number = 1; number <= 3; number++)
        ck_assert(seq(A, number, 0));
    for (unsigned i = 1; i <= 3; i++) {
        ck_assert(!seq(A, i, 0));
        ck_assert_uint_eq(seen.run, i);
        ck_assert(seq(B, i, 0)); /* another node's are another run */
        ck_assert_uint_eq(seen.run, 0);
    }
    ck_assert(seq(A, 4, 0));
    ck_assert(!seq(A, 4, 0));
    ck_assert_uint_eq(seen.run, 1);
}
END_TEST

START_TEST(no_seq_is_new)
{
    ck_assert(seq(A, 0, 0));
    ck_assert(seq(A, 0, 0));
    ck_assert_uint_eq(seen.nodes.count, 0);
}
END_TEST

START_TEST(prune_idle)
{
    ck_assert(seq(A, 1, 0));
    ck_assert(seq(B, 1, 100));
    ck_assert(!seq(A, 1, 500)); /* heard again, though it said nothing new */
    evb_seen_prune(&seen, 600, 400);
    ck_assert_uint_eq(seen.nodes.count, 1);
    ck_assert(!seq(A, 1, 600));
    ck_assert(seq(B, 1, 600));
    evb_seen_prune(&seen, 10000, 400);
    ck_assert_uint_eq(seen.nodes.count, 0);
    evb_seen_prune(&seen, 20000, 400);
    ck_assert(seq(A, 1, 20000));
}
END_TEST

START_TEST(nodes_bounded)
{
    char node[EVB_NODE_LENGTH + 1];
    ck_assert(seq(A, 9, 0));
    ck_assert(seq(B, 9, 0));
    ck_assert(!seq(A, 9, 0)); /* B is now the longest idle */
    for (uint64_t i = 0; i < EVB_SEEN_NODES - 1; i++) {
        snprintf(node, sizeof node, "%016" PRIx64, i);
        ck_assert(seq(node, 1, 1));
    }
    ck_assert_uint_eq(seen.nodes.count, EVB_SEEN_NODES);
    ck_assert(!seq(A, 9, 2));
    ck_assert(!seq("0000000000000000", 1, 2));
    ck_assert(seq(B, 9, 2));
    ck_assert_uint_eq(seen.nodes.count, EVB_SEEN_NODES);
}
END_TEST

START_TEST(ids_window)
{
    ck_assert(id("1", 0));
    ck_assert(!id("1", 0));
    ck_assert(id("2", 0));
    ck_assert(id("3", 0));
    ck_assert(!id("1", 0));
    ck_assert(id("4", 0)); /* overwrites 1 */
    ck_assert(id("1", 0)); /* overwrites 2 */
    ck_assert(!id("3", 0));
    ck_assert(!id("4", 0));
    ck_assert(id("2", 0)); /* overwrites 3 */
    ck_assert(id("3", 0));
    ck_assert_uint_eq(seen.ids.count, 3);
}
END_TEST

START_TEST(ids_age)
{
    ck_assert(id("1", 0));
    ck_assert(!id("1", 1000));
    ck_assert(id("1", 1001));
    ck_assert(!id("1", 2001));
    ck_assert(id("2", 2001));
    ck_assert(id("3", 2001));
    ck_assert(!id("1", 2001)); /* noted anew at 1001, so younger than the ring's first place */
    ck_assert_uint_eq(seen.ids.count, 3);
}
END_TEST

START_TEST(ids_are_bytes)
{
    ck_assert(evb_seen_id(&seen, "a\0b", 3, 0, 0));
    ck_assert(evb_seen_id(&seen, "a\0c", 3, 0, 0));
    ck_assert(evb_seen_id(&seen, "a", 1, 0, 0));
    ck_assert(!evb_seen_id(&seen, "a\0b", 3, 0, 0));
}
END_TEST

START_TEST(the_first_id_allocates_the_window)
{
    ck_assert(seq(A, 1, 0));
    evb_seen_forget_id(&seen, "1", 1);
    evb_seen_forget_ids(&seen);
    ck_assert_ptr_null(seen.ring);
    ck_assert(id("1", 0));
    ck_assert(!id("1", 0));
}
END_TEST

START_TEST(no_window)
{
    struct evb_seen none;
    evb_seen_init(&none, 0, 1000);
    ck_assert(evb_seen_id(&none, "1", 1, 0, 0));
    ck_assert(evb_seen_id(&none, "1", 1, 0, 0));
    evb_seen_fini(&none);
    evb_seen_fini(&none); /* nothing is left to give back */
}
END_TEST

static void *no_alloc(size_t size)
{
    (void)size;
    return NULL;
}

/* A double beats a loss. */
START_TEST(no_memory)
{
    ck_assert_int_eq(evbus_set_allocator(no_alloc, realloc, free), 0);
    ck_assert(seq(A, 1, 0));
    ck_assert(seen.unnoted); /* who can have it again does not take it */
    ck_assert(seq(A, 1, 0));
    ck_assert(id("1", 0));
    ck_assert(id("1", 0));
    evbus_set_allocator(NULL, NULL, NULL);
    ck_assert(seq(A, 1, 0));
    ck_assert(!seen.unnoted);
    ck_assert(!seq(A, 1, 0));
    ck_assert(id("1", 0));
    ck_assert(!id("1", 0));
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("seen");
    TCase *tests = tcase_create("seen");
    SRunner *runner = srunner_create(suite);

    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 60);
    tcase_add_test(tests, once_each);
    tcase_add_test(tests, forged_numbers_hide_nothing);
    tcase_add_test(tests, marks);
    tcase_add_loop_test(tests, the_last_are_remembered, 0, 4);
    tcase_add_test(tests, older_events_do_not_evict_newer_ones);
    tcase_add_loop_test(tests, nothing_is_forgotten_while_the_table_grows, 0, 4);
    tcase_add_test(tests, memory_is_bounded);
    tcase_add_test(tests, taken_back);
    tcase_add_test(tests, sent_again);
    tcase_add_test(tests, runs_are_counted);
    tcase_add_test(tests, no_seq_is_new);
    tcase_add_test(tests, prune_idle);
    tcase_add_test(tests, nodes_bounded);
    tcase_add_test(tests, ids_window);
    tcase_add_test(tests, ids_age);
    tcase_add_test(tests, ids_are_bytes);
    tcase_add_test(tests, no_window);
    tcase_add_test(tests, the_first_id_allocates_the_window);
    tcase_add_test(tests, no_memory);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
