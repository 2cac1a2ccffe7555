/* it_serverless.c - an imitation of ElastiCache Serverless: a Cluster of one node without pattern
 * commands, whose scripts have the limits of harness/serverless.lua. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

static struct cluster cluster;
static char address[32];

static bool start_service(void)
{
    if (server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return false;
    }
    cluster_start(&cluster, 1, false);
    snprintf(address, sizeof address, "127.0.0.1:%d", cluster.node[0]->port);
    ck_assert_int_eq(server_command(cluster.node[0], "ACL SETUSER default -psubscribe "
                                                     "-punsubscribe -wait -client|tracking"),
                     0);
    return true;
}

static void expect_health(evbus *bus, const char *text)
{
    struct wait wait = wait_for(SOON);
    for (bool is_found = false; !is_found;) {
        char *health = evbus_health_json(bus);
        is_found = strstr(health, text) != NULL;
        ck_assert_msg(is_found || wait_more(&wait), "no \"%s\" in: %.2000s", text, health);
        evbus_string_free(health);
    }
}

START_TEST(refused_heartbeat_names_cause_and_cure)
{
    if (!start_service())
        return;
    evbus *bus = _i ? bus_with("cluster.nodes", address, "cluster.sharding", "no", NULL)
                    : bus_with("redis.host", address, NULL);
    expect_health(bus, "do not hash to the same slot");
    expect_health(bus, "set cluster.nodes and cluster.sharding=yes");
    bus_end(bus);

    bus = bus_with("cluster.nodes", address, "cluster.sharding", "yes", NULL);
    if (_i) { /* the first bus has recorded its choice */
        expect_health(bus, "delete the key evbus:history:{0}:partitions");
        ck_assert_int_eq(server_command(cluster.node[0], "DEL evbus:history:{0}:partitions"), 1);
    }
    expect_connected(bus, SOON);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

START_TEST(settings_of_the_manual_deliver_events)
{
    static const char *const subscriptions[][2] = {
        {"order.paid", NULL},           {"order.*", NULL},
        {"order.paid", "group=mail"},   {"order.paid", "durable=audit"},
        {"order.paid", "leader=stock"}, {"order.paid", "claim=invoice"}};
    enum { COUNT = sizeof subscriptions / sizeof subscriptions[0] };
    atomic_int handled[COUNT] = {0};
    if (!start_service())
        return;
    evbus *worker = bus_with("cluster.nodes", address, "cluster.patterns", "yes", NULL);
    evbus *publisher = bus_with("cluster.nodes", address, NULL);
    for (int i = 0; i < COUNT; i++) {
        must_subscribe(worker, subscriptions[i][0], subscriptions[i][1], handle_count, &handled[i]);
    }
    evbus_event *event = evbus_event_new("order.paid");
    ck_assert_int_eq(evbus_event_set_delay(event, 50), 0);
    ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
    evbus_event_unref(event);
    bus_publish(publisher, "order.paid", "1");
    for (int i = 0; i < COUNT; i++)
        expect_count(&handled[i], 2, SOON);
    bus_end(publisher);
    bus_end(worker);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("serverless");
    suite_add_loop(suite, NULL, refused_heartbeat_names_cause_and_cure, 60, 2);
    suite_add(suite, NULL, settings_of_the_manual_deliver_events, 60);
    return suite_run(suite, argc, argv);
}
