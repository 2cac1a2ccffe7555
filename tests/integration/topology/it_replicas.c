/* it_replicas.c - publish.replicas: an event is acknowledged when a replica has it. */
#include "harness/bus.h"
#include "harness/commandstats.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *master, *replica;
static atomic_int acked, other;

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event;
    (void)error;
    (void)receivers;
    (void)user;
    atomic_fetch_add(outcome == EVBUS_ACKED ? &acked : &other, 1);
}

static void publish(evbus *bus, int count)
{
    for (int i = 0; i < count; i++) {
        evbus_event *event = evbus_event_new("t");
        ck_assert_int_gt(evbus_publish_report(bus, event, 0, on_report, NULL), 0);
        evbus_event_unref(event);
    }
}

static bool follows(void *unused)
{
    char *text = server_text(replica, "INFO replication");
    bool up = strstr(text, "master_link_status:up") != NULL;
    (void)unused;
    free(text);
    return up;
}

static void setup(void)
{
    char lines[80];
    atomic_store(&acked, 0);
    atomic_store(&other, 0);
    master = server_plan(true, "repl-diskless-sync-delay 0");
    server_run(master);
    snprintf(lines, sizeof lines, "replicaof 127.0.0.1 %d", master->port);
    replica = server_plan(true, lines);
    server_run(replica);
    ck_assert(until(follows, NULL, SOON));
}

static void teardown(void)
{
    server_free(replica);
    server_free(master);
}

/* One WAIT serves many events. */
START_TEST(one_wait_a_call)
{
    evbus *bus = server_bus(master, "publish.replicas", "1", NULL);
    expect_connected(bus, SOON);
    server_stop(master); /* so the events queue up, however slowly they are published */
    publish(bus, 5000);
    server_continue(master);
    expect_count(&acked, 5000, SOON);
    long long waits = server_calls(master, "wait");
    ck_assert_int_gt(waits, 0);
    ck_assert_int_lt(waits, 1000);
    bus_end(bus);
}
END_TEST

START_TEST(waits_for_the_replica)
{
    evbus *bus = server_bus(master, "publish.replicas", "1", NULL);
    expect_connected(bus, SOON);
    publish(bus, 1);
    expect_count(&acked, 1, SOON);
    server_stop(replica);
    publish(bus, 10);
    ck_assert_int_eq(evbus_flush(bus, 1500), EVBUS_ETIMEDOUT);
    ck_assert_int_eq(atomic_load(&acked), 1);
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), 10);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_HYBRID); /* the connection lives */
    server_continue(replica);
    expect_count(&acked, 11, SOON);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(atomic_load(&other), 0);
    bus_end(bus);
}
END_TEST

static bool is_healthy(void *bus)
{
    return evbus_stat(bus, "healthy") == 1;
}

static bool lacks_replicas(void *bus)
{
    char *report = evbus_health_json(bus);
    bool lacks = strstr(report, "\"status\":\"degraded\"") && strstr(report, "publish.replicas");
    evbus_string_free(report);
    return lacks;
}

START_TEST(is_degraded_until_the_replica_returns)
{
    evbus *bus = server_bus(master, "publish.replicas", "1", "health.require.redis", "yes", NULL);
    expect_connected(bus, SOON);
    server_stop(replica);
    publish(bus, 1);
    ck_assert(until(lacks_replicas, bus, SOON));
    ck_assert(!is_healthy(bus));
    ck_assert_int_eq(evbus_ready(bus), 1);
    ck_assert_int_eq(evbus_flush(bus, 10), EVBUS_ETIMEDOUT);
    server_continue(replica);
    expect_count(&acked, 1, SOON);
    ck_assert(is_healthy(bus));
    bus_end(bus);
}
END_TEST

/* The bus sends no further WAIT, so no reply shows that the replica is back. */
START_TEST(is_healthy_after_a_cancellation_times_out)
{
    evbus *bus = server_bus(master, "publish.replicas", "1", NULL);
    expect_connected(bus, SOON);
    server_stop(replica);
    ck_assert_int_eq(evbus_cancel(bus, "t", "id", 1500), EVBUS_ETIMEDOUT);
    ck_assert(until(is_healthy, bus, SOON));
    bus_end(bus);
}
END_TEST

/* What the replica did not have goes again to the master that it became, and comes once. */
START_TEST(outlives_the_master)
{
    atomic_int heard = 0;
    evbus *bus =
        server_bus(master, "publish.replicas", "1", "reconnect.backoff.max", "100ms", NULL);
    expect_connected(bus, SOON);
    server_stop(replica);
    publish(bus, 10);
    ck_assert_int_eq(evbus_flush(bus, 700), EVBUS_ETIMEDOUT);
    server_kill(master);
    server_run(master); /* empty, as a replica that had nothing would be */
    evbus *to = server_bus(master, NULL);
    bus_subscribe(to, "t", "from=all", handle_count, &heard);
    ck_assert_int_eq(server_command(master, "CONFIG SET min-replicas-to-write 0"), 0);
    server_continue(replica);
    expect_count(&acked, 10, 2 * SOON);
    expect_count(&heard, 10, SOON);
    ck_assert_int_eq(atomic_load(&heard), 10);
    bus_end(to);
    bus_end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("replicas");
    TCase *tests = tcase_create("replicas");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 120);
    tcase_add_test(tests, one_wait_a_call);
    tcase_add_test(tests, waits_for_the_replica);
    tcase_add_test(tests, is_degraded_until_the_replica_returns);
    tcase_add_test(tests, is_healthy_after_a_cancellation_times_out);
    tcase_add_test(tests, outlives_the_master);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
