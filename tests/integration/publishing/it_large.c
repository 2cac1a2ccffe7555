/* it_large.c - an event that one bus may publish is above the limit of others: they are told, once,
 * and get all that follows. */
#include "harness/bus.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MIB = 1 << 20 };

static struct server *server;
static evbus *from, *to;
static struct recorder seen;
static atomic_int gaps, others;

static void count_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event, (void)outcome, (void)error, (void)receivers;
    atomic_fetch_add((atomic_int *)user, 1);
}

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *text = evbus_event_data(event, NULL);
    (void)sub;
    (void)user;
    bool large = strstr(text, "\"cause\":\"too-large\"") && strstr(text, "event.max.bytes");
    atomic_fetch_add(large ? &gaps : &others, 1);
    return 0;
}

static void begin(const char *options)
{
    server = server_start("client-output-buffer-limit pubsub 0 0 0");
    static const char patient[] = "60s"; /* so much takes a busy machine its time */
    from = server_bus(server, "event.max.bytes", "32MiB", "outbox.bytes", "256MiB",
                      "redis.ping.timeout", patient, NULL);
    to = server_bus(server, "bus.name", "to", "reconnect.max.retries", "0", "redis.ping.timeout",
                    patient, NULL);
    expect_connected(from, SOON);
    expect_connected(to, SOON);
    recorder_init(&seen);
    bus_subscribe(to, "evbus.gap", NULL, on_gap, NULL);
    if (options) {
        must_subscribe(to, "t.*", options, recorder_handle, &seen);
    }
}

/* It is away until it is told to come back. */
static void cut(int round)
{
    char *list = server_text(server, "CLIENT LIST"), *state = NULL;
    for (char *line = strtok_r(list, "\n", &state); line; line = strtok_r(NULL, "\n", &state))
        if (strstr(line, " name=to "))
            server_command(server, "CLIENT KILL ID %ld", strtol(line + 3, NULL, 10));
    free(list);
    expect_stat(to, "disconnects", round, SOON);
    expect_mode(to, EVBUS_MODE_DEGRADED, SOON);
}

static void end(void)
{
    bus_end(from);
    bus_end(to);
    server_free(server);
    recorder_fini(&seen);
}

static void publish_large(size_t size)
{
    char *json = malloc(size + 3);
    memset(json, 'x', size + 2);
    json[0] = json[size + 1] = '"';
    json[size + 2] = '\0';
    ck_assert_int_gt(evbus_publish(from, "t.a", json), 0);
    free(json);
}

