/* test_gateway_frames.c - WebSocket frames in both directions, on a wire that is never flushed. */
#include "../../../examples/tools/gateway/base/message.h"
#include "../../../examples/tools/gateway/transport/frames.h"
#include "base/list.h"
#include "harness/suite.h"
#include <event2/buffer.h>
#include <string.h>

#define MASK        "\0\0\0\0"
#define BYTES(text) text, sizeof text - 1

enum { MESSAGE_MAX = 16384 };

static struct wire wire;
static struct frames frames;
static struct evbuffer *messages; /* each is followed by "|" */

static void on_message(struct client *client, const char *text, size_t length)
{
    (void)client;
    evbuffer_add(messages, text, length);
    evbuffer_add(messages, "|", 1);
}

static void set_up(void)
{
    messages = evbuffer_new();
    wire = (struct wire){.fd = -1, .output = evbuffer_new()};
    frames = (struct frames){.wire = &wire, .on_message = on_message};
}

static void tear_down(void)
{
    frames_free(&frames);
    evbuffer_free(wire.output);
    evbuffer_free(messages);
}

static void reconnect(void)
{
    tear_down();
    set_up();
}

static void feed(const char *bytes, size_t length, size_t piece)
{
    for (size_t at = 0; at < length; at += piece)
        frames_read(&frames, bytes + at, piece < length - at ? piece : length - at);
}

static void feed_frame(int first_byte, const char *payload, size_t length)
{
    char header[] = {(char)first_byte, (char)(0x80 | (length < 126 ? length : 126)),
                     (char)(length >> 8), (char)length};
    frames_read(&frames, header, length < 126 ? 2 : 4);
    frames_read(&frames, BYTES(MASK));
    frames_read(&frames, payload, length);
}

static bool holds(struct evbuffer *buffer, const char *bytes, size_t length)
{
    return evbuffer_get_length(buffer) == length &&
           (length == 0 || memcmp(evbuffer_pullup(buffer, -1), bytes, length) == 0);
}

/* 0: there is no output. Otherwise it must be one close frame. */
static int close_code(void)
{
    if (wire_unsent(&wire) == 0)
        return 0;
    const unsigned char *frame = evbuffer_pullup(wire.output, -1);
    ck_assert(frame[0] == 0x88 && frame[1] >= 2 && wire_unsent(&wire) == 2U + frame[1]);
    ck_assert(frames.has_sent_close && !frames.reader);
    return frame[2] << 8 | frame[3];
}

START_TEST(valid_frames_are_read_however_they_are_split)
{
    static const struct {
        const char *input;
        size_t input_length;
        const char *messages, *output;
        size_t output_length;
    } rows[] = {
        {BYTES("\x81\x86\1\2\3\4yz{|yz"), "xxxxxx|", BYTES("")},
        {BYTES("\x01\x81\1\2\3\4y\x80\x82\3\2\1\4{z"), "xxx|", BYTES("")},
        {BYTES("\x81\x80" MASK "\x82\x81" MASK "\xff\x81\x81" MASK "x"), "|\xff|x|", BYTES("")},
        {BYTES("\x02\x80" MASK "\x00\x81" MASK "\xff\x80\x80" MASK), "\xff|", BYTES("")},
        {BYTES("\x01\x81" MASK "\xc3\x89\x81" MASK "\xff\x8a\x80" MASK "\x80\x81" MASK "\xa9"),
         "é|", BYTES("\x8a\x01\xff")},
        {BYTES("\x89\x80" MASK "\x89\x82\1\2\3\4yz"), "", BYTES("\x8a\x00\x8a\x02xx")},
        {BYTES("\x88\x80" MASK "\x81\x80" MASK "\x89\x80" MASK), "", BYTES("\x88\x00")},
        {BYTES("\x01\x81" MASK "\xc3\x88\x84" MASK "\x03\xe8ok"), "", BYTES("\x88\x04\x03\xe8ok")},
    };
    for (size_t i = 0; i < EVB_COUNT(rows); i++)
        for (size_t piece = 1; piece <= rows[i].input_length; piece++) {
            reconnect();
            feed(rows[i].input, rows[i].input_length, piece);
            ck_assert_msg(holds(messages, rows[i].messages, strlen(rows[i].messages)) &&
                              holds(wire.output, rows[i].output, rows[i].output_length),
                          "row %zu in pieces of %zu", i, piece);
            ck_assert_ptr_null(frames.reader);
        }
}
END_TEST

