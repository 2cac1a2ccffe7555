/* limit_subscriber.c - the limits of the history and of a handler's backlog. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/scenario.h"
#include <evbus_test.h>
#include <string.h>

enum { HISTORY_TTL = HOUR, HISTORY_EVENTS = 1000000 };
enum { HISTORY_SMALL_EVENTS = 480000, HISTORY_LARGE_EVENTS = 12000 };
enum { SPARED_TTL = 7 * DAY, SPARED_LARGE_EVENTS = 4 * HISTORY_LARGE_EVENTS };
enum { QUEUE_EVENTS = 100000, QUEUE_BYTES = 64 * MIB };
enum { FAST_HANDLER_US = 300 };

static struct server *server;
static struct link downlink; /* the subscriber's; the publisher connects directly */
static evbus *subscriber;
static struct source source = {.type = "price.changed", .bytes = SMALL};
static struct tally tally = {.handler_us = HANDLER_US};

static void connect_buses(const char *url, const char *publisher_settings)
{
    link_start(&downlink);
    subscriber = open_bus(downlink.url, NULL);
    must_subscribe(subscriber, "price.*", "deliver=loop", tally_handle, &tally);
    source.bus = open_bus(url, publisher_settings);
    expect_connected(source.bus, SOON);
}

static void start(const char *publisher_settings)
{
    server = server_start(NULL);
    downlink.act.path = server->socket;
    connect_buses(server->url, publisher_settings);
}

static void end(void)
{
    bus_end(source.bus);
    bus_end(subscriber);
    middle_free(downlink.middle);
    if (server)
        server_free(server);
}

static void miss_events(int count)
{
    link_cut(&downlink);
    source_publish_flushed(&source, count);
    link_restore(&downlink);
}

/* In simulated time. */
START_TEST(misses_an_hour)
{
    enum { MINUTES = NEAR(HISTORY_TTL) / MINUTE, EVENTS_A_MINUTE = 200 };
    evbus_test *redis = evbus_test_start();
    ck_assert_ptr_nonnull(redis);
    downlink.act.path = evbus_test_url(redis) + strlen("unix://");
    connect_buses(evbus_test_url(redis), NULL);

    link_cut(&downlink);
    for (int minute = 0; minute < MINUTES; minute++) {
        source_publish_flushed(&source, EVENTS_A_MINUTE);
        must(evbus_test_advance(redis, MINUTE) == 0);
    }
    link_restore(&downlink);
    tally_expect(&tally, source.count);
    end();
    evbus_test_stop(redis);
}
END_TEST

/* While it catches up, new events arrive at half of its speed, until the history is trimmed. */
START_TEST(misses_a_full_history)
{
    enum { MORE = HISTORY_SMALL_EVENTS / 8 };
    start(NULL);
    miss_events(NEAR(HISTORY_SMALL_EVENTS));
    source_publish_during(&source, MORE, MORE * 2 * HANDLER_US / 1000);
    tally_expect(&tally, source.count);
    end();
}
END_TEST

START_TEST(misses_a_history_of_large_events)
{
    source.bytes = LARGE;
    start(NULL);
    miss_events(NEAR(HISTORY_LARGE_EVENTS));
    tally_expect(&tally, source.count);
    end();
}
END_TEST

/* So many events fit only if they are coalesced. At a millisecond each, they take 15 minutes. */
START_TEST(misses_a_million_events)
{
    tally.handler_us = FAST_HANDLER_US;
    start("publish.coalesce=yes");
    miss_events(NEAR(HISTORY_EVENTS));
    tally_expect(&tally, source.count);
    end();
}
END_TEST

static void start_durable(const char *url)
{
    subscriber = open_bus(url, NULL);
    must_subscribe(subscriber, "price.*", "durable=prices", tally_handle, &tally);
}

static void stop_durable_and_open_source(const char *url)
{
    start_durable(url);
    must_close(subscriber);
    source.bus = open_bus(url, NULL);
    expect_connected(source.bus, SOON);
}

static void expect_durable_to_catch_up(const char *url)
{
    start_durable(url);
    tally_expect(&tally, source.count);
    bus_end(source.bus);
    bus_end(subscriber);
}

