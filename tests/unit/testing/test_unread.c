/*
 * test_unread.c - the default age limit spares the events after a checkpoint, on memory:// and in
 * simulated time. it_unread.c has the memory of real servers, and test_script_holds.c the sizes.
 */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdio.h>
#include <string.h>

#define URL    "memory://unread"
#define MINUTE INT64_C(60000)
#define HOUR   (60 * MINUTE)
#define DAY    (24 * HOUR)

enum { HEARTBEATS_MS = 12000 };

static const struct {
    const char *kind, *options;
    int (*delete)(evbus *bus, const char *name, int timeout_ms);
} holders[] = {{"durable", "durable=totals", evbus_durable_delete},
               {"leader", "leader=totals", evbus_leader_delete}};

static void advance(int64_t ms)
{
    must(evbus_memory_advance(ms) == 0);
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

static void publish_with(const char *key, const char *value, int count)
{
    evbus *bus = open_bus(key, value);
    while (count--)
        bus_publish(bus, "order", "0");
    must_close(bus);
}

/* A service also trims the history when it connects. */
static void publish(int count)
{
    publish_with(NULL, NULL, count);
}

static void expect_run_with(const char *role, const char *pattern, const char *options, int events,
                            int gaps)
{
    atomic_int handled = 0, reported = 0;
    evbus *bus = open_bus("bus.role", role);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &reported);
    must_subscribe(bus, pattern, options, handle_count, &handled);
    advance(HEARTBEATS_MS);
    must_close(bus);
    ck_assert_msg(handled == events && reported == gaps, "%s: %d events and %d gaps", options,
                  handled, reported);
}

static void expect_run(const char *options, int events, int gaps)
{
    expect_run_with("service", "order", options, events, gaps);
}

static void expect_stored(int events)
{
    expect_run_with("observer", "order", "from=300d", events, 0);
}

START_TEST(unread_events_stay_for_days_and_read_ones_go)
{
    expect_run(holders[_i].options, 0, 0);
    publish(5);
    expect_run(holders[_i].options, 5, 0);
    advance(MINUTE);
    for (int day = 1; day <= 3; day++) {
        publish(2);
        advance(2 * DAY);
    }
    publish(0);
    expect_stored(6);
    expect_run(holders[_i].options, 6, 0);
    expect_stored(0);
}
END_TEST

START_TEST(unused_checkpoint_lapses_with_a_gap)
{
    expect_run(holders[_i].options, 0, 0);
    for (int i = 0; i < 2; i++) {
        advance(11 * DAY / 2);
        publish(3 * i);
    }
    advance(3 * DAY - HOUR);
    publish(0);
    expect_stored(3);
    advance(2 * HOUR);
    publish(0);
    expect_stored(0);
    expect_run(holders[_i].options, 0, 1);
}
END_TEST

static int fail_event(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    return -1;
}

START_TEST(checkpoint_in_use_spares_seven_days_at_most)
{
    expect_run("durable=totals", 0, 0);
    for (int i = 0; i < 2; i++) {
        publish(3);
        advance(4 * DAY);
        evbus *bus = open_bus(NULL, NULL);
        must_subscribe(bus, "order", "durable=totals retries=forever", fail_event, NULL);
        advance(HEARTBEATS_MS);
        bus_end(bus);
    }
    expect_stored(3);
}
END_TEST

/* No heartbeat follows the first checkpoint, nor a publisher's first event. */
START_TEST(keys_outlive_short_processes)
{
    atomic_int handled = 0;
    evbus *bus = open_bus("bus.role", _i < 2 ? "service" : "guest");
    must_subscribe(bus, "order", holders[_i % 2].options, handle_count, &handled);
    must_close(bus);
    publish_with("bus.role", "guest", 2);
    advance(3 * DAY);
    publish(1);
    advance(3 * DAY);
    expect_run(holders[_i % 2].options, 3, 0);
}
END_TEST

START_TEST(deleted_checkpoint_holds_nothing)
{
    expect_run(holders[_i].options, 0, 0);
    expect_run_with("service", "order", _i ? "leader=totals2" : "durable=totals2", 0, 0);
    publish(3);
    advance(2 * HOUR);
    for (int left = 1; left >= 0; left--) {
        evbus *tool = open_bus("bus.role", "guest");
        must(holders[_i].delete(tool, left ? "totals" : "totals2", SOON) == 1);
        must_close(tool);
        publish(0);
        expect_stored(left ? 3 : 0);
    }
}
END_TEST

