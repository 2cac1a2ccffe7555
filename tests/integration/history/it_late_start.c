/* it_late_start.c - a subscription that Redis is slow to confirm gets the events since its creation
 * from the history. A blocked or unstarted loop delays the confirmation. */
#include "bus/bus.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/commandstats.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_libevent.h>
#include <event2/event.h>
#include <stdio.h>

/* The bus knows the server's time within a round trip, which a pause of the test can lengthen. */
enum { MARGIN_US = 1500000 };
enum { EARLIER = 1, MANY = 2000 }; /* the publisher number of events from before subscribing */

static struct server *server;
static evbus *publisher;
static struct recorder got;
static atomic_int is_held;

static void set_up(const char *lines)
{
    server = server_start(lines);
    publisher = server_bus(server, NULL);
    recorder_init(&got);
}

static void tear_down(evbus *bus)
{
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    bus_end(bus);
    bus_end(publisher);
    recorder_fini(&got);
    server_free(server);
}

/* Odd numbers have the type price.a, and even ones price.b. */
static void publish(int who, int first, int last)
{
    for (int n = first; n <= last; n++)
        must(publish_numbered(publisher, n % 2 ? "price.a" : "price.b", who, n) >= 0);
    must(evbus_flush(publisher, SOON) == 0);
}

static evbus_sub *subscribe_late(evbus *bus, const char *options)
{
    expect_connected(bus, SOON);
    bus_hold_loop(bus, &is_held);
    publish(EARLIER, 1, 2);
    evbus_sub *sub = bus_subscribe(bus, "price.*", options, recorder_handle, &got);
    nap_us(MARGIN_US);
    publish(0, 1, 10);
    is_held = 0;
    return sub;
}

static void expect_exactly(int count)
{
    EXPECT_SOON(recorder_has(&got, 0, count));
    recorder_expect_perfect(&got, "the subscription", 1, &count);
    ck_assert_int_eq(recorder_received(&got), count);
}

static const char *const kinds[] = {NULL, "deliver=workers", "deliver=inline", "full=drop-oldest",
                                    "claim=c"};

static int64_t subscribe_and_time_ms(evbus *bus, int number, evbus_sub **sub)
{
    char type[32];
    snprintf(type, sizeof type, "job.%d", number);
    int64_t since_us = now_us();
    must(*sub = evbus_subscribe(bus, type, NULL, recorder_handle, &got));
    return (now_us() - since_us) / 1000;
}

/* A call that has waited its whole time has to read the history instead. */
START_TEST(call_returns_with_the_confirmation)
{
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    for (int i = 0; i < 5; i++) {
        evbus_sub *sub;
        memset(bus->channel_waits, 0, sizeof bus->channel_waits);
        EVB_PARTITIONS(bus, part)
            atomic_store(&part->redis.is_distant, false);
        ck_assert(subscribe_and_time_ms(bus, i, &sub) >= 50 || evbus_sub_wait(sub, 0) == 0);
        evbus_unsubscribe(sub);
    }
    tear_down(bus);
}
END_TEST

START_TEST(calls_stop_waiting_for_a_blocked_loop)
{
    enum { CALLS = 1000 }; /* nearly a minute, if each waited */
    static evbus_sub *subs[CALLS];
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    bus_hold_loop(bus, &is_held);

    int waits = 0;
    for (int i = 0; i < CALLS; i++)
        waits += subscribe_and_time_ms(bus, i, &subs[i]) >= 50;
    ck_assert_int_lt(waits, 50);

    is_held = 0;
    for (int i = 0; i < CALLS; i++)
        evbus_unsubscribe(subs[i]);
    tear_down(bus);
}
END_TEST

START_TEST(connected_bus_reads_since_the_call)
{
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    must_confirm(subscribe_late(bus, kinds[_i]));
    publish(0, 11, 20);
    expect_exactly(20);
    tear_down(bus);
}
END_TEST

START_TEST(events_of_another_channel_keep_their_order)
{
    atomic_int others = 0;
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    must_subscribe(bus, "price.b", NULL, handle_count, &others);
    publish(EARLIER, 1, 2);
    expect_count(&others, 1, SOON);
    bus_hold_loop(bus, &is_held);
    evbus_sub *sub = bus_subscribe(bus, "price.*", NULL, recorder_handle, &got);
    nap_us(MARGIN_US);
    publish(0, 1, 10);
    is_held = 0;
    must_confirm(sub);
    publish(0, 11, 12);
    expect_exactly(12);
    expect_count(&others, 7, SOON);
    ck_assert_int_eq(others, 7);
    tear_down(bus);
}
END_TEST

enum { HOUR_MS = 3600 * 1000 };

/* The subscription seems new until its first event has arrived. */
static int age_and_record(evbus_sub *sub, evbus_event *event, void *user)
{
    if (recorder_received(user) == 0)
        sub->created_ms -= HOUR_MS;
    return recorder_handle(sub, event, user);
}

START_TEST(early_event_of_another_channel_is_not_repeated)
{
    if (server_skip_in_cluster("the event and the confirmation must share a connection"))
        return;
    atomic_int others = 0;
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    must_subscribe(bus, "price.b", NULL, handle_count, &others);
    bus_hold_loop(bus, &is_held);
    evbus_sub *sub = bus_subscribe(bus, "price.*", "deliver=inline", age_and_record, &got);
    sub->created_ms += HOUR_MS;
    nap_us(MARGIN_US);
    publish(0, 2, 3);
    server_command(server, "PING"); /* Redis has now written the event */
    server_stop(server);
    is_held = 0;
    EXPECT_SOON(recorder_has(&got, 0, 2));
    server_continue(server);

    EXPECT_SOON(recorder_has(&got, 0, 3));
    ck_assert_int_eq(recorder_received(&got), 2);
    tear_down(bus);
}
END_TEST