/* In simulated time. */
START_TEST(durable_is_stopped_for_a_week)
{
    evbus_test *redis = evbus_test_start();
    ck_assert_ptr_nonnull(redis);
    stop_durable_and_open_source(evbus_test_url(redis));
    for (int hour = 0; hour < NEAR(SPARED_TTL) / HOUR; hour++) {
        source_publish_flushed(&source, 50);
        must(evbus_test_advance(redis, HOUR) == 0);
    }
    expect_durable_to_catch_up(evbus_test_url(redis));
    evbus_test_stop(redis);
}
END_TEST

START_TEST(durable_misses_four_histories)
{
    source.bytes = LARGE;
    server = server_start(NULL);
    stop_durable_and_open_source(server->url);
    source_publish_flushed(&source, NEAR(SPARED_LARGE_EVENTS));
    expect_durable_to_catch_up(server->url);
    server_free(server);
}
END_TEST

/* Redis closes the connection at its output limit, and the recovery needs over a minute. The
 * subscriber connects directly: behind a link, this burst does not reach recovery.max.time. */
static void receive_burst(bool holds_loop)
{
    atomic_int is_held = 0;
    tally.handler_us = FAST_HANDLER_US;
    server = server_start(NULL);
    subscriber = open_bus(server->url, NULL);
    source.bus = open_bus(server->url, NULL);
    must_subscribe(subscriber, "price.*", "deliver=loop", tally_handle, &tally);
    if (holds_loop)
        bus_hold_loop(subscriber, &is_held);
    source_publish_flushed(&source, 400000);
    is_held = 0;

    tally_expect(&tally, source.count);
    bus_end(source.bus);
    bus_end(subscriber);
    server_free(server);
}

START_TEST(burst_outruns_the_handler)
{
    receive_burst(false);
}
END_TEST

/* The handler is that far behind even if a busy machine slows the publisher down. */
START_TEST(burst_precedes_the_handler)
{
    receive_burst(true);
}
END_TEST

START_TEST(burst_outruns_a_slow_link)
{
    downlink.act.pause_to_bus_us = 25000; /* 5 Mbit/s */
    start(NULL);
    source_publish_flushed(&source, 200000);
    tally_expect(&tally, source.count);
    ck_assert_int_gt(evbus_stat(subscriber, "disconnects"), 0);
    end();
}
END_TEST

/* The events are local, so no history replaces what the backlog drops. */
static void fill_backlog(int count)
{
    atomic_int is_held = 0;
    source.bus = open_bus("", NULL);
    bus_subscribe(source.bus, "price.*", "deliver=loop", tally_handle, &tally);
    bus_hold_loop(source.bus, &is_held);
    source_publish(&source, count);
    is_held = 0;
    tally_expect(&tally, count);
    bus_end(source.bus);
}

START_TEST(handler_is_slow)
{
    fill_backlog(NEAR(QUEUE_EVENTS));
}
END_TEST

START_TEST(handler_is_slow_with_large_events)
{
    source.bytes = LARGE;
    fill_backlog(NEAR(QUEUE_BYTES) / LARGE);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("limits of a subscriber");
    suite_add(suite, NULL, misses_an_hour, CASE_SECONDS);
    suite_add(suite, NULL, misses_a_full_history, CASE_SECONDS);
    suite_add(suite, NULL, misses_a_history_of_large_events, CASE_SECONDS);
    suite_add(suite, NULL, misses_a_million_events, CASE_SECONDS);
    suite_add(suite, NULL, durable_is_stopped_for_a_week, CASE_SECONDS);
    suite_add(suite, NULL, durable_misses_four_histories, CASE_SECONDS);
    suite_add(suite, NULL, burst_outruns_the_handler, CASE_SECONDS);
    suite_add(suite, NULL, burst_precedes_the_handler, CASE_SECONDS);
    suite_add(suite, NULL, burst_outruns_a_slow_link, CASE_SECONDS);
    suite_add(suite, NULL, handler_is_slow, CASE_SECONDS);
    suite_add(suite, NULL, handler_is_slow_with_large_events, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
