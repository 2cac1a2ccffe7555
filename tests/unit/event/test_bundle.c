/* test_bundle.c - several events in one message, and back again. */
#include "base/rand.h"
#include "event/bundle.h"
#include "fixtures/codec.h"
#include <stdio.h>

enum { MOST = 12 };

static struct evb_buf written[MOST];
static struct evb_bundled members[MOST];

static void make(int i, int which, uint64_t seq)
{
    evbus_event *event = shape(which);
    struct evb_layout layout;
    evb_buf_init(&written[i]);
    evb_codec_write(&written[i], event, (struct evb_form){0}, true, &layout);
    evb_codec_write_seq(written[i].data + layout.seq, seq);
    members[i] = (struct evb_bundled){written[i].data, layout};
    evbus_event_unref(event);
}

static void forget(int count)
{
    for (int i = 0; i < count; i++)
        evb_buf_fini(&written[i]);
}

static struct evb_buf fold(int count, const char *end)
{
    struct evb_buf bundle;
    evb_buf_init(&bundle);
    evb_bundle_begin(&bundle, &members[0]);
    for (int i = 0; i < count; i++)
        evb_bundle_add(&bundle, &members[i]);
    evb_bundle_end(&bundle, &members[0]);
    evb_buf_text(&bundle, end);
    ck_assert_ptr_null(evb_json_check(bundle.data, bundle.length, NULL));
    return bundle;
}

/* ---- there and back ---- */

static void expect_next(struct evb_bundle *bundle, const struct evb_buf *alone,
                        const char *position)
{
    struct evb_buf out;
    evb_buf_init(&out);
    ck_assert(evb_bundle_next(bundle, &out));
    ck_assert_uint_eq(out.length, alone->length + strlen(position));
    ck_assert_mem_eq(out.data, alone->data, alone->length - 1);
    ck_assert_mem_eq(out.data + alone->length - 1, position, strlen(position));
    ck_assert_int_eq(out.data[out.length - 1], '}');
    evb_buf_fini(&out);
}

/* All that can be in one bundle: each event comes out as it would have come alone. */
START_TEST(unfolds_what_was_folded)
{
    static const int shapes[] = {PLAIN, BYTES, EMPTY_BYTES, REQUEST, PLAIN, REPLY, REFUSAL};
    const int count = EVB_COUNT(shapes);
    struct evb_bundle bundle;
    for (int i = 0; i < count; i++) {
        make(i, shapes[i], 999 + (uint64_t)i);
        ck_assert(evb_bundled_joins(&members[0], &members[i]));
    }
    struct evb_buf text = fold(count, _i ? ",\"position\":\"1763712345678-1002\"}" : "}");
    ck_assert_int_eq(evb_bundle_read(&bundle, text.data, text.length), 1);
    ck_assert_uint_eq(bundle.left, count);
    for (int i = 0; i < count; i++) {
        char position[64] = "";
        if (_i)
            snprintf(position, sizeof position, ",\"position\":\"1763712345678-%d\"", 996 + i);
        expect_next(&bundle, &written[i], position);
    }
    ck_assert(!evb_bundle_next(&bundle, &text));
    evb_buf_fini(&text);
    forget(count);
}
END_TEST

