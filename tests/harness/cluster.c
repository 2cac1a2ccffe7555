/* cluster.c - a Redis Cluster on loopback. */
#include "harness/cluster.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FORMING = 60000, KEYS_AT_ONCE = 100, MIGRATE_MS = 60000 };

static bool says(struct server *node, const char *command, const char *want)
{
    char *text = server_text(node, command);
    bool said = strstr(text, want) != NULL;
    free(text);
    return said;
}

static int port_of(const struct server *node)
{
    return node->tls_port ? node->tls_port : node->port;
}

static bool has_formed(void *of)
{
    const struct cluster *cluster = of;
    char size[80];
    snprintf(size, sizeof size, "cluster_known_nodes:%d\r\ncluster_size:%d\r", cluster->nodes,
             cluster->masters);
    for (int i = 0; i < cluster->nodes; i++)
        if (!says(cluster->node[i], "CLUSTER INFO", "cluster_state:ok") ||
            !says(cluster->node[i], "CLUSTER INFO", size) ||
            says(cluster->node[i], "CLUSTER NODES", "disconnected") ||
            says(cluster->node[i], "CLUSTER NODES", "handshake"))
            return false;
    return true;
}

static bool replicas_follow(void *of)
{
    const struct cluster *cluster = of;
    for (int i = cluster->masters; i < cluster->nodes; i++)
        if (!says(cluster->node[i], "INFO replication", "master_link_status:up"))
            return false;
    return true;
}

static bool replicas_are_known(void *of)
{
    const struct cluster *cluster = of;
    for (int i = 0; i < cluster->nodes; i++) {
        char *nodes = server_text(cluster->node[i], "CLUSTER NODES");
        int count = 0;
        for (const char *at = nodes; (at = strstr(at, "slave ")); at++)
            count++;
        free(nodes);
        if (count != cluster->nodes - cluster->masters)
            return false;
    }
    return true;
}

/* Sends a node's state to all earlier nodes. Gossip is slow with a long cluster-node-timeout. */
static void announce(const struct cluster *cluster, int node, const int *bus_ports)
{
    for (int i = 0; i < node; i++)
        server_command(cluster->node[node], "CLUSTER MEET 127.0.0.1 %d %d",
                       port_of(cluster->node[i]), bus_ports[i]);
}

static void name_of(struct server *node, char id[41])
{
    char *text = server_text(node, "CLUSTER MYID");
    snprintf(id, 41, "%s", text);
    free(text);
}

static void start(struct cluster *cluster, int masters, bool replicas, const struct cert *cert,
                  const char *ca_file)
{
    char lines[200], id[41];
    int bus[CLUSTER_NODES_MAX];
    *cluster = (struct cluster){.masters = masters, .nodes = replicas ? 2 * masters : masters};
    for (int i = 0; i < cluster->nodes; i++) {
        bus[i] = server_free_port();
        snprintf(lines, sizeof lines,
                 "cluster-enabled yes\ncluster-port %d\ncluster-node-timeout 600000\n"
                 "repl-diskless-sync-delay 0\ncluster-replica-validity-factor 0\ntls-cluster %s\n",
                 bus[i], cert ? "yes" : "no");
        cluster->node[i] = cert ? server_plan_tls(cert, ca_file, lines) : server_plan(true, lines);
        server_run(cluster->node[i]);
        if (i < masters)
            ck_assert_int_ge(server_command(cluster->node[i], "CLUSTER ADDSLOTSRANGE %d %d",
                                            CLUSTER_SLOTS * i / masters,
                                            CLUSTER_SLOTS * (i + 1) / masters - 1),
                             0);
        ck_assert_int_ge(server_command(cluster->node[i], "CLUSTER SET-CONFIG-EPOCH %d", i + 1), 0);
        announce(cluster, i, bus);
    }
    snprintf(cluster->url, sizeof cluster->url, "redis%s-cluster://127.0.0.1:%d", cert ? "s" : "",
             port_of(cluster->node[0]));
    ck_assert(until(has_formed, cluster, FORMING));
    for (int i = masters; i < cluster->nodes; i++) {
        name_of(cluster->node[i - masters], id);
        ck_assert_int_ge(server_command(cluster->node[i], "CLUSTER REPLICATE %s", id), 0);
        announce(cluster, i, bus);
    }
    ck_assert(until(replicas_follow, cluster, FORMING));
    ck_assert(until(replicas_are_known, cluster, FORMING));
    ck_assert(until(has_formed, cluster, FORMING));
}

