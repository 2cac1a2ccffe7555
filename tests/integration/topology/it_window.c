/* it_window.c - the failover window with a single address and the default settings: what a
 * publisher resends after a restart of Redis, and what it must not resend. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>

enum { EVENTS = 20, HEARTBEAT_MS = 5000, WINDOW_MS = 60000 };

static struct server *server;
static evbus *bus;
static atomic_int handled;

static void begin(void)
{
    handled = 0;
    server = server_start(NULL);
}

static void end(void)
{
    expect_accounts(bus);
    bus_end(bus);
    server_free(server);
}

/* The bus reconnects only when the test asks it to. */
static void open_publisher(const char *key, const char *value)
{
    bus = server_bus(server, "reconnect.max.retries", "0", key, value, NULL);
    expect_connected(bus, SOON);
}

static void flush(void)
{
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
}

static void publish(int count)
{
    for (int i = 0; i < count; i++)
        bus_publish(bus, "order.paid", "1");
    flush();
}

static void disconnect(void)
{
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
}

static void reconnect(void)
{
    evbus_reconnect(bus);
    expect_connected(bus, SOON);
    flush();
}

static void restart(void)
{
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    server_run(server);
    reconnect();
}

static long long count_stored(void)
{
    return server_command(server, "XLEN evbus:history:{0}");
}

static void pass_heartbeats(int count)
{
    for (int i = 0; i < count; i++)
        ck_assert(clock_advance(HEARTBEAT_MS, NULL) && clock_await_replies(bus));
}

/* Runs the command, and returns once the bus has read the flush notice. */
static void flush_redis(const char *command)
{
    static const char message[] = "{\"type\":\"marker\",\"data\":1}";
    must_subscribe(bus, "marker", NULL, handle_count, &handled);
    ck_assert_int_ge(server_command(server, "EVAL %s 0", command), 0);
    server_publish(server, "evbus:events:marker", message, sizeof message - 1);
    expect_count(&handled, 1, SOON);
}

START_TEST(restart_loses_no_acknowledged_job)
{
    evbus *worker = server_bus(server, NULL);
    must_subscribe(worker, "order.paid", "group=billing", handle_count, &handled);
    must_close(worker);
    open_publisher(NULL, NULL);
    publish(5);
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    publish(EVENTS);
    pass_heartbeats(WINDOW_MS / HEARTBEAT_MS / 2);
    restart();

    worker = server_bus(server, NULL);
    must_subscribe(worker, "order.paid", "group=billing", handle_count, &handled);
    expect_count(&handled, 5 + EVENTS, SOON);
    must_close(worker);
    ck_assert_int_eq(count_stored(), 5 + EVENTS);
}
END_TEST

START_TEST(resent_events_are_counted_once)
{
    open_publisher(NULL, NULL);
    publish(EVENTS);
    restart();
    ck_assert_int_eq(evbus_stat(bus, "resent"), EVENTS);
    ck_assert_int_eq(evbus_stat(bus, "acked"), EVENTS);
    ck_assert_int_eq(evbus_stat(bus, "kept"), EVENTS);
}
END_TEST

/* Redis refuses the resent events for now. */
START_TEST(resent_events_take_no_room_from_new_ones)
{
    bus = server_bus(server, "reconnect.max.retries", "0", "outbox.events", "20", "outbox.full",
                     "reject", "publish.wait", "0", NULL);
    publish(EVENTS);
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    server_run(server);
    server_command(server, "CONFIG SET min-replicas-to-write 1");
    evbus_reconnect(bus);
    EXPECT_SOON(evbus_stat(bus, "resent") > 0);
    expect_accounts(bus);

    for (int i = 0; i < EVENTS; i++)
        must(evbus_publish(bus, "order.paid", "2") > 0);
    ck_assert_int_eq(evbus_publish(bus, "order.paid", "3"), EVBUS_EFULL);
    server_command(server, "CONFIG SET min-replicas-to-write 0");
    flush();
    ck_assert_int_eq(count_stored(), 2 * EVENTS);
}
END_TEST

START_TEST(idle_bus_frees_its_window)
{
    open_publisher(NULL, NULL);
    publish(EVENTS);
    pass_heartbeats(2 * WINDOW_MS / HEARTBEAT_MS);
    ck_assert_int_eq(evbus_stat(bus, "failover_events"), 0);
}
END_TEST

START_TEST(quiet_publisher_frees_its_window_in_time)
{
    enum { PAUSE_MS = 2000 };
    open_publisher(NULL, NULL);
    pass_heartbeats(1);
    for (int ms = 0; ms < 2 * WINDOW_MS; ms += PAUSE_MS) {
        publish(1);
        ck_assert(clock_advance(PAUSE_MS, NULL));
    }
    ck_assert_int_le(evbus_stat(bus, "failover_events"), (WINDOW_MS + 2 * HEARTBEAT_MS) / PAUSE_MS);
}
END_TEST

