/* test_event.c - making, freezing, sharing and copying events, views of them, and their setters. */
#include "base/rand.h"
#include "event/event.h"
#include "fixtures/event.h"
#include "harness/check.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* ---- making, freezing and sharing events, and views of them ---- */

START_TEST(publish_makes)
{
    evb_clock_set(stopped_clock, NULL);
    evb_rand_set(rfc_dice);
    evbus_event *event = make("{\"a\":1}");
    size_t length = 0;
    ck_assert_str_eq(evbus_event_id(event), "");
    ck_assert_str_eq(evbus_event_timestamp(event), "");
    ck_assert_ptr_null(evbus_event_node(event));
    ck_assert_int_eq(evb_event_freeze(event, NODE, "billing"), 0);
    ck_assert_str_eq(evbus_event_type(event), "task.created");
    ck_assert_str_eq(evbus_event_id(event), "017f22e2-79b0-7cc3-98c4-dc0c0c07398f");
    ck_assert_str_eq(evbus_event_correlation(event), evbus_event_id(event));
    ck_assert_str_eq(evbus_event_timestamp(event), "2022-02-22T19:22:22.000Z");
    ck_assert_int_eq(evbus_event_time_us(event), stopped_clock());
    ck_assert_str_eq(evbus_event_version(event), "1.0");
    ck_assert_str_eq(evbus_event_source(event), "billing");
    ck_assert_str_eq(evbus_event_node(event), NODE);
    ck_assert_str_eq(evbus_event_data(event, &length), "{\"a\":1}");
    ck_assert_uint_eq(length, 7);
    ck_assert_int_eq(evbus_event_is_json(event), 1);
    ck_assert_int_eq(evbus_event_origin(event), EVBUS_ORIGIN_LOCAL);
    ck_assert_int_eq(evbus_event_ttl(event), 0);
    ck_assert_int_eq(evbus_event_attr_count(event), 0);
    ck_assert_ptr_null(event->pieces); /* one allocation */
    ck_assert_ptr_eq(evbus_event_id(event), evbus_event_id(event));
    evbus_event_unref(event);
    evb_clock_set(NULL, NULL);
    evb_rand_set(NULL);
}
END_TEST

START_TEST(freeze_once)
{
    evbus_event *event = make(NULL);
    ck_assert_int_eq(evb_event_freeze(event, NODE, NULL), 0);
    refused(evb_event_freeze(event, "fedcba9876543210", "other"));
    ck_assert_str_eq(evbus_event_node(event), NODE);
    ck_assert_str_eq(evbus_event_source(event), "");
    ck_assert_ptr_null(evbus_event_data(event, NULL));
    ck_assert_int_eq(evbus_event_is_json(event), 0);
    evbus_event_unref(event);
}
END_TEST

/* What a bus refused goes to the next one without a trace of the first. */
START_TEST(thaw)
{
    evbus_event *event = make("1");
    if (_i) {
        ck_assert_int_eq(evbus_event_set_source(event, "mine"), 0);
        ck_assert_int_eq(evbus_event_set_time_us(event, 5), 0);
    }
    uint32_t size = event->size;
    for (int i = 0; i < 3; i++) {
        ck_assert_int_eq(
            evb_event_freeze(event, NODE, "a source too long for the spare room of it"), 0);
        ck_assert_str_ne(evbus_event_id(event), "");
        evb_event_thaw(event);
        ck_assert_str_eq(evbus_event_source(event), _i ? "mine" : "");
        ck_assert_str_eq(evbus_event_id(event), "");
        ck_assert_ptr_null(evbus_event_node(event));
        ck_assert_int_eq(evbus_event_time_us(event), _i ? 5 : 0);
        ck_assert_uint_eq(event->size, size);
    }
    ck_assert_int_eq(evb_event_freeze(event, NODE, "other"), 0);
    ck_assert_str_eq(evbus_event_source(event), _i ? "mine" : "other");
    evbus_event_unref(event);
}
END_TEST

START_TEST(null_is_nothing)
{
    ck_assert_ptr_null(evbus_event_ref(NULL));
    evbus_event_unref(NULL);
}
END_TEST

START_TEST(too_big)
{
    ck_assert_ptr_null(evb_event_make("a", 1, "1", SIZE_MAX, true));
    ck_assert_ptr_null(evb_event_alloc(SIZE_MAX));
}
END_TEST

START_TEST(long_source)
{
    evbus_event *event = make("1");
    char source[256];
    memset(source, 's', sizeof source);
    source[255] = '\0';
    ck_assert_int_eq(evb_event_freeze(event, NODE, source), 0);
    ck_assert_str_eq(evbus_event_source(event), source);
    evbus_event_unref(event);
}
END_TEST

/* ---- no memory: every n-th allocation fails once ---- */
static int allocations_left;

static void *scarce_alloc(size_t size)
{
    return allocations_left-- == 0 ? NULL : malloc(size);
}

