/*
 * cluster.h - where the slots of a Redis Cluster are (redis.io/commands/cluster-slots). Whenever an
 * address is needed, nodes are asked until one knows the slot's master: the seeds, every address of
 * their names, and the members that the last reply listed. A slow node does not hold up the next.
 * A seed defines the Cluster. Any other node counts only if it lists a node id that is known.
 * Called by target.c. Loop only.
 */
#ifndef EVB_REDIS_CLUSTER_H
#define EVB_REDIS_CLUSTER_H
#include "base/timer.h"
#include "base/list.h"
#include "redis/topology/dialer.h"
#include "redis/topology/slot.h"
#include "redis/topology/trunk.h"

struct evb_cluster_settings { /* borrowed texts */
    const char *nodes;        /* "h1:6379,h2" */
    struct evb_login login;
    struct evb_tls_settings tls; /* server_name "": each node's host */
    size_t max_frame;
    int64_t connect_timeout_ms;
};

struct evb_seat { /* a client that needs the address of a slot's master */
    /* fixed after init */
    int slot;
    /* Gets every valid reply to CLUSTER SLOTS (cluster_slots.h) before found(); may be NULL. */
    void (*slots)(const struct evb_reply *reply, const struct evb_endpoint *asked, void *user);
    void *user;

    struct evb_node node;       /* among the cluster's */
    struct evb_host host;       /* port 0: no master has the slot */
    struct evb_tls_names names; /* of that master */
    bool waits;                 /* found() is to be called */
    /* Completes a lookup. If `why` is NULL, the address is known. */
    void (*found)(int error, const char *why, void *user);
};

enum { EVB_CLUSTER_NODES = 64 }; /* maximum number of known nodes; more need not be asked */

struct evb_cluster_node;

struct evb_cluster {
    /* fixed after init */
    struct evb_client client; /* of all connections to its nodes */
    struct evb_trunks trunks; /* to its masters */

    struct evb_cluster_node *nodes[EVB_CLUSTER_NODES]; /* owned */
    int count, members;
    struct evb_ids ids; /* of the nodes in the replies that were accepted */
    /* The first EVB_MASTER_LENGTH digits of such ids, and of other Clusters' (shard_stamp.c). */
    struct evb_ids stamps, foreign_stamps;
    uint64_t turns; /* how many times a node has been asked */
    struct evb_node seats;
    int64_t asked_ms; /* monotonic: start of the last search; 0: its reply is stale */

    /* the current search */
    bool asks;        /* it is under way */
    bool answered;    /* a node has sent its slots */
    uint64_t begun;   /* `turns` at its start */
    int64_t begun_ms; /* monotonic */
    struct evb_search_error error;
    struct evb_timer timer;
};

/* 0, or an error with its message. */
int evb_cluster_init(struct evb_cluster *cluster, const struct evb_cluster_settings *settings,
                     struct evb_loop *loop, struct evb_log *log, struct evb_metrics *metrics);
void evb_cluster_fini(struct evb_cluster *cluster); /* zeroed is fine */
void evb_cluster_join(struct evb_cluster *cluster, struct evb_seat *seat);
/* 1: seat->host is valid; 0: found() follows, never from within this call. */
int evb_cluster_find(struct evb_cluster *cluster, struct evb_seat *seat);
/* Looks the slots up again, at most once a second. A node that is cut off from the others answers
 * CLUSTERDOWN instead of MOVED. */
void evb_cluster_refresh(struct evb_cluster *cluster);
/* Why the search has not found the seat's master so far: an error, with its message in `out`. */
int evb_cluster_explain(const struct evb_cluster *cluster, const struct evb_seat *seat, char *out,
                        size_t room);
/* Marks the last reply as stale, so that the next evb_cluster_find() does not reuse it. */
void evb_cluster_doubt(struct evb_cluster *cluster);

#endif