/* The time to live of a scheduled event begins when it is due. */
START_TEST(nothing_is_resent_after_its_time_to_live)
{
    static const struct {
        int ttl_ms, delay_ms;
    } events[] = {{40000, 0}, {600000, 0}, {40000, 600000}};
    open_publisher(NULL, NULL);
    for (size_t i = 0; i < sizeof events / sizeof *events; i++) {
        evbus_event *event = evbus_event_new("order.paid");
        must(evbus_event_set_ttl(event, events[i].ttl_ms) == 0 &&
             evbus_event_set_delay(event, events[i].delay_ms) == 0);
        must(evbus_publish_event(bus, event, 0) > 0);
        evbus_event_unref(event);
    }
    flush();

    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    ck_assert(clock_advance(40000, NULL));
    server_run(server);
    reconnect();
    ck_assert_int_eq(count_stored(), 1);
    ck_assert_int_eq(server_command(server, "ZCARD evbus:later:{0}"), 1);
}
END_TEST

START_TEST(window_does_not_age_while_writes_are_refused)
{
    open_publisher(NULL, NULL);
    publish(EVENTS);
    server_command(server, "CONFIG SET min-replicas-to-write 1");
    for (int i = 0; i < 2 * WINDOW_MS / HEARTBEAT_MS; i++) {
        ck_assert(clock_advance(HEARTBEAT_MS, NULL));
        clock_await_replies(bus);
    }
    ck_assert_int_eq(evbus_stat(bus, "failover_events"), EVENTS);
}
END_TEST

START_TEST(flush_during_an_outage_is_not_undone)
{
    open_publisher(NULL, NULL);
    publish(EVENTS);
    disconnect();
    server_command(server, "FLUSHALL");
    reconnect();
    ck_assert_int_eq(count_stored(), 0);
    restart();
    ck_assert_int_eq(count_stored(), 0);
}
END_TEST

START_TEST(restart_after_a_flush_restores_only_later_events)
{
    open_publisher(NULL, NULL);
    publish(EVENTS);
    flush_redis("redis.call('FLUSHALL')");
    publish(3);
    EXPECT_SOON(evbus_stat(bus, "failover_events") == 3);
    restart();
    ck_assert_int_eq(count_stored(), 3);
}
END_TEST

START_TEST(flush_of_another_database_leaves_the_window)
{
    open_publisher(NULL, NULL);
    publish(EVENTS);
    flush_redis("redis.call('SELECT', 1) redis.call('FLUSHDB')");
    pass_heartbeats(2);
    restart();
    ck_assert_int_eq(count_stored(), EVENTS);
}
END_TEST

/* Between two processes, Redis is flushed (0) or restarts (1). */
START_TEST(outbox_file_is_resent_only_after_a_restart)
{
    char path[120];
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    open_publisher("outbox.file", path);
    publish(EVENTS);
    must_close(bus);
    if (_i) {
        server_kill(server);
        server_run(server);
    } else {
        server_command(server, "FLUSHALL");
    }

    open_publisher("outbox.file", path);
    flush();
    ck_assert_int_eq(count_stored(), _i ? EVENTS : 0);
}
END_TEST

/* They would arrive behind newer ones. */
START_TEST(restart_repeats_no_unstored_events)
{
    open_publisher("history.enabled", "no");
    publish(EVENTS);
    ck_assert_int_eq(evbus_stat(bus, "failover_events"), EVENTS);
    restart();
    ck_assert_int_eq(evbus_stat(bus, "resent"), 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the failover window");
    suite_use_fixture(begin, end);
    suite_add(suite, NULL, restart_loses_no_acknowledged_job, 120);
    suite_add(suite, NULL, resent_events_are_counted_once, 120);
    suite_add(suite, NULL, resent_events_take_no_room_from_new_ones, 120);
    suite_add(suite, NULL, idle_bus_frees_its_window, 120);
    suite_add_realtime(suite, NULL, quiet_publisher_frees_its_window_in_time, 120);
    suite_add(suite, NULL, nothing_is_resent_after_its_time_to_live, 120);
    suite_add(suite, NULL, window_does_not_age_while_writes_are_refused, 120);
    suite_add(suite, NULL, flush_during_an_outage_is_not_undone, 120);
    suite_add(suite, NULL, restart_after_a_flush_restores_only_later_events, 120);
    suite_add(suite, NULL, flush_of_another_database_leaves_the_window, 120);
    suite_add_loop(suite, NULL, outbox_file_is_resent_only_after_a_restart, 120, 2);
    suite_add(suite, NULL, restart_repeats_no_unstored_events, 120);
    return suite_run(suite, argc, argv);
}
