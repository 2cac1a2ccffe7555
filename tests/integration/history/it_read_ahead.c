/* it_read_ahead.c - a distant reader requests more than fits into its queue, and keeps the rest. */
#include "base/minmax.h"
#include "features/replay/replay_state.h"
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EVENTS = 12000, PAUSE_AT = 4000, PADDING = 500, QUEUE_SIZE = 300, TRIP_US = 5000 };
enum { LARGE_EVENTS = 2500, LARGE_PADDING = 8000 };
enum { PER_TRIP = 1200 }; /* twice as many rows fit into 4 MiB, but not into 1 MiB */

static struct server *server;
static struct middle *middle;
static struct middle_act link_act;
static evbus *bus, *publisher;
static evbus_queue *queue;
static evbus_sub *subscription;
static int padding = PADDING, events = EVENTS;
static int published, taken, newest, jumps;
static atomic_int gaps, looks, kept, in_flight, is_hurried;

static void publish(int count)
{
    char data[LARGE_PADDING + 32];
    for (int i = 1; i <= count; i++) {
        snprintf(data, sizeof data, "[%d,\"%*s\"]", ++published, padding, "");
        bus_publish(publisher, "row", data);
        if (i % 500 == 0 || i == count)
            must(evbus_flush(publisher, suite_patience(SOON)) == 0);
    }
}

/* Runs on the loop. `is_hurried` makes the pace and the budget independent of the machine's load. */
static int on_look(evbus_sub *, evbus_event *, void *)
{
    struct evb_reader *reader = &evb_replay_of(subscription)->reader;
    if (is_hurried) {
        reader->pace.least = (int64_t)PER_TRIP * EVB_PREFETCH_TRIPS;
        reader->budget = EVB_PACING_AHEAD_BYTES;
    }
    kept = (int)reader->kept.rows;
    in_flight = (int)reader->pipeline.entries;
    looks++;
    return 0;
}

static void look(void)
{
    int before = looks;
    evbus_event *event = evbus_event_new("look");
    must(evbus_publish_event(bus, event, EVBUS_LOCAL_ONLY) >= 0);
    evbus_event_unref(event);
    expect_count(&looks, before + 1, SOON);
}

static void begin(int trip_us, const char *queue_options)
{
    char url[40];
    server = server_start(nullptr);
    publisher = server_bus(server, "failover.window", "0", nullptr);
    expect_connected(publisher, SOON);
    publish(events);

    middle = middle_start();
    link_act = (struct middle_act){.path = server->socket, .forget = true, .pause_us = trip_us};
    middle_become(middle, &link_act, nullptr);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    bus = bus_with("redis.url", url, "lease.ttl", "10m", nullptr);
    bus_subscribe(bus, "evbus.gap", nullptr, handle_count, &gaps);
    bus_subscribe(bus, "look", "scope=local", on_look, nullptr);
    must((queue = evbus_queue_open(bus, queue_options)));
    must((subscription = evbus_queue_subscribe(queue, "row", "durable=d from=all", 0)));
}

static void end(void)
{
    evbus_queue_free(queue);
    must_close(bus);
    bus_end(publisher);
    middle_free(middle);
    server_free(server);
}

static void take_until(int number)
{
    while (newest < number) {
        evbus_event *event = must_take(queue);
        int next = atoi(evbus_event_data(event, nullptr) + 1);
        ck_assert_int_gt(next, newest);
        jumps += next > newest + 1;
        newest = next;
        taken++;
        evbus_event_unref(event);
    }
}

static bool has_all_arrived(void *)
{
    look();
    return in_flight == 0;
}

/* The consumer stops with more rows kept than its queue holds. */
static void read_until_paused(void)
{
    is_hurried = 1;
    while (newest < PAUSE_AT || kept <= QUEUE_SIZE) {
        ck_assert_int_lt(newest, EVENTS / 4 * 3);
        take_until(newest + QUEUE_SIZE / 3);
        ck_assert(until(has_all_arrived, nullptr, SOON));
    }
}

static long long sent_bytes(void)
{
    static const char name[] = "total_net_output_bytes:";
    char *info = server_text(server, "INFO stats");
    long long bytes = atoll(strstr(info, name) + strlen(name));
    free(info);
    return bytes;
}

