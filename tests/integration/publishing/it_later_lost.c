/* it_later_lost.c - a bus reports a gap when Redis loses its data while scheduled events wait. */
#include "harness/bus.h"
#include "harness/log.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { HOUR_MS = 3600000 };

static struct server *server;
static evbus *bus;
static atomic_int flushed, reminders;

static int on_gap(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *gap = evbus_event_data(event, NULL);
    (void)sub, (void)user;
    if (strstr(gap, "\"cause\":\"flushed\"") && strstr(gap, "scheduled events"))
        atomic_fetch_add(&flushed, 1);
    return 0;
}

static void watch_bus(void)
{
    log_watch(bus);
    bus_subscribe(bus, "evbus.gap", NULL, on_gap, NULL);
    must_subscribe(bus, "reminder.due", NULL, handle_count, &reminders);
}

static void open_bus(void)
{
    bus = server_bus(server, "redis.ping.interval", "50ms", "reconnect.backoff", "10ms", NULL);
    watch_bus();
}

/* The publisher ends, so it can neither resend the event nor report its loss. */
static void schedule(int64_t delay_ms)
{
    evbus *publisher = server_bus(server, NULL);
    evbus_event *event = evbus_event_new("reminder.due");
    must(evbus_event_set_delay(event, delay_ms) == 0);
    must(evbus_publish_event(publisher, event, 0) > 0);
    evbus_event_unref(event);
    must_close(publisher);
}

static bool has_heartbeat(void)
{
    char *stats = server_text(server, "INFO commandstats");
    bool found = strstr(stats, "cmdstat_hello:") != NULL;
    free(stats);
    return found;
}

/* Afterwards, the bus has processed a heartbeat that began after this call. */
static void await_heartbeat(void)
{
    for (int i = 0; i < 3; i++) {
        server_command(server, "CONFIG RESETSTAT");
        EXPECT_SOON(has_heartbeat());
    }
}

static void flush(void)
{
    ck_assert_int_eq(server_command(server, "FLUSHDB"), 0);
}

static void restart_empty(void)
{
    server_kill(server);
    server_run(server);
}

static const struct {
    bool opens_first; /* the bus hears the announcement; else it finds the event in Redis */
    void (*lose)(void);
} losses[] = {{true, flush}, {false, flush}, {true, restart_empty}};

START_TEST(lost_scheduled_event_is_reported_once)
{
    if (server_skip_in_cluster("FLUSHDB reaches one node"))
        return;
    server = server_start(NULL);
    if (losses[_i].opens_first)
        open_bus();
    schedule(HOUR_MS);
    if (!losses[_i].opens_first)
        open_bus();
    await_heartbeat();
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);

    losses[_i].lose();
    expect_count(&flushed, 1, SOON);
    await_heartbeat();
    flush();
    await_heartbeat();
    ck_assert_int_eq(log_warnings("may be missing", "scheduled events"), 1);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* The reply of the call that publishes the first event says that none is left. It is delayed on
 * one of the two connections, so the announcement of the second event overtakes it. */
START_TEST(late_reply_does_not_hide_an_announced_event)
{
    char url[40];
    if (server_skip_in_cluster("it has a proxy for a single server"))
        return;
    server = server_start(NULL);
    /* A pause stops all connections of a middle, so the delay has its own. */
    struct middle *middle = middle_start(), *delay = middle_start();
    struct middle_act slow = {.path = server->socket, .pause_to_bus_us = 200000};
    middle_become(delay, &slow, NULL);
    struct middle_act acts[2] = {{.path = server->socket}, {.path = server->socket}};
    acts[_i] = (struct middle_act){.port = middle_port(delay)};
    middle_become(middle, &acts[0], &acts[1]);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    bus = bus_with("redis.url", url, "redis.ping.interval", "500ms", NULL);
    watch_bus();
    await_heartbeat();

    schedule(200);
    expect_count(&reminders, 1, SOON);
    schedule(HOUR_MS);
    await_heartbeat();
    flush();
    expect_count(&flushed, 1, SOON);
    bus_end(bus);
    middle_free(middle);
    middle_free(delay);
    server_free(server);
}
END_TEST

START_TEST(flush_after_the_last_event_is_no_gap)
{
    if (server_skip_in_cluster("FLUSHDB reaches one node"))
        return;
    server = server_start(NULL);
    open_bus();
    schedule(200);
    expect_count(&reminders, 1, SOON);
    await_heartbeat();

    flush();
    await_heartbeat();
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("later_lost");
    suite_add_loop(suite, "lost", lost_scheduled_event_is_reported_once, 120,
                   (int)(sizeof losses / sizeof losses[0]));
    suite_add_loop(suite, "overtaken", late_reply_does_not_hide_an_announced_event, 120, 2);
    suite_add(suite, "none_waits", flush_after_the_last_event_is_no_gap, 120);
    return suite_run(suite, argc, argv);
}
