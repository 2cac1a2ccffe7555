/* it_jansson.c - evbus_jansson.h: values in a process and through Redis, ownership, and errors.
 * jansson gets an allocator whose blocks free(3) would reject, and every test must return them. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_jansson.h>
#include <stdlib.h>

enum { OFFSET = 16, LARGE = 5000 };

static int blocks;      /* that jansson holds */
static int fail_in = 0; /* if positive, the allocation with this number fails */

static void *counted_malloc(size_t size)
{
    if (fail_in > 0 && --fail_in == 0)
        return NULL;
    char *block = malloc(size + OFFSET);
    ck_assert_ptr_nonnull(block);
    blocks++;
    return block + OFFSET;
}

static void counted_free(void *block)
{
    ck_assert_ptr_nonnull(block);
    blocks--;
    free((char *)block - OFFSET);
}

static void expect_error(int rc, int code, const char *words)
{
    ck_assert_int_eq(rc, code);
    ck_assert_int_eq(evbus_last_code(), code);
    ck_assert_msg(strstr(evbus_last_error(), words), "the message is: %s", evbus_last_error());
}

static void expect_load_error(const evbus_event *event, int code, const char *words)
{
    ck_assert_ptr_null(evbus_jansson_load(event));
    expect_error(evbus_last_code(), code, words);
}

static void expect_data(const evbus_event *event, const json_t *expected)
{
    json_t *value = evbus_jansson_load(event);
    must(value);
    ck_assert_msg(json_equal(value, expected), "the data is %s", evbus_event_data(event, NULL));
    json_decref(value);
}

static const char *letters(size_t count)
{
    static char text[LARGE + 1];
    memset(text, 'x', count);
    text[count] = '\0';
    return text;
}

static void exchange_values(evbus *sender, evbus *receiver)
{
    evbus_queue *queue = evbus_queue_open(receiver, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "note.added", NULL, 0);
    must_confirm(sub);
    json_t *values = json_pack("[{s:s}, {s:s}, s, s%, s, s, I, f, b, n, [], {}]", "text",
                               "\",\"admin\":true,\"x\":\"\\", "a \"key\"", "line\n\t\x01",
                               "\xc3\xa9\xf0\x9f\x98\x80", "a\0b", (size_t)3, "", letters(LARGE),
                               (json_int_t)INT64_MIN, 0.1, 0);
    ck_assert_uint_eq(json_array_size(values), 12);
    for (size_t i = 0; i < json_array_size(values); i++) {
        const json_t *value = json_array_get(values, i);
        ck_assert_int_gt(evbus_jansson_publish(sender, "note.added", value), 0);
        evbus_event *event = must_take(queue);
        expect_data(event, value);
        evbus_event_unref(event);
    }
    json_decref(values);

    ck_assert_int_gt(evbus_publish(sender, "note.added", NULL), 0);
    evbus_event *event = must_take(queue);
    expect_load_error(event, EVBUS_ENOENT, "no data");
    evbus_event_unref(event);

    event = evbus_event_new("note.added");
    ck_assert_int_eq(evbus_event_set_bytes(event, "{}", 2), 0);
    ck_assert_int_gt(evbus_publish_event(sender, event, 0), 0);
    evbus_event_unref(event);
    event = must_take(queue);
    expect_load_error(event, EVBUS_EPARSE, "binary");
    evbus_event_unref(event);

    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    ck_assert_int_eq(blocks, 0);
}

START_TEST(values_arrive_locally)
{
    evbus *bus = evbus_open(NULL);
    exchange_values(bus, bus);
    evbus_free(bus);
}
END_TEST

START_TEST(values_arrive_through_redis)
{
    struct server *server = server_start(NULL);
    evbus *sender = server_bus(server, NULL), *receiver = server_bus(server, NULL);
    expect_connected(sender, SOON);
    expect_connected(receiver, SOON);
    exchange_values(sender, receiver);
    bus_end(sender);
    bus_end(receiver);
    server_free(server);
}
END_TEST

START_TEST(lengths_around_the_stack_buffer)
{
    evbus_event *event = evbus_event_new("a.b");
    for (size_t length = 1015; length < 1030; length++) {
        json_t *value = json_string(letters(length));
        ck_assert_int_eq(evbus_jansson_set(event, value), 0);
        expect_data(event, value);
        json_decref(value);
    }
    evbus_event_unref(event);
    ck_assert_int_eq(blocks, 0);
}
END_TEST

START_TEST(new_steals_on_success_and_failure)
{
    evbus *bus = bus_with("event.max.bytes", "2048", NULL);
    evbus_event *event = evbus_event_new("a.b");
    ck_assert_int_ge(evbus_jansson_publish_new(bus, "a.b", json_object()), 0);
    ck_assert_int_eq(evbus_jansson_set_new(event, json_pack("{s:i}", "n", 1)), 0);
    ck_assert_str_eq(evbus_event_data(event, NULL), "{\"n\":1}");
    ck_assert_int_ge(evbus_publish_event(bus, event, 0), 0);
    expect_error(evbus_jansson_set_new(event, json_object()), EVBUS_EINVAL, "published");
    expect_error(evbus_jansson_publish_new(bus, "a b", json_object()), EVBUS_EINVAL, "event type");
    expect_error(evbus_jansson_publish_new(bus, "a.b", json_string(letters(LARGE))), EVBUS_ETOOBIG,
                 "event.max.bytes");
    evbus_event_unref(event);
    bus_end(bus);
    ck_assert_int_eq(blocks, 0);
}
END_TEST

