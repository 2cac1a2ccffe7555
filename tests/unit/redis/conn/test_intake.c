/* test_intake.c - what Redis sends, cut anywhere: the same as hiredis reads. */
#include "fixtures/unit.h"
#include "harness/suite.h"
#include "redis/conn/intake.h"
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { LONGEST = 50000, STREAM = 200000, REPLIES = 300 };

static struct evb_gate gate;
static redisReader *reader;
static struct evb_buf got, want;
static int in_place, stop_after;
static unsigned first_seed;

static void begin(bool pushes)
{
    evb_gate_init(&gate, LONGEST + LONGEST / 4);
    gate.longest = LONGEST;
    gate.pushes = pushes;
    reader = evb_gate_reader_new(&gate);
    got.length = want.length = 0;
    in_place = 0;
    stop_after = INT32_MAX;
}

static void end(void)
{
    redisReaderFree(reader);
    evb_intake_end(&gate);
    evb_gate_fini(&gate);
    evb_buf_fini(&got);
    evb_buf_fini(&want);
}

static bool take(const struct evb_reply *reply, void *user)
{
    ck_assert_ptr_eq(user, &gate);
    if (reply->kind != EVB_REPLY_ARRAY) {
        evb_buf_printf(&got, "%lld %s\n", reply->integer, reply->text);
        return --stop_after > 0;
    }
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *item = reply->item[i];
        evb_buf_printf(&got, "%zu %lld ", item->cut ? item->cut : item->length, item->integer);
        evb_buf_add(&got, item->text, item->length + 1); /* with its NUL */
    }
    const char *last = reply->item[reply->count - 1]->text;
    const char *input = (const char *)gate.input;
    in_place += last >= input && last < input + sizeof *gate.input;
    return --stop_after > 0;
}

/* The same of what stock hiredis reads. */
static void expect(const char *bytes, size_t length)
{
    redisReader *stock = redisReaderCreate();
    redisReply *reply = NULL;
    redisReaderFeed(stock, bytes, length);
    while (redisReaderGetReply(stock, (void **)&reply) == REDIS_OK && reply) {
        for (size_t i = 0; i < reply->elements; i++) {
            const redisReply *item = reply->element[i];
            evb_buf_printf(&want, "%zu %lld ", item->len, item->integer);
            evb_buf_add(&want, item->str ? item->str : "", item->len > LONGEST ? 0 : item->len);
            evb_buf_add(&want, "", 1);
        }
        if (reply->type != REDIS_REPLY_ARRAY)
            evb_buf_printf(&want, "%lld %s\n", reply->integer, reply->str ? reply->str : "");
        freeReplyObject(reply);
    }
    redisReaderFree(stock);
}

static bool bring(const char *bytes, size_t length)
{
    char *room = evb_intake_room(&gate);
    ck_assert_ptr_nonnull(room);
    memcpy(room, bytes, length);
    return evb_intake(&gate, reader, length, take, &gate);
}

/* With line ends and beginnings of other messages in it. */
static void add_word(struct evb_buf *out, unsigned *seed, size_t most)
{
    static const char *const pieces[] = {"\r\n", "*3\r\n", "$7\r\nmessage", "{\"a\":1}", "\n", "x"};
    size_t length = (size_t)rand_r(seed) % (most + 1), until;
    evb_buf_printf(out, "$%zu\r\n", length);
    for (until = out->length + length; out->length < until;)
        evb_buf_text(out, pieces[rand_r(seed) % 6]);
    out->length = until;
    evb_buf_text(out, "\r\n");
}

static void add_reply(struct evb_buf *out, unsigned *seed)
{
    static const size_t most[] = {10, 400, 400, 5000, 20000, LONGEST + 1000};
    int kind = rand_r(seed) % 20;
    if (kind == 0) {
        evb_buf_text(out, "*3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n");
    } else if (kind == 1) {
        evb_buf_text(out, "-NOPERM no\r\n");
    } else if (kind == 2) {
        evb_buf_text(out, "*2\r\n$4\r\npong\r\n$0\r\n\r\n");
    } else {
        evb_buf_text(out,
                     kind < 6 ? "*4\r\n$8\r\npmessage\r\n$2\r\nc*\r\n" : "*3\r\n$7\r\nmessage\r\n");
        add_word(out, seed, 20);
        add_word(out, seed, most[rand_r(seed) % 6]);
    }
}

