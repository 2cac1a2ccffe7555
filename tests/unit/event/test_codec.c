/* test_codec.c - the envelope: there and back, the forms of other systems, and what hostile or
 * broken peers send. */
#include "fixtures/codec.h"
#include <jansson.h>
#include <stdio.h>

/* ---- there and back ---- */

START_TEST(round_trip)
{
    evbus_event *event = shape(_i), *back;
    struct evb_buf out;
    write_event(&out, event, _i % 2, 1234567890123456);
    if (_i != ESCAPES)
        ck_assert_uint_le(out.length, evb_codec_size(event));
    for (unsigned flags = 0; flags <= (EVB_READ_CHECK | EVB_READ_TYPE); flags++) {
        ck_assert_int_eq(read_bytes(out.data, out.length, flags, &back), 0);
        sane(back, flags);
        ck_assert_str_eq(evbus_event_type(back), "task.created");
        back->type = event->type;
        event_equal(event, back);
        ck_assert_str_eq(evbus_event_node(back), NODE);
        ck_assert_uint_eq(back->seq, 1234567890123456);
        ck_assert_int_eq(atomic_load(&back->frozen), 1);
        evbus_event_unref(back);
    }
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

/* What the history's script makes of an envelope: read with and without a look at the data. */
START_TEST(with_position)
{
    evbus_event *event = shape(_i), *back;
    struct evb_position position = {0, 0};
    struct evb_buf out;
    write_event(&out, event, true, 17);
    ck_assert(!evb_codec_position(out.data, out.length, &position));
    out.length--;
    evb_buf_text(&out, ",\"position\":\"1763712345678-42\"}");
    ck_assert(evb_codec_position(out.data, out.length, &position));
    ck_assert_uint_eq(position.ms, 1763712345678);
    ck_assert_uint_eq(position.n, 42);
    for (unsigned flags = 0; flags <= EVB_READ_CHECK; flags++) {
        ck_assert_int_eq(read_bytes(out.data, out.length, flags, &back), 0);
        ck_assert_str_eq(evbus_event_position(back), "1763712345678-42");
        ck_assert_int_eq(evb_position_compare(back->position, position), 0);
        back->type = event->type;
        event_equal(event, back);
        char *json = evbus_event_to_json(back);
        ck_assert_ptr_nonnull(strstr(json, ",\"position\":\"1763712345678-42\"}"));
        evbus_event_unref(back);
        back = evbus_event_from_json(json, strlen(json));
        ck_assert_ptr_nonnull(back);
        ck_assert_ptr_null(evbus_event_position(back));
        evbus_string_free(json);
        evbus_event_unref(back);
    }
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

#define OWN "{\"node\":\"" NODE "\",\"local\":true,\"seq\":               7,"
#define ID  "\"eventId\":\"x\",\"type\":\"t\",\"version\":\"1.0\","

static const struct {
    const char *text, *position, *attribute;
} positions[] = {
    {OWN ID "\"data\":{\"position\":\"1-2\"}}", NULL, NULL},
    {OWN ID "\"data\":1,\"position\":\"1-2\"}", "1-2", NULL},
    {OWN ID "\"position\":\"1-2\",\"data\":1}", "1-2", NULL},
    {OWN ID "\"data\":1,\"position\":\"chief\"}", NULL, "chief"},
    {OWN ID "\"data\":1,\"position\":\"1-\"}", NULL, "1-"},
    {OWN ID "\"data\":1,\"position\":\"18446744073709551616-1\"}", NULL, "18446744073709551616-1"},
    {"{" ID "\"data\":1,\"position\":\"1-2\"}", NULL, "1-2"},
    {"{\"node\":\"" NODE "\"," ID "\"data\":1,\"position\":\"1-2\"}", NULL, "1-2"},
};

/* Only what is numbered by its node can have a place; anybody else's word is an attribute. */
START_TEST(whose_position)
{
    evbus_event *event;
    const char *text = positions[_i].text;
    ck_assert_int_eq(read_bytes(text, strlen(text), EVB_READ_CHECK, &event), 0);
    ck_assert_pstr_eq(evbus_event_position(event), positions[_i].position);
    ck_assert_pstr_eq(evbus_event_attr(event, "position"), positions[_i].attribute);
    evbus_event_unref(event);
}
END_TEST

/* ---- the forms of other systems ---- */
static const struct {
    const char *name, *text;
    const char *id, *correlation, *version, *source; /* NULL: filled in */
    int64_t time_us;
    const char *data;
    const char *attrs; /* name=value, each with a ; behind it */
} forms[] = {
    {"S1 task scheduling",
     "{\"type\":\"task.created\",\"timestamp\":1734863400,"
     "\"data\":{\"task_id\":\"test-123\",\"circuit_type\":\"merkle_proof\"}}",
     NULL, NULL, "1.0", "", INT64_C(1734863400000000),
     "{\"task_id\":\"test-123\",\"circuit_type\":\"merkle_proof\"}", ""},
    {"S1 without struct tags",
     "{\"Type\":\"task.created\",\"Timestamp\":1734863400,\"Data\":{\"task_id\":\"test-123\"}}",
     NULL, NULL, "1.0", "", INT64_C(1734863400000000), "{\"task_id\":\"test-123\"}", ""},
    {"S2 task update",
     "{\"status\": \"in_progress\", \"message\": \"Processing commission...\", \"progress\": 50}",
     NULL, NULL, "1.0", "", NOW,
     "{\"status\": \"in_progress\", \"message\": \"Processing commission...\", \"progress\": 50}",
     ""},
    {"S2 general update",
     "{\"type\": \"system_notification\", \"message\": \"System maintenance scheduled\"}", NULL,
     NULL, "1.0", "", NOW,
     "{\"type\": \"system_notification\", \"message\": \"System maintenance scheduled\"}", ""},
    {"S3 booking",
     "{\"type\":\"booking.created\",\"userId\":\"user123\",\"organizationId\":\"org456\","
     "\"timestamp\":\"2024-12-22T10:30:00.000Z\",\"correlationId\":\"booking_789\","
     "\"metadata\":{\"bookingId\":\"789\",\"status\":\"confirmed\"}}",
     NULL, "booking_789", "1.0", "", INT64_C(1734863400000000),
     "{\"bookingId\":\"789\",\"status\":\"confirmed\"}",
     "type=booking.created;userId=user123;organizationId=org456;"},
    {"S3 publish request",
     "{\"type\": \"custom.event\", \"payload\": { \"data\": \"example\" }, "
     "\"options\": { \"localOnly\": false, \"redisOnly\": false } }",
     NULL, NULL, "1.0", "", NOW, "{ \"data\": \"example\" }",
     "type=custom.event;options={ \"localOnly\": false, \"redisOnly\": false };"},
    {"S4 standard event",
     "{\"eventId\":\"evt_abc123\",\"type\":\"analytics.events.batch\",\"version\":\"1.0\","
     "\"timestamp\":\"2024-12-22T10:30:00Z\",\"source\":\"music-service\",\"data\":{}}",
     "evt_abc123", "evt_abc123", "1.0", "music-service", INT64_C(1734863400000000), "{}",
     "type=analytics.events.batch;"},
    {"S4 without data",
     "{\"eventId\":\"evt_abc123\",\"type\":\"config.cache.invalidate\",\"version\":\"1.1\","
     "\"timestamp\":\"2024-12-22T10:30:00Z\",\"source\":\"ai-config\"}",
     "evt_abc123", "evt_abc123", "1.1", "ai-config", INT64_C(1734863400000000), NULL,
     "type=config.cache.invalidate;"},
    {"CloudEvents",
     "{\"specversion\":\"1.0\",\"id\":\"A234-1234-1234\",\"source\":\"/mycontext\","
     "\"type\":\"com.example.someevent\",\"time\":\"2024-12-22T10:30:00Z\",\"subject\":\"123\","
     "\"datacontenttype\":\"application/json\",\"data\":{\"a\":1}}",
     "A234-1234-1234", "A234-1234-1234", "1.0", "/mycontext", INT64_C(1734863400000000),
     "{\"a\":1}", "type=com.example.someevent;subject=123;datacontenttype=application/json;"},
    {"CloudEvents, binary",
     "{\"specversion\":\"1.0\",\"id\":\"b\",\"source\":\"s\",\"type\":\"t\",\"data_base64\":"
     "\"AAEC\"}",
     "b", "b", "1.0", "s", NOW, "\0\1\2", "type=t;"},
    {"CloudEvents, no data",
     "{\"specversion\":\"1.0\",\"id\":\"c\",\"source\":\"s\",\"type\":\"t\"}", "c", "c", "1.0", "s",
     NOW, NULL, "type=t;"},
    {"milliseconds", "{\"timestamp\":1734863400123,\"data\":1}", NULL, NULL, "1.0", "",
     INT64_C(1734863400123000), "1", ""},
    {"microseconds", "{\"timestamp\":1734863400123456,\"data\":1}", NULL, NULL, "1.0", "",
     INT64_C(1734863400123456), "1", ""},
    {"nanoseconds", "{\"timestamp\":1734863400123456789,\"data\":1}", NULL, NULL, "1.0", "",
     INT64_C(1734863400123456), "1", ""},
    {"seconds with a fraction", "{\"timestamp\":1734863400.1234567,\"data\":1}", NULL, NULL, "1.0",
     "", INT64_C(1734863400123456), "1", ""},
    {"before 1970", "{\"timestamp\":-1.5,\"data\":1}", NULL, NULL, "1.0", "", -1500000, "1", ""},
    {"a time beyond all", "{\"timestamp\":99999999999999999999999,\"data\":1}", NULL, NULL, "1.0",
     "", NOW, "1", "timestamp=99999999999999999999999;"},
    {"a time without a zone", "{\"timestamp\":\"2024-12-22T10:30:00\",\"data\":1}", NULL, NULL,
     "1.0", "", NOW, "1", "timestamp=2024-12-22T10:30:00;"},
    {"nulls",
     "{\"eventId\":null,\"correlationId\":null,\"source\":null,\"timestamp\":null,\"data\":null}",
     NULL, NULL, "1.0", "", NOW, "null", ""},
    {"numbers for ids", "{\"id\":42,\"type\":\"t\",\"version\":2,\"correlation_id\":7,\"data\":0}",
     "42", "7", "2", "", NOW, "0", "type=t;"},
    {"another thing's id", "{\"id\":\"user-17\",\"data\":{}}", NULL, NULL, "1.0", "", NOW, "{}",
     "id=user-17;"},
    {"another thing's node", "{\"node\":\"worker-1\",\"seq\":9,\"data\":{}}", NULL, NULL, "1.0", "",
     NOW, "{}", "node=worker-1;seq=9;"},
    {"an object's own id and type", "{\"id\":5,\"source\":{},\"version\":[],\"eventId\":\"e\"}",
     NULL, NULL, "1.0", "", NOW, "{\"id\":5,\"source\":{},\"version\":[],\"eventId\":\"e\"}", ""},
    {"an object's own metadata", "{\"name\":\"n\",\"type\":null,\"metadata\":{}}", NULL, NULL,
     "1.0", "", NOW, "{\"name\":\"n\",\"type\":null,\"metadata\":{}}", ""},
    {"metadata beside an id", "{\"eventId\":\"e\",\"metadata\":1}", "e", "e", "1.0", "", NOW, "1",
     ""},
    {"data before metadata", "{\"metadata\":1,\"payload\":2,\"data\":3}", NULL, NULL, "1.0", "",
     NOW, "3", "payload=2;metadata=1;"},
    {"payload before metadata", "{\"metadata\":1,\"payload\":2}", NULL, NULL, "1.0", "", NOW, "2",
     "metadata=1;"},
    {"a time and a timestamp", "{\"timestamp\":1,\"time\":\"noon\",\"data\":\"\"}", NULL, NULL,
     "1.0", "", 1000000, "\"\"", "time=noon;"},
    {"escapes", "{\"source\":\"caf\\u00e9 \\ud834\\udd1e\",\"data\":\"\\n\",\"a\\/b\":\"\\\"\"}",
     NULL, NULL, "1.0", "caf\xc3\xa9 \xf0\x9d\x84\x9e", NOW, "\"\\n\"", "a/b=\";"},
    {"any order, white space", " \n{ \"data\" : [ 1 ] , \"x\" : \"y\" , \"eventId\" : \"e\" }\r\n",
     "e", "e", "1.0", "", NOW, "[ 1 ]", "x=y;"},
    {"attributes of any kind",
     "{\"a\":1,\"b\":true,\"c\":null,\"d\":{\"e\":\"f\"},\"g\":[\"h\"],\"\":\"i\",\"j\":"
     "\"k\\u0000l\","
     "\"data\":7}",
     NULL, NULL, "1.0", "", NOW, "7", "a=1;b=true;d={\"e\":\"f\"};g=[\"h\"];=i;j=\"k\\u0000l\";"},
    {"lines in an attribute", "{\"message\":\"a\\n\\tb\",\"data\":7}", NULL, NULL, "1.0", "", NOW,
     "7", "message=a\n\tb;"},
    {"empty object", "{}", NULL, NULL, "1.0", "", NOW, "{}", ""},
    {"empty object in space", " { } ", NULL, NULL, "1.0", "", NOW, "{ }", ""},
};

static void attrs_are(const evbus_event *event, const char *want)
{
    char got[512] = "";
    size_t length = 0;
    for (uint32_t i = 0; i < event->attr_count; i++)
        length += (size_t)snprintf(got + length, sizeof got - length, "%s=%s;",
                                   event->attrs[i].name.ptr, event->attrs[i].value.ptr);
    ck_assert_str_eq(got, want);
}

START_TEST(foreign_forms)
{
    evbus_event *event = read_good(forms[_i].text);
    sane(event, EVB_READ_CHECK);
    ck_assert_str_eq(evbus_event_type(event), "task.created");
    ck_assert_ptr_null(evbus_event_node(event));
    ck_assert_uint_eq(event->seq, 0);
    if (forms[_i].id)
        ck_assert_str_eq(event->id.ptr, forms[_i].id);
    else
        ck_assert_ptr_null(event->id.ptr); /* drawn, so nothing for the window of ids */
    ck_assert_str_eq(evbus_event_correlation(event),
                     forms[_i].correlation ? forms[_i].correlation : evbus_event_id(event));
    ck_assert_str_eq(evbus_event_version(event), forms[_i].version);
    ck_assert_str_eq(evbus_event_source(event), forms[_i].source);
    ck_assert_int_eq(evbus_event_time_us(event), forms[_i].time_us);
    if (!forms[_i].data)
        ck_assert_ptr_null(evbus_event_data(event, NULL));
    else if (*forms[_i].data)
        ck_assert_str_eq(evbus_event_data(event, NULL), forms[_i].data);
    else
        ck_assert_mem_eq(evbus_event_data(event, NULL), "\0\1\2", 3);
    attrs_are(event, forms[_i].attrs);
    evbus_event_unref(event);
}
END_TEST

START_TEST(no_object)
{
    static const char *const rows[] = {
        "",  "plain text",   "[1,2]", "42",   "\"a\"",    "null",          "true",
        "[", "\xff\xfe\x00", " ",     "\\{}", "\n\n[{}]", "\xef\xbb\xbf{}"};
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        evbus_event *event = read_good(rows[i]);
        size_t length;
        ck_assert_str_eq(evbus_event_data(event, &length), rows[i]);
        ck_assert_uint_eq(length, strlen(rows[i]));
        ck_assert_int_eq(evbus_event_is_json(event), 0);
        sane(event, 0);
        evbus_event_unref(event);
        ck_assert_int_eq(read_bytes(rows[i], length, EVB_READ_TYPE, &event), EVBUS_EPARSE);
    }
}
END_TEST

/* ---- the public pair ---- */
START_TEST(json_there_and_back)
{
    evbus_event *event = shape(_i);
    char *json = evbus_event_to_json(event);
    ck_assert_ptr_null(strstr(json, "\"node\""));
    ck_assert_ptr_null(strstr(json, "\"seq\""));
    evbus_event *back = evbus_event_from_json(json, strlen(json));
    ck_assert_ptr_nonnull(back);
    event_equal(event, back);
    ck_assert_int_eq(evbus_event_origin(back), EVBUS_ORIGIN_LOCAL);
    ck_assert_int_eq(evbus_event_set_attr(back, "new", "x"), 0); /* not published */
    ck_assert_int_eq(evb_event_freeze(back, "fedcba9876543210", "taken if none was"), 0);
    ck_assert_str_eq(evbus_event_id(back), evbus_event_id(event));
    ck_assert_str_eq(evbus_event_node(back), "fedcba9876543210");
    evbus_string_free(json);
    evbus_event_unref(event);
    evbus_event_unref(back);
}
END_TEST

START_TEST(from_json_refused)
{
    static const struct {
        const char *text;
        int error;
    } rows[] = {
        {"", EVBUS_EPARSE},
        {"text", EVBUS_EPARSE},
        {"[]", EVBUS_EPARSE},
        {"{}", EVBUS_EPARSE},
        {"{\"data\":1}", EVBUS_EPARSE},
        {"{\"type\":5,\"data\":1}", EVBUS_EPARSE},
        {"{\"type\":\"\",\"data\":1}", EVBUS_EPARSE},
        {"{\"type\":\"a b\",\"data\":1}", EVBUS_EPARSE},
        {"{\"type\":\"a\\u0000\",\"data\":1}", EVBUS_EPARSE},
        {"{\"type\":\"evbus.mode\",\"data\":1}", EVBUS_EINVAL},
        {"{\"type\":\"a\",\"data\":1", EVBUS_EPARSE},
    };
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        ck_assert_ptr_null(evbus_event_from_json(rows[i].text, strlen(rows[i].text)));
        ck_assert_msg(evbus_last_code() == rows[i].error, "%d: %s", evbus_last_code(),
                      rows[i].text);
        ck_assert_int_gt((int)strlen(evbus_last_error()), 0);
    }
    ck_assert_ptr_null(evbus_event_from_json(NULL, 0));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    static const char bare[] = "{\"type\":\"a\\/b\",\"progress\":50}";
    evbus_event *event = evbus_event_from_json(bare, strlen(bare));
    ck_assert_str_eq(evbus_event_type(event), "a/b");
    ck_assert_str_eq(evbus_event_data(event, NULL), bare);
    evbus_event_unref(event);
}
END_TEST

