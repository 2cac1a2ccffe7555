/*
 * it_cut_off.c - servers that a network partition has left behind: a master that refuses writes, an
 * outdated Sentinel, and a Cluster node that was replaced without knowing it. The tests put the
 * servers into these states by command; `make check-partition` cuts real links.
 */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/commandstats.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static void command(struct server *server, const char *text)
{
    ck_assert_msg(server_command(server, text) >= 0, "%s: %s", text, server_error());
}

static void await_calls(struct server *server, const char *name, long more)
{
    long long wanted = server_calls(server, name) + more;
    for (struct wait w = wait_for(SOON); server_calls(server, name) < wanted;)
        ck_assert_msg(wait_more(&w), "too few calls of %s", name);
}

static void publish(evbus *bus, const char *type, int flags, int delay_ms)
{
    evbus_event *event = evbus_event_new(type);
    if (delay_ms)
        ck_assert_int_eq(evbus_event_set_delay(event, delay_ms), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, flags), 0);
    evbus_event_unref(event);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
}

static void join(evbus *bus, atomic_int *handled)
{
    must_subscribe(bus, "job", "group=g", handle_count, handled);
}

/* ---- the failover window ---- */

/* Without INFO, the bus takes a deleted mark for a failover. */
static evbus *open_publisher(struct server *master, const char *history)
{
    command(master, "ACL SETUSER app on nopass allkeys allchannels +@all -info");
    return server_bus(master, "redis.username", "app", "redis.password", "any", "failover.window",
                      "10s", "redis.ping.interval", "400ms", "history.enabled", history, NULL);
}

static void outlast_window(evbus *bus, struct server *master, bool publishes)
{
    for (int step = 0; step < 30; step++) {
        long long beats = server_calls(master, "hello");
        ck_assert_int_ge(evbus_clock_advance(500, NULL, NULL), 0);
        EXPECT_SOON(server_calls(master, "hello") != beats);
        if (publishes)
            publish(bus, "tick", EVBUS_NO_HISTORY, 0);
    }
}

static void expect_empty_window(evbus *bus, struct server *master)
{
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "failover_events") > 0;) {
        ck_assert(wait_more(&w));
        outlast_window(bus, master, false);
    }
}

static const struct {
    const char *type, *history;
    int delay_ms;
    bool publishes_unstored;
} stored[] = {
    {"event", "yes", 0, false},
    {"event", "yes", 0, true},
    {"job", "no", 0, false},
    {"scheduled", "no", 3600000, false},
};

START_TEST(stored_event_is_resent_after_a_long_refusal)
{
    atomic_int handled = 0;
    struct server *master = server_start(NULL);
    evbus *worker = server_bus(master, NULL), *bus;
    join(worker, &handled);
    bus_end(worker);
    bus = open_publisher(master, stored[_i].history);
    if (!strcmp(stored[_i].type, "job"))
        command(master, "ACL SETUSER app -@write +set +xadd");
    publish(bus, stored[_i].type, 0, stored[_i].delay_ms);
    command(master, "CONFIG SET min-replicas-to-write 1");
    outlast_window(bus, master, stored[_i].publishes_unstored);

    command(master, "CONFIG SET min-replicas-to-write 0");
    ck_assert_int_eq(server_command(master, "DEL evbus:history:{0}:mark:%s", evbus_node(bus)), 1);
    command(master, "CLIENT KILL USER app");
    expect_stat(bus, "resent", 1, SOON);
    expect_empty_window(bus, master);
    bus_end(bus);
    server_free(master);
}
END_TEST

START_TEST(window_ages_without_write_permission)
{
    struct server *master = server_start(NULL);
    evbus *bus = open_publisher(master, "no");
    publish(bus, "scheduled", 0, 3600000);
    command(master, "ACL SETUSER app -set");
    expect_empty_window(bus, master);
    bus_end(bus);
    server_free(master);
}
END_TEST

static bool has_client_with(struct server *server, const char *text)
{
    char *clients = server_text(server, "CLIENT LIST");
    bool found = strstr(clients, text) != NULL;
    free(clients);
    return found;
}