static bool build_all(void)
{
    char text[256];
    memset(text, 'x', sizeof text);
    text[255] = '\0';
    evbus_event *event = evbus_event_new("a"), *twin = NULL;
    bool done =
        event && !evbus_event_set_id(event, text) && !evbus_event_set_json(event, text, 200) &&
        !evbus_event_set_attr(event, text, text) && !evbus_event_set_attr(event, "b", text) &&
        !evb_event_freeze(event, NODE, text) && (twin = evbus_event_copy(event)) != NULL;
    if (!done)
        ck_assert_int_eq(evbus_last_code(), EVBUS_ENOMEM);
    evbus_event_unref(event);
    evbus_event_unref(twin);
    return done;
}

static const struct {
    const char *text;
    size_t length;
    const char *clean;
} refusals[] = {
    {"", 0, ""},
    {"no", 2, "no"},
    {"a\tb\nc\x7f", 6, "a b c "},
    {"caf\xc3\xa9", 5, "caf\xc3\xa9"},
    {"caf\xc3", 4, "caf?"},
    {"\xff\xc3\xa9", 3, "\?\?\?"},
    {"a\0b", 3, "a b"},
};

START_TEST(refusals_are_cleaned)
{
    char text[EVB_REFUSAL_MAX + 20];
    memcpy(text, refusals[_i].text, refusals[_i].length + 1);
    ck_assert_uint_eq(evb_refusal_clean(text, refusals[_i].length), strlen(refusals[_i].clean));
    ck_assert_str_eq(text, refusals[_i].clean);
}
END_TEST

/* Cut between characters. */
START_TEST(refusals_are_cut)
{
    for (size_t lead = 0; lead < 3; lead++) {
        char text[EVB_REFUSAL_MAX + 20] = "";
        memset(text, 'x', lead);
        while (strlen(text) < EVB_REFUSAL_MAX + 10)
            strcat(text, "\xe2\x82\xac");
        uint32_t length = evb_refusal_clean(text, strlen(text));
        ck_assert_uint_eq(length, strlen(text));
        ck_assert_uint_gt(length, EVB_REFUSAL_MAX - 3);
        ck_assert_uint_le(length, EVB_REFUSAL_MAX);
        ck_assert_uint_eq((length - lead) % 3, 0);
        ck_assert_ptr_null(strchr(text, '?'));
    }
}
END_TEST

START_TEST(no_memory)
{
    int n = 0;
    ck_assert_int_eq(evbus_set_allocator(scarce_alloc, realloc, free), 0);
    do
        allocations_left = n++;
    while (!build_all() && n < 100);
    ck_assert_int_gt(n, 8);
    ck_assert_int_lt(n, 100);
    evbus_set_allocator(NULL, NULL, NULL);
}
END_TEST

/* It shows all that the other has, and one attribute more; the other stays as it is. */
START_TEST(a_view)
{
    static const char *const names[] = {"a", "n", NULL};
    evbus_event *event = evbus_event_new("t.x");
    evbus_event_set_json(event, "{\"a\":1}", 7);
    evbus_event_set_correlation(event, "c");
    evbus_event_set_ttl(event, 50);
    for (int i = 0; names[i]; i++)
        evbus_event_set_attr(event, names[i], "old");
    ck_assert_int_eq(evb_event_freeze(event, "0123456789abcdef", "me"), 0);
    evbus_event *view = evb_event_view(event, "n", "17"), *plain = evb_event_view(event, "x", "");
    ck_assert(view && plain);
    ck_assert_str_eq(evbus_event_attr(view, "n"), "17");
    ck_assert_str_eq(evbus_event_attr(view, "a"), "old");
    ck_assert_int_eq(evbus_event_attr_count(view), 2);
    ck_assert_int_eq(evbus_event_attr_count(plain), 3);
    ck_assert_str_eq(evbus_event_attr(event, "n"), "old");
    ck_assert_str_eq(evbus_event_id(view), evbus_event_id(event));
    ck_assert_str_eq(evbus_event_type(view), "t.x");
    ck_assert_str_eq(evbus_event_data(view, NULL), "{\"a\":1}");
    ck_assert_str_eq(evbus_event_correlation(view), "c");
    ck_assert_str_eq(evbus_event_source(view), "me");
    ck_assert_str_eq(evbus_event_node(view), "0123456789abcdef");
    ck_assert_str_eq(evbus_event_timestamp(view), evbus_event_timestamp(event));
    ck_assert_int_eq(evbus_event_ttl(view), 50);
    ck_assert_int_eq(evbus_event_set_attr(view, "a", "new"), EVBUS_EINVAL);
    ck_assert_uint_gt(view->size, event->size);
    evbus_event_unref(event); /* the views keep it */
    evbus_event_unref(plain);
    ck_assert_str_eq(evbus_event_data(view, NULL), "{\"a\":1}");
    evbus_event_unref(view);
}
END_TEST

/* ---- what an event takes from another one: from its cause, or as its copy ---- */

