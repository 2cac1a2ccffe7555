/* it_cluster.c - nodes of a Redis Cluster: one master does all that a plain server does; with
 * several, plain events and requests pass, and what needs all keys is refused by name. */
#include "base/list.h"
#include "features/claim/key_lease.h"
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 10000, NODES = 3 };

static struct cluster cluster;

static void expect_answer(evbus *bus)
{
    evbus_event *question = evbus_event_new("ping");
    evbus_event *reply = evbus_request(bus, question, suite_patience(SOON));
    must(reply != NULL);
    evbus_event_unref(question);
    evbus_event_unref(reply);
}

static const char *const shared[] = {"group=g", "claim=yes", "leader=l", "durable=d"};

START_TEST(one_master)
{
    atomic_int counts[EVB_COUNT(shared)] = {0};
    cluster_start(&cluster, 1, false);
    evbus *from = server_bus(cluster.node[0], NULL);
    evbus *to = server_bus(cluster.node[0], "lease.ttl", "60s", NULL);
    for (size_t i = 0; i < EVB_COUNT(shared); i++) {
        must_subscribe(to, "t", shared[i], handle_count, &counts[i]);
    }
    bus_subscribe(to, "ping", NULL, handle_ping, to);
    expect_connected(to, SOON);
    expect_connected(from, SOON);
    bus_publish(from, "t", "{}");
    for (size_t i = 0; i < EVB_COUNT(shared); i++)
        expect_count(&counts[i], 1, SOON);
    expect_answer(from);
    bus_end(from);
    bus_end(to);
    cluster_free(&cluster);
}
END_TEST

/* The server rejects a call for claims in different slots. The last claim has a call of its own. */
START_TEST(one_master_claims_a_burst_in_order)
{
    int count = 2 * EVB_KEY_BATCH_MOST + 1;
    struct recorder seen;
    recorder_init(&seen);
    cluster_start(&cluster, 1, false);
    evbus *from = server_bus(cluster.node[0], NULL);
    evbus *to = server_bus(cluster.node[0], "lease.ttl", "10m", NULL);
    expect_connected(from, SOON);
    for (int n = 1; n <= count; n++)
        ck_assert_int_ge(publish_numbered(from, "t", 0, n), 0);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
    bus_subscribe(to, "t", "claim=c from=all", recorder_handle, &seen);
    expect_stat(to, "claims_won", count, SOON);
    ck_assert_int_eq(evbus_close(to, suite_patience(SOON)), 0);
    recorder_expect_perfect(&seen, "to", 1, &count);
    ck_assert_int_eq(evbus_stat(to, "claims_lapsed"), 0);
    bus_end(from);
    bus_end(to);
    cluster_free(&cluster);
    recorder_fini(&seen);
}
END_TEST

/* A new node drops messages of others until it knows their connections. */
static void warm_up(evbus *bus[NODES])
{
    atomic_int came[NODES][NODES] = {0};
    char type[20];
    for (int to = 0; to < NODES; to++)
        for (int from = 0; from < NODES; from++) {
            snprintf(type, sizeof type, "warm.%d", from);
            evbus_sub *sub = must_subscribe(bus[to], type, NULL, handle_count, &came[to][from]);
            struct wait wait = wait_for(SOON);
            do
                bus_publish(bus[from], type, "{}");
            while (!watch_count(&came[to][from], 1, 50) && wait_more(&wait));
            ck_assert_int_gt(atomic_load(&came[to][from]), 0);
            bus_unsubscribe(sub);
        }
}

START_TEST(several_masters)
{
    atomic_int plain[NODES] = {0}, refused = 0;
    evbus *bus[NODES];
    cluster_start(&cluster, NODES, false);
    for (int i = 0; i < NODES; i++) {
        bus[i] = server_bus(cluster.node[i], NULL);
        bus_subscribe(bus[i], "t", NULL, handle_count, &plain[i]);
        expect_connected(bus[i], SOON);
    }
    warm_up(bus);
    bus_subscribe(bus[0], "ping", NULL, handle_ping, bus[0]);
    expect_connected(bus[0], SOON);
    for (int i = 0; i < NODES; i++) {
        for (size_t k = 0; k < EVB_COUNT(shared); k++) {
            evbus_sub *sub = bus_subscribe(bus[i], "once", shared[k], handle_count, &refused);
            ck_assert_int_lt(evbus_sub_wait(sub, suite_patience(SOON)), 0);
            ck_assert_msg(strstr(evbus_last_error(), "Redis Cluster"), "%s: %s", shared[k],
                          evbus_last_error());
            bus_unsubscribe(sub);
        }
        ck_assert_int_eq(evbus_claim(bus[i], "key", 1000, suite_patience(SOON)), EVBUS_ENOTSUP);
        char *health = evbus_health_json(bus[i]);
        ck_assert_msg(strstr(health, "\"cluster\":true") && strstr(health, "a Redis Cluster with"),
                      "%s", health);
        free(health);
        bus_publish(bus[i], "t", "{}");
    }
    for (int i = 0; i < NODES; i++)
        expect_count(&plain[i], NODES, SOON);
    expect_answer(bus[1]);
    for (int i = 0; i < NODES; i++)
        bus_end(bus[i]);
    cluster_free(&cluster);
}
END_TEST

START_TEST(claims_on_one_of_several_masters_degrade_health)
{
    atomic_int handled = 0;
    cluster_start(&cluster, 2, false);
    evbus *bus = server_bus(cluster.node[0], NULL);
    log_watch(bus);
    bus_subscribe(bus, "t", "claim=yes", handle_count, &handled);
    expect_connected(bus, SOON);
    char *health = evbus_health_json(bus);
    ck_assert_msg(strstr(health, "\"status\":\"degraded\"") && strstr(health, "redis-cluster://"),
                  "%s", health);
    evbus_string_free(health);
    bus_publish(bus, "t", "{}");
    EXPECT_SOON(log_count("claims are refused", "redis-cluster://") >= 1);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

/* Its inbox is a sharded channel, which a plain PUBLISH does not reach. */
START_TEST(a_sharded_bus_connects_without_history)
{
    char nodes[40];
    atomic_int received = 0;
    cluster_start(&cluster, 1, false);
    snprintf(nodes, sizeof nodes, "127.0.0.1:%d", cluster.node[0]->port);
    evbus *sender = bus_with("cluster.nodes", nodes, "history.enabled", "no", NULL);
    evbus *receiver = bus_with("cluster.nodes", nodes, "history.enabled", "no", NULL);
    bus_subscribe(receiver, "t", NULL, handle_count, &received);
    expect_connected(receiver, SOON);
    bus_publish(sender, "t", "{}");
    expect_count(&received, 1, SOON);
    bus_end(sender);
    bus_end(receiver);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("cluster");
    TCase *tests = tcase_create("cluster");
    tcase_set_timeout(tests, 200);
    tcase_add_test(tests, one_master);
    tcase_add_test(tests, one_master_claims_a_burst_in_order);
    tcase_add_test(tests, several_masters);
    tcase_add_test(tests, claims_on_one_of_several_masters_degrade_health);
    tcase_add_test(tests, a_sharded_bus_connects_without_history);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