/* The gateway closes in the middle of a message, whose payload looks like a Close frame. */
START_TEST(closing_reads_on_until_a_close_frame_or_a_fault)
{
    feed(BYTES("\x82\x86" MASK), 1);
    frames_close(&frames, "");
    feed(BYTES("\x88\x80" MASK "\x89\x80" MASK), 1);
    ck_assert(frames.awaits_close);

    feed(_i ? "\x83\x80" MASK : "\x88\x80" MASK, 6, 1);
    ck_assert(!frames.awaits_close);
    ck_assert(holds(messages, BYTES("")));
    ck_assert_int_eq(close_code(), 1001);
}
END_TEST

START_TEST(invalid_frames_close_with_their_code)
{
    static const struct {
        const char *name, *input;
        size_t length;
        int code;
    } rows[] = {
        {"no mask", BYTES("\x81\x00"), 1002},
        {"first reserved bit", BYTES("\xc1\x80"), 1002},
        {"last reserved bit", BYTES("\x91\x80"), 1002},
        {"unknown data frame", BYTES("\x83\x80"), 1002},
        {"unknown control frame", BYTES("\x8b\x80"), 1002},
        {"lone continuation", BYTES("\x80\x80"), 1002},
        {"nested message", BYTES("\x01\x80" MASK "\x81\x80"), 1002},
        {"fragmented ping", BYTES("\x09\x80"), 1002},
        {"long ping", BYTES("\x89\xfe"), 1002},
        {"125 in 16 bits", BYTES("\x81\xfe\0\x7d" MASK), 1002},
        {"65535 in 64 bits", BYTES("\x81\xff\0\0\0\0\0\0\xff\xff" MASK), 1002},
        {"highest bit", BYTES("\x81\xff\x80\0\0\0\0\0\0\0" MASK), 1002},
        {"4 GiB", BYTES("\x81\xff\0\0\0\1\0\0\0\0" MASK), 1009},
        {"half a code", BYTES("\x8a\x82" MASK "\x03\xe8\x88\x81" MASK "\x03"), 1002},
        {"invalid reason", BYTES("\x88\x83" MASK "\x03\xe8\xff"), 1007},
        {"truncated reason", BYTES("\x88\x83" MASK "\x03\xe8\xc3"), 1007},
        {"invalid start of a text", BYTES("\x01\x85" MASK "\xff"), 1007},
    };
    for (size_t i = 0; i < EVB_COUNT(rows); i++)
        for (size_t piece = 1; piece <= rows[i].length; piece++) {
            reconnect();
            feed(rows[i].input, rows[i].length, piece);
            ck_assert_msg(close_code() == rows[i].code, "%s: %d", rows[i].name, close_code());
            ck_assert(holds(messages, BYTES("")));
        }
}
END_TEST

static void expect_text(const char *text, bool is_valid)
{
    for (size_t cut = 0, length = strlen(text); cut <= length; cut++) {
        reconnect();
        feed_frame(0x01, text, cut);
        feed_frame(0x80, text + cut, length - cut);
        ck_assert_int_eq(close_code(), is_valid ? 0 : 1007);
        ck_assert_uint_eq(evbuffer_get_length(messages), is_valid ? length + 1 : 0);
    }
}

START_TEST(utf8_is_checked_across_fragments)
{
    static const char *const valid[] = {
        "\x7f",         "\xc2\x80",     "\xdf\xbf",         "\xe0\xa0\x80",
        "\xed\x9f\xbf", "\xef\xbf\xbf", "\xf0\x90\x80\x80", "\xf4\x8f\xbf\xbf"};
    static const char *const invalid[] = {"\x80",
                                          "\xc1\xbf",
                                          "\xc2\x7f",
                                          "\xc2\xc0",
                                          "\xe0\x9f\xbf",
                                          "\xed\xa0\x80",
                                          "\xe1\x80",
                                          "\xe1\x80\xc0",
                                          "\xf0\x8f\xbf\xbf",
                                          "\xf4\x90\x80\x80",
                                          "\xf5\x80\x80\x80"};
    for (size_t i = 0; i < EVB_COUNT(valid); i++)
        expect_text(valid[i], true);
    for (size_t i = 0; i < EVB_COUNT(invalid); i++)
        expect_text(invalid[i], false);
}
END_TEST

