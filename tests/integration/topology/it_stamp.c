/* it_stamp.c - cluster.stamp in a sharded Cluster: stored events name their master, and a subscriber
 * rejects those of another master. */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/cluster.h"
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

static struct cluster cluster;
static int published;

static int owner(void)
{
    return cluster_owner(&cluster, evb_slot_of(TAG));
}

static evbus *open_bus(const char *stamp, const char *coalesce)
{
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.stamp", stamp, "cluster.patterns",
                          "yes", "publish.coalesce", coalesce, "reconnect.backoff.max", "200ms",
                          "lease.ttl", "10m", NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void publish(evbus *bus, int count)
{
    for (int i = 0; i < count; i++) {
        char number[16];
        snprintf(number, sizeof number, "%d", published++);
        bus_publish(bus, TYPE, number);
    }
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
static char *publish_and_capture(evbus *bus)
{
    redisContext *client = redisConnectUnix(cluster.node[owner()]->socket);
    ck_assert(client && !client->err);
    freeReplyObject(redisCommand(client, "SSUBSCRIBE " CHANNEL));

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
    char *message = publish_and_capture(bus), stamp[40];
    char *id = server_text(cluster.node[owner()], "CLUSTER MYID");
    snprintf(stamp, sizeof stamp, ",\"evbusmaster\":\"%.8s\"}", id);
    ck_assert_msg(strstr(message, stamp), "no %s in %s", stamp, message);
    free(id);
    free(message);
}

START_TEST(messages_name_the_current_master_only_on_request)
{
    cluster_start(&cluster, 2, false);
    evbus *usual = bus_with("redis.url", cluster.url, NULL), *stamping = open_bus("yes", "no");

    char *message = publish_and_capture(usual);
    ck_assert_ptr_null(strstr(message, "evbusmaster"));
    free(message);
    bus_end(usual);

    expect_stamp_of_owner(stamping);
    cluster_move(&cluster, evb_slot_of(TAG), 1 - owner());
    expect_stamp_of_owner(stamping);

    bus_end(stamping);
    cluster_free(&cluster);
}
END_TEST

/* The master relays a message of its predecessor, which is not in the subscribers' history. */
START_TEST(a_former_masters_message_does_not_overtake)
{
    cluster_start(&cluster, 2, false);
    evbus *other_history = bus_with("redis.url", cluster.url, "cluster.stamp", "yes", "key.prefix",
                                    "other:", "channel.prefix", "evbus:events:", NULL);
    published = 2;
    char *late = publish_and_capture(other_history);
    bus_end(other_history);
    cluster_move(&cluster, evb_slot_of(TAG), 1 - owner());

    atomic_int plain = 0, durable = 0;
    evbus *from = open_bus("yes", "no"), *to = open_bus("yes", "no");
    must_subscribe(to, TYPE, NULL, count_in_order, &plain);
    must_subscribe(to, TYPE, "durable=d", count_in_order, &durable);
    published = 0;
    publish(from, 1);
    expect_count(&plain, 1, SOON);
    expect_count(&durable, 1, SOON);

    ck_assert_int_eq(server_command(cluster.node[owner()], "SPUBLISH " CHANNEL " %s", late), 1);
    publish(from, 3);
    expect_count(&plain, 4, SOON);
    expect_count(&durable, 4, SOON);

    free(late);
    bus_end(to);
    bus_end(from);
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
    suite_add(suite, "message", messages_name_the_current_master_only_on_request, 200);
    suite_add(suite, "late", a_former_masters_message_does_not_overtake, 200);
    suite_add(suite, "rolling", enabling_it_one_bus_at_a_time_loses_nothing, 200);
    return suite_run(suite, argc, argv);
}