START_TEST(cause)
{
    evbus_event *first = evbus_event_new("a"), *second = evbus_event_new("b");
    evbus_event *third = evbus_event_new("c");
    refused(evbus_event_set_cause(second, first)); /* not published: nothing to point at */
    evbus_event_set_attr(first, "traceparent", "00-1-2-01");
    evbus_event_set_attr(first, "tracestate", "x=1");
    evbus_event_set_attr(first, "userId", "u");
    ck_assert_int_eq(evb_event_freeze(first, NODE, NULL), 0);
    ck_assert_int_eq(evbus_event_set_cause(second, first), 0);
    ck_assert_str_eq(evbus_event_correlation(second), evbus_event_id(first));
    ck_assert_str_eq(evbus_event_attr(second, "traceparent"), "00-1-2-01");
    ck_assert_str_eq(evbus_event_attr(second, "tracestate"), "x=1");
    ck_assert_int_eq(evbus_event_attr_count(second), 2);
    ck_assert_int_eq(evb_event_freeze(second, NODE, NULL), 0);
    ck_assert_int_eq(evbus_event_set_cause(third, second), 0);
    ck_assert_str_eq(evbus_event_correlation(third), evbus_event_id(first));
    evbus_event_unref(first);
    evbus_event_unref(second);
    ck_assert_int_eq((int)strlen(evbus_event_correlation(third)), 36);
    evbus_event_unref(third);
}
END_TEST

START_TEST(copy)
{
    evbus_event *event = evbus_event_new("a.b");
    evbus_event_set_version(event, "3");
    evbus_event_set_source(event, "s");
    evbus_event_set_ttl(event, 9);
    evbus_event_set_json(event, "[1]", 3);
    evbus_event_set_attr(event, "k", "v");
    evbus_event_set_attr(event, "l", "");
    evb_event_freeze(event, NODE, NULL);
    evbus_event *twin = evbus_event_copy(event);
    ck_assert_str_eq(evbus_event_id(twin), "");
    ck_assert_str_eq(evbus_event_correlation(twin), evbus_event_id(event));
    ck_assert_int_eq(evbus_event_set_attr(twin, "k", "w"), 0);
    ck_assert_int_eq(evb_event_freeze(twin, "fedcba9876543210", "t"), 0);
    ck_assert_str_ne(evbus_event_id(twin), evbus_event_id(event));
    ck_assert_str_eq(evbus_event_correlation(twin), evbus_event_id(event));
    ck_assert_str_eq(evbus_event_node(twin), "fedcba9876543210");
    ck_assert_str_eq(evbus_event_type(twin), "a.b");
    ck_assert_str_eq(evbus_event_version(twin), "3");
    ck_assert_str_eq(evbus_event_source(twin), "s");
    ck_assert_str_eq(evbus_event_data(twin, NULL), "[1]");
    ck_assert_int_eq(evbus_event_is_json(twin), 1);
    ck_assert_int_eq(evbus_event_ttl(twin), 9);
    ck_assert_str_eq(evbus_event_attr(event, "k"), "v");
    ck_assert_str_eq(evbus_event_attr(twin, "k"), "w");
    ck_assert_str_eq(evbus_event_attr(twin, "l"), "");
    evbus_event_unref(event);
    evbus_event_unref(twin);
    event = evbus_event_new("bare");
    twin = evbus_event_copy(event); /* nothing to copy but the type */
    ck_assert_ptr_null(evbus_event_data(twin, NULL));
    ck_assert_int_eq(evb_event_freeze(twin, NODE, NULL), 0);
    ck_assert_str_eq(evbus_event_correlation(twin), evbus_event_id(twin));
    evbus_event_unref(event);
    evbus_event_unref(twin);
}
END_TEST

/* The first half of the trace finds no room: nothing is taken, and the event is as it was. */
START_TEST(cause_without_room)
{
    evbus_event *event = full_of_attrs("tracestate"), *first = evbus_event_new("a");
    evbus_event_set_id(first, "not published, but known");
    evbus_event_set_attr(first, "traceparent", "00-1-2-01");
    evbus_event_set_attr(first, "tracestate", "new");
    ck_assert_int_eq(evbus_event_set_cause(event, first), EVBUS_EFULL);
    ck_assert_str_eq(evbus_event_attr(event, "tracestate"), "old");
    ck_assert_ptr_null(evbus_event_attr(event, "traceparent"));
    ck_assert_str_eq(evbus_event_correlation(event), evbus_event_id(event));
    evbus_event_unref(event);
    evbus_event_unref(first);
}
END_TEST

START_TEST(half_a_trace)
{
    evbus_event *event = evbus_event_new("b"), *first = evbus_event_new("a");
    evbus_event_set_correlation(first, "of another one");
    evbus_event_set_attr(first, "tracestate", "x=1");
    ck_assert_int_eq(evbus_event_set_cause(event, first), 0);
    ck_assert_str_eq(evbus_event_correlation(event), "of another one");
    ck_assert_str_eq(evbus_event_attr(event, "tracestate"), "x=1");
    ck_assert_int_eq(evbus_event_attr_count(event), 1);
    evbus_event_unref(event);
    evbus_event_unref(first);
}
END_TEST

