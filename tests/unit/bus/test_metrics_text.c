/* test_metrics_text.c - the text for Prometheus: each value once, under the names of the settings. */
#include "bus/bus.h"
#include "bus/metrics_text.h"
#include "harness/must.h"
#include "fixtures/unit.h"
#include "harness/no_reserve.h"
#include <stdio.h>

static evbus *open_with(const char *key, const char *value)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "bus.name", "a\"b\\c"), 0);
    if (key)
        ck_assert_int_eq(evbus_config_set(config, key, value), 0);
    evbus *bus = evbus_open(config);
    evbus_config_free(config);
    return bus;
}

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    return 0;
}

static void contains(const char *text, const char *line)
{
    ck_assert_msg(strstr(text, line) != NULL, "no %s in %.2000s", line, text);
}

/* Each line is a comment or a sample; none stands twice; a metric has its type once. */
static void expect_sound(const char *text)
{
    char *copy = strdup(text), *rest, *before[2000];
    int count = 0;
    for (char *line = strtok_r(copy, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        char *value = strrchr(line, ' '), *end;
        ck_assert_ptr_nonnull(value);
        if (line[0] != '#') {
            strtod(value + 1, &end);
            ck_assert_msg(end > value + 1 && !*end, "%s", line);
            ck_assert_msg(atof(value + 1) >= 0, "%s", line);
            *value = '\0';
        }
        for (int i = 0; i < count; i++)
            ck_assert_str_ne(before[i], line);
        ck_assert_int_lt(count, (int)EVB_COUNT(before));
        before[count++] = line;
    }
    ck_assert_int_gt(count, 200);
    free(copy);
}

START_TEST(counts_and_durations)
{
    evbus *bus = open_with(NULL, NULL);
    char *text = evbus_metrics_text(bus); /* durations are measured from here on */
    evbus_string_free(text);
    evbus_sub *sub = evbus_subscribe(bus, "a", "deliver=inline", handle, NULL);
    for (int i = 0; i < 7; i++)
        ck_assert_int_gt(evbus_publish(bus, "a", NULL), 0);
    text = evbus_metrics_text(bus);
    expect_sound(text);
    contains(text, "evbus_events_published_total{bus=\"a\\\"b\\\\c\",path=\"local\"} 7\n");
    contains(text, "evbus_mode{bus=\"a\\\"b\\\\c\",mode=\"local-only\"} 1\n");
    const char *measured = strstr(text, "evbus_handler_seconds_count{");
    ck_assert(measured && atoi(strchr(measured, ' ')) >= 1 && atoi(strchr(measured, ' ')) <= 7);
    contains(text, "# TYPE evbus_handler_seconds histogram\n");
    contains(text, "# TYPE evbus_subscriptions gauge\n");
    evbus_string_free(text);
    evbus_unsubscribe(sub);
    evbus_free(bus);
}
END_TEST

/* The value of a metric's sample with this label; -1: there is none. */
static double value_of(const char *text, const char *metric, const char *label)
{
    char begin[100];
    size_t length = (size_t)snprintf(begin, sizeof begin, "\n%s{", metric);
    for (const char *line = text; (line = strstr(line, begin)); line += length) {
        const char *end = strstr(line, "} "), *found = strstr(line, label);
        if (found && found < end)
            return atof(end + 2);
    }
    return -1;
}

/* Redis is away: there is none. */
static evbus *open_away(const char *key, const char *value)
{
    evbus_config *config = evbus_config_new();
    ck_assert_int_eq(evbus_config_set(config, "redis.path", "/nonexistent/redis"), 0);
    ck_assert_int_eq(evbus_config_set(config, "event.max.bytes", "1KiB"), 0);
    ck_assert_int_eq(evbus_config_set(config, "outbox.events", "10"), 0);
    ck_assert_int_eq(evbus_config_set(config, key, value), 0);
    evbus *bus = evbus_open(config);
    evbus_config_free(config);
    must(bus != NULL);
    return bus;
}

static void refuse_type(evbus *bus)
{
    ck_assert_int_eq(evbus_publish(bus, "no type", NULL), EVBUS_EINVAL);
}

static void refuse_large(evbus *bus)
{
    char json[2000];
    memset(json, '1', sizeof json);
    json[sizeof json - 1] = '\0';
    ck_assert_int_eq(evbus_publish(bus, "a", json), EVBUS_ETOOBIG);
}

static void refuse_full(evbus *bus)
{
    int rc;
    while ((rc = evbus_publish(bus, "a", NULL)) > 0)
        ck_assert_int_lt(evbus_stat(bus, "outbox_events"), 100);
    ck_assert_int_eq(rc, EVBUS_EFULL);
}

static void refuse_away(evbus *bus)
{
    evbus_event *event = evbus_event_new("a");
    ck_assert_int_eq(evbus_publish_event(bus, event, EVBUS_REDIS_ONLY), EVBUS_EAWAY);
    evbus_event_unref(event);
}

static void refuse_closed(evbus *bus)
{
    evbus_close(bus, 0);
    ck_assert_int_eq(evbus_publish(bus, "a", NULL), EVBUS_ECLOSED);
}

static const struct {
    const char *label, *full;
    void (*refuse)(evbus *bus);
} refusals[] = {
    {"reason=\"invalid\"", "reject", refuse_type}, {"reason=\"too_big\"", "reject", refuse_large},
    {"reason=\"full\"", "reject", refuse_full},    {"reason=\"away\"", "off", refuse_away},
    {"reason=\"closed\"", "off", refuse_closed},
};

START_TEST(refused_by_reason)
{
    static const char metric[] = "evbus_publish_errors_by_reason_total";
    evbus *bus = open_away("outbox.full", refusals[_i].full);
    refusals[_i].refuse(bus);
    char *text = evbus_metrics_text(bus);
    expect_sound(text);
    for (size_t i = 0; i < EVB_COUNT(refusals); i++)
        ck_assert_int_eq((int)value_of(text, metric, refusals[i].label), (int)i == _i);
    ck_assert_int_eq((int)value_of(text, metric, "reason=\"other\""), 0);
    ck_assert_int_eq((int)value_of(text, "evbus_publish_errors_total", "bus="), 1);
    evbus_string_free(text);
    evbus_free(bus);
}
END_TEST

static const struct {
    const char *metric, *label;
    enum evb_causes of;
    int cause;
} causes[] = {
    {"evbus_decode_errors_total", "reason=\"malformed\"", EVB_CAUSES_DECODE, EVBUS_EPARSE},
    {"evbus_decode_errors_total", "reason=\"other\"", EVB_CAUSES_DECODE, EVBUS_ESYS},
    {"evbus_connect_errors_total", "reason=\"auth\"", EVB_CAUSES_CONNECT, EVBUS_EAUTH},
    {"evbus_disconnects_by_reason_total", "reason=\"io\"", EVB_CAUSES_DISCONNECT, EVBUS_ESYS},
    {"evbus_disconnects_by_reason_total", "reason=\"other\"", EVB_CAUSES_DISCONNECT, EVBUS_EFULL},
    {"evbus_gaps_by_cause_total", "cause=\"trimmed\"", EVB_CAUSES_GAP, EVB_LOSS_TRIMMED},
    {"evbus_gaps_by_cause_total", "cause=\"group\"", EVB_CAUSES_GAP, EVB_LOSS_GROUP},
    {"evbus_missed_events_total", "cause=\"too-large\"", EVB_CAUSES_MISSED, EVB_LOSS_TOO_LARGE},
};

/* Each row counts its own alone, and the sum has it too. */
START_TEST(failures_by_cause)
{
    char names[100];
    snprintf(names, sizeof names, "sum=%s", causes[_i].metric + strlen("evbus_"));
    evbus *bus = open_with("metrics.names", names);
    evb_count_cause(&bus->metrics, causes[_i].of, causes[_i].cause, 3);
    char *text = evbus_metrics_text(bus);
    expect_sound(text);
    for (size_t i = 0; i < EVB_COUNT(causes); i++)
        ck_assert_int_eq((int)value_of(text, causes[i].metric, causes[i].label),
                         (int)i == _i ? 3 : 0);
    ck_assert_int_eq((int)value_of(text, "sum", "bus="), 3);
    evbus_string_free(text);
    evbus_free(bus);
}
END_TEST

START_TEST(subscriptions_by_scope)
{
    static const char metric[] = "evbus_subscriptions_by_scope";
    static const char *const options[] = {NULL,          "scope=local", "scope=local",
                                          "scope=redis", "scope=redis", "group=g"};
    evbus *bus = open_away("outbox.full", "off");
    evbus_sub *subs[EVB_COUNT(options)];
    for (size_t i = 0; i < EVB_COUNT(options); i++)
        subs[i] = evbus_subscribe(bus, "a", options[i], handle, NULL);
    char *text = evbus_metrics_text(bus), *health = evbus_health_json(bus);
    ck_assert_int_eq((int)value_of(text, metric, "scope=\"both\""), 1);
    ck_assert_int_eq((int)value_of(text, metric, "scope=\"local\""), 2);
    ck_assert_int_eq((int)value_of(text, metric, "scope=\"redis\""), 3);
    ck_assert_int_eq((int)value_of(text, "evbus_subscriptions", "bus="), 6);
    contains(health, "\"subscriptions\":{\"local\":3,\"redis\":4}");
    evbus_string_free(text);
    evbus_string_free(health);
    evbus_free(bus);
    for (size_t i = 0; i < EVB_COUNT(options); i++)
        evbus_unsubscribe(subs[i]);
}
END_TEST

/* A full queue has a row, one with room has none. */
START_TEST(slow_subscriptions)
{
    static const char metric[] = "evbus_slow_subscription_events";
    evbus *bus = without_reserve(open_with(NULL, NULL));
    evbus_queue *full = evbus_queue_open(bus, "size=2"), *other = evbus_queue_open(bus, NULL);
    evbus_sub *subs[] = {evbus_queue_subscribe(full, "a", NULL, 0),
                         evbus_queue_subscribe(other, "b", NULL, 0)};
    for (int i = 0; i < 5; i++) {
        ck_assert_int_eq(evbus_publish(bus, "a", NULL), i < 2 ? EVBUS_SENT_LOCAL : EVBUS_EPARTIAL);
        ck_assert_int_gt(evbus_publish(bus, "b", NULL), 0);
    }
    char *text = evbus_metrics_text(bus);
    expect_sound(text);
    ck_assert_int_eq((int)value_of(text, metric, "pattern=\"a\""), 2);
    ck_assert_int_eq((int)value_of(text, metric, "pattern=\"b\""), -1);
    ck_assert_int_eq((int)value_of(text, "evbus_queue_events", "bus="), 7);
    ck_assert_int_eq(
        (int)value_of(text, "evbus_publish_errors_by_reason_total", "reason=\"partial\""), 3);
    evbus_string_free(text);
    for (size_t i = 0; i < EVB_COUNT(subs); i++)
        evbus_unsubscribe(subs[i]);
    evbus_queue_free(full);
    evbus_queue_free(other);
    evbus_free(bus);
}
END_TEST

START_TEST(several_buses)
{
    evbus *buses[] = {open_with("metrics.prefix", "zkp"), open_with(NULL, NULL)};
    char *text = evbus_metrics_text_many((const evbus *const *)buses, 2);
    expect_sound(text);
    contains(text, "zkp_connection_status{bus=\"a\\\"b\\\\c\"} 0\n");
    contains(text, "zkp_connection_status{bus=\"a\\\"b\\\\c#2\"} 0\n");
    evbus_string_free(text);
    ck_assert_ptr_null(evbus_metrics_text_many(NULL, 1));
    ck_assert_ptr_null(evbus_metrics_text_many((const evbus *const *)buses, 0));
    ck_assert_ptr_null(evbus_metrics_text(NULL));
    evbus_free(buses[0]);
    evbus_free(buses[1]);
}
END_TEST

START_TEST(other_names)
{
    evbus *bus =
        open_with("metrics.names", "all_total=events_published_total+publish_errors_total, "
                                   "up=connection_status latency_seconds=delivery_seconds");
    ck_assert_int_gt(evbus_publish(bus, "a", NULL), 0);
    ck_assert_int_lt(evbus_publish(bus, "no type", NULL), 0);
    char *text = evbus_metrics_text(bus);
    expect_sound(text);
    contains(text, "all_total{bus=\"a\\\"b\\\\c\"} 2\n");
    contains(text, "# TYPE all_total counter\n");
    contains(text, "up{bus=\"a\\\"b\\\\c\"} 0\n");
    contains(text, "# TYPE latency_seconds histogram\n");
    contains(text, "latency_seconds_count{bus=\"a\\\"b\\\\c\",path=\"local\"} ");
    contains(text, "latency_seconds_count{bus=\"a\\\"b\\\\c\",path=\"redis\"} ");
    evbus_string_free(text);
    evbus_free(bus);
}
END_TEST

START_TEST(an_alias_replaces_a_metric_of_its_name)
{
    evbus *bus = open_with("metrics.names",
                           "evbus_events_published_total=events_accepted_total up=gaps_total "
                           "up=ready evbus_build_info=ready evbus_redis_rtt_seconds=ready");
    ck_assert_int_gt(evbus_publish(bus, "a", NULL), 0);
    char *text = evbus_metrics_text(bus);
    expect_sound(text);
    contains(text, "\nevbus_events_published_total{bus=\"a\\\"b\\\\c\"} 1\n");
    contains(text, "\nup{bus=\"a\\\"b\\\\c\"} 1\n");
    contains(text, "\nevbus_events_received_total{");
    ck_assert_ptr_null(strstr(text, "\nup{bus=\"a\\\"b\\\\c\"} 0\n"));
    ck_assert_ptr_null(strstr(text, "Events published, by path"));
    ck_assert_ptr_null(strstr(text, "version="));
    ck_assert_ptr_null(strstr(text, "redis_rtt_seconds_bucket"));
    evbus_string_free(text);
    evbus_free(bus);
}
END_TEST

START_TEST(accepted_events_count_once)
{
    evbus *bus = open_with("redis.url", "unix:///nonexistent/redis.sock");
    const int flags[] = {0, EVBUS_LOCAL_ONLY, EVBUS_REDIS_ONLY};
    for (size_t i = 0; i < sizeof flags / sizeof flags[0]; i++) {
        evbus_event *event = evbus_event_new("a");
        ck_assert_int_gt(evbus_publish_event(bus, event, flags[i]), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_lt(evbus_publish(bus, "no type", NULL), 0);
    char *text = evbus_metrics_text(bus);
    contains(text, "\nevbus_events_accepted_total{bus=\"a\\\"b\\\\c\"} 3\n");
    evbus_string_free(text);
    evbus_free(bus);
}
END_TEST

static const char *const bad[][2] = {
    {"metrics.prefix", "a b"},
    {"metrics.prefix", "7a"},
    {"metrics.names", "a"},
    {"metrics.names", "a="},
    {"metrics.names", "=gaps_total"},
    {"metrics.names", "a=gap"},
    {"metrics.names", "a=gaps_total+"},
    {"metrics.names", "a-b=gaps_total"},
    {"metrics.names", "a=delivery_seconds+gaps_total"},
};

START_TEST(bad_settings)
{
    ck_assert_ptr_null(open_with(bad[_i][0], bad[_i][1]));
    ck_assert_int_eq(evbus_last_code(), EVBUS_EINVAL);
    ck_assert_msg(strstr(evbus_last_error(), bad[_i][0]) != NULL, "%s", evbus_last_error());
}
END_TEST

/* A parser rejects the whole text for one byte that is not UTF-8. */
START_TEST(labels_are_valid_utf8)
{
    char label[16];
    evb_metrics_label(label, sizeof label, "a", "\xe9\"\xc3\xa9");
    ck_assert_str_eq(label, "a=\"\\\\xe9\\\"\xc3\xa9\"");
    evb_metrics_label(label, sizeof label, "a", "123456789\xf0\x9f\x98\x80");
    ck_assert_str_eq(label, "a=\"123456789\"");
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("metrics text");
    TCase *tests = unit_case(suite, "metrics text");
    tcase_add_test(tests, counts_and_durations);
    tcase_add_loop_test(tests, refused_by_reason, 0, (int)EVB_COUNT(refusals));
    tcase_add_loop_test(tests, failures_by_cause, 0, (int)EVB_COUNT(causes));
    tcase_add_test(tests, subscriptions_by_scope);
    tcase_add_test(tests, slow_subscriptions);
    tcase_add_test(tests, several_buses);
    tcase_add_test(tests, labels_are_valid_utf8);
    tcase_add_test(tests, other_names);
    tcase_add_test(tests, an_alias_replaces_a_metric_of_its_name);
    tcase_add_test(tests, accepted_events_count_once);
    tcase_add_loop_test(tests, bad_settings, 0, (int)EVB_COUNT(bad));
    return unit_run(suite);
}
