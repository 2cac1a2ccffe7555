/* limit_redis.c - delivery and order while Redis hangs, restarts or fails over, in real time. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/sentinel.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "limits/scenario.h"
#include <pthread.h>
#include <stdio.h>

enum { FAILOVER_WINDOW = MINUTE };
/* A replica that is much further behind is not promoted. */
enum { REPLICA_LAG = 3 * SECOND, LAGGING_EVENTS = REPLICA_LAG }; /* one each ms */
enum { ROLLBACK_WAIT = 15 * SECOND };

static struct source source = {.type = "price.changed", .bytes = SMALL};

/* The hanging server later runs the commands that it had received, and the publisher resends them. */
START_TEST(every_subscriber_receives_every_event_once)
{
    enum { SUBSCRIBERS = 3, BEFORE = 1000 };
    struct server *server = server_start_tcp(NULL);
    struct tally tallies[SUBSCRIBERS];
    evbus *buses[SUBSCRIBERS];
    char url[40];
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", server->port);
    for (int i = 0; i < SUBSCRIBERS; i++) {
        tallies[i] = (struct tally){.handler_us = HANDLER_US / 3};
        buses[i] = open_bus(url, NULL);
        must_subscribe(buses[i], "price.*", NULL, tally_handle, &tallies[i]);
    }
    source.bus = buses[0];
    source_publish_flushed(&source, BEFORE);

    server_stop(server);
    source_publish_during(&source, NEAR(OUTBOX_SMALL_EVENTS), OUTAGE);
    server_continue(server);
    for (int i = 0; i < SUBSCRIBERS; i++)
        tally_expect(&tallies[i], source.count);
    for (int i = 0; i < SUBSCRIBERS; i++)
        bus_end(buses[i]);
    server_free(server);
}
END_TEST

static void *publish_through_outage(void *own_source)
{
    source_publish_during(own_source, NEAR(BURST_EVENTS) / SOURCES, OUTAGE);
    return NULL;
}

/* With appendfsync everysec and a busy disk, a killed Redis loses acknowledged events. */
START_TEST(threads_share_a_bus_and_keep_their_order)
{
    struct server *server = server_start("appendonly yes\nappendfsync always\n");
    struct tally tally = {.handler_us = HANDLER_US};
    struct source sources[SOURCES];
    pthread_t threads[SOURCES];
    evbus *subscriber = open_bus(server->url, NULL), *publisher = open_bus(server->url, NULL);
    must_subscribe(subscriber, "price.*", NULL, tally_handle, &tally);
    for (int i = 0; i < SOURCES; i++) {
        sources[i] = (struct source){publisher, source.type, .index = i, .bytes = SMALL};
        source_publish_flushed(&sources[i], 1);
    }

    server_kill_between_writes(server);
    for (int i = 0; i < SOURCES; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, publish_through_outage, &sources[i]), 0);
    for (int i = 0; i < SOURCES; i++)
        pthread_join(threads[i], NULL);
    server_run(server);
    for (int i = 0; i < SOURCES; i++)
        source_publish(&sources[i], 100); /* must not overtake the outbox */

    tally_expect(&tally, SOURCES * sources[0].count);
    bus_end(publisher);
    bus_end(subscriber);
    server_free(server);
}
END_TEST

static evbus *subscriber;
static struct tally live = {.handler_us = HANDLER_US};

static void open_buses(const char *url, const char *settings)
{
    source.bus = open_bus(url, settings);
    subscriber = open_bus(url, settings);
    must_subscribe(subscriber, "price.*", NULL, tally_handle, &live);
}

/* The master acknowledges events that its replicas never get, and dies. */
static void lose_recent_events(struct server *master, struct server **replicas, int count)
{
    source_publish_flushed(&source, 1);
    for (int i = 0; i < count; i++)
        server_stop(replicas[i]);
    ck_assert_int_eq(server_command(master, "CLIENT KILL TYPE replica"), count);
    source_publish_during(&source, LAGGING_EVENTS, REPLICA_LAG);
    server_kill(master);
    for (int i = 0; i < count; i++)
        server_continue(replicas[i]);
}

/* The running subscriber gets no resent event twice. A replay shows what the new master has. */
static void expect_all_once(void)
{
    struct tally tally = {.handler_us = HANDLER_US};
    source_publish_flushed(&source, 1);
    tally_expect(&live, source.count);
    must_subscribe(source.bus, source.type, "from=all", tally_handle, &tally);
    tally_expect(&tally, source.count);
    ck_assert_int_ge(evbus_stat(source.bus, "resent"), LAGGING_EVENTS / 2);

    /* A gap for the rollback would come late. */
    source_publish_during(&source, 100, ROLLBACK_WAIT);
    tally_expect(&live, source.count);
    bus_end(subscriber);
    bus_end(source.bus);
}

/* A running subscriber cannot check so many resent events, and may report a gap. A replay shows
 * that Redis has them all. */
START_TEST(redis_restarts_from_an_old_snapshot)
{
    struct server *server = server_start(NULL);
    struct tally tally = {.handler_us = HANDLER_US};
    source.bus = open_bus(server->url, NULL);
    source_publish_flushed(&source, 1);
    ck_assert_int_eq(server_command(server, "SAVE"), 0);
    source_publish_during(&source, NEAR(BURST_EVENTS), NEAR(FAILOVER_WINDOW));
    server_kill(server);
    server_run(server);
    source_publish_flushed(&source, 1);

    subscriber = open_bus(server->url, NULL);
    must_subscribe(subscriber, source.type, "from=all", tally_handle, &tally);
    tally_expect(&tally, source.count);
    bus_end(subscriber);
    bus_end(source.bus);
    server_free(server);
}
END_TEST

START_TEST(sentinel_fails_over)
{
    struct sentinels all;
    char settings[150];
    sentinels_start(&all, NULL);
    snprintf(settings, sizeof settings, "sentinel.hosts=%s", all.hosts);
    open_buses("", settings);
    lose_recent_events(all.data[0], all.data + 1, SENTINEL_DATA - 1);
    sentinels_fail_over(&all);
    expect_all_once();
    sentinels_end(&all);
}
END_TEST

START_TEST(cluster_fails_over)
{
    enum { MASTERS = 3 };
    struct cluster cluster;
    cluster_start(&cluster, MASTERS, true);
    open_buses(cluster.url, "cluster.sharding=no");
    source_publish_flushed(&source, 1);
    int master = 0;
    while (server_command(cluster.node[master], "DBSIZE") == 0)
        ck_assert_int_lt(++master, MASTERS);
    cluster_await_replica(&cluster, master);

    lose_recent_events(cluster.node[master], &cluster.node[MASTERS + master], 1);
    cluster_await_failover(&cluster, master);
    expect_all_once();
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("limits in faults of Redis");
    suite_add(suite, NULL, every_subscriber_receives_every_event_once, CASE_SECONDS);
    suite_add(suite, NULL, threads_share_a_bus_and_keep_their_order, CASE_SECONDS);
    suite_add(suite, NULL, redis_restarts_from_an_old_snapshot, CASE_SECONDS);
    suite_add(suite, NULL, sentinel_fails_over, CASE_SECONDS);
    suite_add(suite, NULL, cluster_fails_over, CASE_SECONDS);
    return suite_run(suite, argc, argv);
}