/* Who it was and when is not copied, nor that it asked for an answer; and no text needs a piece. */
START_TEST(copy_is_another)
{
    evbus_event *event = make(NULL);
    evbus_event_set_id(event, "mine");
    evbus_event_set_time_us(event, 1000000);
    evbus_event_set_bytes(event, "a\0b", 3);
    event->exchange = evb_event_exchange(event);
    event->exchange->reply_to = (struct evb_text){"inbox", 5};
    evb_event_freeze(event, NODE, "a source that is longer than the room which is left");
    evb_event_set_position(event, (struct evb_position){1, 2});
    evbus_event *twin = evbus_event_copy(event);
    size_t length;
    ck_assert_ptr_null(twin->pieces);
    ck_assert_str_eq(evbus_event_id(twin), "");
    ck_assert_str_eq(evbus_event_correlation(twin), "mine");
    ck_assert_str_eq(evbus_event_timestamp(twin), "");
    ck_assert_ptr_null(evbus_event_node(twin));
    ck_assert_ptr_null(evbus_event_position(twin));
    ck_assert(!evb_event_is_request(twin));
    ck_assert_mem_eq(evbus_event_data(twin, &length), "a\0b", 4);
    ck_assert_uint_eq(length, 3);
    ck_assert_int_eq(evbus_event_is_json(twin), 0);
    ck_assert_str_eq(evbus_event_source(twin), event->source.ptr);
    evbus_event_unref(event);
    evbus_event_unref(twin);
}
END_TEST

START_TEST(copy_too_big)
{
    evbus_event *event = make("1");
    event->data.length = INT32_MAX; /* refused before anybody looks */
    ck_assert_ptr_null(evbus_event_copy(event));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ETOOBIG);
    event->data.length = 1;
    evbus_event_unref(event);
}
END_TEST

/* ---- no memory ---- */
static evbus_event *whole;

static void from_another_run(bool fails)
{
    evbus_event *event = evbus_event_new("a");
    if (came_through(event ? 0 : evbus_last_code(), fails) &&
        came_through(evbus_event_set_cause(event, whole), fails)) {
        ck_assert_str_eq(evbus_event_correlation(event), big);
        ck_assert_int_eq(evbus_event_attr_count(event), 2);
    }
    evbus_event_unref(event);
    event = evbus_event_copy(whole);
    if (came_through(event ? 0 : evbus_last_code(), fails)) {
        ck_assert_str_eq(evbus_event_data(event, NULL), big);
        ck_assert_int_eq(evbus_event_attr_count(event), 2);
    }
    evbus_event_unref(event);
}

START_TEST(no_memory_to_copy)
{
    whole = make(big);
    evbus_event_set_correlation(whole, big);
    evbus_event_set_attr(whole, "traceparent", big);
    evbus_event_set_attr(whole, "tracestate", big);
    ck_assert_int_ge(memory_fail_each(from_another_run), 7);
    evbus_event_unref(whole);
}
END_TEST

/* ---- what the setters take, and what they refuse and say ---- */

START_TEST(given_stays)
{
    evbus_event *event = evbus_event_new("order.paid");
    size_t length;
    ck_assert_int_eq(evbus_event_set_id(event, "evt_abc123"), 0);
    ck_assert_int_eq(evbus_event_set_version(event, "2.1"), 0);
    ck_assert_int_eq(evbus_event_set_source(event, "shop"), 0);
    ck_assert_int_eq(evbus_event_set_correlation(event, "corr-1"), 0);
    ck_assert_int_eq(evbus_event_set_time_us(event, INT64_C(1734863400000000)), 0);
    ck_assert_str_eq(evbus_event_timestamp(event), "2024-12-22T10:30:00.000Z");
    ck_assert_int_eq(evbus_event_set_time_us(event, INT64_C(1734863400999999)), 0);
    ck_assert_str_eq(evbus_event_timestamp(event), "2024-12-22T10:30:00.999Z");
    ck_assert_int_eq(evbus_event_set_ttl(event, 1500), 0);
    ck_assert_int_eq(evbus_event_set_bytes(event, "a\0b", 3), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "userId", "user123"), 0);
    ck_assert_int_eq(evb_event_freeze(event, NODE, "not taken"), 0);
    ck_assert_str_eq(evbus_event_id(event), "evt_abc123");
    ck_assert_str_eq(evbus_event_version(event), "2.1");
    ck_assert_str_eq(evbus_event_source(event), "shop");
    ck_assert_str_eq(evbus_event_correlation(event), "corr-1");
    ck_assert_str_eq(evbus_event_timestamp(event), "2024-12-22T10:30:00.999Z");
    ck_assert_int_eq(evbus_event_ttl(event), 1500);
    ck_assert_mem_eq(evbus_event_data(event, &length), "a\0b", 4);
    ck_assert_uint_eq(length, 3);
    ck_assert_int_eq(evbus_event_is_json(event), 0);
    ck_assert_str_eq(evbus_event_attr(event, "userId"), "user123");
    ck_assert_str_eq(evbus_event_attr_name(event, 0), "userId");
    ck_assert_ptr_null(evbus_event_attr(event, "userid"));
    ck_assert_ptr_null(evbus_event_attr_name(event, 1));
    ck_assert_ptr_null(evbus_event_attr_name(event, -1));
    evbus_event_unref(event);
}
END_TEST