/* ---- hostile or broken peers: what they send neither crashes nor passes as what it is not ---- */

#define OURS "{\"node\":\"" NODE "\","

static const char *const broken[] = {
    /* twice */
    "{\"data\":1,\"data\":2}",
    "{\"type\":\"a\",\"type\":\"a\",\"data\":1}",
    "{\"node\":\"" NODE "\",\"node\":\"" NODE "\",\"data\":1}",
    "{\"eventId\":\"a\",\"data\":1,\"eventId\":\"b\"}",
    "{\"eventId\":null,\"eventId\":\"b\",\"data\":1}",
    "{\"seq\":1,\"seq\":2,\"data\":1}",
    "{\"data\":1,\"dataBase64\":\"\"}",
    /* of the wrong kind */
    OURS "\"local\":\"true\",\"data\":1}",
    OURS "\"eventId\":[],\"data\":1}",
    OURS "\"eventId\":true,\"data\":1}",
    OURS "\"type\":5,\"data\":1}",
    OURS "\"version\":{},\"data\":1}",
    OURS "\"timestamp\":true,\"data\":1}",
    OURS "\"source\":1,\"data\":1}",
    OURS "\"correlationId\":false,\"data\":1}",
    OURS "\"attrs\":\"a\",\"data\":1}",
    OURS "\"attrs\":[],\"data\":1}",
    OURS "\"dataBase64\":5}",
    /* values */
    "{\"node\":\"" NODE "\",\"seq\":-1,\"data\":1}",
    "{\"node\":\"" NODE "\",\"seq\":1.5,\"data\":1}",
    "{\"node\":\"" NODE "\",\"seq\":1e3,\"data\":1}",
    "{\"node\":\"" NODE "\",\"seq\":1000000000000000000,\"data\":1}",
    "{\"dataBase64\":\"====\"}",
    "{\"dataBase64\":\"Zg\"}",
    "{\"dataBase64\":\"Z\\ng=\"}",
    OURS "\"eventId\":\"a\\u0000b\",\"data\":1}",
    OURS "\"eventId\":\"a\\nb\",\"data\":1}",
    OURS "\"source\":\"\\u0000\",\"data\":1}",
    OURS "\"version\":\"\\u001f\",\"data\":1}",
    OURS "\"correlationId\":\"\\t\",\"data\":1}",
};

