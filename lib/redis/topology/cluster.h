/*
 * cluster.h - where the slots of a Redis Cluster are (redis.io/commands/cluster-slots). Whenever an
 * address is needed, one node after another is asked until one answers. Called by target.c. Loop
 * only.
 */
#ifndef EVB_REDIS_CLUSTER_H
#define EVB_REDIS_CLUSTER_H
#include "base/timer.h"
#include "base/list.h"
#include "config/hosts.h"
#include "redis/conn/dns.h"
#include "redis/conn/fault.h"
#include "redis/conn/hello.h"
#include "redis/topology/slot.h"
#include "redis/topology/trunk.h"

struct evb_cluster_settings { /* borrowed texts */
    const char *nodes;        /* "h1:6379,h2" */
    struct evb_login login;
    struct evb_tls_settings tls; /* server_name "": each node's host */
    size_t max_frame;
};

struct evb_seat { /* one that needs the address of a slot's master */
    /* fixed after init */
    int slot;
    /* The end of evb_cluster_find(); why NULL: the address is known. */
    void (*found)(int error, const char *why, void *user);
    void *user;

    struct evb_node node; /* among the cluster's */
    struct evb_host host; /* port 0: no master has the slot */
    bool waits;           /* found() is to be called */
};

enum { EVB_CLUSTER_NODES = 64 }; /* that are known; more need not be asked */

struct evb_cluster {
    /* fixed after init */
    struct evb_loop *loop;
    struct evb_log *log;
    struct evb_trunks trunks; /* to its masters; their login is that of all nodes */
    int seeds;                /* of `nodes`, those of the settings */

    struct evb_host
        nodes[EVB_CLUSTER_NODES]; /* behind the seeds, those that the last answer named */
    int count;
    int next;  /* the search begins there: it answered last */
    int tried; /* so many of this search were asked */
    bool asks; /* a search is under way */
    struct evb_node seats;
    int64_t asked_ms; /* monotonic: when the last answer was asked for; 0: it does not count */
    int error;        /* of this search, the first */
    char why[EVB_FAULT_TEXT];

    struct evb_dns dns;
    struct evb_link link;
    struct evb_tls node_tls; /* the common one with the node's name: owns nothing */
    struct evb_hello hello;
    struct evb_server server;
    struct evb_timer timer;
};

/* 0, or an error with its sentence. */
int evb_cluster_init(struct evb_cluster *cluster, const struct evb_cluster_settings *settings,
                     struct evb_loop *loop, struct evb_log *log, struct evb_metrics *metrics);
void evb_cluster_fini(struct evb_cluster *cluster); /* zeroed is fine */
void evb_cluster_join(struct evb_cluster *cluster, struct evb_seat *seat);
/* 1: seat->host is there; 0: found() follows, never from within this call. */
int evb_cluster_find(struct evb_cluster *cluster, struct evb_seat *seat);
/* What was answered is out of date. */
void evb_cluster_doubt(struct evb_cluster *cluster);

#endif