static void publish_small(int first, int last)
{
    for (int n = first; n <= last; n++)
        ck_assert_int_gt(publish_numbered(from, "t.a", 0, n), 0);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static void expect_seen(int last)
{
    struct wait wait = wait_for(SOON);
    while (recorder_lost(&seen, 0, last) > 0 && wait_more(&wait))
        ;
    ck_assert_msg(recorder_lost(&seen, 0, last) == 0, "%ld of %d are lost",
                  recorder_lost(&seen, 0, last), last);
    ck_assert_int_eq(seen.doubled, 0);
}

static void expect_gaps(int count)
{
    expect_count(&gaps, count, SOON);
    ck_assert_int_eq(atomic_load(&gaps), count);
    ck_assert_int_eq(atomic_load(&others), 0);
}

static const size_t sizes[] = {17 * MIB,
                               2 * MIB}; /* above what is read at all; above the setting */
static const char *const ways[] = {"", "from=all", "durable=d", "size=5"};

START_TEST(live)
{
    begin(ways[_i / 2]);
    publish_small(1, 5);
    publish_large(sizes[_i % 2]);
    publish_small(6, 10);
    expect_seen(10);
    expect_gaps(1);
    ck_assert_int_eq(evbus_stat(to, "disconnects"), 0);
    end();
}
END_TEST

/* Those that are not read at all cost a second each: once in the short form. */
static int times(size_t size, int count)
{
    return size > 16 * MIB ? suite_scaled(count) : count;
}

/* By two names of Redis's, each of which brings a copy: it is one event. */
START_TEST(by_two_names)
{
    static atomic_int ignored;
    begin("");
    evbus_sub *sub = bus_subscribe(to, "t.a", NULL, handle_count, &ignored);
    evbus_sub *glob = bus_subscribe(to, "glob:t?a", NULL, handle_count, &ignored);
    must_confirm(sub);
    must_confirm(glob);
    int count = times(sizes[_i], 2);
    for (int n = 0; n < count; n++)
        publish_large(sizes[_i]);
    publish_small(1, 5);
    expect_seen(5);
    expect_gaps(count);
    end();
}
END_TEST

static const char *const reads[] = {"", "from=all", "durable=d"};

START_TEST(from_the_history)
{
    begin(reads[_i / 2]);
    publish_small(1, 5);
    expect_seen(5);
    int rounds = times(sizes[_i % 2], 3);
    for (int round = 1; round <= rounds; round++) {
        cut(round);
        publish_large(sizes[_i % 2]);
        publish_small(round * 5 + 1, round * 5 + 5);
        ck_assert_int_eq(evbus_reconnect(to), 0);
        expect_seen(round * 5 + 5);
        expect_gaps(round);
    }
    ck_assert_int_eq(evbus_stat(to, "disconnects"), rounds);
    end();
}
END_TEST

/* It begins after all that. */
START_TEST(begins_before_it)
{
    begin(NULL);
    publish_small(1, 5);
    publish_large(sizes[_i]);
    publish_small(6, 10);
    bus_subscribe(to, "t.*", "from=all", recorder_handle, &seen);
    expect_seen(10);
    expect_gaps(1);
    ck_assert_int_eq(evbus_stat(to, "disconnects"), 0);
    end();
}
END_TEST

/* Heartbeats stand behind a large event, which takes longer than their answers may. */
START_TEST(over_a_slow_link)
{
    atomic_int came = 0;
    server = server_start(NULL);
    struct middle *middle = middle_start();
    struct middle_act slow = {.path = server->socket, .pause_us = 2000, .forget = true};
    char port[16], *data = malloc(24 * MIB);
    middle_become(middle, &slow, NULL);
    snprintf(port, sizeof port, "%d", middle_port(middle));
    from = bus_with("redis.host", "127.0.0.1", "redis.port", port, "event.max.bytes", "32MiB",
                    "redis.ping.interval", "100ms", "redis.ping.timeout", "500ms", NULL);
    expect_connected(from, SOON);
    memset(data, 'x', 24 * MIB);
    data[0] = data[24 * MIB - 1] = '"';
    evbus_event *event = evbus_event_new("t.large");
    ck_assert_int_eq(evbus_event_set_json(event, data, 24 * MIB), 0);
    ck_assert_int_gt(evbus_publish_report(from, event, 0, count_report, &came), 0);
    expect_count(&came, 1, SOON);
    ck_assert_int_eq(evbus_stat(from, "acked"), 1);
    ck_assert_int_eq(evbus_stat(from, "disconnects"), 0);
    evbus_event_unref(event);
    free(data);
    bus_end(from);
    middle_free(middle);
    server_free(server);
}
END_TEST

/* On the loop, so that no heartbeat can time out while the event is being encoded. */
static int publish_and_stop_server(evbus_sub *sub, evbus_event *event, void *data)
{
    (void)sub, (void)event;
    ck_assert_int_gt(bus_publish(from, "t.large", data), 0);
    server_stop(server);
    return 0;
}

/* Redis needs longer for it than for a heartbeat. */
START_TEST(on_a_slow_server)
{
    enum { SIZE = 8 * MIB };
    static char data[SIZE + 1];
    memset(data, 'x', SIZE);
    data[0] = data[SIZE - 1] = '"';
    server = server_start(NULL);
    from = server_bus(server, "event.max.bytes", "32MiB", "redis.ping.interval", "100ms",
                      "redis.ping.timeout", "1s", NULL);
    bus_subscribe(from, "t.begin", "deliver=loop", publish_and_stop_server, data);
    expect_connected(from, SOON);
    evbus_event *begin = evbus_event_new("t.begin");
    ck_assert_int_gt(evbus_publish_event(from, begin, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(begin);
    expect_stat(from, "handled", 1, SOON);
    nap_us(3000000); /* the fault itself */
    ck_assert_int_eq(evbus_stat(from, "acked"), 0);
    server_continue(server);
    expect_stat(from, "acked", 1, SOON);
    ck_assert_int_eq(evbus_stat(from, "disconnects"), 0);
    bus_end(from);
    server_free(server);
}
END_TEST

static bool has_read_5_mib(void *unused)
{
    (void)unused;
    char *info = server_text(server, "INFO stats");
    const char *field = info ? strstr(info, "total_net_input_bytes:") : NULL;
    bool has = field && atoll(strchr(field, ':') + 1) >= 5LL * MIB;
    free(info);
    return has;
}

/* The upload alone takes longer than the time that Redis is given for the event. */
START_TEST(on_a_slow_server_behind_a_slow_link)
{
    enum { SIZE = 6 * MIB };
    static char data[SIZE + 1];
    char port[16];
    server = server_start(NULL);
    struct middle *middle = middle_start();
    struct middle_act slow = {.path = server->socket, .pause_us = 24000, .forget = true};
    middle_become(middle, &slow, NULL);
    snprintf(port, sizeof port, "%d", middle_port(middle));
    from = bus_with("redis.host", "127.0.0.1", "redis.port", port, "event.max.bytes", "32MiB",
                    "redis.ping.timeout", "1s", NULL);
    expect_connected(from, SOON);
    memset(data, 'x', SIZE);
    data[0] = data[SIZE - 1] = '"';
    ck_assert_int_gt(bus_publish(from, "t.large", data), 0);
    ck_assert(until(has_read_5_mib, NULL, SOON));
    server_stop(server);
    nap_us(2500000); /* the fault itself */
    server_continue(server);
    expect_stat(from, "acked", 1, SOON);
    ck_assert_int_eq(evbus_stat(from, "disconnects"), 0);
    bus_end(from);
    middle_free(middle);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("large");
    suite_add_loop(suite, NULL, live, 100, 8);
    suite_add_loop(suite, NULL, by_two_names, 100, 2);
    suite_add_loop(suite, NULL, from_the_history, 100, 6);
    suite_add_loop(suite, NULL, begins_before_it, 100, 2);
    suite_add(suite, "over_a_slow_link", over_a_slow_link, 90);
    suite_add(suite, "on_a_slow_server", on_a_slow_server, 90);
    suite_add(suite, "both_slow", on_a_slow_server_behind_a_slow_link, 90);
    return suite_run(suite, argc, argv);
}
