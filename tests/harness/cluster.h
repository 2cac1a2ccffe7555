/*
 * cluster.h - a real Redis Cluster of the test's own: masters with equal shares of the slots, and
 * replicas of them. No node is marked as failed, however long it is silent, unless the test calls
 * cluster_detect_failures(). Main thread only. Failures end the test.
 */
#ifndef HARNESS_CLUSTER_H
#define HARNESS_CLUSTER_H
#include "harness/server.h"

enum {
    CLUSTER_MASTERS_MAX = 6,
    CLUSTER_NODES_MAX = 2 * CLUSTER_MASTERS_MAX,
    CLUSTER_SLOTS = 16384
};

struct cluster {
    int masters, nodes; /* the replica of master i is node masters + i */
    struct server *node[CLUSTER_NODES_MAX];
    char url[40]; /* of one of them */
    bool detects_failures;
};

void cluster_start(struct cluster *cluster, int masters, bool replicas);
/* With TLS instead of plain TCP; `ca_file` is whom the nodes trust. */
void cluster_start_tls(struct cluster *cluster, int masters, const struct cert *cert,
                       const char *ca_file);
void cluster_free(struct cluster *cluster);
/* The master that has the slot now. */
int cluster_owner(const struct cluster *cluster, int slot);
/* Moves a slot with all its keys, as redis-cli does. */
void cluster_move(const struct cluster *cluster, int slot, int to);
/* Waits until the master's replica has all that the master has now. */
void cluster_await_replica(const struct cluster *cluster, int master);
/* From now on a node that is silent for two seconds has failed. For real-time cases and sweeps. */
void cluster_detect_failures(struct cluster *cluster);
/* Waits until the replica of a dead master has taken its place: by command, or by election after
 * cluster_detect_failures(). */
void cluster_await_failover(const struct cluster *cluster, int master);

#endif
