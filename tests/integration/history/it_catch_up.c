/* it_catch_up.c - reading the history with several pages in flight, and within a budget of
 * bytes. */
#include "features/replay/replay_state.h"
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>

enum { EVENTS = 4000, HALF = EVENTS / 2, WINDOW = 400 };

enum scenario {
    PLAIN,
    COALESCED,
    OTHER_TYPES,
    COALESCED_OTHER_TYPES,
    SPACED,
    LIVE_EVENTS,
    RECONNECT,
    SCRIPT_FLUSH,
    LARGER_EVENTS, /* these two make the pipeline miss */
    HUGE_EVENT,
    SCENARIOS
};

static struct server *server;
static evbus *bus, *publisher;
static enum scenario scenario;
static const char *lease_ttl = "10m"; /* a page that takes a third of it shrinks the next ones */
static atomic_int handled, gaps, deepest, misses, resumed, pages, shrunk;

static void publish(int from, int to)
{
    static char data[300100];
    for (int n = from; n < to; n++) {
        int padding = scenario == LARGER_EVENTS && n > HALF && n < HALF + 200 ? 6000
                      : scenario == HUGE_EVENT && n == HALF / 2               ? 300000
                                                                              : 0;
        snprintf(data, sizeof data, "[%d,\"%*s\"]", n, padding, "");
        bus_publish(publisher, "row", data);
        if ((scenario == OTHER_TYPES || scenario == COALESCED_OTHER_TYPES) && n % 31 == 0)
            for (int i = 0; i < 9; i++)
                bus_publish(publisher, "other", NULL);
    }
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
}

static void begin(evbus_event_fn handler)
{
    bool coalesces = scenario == COALESCED || scenario == COALESCED_OTHER_TYPES;
    server = server_start(NULL);
    publisher = server_bus(server, coalesces ? "publish.coalesce" : NULL, "yes", NULL);
    bus = server_bus(server, "lease.ttl", lease_ttl, NULL);
    expect_connected(publisher, SOON);
    publish(0, EVENTS);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    bus_subscribe(bus, "row", "durable=d from=all deliver=inline", handler, NULL);
}

static void end(void)
{
    ck_assert_int_eq(gaps, 0);
    bus_end(bus);
    bus_end(publisher);
    server_free(server);
}

/* Runs on the loop, and fixes the window and the budget as for a distant server. It rules out
 * ranges (it_ranges.c), which are pipelined more deeply, and whose sizes vary from run to run. */
static int handle_in_order(evbus_sub *sub, evbus_event *event, void *user)
{
    struct evb_reader *reader = &evb_replay_of(sub)->reader;
    (void)user;
    ck_assert_int_eq(atoi(evbus_event_data(event, NULL) + 1), handled);
    reader->page.least = reader->page.most = WINDOW;
    reader->budget = 1 << 20;
    reader->range_bytes = INT32_MIN;
    reader->asks->round_trip_us = reader->pipeline.took_us = scenario == SPACED ? 20000 : 1;
    if (reader->pipeline.count > deepest)
        deepest = reader->pipeline.count;
    if (reader->pipeline.misses > misses)
        misses = reader->pipeline.misses;
    if (++handled == HALF)
        until_count(&resumed, 1, SOON);
    return 0;
}

START_TEST(pipelined_pages_deliver_each_event_once_in_order)
{
    scenario = (enum scenario)_i;
    int total = scenario == LIVE_EVENTS ? 2 * EVENTS : EVENTS;
    begin(handle_in_order);
    expect_count(&handled, HALF, SOON);
    if (scenario == RECONNECT)
        ck_assert_int_eq(evbus_reconnect(bus), 0);
    if (scenario == SCRIPT_FLUSH)
        ck_assert_int_eq(server_command(server, "SCRIPT FLUSH"), 0);
    resumed = 1;
    for (int n = EVENTS; n < total; n += 20)
        publish(n, n + 20);
    expect_count(&handled, total, SOON);
    publish(total, total + 1);
    expect_count(&handled, total + 1, SOON);
    if (scenario != SPACED) /* one more page is being delivered */
        ck_assert_int_eq(deepest, EVB_PIPELINE_DEPTH - 1);
    if (scenario <= OTHER_TYPES || scenario >= LARGER_EVENTS)
        ck_assert_int_eq(misses > 0, scenario >= LARGER_EVENTS);
    end();
}
END_TEST

static int count_pages(evbus_sub *sub, evbus_event *event, void *user)
{
    static int64_t sent_us;
    struct evb_reader *reader = &evb_replay_of(sub)->reader;
    (void)user;
    reader->budget = 4096;
    pages += reader->sent.at_us != sent_us;
    sent_us = reader->sent.at_us;
    return handle_count(sub, event, &handled);
}

/* An entry has more than 200 bytes. */
START_TEST(pages_stay_within_the_budget)
{
    begin(count_pages);
    expect_count(&handled, EVENTS, SOON);
    ck_assert_int_ge(pages, (EVENTS - EVB_READER_PAGE_LEAST) / (4096 / 200 + 1));
    end();
}
END_TEST