/* The same without the envelope, where there is data alone; else NULL. */
START_TEST(taken_as_they_are_read)
{
    static const int shapes[] = {PLAIN, PLAIN, BYTES, EMPTY_BYTES, REQUEST, PLAIN, REPLY, REFUSAL};
    const struct evb_text type = {"task.created", 12};
    struct evb_bundle bundle, again;
    struct evb_bundle_common common;
    for (int i = 0; i < (int)EVB_COUNT(shapes); i++)
        make(i, shapes[i], 999 + (uint64_t)i);
    struct evb_buf text =
        fold(EVB_COUNT(shapes), _i ? ",\"position\":\"1763712345678-1002\"}" : "}");
    ck_assert_int_eq(evb_bundle_read(&bundle, text.data, text.length), 1);
    again = bundle;
    evb_bundle_common(&bundle, type, &common);
    ck_assert(common.plain);
    for (int i = 0; i < (int)EVB_COUNT(shapes); i++) {
        struct evb_buf one;
        evbus_event *read, *taken = evb_bundle_take(&bundle, &common, 19, true);
        ck_assert_int_eq(taken != NULL, shapes[i] == PLAIN);
        evb_buf_init(&one);
        ck_assert(evb_bundle_next(&again, &one));
        if (taken) {
            ck_assert_int_eq(read_bytes(one.data, one.length, EVB_READ_CHECK, &read), 0);
            event_equal(taken, read);
            sane(taken, EVB_READ_CHECK);
            ck_assert_uint_eq(taken->seq, read->seq);
            ck_assert_str_eq(evbus_event_node(taken), evbus_event_node(read));
            ck_assert_int_eq(evbus_event_time_us(taken), evbus_event_time_us(read));
            ck_assert_int_eq(evb_position_compare(taken->position, read->position), 0);
            ck_assert(!_i == !evbus_event_position(taken));
            ck_assert(!_i || !strcmp(evbus_event_position(taken), evbus_event_position(read)));
            evbus_event_unref(taken);
            evbus_event_unref(read);
        } else {
            bundle = again;
        }
        evb_buf_fini(&one);
    }
    ck_assert_ptr_null(evb_bundle_take(&bundle, &common, 19, true));
    ck_assert_int_eq(evb_bundle_read(&bundle, text.data, text.length), 1);
    ck_assert_ptr_null(evb_bundle_take(&bundle, &common, 18, true)); /* too large */
    evb_bundle_common(&bundle, (struct evb_text){"another", 7}, &common);
    ck_assert(!common.plain);
    evb_buf_fini(&text);
    forget(EVB_COUNT(shapes));
}
END_TEST

static int64_t clock_us;

static int64_t moved_clock(void)
{
    return clock_us;
}

START_TEST(its_own_time)
{
    static const int64_t later_us[] = {0, 1000, 39876000};
    struct evb_bundle bundle;
    evb_clock_set(moved_clock, NULL);
    for (int i = 0; i < 3; i++) {
        clock_us = NOW + later_us[i];
        make(i, PLAIN, 1 + (uint64_t)i);
        ck_assert(evb_bundled_joins(&members[0], &members[i]));
    }
    struct evb_buf text = fold(3, "}");
    ck_assert_int_eq(evb_bundle_read(&bundle, text.data, text.length), 1);
    for (int i = 0; i < 3; i++)
        expect_next(&bundle, &written[i], "");
    clock_us = NOW + 39877000; /* another minute */
    make(3, PLAIN, 4);
    ck_assert(!evb_bundled_joins(&members[0], &members[3]));
    evb_buf_fini(&text);
    forget(4);
}
END_TEST

START_TEST(goes_alone)
{
    make(0, PLAIN, 1);
    make(1, BARE, 2);    /* without a source */
    make(2, FULL, 3);    /* another version, a time to live */
    make(3, ESCAPES, 4); /* an id with escapes */
    for (int i = 1; i < 4; i++)
        ck_assert(!evb_bundled_joins(&members[0], &members[i]));
    ck_assert_uint_eq(members[3].at.id_end, 0);
    forget(4);
}
END_TEST

/* ---- what others may send ---- */

START_TEST(no_bundle)
{
    struct evb_bundle bundle;
    make(0, PLAIN, 1);
    ck_assert_int_eq(evb_bundle_read(&bundle, written[0].data, written[0].length), 0);
    ck_assert_int_eq(evb_bundle_read(&bundle, "", 0), 0);
    ck_assert_int_eq(evb_bundle_read(&bundle, "{\"eventId\":[1]}", 15), 0);
    forget(1);
}
END_TEST

#define ROW   "\"a\",1,2,{}"
#define SLOT  "               7,\"eventId\":["
#define REST  "],\"type\":\"t\",\"version\":\"1\",\"timestamp\":\"2023-11-14T22:13:20.123Z\""
#define AFTER ",\"position\":\"5-1\"}"