START_TEST(broken_refused)
{
    evbus_event *event;
    int error = read_bytes(broken[_i], strlen(broken[_i]), EVB_READ_CHECK, &event);
    ck_assert_msg(error == EVBUS_EPARSE, "%d: %s", error, broken[_i]);
}
END_TEST

/* Another program means something else by a key: nothing of it is lost. */
static const struct {
    const char *text, *attrs;
} others[] = {
    {"{\"node\":5,\"local\":\"no\",\"seq\":\"a\",\"sig\":\"s\",\"data\":1}",
     "node=5;local=no;seq=a;sig=s;"},
    {"{\"eventId\":[1],\"version\":{},\"source\":1,\"data\":1}",
     "eventId=[1];version={};source=1;"},
    {"{\"type\":5,\"timestamp\":true,\"data\":1}", "type=5;timestamp=true;"},
    {"{\"correlationId\":false,\"attrs\":\"a\",\"data\":1}", "correlationId=false;attrs=a;"},
    {"{\"attrs\":[],\"dataBase64\":5,\"data\":1}", "attrs=[];dataBase64=5;"},
    {"{\"ttl\":\"soon\",\"position\":[2,3],\"data\":1}", "position=[2,3];ttl=soon;"},
    {"{\"replyTo\":7,\"deadline\":8,\"error\":false,\"data\":1}",
     "replyTo=7;deadline=8;error=false;"},
    {"{\"replyTo\":\"inbox@example.com\",\"deadline\":8,\"data\":1}",
     "replyTo=inbox@example.com;deadline=8;"},
    {"{\"inReplyTo\":\"mail-7\",\"error\":\"bounced\",\"data\":1}",
     "inReplyTo=mail-7;error=bounced;"},
    {"{\"eventId\":\"a\\u0000b\",\"source\":\"a\\nb\",\"data\":1}",
     "eventId=\"a\\u0000b\";source=a\nb;"},
    {"{\"type\":\"task\\u002ecreated\",\"data\":1}", ""}, /* the channel's */
    {"{\"attrs\":{\"n\":7,\"a\":\"\\u0000\",\"b\":\"\\\\u0000\",\"o\":{\"p\":1}},\"x\":2,\"data\":"
     "1}",
     "n=7;a=\"\\u0000\";b=\\u0000;o={\"p\":1};x=2;"},
};