/* Each page after the first begins to arrive 400 ms late, and then at full speed. */
static int delay_pages(evbus_sub *sub, evbus_event *event, void *user)
{
    static int64_t sent_us, budget;
    struct evb_reader *reader = &evb_replay_of(sub)->reader;
    (void)user;
    if (reader->sent.at_us != sent_us && ++pages <= 5) {
        shrunk += reader->budget < budget;
        budget = reader->budget;
        ck_assert_int_eq(server_command(server, "CLIENT PAUSE 400"), 0);
    }
    sent_us = reader->sent.at_us;
    return handle_count(sub, event, &handled);
}

START_TEST(risen_latency_does_not_shrink_the_pages)
{
    lease_ttl = "10s";
    begin(delay_pages);
    expect_count(&handled, EVENTS, SOON);
    ck_assert_int_le(shrunk, 1); /* a busy machine can interrupt a transfer */
    end();
}
END_TEST

/* ---- the widest window ---- */

enum { SMALL = 6 * EVB_PREFETCH_MOST, GROWN_BYTES = 20 << 20, BACKLOG_BYTES = 4 << 20 };
/* What is in flight of one window while a page of it is being delivered. */
enum { ONE_WINDOW = EVB_PREFETCH_MOST - EVB_PREFETCH_MOST / EVB_PIPELINE_DEPTH };

static const struct wide_case {
    const char *options;
    int grown_size; /* of the events after the small ones; 0: there are none */
    bool slows;     /* in the second half */
    int in_flight_least, in_flight_most;
} wide_cases[] = {
    {"durable=d from=all deliver=inline", 0, false, ONE_WINDOW + 1, 2 * EVB_PREFETCH_MOST},
    {"durable=d from=all deliver=inline size=3000", 0, false, 1, 3000},
    {"durable=d from=all", 0, true, 0, 2 * EVB_PREFETCH_MOST},
    {"durable=d from=all", 250000, true, 0, 2 * EVB_PREFETCH_MOST},
    {"durable=d from=all", 1000000, false, 0, 2 * EVB_PREFETCH_MOST},
};
static atomic_int widest;

/* Runs on the loop, and sets the window and the budget to their maximum. A handler that blocks the
 * loop for 30 ms makes the rest of its page wait in the backlog. */
static int handle_at_full_width(evbus_sub *sub, evbus_event *event, void *user)
{
    const struct wide_case *wide = user;
    struct evb_reader *reader = &evb_replay_of(sub)->reader;
    ck_assert_int_eq(atoi(evbus_event_data(event, NULL) + 1), handled);
    reader->page.least = EVB_PREFETCH_MOST;
    reader->budget = EVB_PACING_MAX_BYTES;
    reader->may_read_ahead = false;
    reader->pipeline.took_us = 0;
    if (reader->pipeline.entries > widest)
        widest = (int)reader->pipeline.entries;
    pthread_mutex_lock(&sub->lock);
    struct evb_fill fill = evb_sub_fill(sub);
    pthread_mutex_unlock(&sub->lock);
    if (fill.events > EVB_PREFETCH_MOST || fill.bytes > BACKLOG_BYTES)
        ck_abort_msg("the backlog has %ld events, %ld bytes", (long)fill.events, (long)fill.bytes);
    if (wide->slows && handled > SMALL / 2 && handled % (handled < SMALL ? 500 : 10) == 0)
        nap_us(30000);
    handled++;
    return 0;
}

/* Redis would close the connection if more than 6 MiB of pages waited there. With the backlog and
 * the page that is being delivered, a reader therefore has less than 16 MiB. */
START_TEST(the_widest_window_keeps_the_limits)
{
    static char data[1000100];
    struct wide_case wide = wide_cases[_i];
    int total = SMALL + (wide.grown_size ? GROWN_BYTES / wide.grown_size : 0);
    server = server_start("client-output-buffer-limit normal 6mb 0 0");
    publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
    for (int n = 0; n < total; n++) {
        snprintf(data, sizeof data, "[%d,\"%*s\"]", n, n < SMALL ? 0 : wide.grown_size, "");
        bus_publish(publisher, "row", data);
    }
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    bus = server_bus(server, "lease.ttl", lease_ttl, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    bus_subscribe(bus, "row", wide.options, handle_at_full_width, &wide);
    expect_count(&handled, total, SOON);
    ck_assert_int_eq(evbus_stat(bus, "connects"), 1);
    ck_assert_int_ge(widest, wide.in_flight_least);
    ck_assert_int_le(widest, wide.in_flight_most);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("catch_up");
    TCase *tests = tcase_create("catch_up");
    suite_set_timeout(tests, 120);
    tcase_add_loop_test(tests, pipelined_pages_deliver_each_event_once_in_order, 0, SCENARIOS);
    tcase_add_test(tests, pages_stay_within_the_budget);
    tcase_add_loop_test(tests, the_widest_window_keeps_the_limits, 0, (int)EVB_COUNT(wide_cases));
    suite_add_tcase(suite, tests);
    suite_add_realtime(suite, "realtime", risen_latency_does_not_shrink_the_pages, 120);
    return suite_run(suite, argc, argv);
}