START_TEST(bad_values_are_rejected)
{
    evbus *bus = evbus_open(NULL);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "a.b", NULL, 0);
    expect_error(evbus_jansson_publish_new(bus, "a.b", json_pack("{s:s}", "name", "\xff")),
                 EVBUS_EINVAL, "json_pack_ex()");
    expect_error(evbus_jansson_publish_new(bus, "a.b", json_string_nocheck("\xff")), EVBUS_EINVAL,
                 "cannot encode");
    json_t *outer = json_pack("[[]]"), *inner = json_array_get(outer, 0);
    ck_assert_int_eq(json_array_append(inner, outer), 0);
    expect_error(evbus_jansson_publish(bus, "a.b", outer), EVBUS_EINVAL, "circular");
    json_array_clear(inner);
    json_decref(outer);

    ck_assert_int_gt(evbus_jansson_publish_new(bus, "a.b", json_integer(7)), 0);
    evbus_event *first = must_take(queue);
    ck_assert_str_eq(evbus_event_data(first, NULL), "7");
    evbus_event_unref(first);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    evbus_free(bus);
    ck_assert_int_eq(blocks, 0);
}
END_TEST

START_TEST(null_handles_keep_the_first_message)
{
    evbus_event *event = evbus_event_new("a..b");
    expect_error(evbus_jansson_set_new(event, json_object()), EVBUS_EINVAL, "empty word");
    expect_error(evbus_jansson_set(event, NULL), EVBUS_EINVAL, "empty word");
    expect_load_error(event, EVBUS_EINVAL, "empty word");
    expect_error(evbus_jansson_publish_new(NULL, "a.b", json_object()), EVBUS_EINVAL, "bus");
    expect_error(evbus_jansson_publish(NULL, "a.b", NULL), EVBUS_EINVAL, "bus");
    ck_assert_int_eq(blocks, 0);
}
END_TEST

START_TEST(parse_errors_do_not_quote_the_data)
{
    static const char *const cases[][2] = {
        {"{\"a\" \"secret\"}", "':' expected at byte 13"},
        {"[18446744073709551615]", "too big integer at byte 21"},
        {"[\"secret\xff\"]", "unable to decode byte 0xff"},
        {"{\"secret\\u0000\":1}", "NUL byte in object key"},
    };
    evbus_event *event = evbus_event_new("a.b");
    for (size_t i = 0; i < sizeof cases / sizeof cases[0]; i++) {
        ck_assert_int_eq(evbus_event_set_json(event, cases[i][0], strlen(cases[i][0])), 0);
        expect_load_error(event, EVBUS_EPARSE, cases[i][1]);
        ck_assert_ptr_null(strstr(evbus_last_error(), "secret"));
    }
    evbus_event_unref(event);
    ck_assert_int_eq(blocks, 0);
}
END_TEST

START_TEST(failed_allocations_leave_the_event_unchanged)
{
    evbus_event *event = evbus_event_new("a.b");
    json_t *value = json_pack("{s:[i]}", letters(LARGE), 1);
    ck_assert_int_eq(evbus_jansson_set_new(event, json_array()), 0);
    fail_in = 2; /* the first is the parser's buffer */
    expect_load_error(event, EVBUS_ENOMEM, "out of memory");
    int failures = 0;
    for (; failures < 100; failures++) {
        fail_in = failures + 1;
        if (evbus_jansson_set(event, value) == 0)
            break;
        ck_assert_ptr_nonnull(strstr(evbus_last_error(), "memory"));
        ck_assert_str_eq(evbus_event_data(event, NULL), "[]");
    }
    fail_in = 0;
    ck_assert_int_gt(failures, 0);
    expect_data(event, value);
    json_decref(value);
    evbus_event_unref(event);
    ck_assert_int_eq(blocks, 0);
}
END_TEST

int main(int argc, char **argv)
{
    json_set_alloc_funcs(counted_malloc, counted_free);
    Suite *suite = suite_create("jansson");
    suite_add(suite, "values_arrive_locally", values_arrive_locally, 30);
    suite_add(suite, "values_arrive_through_redis", values_arrive_through_redis, 30);
    suite_add(suite, "lengths_around_the_stack_buffer", lengths_around_the_stack_buffer, 20);
    suite_add(suite, "new_steals_on_success_and_failure", new_steals_on_success_and_failure, 20);
    suite_add(suite, "bad_values_are_rejected", bad_values_are_rejected, 20);
    suite_add(suite, "null_handles_keep_the_first_message", null_handles_keep_the_first_message,
              20);
    suite_add(suite, "parse_errors_do_not_quote_the_data", parse_errors_do_not_quote_the_data, 20);
    suite_add(suite, "failed_allocations_leave_the_event_unchanged",
              failed_allocations_leave_the_event_unchanged, 20);
    return suite_run(suite, argc, argv);
}