START_TEST(other_meanings)
{
    evbus_event *event = read_good(others[_i].text);
    sane(event, EVB_READ_CHECK);
    attrs_are(event, others[_i].attrs);
    ck_assert_str_eq(evbus_event_data(event, NULL), "1");
    evbus_event_unref(event);
}
END_TEST

static const struct {
    const char *text;
    int want;
} foreign[] = {
    {"{\"a\":\"\xc3\x28\"}", 0},
    {"{\"a\":\"\\ud800\"}", 0},
    {" {\"a\":1} x", 0},
    {"{\"data\":1", 0},
    {"{\"node\":\"pump-7\",\"data\":1", 0},
    {"{\"node\":[1,\"data\":1", 0},
    /* a bus wrote it */
    {"{\"node\":\"" NODE "\",\"data\":1", EVBUS_EPARSE},
    {HEAD "               1,\"data\":\"\xff\"}", EVBUS_EPARSE},
    /* JSON objects, but their keys contradict each other */
    {"{\"data\":1,\"data\":2}", EVBUS_EPARSE},
    {"{\"dataBase64\":\"====\"}", EVBUS_EPARSE},
};

START_TEST(broken_but_foreign)
{
    evbus_event *event;
    const char *text = foreign[_i].text;
    unsigned flags = EVB_READ_CHECK | EVB_READ_FOREIGN;
    int error = read_bytes(text, strlen(text), flags, &event);
    ck_assert_msg(error == foreign[_i].want, "%d: %s", error, text);
    if (!error) {
        sane(event, flags);
        ck_assert_int_eq(evbus_event_is_json(event), 0);
        ck_assert_str_eq(evbus_event_data(event, NULL), text);
        evbus_event_unref(event);
        ck_assert_int_eq(read_bytes(text, strlen(text), EVB_READ_CHECK, &event), EVBUS_EPARSE);
    }
}
END_TEST

