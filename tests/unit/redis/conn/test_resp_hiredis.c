/* test_resp_hiredis.c - what lib/redis/conn/resp.c assumes about the internals of hiredis's reader,
 * which hiredis does not promise. If a test here fails with a new hiredis, adapt the function that
 * its comment names. */
#include "base/list.h"
#include "harness/failing_hiredis.h"
#include "harness/suite.h"
#include "redis/conn/resp.h"
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <string.h>

static struct evb_gate gate;
static redisReader *reader;

static void setup(void)
{
    evb_gate_init(&gate, 1 << 20);
    gate.longest = 1 << 16;
    reader = evb_gate_reader_new(&gate);
    ck_assert_ptr_nonnull(reader);
}

static void teardown(void)
{
    evb_gate_reader_free(reader);
    evb_gate_fini(&gate);
}

/* Returns the next reply, or NULL if it is incomplete. */
static const struct evb_reply *parse(const char *bytes)
{
    void *reply = NULL;
    ck_assert_int_eq(redisReaderFeed(reader, bytes, strlen(bytes)), REDIS_OK);
    ck_assert_int_eq(redisReaderGetReply(reader, &reply), REDIS_OK);
    return reply;
}

static bool count_reply(const struct evb_reply *reply, void *count)
{
    (void)reply;
    ++*(int *)count;
    return true;
}

/* All of resp.c: the library that is loaded has the layout of the header. */
START_TEST(layout_matches_header)
{
    redisReader *stock = redisReaderCreate();
    ck_assert_int_eq(stock->ridx, -1);
    ck_assert_uint_eq(stock->pos, 0);
    ck_assert_uint_eq(stock->len, 0);
    ck_assert_uint_eq(stock->maxbuf, REDIS_READER_MAX_BUF);
    ck_assert_ptr_null(stock->privdata);
    ck_assert(stock->fn->freeObject == freeReplyObject);
    redisReaderFree(stock);
}
END_TEST

static const struct {
    const char *bytes;
    int ridx, type;
    const char *unread;
} partial[] = {
    {"$", 0, REDIS_REPLY_STRING, ""},
    {"$12", 0, REDIS_REPLY_STRING, "12"},
    {"$12\r\nabc", 0, REDIS_REPLY_STRING, "12\r\nabc"},
    {"$3\r\nabc\r", 0, REDIS_REPLY_STRING, "3\r\nabc\r"},
    {"*2\r\n:1\r\n*1\r\n$5\r\nab", 2, REDIS_REPLY_STRING, "5\r\nab"},
    {"*12", 0, REDIS_REPLY_ARRAY, "12"},
    {":12", 0, REDIS_REPLY_INTEGER, "12"},
    {"+OK\r", 0, REDIS_REPLY_STATUS, "OK\r"},
    {"*1\r\n-ERR", 1, REDIS_REPLY_ERROR, "ERR"},
    {"*2\r\n$1\r\na\r\n", 1, -1, ""},
};

/* evb_gate_cut(), evb_gate_line(): of an incomplete item only the type byte is consumed. The
 * buffer ends with a NUL, which stops strtoull(). */
START_TEST(incomplete_item_stays_in_buffer)
{
    ck_assert_ptr_null(parse(partial[_i].bytes));
    ck_assert_int_eq(reader->ridx, partial[_i].ridx);
    ck_assert_int_eq(evb_gate_pending_type(reader), partial[_i].type);
    ck_assert_uint_eq(reader->len - reader->pos, strlen(partial[_i].unread));
    ck_assert_str_eq(reader->buf + reader->pos, partial[_i].unread);
}
END_TEST

/* evb_gate_cut(): the reader does not remember a length, and continues at a changed position. */
START_TEST(string_length_is_parsed_again)
{
    ck_assert_ptr_null(parse("*2\r\n$1000\r\nabcdef"));
    reader->pos = reader->len - 5;
    memcpy(reader->buf + reader->pos, "0\r\n\r\n", 5);
    const struct evb_reply *reply = parse(":7\r\n");
    ck_assert_ptr_nonnull(reply);
    ck_assert_uint_eq(reply->item[0]->length, 0);
    ck_assert_int_eq(reply->item[1]->integer, 7);
}
END_TEST

/* evb_gate_feed(): the reader becomes idle within 1 KiB of replies. Until then, intake.c cannot
 * bypass it. An idle reader holds no bytes, or later replies would overtake them. */
START_TEST(reader_becomes_idle)
{
    int count = 0, fed = 0;
    do {
        ck_assert(evb_gate_feed(&gate, reader, ":1", 2, count_reply, &count));
        ck_assert_int_eq(gate.level, 1);
        ck_assert(evb_gate_feed(&gate, reader, "\r\n", 2, count_reply, &count));
    } while (++fed < 1024 / 4 && gate.level > 0);
    ck_assert_int_eq(count, fed);
    ck_assert_int_eq(gate.level, 0);
    ck_assert_uint_eq(reader->pos, reader->len);
}
END_TEST

