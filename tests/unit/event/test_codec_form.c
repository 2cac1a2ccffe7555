/* test_codec_form.c - the forms of the envelope: each there and back without loss, and as the
 * programs that they are for want them. */
#include "harness/must.h"
#include "fixtures/codec.h"
#include <jansson.h>

static const struct evb_form forms[] = {
    {.time = EVB_TIME_UNIX},
    {.time = EVB_TIME_UNIX_MS, .data = EVB_DATA_PAYLOAD},
    {.time = EVB_TIME_UNIX_FLOAT, .beside = true},
    {.data = EVB_DATA_METADATA, .beside = true},
    {.cloud = true},
};

/* An event of each shape with attributes that are awkward somewhere. */
static evbus_event *awkward(int which)
{
    static const char *const attrs[][2] = {
        {"task_id", "\"task-123\""}, {"subject", "\"s\""}, {"count", "7"},
        {"big", "5000000000"},       {"ok", "true"},       {"list", "[1, {\"a\":\"\\u0000\"}]"},
        {"lines", "\"a\\nb\""},      {"empty", "\"\""},    {"Data", "\"not the data\""},
        {"evbusseq", "\"9\""},       {"source", "5"},      {"type", "\"task_update\""},
    };
    evbus_event *event = evbus_event_new("task.created");
    for (size_t i = 0; i < EVB_COUNT(attrs); i++)
        must(!evbus_event_set_attr_json(event, attrs[i][0], attrs[i][1]));
    evbus_event_set_time_us(event, which == 1   ? INT64_C(-1500000)
                                   : which == 2 ? INT64_C(90000000123000)
                                                : INT64_C(1734863400123000));
    evbus_event_set_source(event, which == 1   ? ""
                                  : which == 2 ? "m\xc3\xbcsic: 1 % #1#2"
                                               : "urn:a");
    if (which == 1)
        evbus_event_set_version(event, "2");
    evbus_event_set_json(event, "{\"id\":7}", 8);
    ck_assert_int_eq(evb_event_freeze(event, NODE, "billing"), 0);
    if (which == 1)
        event->source.ptr = NULL; /* as it comes back; users see no difference */
    return event;
}

static json_t *write_form(struct evb_buf *out, evbus_event *event, struct evb_form form)
{
    struct evb_layout layout;
    uint64_t seq = 0;
    evb_buf_init(out);
    evb_codec_write(out, event, form, true, &layout);
    evb_codec_write_seq(out->data + layout.seq, 42);
    ck_assert_int_eq(evb_codec_is_echo(out->data, out->length, NODE, &seq), 1);
    ck_assert_uint_eq(seq, 42);
    json_t *json = json_loadb(out->data, out->length, JSON_ALLOW_NUL, NULL);
    ck_assert_msg(json, "%s", out->data);
    return json;
}

START_TEST(nothing_is_lost)
{
    struct evb_form form = forms[_i % (int)EVB_COUNT(forms)];
    int which = _i / (int)EVB_COUNT(forms);
    evbus_event *event = which < SHAPES ? shape(which) : awkward(which - SHAPES), *back;
    struct evb_buf out;
    json_decref(write_form(&out, event, form));
    bool reply =
        event->exchange && event->exchange->in_reply_to.ptr; /* in the default form alone */
    for (unsigned flags = 0; flags <= EVB_READ_CHECK && !reply; flags++) {
        ck_assert_int_eq(read_bytes(out.data, out.length, flags, &back), 0);
        sane(back, flags);
        event_equal(event, back);
        ck_assert_str_eq(evbus_event_node(back), NODE);
        ck_assert_uint_eq(back->seq, 42);
        evbus_event_unref(back);
    }
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

/* ---- what old programs read ---- */

static const char *text_of(json_t *json, const char *key)
{
    const char *text = json_string_value(json_object_get(json, key));
    return text ? text : "";
}

START_TEST(time_as_a_number)
{
    static const struct {
        unsigned char time;
        const char *text;
    } rows[] = {{EVB_TIME_UNIX, ",\"timestamp\":1734863400,"},
                {EVB_TIME_UNIX_MS, ",\"timestamp\":1734863400123,"},
                {EVB_TIME_UNIX_FLOAT, ",\"timestamp\":1734863400.123,"}};
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        evbus_event *event = awkward(0);
        struct evb_buf out;
        json_decref(write_form(&out, event, (struct evb_form){.time = rows[i].time}));
        ck_assert_msg(strstr(out.data, rows[i].text), "%s", out.data);
        evb_buf_fini(&out);
        evbus_event_unref(event);
    }
}
END_TEST

