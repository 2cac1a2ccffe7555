/* test_pack.c - the records of evbus_events_pack(). */
#include "event/event.h"
#include "harness/check.h"
#include <jansson.h>
#include <stdlib.h>

static evbus_event *events[3];

static void setup(void)
{
    events[0] = evbus_event_new("task.created");
    evbus_event_set_json(events[0], "{ \"n\": 1.10 }", 13);
    evbus_event_set_source(events[0], "a \"shop\" \\ \xc3\xa9");
    evbus_event_set_time_us(events[0], -1500);
    evbus_event_set_ttl(events[0], 250);
    evbus_event_set_attr(events[0], "note", "7\n");
    evbus_event_set_attr_json(events[0], "task", "7");
    evbus_event_set_attr_json(events[0], "\"more\"", "{\"a\":true}");
    ck_assert_int_eq(evb_event_freeze(events[0], "0123456789abcdef", NULL), 0);
    evb_event_set_position(events[0], (struct evb_position){5, 6});
    events[1] = evbus_event_new("blob");
    evbus_event_set_bytes(events[1], "\0\xff", 2);
    events[2] = evbus_event_new("empty");
}

static void teardown(void)
{
    for (int i = 0; i < 3; i++)
        evbus_event_unref(events[i]);
}

/* Checks the record at *at against the event, moves past it, and returns its fields. */
static json_t *read_record(const char **at, const evbus_event *event, uint32_t flags)
{
    uint32_t header[4];
    size_t length;
    const char *data = evbus_event_data(event, &length);
    memcpy(header, *at, sizeof header);
    const char *type = *at + sizeof header, *fields = type + header[0];
    ck_assert_uint_eq(header[0], strlen(evbus_event_type(event)));
    ck_assert_mem_eq(type, evbus_event_type(event), header[0]);
    ck_assert_uint_eq(header[2], length);
    ck_assert_mem_eq(fields + header[1], data ? data : "", length);
    ck_assert_uint_eq(header[3], flags);
    *at = fields + header[1] + length;
    return json_loadb(fields, header[1], JSON_REJECT_DUPLICATES, NULL);
}

static void expect_fields(json_t *got, json_t *wanted)
{
    ck_assert_msg(json_equal(got, wanted), "%s", json_dumps(got, 0));
    json_decref(got);
    json_decref(wanted);
}

START_TEST(records_have_all_fields)
{
    char buffer[2048];
    const char *at = buffer, *id = evbus_event_id(events[0]);
    const char *bare = "{\"time_us\":0,\"ttl_ms\":0,\"attempt\":1,\"origin\":1,"
                       "\"version\":\"1.0\",\"attrs\":{}}";
    int64_t size = evbus_events_pack(events, 3, buffer, sizeof buffer);
    expect_fields(read_record(&at, events[0], EVBUS_PACKED_DATA | EVBUS_PACKED_JSON),
                  json_pack("{si si si si ss ss ss ss ss ss ss s{ss ss ss} s[ss]}", "time_us",
                            -1500, "ttl_ms", 250, "attempt", 1, "origin", 1, "id", id, "source",
                            "a \"shop\" \\ \xc3\xa9", "version", "1.0", "node", "0123456789abcdef",
                            "correlation", id, "position", "5-6", "timestamp",
                            "1969-12-31T23:59:59.998Z", "attrs", "note", "7\n", "task", "7",
                            "\"more\"", "{\"a\":true}", "typed", "task", "\"more\""));
    expect_fields(read_record(&at, events[1], EVBUS_PACKED_DATA), json_loads(bare, 0, NULL));
    expect_fields(read_record(&at, events[2], 0), json_loads(bare, 0, NULL));
    ck_assert_int_eq(at - buffer, size);
}
END_TEST

START_TEST(a_short_buffer_is_not_overrun)
{
    char whole[2048], buffer[2048];
    int64_t size = evbus_events_pack(events, 3, whole, sizeof whole);
    ck_assert_int_eq(evbus_events_pack(events, 3, NULL, 100), size);
    for (int64_t room = 0; room <= size; room++) {
        memset(buffer, '#', sizeof buffer);
        ck_assert_int_eq(evbus_events_pack(events, 3, buffer, (size_t)room), size);
        for (int64_t i = room; i <= size; i++)
            if (buffer[i] != '#')
                ck_abort_msg("byte %lld was written", (long long)i);
    }
    ck_assert_mem_eq(buffer, whole, (size_t)size);
}
END_TEST

START_TEST(bad_arguments_are_rejected)
{
    evbus_event *none = NULL;
    ck_assert_int_eq(evbus_events_pack(NULL, 0, NULL, 0), 0);
    ck_assert_int_eq(evbus_events_pack(NULL, 1, NULL, 0), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_events_pack(events, -1, NULL, 0), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_events_pack(&none, 1, NULL, 0), EVBUS_EINVAL);
}
END_TEST

START_TEST(typed_attributes_are_identified)
{
    ck_assert_int_eq(evbus_event_attr_is_json(events[0], "task"), 1);
    ck_assert_int_eq(evbus_event_attr_is_json(events[0], "note"), 0);
    ck_assert_int_eq(evbus_event_attr_is_json(events[0], "missing"), 0);
    ck_assert_int_eq(evbus_event_attr_is_json(events[0], NULL), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_attr_is_json(NULL, "task"), EVBUS_EINVAL);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("pack");
    TCase *tests = tcase_create("records");
    SRunner *runner = srunner_create(suite);
    suite_add_tcase(suite, tests);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_test(tests, records_have_all_fields);
    tcase_add_test(tests, a_short_buffer_is_not_overrun);
    tcase_add_test(tests, bad_arguments_are_rejected);
    tcase_add_test(tests, typed_attributes_are_identified);
    srunner_run_all(runner, CK_NORMAL);
    int failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}
