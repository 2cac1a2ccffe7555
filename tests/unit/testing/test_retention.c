/*
 * test_retention.c - an unset limit yields to a larger one that a service has set: what that means
 * over days and weeks, on memory:// and in simulated time. it_retention.c has the real servers.
 */
#include "base/clock.h"
#include "base/minmax.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define URL    "memory://retention"
#define MINUTE INT64_C(60000)
#define HOUR   (60 * MINUTE)
#define DAY    (24 * HOUR)

enum { SOON = 10000, HEARTBEATS_MS = 12000 };

static void advance(int64_t ms)
{
    ck_assert_msg(evbus_memory_advance(ms) == 0, "%s", evbus_last_error());
}

static void reset(void)
{
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}

/* `key` NULL: with default settings. */
static evbus *open_bus(const char *key, const char *value)
{
    evbus *bus = bus_with("redis.url", URL, "log.stderr", "no", key, value, NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void publish(evbus *bus, int count)
{
    while (count--)
        bus_publish(bus, "order", "0");
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

struct result {
    atomic_int events, gaps;
};

static void subscribe(evbus *bus, const char *options, struct result *result)
{
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &result->gaps);
    must_subscribe(bus, "order", options, handle_count, &result->events);
    advance(HEARTBEATS_MS);
}

/* Runs a bus with this setting and subscription for a moment. */
static void expect_run(const char *key, const char *value, const char *options, int events,
                       int gaps)
{
    struct result result = {0};
    evbus *bus = open_bus(key, value);
    subscribe(bus, options, &result);
    must_close(bus);
    ck_assert_msg(result.events == events && result.gaps == gaps, "%s: %d events and %d gaps",
                  options, result.events, result.gaps);
}

static void expect_stored(int events)
{
    expect_run("bus.role", "observer", "from=300d", events, 0);
}

static void publish_with_ttl(const char *ttl, int count)
{
    evbus *bus = open_bus(ttl ? "history.ttl" : NULL, ttl);
    publish(bus, count);
    must_close(bus);
}

/* ---- the history ---- */

static const struct {
    const char *ttl;
    int64_t lasts_ms;
} records[] = {{"3h", DAY}, {"2d", 4 * DAY}, {"100d", 30 * DAY}};

START_TEST(record_lapses_after_its_last_service)
{
    publish_with_ttl(records[_i].ttl, 0);
    advance(records[_i].lasts_ms - 150 * MINUTE);
    evbus *bus = open_bus(NULL, NULL);
    publish(bus, 3);
    advance(140 * MINUTE);
    expect_stored(3);
    advance(20 * MINUTE);
    expect_stored(0);
    must_close(bus);
}
END_TEST

START_TEST(default_publisher_keeps_the_expiry_of_keys)
{
    publish_with_ttl("8d", 3);
    publish_with_ttl(NULL, 1);
    advance(3 * DAY);
    expect_stored(4);
}
END_TEST

START_TEST(publisher_of_due_events_keeps_the_expiry_of_keys)
{
    evbus *service = open_bus("history.ttl", "8d");
    evbus_event *event = evbus_event_new("order");
    ck_assert_int_eq(evbus_event_set_delay(event, 2 * HOUR), 0);
    ck_assert_int_ge(evbus_publish_event(service, event, 0), 0);
    evbus_event_unref(event);
    publish(service, 3);
    must_close(service);

    /* It closes before a heartbeat can restore the expiry. */
    advance(3 * HOUR);
    evbus *other = open_bus(_i ? "history.enabled" : NULL, "no");
    advance(1000);
    must_close(other);
    advance(3 * DAY);
    expect_stored(4);
}
END_TEST

START_TEST(explicit_default_applies_at_once)
{
    publish_with_ttl("8d", 3);
    advance(2 * HOUR);
    publish_with_ttl("1h", 1);
    expect_stored(1);
    advance(2 * HOUR);
    publish_with_ttl(NULL, 0);
    expect_stored(0);
}
END_TEST

static void drop_an_event(const char *ttl)
{
    evbus *bus = bus_with("redis.url", URL, "log.stderr", "no", "outbox.age", "1s",
                          ttl ? "history.ttl" : NULL, ttl, NULL);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(1000);
    bus_publish(bus, ttl ? "order" : "other", "0");
    advance(HEARTBEATS_MS);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_SERVES), 0);
    advance(MINUTE);
    bus_end(bus);
}

