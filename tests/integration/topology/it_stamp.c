/* it_stamp.c - in a sharded Cluster, stored events name their master, and a subscriber rejects
 * those of another master. */
#include "base/list.h"
#include "bus/bus.h"
#include "event/system.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/log.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "redis/topology/slot.h"
#include <hiredis/hiredis.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define TYPE    "user.created"
#define TAG     "496" /* of its partition */
#define CHANNEL "evbus:events:{" TAG "}:" TYPE
#define ALL     "evbus:events:{" TAG "}:*"

static struct cluster cluster;
static int published;

static int owner(void)
{
    return cluster_owner(&cluster, evb_slot_of(TAG));
}

/* `stamp` NULL: the default. */
static evbus *open_bus(const char *stamp, const char *coalesce)
{
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.patterns", "yes", "publish.coalesce",
                          coalesce, "reconnect.backoff.max", "200ms", "lease.ttl", "10m",
                          stamp ? "cluster.stamp" : NULL, stamp, NULL);
    expect_connected(bus, SOON);
    return bus;
}

/* The loop is held, so that publish.coalesce joins the events. */
static void publish(evbus *bus, int count)
{
    atomic_int is_held = 0;
    bus_hold_loop(bus, &is_held);
    for (int i = 0; i < count; i++) {
        char number[16];
        snprintf(number, sizeof number, "%d", published++);
        bus_publish(bus, TYPE, number);
    }
    atomic_store(&is_held, 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static int count_in_order(evbus_sub *sub, evbus_event *event, void *user)
{
    atomic_int *count = user;
    (void)sub;
    ck_assert_int_eq(atoi(evbus_event_data(event, NULL)), atomic_load(count));
    ck_assert_ptr_null(evbus_event_attr(event, "evbusmaster"));
    atomic_fetch_add(count, 1);
    return 0;
}

/* Publishes an event, and returns its message as another Redis client sees it. The caller frees. */
static char *publish_and_capture(evbus *bus, const char *channel)
{
    redisContext *client = redisConnectUnix(cluster.node[owner()]->socket);
    ck_assert(client && !client->err);
    freeReplyObject(redisCommand(client, "SSUBSCRIBE %s", channel));

    publish(bus, 1);
    void *reply = NULL;
    ck_assert_int_eq(redisGetReply(client, &reply), REDIS_OK);
    char *message = strdup(((redisReply *)reply)->element[2]->str);

    freeReplyObject(reply);
    redisFree(client);
    return message;
}

static void expect_stamp_of_owner(evbus *bus)
{
    char *message = publish_and_capture(bus, CHANNEL), stamp[40];
    char *id = server_text(cluster.node[owner()], "CLUSTER MYID");
    snprintf(stamp, sizeof stamp, ",\"evbusmaster\":\"%.8s\"}", id);
    ck_assert_msg(strstr(message, stamp), "no %s in %s", stamp, message);
    free(id);
    free(message);
}

static void expect_no_stamp(evbus *bus)
{
    char *message = publish_and_capture(bus, CHANNEL);
    ck_assert_ptr_null(strstr(message, "evbusmaster"));
    free(message);
}

START_TEST(messages_name_the_current_master_by_default)
{
    cluster_start(&cluster, 2, false);
    evbus *usual = open_bus(NULL, "no"), *off = open_bus("no", "no");
    expect_no_stamp(off);
    bus_end(off);

    expect_stamp_of_owner(usual);
    cluster_move(&cluster, evb_slot_of(TAG), 1 - owner());
    expect_stamp_of_owner(usual);

    bus_end(usual);
    cluster_free(&cluster);
}
END_TEST

START_TEST(a_denied_id_stops_only_the_default_stamp)
{
    cluster_start(&cluster, 2, false);
    evbus *earlier = open_bus(NULL, "no");
    for (int i = 0; i < cluster.masters; i++)
        ck_assert_int_ge(server_command(cluster.node[i], "ACL SETUSER default -cluster|myid"), 0);

    log_watch(NULL);
    evbus *usual = open_bus(NULL, "no"), *explicit = open_bus("yes", "no");
    expect_no_stamp(usual);
    char *message = publish_and_capture(explicit, CHANNEL);
    ck_assert_ptr_nonnull(strstr(message, "evbusmaster"));
    free(message);
    ck_assert_int_eq(log_count("+cluster|myid", "failover"), 1);
    char *refusals = server_text(cluster.node[owner()], "ACL LOG");
    ck_assert_msg(!refusals || !strstr(refusals, "myid"), "%s", refusals);
    free(refusals);

    /* Each call asks, so no id survives a failover that a proxy hides. */
    expect_no_stamp(earlier);

    bus_end(explicit);
    bus_end(usual);
    bus_end(earlier);
    cluster_free(&cluster);
}
END_TEST

static evbus *open_other_system(void)
{
    evbus *bus = bus_with("redis.url", cluster.url, "key.prefix", "other:", "channel.prefix",
                          "evbus:events:", NULL);
    expect_connected(bus, SOON);
    return bus;
}

/* A message of the default system that its history lacks. The caller frees. */
static char *make_lost_message(const char *channel)
{
    struct evb_system system;
    evbus *other = open_other_system();
    char *message = publish_and_capture(other, channel), *name = strstr(message, EVB_SYSTEM_KEY);
    bus_end(other);

    ck_assert_ptr_nonnull(name);
    evb_system_init(&system, 0, "evbus:");
    memcpy(name + sizeof EVB_SYSTEM_KEY - 1, system.name, EVB_SYSTEM_LENGTH);
    return message;
}

/* The master relays a message of its predecessor, which is not in the subscribers' history. */
START_TEST(a_former_masters_message_does_not_overtake)
{
    const char *channel = _i ? ALL : CHANNEL, *pattern = _i ? "user.*" : TYPE;
    cluster_start(&cluster, 2, false);
    published = 2;
    char *late = make_lost_message(channel);
    cluster_move(&cluster, evb_slot_of(TAG), 1 - owner());

    atomic_int plain = 0, durable = 0;
    evbus *from = open_bus(NULL, "no"), *to = open_bus(NULL, "no");
    must_subscribe(to, pattern, NULL, count_in_order, &plain);
    must_subscribe(to, TYPE, "durable=d", count_in_order, &durable);
    published = 0;
    publish(from, 1);
    expect_count(&plain, 1, SOON);
    expect_count(&durable, 1, SOON);

    ck_assert_int_eq(server_command(cluster.node[owner()], "SPUBLISH %s %s", channel, late), 1);
    publish(from, 3);
    expect_count(&plain, 4, SOON);
    expect_count(&durable, 4, SOON);

    free(late);
    bus_end(to);
    bus_end(from);
    cluster_free(&cluster);
}
END_TEST

static void replace_stamp(char *message)
{
    char *id = server_text(cluster.node[owner()], "CLUSTER MYID");
    id[8] = '\0';
    char *stamp = strstr(message, id);
    ck_assert_ptr_nonnull(stamp);
    memcpy(stamp, id[0] == 'a' ? "bbbbbbbb" : "aaaaaaaa", 8);
    free(id);
}

static int count_without_position(evbus_sub *, evbus_event *event, void *count)
{
    ck_assert_ptr_null(evbus_event_position(event));
    return count_in_order(NULL, event, count);
}

/* The first two arrive before the bus has asked its master, and the third after that. */
START_TEST(messages_of_another_cluster_are_delivered)
{
    const char *channel = _i ? ALL : CHANNEL;
    char *copies[3];
    cluster_start(&cluster, 2, false);
    for (size_t i = 0; i < EVB_COUNT(copies); i++)
        replace_stamp(copies[i] = make_lost_message(channel));

    atomic_int count = 0, is_held = 0;
    evbus *to = open_bus(NULL, "no");
    must_subscribe(to, _i ? "user.*" : TYPE, NULL, count_without_position, &count);
    bus_hold_loop(to, &is_held);
    for (int i = 0; i < (int)EVB_COUNT(copies); i++) {
        must(server_command(cluster.node[owner()], "SPUBLISH %s %s", channel, copies[i]) == 1);
        free(copies[i]);
        if (i > 0) {
            is_held = 0;
            expect_count(&count, i + 1, SOON);
        }
    }
    ck_assert_int_eq(evbus_stat(to, "disconnects"), 0);

    bus_end(to);
    cluster_free(&cluster);
}
END_TEST

/* The bus has not looked the slots up since the new master joined. */
START_TEST(unknown_new_master_means_a_failover)
{
    cluster_start(&cluster, 2, false);
    atomic_int count = 0;
    evbus *to = bus_with("redis.url", cluster.url, "cluster.sharding", "no", "redis.ping.interval",
                         "1h", NULL);
    must_subscribe(to, TYPE, "durable=d", count_in_order, &count);
    atomic_int is_held = 0;
    bus_hold_loop(to, &is_held);
    to->cluster->stamps.added = 0;
    int slot = to->partition->redis.target.seat.slot;
    cluster_move(&cluster, slot, 1 - cluster_owner(&cluster, slot));

    evbus *from = bus_with("redis.url", cluster.url, "cluster.sharding", "no", NULL);
    publish(from, 3);
    is_held = 0;
    expect_count(&count, 3, SOON);
    expect_stat(to, "disconnects", 1, SOON);
    ck_assert_int_eq(to->cluster->foreign_stamps.added, 0);

    bus_end(from);
    bus_end(to);
    cluster_free(&cluster);
}
END_TEST

START_TEST(another_system_on_the_same_channels_is_ignored)
{
    cluster_start(&cluster, 2, false);
    evbus *other = open_other_system(), *from = open_bus(NULL, "yes"), *to = open_bus(NULL, "no");
    atomic_int exact = 0, pattern = 0;
    must_subscribe(to, TYPE, NULL, count_in_order, &exact);
    must_subscribe(to, "user.*", NULL, count_in_order, &pattern);

    published = 100;
    publish(other, 10);
    published = 0;
    publish(from, 10);
    expect_count(&exact, 10, SOON);
    expect_count(&pattern, 10, SOON);
    ck_assert_int_eq(evbus_stat(to, "disconnects"), 0);

    bus_end(to);
    bus_end(from);
    bus_end(other);
    cluster_free(&cluster);
}
END_TEST

struct subscriber {
    const char *pattern, *options;
    evbus *bus;
    atomic_int count;
};

static struct subscriber subscribers[] = {{.pattern = TYPE},
                                          {.pattern = "user.*"},
                                          {.pattern = TYPE, .options = "durable=d"},
                                          {.pattern = TYPE, .options = "group=g"}};
static evbus *publishers[2]; /* the second one coalesces */

static void start_subscriber(struct subscriber *subscriber, const char *stamp)
{
    subscriber->bus = open_bus(stamp, "no");
    must_subscribe(subscriber->bus, subscriber->pattern, subscriber->options, count_in_order,
                   &subscriber->count);
}

static void stop(evbus *bus)
{
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
}

static void publish_from_all(void)
{
    for (size_t i = 0; i < EVB_COUNT(publishers); i++)
        publish(publishers[i], 10);
}

static void expect_delivery(void)
{
    publish_from_all();
    for (size_t i = 0; i < EVB_COUNT(subscribers); i++)
        expect_count(&subscribers[i].count, published, SOON);
}

START_TEST(enabling_it_one_bus_at_a_time_loses_nothing)
{
    cluster_start(&cluster, 2, false);
    publishers[0] = open_bus("no", "no");
    publishers[1] = open_bus("no", "yes");
    for (size_t i = 0; i < EVB_COUNT(subscribers); i++)
        start_subscriber(&subscribers[i], "no");
    expect_delivery();

    /* One publisher goes first and one last, so each subscriber meets both in both of its states. */
    stop(publishers[1]);
    publishers[1] = open_bus("yes", "yes");
    expect_delivery();
    for (size_t i = 0; i < EVB_COUNT(subscribers); i++) {
        stop(subscribers[i].bus);
        if (subscribers[i].options) /* it also gets the events of its downtime */
            publish_from_all();
        start_subscriber(&subscribers[i], "yes");
        expect_delivery();
    }
    stop(publishers[0]);
    publishers[0] = open_bus("yes", "no");
    expect_delivery();

    for (size_t i = 0; i < EVB_COUNT(subscribers); i++)
        stop(subscribers[i].bus);
    stop(publishers[0]);
    stop(publishers[1]);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("stamp");
    suite_add(suite, "message", messages_name_the_current_master_by_default, 200);
    suite_add(suite, "denied", a_denied_id_stops_only_the_default_stamp, 200);
    suite_add_loop(suite, "late", a_former_masters_message_does_not_overtake, 200, 2);
    suite_add_loop(suite, "copied", messages_of_another_cluster_are_delivered, 200, 2);
    suite_add(suite, "unknown", unknown_new_master_means_a_failover, 200);
    suite_add(suite, "systems", another_system_on_the_same_channels_is_ignored, 200);
    suite_add(suite, "rolling", enabling_it_one_bus_at_a_time_loses_nothing, 200);
    return suite_run(suite, argc, argv);
}