/* Behind a blocked trial write, the heartbeat's HELLO would get no answer. */
START_TEST(heartbeat_precedes_the_trial_write_in_a_pause)
{
    if (server_is_redis_6()) {
        suite_skip("Redis 6.0 cannot pause only writes");
        return;
    }
    struct server *master = server_start(NULL);
    evbus *bus = server_bus(master, "failover.window", "60s", "redis.ping.interval", "100ms", NULL);
    publish(bus, "event", 0, 0);
    await_calls(master, "set", 1);

    command(master, "CLIENT PAUSE 100000 WRITE");
    EXPECT_SOON(has_client_with(master, " flags=b"));
    ck_assert(!has_client_with(master, " cmd=set "));

    command(master, "CLIENT UNPAUSE");
    await_calls(master, "set", 1);
    bus_end(bus);
    server_free(master);
}
END_TEST

START_TEST(bus_without_stored_events_tries_no_write)
{
    struct server *master = server_start(NULL);
    evbus *bus = open_publisher(master, "yes");
    publish(bus, "event", 0, 0);
    expect_empty_window(bus, master);
    long long writes = server_calls(master, "set");
    publish(bus, "tick", EVBUS_NO_HISTORY, 0);
    expect_empty_window(bus, master);
    ck_assert_int_eq(server_calls(master, "set"), writes);
    bus_end(bus);
    server_free(master);
}
END_TEST

/* ---- Sentinel ---- */

static struct server *start_sentinel(int master_port, int peer_port)
{
    char lines[200];
    snprintf(lines, sizeof lines,
             "sentinel monitor mymaster 127.0.0.1 %d 2\n"
             "sentinel known-sentinel mymaster 127.0.0.1 %d %040d",
             master_port, peer_port, peer_port);
    struct server *sentinel = server_plan(true, lines);
    sentinel->sentinel = true;
    server_run(sentinel);
    return sentinel;
}

static evbus *open_with_sentinels(const struct server *first, const struct server *second)
{
    char hosts[40];
    snprintf(hosts, sizeof hosts, "127.0.0.1:%d,127.0.0.1:%d", first->port, second->port);
    return bus_with("sentinel.hosts", hosts, "reconnect.backoff.max", "200ms", NULL);
}

START_TEST(new_bus_leaves_an_unreachable_master_of_the_same_epoch)
{
    struct server *master = server_start_tcp(NULL);
    struct server *outdated = start_sentinel(server_free_port(), server_free_port());
    struct server *current = start_sentinel(master->port, server_free_port());
    evbus *bus = open_with_sentinels(outdated, current);
    publish(bus, "event", 0, 0);
    bus_end(bus);
    server_free(outdated);
    server_free(current);
    server_free(master);
}
END_TEST

/* The outdated Sentinel is listed second or third. It must not be the first to answer, because
 * with equal epochs the bus would use its master. */
START_TEST(new_bus_waits_for_a_master_that_two_sentinels_name)
{
    struct server *master = server_start_tcp(NULL), *former = server_start_tcp(NULL);
    struct server *sentinels[3];
    char hosts[60];
    server_kill(master);
    for (int i = 0; i < 3; i++)
        sentinels[i] = start_sentinel((i == _i + 1 ? former : master)->port, server_free_port());
    snprintf(hosts, sizeof hosts, "127.0.0.1:%d,127.0.0.1:%d,127.0.0.1:%d", sentinels[0]->port,
             sentinels[1]->port, sentinels[2]->port);
    server_stop(sentinels[_i + 1]);
    evbus *bus = bus_with("sentinel.hosts", hosts, "reconnect.backoff.max", "200ms", NULL);
    bus_publish(bus, "event", "1");
    EXPECT_SOON(evbus_stat(bus, "connect_errors") != 0);
    server_continue(sentinels[_i + 1]);
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "connect_errors") < 10;) {
        ck_assert_int_eq(server_command(former, "DBSIZE"), 0);
        ck_assert(wait_more(&w));
    }
    server_run(master);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    ck_assert_int_eq(server_command(master, "XLEN evbus:history:{0}"), 1);
    bus_end(bus);
    for (int i = 0; i < 3; i++)
        server_free(sentinels[i]);
    server_free(former);
    server_free(master);
}
END_TEST

