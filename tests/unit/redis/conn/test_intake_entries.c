/* test_intake_entries.c - replies to XRANGE, which intake.c and hiredis parse in turns. */
#include "fixtures/unit.h"
#include "harness/suite.h"
#include "redis/conn/intake.h"
#include <hiredis/hiredis.h>
#include <stdlib.h>
#include <string.h>

enum { LONGEST = 100000, FRAME_MAX = 4 << 20, REPLIES = 12 };

static struct evb_gate gate;
static redisReader *reader, *stock;
static struct evb_buf input;
static int replies, own_entries;
static unsigned first_seed;

static void setup(void)
{
    evb_gate_init(&gate, FRAME_MAX);
    gate.longest = LONGEST;
    reader = evb_gate_reader_new(&gate);
    stock = redisReaderCreate();
    evb_buf_init(&input);
    replies = own_entries = 0;
}

static void teardown(void)
{
    evb_buf_fini(&input);
    redisReaderFree(stock);
    evb_gate_reader_free(reader);
    evb_intake_end(&gate);
    evb_gate_fini(&gate);
}

/* The strings of an entry that intake.c has parsed lie as far apart as in the input. */
static bool is_own_entry(const struct evb_reply *entry)
{
    if (!evb_reply_fits(entry, "[$[$$$$]]"))
        return false;
    const struct evb_reply *id = entry->item[0], *field = entry->item[1]->item[0];
    return (uintptr_t)field->text == (uintptr_t)id->text + id->length + strlen("\r\n*4\r\n$1\r\n");
}

static bool is_equal(const struct evb_reply *got, const redisReply *wanted)
{
    static const int types[] = {
        [EVB_REPLY_STRING] = REDIS_REPLY_STRING, [EVB_REPLY_STATUS] = REDIS_REPLY_STATUS,
        [EVB_REPLY_ERROR] = REDIS_REPLY_ERROR,   [EVB_REPLY_INTEGER] = REDIS_REPLY_INTEGER,
        [EVB_REPLY_NIL] = REDIS_REPLY_NIL,       [EVB_REPLY_ARRAY] = REDIS_REPLY_ARRAY};
    bool is_cut = wanted->len > LONGEST;
    bool equal = types[got->kind] == wanted->type && got->integer == wanted->integer &&
                 got->count == wanted->elements && got->cut == (is_cut ? wanted->len : 0) &&
                 got->length == (is_cut ? 0 : wanted->len) &&
                 memcmp(got->text, got->length ? wanted->str : "", got->length + 1) == 0;
    for (size_t i = 0; equal && i < got->count; i++)
        equal = is_equal(got->item[i], wanted->element[i]);
    own_entries += equal && is_own_entry(got);
    return equal;
}

static bool take(const struct evb_reply *reply, void *user)
{
    void *wanted = NULL;
    (void)user;
    ck_assert_int_eq(redisReaderGetReply(stock, &wanted), REDIS_OK);
    ck_assert_msg(wanted && is_equal(reply, wanted), "reply %d differs", replies);
    freeReplyObject(wanted);
    replies++;
    return true;
}

/* Passes the input in reads of at most `most` bytes; with a seed, of random sizes. */
static bool parse(size_t most, unsigned *seed)
{
    redisReaderFeed(stock, input.data, input.length);
    for (size_t at = 0, size; at < input.length; at += size) {
        char *room = evb_intake_room(&gate);
        size = seed ? 1 + (size_t)rand_r(seed) % most : most;
        size = size < evb_intake_size(&gate) ? size : evb_intake_size(&gate);
        size = size < input.length - at ? size : input.length - at;
        memcpy(room, input.data + at, size);
        if (!evb_intake(&gate, reader, size, take, NULL))
            return false;
    }
    return true;
}