/* An object that happens to have a key of that name is no envelope. */
START_TEST(many_keys_beside_data)
{
    for (int count = EVB_ATTR_MAX; count <= EVB_ATTR_MAX + 1; count++) {
        struct evb_buf text;
        evb_buf_init(&text);
        evb_buf_text(&text, "{\"data\":1");
        for (int i = 0; i < count; i++)
            evb_buf_printf(&text, ",\"field%d\":%d", i, i);
        evb_buf_text(&text, "}");
        evbus_event *event = read_good(text.data);
        bool envelope = count <= EVB_ATTR_MAX;
        ck_assert_str_eq(evbus_event_data(event, NULL), envelope ? "1" : text.data);
        ck_assert_int_eq(evbus_event_attr_count(event), envelope ? count : 0);
        evbus_event_unref(event);
        evb_buf_fini(&text);
    }
}
END_TEST

START_TEST(limits)
{
    struct evb_buf text;
    evbus_event *event;
    const char *why;
    evb_buf_init(&text);
    evb_buf_text(&text, "{\"attrs\":{");
    for (int i = 0; i < 100; i++)
        evb_buf_printf(&text, "%s\"own%d\":\"%d\"", i ? "," : "", i, i);
    evb_buf_text(&text, "},\"foreign\":\"x\",\"data\":1}");
    event = read_good(text.data);
    ck_assert_int_eq(evbus_event_attr_count(event), 2); /* all hundred in one */
    ck_assert_ptr_nonnull(strstr(evbus_event_attr(event, "attrs"), ",\"own99\":\"99\"}"));
    ck_assert_str_eq(evbus_event_attr(event, "foreign"), "x");
    evbus_event_unref(event);
    text.length = 0;
    evb_buf_printf(&text, "{\"%0256d\":\"x\",\"y\":\"%04097d\",\"eventId\":\"%0256d\",\"data\":1}",
                   0, 0, 0);
    event = read_good(text.data);
    ck_assert_int_eq(evbus_event_attr_count(event), 3);
    ck_assert_uint_eq(strlen(evbus_event_attr(event, "y")), 4097);
    ck_assert_uint_eq(strlen(evbus_event_attr(event, "eventId")), 256);
    evbus_event_unref(event);
    evb_buf_fini(&text);
    ck_assert_int_eq(evb_codec_read("{\"data\":[1,2]}", 14, "a", 1, 4, 0, &event, &why),
                     EVBUS_ETOOBIG);
    ck_assert_int_eq(evb_codec_read("{\"data\":[1,2]}", 14, "a", 1, 5, 0, &event, &why), 0);
    evbus_event_unref(event);
    ck_assert_int_eq(evb_codec_read("{\"dataBase64\":\"AAEC\"}", 21, "a", 1, 3, 0, &event, &why),
                     0);
    evbus_event_unref(event);
    ck_assert_int_eq(evb_codec_read("{\"dataBase64\":\"AAEC\"}", 21, "a", 1, 2, 0, &event, &why),
                     EVBUS_ETOOBIG);
    ck_assert_int_eq(evb_codec_read("plain", 5, "a", 1, 4, 0, &event, &why), EVBUS_ETOOBIG);
    ck_assert_int_eq(evb_codec_read("{\"a\":1}", 7, "a", 1, 6, 0, &event, &why), EVBUS_ETOOBIG);
}
END_TEST

