/* test_event_field.c - fields of JSON data: by table, against jansson, and for several threads at
 * once. */
#include "base/buf.h"
#include "base/json.h"
#include "fixtures/event.h"
#include "harness/suite.h"
#include <jansson.h>
#include <stdio.h>

/* ---- by table ---- */

static const char order[] =
    " {\"task\": {\"id\": 7, \"name\": \"a\\\"b\\n\\u20ac\", \"due\":null},\n"
    "\"items\" : [ {\"name\":\"x\"} , [ 1 ,2.50e1 ] ,\"\", true ],"
    "\"a.b\":1,\"a\\\\b\":2,\"a\":{\"b\":3,\"\":{\"c\":4}},\"0\":\"zero\","
    "\"t\\u0061sk2\":5,\"\\uD834\\udd1e\":6,\"\xc3\xa9\":[],\"\\u0000\":8,"
    "\"end\\\\\":9,\"long\":123456789012345678901234567890}";

static const struct {
    const char *json, *path, *text;
} answers[] = {
    {order, "task.id", "7"},
    {order, "task.name", "a\"b\n\xe2\x82\xac"},
    {order, "task.due", NULL},
    {order, "task.due.x", NULL},
    {order, "task.i", NULL},
    {order, "task.idx", NULL},
    {order, "task.id.x", NULL},
    {order, "task.id.", NULL},
    {order, "task.", NULL},
    {order, "Task", NULL},
    {order, "task", "{\"id\": 7, \"name\": \"a\\\"b\\n\\u20ac\", \"due\":null}"},
    {order, "items.0.name", "x"},
    {order, "items.0", "{\"name\":\"x\"}"},
    {order, "items.1", "[ 1 ,2.50e1 ]"},
    {order, "items.1.1", "2.50e1"},
    {order, "items.2", ""},
    {order, "items.3", "true"},
    {order, "items.4", NULL},
    {order, "items.-1", NULL},
    {order, "items.00", NULL},
    {order, "items.01", NULL},
    {order, "items.1 ", NULL},
    {order, "items.\\1", NULL},
    {order, "items.", NULL},
    {order, "items.name", NULL},
    {order, "items.4294967296", NULL},
    {order, "items.18446744073709551616", NULL},
    {order, "a\\.b", "1"},
    {order, "a\\\\b", "2"},
    {order, "a.b", "3"},
    {order, "\\a.\\b", "3"},
    {order, "a..c", "4"},
    {order, ".", NULL},
    {order, "0", "zero"},
    {order, "task2", "5"},
    {order, "\xf0\x9d\x84\x9e", "6"},
    {order, "\xf0\x9d\x84", NULL},
    {order, "\xc3\xa9", "[]"},
    {order, "end\\", "9"},
    {order, "end\\\\", "9"},
    {order, "long", "123456789012345678901234567890"},
    /* of equal keys the last one counts, whatever the others have */
    {"{\"a\":1,\"\\u0061\":2,\"b\":3}", "a", "2"},
    {"{\"a\":{\"b\":1},\"a\":{\"c\":2}}", "a.b", NULL},
    {"{\"a\":{\"b\":1},\"a\":{\"c\":2}}", "a.c", "2"},
    {"{\"a\":1,\"a\":null}", "a", NULL},
    {"[[\"x\",[]],{}]", "0.0", "x"},
    {"[[\"x\",[]],{}]", "1.0", NULL},
    {"[[\"x\",[]],{}]", "1", "{}"},
    {"[]", "0", NULL},
    {"{}", "0", NULL},
    {"7", "0", NULL},
    {"\"text\"", "0", NULL},
    {"null", "0", NULL},
    {NULL, "0", NULL},
};

START_TEST(answer)
{
    evbus_event *event = make(answers[_i].json);
    ck_assert_ptr_null(evbus_quote(NULL));
    for (int again = 0; again < 2; again++) {
        const char *text = evbus_event_field(event, answers[_i].path);
        ck_assert_msg(!text == !answers[_i].text && (!text || !strcmp(text, answers[_i].text)),
                      "%s: %s, not %s", answers[_i].path, text ? text : "(none)",
                      answers[_i].text ? answers[_i].text : "(none)");
    }
    ck_assert_str_eq(evbus_last_error(), "evbus_quote: text is NULL"); /* still: none was added */
    evbus_event_unref(event);
}
END_TEST