START_TEST(default_service_keeps_the_record_of_drops)
{
    expect_run("history.ttl", "8d", "durable=audit", 0, 0);
    drop_an_event("8d");
    advance(2 * HOUR);
    drop_an_event(NULL);
    expect_run("history.ttl", "8d", "durable=audit", 0, 1);
}
END_TEST

/* ---- claims ---- */

/* The gaps are those of a trimmed history. */
static const struct {
    const char *options;
    int events, gaps;
} replays[] = {{"claim=mailer from=all", 3, 1},
               {"claim=mailer from=2d", 3, 0},
               {"claim=mailer from=last", 1, 0}};

START_TEST(replay_skips_events_whose_claims_have_expired)
{
    publish_with_ttl("8d", 3);
    expect_run(NULL, NULL, replays[_i].options, replays[_i].events, 0);
    advance(2 * HOUR);
    expect_run(NULL, NULL, replays[_i].options, 0, replays[_i].gaps);
    /* A longer lifetime reaches the events, and finds their claims expired. */
    expect_run("claim.ttl", "3h", "claim=mailer from=all", 3, 0);
}
END_TEST

START_TEST(durable_claim_reports_skipped_events_once)
{
    const char *options = "claim=mailer durable=worker";
    expect_run(NULL, NULL, options, 0, 0);
    publish_with_ttl("8d", 3);
    advance(2 * HOUR);
    publish_with_ttl("8d", 2);
    expect_run(NULL, NULL, options, 2, 1);
    expect_run(NULL, NULL, options, 0, 0);
    expect_stored(5);
}
END_TEST

START_TEST(recovery_skips_events_whose_claims_have_expired)
{
    struct result result = {0};
    publish_with_ttl("8d", 0);
    evbus *bus = open_bus("reconnect.max.retries", "0");
    subscribe(bus, "claim=mailer", &result);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(MINUTE);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_SERVES), 0);
    publish_with_ttl("8d", 3);
    advance(2 * HOUR);
    publish_with_ttl("8d", 2);
    ck_assert_int_eq(evbus_reconnect(bus), 0);
    advance(HEARTBEATS_MS);
    ck_assert_int_eq(result.events, 2);
    ck_assert_int_eq(result.gaps, 1);
    must_close(bus);
}
END_TEST

/* ---- services come and go ---- */

enum { SERVICES = 4, STEPS = 40, SLACK_MS = 120000 };

/* What the rules say if each limit is `slack_ms` longer. */
struct model {
    int64_t slack_ms;
    int64_t record_ms, record_end_ms, keys_end_ms;
    int64_t trimmed_ms; /* events from before this time are gone */
};

static struct {
    evbus *bus;
    int64_t ttl_ms; /* 0: unset */
} services[SERVICES];

static int64_t published_ms[STEPS];
static atomic_bool is_stored[STEPS];

static int64_t now_ms(void)
{
    return evb_clock_us() / 1000;
}

/* Each connected service has just had a heartbeat. If several set a limit, the order of their
 * records does not matter: the smallest trims for all. */
static void apply_rules(struct model *model)
{
    int64_t now = now_ms(), slack = model->slack_ms;
    for (int i = 0; i < SERVICES; i++)
        if (services[i].bus && services[i].ttl_ms) {
            model->record_ms = services[i].ttl_ms;
            model->record_end_ms = now + evb_min(evb_max(2 * model->record_ms, DAY), 30 * DAY);
        }
    int64_t unset_ms = evb_max(HOUR, now < model->record_end_ms + slack ? model->record_ms : 0);
    for (int i = 0; i < SERVICES; i++)
        if (services[i].bus) {
            int64_t ttl_ms = services[i].ttl_ms ? services[i].ttl_ms : unset_ms;
            model->trimmed_ms = evb_max(model->trimmed_ms, now - ttl_ms - slack);
            model->keys_end_ms = now + evb_max(2 * ttl_ms, DAY);
        }
    if (now > model->keys_end_ms + slack)
        model->trimmed_ms = now;
}