START_TEST(due_time_in_another_unit_is_refused)
{
    const int64_t seconds = 1800000000;
    evbus_event *event = evbus_event_new("order.remind");
    ck_assert_int_eq(evbus_event_set_due_us(event, 0), 0);
    ck_assert_int_eq(evbus_event_set_due_us(event, seconds * 1000000), 0);

    ck_assert_int_eq(evbus_event_set_due_us(event, seconds), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_set_due_us(event, seconds * 1000), EVBUS_EINVAL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "wrong unit"));
    ck_assert_int_eq(evbus_event_time_us(event), seconds * 1000000);
    evbus_event_unref(event);
}
END_TEST

START_TEST(frozen_refuses)
{
    evbus_event *event = make("1");
    ck_assert_int_eq(evb_event_freeze(event, NODE, "a"), 0);
    refused(evbus_event_set_id(event, "x"));
    refused(evbus_event_set_version(event, "x"));
    refused(evbus_event_set_source(event, "x"));
    refused(evbus_event_set_time_us(event, 1));
    refused(evbus_event_set_correlation(event, "x"));
    refused(evbus_event_set_cause(event, event));
    refused(evbus_event_set_json(event, "2", 1));
    refused(evbus_event_set_bytes(event, "x", 1));
    refused(evbus_event_set_attr(event, "a", "b"));
    refused(evbus_event_set_ttl(event, 1));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "NULL"));
    ck_assert_str_eq(evbus_event_data(event, NULL), "1");
    evbus_event_unref(event);
}
END_TEST

START_TEST(types_checked)
{
    static const char *const rows[] = {"", "a b", ".a", "evbus.mode", "evbus.", "caf\xc3\xa9"};
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        ck_assert_ptr_null(evbus_event_new(rows[i]));
        ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    }
    evbus_event *event = evbus_event_new("evbusiness.a");
    ck_assert_ptr_nonnull(event);
    evbus_event_unref(event);
}
END_TEST

START_TEST(texts_checked)
{
    static const char *const rows[] = {"", "a\nb", "\x01", "caf\xc3", "\xff", "\xed\xa0\x80"};
    evbus_event *event = evbus_event_new("a");
    char text[4098];
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        refused(evbus_event_set_id(event, rows[i]));
        refused(evbus_event_set_version(event, rows[i]));
        refused(evbus_event_set_correlation(event, rows[i]));
        refused(evbus_event_set_attr(event, rows[i], "x"));
        if (*rows[i]) {
            refused(evbus_event_set_source(event, rows[i]));
            if ((unsigned char)rows[i][0] >= 0x80 || rows[i][0] == 'c')
                refused(evbus_event_set_attr(event, "x", rows[i]));
        }
    }
    ck_assert_int_eq(evbus_event_set_attr(event, "a", "two\nlines"), 0);
    memset(text, 'x', sizeof text);
    text[255] = '\0';
    ck_assert_int_eq(evbus_event_set_id(event, text), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, text, ""), 0);
    text[255] = 'x';
    text[256] = '\0';
    refused(evbus_event_set_id(event, text));
    refused(evbus_event_set_attr(event, text, ""));
    text[256] = 'x';
    text[4096] = '\0';
    ck_assert_int_eq(evbus_event_set_attr(event, "a", text), 0);
    text[4096] = 'x';
    text[4097] = '\0';
    refused(evbus_event_set_attr(event, "a", text));
    ck_assert_int_eq(evbus_event_attr_count(event), 2);
    evbus_event_unref(event);
}
END_TEST

START_TEST(attrs_bounded)
{
    evbus_event *event = evbus_event_new("a");
    char name[16];
    for (int i = 0; i < EVB_ATTR_MAX; i++) {
        snprintf(name, sizeof name, "name%d", i);
        ck_assert_int_eq(evbus_event_set_attr(event, name, name + 4), 0);
    }
    ck_assert_int_eq(evbus_event_set_attr(event, "one more", "x"), EVBUS_EFULL);
    ck_assert_int_eq(evbus_event_set_attr(event, "name7", "again"), 0);
    ck_assert_int_eq(evbus_event_attr_count(event), EVB_ATTR_MAX);
    for (int i = 0; i < EVB_ATTR_MAX; i++) {
        snprintf(name, sizeof name, "name%d", i);
        ck_assert_str_eq(evbus_event_attr_name(event, i), name);
        ck_assert_str_eq(evbus_event_attr(event, name), i == 7 ? "again" : name + 4);
    }
    evbus_event_unref(event);
}
END_TEST