START_TEST(dropped_pattern_of_a_running_leader_lapses)
{
    expect_run("leader=totals", 0, 0);
    for (int i = 1; i <= 4; i++) {
        publish(3);
        advance(4 * DAY);
        expect_run_with("service", "task", "leader=totals", 0, 0);
        expect_stored(i < 4 ? 3 : 0);
    }
}
END_TEST

static void move(const char *kind, const char *to)
{
    char position[64];
    evbus *tool = open_bus("bus.role", "guest");
    char *list = evbus_durables_json(tool, SOON);
    const char *field = list ? strstr(list, "\"position\":\"") : NULL;
    ck_assert(field && sscanf(field, "\"position\":\"%63[^\"]", position) == 1);
    must(evbus_durable_move(tool, kind, "totals", "order", position, to, SOON) == 1);
    evbus_string_free(list);
    must_close(tool);
}

/* Long enough for a service to import the moved checkpoint, and to trim by it. */
static void run_service(void)
{
    evbus *bus = open_bus(NULL, NULL);
    advance(HEARTBEATS_MS);
    must_close(bus);
}

START_TEST(hold_follows_a_moved_checkpoint)
{
    expect_run(holders[_i].options, 0, 0);
    publish(3);
    advance(20 * MINUTE);
    publish(2);
    expect_run(holders[_i].options, 5, 0);
    move(holders[_i].kind, "10m");
    advance(2 * HOUR);
    run_service();
    expect_stored(2);
    move(holders[_i].kind, "now");
    run_service();
    expect_stored(0);
}
END_TEST

START_TEST(explicit_age_limit_spares_nothing)
{
    expect_run("durable=totals", 0, 0);
    publish_with("history.ttl", _i ? "90m" : "1h", 3);
    advance(2 * HOUR);
    publish_with(_i ? NULL : "history.ttl", "1h", 0); /* the second run adopts the limit */
    expect_run("durable=totals", 0, 1);
}
END_TEST

START_TEST(spared_events_whose_claims_have_expired_are_not_rerun)
{
    const char *role = _i ? "guest" : "service";
    expect_run("durable=totals", 0, 0);
    publish(3);
    expect_run_with(role, "order", "claim=mailer from=2d", 3, 0);
    advance(2 * HOUR);
    expect_run_with(role, "order", "claim=mailer from=2d", 0, 0);
    expect_stored(3);
}
END_TEST

static void drop_an_event(const char *type)
{
    evbus *bus = open_bus("outbox.age", "1s");
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_AWAY), 0);
    advance(1000);
    bus_publish(bus, type, "0");
    advance(HEARTBEATS_MS);
    ck_assert_int_eq(evbus_memory_set(URL, EVBUS_TEST_SERVES), 0);
    advance(MINUTE);
    bus_end(bus);
}

START_TEST(record_of_drops_waits_for_the_checkpoint)
{
    expect_run("durable=totals", 0, 0);
    drop_an_event("order");
    advance(2 * DAY);
    drop_an_event("other");
    expect_run("durable=totals", 0, 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("unread events in simulated time");
    suite_use_fixture(NULL, reset);
    suite_add_loop(suite, NULL, unread_events_stay_for_days_and_read_ones_go, 60, 2);
    suite_add_loop(suite, NULL, unused_checkpoint_lapses_with_a_gap, 60, 2);
    suite_add(suite, NULL, checkpoint_in_use_spares_seven_days_at_most, 60);
    suite_add_loop(suite, NULL, keys_outlive_short_processes, 60, 4);
    suite_add_loop(suite, NULL, deleted_checkpoint_holds_nothing, 60, 2);
    suite_add(suite, NULL, dropped_pattern_of_a_running_leader_lapses, 60);
    suite_add_loop(suite, NULL, hold_follows_a_moved_checkpoint, 60, 2);
    suite_add_loop(suite, NULL, explicit_age_limit_spares_nothing, 60, 2);
    suite_add_loop(suite, NULL, spared_events_whose_claims_have_expired_are_not_rerun, 60, 2);
    suite_add(suite, NULL, record_of_drops_waits_for_the_checkpoint, 60);
    return suite_run(suite, argc, argv);
}
