/* it_advice_topology.c - the advice for proxies, replicas, Sentinels and Clusters. */
#include "fixtures/advice.h"
#include "harness/cluster.h"
#include "harness/middle.h"
#include "harness/rude.h"

struct query {
    struct server *server;
    const char *command, *text;
};

static bool has_text(void *user)
{
    const struct query *query = user;
    char *reply = server_text(query->server, query->command);
    bool has = strstr(reply, query->text) != NULL;
    free(reply);
    return has;
}

static void await_info(struct server *server, const char *text)
{
    ck_assert_msg(until(has_text, &(struct query){server, "INFO", text}, SOON), "no %s", text);
}

static struct server *start_replica(const struct server *master)
{
    char lines[40];
    snprintf(lines, sizeof lines, "replicaof 127.0.0.1 %d", master->port);
    return server_start_tcp(lines);
}

/* Its quorum of two rules a failover out. Sets `target`. */
static struct server *start_sentinel(int master_port)
{
    char lines[160];
    snprintf(lines, sizeof lines,
             "sentinel monitor m 127.0.0.1 %d 2\nsentinel down-after-milliseconds m 60000",
             master_port);
    struct server *sentinel = server_plan(true, lines);
    sentinel->sentinel = true;
    server_run(sentinel);
    snprintf(target, sizeof target, "redis-sentinel://127.0.0.1:%d/m", sentinel->port);
    return sentinel;
}

static const struct middle_act closes = {.kind = MIDDLE_ANSWER, .says = ""};

START_TEST(proxy_without_redis)
{
    struct middle *proxy = middle_start();
    middle_become(proxy, &closes, NULL);
    for (int tls = 0; tls < 2; tls++) {
        set_url(tls ? "rediss" : "redis", middle_port(proxy));
        await_failure(bus_with("redis.url", target, NULL), EVBUS_ESYS);
        expect_text(output, "proxy, its Redis may be down");
        expect_no_text(output, "TLS");
        TOOL(UNREACHABLE, "doctor", "-q");
        expect_text(output, "proxy, its Redis may be down");
        expect_no_text(output, "TLS");
    }
    middle_free(proxy);
}
END_TEST

START_TEST(scheme_that_has_worked_is_not_doubted)
{
    struct server *server = server_start_tcp(NULL);
    struct middle *proxy = middle_start();
    struct middle_act passes = {.kind = MIDDLE_PASS, .port = server->port};
    middle_become(proxy, &passes, NULL);
    set_url("redis", middle_port(proxy));
    evbus *bus = bus_with("redis.url", target, NULL);
    expect_connected(bus, SOON);
    middle_become(proxy, &closes, NULL);
    await_failure(bus, EVBUS_ESYS);
    expect_text(output, "proxy");
    expect_no_text(output, "rediss");
    middle_free(proxy);
    server_free(server);
}
END_TEST

START_TEST(missing_replica_is_a_warning)
{
    struct server *master =
        server_start_tcp("repl-diskless-sync no\nuser app on >x ~* &* +@all -info -role -config");
    snprintf(target, sizeof target, "redis://app:x@127.0.0.1:%d", master->port);
    TOOL(0, "doctor", "-qX", "publish.replicas=1");
    expect_text(
        output,
        "0 of 1 required replicas keep up. Restore the replicas, or lower publish.replicas");
    struct server *replica = start_replica(master);
    await_info(replica, "master_link_status:up");
    TOOL(0, "doctor", "-X", "publish.replicas=1");
    expect_text(output, "enough for publish.replicas=1");
    server_free(replica);
    server_free(master);
}
END_TEST

START_TEST(silent_replica_does_not_count)
{
    struct rude *master = rude_start();
    rude_answer(master, "WAIT", ":1\r\n", 0);
    rude_answer(master, "INFO", "$46\r\nconnected_slaves:1\r\nslave0:state=online,lag=30\r\n", 0);
    snprintf(target, sizeof target, "redis://127.0.0.1:%d", rude_port(master));
    TOOL(0, "doctor", "-qX", "publish.replicas=1", "-X", "history.enabled=no");
    expect_text(output, "0 of 1 required replicas");
    rude_free(master);
}
END_TEST

