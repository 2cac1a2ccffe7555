/* it_oversize.c - an event for which Redis closes the connection fails and blocks no later one.
 * Disconnections for other reasons fail no event. */
#include "bus/bus.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MIB = 1024 * 1024, SMALL_EVENTS = 10, FLUSH_MS = 100000 };

#define SETTINGS "event.max.bytes", "8MiB", "reconnect.backoff.max", "100ms", "log.stderr", "no"

static void publish_large(evbus *bus, const char *type, size_t bytes)
{
    char *json = malloc(bytes + 1);
    ck_assert_ptr_nonnull(json);
    memset(json, 'x', bytes);
    json[0] = json[bytes - 1] = '"';
    json[bytes] = '\0';
    bus_publish(bus, type, json);
    free(json);
}

static void publish_small(evbus *bus)
{
    for (int i = 0; i < SMALL_EVENTS; i++)
        bus_publish(bus, "order.paid", "1");
}

static void expect_failures(evbus *bus, int failed, int acked, const char *limit)
{
    ck_assert_int_eq(evbus_flush(bus, FLUSH_MS), EVBUS_EREMOTE);
    ck_assert_msg(strstr(evbus_last_error(), limit), "%s", evbus_last_error());
    ck_assert_int_eq(evbus_stat(bus, "failed_redis"), failed);
    ck_assert_int_eq(evbus_stat(bus, "acked"), acked);
}

/* Redis explains the first limit with an error, and closes silently at the second. */
static const struct {
    const char *limit, *history;
    bool has_tls;
} servers[] = {
    {"proto-max-bulk-len", "yes", false},      {"proto-max-bulk-len", "no", false},
    {"proto-max-bulk-len", "yes", true},       {"client-query-buffer-limit", "yes", false},
    {"client-query-buffer-limit", "no", true},
};

START_TEST(oversized_event_fails_alone)
{
    char line[64];
    snprintf(line, sizeof line, "%s 2mb", servers[_i].limit);
    struct server *server = server_plan_named(false, line);
    server_run(server);
    evbus *bus = bus_with("redis.url", servers[_i].has_tls ? server->named_url : server->url,
                          "history.enabled", servers[_i].history, SETTINGS, NULL);
    expect_connected(bus, SOON);

    publish_small(bus);
    publish_large(bus, "report.made", MIB + MIB / 2);
    publish_large(bus, "report.made", (size_t)3 * MIB);
    publish_large(bus, "report.made", MIB + MIB / 2);
    publish_small(bus);
    expect_failures(bus, 1, 2 * SMALL_EVENTS + 2, servers[_i].limit);
    if (strcmp(servers[_i].history, "yes") == 0)
        ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 2 * SMALL_EVENTS + 2);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(error_of_redis_fails_it_at_once)
{
    struct server *server = server_start("proto-max-bulk-len 1mb");
    evbus *bus = server_bus(server, SETTINGS, NULL);
    publish_large(bus, "report.made", (size_t)2 * MIB);
    publish_small(bus);
    expect_failures(bus, 1, SMALL_EVENTS, "raise its proto-max-bulk-len");
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 1);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* All partitions share one connection. */
START_TEST(partitions_keep_their_healthy_events)
{
    enum { TYPES = 8 };
    struct cluster cluster;
    cluster_start(&cluster, 1, false);
    ck_assert_int_eq(server_command(cluster.node[0], "CONFIG SET client-query-buffer-limit 2mb"),
                     0);
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.sharding", "yes", SETTINGS, NULL);
    expect_connected(bus, SOON);

    for (int i = 0; i < TYPES; i++) {
        char type[16];
        snprintf(type, sizeof type, "report.%d", i);
        publish_large(bus, type, i % 4 == 1 ? 3 * MIB : MIB + MIB / 2);
    }
    expect_failures(bus, 2, TYPES - 2, "client-query-buffer-limit");
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

/* No connection lasts long enough for the large event. */
START_TEST(flapping_connection_fails_no_event)
{
    enum { FLAPS = 15, UP_US = 100000 };
    char url[40];
    struct server *server = server_start(NULL);
    struct middle *middle = middle_start();
    const struct middle_act slow = {.path = server->socket, .forget = true, .pause_us = 20000};
    middle_become(middle, &slow, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *bus = bus_with("redis.url", url, SETTINGS, NULL);

    publish_large(bus, "report.made", (size_t)2 * MIB);
    publish_small(bus);
    for (int flap = 1; flap <= FLAPS; flap++) {
        expect_stat(bus, "connects", flap, SOON);
        nap_us(UP_US);
        middle_cut(middle);
    }
    must(evbus_flush(bus, FLUSH_MS) == 0);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), SMALL_EVENTS + 1);
    ck_assert_int_gt(evbus_stat(bus, "resent"), 1);
    bus_end(bus);
    middle_free(middle);
    server_free(server);
}
END_TEST

/* Runs on the loop. The event fails at the next disconnection, if that comes within 250 ms. */
static int accuse(evbus_sub *sub, evbus_event *, void *is_accused)
{
    struct evbus *bus = sub->keeper;
    struct evb_redis *redis = &bus->partition[0].redis;
    const struct evb_item *item = evb_outbox_find(&redis->outbox, EVB_FIND_WRITTEN);
    if (item) {
        redis->oversize.seq = item->seq;
        redis->oversize.closes = 5;
        redis->oversize.window_ms = 250;
        atomic_store((atomic_int *)is_accused, 1);
    }
    return 0;
}

static bool is_in_flight_and_accused(evbus *bus, atomic_int *is_accused)
{
    evbus_event *event = evbus_event_new("accuse");
    must(evbus_publish_event(bus, event, EVBUS_LOCAL_ONLY) >= 0);
    evbus_event_unref(event);
    return *is_accused;
}

/* The link takes at least half a second for the bytes before the cut. */
START_TEST(late_disconnection_clears_the_event)
{
    char url[40];
    atomic_int is_accused = 0;
    struct server *server = server_start(NULL);
    struct middle *middle = middle_start();
    const struct middle_act slow = {.path = server->socket, .forget = true, .pause_us = 8000};
    middle_become(middle, &slow, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *bus = bus_with("redis.url", url, SETTINGS, NULL);
    bus_subscribe(bus, "accuse", "scope=local", accuse, &is_accused);
    expect_connected(bus, SOON);

    middle_cut_after(middle, MIB, false);
    publish_large(bus, "report.made", (size_t)2 * MIB);
    EXPECT_SOON(is_in_flight_and_accused(bus, &is_accused));
    must(evbus_flush(bus, FLUSH_MS) == 0);
    ck_assert_int_gt(evbus_stat(bus, "disconnects"), 0);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), 1);
    bus_end(bus);
    middle_free(middle);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("oversize");
    suite_add_loop(suite, NULL, oversized_event_fails_alone, 180, sizeof servers / sizeof *servers);
    suite_add(suite, NULL, error_of_redis_fails_it_at_once, 180);
    if (server_is_redis_6())
        suite_add_skipped(suite, "partitions", "sharding needs Redis 7.0");
    else
        suite_add(suite, NULL, partitions_keep_their_healthy_events, 180);
    suite_add(suite, NULL, flapping_connection_fails_no_event, 180);
    suite_add(suite, NULL, late_disconnection_clears_the_event, 180);
    return suite_run(suite, argc, argv);
}