static const struct {
    const char *json, *path;
    int code;
    const char *sentence;
} refusals[] = {
    {"{\"a\":1}", "", EVBUS_EINVAL, "a field's path is empty"},
    {"{\"a\":1}", NULL, EVBUS_EINVAL, "an argument is NULL"},
    {"{\"a\":\"x\\u0000y\"}", "a", EVBUS_ENOTSUP,
     "the field has a NUL inside: read it with evbus_event_data()"},
    {"{\"a\":1", "a", EVBUS_EPARSE, "data is not JSON: unterminated object at byte 6"},
    {"{\"a\":1}]", "a", EVBUS_EPARSE,
     "data is not JSON: unexpected text after the value at byte 7"},
    {"{\"a\":1,\"b\":\"\\", "a", EVBUS_EPARSE,
     "data is not JSON: bad escape in a string at byte 12"},
    {"{\"a\":[1,}", "a.0", EVBUS_EPARSE, "data is not JSON: not a JSON value at byte 8"},
    {"", "a", EVBUS_EPARSE, "data is not JSON: a value is missing at byte 0"},
};

START_TEST(refusal)
{
    evbus_event *event = make(refusals[_i].json);
    for (int again = 0; again < 2; again++) {
        ck_assert_ptr_null(evbus_event_field(event, refusals[_i].path));
        ck_assert_int_eq(evbus_last_code(), refusals[_i].code);
        ck_assert_str_eq(evbus_last_error(), refusals[_i].sentence);
        ck_assert_ptr_null(evbus_quote(NULL));
    }
    ck_assert_ptr_null(event->pieces);
    evbus_event_unref(event);
}
END_TEST

START_TEST(no_event_no_json)
{
    evbus_event *event = evb_event_make("a", 1, "{\"a\":1}", 7, false);
    ck_assert_ptr_null(evbus_event_field(NULL, "a"));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_ptr_null(evbus_event_field(event, "a"));
    evbus_event_unref(event);
}
END_TEST

/* As deep as evb_json_check() reads, and one level more. */
START_TEST(nested)
{
    enum { DEEPEST = EVB_JSON_DEPTH - 1 };
    for (int levels = DEEPEST; levels <= DEEPEST + 1; levels++) {
        struct evb_buf json, path;
        evb_buf_init(&json);
        evb_buf_init(&path);
        for (int i = 0; i < levels; i++) {
            evb_buf_text(&json, i % 2 ? "[0," : "{\"a\":");
            evb_buf_text(&path, i % 2 ? ".1" : i ? ".a" : "a");
        }
        evb_buf_text(&json, "\"core\"");
        for (int i = levels; i--;)
            evb_buf_char(&json, i % 2 ? ']' : '}');
        evbus_event *event = make(json.data);
        const char *text = evbus_event_field(event, path.data);
        if (levels == DEEPEST)
            ck_assert_str_eq(text, "core");
        else
            ck_assert(!text && evbus_last_code() == EVBUS_EPARSE);
        evbus_event_unref(event);
        evb_buf_fini(&json);
        evb_buf_fini(&path);
    }
}
END_TEST

/* ---- as long as the event ---- */

START_TEST(asked_again)
{
    evbus_event *event = make(order);
    ck_assert_int_eq(evb_event_freeze(event, NODE, NULL), 0);
    uint32_t size = event->size;
    const char *id = evbus_event_field(event, "task.id");
    const char *name = evbus_event_field(event, "task.name");
    long blocks = atomic_load(&memory_live);
    evb_event_set_position(event, (struct evb_position){1763712345678, 42});
    for (int i = 0; i < 1000; i++) {
        ck_assert_ptr_eq(evbus_event_field(event, "task.id"), id);
        ck_assert_ptr_eq(evbus_event_field(event, "task.name"), name);
        ck_assert_ptr_null(evbus_event_field(event, "task.nam"));
    }
    ck_assert_int_eq(atomic_load(&memory_live), blocks + 1); /* the position */
    ck_assert_uint_eq(event->size, size);                    /* queues account for it */
    ck_assert_str_eq(evbus_event_position(event), "1763712345678-42");
    evbus_event_unref(event);
}
END_TEST

START_TEST(views_share)
{
    evbus_event *event = make(order);
    ck_assert_int_eq(evb_event_freeze(event, NODE, NULL), 0);
    evbus_event *view = evb_event_view(event, "evbus.fence", "1");
    evbus_event *further = evb_event_view(view, "evbus.fence", "2");
    const char *id = evbus_event_field(further, "task.id");
    ck_assert_str_eq(id, "7");
    ck_assert_ptr_eq(evbus_event_field(view, "task.id"), id);
    ck_assert_ptr_eq(evbus_event_field(event, "task.id"), id);
    evbus_event_unref(event);
    evbus_event_unref(view);
    ck_assert_str_eq(id, "7");
    evbus_event_unref(further);
}
END_TEST