/* make(), depth(): each task has the reader's privdata, its parent's object and its own index. */
START_TEST(tasks_link_items_to_parents)
{
    const struct evb_reply *reply = parse("*3\r\n:1\r\n*2\r\n$-1\r\n+a\r\n-b\r\n");
    ck_assert_ptr_nonnull(reply);
    ck_assert_int_eq(reply->item[0]->integer, 1);
    ck_assert_int_eq(reply->item[1]->item[0]->kind, EVB_REPLY_NIL);
    ck_assert_int_eq(reply->item[1]->item[1]->kind, EVB_REPLY_STATUS);
    ck_assert_int_eq(reply->item[2]->kind, EVB_REPLY_ERROR);
}
END_TEST

/* evb_gate_add_item(): between items, the task's index alone says which one follows. */
START_TEST(an_item_can_be_added_past_the_reader)
{
    ck_assert_ptr_null(parse("*3\r\n:1\r\n"));
    ck_assert(evb_gate_is_between_items(reader));
    struct evb_reply *item = evb_gate_add_item(&gate, reader, sizeof *item, sizeof *item);
    ck_assert_ptr_nonnull(item);
    ck_assert(!evb_gate_is_between_items(reader));
    const struct evb_reply *reply = parse(":3\r\n");
    ck_assert_ptr_nonnull(reply);
    ck_assert_ptr_eq(reply->item[1], item);
    ck_assert_int_eq(reply->item[2]->integer, 3);
}
END_TEST

/* refuse(): a NULL object stops the reader for good. */
START_TEST(null_object_stops_reader)
{
    void *reply = NULL;
    redisReaderFeed(reader, "*999999\r\n:1\r\n", 13);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(redisReaderGetReply(reader, &reply), REDIS_ERR);
    ck_assert_ptr_null(reply);
}
END_TEST

/* reader_error(), evb_gate_line(): each version knows other types of RESP3. All are refused with
 * one message, at their first byte. */
static const char *const resp3[] = {"_\r\n",  ",1.5\r\n",        "#t\r\n", "!1\r\na\r\n",
                                    "(1\r\n", "=5\r\ntxt:a\r\n", "%0\r\n", "~0\r\n",
                                    "|0\r\n", ">0\r\n"};

START_TEST(resp3_is_refused)
{
    const char *bytes = resp3[_i / 4];
    size_t length = _i & 1 ? strlen(bytes) : 1;
    int count = 0;
    if (_i & 2)
        ck_assert(evb_gate_feed(&gate, reader, "*2\r\n:1\r\n", 8, count_reply, &count));
    ck_assert(!evb_gate_feed(&gate, reader, bytes, length, count_reply, &count));
    ck_assert_str_eq(gate.error, "a RESP3 type on a RESP2 connection");
    ck_assert_int_eq(count, 0);
}
END_TEST

/* shrink_buffer(): two readers can exchange their empty buffers. A failed allocation, which makes
 * hiredis 0.14 abort when it shrinks the buffer itself, only postpones the exchange. */
START_TEST(large_buffer_is_freed)
{
    static char bytes[2 * REDIS_READER_MAX_BUF + 16];
    int count = 0, length = sprintf(bytes, "$32768\r\n%032768d\r\n", 0);
    ck_assert(evb_gate_feed(&gate, reader, bytes, (size_t)length, count_reply, &count));
    const char *large = reader->buf;

    failing_hiredis_at(0, true);
    ck_assert(evb_gate_feed(&gate, reader, bytes, (size_t)length, count_reply, &count));
    ck_assert(failing_hiredis_off());
    ck_assert_ptr_eq(reader->buf, large);

    ck_assert(evb_gate_feed(&gate, reader, "+OK\r\n", 5, count_reply, &count));
    ck_assert_ptr_ne(reader->buf, large);
    ck_assert_int_eq(count, 3);
}
END_TEST

/* evb_gate_saw_tls(): the error message quotes the unexpected byte. */
START_TEST(error_quotes_unexpected_byte)
{
    int count = 0;
    ck_assert(!evb_gate_feed(&gate, reader, _i ? "\x15\x03" : "HT", 2, count_reply, &count));
    ck_assert_msg(evb_gate_saw_tls(&gate) == _i, "%s", gate.error);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("hiredis internals");
    TCase *tests = tcase_create("hiredis internals");

    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 10);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, layout_matches_header);
    tcase_add_loop_test(tests, incomplete_item_stays_in_buffer, 0, (int)EVB_COUNT(partial));
    tcase_add_test(tests, string_length_is_parsed_again);
    tcase_add_test(tests, reader_becomes_idle);
    tcase_add_test(tests, tasks_link_items_to_parents);
    tcase_add_test(tests, an_item_can_be_added_past_the_reader);
    tcase_add_test(tests, null_object_stops_reader);
    tcase_add_loop_test(tests, resp3_is_refused, 0, 4 * (int)EVB_COUNT(resp3));
    tcase_add_test(tests, large_buffer_is_freed);
    tcase_add_loop_test(tests, error_quotes_unexpected_byte, 0, 2);
    return suite_run(suite, argc, argv);
}