START_TEST(set_again_replaces)
{
    evbus_event *event = evbus_event_new("a");
    static const char json[] =
        "\"a text that is too long for the spare room of an event's allocation\"";
    ck_assert_int_eq(evbus_event_set_json(event, json, sizeof json - 1), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "name", json), 0);
    ck_assert_int_eq(evbus_event_set_id(event, json), 0);
    uint32_t size = event->size;
    for (int i = 0; i < 1000; i++) {
        size_t length;
        const char *data = evbus_event_data(event, &length);
        ck_assert_int_eq(evbus_event_set_json(event, data, length), 0); /* its own text, even */
        ck_assert_int_eq(evbus_event_set_attr(event, "name", evbus_event_attr(event, "name")), 0);
        ck_assert_int_eq(evbus_event_set_id(event, evbus_event_id(event)), 0);
    }
    ck_assert_uint_le(event->size, size + 100);
    ck_assert_str_eq(evbus_event_data(event, NULL), json);
    ck_assert_str_eq(evbus_event_attr(event, "name"), json);
    ck_assert_str_eq(evbus_event_id(event), json);
    evbus_event_unref(event);
}
END_TEST

START_TEST(exact_length)
{
    evbus_event *event = evbus_event_new("a");
    size_t length;
    ck_assert_int_eq(evbus_event_set_json(event, "[1,2]and more", 5), 0);
    ck_assert_str_eq(evbus_event_data(event, &length), "[1,2]");
    ck_assert_uint_eq(length, 5);
    ck_assert_int_eq(evbus_event_set_bytes(event, "", 0), 0);
    ck_assert_str_eq(evbus_event_data(event, &length), "");
    ck_assert_uint_eq(length, 0);
    ck_assert_int_eq(evbus_event_set_json(event, "1", SIZE_MAX), EVBUS_ETOOBIG);
#if SIZE_MAX > UINT32_MAX
    ck_assert_int_eq(evbus_event_set_json(event, "1", (size_t)UINT32_MAX + 2), EVBUS_ETOOBIG);
#endif
    evbus_event_unref(event);
}
END_TEST

/* ---- what each setter says ---- */
static const struct {
    int (*set)(evbus_event *event, const char *text);
    const char *(*get)(const evbus_event *event);
    const char *name;
    bool empty; /* it may be */
} texts[] = {
    {evbus_event_set_id, evbus_event_id, "an event's id", false},
    {evbus_event_set_version, evbus_event_version, "an event's version", false},
    {evbus_event_set_source, evbus_event_source, "an event's source", true},
    {evbus_event_set_correlation, evbus_event_correlation, "an event's correlation id", false},
};

static void says(int result, const char *name, const char *what)
{
    char sentence[128];
    snprintf(sentence, sizeof sentence, "%s%s", name, what);
    ck_assert_int_eq(result, EVBUS_EINVAL);
    ck_assert_str_eq(evbus_last_error(), sentence);
}

/* After each refusal it has what it had. */
START_TEST(text_is_named)
{
    evbus_event *event = evbus_event_new("a");
    const char *name = texts[_i].name;
    char longest[EVB_TEXT_MAX + 2];
    memset(longest, 'x', sizeof longest);
    longest[EVB_TEXT_MAX + 1] = '\0';
    ck_assert_int_eq(texts[_i].set(event, "old"), 0);
    says(texts[_i].set(event, NULL), name, " is NULL");
    says(texts[_i].set(event, longest), name, " is longer than 255 bytes");
    says(texts[_i].set(event, "\t"), name, " has control characters or is not UTF-8");
    if (!texts[_i].empty)
        says(texts[_i].set(event, ""), name, " is empty");
    ck_assert_str_eq(texts[_i].get(event), "old");
    if (texts[_i].empty) {
        ck_assert_int_eq(texts[_i].set(event, ""), 0);
        ck_assert_str_eq(texts[_i].get(event), "");
    }
    longest[EVB_TEXT_MAX] = '\0';
    ck_assert_int_eq(texts[_i].set(event, longest), 0);
    ck_assert_str_eq(texts[_i].get(event), longest);
    says(texts[_i].set(NULL, "x"), "", "the event is NULL");
    evb_event_freeze(event, NODE, NULL);
    says(texts[_i].set(event, "x"), "", "the event is published: it cannot be changed");
    evbus_event_unref(event);
}
END_TEST