/* Other data, other answers; data that was refused changes nothing. */
START_TEST(data_set_again)
{
    evbus_event *event = evbus_event_new("a");
    uint32_t size = event->size;
    ck_assert_ptr_null(evbus_event_field(event, "a"));
    ck_assert_int_eq(evbus_event_set_json(event, "{\"a\":{\"a\":{\"a\":5}}}", 19), 0);
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(evbus_event_set_attr(event, "name", big), 0); /* a piece between them */
        const char *inner = evbus_event_field(event, "a");
        ck_assert_ptr_nonnull(evbus_event_field(event, "a.a"));
        refused(evbus_event_set_json(event, "", 0));
        ck_assert_ptr_eq(evbus_event_field(event, "a"), inner);
        ck_assert_int_eq(evbus_event_set_json(event, inner, strlen(inner)), 0);
    }
    ck_assert_str_eq(evbus_event_field(event, "a"), "5");
    ck_assert_ptr_null(evbus_event_field(event, "a.a"));
    ck_assert_str_eq(evbus_event_attr(event, "name"), big);
    ck_assert_int_eq(evbus_event_set_bytes(event, "{\"a\":6}", 7), 0);
    ck_assert_ptr_null(evbus_event_field(event, "a"));
    ck_assert_int_eq(evbus_event_set_json(event, "nonsense", 8), 0);
    ck_assert_ptr_null(evbus_event_field(event, "a"));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EPARSE);
    ck_assert_uint_lt(event->size, size + 1000);
    evbus_event_unref(event);
}
END_TEST

static void ask(bool fails)
{
    evbus_event *event = evb_event_make("a", 1, "{\"a\":\"x\",\"b\":[]}", 16, true);
    if (!event) {
        ck_assert(fails && memory_failed());
        return;
    }
    for (int i = 0; i < 2; i++) {
        const char *path = i ? "b" : "a", *text = evbus_event_field(event, path);
        if (!text) {
            ck_assert(fails && memory_failed());
            ck_assert_int_eq(evbus_last_code(), EVBUS_ENOMEM);
            text = evbus_event_field(event, path); /* there is some again */
        }
        ck_assert_str_eq(text, i ? "[]" : "x");
    }
    evbus_event_unref(event);
}

START_TEST(no_memory)
{
    ck_assert_int_ge(memory_fail_each(ask), 3);
}
END_TEST

/* ---- several threads; under a thread sanitizer it says most ---- */

enum { THREADS = 4, FIELDS = 8 };

struct race {
    pthread_barrier_t start, end;
    evbus_event *event;
    int rounds;
};

static void *race_run(void *user)
{
    struct race *race = user;
    char path[8], want[8];
    for (int round = 0; round < race->rounds; round++) {
        const char *texts[FIELDS];
        pthread_barrier_wait(&race->start);
        for (int i = 0; i < 2 * FIELDS; i++) {
            int field = i % FIELDS;
            snprintf(path, sizeof path, "f.%d", field);
            snprintf(want, sizeof want, "v%d", field);
            const char *text = evbus_event_field(race->event, path);
            ck_assert_str_eq(text, want);
            if (i >= FIELDS) /* an answer that was given stays, whatever others add */
                ck_assert_str_eq(texts[field], want);
            texts[field] = text;
        }
        evbus_event_unref(race->event);
        pthread_barrier_wait(&race->end);
    }
    return NULL;
}