START_TEST(syncing_replica_needs_time)
{
    struct server *master =
        server_start_tcp("repl-diskless-sync yes\nrepl-diskless-sync-delay 600");
    struct server *replica = start_replica(master);
    await_info(master, "state=wait_bgsave");
    struct server *sentinel = start_sentinel(master->port);
    await_info(sentinel, "slaves=1");
    TOOL(0, "doctor", "-qX", "publish.replicas=1");
    expect_text(output, "Wait for the replicas that are still syncing");
    expect_text(output, "no replica of m is in sync");
    expect_no_text(output, "replicaof");
    server_free(sentinel);
    server_free(replica);
    server_free(master);
}
END_TEST

START_TEST(sentinel_failover_is_compared_with_outbox_age)
{
    struct server *master = server_start_tcp(NULL), *sentinel = start_sentinel(master->port);
    TOOL(0, "doctor", "-q");
    expect_no_text(output, "outbox.age");
    TOOL(0, "doctor", "-qX", "outbox.age=60s");
    expect_text(output, "Set outbox.age=126s, or lower down-after-milliseconds");
    TOOL(0, "doctor", "-qX", "outbox.age=126s");
    expect_no_text(output, "outbox.age");
    ck_assert_int_eq(server_command(sentinel, "SENTINEL SET m down-after-milliseconds 30000"), 0);
    TOOL(0, "doctor", "-qX", "outbox.age=60s");
    expect_no_text(output, "outbox.age");
    server_free(sentinel);
    server_free(master);
}
END_TEST

START_TEST(cluster_failover_is_compared_with_outbox_age)
{
    struct cluster cluster;
    cluster_start(&cluster, 1, true);
    snprintf(target, sizeof target, "%s", cluster.url);
    ck_assert_int_eq(server_command(cluster.node[0], "CONFIG SET cluster-node-timeout 40000"), 0);
    TOOL(0, "doctor", "-q");
    expect_no_text(output, "outbox.age");
    TOOL(0, "doctor", "-qX", "outbox.age=60s");
    expect_text(output, "Set outbox.age=126s, or lower cluster-node-timeout");
    TOOL(0, "doctor", "-qX", "outbox.age=126s");
    expect_no_text(output, "outbox.age");
    cluster_free(&cluster);
}
END_TEST

START_TEST(reported_master_is_not_blamed_on_the_settings)
{
    struct server *master = server_start_tcp(NULL), *sentinel = start_sentinel(master->port);
    ck_assert_int_eq(server_command(master, "REPLICAOF 127.0.0.1 %d", server_free_port()), 0);
    TOOL(UNREACHABLE, "doctor", "-q");
    expect_text(output, "failover may be in progress");
    expect_no_text(output, "redis.host");
    server_free(master);
    TOOL(UNREACHABLE, "doctor", "-q");
    expect_text(output, "wait for a failover");
    expect_no_text(output, "in the settings");
    server_free(sentinel);
}
END_TEST

#define LOADING "-LOADING Redis is loading the dataset in memory\r\n"

static const struct {
    const char *topology, *command, *reply, *advice;
} unready[] = {
    {"sentinel", "PING", "", "stopped or overloaded"},
    {"sentinel", "SENTINEL", "", "stopped or overloaded"},
    {"cluster", "HELLO", "", "stopped or overloaded"},
    {"cluster", "CLUSTER", "", "stopped or overloaded"},
    {"cluster", "HELLO", LOADING, "still loading"},
    {"cluster", "CLUSTER", LOADING, "still loading"},
    {"cluster", "CLUSTER", "-MASTERDOWN Link with MASTER is down\r\n", "is syncing"},
    {"cluster", "CLUSTER", "-BUSY Redis is busy running a script\r\n", "SCRIPT KILL"},
};

START_TEST(unready_server_is_not_blamed_on_the_settings)
{
    struct rude *server = rude_start();
    rude_answer(server, unready[_i].command, unready[_i].reply, 0);
    snprintf(target, sizeof target, "redis-%s://127.0.0.1:%d", unready[_i].topology,
             rude_port(server));
    TOOL(UNREACHABLE, "doctor", "-qW", unready[_i].reply[0] ? "30s" : "200ms");
    expect_text(output, unready[_i].advice);
    expect_no_text(output, "redis.host");
    rude_free(server);
}
END_TEST