START_TEST(refusals_are_told)
{
    evbus_event *event = evbus_event_new("a"), *other = evbus_event_new("b");
    char longest[EVB_ATTR_VALUE_MAX + 2];
    memset(longest, 'x', sizeof longest);
    longest[EVB_ATTR_VALUE_MAX + 1] = '\0';
    says(evbus_event_set_attr(event, NULL, "x"), "", "an attribute's name is NULL");
    says(evbus_event_set_attr(event, "", "x"), "", "an attribute's name is empty");
    says(evbus_event_set_attr(event, longest, "x"), "",
         "an attribute's name is longer than 255 bytes");
    says(evbus_event_set_attr(event, "\t", "x"), "",
         "an attribute's name has control characters or is not UTF-8");
    says(evbus_event_set_attr(event, "a", NULL), "", "an attribute's value is NULL");
    says(evbus_event_set_attr(event, "a", longest), "",
         "an attribute's value is longer than 4096 bytes");
    says(evbus_event_set_attr(event, "a", "\xff"), "", "an attribute's value is not UTF-8");
    says(evbus_event_set_json(event, NULL, 1), "", "an event's JSON is NULL");
    says(evbus_event_set_json(event, "", 0), "", "an event's JSON is empty");
    says(evbus_event_set_bytes(event, NULL, 1), "", "an event's bytes are NULL");
    says(evbus_event_set_ttl(event, -1), "", "an event's time to live is negative");
    says(evbus_event_set_cause(event, NULL), "", "the cause is NULL");
    says(evbus_event_set_cause(event, other), "", "the cause is not published yet and has no id");
    ck_assert_int_eq(evbus_event_attr_count(event), 0);
    ck_assert_ptr_null(evbus_event_data(event, NULL));
    evbus_event_unref(event);
    evbus_event_unref(other);
}
END_TEST

START_TEST(no_event)
{
    static const char none[] = "the event is NULL";
    evbus_event *event = evbus_event_new("a");
    says(evbus_event_set_time_us(NULL, 1), "", none);
    says(evbus_event_set_cause(NULL, event), "", none);
    says(evbus_event_set_json(NULL, "1", 1), "", none);
    says(evbus_event_set_bytes(NULL, "1", 1), "", none);
    says(evbus_event_set_attr(NULL, "a", "x"), "", none);
    says(evbus_event_set_ttl(NULL, 1), "", none);
    ck_assert_ptr_null(evbus_event_copy(NULL));
    says(evbus_last_code(), "", none);
    ck_assert_ptr_null(evbus_event_new(NULL));
    says(evbus_last_code(), "", "an event's type is NULL");
    ck_assert_ptr_null(evbus_event_new("evbus.a"));
    says(evbus_last_code(), "", "types that begin with 'evbus.' are reserved");
    evbus_event_unref(event);
}
END_TEST

START_TEST(data_stays_when_refused)
{
    evbus_event *event = evbus_event_new("a");
    for (int json = 0; json <= 1; json++) {
        if (json)
            evbus_event_set_json(event, "12", 2);
        else
            evbus_event_set_bytes(event, "12", 2);
        ck_assert_int_eq(evbus_event_set_json(event, "1", SIZE_MAX), EVBUS_ETOOBIG);
        ck_assert_int_eq(evbus_event_set_bytes(event, "1", SIZE_MAX), EVBUS_ETOOBIG);
        ck_assert_int_eq(evbus_event_is_json(event), json);
        ck_assert_str_eq(evbus_event_data(event, NULL), "12");
    }
    evbus_event_unref(event);
}
END_TEST

START_TEST(no_room_keeps_nothing)
{
    evbus_event *event = full_of_attrs("a");
    uint32_t size = event->size;
    for (int i = 0; i < 3; i++)
        ck_assert_int_eq(evbus_event_set_attr(event, "one more", "and its value"), EVBUS_EFULL);
    ck_assert_uint_eq(event->size, size);
    evbus_event_unref(event);
}
END_TEST

/* ---- no memory ---- */
static void fields_run(bool fails)
{
    evbus_event *event = evbus_event_new("a");
    if (!came_through(event ? 0 : evbus_last_code(), fails))
        return;
    for (size_t i = 0; i < EVB_COUNT(texts); i++) {
        ck_assert_int_eq(texts[i].set(event, "old"), 0);
        const char *want = came_through(texts[i].set(event, big), fails) ? big : "old";
        ck_assert_str_eq(texts[i].get(event), want);
    }
    evbus_event_set_bytes(event, "ab", 2);
    bool set = came_through(evbus_event_set_json(event, big, sizeof big - 1), fails);
    ck_assert_int_eq(evbus_event_is_json(event), set);
    ck_assert_str_eq(evbus_event_data(event, NULL), set ? big : "ab");
    evbus_event_unref(event);
}

static void attr_run(bool fails)
{
    evbus_event *event = evbus_event_new("a");
    if (!came_through(event ? 0 : evbus_last_code(), fails))
        return;
    uint32_t size = event->size;
    bool set = came_through(evbus_event_set_attr(event, big, big), fails);
    ck_assert_int_eq(evbus_event_attr_count(event), set);
    ck_assert_int_eq(event->size > size, set); /* a part of it is not kept */
    evbus_event_unref(event);
}

START_TEST(no_memory_to_set)
{
    ck_assert_int_ge(memory_fail_each(fields_run), 6);
    ck_assert_int_ge(memory_fail_each(attr_run), 4);
}
END_TEST

/* ---- two threads at one event; under a thread sanitizer it says most ---- */

#define RACES 2000

struct race {
    pthread_barrier_t start, end;
    evbus_event *event;
    const char *ids[2], *times[2];
    int frozen[2];
};