/* While the loop adds the position. */
START_TEST(threads_at_one_event)
{
    static const char json[] =
        "{\"f\":[\"v0\",\"v1\",\"v2\",\"v3\",\"v4\",\"v5\",\"v\\u0036\",\"v7\"]}";
    struct race race = {.rounds = scaled(5000)};
    pthread_t threads[THREADS];
    pthread_barrier_init(&race.start, NULL, THREADS + 1);
    pthread_barrier_init(&race.end, NULL, THREADS + 1);
    for (int i = 0; i < THREADS; i++)
        threads[i] = thread_start(race_run, &race);
    long blocks = atomic_load(&memory_live);
    for (int round = 0; round < race.rounds; round++) {
        race.event = make(json);
        ck_assert_int_eq(evb_event_freeze(race.event, NODE, NULL), 0);
        for (int i = 0; i < THREADS; i++)
            evbus_event_ref(race.event);
        pthread_barrier_wait(&race.start);
        evb_event_set_position(race.event, (struct evb_position){1763712345678, 42});
        ck_assert_str_eq(evbus_event_position(race.event), "1763712345678-42");
        ck_assert_str_eq(evbus_event_field(race.event, "f.6"), "v6");
        evbus_event_unref(race.event);
        pthread_barrier_wait(&race.end);
        ck_assert_int_eq(atomic_load(&memory_live), blocks); /* no piece was lost */
    }
    for (int i = 0; i < THREADS; i++)
        thread_join(threads[i]);
    pthread_barrier_destroy(&race.start);
    pthread_barrier_destroy(&race.end);
}
END_TEST

/* ---- against jansson ---- */

static uint32_t dice;

static const char *const keys[][2] = {
    /* as JSON writes it, and what it says */
    {"a", "a"},
    {"\\u0061", "a"},
    {"b", "b"},
    {"", ""},
    {"a.b", "a.b"},
    {"\\\\", "\\"},
    {"\\\"\\/", "\"/"},
    {"0", "0"},
    {"\\u00e9", "\xc3\xa9"},
    {"\xc3\xa9", "\xc3\xa9"},
    {"\\ud834\\udd1e", "\xf0\x9d\x84\x9e"},
};

static void grow(struct evb_buf *out, int depth)
{
    static const char *const scalars[] = {"null",     "true",         "7",
                                          "-1.5e3",   "\"\"",         "\"x\"",
                                          "\"\\n]\"", "\"a\\u0000\"", "\"\\\\\\u20ac}\""};
    uint32_t kind = roll(&dice) % (depth ? 5 : 1);
    if (kind == 0) {
        evb_buf_text(out, scalars[roll(&dice) % EVB_COUNT(scalars)]);
        return;
    }
    evb_buf_char(out, kind < 3 ? '{' : '[');
    for (uint32_t i = 0, count = roll(&dice) % 5; i < count; i++) {
        evb_buf_text(out, i ? " ," : roll(&dice) % 2 ? "\n" : "");
        if (kind < 3)
            evb_buf_printf(out, "\"%s\" :", keys[roll(&dice) % EVB_COUNT(keys)][0]);
        grow(out, depth - 1);
    }
    evb_buf_char(out, kind < 3 ? '}' : ']');
}

/* Adds a name to the path, mostly one that leads on from `at`; answers where it leads in jansson's
 * tree. */
static json_t *step(json_t *at, struct evb_buf *path)
{
    char number[8];
    const char *name = keys[roll(&dice) % EVB_COUNT(keys)][1];
    uint32_t index = roll(&dice) % 5;
    if (json_is_array(at) && roll(&dice) % 8) {
        snprintf(number, sizeof number, "%u", index);
        name = number;
    }
    for (const char *p = name; *p; p++) {
        if (*p == '.' || *p == '\\')
            evb_buf_char(path, '\\');
        evb_buf_char(path, *p);
    }
    if (json_is_array(at))
        return name == number || !strcmp(name, "0") ? json_array_get(at, (size_t)atoi(name)) : NULL;
    return json_object_get(at, name);
}

static void expect(const char *path, const char *text, json_t *theirs)
{
    if (!theirs || json_is_null(theirs)) {
        ck_assert_msg(!text, "%s", path);
    } else if (json_is_string(theirs)) {
        bool whole = strlen(json_string_value(theirs)) == json_string_length(theirs);
        ck_assert_msg(whole == (text != NULL), "%s", path);
        ck_assert_msg(!whole || !strcmp(text, json_string_value(theirs)), "%s", path);
    } else {
        json_t *ours = text ? json_loads(text, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL) : NULL;
        ck_assert_msg(json_equal(ours, theirs), "%s: %s", path, text ? text : "(none)");
        json_decref(ours);
    }
}