START_TEST(short_program_publishes_without_a_second_sentinel)
{
    enum { STOPPED, SILENT, HIDDEN };
    struct server *master = server_start_tcp(NULL);
    struct server *second = start_sentinel(master->port, server_free_port());
    struct server *first = start_sentinel(master->port, second->port);
    if (_i == STOPPED)
        server_kill(second);
    else
        server_stop(second);
    evbus *bus = open_with_sentinels(first, _i == HIDDEN ? first : second);
    bus_publish(bus, "event", "1");
    must(evbus_close(bus, suite_stretched(500)) == 0);
    ck_assert_int_eq(server_command(master, "XLEN evbus:history:{0}"), 1);
    bus_end(bus);
    server_free(first);
    server_free(second);
    server_free(master);
}
END_TEST

/* ---- Cluster ---- */

/* The master ignores its replica from now on, and answers CLUSTERDOWN. */
static void cut_off(struct server *master, struct server *replica)
{
    char *id = server_text(replica, "CLUSTER MYID");
    ck_assert_int_eq(server_command(master, "CLUSTER FORGET %s", id), 0);
    free(id);
    command(master, "CLUSTER DELSLOTS 0");
}

START_TEST(bus_stays_after_clusterdown_until_another_master_is_named)
{
    struct cluster cluster;
    atomic_int handled = 0;
    char nodes[40];
    cluster_start(&cluster, 1, true);
    struct server *master = cluster.node[0], *replica = cluster.node[1];
    snprintf(nodes, sizeof nodes, "127.0.0.1:%d,127.0.0.1:%d", master->port, replica->port);
    evbus *bus = bus_with("cluster.nodes", nodes, "cluster.sharding", _i ? "yes" : "no",
                          "reconnect.backoff.max", "200ms", "redis.ping.interval", "10m",
                          "outbox.age", "10m", NULL);
    join(bus, &handled);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_claim(bus, "before", 60000, suite_patience(SOON)), 1);
    cluster_await_replica(&cluster, 0);
    cut_off(master, replica);
    bus_publish(bus, "job", "1");
    await_calls(replica, "cluster|slots", 1);
    await_calls(master, "cluster|slots", 1);
    ck_assert_int_eq(evbus_stat(bus, "disconnects"), 0);

    cluster_await_failover(&cluster, 0);
    expect_count(&handled, 1, SOON);
    expect_connected(bus, SOON);
    for (struct wait w = wait_for(SOON); evbus_claim(bus, "after", 60000, SOON) != 1;)
        must(wait_more(&w));
    /* Partitions that have sent nothing have moved too. */
    for (struct wait w = wait_for(SOON); _i;) {
        char *channels = server_text(master, "PUBSUB SHARDCHANNELS");
        bool is_unused = !channels[0];
        free(channels);
        if (is_unused)
            break;
        ck_assert(wait_more(&w));
    }
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("cut off");
    suite_add_loop(suite, "refusal", stored_event_is_resent_after_a_long_refusal, 120,
                   sizeof stored / sizeof *stored);
    suite_add(suite, "denied", window_ages_without_write_permission, 120);
    suite_add(suite, "pause", heartbeat_precedes_the_trial_write_in_a_pause, 120);
    suite_add(suite, "unstored", bus_without_stored_events_tries_no_write, 120);
    suite_add_realtime(suite, "unreachable", new_bus_leaves_an_unreachable_master_of_the_same_epoch,
                       120);
    suite_realtime(suite_add_loop(suite, "restart",
                                  new_bus_waits_for_a_master_that_two_sentinels_name, 120, 2));
    suite_realtime(
        suite_add_loop(suite, "short", short_program_publishes_without_a_second_sentinel, 120, 3));
    suite_add_loop(suite, "clusterdown", bus_stays_after_clusterdown_until_another_master_is_named,
                   120, 2);
    return suite_run(suite, argc, argv);
}