START_TEST(tls_advice_covers_all_servers)
{
    struct cert cert = cert_make("one", (struct cert_wish){.name = "one", .alt = "DNS:one.test"});
    struct server *master = server_plan_tls(&cert, cert.cert, NULL);
    server_run(master);
    struct server *sentinel = start_sentinel(master->tls_port);
    snprintf(target, sizeof target, "rediss-sentinel://127.0.0.1:%d/m", sentinel->port);
    TOOL(REFUSED, "doctor", "-qX", "sentinel.tls=no", "--cacert", cert.cert);
    expect_text(output, "announce-hostnames");
    expect_text(output, "a name that all servers' certificates have");
    TOOL(REFUSED, "pub", "-X", "sentinel.tls=no", "--cacert", cert.cert, "t");
    expect_text(output, "all their certificates need that name)");
    server_free(sentinel);
    server_free(master);
}
END_TEST

static evbus *join_group(const char *address, const char *sharding, atomic_int *jobs)
{
    evbus *bus = bus_with("redis.url", address, "cluster.sharding", sharding, NULL);
    evbus_sub *sub = bus_subscribe(bus, "order.paid", "group=invoices", handle_count, jobs);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    return bus;
}

/* Through redis.host, a Cluster with one master gets the keys of a single server. */
START_TEST(cluster_names_imported_groups)
{
    struct cluster cluster;
    atomic_int jobs = 0;
    char key[100];
    cluster_start(&cluster, 1, false);
    snprintf(target, sizeof target, "redis://127.0.0.1:%d", cluster.node[0]->port);
    bus_end(join_group(target, "yes", &jobs));
    TOOL(0, "pub", "order.paid");

    snprintf(target, sizeof target, "%s", cluster.url);
    bus_end(join_group(target, "yes", &jobs));
    ck_assert_int_eq(atomic_load(&jobs), 0);
    TOOL(0, "pub", "-v", "other");
    expect_text(output, "group invoices:evbus:events:order.paid");
    TOOL(0, "doctor", "-q");
    expect_text(output, "cluster.sharding=no");
    expect_text(output, "delete the key ");

    ck_assert_int_eq(sscanf(strstr(output, "delete the key "), "delete the key %99[^,]", key), 1);
    ck_assert_int_eq(server_command(cluster.node[0], "DEL %s", key), 1);
    evbus *bus = join_group(target, "no", &jobs);
    expect_count(&jobs, 1, SOON);
    TOOL(0, "doctor", "-qX", "cluster.sharding=no");
    expect_no_text(output, "sharding");
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

START_TEST(cluster_accepts_its_own_groups)
{
    struct cluster cluster;
    atomic_int jobs = 0;
    cluster_start(&cluster, 1, false);
    snprintf(target, sizeof target, "%s", cluster.url);
    bus_end(join_group(target, "yes", &jobs));
    TOOL(0, "doctor", "-q");
    expect_no_text(output, "sharding");
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("advice_topology");
    suite_add(suite, NULL, proxy_without_redis, 120);
    suite_add(suite, NULL, scheme_that_has_worked_is_not_doubted, 120);
    suite_add(suite, NULL, missing_replica_is_a_warning, 120);
    suite_add(suite, NULL, silent_replica_does_not_count, 120);
    suite_add(suite, NULL, syncing_replica_needs_time, 120);
    suite_add(suite, NULL, sentinel_failover_is_compared_with_outbox_age, 120);
    suite_add(suite, NULL, cluster_failover_is_compared_with_outbox_age, 120);
    suite_add(suite, NULL, reported_master_is_not_blamed_on_the_settings, 120);
    suite_add_loop(suite, NULL, unready_server_is_not_blamed_on_the_settings, 120,
                   EVB_COUNT(unready));
    suite_add(suite, NULL, tls_advice_covers_all_servers, 120);
    suite_add(suite, NULL, cluster_names_imported_groups, 120);
    suite_add(suite, NULL, cluster_accepts_its_own_groups, 120);
    return suite_run(suite, argc, argv);
}