/* Its envelope has line ends and beginnings of other entries. */
static void add_entry(int number, size_t length)
{
    evb_buf_printf(&input, "*2\r\n$9\r\n1-%07d\r\n*4\r\n$1\r\nc\r\n$3\r\nrow\r\n", number);
    evb_buf_printf(&input, "$1\r\ne\r\n$%zu\r\n", length);
    size_t end = input.length + length;
    while (input.length < end)
        evb_buf_text(&input, "{\"a\":\"plain text of some length\"}\r\n*2\r\n$1\r\nx\r\n*4\r\n");
    input.length = end;
    evb_buf_text(&input, "\r\n");
}

static void add_range(int count, size_t length)
{
    evb_buf_printf(&input, "*%d\r\n", count);
    for (int i = 0; i < count; i++)
        add_entry(i, length);
}

static void add_any_item(int number, unsigned *seed)
{
    static const char *const others[] = {
        ":1\r\n",
        "$-1\r\n",
        "*0\r\n",
        "+\r\n",
        "*2\r\n$1\r\na\r\n*-1\r\n",
        "*2\r\n:1\r\n:2\r\n",
        "*2\r\n$1\r\na\r\n*4\r\n$1\r\nc\r\n$0\r\n\r\n$1\r\ne\r\n:5\r\n",
        "*2\r\n$1\r\na\r\n*6\r\n$1\r\nc\r\n$0\r\n\r\n$1\r\ne\r\n$0\r\n\r\n$1\r\nn\r\n$1\r\n2\r\n"};
    int kind = rand_r(seed) % 200;
    if (kind < 24)
        evb_buf_text(&input, others[kind % 8]);
    else if (kind == 24) /* around the limits of the buffer and of a string */
        add_entry(number, EVB_INTAKE_REST - 1000 + (size_t)rand_r(seed) % 30000);
    else
        add_entry(number, (size_t)rand_r(seed) % 600);
}

START_TEST(any_reads_give_what_hiredis_gives)
{
    static const size_t most[] = {200000, 3000, 9};
    unsigned seed = first_seed + (unsigned)_i;
    for (int i = 0; i < REPLIES; i++) {
        int count = rand_r(&seed) % 3 ? rand_r(&seed) % 60 : rand_r(&seed) % 3;
        evb_buf_printf(&input, "*%d\r\n", count);
        for (int number = 0; number < count; number++)
            add_any_item(number, &seed);
    }
    ck_assert_msg(parse(most[_i % 3], &seed), "%s", gate.error);
    ck_assert_int_eq(replies, REPLIES);
}
END_TEST

START_TEST(most_entries_of_consecutive_replies_bypass_hiredis)
{
    for (int i = 0; i < REPLIES; i++)
        add_range(500, 400);
    ck_assert(parse(SIZE_MAX, NULL));
    ck_assert_int_eq(replies, REPLIES);
    ck_assert_int_gt(own_entries, REPLIES * 450);
}
END_TEST

START_TEST(entries_count_towards_the_limit_of_a_frame)
{
    gate.max_bytes = 100000;
    add_range(150, 400);
    ck_assert(!parse(SIZE_MAX, NULL));
    ck_assert_str_eq(gate.error, "a frame exceeds this bus's size limit");
}
END_TEST

START_TEST(a_subscribing_connection_refuses_entries)
{
    gate.pushes = true;
    evb_buf_text(&input, "*2\r\n");
    add_entry(1, 10);
    evb_buf_text(&input, "$1\r\na\r\n");
    ck_assert(!parse(SIZE_MAX, NULL));
    ck_assert_int_eq(replies, 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis intake of entries");
    TCase *tests = unit_case(suite, "entries");
    first_seed = suite_seed("entries");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, any_reads_give_what_hiredis_gives, 0, 30);
    tcase_add_test(tests, most_entries_of_consecutive_replies_bypass_hiredis);
    tcase_add_test(tests, entries_count_towards_the_limit_of_a_frame);
    tcase_add_test(tests, a_subscribing_connection_refuses_entries);
    return unit_run(suite);
}
