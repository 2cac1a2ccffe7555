/* test_script_ranges.c - the ranges that append.lua records and list_ranges.lua lists; by a real
 * redis-server. */
#include "base/alloc.h"
#include "fixtures/script.h"
#include "redis/history/ranges.h"

enum { RANGE_BYTES = 256 << 10, EVENT_BYTES = 100000, BLOCK = 64 };

struct range {
    long long after, last, bytes;
};

static int published;

static void append(int count, const char *max_bytes)
{
    static char body[EVENT_BYTES + 1];
    char first[12];
    memset(body, 'x', EVENT_BYTES);
    for (int i = 0; i < count; i++) {
        snprintf(first, sizeof first, "%d", ++published);
        run(EVB_SCRIPT_APPEND, "5", "s", "t", "m", "l", "g", "0", first, "0", "86400000", "999999",
            max_bytes, "a", body, NULL);
        ck_assert_msg(*story == '{', "%s", story);
    }
}

/* The first range that ends after this number; all zero if there is none. */
static struct range range_after(long long number)
{
    struct range range = {0};
    char text[24];
    snprintf(text, sizeof text, "%lld", number);
    const char *reply = run(EVB_SCRIPT_RANGES, "1", "t", text, "1", NULL);
    ck_assert_msg(*reply == '{', "%s", reply);
    const char *last = strchr(strchr(reply, ' '), '-');
    sscanf(last, "-%*d %*d-%lld %*d-%lld %lld", &range.after, &range.last, &range.bytes);
    return range;
}

/* Also across the ends of parts and blocks, and after older blocks were removed. */
START_TEST(ranges_adjoin_and_bound_their_entries)
{
    append(600, "16777216");
    long long at = published - server_command(server, "XLEN s");
    for (struct range range = range_after(at); range.last; range = range_after(at)) {
        ck_assert_int_le(range.after, at);
        ck_assert_int_gt(range.last, at);
        ck_assert_int_ge(range.bytes, (range.last - range.after) * EVENT_BYTES);
        ck_assert_int_le(range.bytes, RANGE_BYTES + 2 * EVENT_BYTES);
        at = range.last;
    }
    ck_assert_int_ge(at, published - RANGE_BYTES / EVENT_BYTES);
    ck_assert_int_eq(server_command(server, "HEXISTS t ranges:0"), 0);
    ck_assert_int_gt(range_after(0).after, BLOCK);
}
END_TEST

/* The entries of 0.15.0 have no ranges. With a small limit, it has also ended parts. */
START_TEST(an_older_publisher_hides_no_bytes)
{
    append(10, "268435456");
    char *ranges = server_text(server, "HGET t ranges");
    append(20, _i ? "16777216" : "268435456");
    server_command(server, "HSET t ranges %s", ranges);
    free(ranges);
    append(10, "268435456");

    struct range mixed = range_after(15);
    ck_assert_int_ge(mixed.last, 30);
    if (_i)
        ck_assert_int_eq(mixed.bytes, 0);
    else
        ck_assert_int_ge(mixed.bytes, (mixed.last - mixed.after) * EVENT_BYTES);
    ck_assert_int_gt(range_after(mixed.last).bytes, 0);
}
END_TEST

START_TEST(uncounted_entries_have_no_size)
{
    append(10, "268435456");
    server_command(server, "HDEL t count");
    append(10, "268435456");
    ck_assert_int_eq(range_after(10).last, 11);
    ck_assert_int_eq(range_after(10).bytes, 0);
    ck_assert_int_gt(range_after(11).bytes, 0);
}
END_TEST

/* The state claims 1,024 full blocks, of which only the oldest two exist. */
START_TEST(the_number_of_blocks_is_limited)
{
    server_command(server, "HSET t ranges %s ranges:0 %s ranges:1 %s", "0 1024 0", " 1-999:1",
                   " 1-999:1");
    append(3 * BLOCK, "268435456");
    ck_assert_int_eq(server_command(server, "HEXISTS t ranges:1024"), 1);
    ck_assert_int_eq(server_command(server, "HEXISTS t ranges:0"), 0);
    ck_assert_int_eq(server_command(server, "HEXISTS t ranges:1"), 1);
}
END_TEST

#define TEXT(string)                                                                               \
    (&(struct evb_reply){.kind = EVB_REPLY_STRING, .text = (string), .length = sizeof(string) - 1})
#define ARRAY(length, ...)                                                                         \
    (&(struct evb_reply){                                                                          \
        .kind = EVB_REPLY_ARRAY, .count = (length), .item = (struct evb_reply *[]){__VA_ARGS__}})

/* XRANGE does not report entries that were trimmed after their range was listed. */
START_TEST(reply_that_skips_an_entry_is_no_page)
{
    struct evb_reply *fields = ARRAY(4, TEXT("c"), TEXT("a"), TEXT("e"), TEXT("{}"));
    struct evb_reply *reply = ARRAY(1, ARRAY(2, TEXT("1000-7"), fields));
    struct evb_ranges *ranges = evb_ranges_new(NULL, NULL);
    struct evb_reply *page = evb_ranges_page(ranges, reply, 6);
    ck_assert_ptr_nonnull(page);
    evb_free(page);
    ck_assert_ptr_null(evb_ranges_page(ranges, reply, 5));
    ck_assert_ptr_null(evb_ranges_page(ranges, reply, 7));
    evb_ranges_free(ranges);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("redis script ranges");
    TCase *tests = tcase_create("redis script ranges");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 60);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, ranges_adjoin_and_bound_their_entries);
    tcase_add_loop_test(tests, an_older_publisher_hides_no_bytes, 0, 2);
    tcase_add_test(tests, uncounted_entries_have_no_size);
    tcase_add_test(tests, the_number_of_blocks_is_limited);
    tcase_add_test(tests, reply_that_skips_an_entry_is_no_page);
    return suite_run(suite, argc, argv);
}