/* Returns the most entries that were requested and not yet in the queue. */
static int read_all(void)
{
    int widest = 0;
    while (newest < events) {
        take_until(newest + QUEUE_SIZE / 3);
        look();
        widest = kept + in_flight > widest ? kept + in_flight : widest;
    }
    ck_assert_int_le(evbus_queue_stat(queue, "peak"), QUEUE_SIZE);
    ck_assert_int_eq(jumps + gaps, 0);
    return widest;
}

START_TEST(a_fast_consumer_has_more_in_flight_than_its_queue_holds)
{
    if (server_skip_in_cluster("the slow link leads to one server"))
        return;
    begin(50 * TRIP_US, "size=300"); /* on such a link, 600 events a second count as fast */
    while (kept + in_flight <= 2 * QUEUE_SIZE) {
        ck_assert_int_lt(newest, EVENTS);
        take_until(newest + QUEUE_SIZE / 3);
        look();
    }
    events = evb_min(newest + 4 * QUEUE_SIZE, EVENTS);
    read_all();
    end();
}
END_TEST

START_TEST(large_events_keep_the_usual_limit)
{
    if (server_skip_in_cluster("the slow link leads to one server"))
        return;
    events = LARGE_EVENTS;
    padding = LARGE_PADDING;
    is_hurried = 1;
    begin(TRIP_US, "size=300");
    ck_assert_int_le(read_all(), EVB_PACING_MAX_BYTES / LARGE_PADDING);
    end();
}
END_TEST

/* The margin is for a refill of the queue after the last look, and for the end of the history. */
START_TEST(a_consumer_that_pauses_gets_each_event_over_the_link_once)
{
    if (server_skip_in_cluster("the slow link leads to one server"))
        return;
    begin(TRIP_US, "size=300");
    read_until_paused();
    long long unsent = EVENTS - newest - evbus_queue_stat(queue, "queued") - kept;
    long long bytes = sent_bytes(), entry_bytes = bytes / (EVENTS - unsent);
    take_until(EVENTS);
    ck_assert_int_lt(sent_bytes() - bytes, (unsent + 3LL * QUEUE_SIZE) * entry_bytes);
    ck_assert_int_eq(jumps + gaps, 0);
    end();
}
END_TEST

START_TEST(kept_rows_stay_within_the_bytes_of_the_queue)
{
    enum { QUEUE_BYTES = 1 << 20 };
    if (server_skip_in_cluster("the slow link leads to one server"))
        return;
    begin(TRIP_US, "size=300 bytes=1MiB");
    read_until_paused();
    ck_assert_int_le(kept, QUEUE_BYTES / PADDING);
    take_until(EVENTS);
    ck_assert_int_eq(jumps + gaps, 0);
    end();
}
END_TEST

enum change { LIVE_EVENTS, RECONNECT, TRIMMED, FLUSHED, CHANGES };

START_TEST(a_change_while_rows_are_kept_loses_nothing_silently)
{
    if (server_skip_in_cluster("the slow link leads to one server"))
        return;
    begin(TRIP_US, "size=300");
    read_until_paused();
    if (_i == RECONNECT)
        middle_cut(middle);
    if (_i == FLUSHED)
        server_command(server, "DEL evbus:history:{0} evbus:history:{0}:state");
    publish(2000);
    if (_i == TRIMMED)
        ck_assert_int_gt(server_command(server, "XTRIM evbus:history:{0} MAXLEN 1000"), 0);
    take_until(published);

    bool loses = _i == TRIMMED || _i == FLUSHED;
    expect_count(&gaps, loses, SOON);
    ck_assert_int_eq(gaps > 0, loses);
    ck_assert_int_le(jumps, loses);
    ck_assert_int_eq(taken < published, jumps);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("read_ahead");
    TCase *tests = tcase_create("read_ahead");
    suite_set_timeout(tests, 120);
    tcase_add_test(tests, a_fast_consumer_has_more_in_flight_than_its_queue_holds);
    tcase_add_test(tests, large_events_keep_the_usual_limit);
    tcase_add_test(tests, a_consumer_that_pauses_gets_each_event_over_the_link_once);
    tcase_add_test(tests, kept_rows_stay_within_the_bytes_of_the_queue);
    tcase_add_loop_test(tests, a_change_while_rows_are_kept_loses_nothing_silently, 0, CHANGES);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