static int answer_to_close(int code)
{
    reconnect();
    feed_frame(0x88, (char[]){(char)(code >> 8), (char)code}, 2);
    return close_code();
}

START_TEST(only_valid_close_codes_are_echoed)
{
    static const int valid[] = {1000, 1003, 1007, 1012, 1013, 1014, 3000, 4999};
    static const int invalid[] = {0, 999, 1004, 1005, 1006, 1015, 2999, 5000};
    for (size_t i = 0; i < EVB_COUNT(valid); i++)
        ck_assert_int_eq(answer_to_close(valid[i]), valid[i]);
    for (size_t i = 0; i < EVB_COUNT(invalid); i++)
        ck_assert_int_eq(answer_to_close(invalid[i]), 1002);
}
END_TEST

START_TEST(limit_covers_all_fragments_of_one_message)
{
    static const char zeros[MESSAGE_MAX];
    feed_frame(0x01, zeros, MESSAGE_MAX);
    feed_frame(0x8a, zeros, 125);
    feed_frame(0x80, zeros, 0);
    feed_frame(0x01, zeros, 126);
    ck_assert_int_eq(close_code(), 0);

    feed_frame(0x80, zeros, MESSAGE_MAX - 125);
    ck_assert_int_eq(close_code(), 1009);
    ck_assert_uint_eq(evbuffer_get_length(messages), MESSAGE_MAX + 1);
}
END_TEST

START_TEST(pongs_count_as_reply_bytes)
{
    feed_frame(0x89, BYTES(""));
    feed_frame(0x89, BYTES("abc"));
    frames_ping(&frames);
    ck_assert_uint_eq(frames.reply_bytes, 7);
}
END_TEST

START_TEST(lengths_are_written_in_their_shortest_form)
{
    static const char zeros[65536];
    static const struct {
        size_t length;
        const char *header;
        size_t header_length;
    } rows[] = {{0, BYTES("\x81\0")},
                {125, BYTES("\x81\x7d")},
                {126, BYTES("\x81\x7e\0\x7e")},
                {65535, BYTES("\x81\x7e\xff\xff")},
                {65536, BYTES("\x81\x7f\0\0\0\0\0\1\0\0")}};
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        struct message *message = message_new(zeros, rows[i].length);
        reconnect();
        frames_send(&frames, message);
        message_unref(message);
        ck_assert_uint_eq(wire_unsent(&wire), rows[i].header_length + rows[i].length);
        ck_assert_mem_eq(evbuffer_pullup(wire.output, -1), rows[i].header, rows[i].header_length);
    }
}
END_TEST

START_TEST(nothing_follows_a_close_frame)
{
    struct message *message = message_print("%200s", "a long reason");
    frames_close(&frames, message->text);
    frames_send(&frames, message);
    frames_ping(&frames);
    feed_frame(0x88, BYTES(""));

    ck_assert_int_eq(close_code(), 1001);
    ck_assert_uint_eq(wire_unsent(&wire), 2 + 125);
    message_unref(message);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("gateway_frames");
    suite_use_fixture(set_up, tear_down);
    suite_add(suite, NULL, valid_frames_are_read_however_they_are_split, 30);
    suite_add_loop(suite, NULL, closing_reads_on_until_a_close_frame_or_a_fault, 30, 2);
    suite_add(suite, NULL, invalid_frames_close_with_their_code, 30);
    suite_add(suite, NULL, utf8_is_checked_across_fragments, 30);
    suite_add(suite, NULL, only_valid_close_codes_are_echoed, 30);
    suite_add(suite, NULL, limit_covers_all_fragments_of_one_message, 30);
    suite_add(suite, NULL, pongs_count_as_reply_bytes, 30);
    suite_add(suite, NULL, lengths_are_written_in_their_shortest_form, 30);
    suite_add(suite, NULL, nothing_follows_a_close_frame, 30);
    return suite_run(suite, argc, argv);
}