static bool has_after_a_round(struct event_base *base, int number)
{
    event_base_loop(base, EVLOOP_NONBLOCK);
    return recorder_has(&got, 0, number);
}

/* Events keep coming during the handshake. */
START_TEST(first_connection_reads_since_the_call)
{
    set_up(NULL);
    struct event_base *base = event_base_new();
    evbus_config *config = server_config(server, NULL);
    evbus *bus = evbus_open_on(base, config);
    evbus_config_free(config);
    publish(EARLIER, 1, 2);
    bus_subscribe(bus, "price.*", NULL, recorder_handle, &got);
    nap_us(MARGIN_US);

    int count = 10;
    publish(0, 1, count);
    for (struct wait w = wait_for(SOON); !recorder_received(&got) && wait_more(&w); count++) {
        event_base_loop(base, EVLOOP_ONCE | EVLOOP_NONBLOCK);
        publish(0, count + 1, count + 1);
    }
    EXPECT_SOON(has_after_a_round(base, count));
    expect_exactly(count);
    tear_down(bus);
    event_base_loop(base, EVLOOP_NONBLOCK);
    event_base_free(base);
}
END_TEST

START_TEST(reconnecting_repeats_nothing)
{
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    must_confirm(subscribe_late(bus, NULL));
    expect_exactly(10);
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_stat(bus, "connects", 2, SOON);
    publish(0, 11, 12);
    expect_exactly(12);
    tear_down(bus);
}
END_TEST

static const char *const users[] = {
    "user app on nopass ~* &* +@all -xrange",                              /* no reads */
    "user app on nopass ~* &* +@all -eval -evalsha",                       /* no history */
    "user app on nopass ~* resetchannels &*:price.b &evbus:inbox:* +@all", /* no price.* */
};

/* The subscription gets the even numbers through another subscription's channel. */
START_TEST(live_events_arrive_without_a_read)
{
    if (server_skip_in_cluster("the user exists on one node"))
        return;
    atomic_int others = 0;
    set_up(users[_i]);
    evbus *bus = server_bus(server, "redis.username", "app", "redis.password", "any", NULL);
    must_subscribe(bus, "price.b", NULL, handle_count, &others);
    subscribe_late(bus, NULL);
    for (int n = 2; n <= 10; n += 2)
        EXPECT_SOON(recorder_has(&got, 0, n));
    publish(0, 12, 12);
    EXPECT_SOON(recorder_has(&got, 0, 12));
    ck_assert_int_eq(got.doubled + got.reordered, 0);
    tear_down(bus);
}
END_TEST

START_TEST(many_subscriptions_share_their_reads)
{
    if (server_skip_in_cluster("it counts the commands of one node"))
        return;
    atomic_int count = 0;
    static evbus_sub *subs[MANY];
    char type[32];
    set_up(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    bus_hold_loop(bus, &is_held);
    for (int i = 0; i < MANY; i++) {
        snprintf(type, sizeof type, "room.%d", i);
        must(subs[i] = evbus_subscribe(bus, type, NULL, handle_count, &count));
    }
    nap_us(MARGIN_US);
    for (int i = 0; i < MANY; i += 10) {
        snprintf(type, sizeof type, "room.%d", i);
        bus_publish(publisher, type, "1");
    }
    must(evbus_flush(publisher, SOON) == 0);

    long long before = server_calls(server, "eval") + server_calls(server, "evalsha");
    is_held = 0;
    expect_count(&count, MANY / 10, SOON);
    ck_assert_int_lt(server_calls(server, "eval") + server_calls(server, "evalsha") - before,
                     MANY / 2);
    for (int i = 0; i < MANY; i++)
        evbus_unsubscribe(subs[i]);
    tear_down(bus);
}
END_TEST

START_TEST(pattern_reads_each_partition_of_a_cluster)
{
    if (server_is_redis_6()) {
        suite_skip("sharding needs Redis 7.0");
        return;
    }
    struct cluster cluster;
    cluster_start(&cluster, 3, false);
    recorder_init(&got);
    publisher = bus_with("redis.url", cluster.url, NULL);
    evbus *bus = bus_with("redis.url", cluster.url, "cluster.patterns", "yes", NULL);
    must_confirm(subscribe_late(bus, NULL));
    publish(0, 11, 12);
    EXPECT_SOON(recorder_lost(&got, 0, 12) == 0);
    ck_assert_int_eq(recorder_received(&got), 12);
    bus_end(bus);
    bus_end(publisher);
    recorder_fini(&got);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("late_start");
    suite_add_loop(suite, "connected", connected_bus_reads_since_the_call, 120, 5);
    suite_add(suite, "overlap", events_of_another_channel_keep_their_order, 120);
    suite_add(suite, "overlap", early_event_of_another_channel_is_not_repeated, 120);
    suite_add(suite, "first_connection", first_connection_reads_since_the_call, 120);
    suite_add(suite, "reconnect", reconnecting_repeats_nothing, 120);
    suite_add_loop(suite, "unreadable", live_events_arrive_without_a_read, 120, 3);
    suite_add(suite, "many", many_subscriptions_share_their_reads, 120);
    suite_add(suite, "cluster", pattern_reads_each_partition_of_a_cluster, 120);
    suite_add(suite, "call_waits", call_returns_with_the_confirmation, 120);
    suite_add(suite, "wait_budget", calls_stop_waiting_for_a_blocked_loop, 120);
    return suite_run(suite, argc, argv);
}