static const struct {
    const char *text;
    int is;
} others[] = {
    {HEAD SLOT ROW REST "}", 1},
    {HEAD SLOT ROW REST AFTER, 1},
    {HEAD SLOT ROW REST ",\"ttl\":5}", 1}, /* no source and no position after it */
    {HEAD SLOT ROW REST ",\"ttl\":5" AFTER, 1},
    {HEAD SLOT ROW REST ",\"ttl\":}", -1},
    {HEAD SLOT ROW "," ROW REST AFTER, -1}, /* two events, and the first position */
    {HEAD SLOT REST "}", -1},
    {HEAD SLOT ROW "," REST "}", -1},
    {HEAD SLOT "\"a\",60000,2,{}" REST "}", -1},
    {HEAD SLOT "\"a\",1,1,{}" REST "}", -1},
    {HEAD SLOT "\"a\",1,3,{}" REST "}", -1},
    {HEAD SLOT "\"a\",1,999999999,{}" REST "}", -1},
    {HEAD SLOT "\"a\\\"\",1,2,{}" REST "}", -1},
    {HEAD SLOT "\"a\",-1,2,{}" REST "}", -1},
    {HEAD "               0,\"eventId\":[" ROW REST "}", -1},
    {HEAD SLOT ROW "],\"type\":\"t\"}", -1},
    {HEAD SLOT ROW REST, -1},
    {HEAD SLOT ROW REST ",\"data\":1}", -1},
};

START_TEST(of_others)
{
    struct evb_bundle bundle;
    size_t length = strlen(others[_i].text);
    char *exact = malloc(length);
    memcpy(exact, others[_i].text, length);
    ck_assert_int_eq(evb_bundle_read(&bundle, exact, length), others[_i].is);
    free(exact);
}
END_TEST

/* Each row replaces the first occurrence of a text in a valid bundle. */
static const char *const edits[][2] = {
    {"\"local\"", "\"lo\"al\""},
    {"true", "trux"},
    {"\"seq\"", "\"sek\""},
    {"\"node\":\"0", "\"node\":\"x"},
    {"\"node\":\"0", "\"node\":\"\""},
    {"7,\"eventId", "7;\"eventId"},
    {"               7", "0000000000000007"},
    {"               7", "9999999999999999"},
    {"{\"data\":123}", "{\"data\": 23}"},
    {"{\"data\":123}", "{\"data\":12 }"},
    {"13:20.123Z", "13:20,123Z"},
    {"13:20.123Z", "13:20.123z"},
    {"13:20.123Z", "13:60.123Z"},
    {"13:20.123Z", "13:20+0100"},
};

START_TEST(fast_path_agrees_with_envelope_reader)
{
    static const char valid[] =
        "{\"node\":\"0123456789abcdef\",\"local\":true,\"seq\":" SLOT
        "\"a\",1,12,{\"data\":123},\"b\",2,10,{\"data\":4}],\"type\":\"task.created\","
        "\"version\":\"1\",\"timestamp\":\"2023-11-14T22:13:20.123Z\"}";
    char text[sizeof valid];
    struct evb_bundle bundle, before;
    struct evb_bundle_common common;
    struct evb_buf one;
    memcpy(text, valid, sizeof valid);
    memcpy(strstr(text, edits[_i][0]), edits[_i][1], strlen(edits[_i][1]));
    ck_assert_int_eq(evb_bundle_read(&bundle, text, sizeof text - 1), 1);
    evb_bundle_common(&bundle, (struct evb_text){"task.created", 12}, &common);
    evb_buf_init(&one);
    for (before = bundle; evb_bundle_next(&bundle, &one); before = bundle, one.length = 0) {
        evbus_event *read, *taken = evb_bundle_take(&before, &common, 100, true);
        if (!taken)
            continue;
        ck_assert_int_eq(read_bytes(one.data, one.length, EVB_READ_CHECK, &read), 0);
        event_equal(taken, read);
        text_equal(taken->node, read->node);
        ck_assert_uint_eq(taken->seq, read->seq);
        evbus_event_unref(taken);
        evbus_event_unref(read);
    }
    evb_buf_fini(&one);
}
END_TEST