START_TEST(attributes_beside_the_data)
{
    evbus_event *event = awkward(0);
    struct evb_buf out;
    struct evb_form form = {.beside = true, .data = EVB_DATA_METADATA};
    json_t *json = write_form(&out, event, form);
    ck_assert_str_eq(text_of(json, "type"), "task_update");
    ck_assert_str_eq(text_of(json, "task_id"), "task-123");
    ck_assert_int_eq(json_integer_value(json_object_get(json, "count")), 7);
    ck_assert(json_is_true(json_object_get(json, "ok")));
    ck_assert_int_eq(json_integer_value(json_object_get(json_object_get(json, "metadata"), "id")),
                     7);
    /* A reader that takes keys in any case would take this for the data. */
    ck_assert_str_eq(text_of(json_object_get(json, "attrs"), "Data"), "not the data");
    ck_assert_ptr_null(json_object_get(json, "Data"));
    json_decref(json);
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

/* ---- CloudEvents 1.0: section 3 of the specification, section 2 and 3 of its JSON format ---- */

static void check_extension(const char *name, json_t *value)
{
    ck_assert_msg(*name && !name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789")], "%s", name);
    ck_assert_msg(strlen(name) <= 20, "%s", name);
    if (json_is_integer(value))
        ck_assert(json_integer_value(value) >= INT32_MIN && json_integer_value(value) <= INT32_MAX);
    else
        ck_assert_msg(json_is_string(value) || json_is_boolean(value), "%s", name);
    const char *text = json_is_string(value) ? json_string_value(value) : "";
    ck_assert_msg(evb_text_good(text, strlen(text), false), "%s has control characters", name);
}

static void check_source(const char *source)
{
    static const char good[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"
                               "-._~:/?#[]@!$&'()*+,;=%";
    ck_assert_msg(*source && !source[strspn(source, good)], "%s", source);
    for (const char *p = source; (p = strchr(p, '%')); p++)
        ck_assert_msg(strspn(p + 1, "0123456789ABCDEFabcdef") >= 2, "%s", source);
}

START_TEST(cloud_event_is_good)
{
    evbus_event *event = _i < SHAPES ? shape(_i) : awkward(_i - SHAPES);
    struct evb_buf out;
    json_t *json = write_form(&out, event, (struct evb_form){.cloud = true}), *value;
    if (event->exchange) { /* responders look for replyTo, which no CloudEvent can have */
        ck_assert_ptr_null(json_object_get(json, "specversion"));
        json_decref(json);
        evb_buf_fini(&out);
        evbus_event_unref(event);
        return;
    }
    const char *name;
    int64_t time_us;
    ck_assert_str_eq(text_of(json, "specversion"), "1.0");
    ck_assert_str_eq(text_of(json, "type"), "task.created");
    ck_assert_str_eq(text_of(json, "id"), evbus_event_id(event));
    ck_assert_int_eq(evb_time_read(text_of(json, "time"), strlen(text_of(json, "time")), &time_us),
                     0);
    check_source(text_of(json, "source"));
    ck_assert(!json_object_get(json, "data") || !json_object_get(json, "data_base64"));
    json_object_foreach(json, name,
                        value) if (strcmp(name, "data") != 0 && strcmp(name, "data_base64") != 0)
        check_extension(name, value);
    json_decref(json);
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

static const struct {
    const char *name, *value, *data;
    bool is_attribute; /* of the CloudEvent; otherwise it is in evbusattrs */
} typed[] = {
    {"subject", "\"s\"", "{}", true},
    {"subject", "5", "{}", false},
    {"subject", "true", "{}", false},
    {"dataschema", "\"https://example.com/a#b\"", "{}", true},
    {"dataschema", "\"no uri\"", "{}", false},
    {"dataschema", "\"/relative\"", "{}", false},
    {"datacontenttype", "\"application/json\"", "{}", true},
    {"datacontenttype", "\"Application/LD+JSON; charset=utf-8\"", "{}", true},
    {"datacontenttype", "\"text/plain\"", "\"text\"", true},
    {"datacontenttype", "\"text/plain\"", "{}", false},
    {"datacontenttype", "\"application/jsonl\"", "1", false},
    {"datacontenttype", "\"json\"", "\"text\"", false},
    {"datacontenttype", "\"a b/c\"", "\"text\"", false},
    {"datacontenttype", "7", "{}", false},
};

START_TEST(cloud_attributes_have_the_specified_types)
{
    evbus_event *event = evbus_event_new("task.created"), *back;
    struct evb_buf out;
    ck_assert_int_eq(evbus_event_set_attr_json(event, typed[_i].name, typed[_i].value), 0);
    ck_assert_int_eq(evbus_event_set_json(event, typed[_i].data, strlen(typed[_i].data)), 0);
    ck_assert_int_eq(evb_event_freeze(event, NODE, "billing"), 0);
    json_t *json = write_form(&out, event, (struct evb_form){.cloud = true});
    ck_assert_msg(!json_object_get(json, typed[_i].name) != typed[_i].is_attribute, "%s", out.data);
    back = read_good(out.data);
    event_equal(event, back);
    evbus_event_unref(back);
    json_decref(json);
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

#define CLOUD                                                                                      \
    "\"specversion\":\"1.0\",\"type\":\"task.created\",\"source\":\"/a\",\"id\":\"a\","            \
    "\"time\":\"2018-04-05T17:31:00Z\""

/* Other envelopes give these names a meaning. */
START_TEST(cloud_extensions_are_only_attributes)
{
    static const char *const names[] = {"timestamp", "metadata", "payload", "ttl", "eventId"};
    const char *name = names[_i / 2];
    char text[300];
    snprintf(text, sizeof text, _i % 2 ? "{\"%s\":5," CLOUD "}" : "{" CLOUD ",\"%s\":5}", name);
    evbus_event *event = read_good(text);
    ck_assert_str_eq(evbus_event_id(event), "a");
    ck_assert_str_eq(evbus_event_timestamp(event), "2018-04-05T17:31:00.000Z");
    ck_assert_ptr_null(event->data.ptr);
    ck_assert_int_eq(event->ttl_ms, 0);
    ck_assert_uint_eq(event->attr_count, 1);
    ck_assert_pstr_eq(evbus_event_attr(event, name), "5");
    evbus_event_unref(event);
}
END_TEST

/* No extension can be an object. */
START_TEST(cloud_payload_object_is_the_data)
{
    evbus_event *event = read_good("{" CLOUD ",\"payload\":{\"a\":1}}");
    ck_assert_pstr_eq(event->data.ptr, "{\"a\":1}");
    evbus_event_unref(event);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("codec_form");
    TCase *tests = tcase_create("codec_form");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_loop_test(tests, nothing_is_lost, 0, (SHAPES + 3) * (int)EVB_COUNT(forms));
    tcase_add_test(tests, time_as_a_number);
    tcase_add_test(tests, attributes_beside_the_data);
    tcase_add_loop_test(tests, cloud_event_is_good, 0, SHAPES + 3);
    tcase_add_loop_test(tests, cloud_attributes_have_the_specified_types, 0, (int)EVB_COUNT(typed));
    tcase_add_loop_test(tests, cloud_extensions_are_only_attributes, 0, 10);
    tcase_add_test(tests, cloud_payload_object_is_the_data);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