static const char meaningful[] = "\"\\{}[],:0159-+.eEtrufalsn /=\n\0\x7f\x80\xc0\xed\xf4\xff";

static char changed(char byte, size_t change)
{
    unsigned flipped = (unsigned char)byte ^ (1u << change % 8);
    return change < 8 ? (char)flipped : meaningful[change - 8];
}

/* What is taken with a check, jansson takes, too; and with a space after its brace, which bars the
 * short way, a text gets the same answer. */
static bool read_changed(const struct evb_buf *text)
{
    evbus_event *event, *spaced_event, *typed;
    char spaced[1024] = "{ ";
    json_error_t why;
    int error = read_bytes(text->data, text->length, EVB_READ_CHECK, &event);
    memcpy(spaced + 2, text->data + 1, text->length - 1);
    if (*text->data == '{') {
        ck_assert_int_eq(read_bytes(spaced, text->length + 1, EVB_READ_CHECK, &spaced_event),
                         error);
        evbus_event_unref(spaced_event);
        ck_assert_int_eq(
            read_bytes(spaced, text->length + 1, EVB_READ_CHECK | EVB_READ_TYPE, &spaced_event),
            read_bytes(text->data, text->length, EVB_READ_CHECK | EVB_READ_TYPE, &typed));
        evbus_event_unref(spaced_event);
        evbus_event_unref(typed);
    }
    if (error)
        return false;
    sane(event, EVB_READ_CHECK);
    json_t *json = json_loadb(text->data, text->length, JSON_ALLOW_NUL, &why);
    bool excused = !json && json_error_code(&why) == json_error_numeric_overflow;
    ck_assert_msg(json || !event->is_json || excused, "%s", text->data);
    json_decref(json);
    evbus_event_unref(event);
    return true;
}