/* A short message must not become a flood. */
START_TEST(too_much)
{
    struct evb_bundle bundle;
    struct evb_buf text, one;
    int count = 0;
    for (int many = 256; many <= 257; many++) {
        evb_buf_init(&text);
        evb_buf_text(&text, HEAD SLOT ROW);
        for (int i = 1; i < many; i++)
            evb_buf_text(&text, "," ROW);
        evb_buf_text(&text, REST "}");
        ck_assert_int_eq(evb_bundle_read(&bundle, text.data, text.length), many > 256 ? -1 : 1);
        evb_buf_init(&one);
        while (many == 256 && evb_bundle_next(&bundle, &one))
            count++;
        evb_buf_fini(&one);
        evb_buf_fini(&text);
    }
    ck_assert_int_eq(count, 256);
    evb_buf_init(&text);
    evb_buf_text(&text, HEAD SLOT ROW REST ",\"source\":\"");
    for (int i = 0; i < 4096; i++)
        evb_buf_text(&text, "x");
    evb_buf_text(&text, "\"}");
    ck_assert_int_eq(evb_bundle_read(&bundle, text.data, text.length), -1);
    evb_buf_fini(&text);
}
END_TEST

/* Changed at random places: what it still gives out is read like any message, or refused. */
START_TEST(damaged)
{
    uint64_t seed = 0;
    evb_rand_bytes(&seed, sizeof seed);
    printf("seed %llu\n", (unsigned long long)seed);
    for (int i = 0; i < 5; i++)
        make(i, i % 2 ? PLAIN : REQUEST, 1 + (uint64_t)i);
    struct evb_buf text = fold(5, AFTER);
    for (int round = 0; round < 20000; round++) {
        char *copy = malloc(text.length);
        struct evb_bundle bundle;
        struct evb_buf out;
        memcpy(copy, text.data, text.length);
        for (int i = 0; i <= round % 3; i++) {
            seed = seed * UINT64_C(6364136223846793005) + 1442695040888963407;
            copy[(seed >> 33) % text.length] = "{}[]\",:0129\\x"[(seed >> 20) % 13];
        }
        evb_buf_init(&out);
        struct evb_bundle_common common;
        const struct evb_text type = {"task.created", 12};
        if (evb_bundle_read(&bundle, copy, text.length) == 1) {
            struct evb_bundle other = bundle;
            evb_bundle_common(&other, type, &common);
            for (evbus_event *event; (event = evb_bundle_take(&other, &common, 1 << 20, true));) {
                sane(event, EVB_READ_CHECK);
                evbus_event_unref(event);
            }
            while (evb_bundle_next(&bundle, &out)) {
                evbus_event *event;
                if (read_bytes(out.data, out.length, EVB_READ_CHECK, &event) == 0)
                    sane(event, EVB_READ_CHECK);
                evbus_event_unref(event);
                out.length = 0;
            }
        }
        evb_buf_fini(&out);
        free(copy);
    }
    evb_buf_fini(&text);
    forget(5);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("bundle");
    TCase *tc = tcase_create("bundle");
    tcase_add_checked_fixture(tc, setup, NULL);
    tcase_set_timeout(tc, 60);
    tcase_add_loop_test(tc, unfolds_what_was_folded, 0, 2);
    tcase_add_loop_test(tc, taken_as_they_are_read, 0, 2);
    tcase_add_test(tc, its_own_time);
    tcase_add_test(tc, goes_alone);
    tcase_add_test(tc, no_bundle);
    tcase_add_loop_test(tc, of_others, 0, EVB_COUNT(others));
    tcase_add_loop_test(tc, fast_path_agrees_with_envelope_reader, 0, EVB_COUNT(edits));
    tcase_add_test(tc, too_much);
    tcase_add_test(tc, damaged);
    suite_add_tcase(suite, tc);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_ENV);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