START_TEST(against_jansson)
{
    int found = 0, documents = scaled(20000);
    dice = suite_seed("test_event_field");
    for (int i = 0; i < documents; i++) {
        struct evb_buf json;
        evb_buf_init(&json);
        grow(&json, 5);
        json_t *tree = json_loads(json.data, JSON_DECODE_ANY | JSON_ALLOW_NUL, NULL);
        ck_assert_msg(tree != NULL, "%s", json.data);
        evbus_event *event = make(json.data);
        for (int asked = 0; asked < 8; asked++) {
            struct evb_buf path;
            evb_buf_init(&path);
            json_t *at = step(tree, &path);
            while (at && roll(&dice) % 3) {
                evb_buf_char(&path, '.');
                at = step(at, &path);
            }
            if (path.length) {
                expect(path.data, evbus_event_field(event, path.data), at);
                found += at != NULL;
            }
            evb_buf_fini(&path);
        }
        evbus_event_unref(event);
        json_decref(tree);
        evb_buf_fini(&json);
    }
    ck_assert_int_gt(found, documents / 4);
}
END_TEST

/* ---- as numbers ---- */

static const struct {
    const char *json;
    int whole_error, real_error;
    int64_t whole;
    double real;
} numbers[] = {
    {"12", 0, 0, 12, 12},
    {"-0.00", 0, 0, 0, 0},
    {"0e-999999999999999999999", 0, 0, 0, 0},
    {"\"-12\"", 0, 0, -12, -12},
    {"120.0", 0, 0, 120, 120},
    {"1.25E+3", 0, 0, 1250, 1250},
    {"1200e-2", 0, 0, 12, 12},
    {"9007199254740993", 0, 0, 9007199254740993, 9007199254740992.0},
    {"-9223372036854775808", 0, 0, INT64_MIN, -9223372036854775808.0},
    {"9223372036854775808", EVBUS_ETOOBIG, 0, 7, 9223372036854775808.0},
    {"1e19", EVBUS_ETOOBIG, 0, 7, 1e19},
    {"1e999999999999999999999", EVBUS_ETOOBIG, EVBUS_ETOOBIG, 7, 7},
    {"-12.5", EVBUS_EPARSE, 0, 7, -12.5},
    {"0.125", EVBUS_EPARSE, 0, 7, 0.125},
    {"null", EVBUS_ENOENT, EVBUS_ENOENT, 7, 7},
    {"true", EVBUS_EPARSE, EVBUS_EPARSE, 7, 7},
    {"[1]", EVBUS_EPARSE, EVBUS_EPARSE, 7, 7},
    {"\"\"", EVBUS_EPARSE, EVBUS_EPARSE, 7, 7},
    {"\"12,5\"", EVBUS_EPARSE, EVBUS_EPARSE, 7, 7},
    {"\"0x10\"", EVBUS_EPARSE, EVBUS_EPARSE, 7, 7},
    {"nan", EVBUS_EPARSE, EVBUS_EPARSE, 7, 7},
};

START_TEST(as_number)
{
    char json[100];
    int64_t whole = 7;
    double real = 7;
    evbus_event *event = evbus_event_new("t");
    snprintf(json, sizeof json, "{\"a\":{\"n\":%s}}", numbers[_i].json);
    ck_assert_int_eq(evbus_event_field_int(event, "a.n", &whole), EVBUS_ENOENT);
    ck_assert_int_eq(evbus_event_set_json(event, json, strlen(json)), 0);
    ck_assert_int_eq(evbus_event_field_int(event, "a.n", &whole), numbers[_i].whole_error);
    ck_assert_int_eq(evbus_event_field_double(event, "a.n", &real), numbers[_i].real_error);
    ck_assert_int_eq(whole, numbers[_i].whole);
    ck_assert(real == numbers[_i].real);
    ck_assert_int_eq(evbus_event_field_int(NULL, "a", &whole), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_field_int(event, "", &whole), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_field_double(event, NULL, &real), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_field_double(event, "a", NULL), EVBUS_EINVAL);
    evbus_event_unref(event);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("event_field");
    TCase *tests = unit_case(suite, "event_field");
    tcase_add_checked_fixture(tests, big_setup, NULL);
    tcase_add_loop_test(tests, answer, 0, (int)EVB_COUNT(answers));
    tcase_add_loop_test(tests, refusal, 0, (int)EVB_COUNT(refusals));
    tcase_add_loop_test(tests, as_number, 0, (int)EVB_COUNT(numbers));
    tcase_add_test(tests, no_event_no_json);
    tcase_add_test(tests, nested);
    tcase_add_test(tests, asked_again);
    tcase_add_test(tests, views_share);
    tcase_add_test(tests, data_set_again);
    tcase_add_test(tests, no_memory);
    tcase_add_test(tests, threads_at_one_event);
    tcase_add_test(tests, against_jansson);
    return unit_run(suite);
}