/* Every byte of every shape changed in every bit and into every byte that means something. */
START_TEST(mutated)
{
    evbus_event *event = shape(_i), *back;
    struct evb_buf out;
    int taken = 0;
    write_event(&out, event, true, 17);
    for (size_t at = 0; at < out.length; at++) {
        char byte = out.data[at];
        for (size_t change = 0; change < sizeof meaningful + 7; change++) {
            out.data[at] = changed(byte, change);
            taken += read_changed(&out);
            if (read_bytes(out.data, out.length, 0, &back) == 0)
                sane(back, 0);
            evbus_event_unref(back);
        }
        out.data[at] = byte;
    }
    ck_assert_int_gt(taken, (int)out.length);
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

START_TEST(truncated)
{
    evbus_event *event = shape(_i), *back;
    struct evb_buf out;
    write_event(&out, event, true, 17);
    for (unsigned flags = 0; flags <= EVB_READ_CHECK; flags++)
        for (size_t length = 1; length < out.length; length++) {
            int error = read_bytes(out.data, length, flags, &back);
            if (!error)
                sane(back, flags);
            ck_assert(error == EVBUS_EPARSE || (!error && !flags)); /* unseen data may end early */
            evbus_event_unref(back);
        }
    evb_buf_fini(&out);
    evbus_event_unref(event);
}
END_TEST

/* ---- no memory: the n-th allocation fails ---- */
static int allocations_left;

static void *scarce_alloc(size_t size)
{
    return allocations_left-- == 0 ? NULL : malloc(size);
}

START_TEST(no_memory)
{
    static const char text[] =
        "{\"type\":\"a\",\"a\":\"1\",\"b\":\"2\",\"c\":\"3\",\"d\":\"4\",\"e\":\"5\","
        "\"data\":1}";
    int n = 0;
    evbus_event *event;
    evbus_set_allocator(scarce_alloc, realloc, free);
    do {
        allocations_left = n++;
        event = evbus_event_from_json(text, sizeof text - 1);
        ck_assert(event || evbus_last_code() == EVBUS_ENOMEM);
    } while (!event && n < 50);
    ck_assert_int_gt(n, 2);
    ck_assert_int_lt(n, 50);
    ck_assert_int_eq(evbus_event_attr_count(event), 5);
    evbus_event_unref(event);
    evbus_set_allocator(NULL, NULL, NULL);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("codec");
    TCase *tests = tcase_create("codec");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_add_loop_test(tests, round_trip, 0, SHAPES);
    tcase_add_loop_test(tests, with_position, 0, SHAPES);
    tcase_add_loop_test(tests, whose_position, 0, (int)EVB_COUNT(positions));
    tcase_add_loop_test(tests, foreign_forms, 0, (int)EVB_COUNT(forms));
    tcase_add_test(tests, no_object);
    tcase_add_loop_test(tests, json_there_and_back, 0, SHAPES);
    tcase_add_test(tests, from_json_refused);

    tests = tcase_create("hostile");
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, NULL);
    tcase_set_timeout(tests, 300);
    tcase_add_loop_test(tests, broken_refused, 0, (int)EVB_COUNT(broken));
    tcase_add_loop_test(tests, other_meanings, 0, (int)EVB_COUNT(others));
    tcase_add_test(tests, many_keys_beside_data);
    tcase_add_loop_test(tests, broken_but_foreign, 0, (int)EVB_COUNT(foreign));
    tcase_add_test(tests, limits);
    tcase_add_loop_test(tests, mutated, 0, SHAPES);
    tcase_add_loop_test(tests, truncated, 0, SHAPES);
    tcase_add_test(tests, no_memory);
    SRunner *runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
