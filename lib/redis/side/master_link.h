/*
 * master_link.h - a connection to one master of a Cluster, for commands whose keys lie outside the
 * bus's slot. It has no heartbeat and does not reconnect: its owner opens it when there is a
 * command to send, and it closes when it has been idle for a minute. Loop only.
 */
#ifndef EVB_MASTER_LINK_H
#define EVB_MASTER_LINK_H
#include "redis/shard/shard.h"

struct evb_master_link {
    /* fixed after init */
    struct evb_redis *redis; /* borrowed: its settings, scripts and Cluster */
    struct evb_endpoint endpoint;
    /* The link has become READY or CLOSED. Must not free it. */
    void (*changed)(struct evb_master_link *master);

    struct evb_conn conn;
    struct evb_asks asks;     /* takes commands while READY */
    char why[EVB_FAULT_TEXT]; /* the last failure, with the master's name */
    bool opening;             /* the last attempt has not reached READY */
    struct evb_retry retry;
    struct evb_target target;
    struct evb_timer idle;
};

/* 0, or EVBUS_ENOMEM. */
int evb_master_link_init(struct evb_master_link *master, struct evb_redis *redis,
                         const struct evb_endpoint *endpoint,
                         void (*changed)(struct evb_master_link *master));
/* The callbacks of pending commands are not called. */
void evb_master_link_fini(struct evb_master_link *master);
/* Call in state CLOSED. If the link is still CLOSED afterwards, the attempt has failed, or the last
 * one failed a moment ago. */
void evb_master_link_open(struct evb_master_link *master);
/* Writes the commands in `asks`, and limits the wait for their replies. */
void evb_master_link_flush(struct evb_master_link *master);

#endif
