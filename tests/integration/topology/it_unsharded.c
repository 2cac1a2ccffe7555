/* it_unsharded.c - what is particular to a real Redis Cluster with cluster.sharding=no.
 * `make check-unsharded` runs the tests of the features there. */
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "redis/topology/slot.h"
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 15000, PUBLISH_PACKET = 4 }; /* a message type of the cluster bus */

static struct cluster cluster;
static struct server *home, *other; /* the master of the bus's slot, and another one */

static void setup(void)
{
    cluster_start(&cluster, 3, false);
    home = cluster.node[cluster_owner(&cluster, evb_slot_of("0"))];
    other = cluster.node[0];
    ck_assert_ptr_ne(home, other);
}

static void teardown(void)
{
    cluster_free(&cluster);
}

static evbus *open_bus(const char *key, const char *value)
{
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.sharding", "no",
                          "reconnect.backoff.max", "200ms", "lease.ttl", "60s", key, value, NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void subscribe(evbus *bus, const char *options, evbus_event_fn fn, void *user)
{
    must_subscribe(bus, "shop.*", options, fn, user);
}

/* Counts the events while their data is 0, 1, 2 and so on. */
static int count_in_order(evbus_sub *sub, evbus_event *event, void *count)
{
    size_t length;
    (void)sub;
    ck_assert_int_eq(strtol(evbus_event_data(event, &length), NULL, 10),
                     atomic_fetch_add((atomic_int *)count, 1));
    return 0;
}

static void publish_number(evbus *bus, int number)
{
    char json[16];
    snprintf(json, sizeof json, "%d", number);
    bus_publish(bus, "shop.sold", json);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static bool advises(evbus *bus, const char *words)
{
    char *text = evbus_health_json(bus);
    json_t *health = json_loads(text, 0, NULL);
    const char *advice =
        json_string_value(json_object_get(json_object_get(health, "redis"), "advice"));
    bool found = advice && strstr(advice, words);
    json_decref(health);
    evbus_string_free(text);
    return found;
}

static void expect_advice(evbus *bus, const char *words)
{
    struct wait wait = wait_for(SOON);
    while (!advises(bus, words))
        ck_assert_msg(wait_more(&wait), "no \"%s\" in %s", words, evbus_health_json(bus));
}

/* A bus with redis.host is an ordinary Pub/Sub client of its node. */
START_TEST(clients_of_other_nodes_take_part)
{
    char url[40];
    atomic_int here = 0, there = 0;
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", other->port);
    evbus *bus = open_bus(NULL, NULL), *plain = bus_with("redis.url", url, NULL);
    subscribe(bus, NULL, handle_count, &here);
    subscribe(plain, NULL, handle_count, &there);
    expect_advice(plain, "cluster.sharding=no");
    ck_assert(!advises(bus, ""));
    publish_number(bus, 0);
    server_command(cluster.node[1], "PUBLISH evbus:events:shop.sold 1");
    expect_count(&here, 2, SOON);
    expect_count(&there, 2, SOON);

    evbus_event *question = evbus_event_new("price"), *unheard = evbus_event_new("nobody");
    must_subscribe(plain, "price", NULL, handle_ping, plain);
    evbus_event *reply = evbus_request(bus, question, suite_patience(SOON));
    must(reply != NULL);
    ck_assert_ptr_null(evbus_request(bus, unheard, 100));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ETIMEDOUT);
    evbus_event_unref(question);
    evbus_event_unref(unheard);
    evbus_event_unref(reply);
    bus_end(plain);
    bus_end(bus);
}
END_TEST

/* The old master misses two messages and passes on the third, long before the next heartbeat. */
START_TEST(messages_lost_between_nodes_are_recovered)
{
    static const char *const options[] = {NULL, "durable=d", "leader=l", "claim=c", "group=g"};
    enum { KINDS = sizeof options / sizeof *options };
    atomic_int counts[KINDS] = {0};
    evbus *from = open_bus(NULL, NULL), *to[KINDS];
    for (int i = 0; i < KINDS; i++) {
        to[i] = open_bus("redis.ping.interval", "10m");
        subscribe(to[i], options[i], count_in_order, &counts[i]);
    }
    publish_number(from, 0);
    for (int i = 0; i < KINDS; i++)
        expect_count(&counts[i], 1, SOON);
    ck_assert_int_eq(server_command(home, "DEBUG DROP-CLUSTER-PACKET-FILTER %d", PUBLISH_PACKET),
                     0);
    cluster_move(&cluster, evb_slot_of("0"), 0);
    publish_number(from, 1);
    publish_number(from, 2);
    ck_assert_int_eq(server_command(home, "DEBUG DROP-CLUSTER-PACKET-FILTER -1"), 0);
    publish_number(from, 3);
    for (int i = 0; i < KINDS; i++) {
        expect_count(&counts[i], 4, SOON);
        bus_end(to[i]);
    }
    bus_end(from);
}
END_TEST

/* After a heartbeat that the migration has refused, the next one waits for redis.ping.timeout. */
START_TEST(idle_buses_follow_the_slot)
{
    evbus *with =
        bus_with("redis.url", cluster.url, "cluster.sharding", "no", "reconnect.backoff.max",
                 "200ms", "redis.ping.interval", "100ms", "redis.ping.timeout", "2s", NULL);
    evbus *without =
        bus_with("redis.url", cluster.url, "cluster.sharding", "no", "history.enabled", "no",
                 "redis.ping.interval", "100ms", "redis.ping.timeout", "2s", NULL);
    expect_connected(with, SOON);
    expect_connected(without, SOON);
    cluster_move(&cluster, evb_slot_of("0"), 0);
    expect_stat(with, "connects", 2, SOON);
    expect_stat(without, "connects", 2, SOON);
    bus_end(with);
    bus_end(without);
}
END_TEST

static bool health_has(evbus *bus, const char *words)
{
    char *text = evbus_health_json(bus);
    bool found = strstr(text, words) != NULL;
    evbus_string_free(text);
    return found;
}

static void expect_health(evbus *bus, const char *words)
{
    struct wait wait = wait_for(SOON);
    while (!health_has(bus, words))
        ck_assert_msg(wait_more(&wait), "no %s in %s", words, evbus_health_json(bus));
}

START_TEST(an_unfinished_migration_is_not_healthy)
{
    int slot = evb_slot_of("0");
    evbus *bus = open_bus("redis.ping.interval", "10m");
    char *id = server_text(other, "CLUSTER MYID");
    ck_assert_int_ge(server_command(home, "CLUSTER SETSLOT %d MIGRATING %s", slot, id), 0);
    free(id);
    bus_publish(bus, "shop.sold", "0");
    expect_health(bus, "wait for the slot migration");
    ck_assert(health_has(bus, "\"status\":\"degraded\"") && evbus_ready(bus));

    evbus *late =
        bus_with("redis.url", cluster.url, "cluster.sharding", "no", "key.prefix", "late:", NULL);
    expect_health(late, "wait for the slot migration");
    bus_end(late);

    cluster_move(&cluster, slot, 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    ck_assert_msg(health_has(bus, "\"status\":\"healthy\""), "%s", evbus_health_json(bus));
    bus_end(bus);
}
END_TEST

START_TEST(wrong_settings_are_named)
{
    evbus *first = open_bus("key.prefix", "a:");
    evbus *second = bus_with("redis.url", cluster.url, "key.prefix", "a:", NULL);
    expect_advice(second, "use cluster.sharding=no");
    ck_assert_int_eq(evbus_mode(second), EVBUS_MODE_DEGRADED);
    bus_end(first);
    bus_end(second);

    first = bus_with("redis.url", cluster.url, "wire.format", "aiponge", NULL);
    expect_connected(first, SOON);
    expect_advice(first, "wire.format");
    ck_assert_ptr_null(evbus_subscribe(first, "shop.*", "group=g", handle_count, NULL));
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "cluster.sharding=no"));
    expect_advice(first, "one exact type");
    second = bus_with("redis.url", cluster.url, "wire.format", "aiponge", "cluster.sharding", "no",
                      "reconnect.backoff.max", "200ms", NULL);
    expect_advice(second, "delete the key aiponge:history:{0}:partitions");
    ck_assert(advises(second, "backlog"));
    ck_assert_int_eq(evbus_mode(second), EVBUS_MODE_DEGRADED);
    bus_end(first);
    ck_assert_int_eq(server_command(home, "DEL aiponge:history:{0}:partitions"), 1);
    expect_connected(second, SOON);
    ck_assert(!advises(second, ""));
    bus_end(second);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("unsharded");
    TCase *tests = tcase_create("unsharded");
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_set_timeout(tests, 200);
    tcase_add_test(tests, clients_of_other_nodes_take_part);
    tcase_add_test(tests, messages_lost_between_nodes_are_recovered);
    tcase_add_test(tests, idle_buses_follow_the_slot);
    tcase_add_test(tests, an_unfinished_migration_is_not_healthy);
    tcase_add_test(tests, wrong_settings_are_named);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