void cluster_start(struct cluster *cluster, int masters, bool replicas)
{
    start(cluster, masters, replicas, NULL, NULL);
}

void cluster_start_tls(struct cluster *cluster, int masters, const struct cert *cert,
                       const char *ca_file)
{
    start(cluster, masters, false, cert, ca_file);
}

void cluster_free(struct cluster *cluster)
{
    for (int i = 0; i < cluster->nodes; i++)
        server_free(cluster->node[i]);
}

int cluster_owner(const struct cluster *cluster, int slot)
{
    for (int i = 0; i < cluster->nodes; i++) {
        if (!cluster->node[i]->pid)
            continue;
        char *nodes = server_text(cluster->node[i], "CLUSTER NODES");
        char *me = strstr(nodes, "myself");
        char *end = me ? strchr(me, '\n') : NULL;
        if (end)
            *end = '\0';
        bool found = false;
        for (char *at = me ? strstr(me, "connected") : NULL; at && (at = strchr(at, ' ')); at++) {
            int first = 0, last = -1, count = sscanf(at, " %d-%d", &first, &last);
            found = found || (count == 2 && slot >= first && slot <= last) ||
                    (count == 1 && slot == first);
        }
        free(nodes);
        if (found)
            return i;
    }
    return -1;
}

void cluster_move(const struct cluster *cluster, int slot, int to)
{
    int from = cluster_owner(cluster, slot);
    struct server *old = cluster->node[from], *new = cluster->node[to];
    char old_id[41], new_id[41];
    ck_assert_int_ge(from, 0);
    if (from == to)
        return;
    name_of(old, old_id);
    name_of(new, new_id);
    ck_assert_int_ge(server_command(new, "CLUSTER SETSLOT %d IMPORTING %s", slot, old_id), 0);
    ck_assert_int_ge(server_command(old, "CLUSTER SETSLOT %d MIGRATING %s", slot, new_id), 0);
    for (;;) {
        char *keys = server_text(old, "CLUSTER GETKEYSINSLOT %d %d", slot, KEYS_AT_ONCE), *rest;
        int moved = 0;
        for (char *key = strtok_r(keys, "\n", &rest); key; key = strtok_r(NULL, "\n", &rest)) {
            ck_assert_msg(server_command(old, "MIGRATE 127.0.0.1 %d %s 0 %d", new->port, key,
                                         MIGRATE_MS) >= 0,
                          "%s: %s", key, server_error());
            moved++;
        }
        free(keys);
        if (!moved)
            break;
    }
    ck_assert_int_ge(server_command(new, "CLUSTER SETSLOT %d NODE %s", slot, new_id), 0);
    ck_assert_int_ge(server_command(old, "CLUSTER SETSLOT %d NODE %s", slot, new_id), 0);
    for (int i = 0; i < cluster->nodes; i++) /* replicas refuse it */
        if (i != from && i != to && cluster->node[i]->pid)
            server_command(cluster->node[i], "CLUSTER SETSLOT %d NODE %s", slot, new_id);
}

static long long replication_offset(struct server *node)
{
    static const char name[] = "master_repl_offset:";
    char *text = server_text(node, "INFO replication");
    const char *at = strstr(text, name);
    ck_assert_ptr_nonnull(at);
    long long offset = atoll(at + strlen(name));
    free(text);
    return offset;
}

void cluster_await_replica(const struct cluster *cluster, int master)
{
    struct server *replica = cluster->node[master + cluster->masters];
    long long offset = replication_offset(cluster->node[master]);
    for (struct wait w = wait_for(FORMING); replication_offset(replica) < offset;)
        ck_assert_msg(wait_more(&w), "the replica has not reached offset %lld", offset);
}

static bool has_taken_over(void *replica)
{
    return says(replica, "ROLE", "master") && says(replica, "CLUSTER INFO", "cluster_state:ok");
}

void cluster_detect_failures(struct cluster *cluster)
{
    for (int i = 0; i < cluster->nodes; i++)
        ck_assert_int_eq(server_command(cluster->node[i], "CONFIG SET cluster-node-timeout 2000"),
                         0);
    cluster->detects_failures = true;
}

void cluster_await_failover(const struct cluster *cluster, int master)
{
    struct server *replica = cluster->node[master + cluster->masters];
    if (!cluster->detects_failures)
        ck_assert_msg(server_command(replica, "CLUSTER FAILOVER TAKEOVER") == 0, "%s",
                      server_error());
    ck_assert(until(has_taken_over, replica, FORMING));
}