/* Of PUBLISH, nearly all. */
static void add_answer(struct evb_buf *out, unsigned *seed)
{
    static const char *const others[] = {
        ":-1\r\n",     ":9223372036854775807\r\n", ":-9223372036854775808\r\n", "+OK\r\n",
        "-ERR no\r\n", "*2\r\n:1\r\n$2\r\n:7\r\n", ":100000000000000000\r\n",   "$3\r\n:1\r\r\n"};
    if (rand_r(seed) % 10)
        evb_buf_printf(out, ":%d\r\n", rand_r(seed) % 300);
    else
        evb_buf_text(out, others[rand_r(seed) % 8]);
}

START_TEST(any_cut)
{
    bool pushes = _i % 2;
    unsigned seed = first_seed + (unsigned)_i;
    struct evb_buf stream;
    evb_buf_init(&stream);
    begin(pushes);
    for (int i = 0; i < REPLIES && stream.length < STREAM; i++)
        (pushes ? add_reply : add_answer)(&stream, &seed);
    expect(stream.data, stream.length);
    size_t most = _i % 3 == 0 ? EVB_INTAKE : _i % 3 == 1 ? 500 : 7;
    for (size_t at = 0, size; at < stream.length; at += size) {
        size = 1 + (size_t)rand_r(&seed) % most;
        size = size < stream.length - at ? size : stream.length - at;
        ck_assert_msg(bring(stream.data + at, size), "%s", gate.error);
    }
    ck_assert_uint_eq(got.length, want.length);
    ck_assert(memcmp(got.data, want.data, want.length) == 0);
    ck_assert(!pushes || in_place > 0);
    evb_buf_fini(&stream);
    end();
}
END_TEST

#define MESSAGE "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$2\r\nhi\r\n"

START_TEST(stops_when_told)
{
    begin(true);
    stop_after = 2;
    ck_assert(!bring(MESSAGE MESSAGE MESSAGE, 3 * strlen(MESSAGE)));
    ck_assert_int_eq(in_place, 2);
    end();
}
END_TEST

static bool take_inside_buffer(const struct evb_reply *reply, void *user)
{
    uintptr_t first = (uintptr_t)gate.input->bytes, text = (uintptr_t)reply->item[0]->text;
    ck_assert(text >= first && text < first + sizeof gate.input->bytes);
    ++*(int *)user;
    return true;
}

/* Pointers into a message that came in two reads must not leave the array that they belong to. */
START_TEST(split_message_lies_in_one_array)
{
    const size_t split = 20, rest = sizeof MESSAGE - 1 - split;
    int taken = 0;
    begin(true);
    ck_assert(bring(MESSAGE, split));
    memcpy(evb_intake_room(&gate), &MESSAGE[split], rest);
    ck_assert(evb_intake(&gate, reader, rest, take_inside_buffer, &taken));
    ck_assert_int_eq(taken, 1);
    end();
}
END_TEST

START_TEST(rejects_leading_zeros_as_hiredis_does)
{
    static const char *const bad[] = {":07\r\n", "*3\r\n$7\r\nmessage\r\n$01\r\nc\r\n$0\r\n\r\n"};
    begin(_i == 1);
    ck_assert(!bring(bad[_i], strlen(bad[_i])) && reader->err);
    end();
}
END_TEST

START_TEST(short_reply_among_messages_is_not_held_back)
{
    begin(true);
    ck_assert(bring("-\r\n", 3));
    ck_assert_uint_gt(got.length, 0);
    end();
}
END_TEST

/* hiredis judges what is no message, and the gate a number where messages come. */
START_TEST(faults)
{
    static const char *const bad[] = {"*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n$x\r\n",
                                      "*3\r\n$7\r\nmessage\r\n$\r\nc\r\n",
                                      "*3\r\n$7\r\nmessage\r\n$1\r\nc\r\n?2\r\n",
                                      "*5\r\n",
                                      "%1\r\n+a\r\n+b\r\n",
                                      "GET / HTTP/1.1\r\n",
                                      ":1\r\n"};
    for (size_t i = 0; i < sizeof bad / sizeof *bad; i++) {
        begin(true);
        ck_assert_msg(bring(MESSAGE, strlen(MESSAGE)), "%s", gate.error);
        ck_assert_msg(!bring(bad[i], strlen(bad[i])) && (reader->err || gate.error), "%s", bad[i]);
        end();
    }
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("redis intake");
    TCase *tests = unit_case(suite, "intake");
    first_seed = suite_seed("intake");
    tcase_add_loop_test(tests, any_cut, 0, 30);
    tcase_add_test(tests, stops_when_told);
    tcase_add_test(tests, split_message_lies_in_one_array);
    tcase_add_loop_test(tests, rejects_leading_zeros_as_hiredis_does, 0, 2);
    tcase_add_test(tests, short_reply_among_messages_is_not_held_back);
    tcase_add_test(tests, faults);
    return unit_run(suite);
}