static void race_step(struct race *race, int who)
{
    pthread_barrier_wait(&race->start);
    race->ids[who] = evbus_event_id(race->event);
    race->times[who] = evbus_event_timestamp(race->event);
    ck_assert_int_eq((int)strlen(race->ids[who]), 36);
    ck_assert_int_eq((int)strlen(race->times[who]), 24);
    evbus_event_unref(race->event);
    pthread_barrier_wait(&race->end);
}

static void *race_run(void *user)
{
    for (int i = 0; i < RACES; i++)
        race_step(user, 1);
    return NULL;
}

/* Both readers see one whole id; the last one to let go frees (a sanitizer sees who does not). */
START_TEST(text_race)
{
    struct race race;
    pthread_t thread;
    pthread_barrier_init(&race.start, NULL, 2);
    pthread_barrier_init(&race.end, NULL, 2);
    ck_assert_int_eq(pthread_create(&thread, NULL, race_run, &race), 0);
    for (int i = 0; i < RACES; i++) {
        race.event = evb_event_make("task.created", 12, "1", 1, true);
        ck_assert_int_eq(evb_event_freeze(race.event, NODE, NULL), 0);
        evbus_event_ref(race.event);
        evbus_event *held = evbus_event_ref(race.event);
        race_step(&race, 0);
        ck_assert_ptr_eq(race.ids[0], race.ids[1]);
        ck_assert_ptr_eq(race.times[0], race.times[1]);
        ck_assert_str_eq(race.ids[0], evbus_event_id(held));
        evbus_event_unref(held);
    }
    pthread_join(thread, NULL);
    pthread_barrier_destroy(&race.start);
    pthread_barrier_destroy(&race.end);
}
END_TEST

static void *freeze_run(void *user)
{
    struct race *race = user;
    for (int i = 0; i < RACES; i++) {
        pthread_barrier_wait(&race->start);
        race->frozen[1] = evb_event_freeze(race->event, "1111111111111111", "one");
        pthread_barrier_wait(&race->end);
    }
    return NULL;
}

START_TEST(freeze_race)
{
    struct race race;
    pthread_t thread;
    pthread_barrier_init(&race.start, NULL, 2);
    pthread_barrier_init(&race.end, NULL, 2);
    ck_assert_int_eq(pthread_create(&thread, NULL, freeze_run, &race), 0);
    for (int i = 0; i < RACES; i++) {
        race.event = evb_event_make("task.created", 12, "1", 1, true);
        pthread_barrier_wait(&race.start);
        race.frozen[0] = evb_event_freeze(race.event, "0000000000000000", "zero");
        pthread_barrier_wait(&race.end);
        ck_assert_int_eq(race.frozen[0] + race.frozen[1], EVBUS_EINVAL);
        ck_assert_str_eq(evbus_event_source(race.event), race.frozen[0] ? "one" : "zero");
        evbus_event_unref(race.event);
    }
    pthread_join(thread, NULL);
    pthread_barrier_destroy(&race.start);
    pthread_barrier_destroy(&race.end);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("event");
    TCase *tests = tcase_create("event");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, memory_usual, NULL);
    tcase_add_test(tests, a_view);
    tcase_add_test(tests, publish_makes);
    tcase_add_test(tests, freeze_once);
    tcase_add_loop_test(tests, thaw, 0, 2);
    tcase_add_test(tests, null_is_nothing);
    tcase_add_test(tests, too_big);
    tcase_add_test(tests, long_source);
    tcase_add_loop_test(tests, refusals_are_cleaned, 0, (int)EVB_COUNT(refusals));
    tcase_add_test(tests, refusals_are_cut);
    tcase_add_test(tests, no_memory);

    tests = unit_case(suite, "copies");
    tcase_add_checked_fixture(tests, big_setup, NULL);
    tcase_add_test(tests, cause);
    tcase_add_test(tests, cause_without_room);
    tcase_add_test(tests, half_a_trace);
    tcase_add_test(tests, copy);
    tcase_add_test(tests, copy_is_another);
    tcase_add_test(tests, copy_too_big);
    tcase_add_test(tests, no_memory_to_copy);

    tests = unit_case(suite, "event_set");
    tcase_add_checked_fixture(tests, big_setup, NULL);
    tcase_add_test(tests, given_stays);
    tcase_add_test(tests, due_time_in_another_unit_is_refused);
    tcase_add_test(tests, frozen_refuses);
    tcase_add_test(tests, types_checked);
    tcase_add_test(tests, texts_checked);
    tcase_add_test(tests, attrs_bounded);
    tcase_add_test(tests, set_again_replaces);
    tcase_add_test(tests, exact_length);
    tcase_add_loop_test(tests, text_is_named, 0, (int)EVB_COUNT(texts));
    tcase_add_test(tests, refusals_are_told);
    tcase_add_test(tests, no_event);
    tcase_add_test(tests, data_stays_when_refused);
    tcase_add_test(tests, no_room_keeps_nothing);
    tcase_add_test(tests, no_memory_to_set);

    tests = tcase_create("races");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, memory_usual, NULL);
    tcase_set_timeout(tests, 60);
    tcase_add_test(tests, text_race);
    tcase_add_test(tests, freeze_race);
    return unit_run(suite);
}