static int note_stored(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    is_stored[atoi(evbus_event_data(event, NULL))] = true;
    return 0;
}

static void read_history(void)
{
    for (int i = 0; i < STEPS; i++)
        is_stored[i] = false;
    evbus *observer = open_bus("bus.role", "observer");
    must_subscribe(observer, "order", "from=all", note_stored, NULL);
    advance(HEARTBEATS_MS);
    must_close(observer);
}

static void pass_and_check(int64_t ms, struct model *shortest, struct model *longest)
{
    advance(ms);
    read_history();
    apply_rules(shortest);
    apply_rules(longest);
    for (int i = 0; i < STEPS; i++) {
        long long minutes = (now_ms() - published_ms[i]) / MINUTE;
        ck_assert_msg(is_stored[i] || published_ms[i] <= shortest->trimmed_ms,
                      "event %d is gone after %lld minutes", i, minutes);
        ck_assert_msg(!is_stored[i] || published_ms[i] >= longest->trimmed_ms,
                      "event %d is still stored after %lld minutes", i, minutes);
    }
}

static void stop_service(int i)
{
    if (services[i].bus)
        must_close(services[i].bus);
    services[i].bus = NULL;
}

static void start_service(int i, int64_t ttl_ms)
{
    char ttl[32];
    snprintf(ttl, sizeof ttl, "%lldms", (long long)ttl_ms);
    services[i].bus = open_bus(ttl_ms ? "history.ttl" : NULL, ttl);
    services[i].ttl_ms = ttl_ms;
}

static void publish_step(int step)
{
    char number[16];
    snprintf(number, sizeof number, "%d", step);
    for (int i = 0; i < SERVICES && !published_ms[step]; i++)
        if (services[i].bus) {
            published_ms[step] = now_ms();
            bus_publish(services[i].bus, "order", number);
        }
}

START_TEST(rules_hold_while_services_come_and_go)
{
    static const int64_t ttls[] = {30 * MINUTE, 3 * HOUR, 2 * DAY, 8 * DAY, 8 * DAY, 20 * DAY};
    static const int64_t pauses[] = {20 * MINUTE, 2 * HOUR, 5 * HOUR, 30 * HOUR, 5 * DAY};
    unsigned seed = suite_seed("services and their limits");
    struct model shortest = {.slack_ms = -SLACK_MS}, longest = {.slack_ms = SLACK_MS};
    for (int step = 0; step < STEPS; step++) {
        int i = rand_r(&seed) % SERVICES; /* half of them never have a setting */
        if (services[i].bus)
            stop_service(i);
        else
            start_service(i, i % 2 ? ttls[rand_r(&seed) % (sizeof ttls / sizeof *ttls)] : 0);
        publish_step(step);
        advance(HEARTBEATS_MS);
        apply_rules(&shortest);
        apply_rules(&longest);
        pass_and_check(pauses[rand_r(&seed) % (sizeof pauses / sizeof *pauses)], &shortest,
                       &longest);
    }

    /* Whatever was set, the history is bounded by the default in the end. */
    for (int i = 0; i < SERVICES; i++)
        stop_service(i);
    advance(29 * DAY);
    start_service(0, 0);
    advance(25 * HOUR);
    expect_stored(0);
    stop_service(0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("retention in simulated time");
    suite_use_fixture(NULL, reset);
    suite_add_loop(suite, NULL, record_lapses_after_its_last_service, 60,
                   sizeof records / sizeof *records);
    suite_add(suite, NULL, default_publisher_keeps_the_expiry_of_keys, 60);
    suite_add_loop(suite, NULL, publisher_of_due_events_keeps_the_expiry_of_keys, 60, 2);
    suite_add(suite, NULL, explicit_default_applies_at_once, 60);
    suite_add(suite, NULL, default_service_keeps_the_record_of_drops, 60);
    suite_add_loop(suite, NULL, replay_skips_events_whose_claims_have_expired, 60,
                   sizeof replays / sizeof *replays);
    suite_add(suite, NULL, durable_claim_reports_skipped_events_once, 60);
    suite_add(suite, NULL, recovery_skips_events_whose_claims_have_expired, 60);
    suite_add(suite, NULL, rules_hold_while_services_come_and_go, 120);
    return suite_run(suite, argc, argv);
}
