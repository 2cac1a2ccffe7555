/*
 * sentinel_link.h - one Sentinel, and a connection on which it is asked where the master is
 * (redis.io/docs/latest/operate/oss_and_stack/management/sentinel). Loop only.
 */
#ifndef EVB_REDIS_SENTINEL_LINK_H
#define EVB_REDIS_SENTINEL_LINK_H
#include "redis/topology/dialer.h"

struct evb_sentry;

struct evb_master { /* as a Sentinel names it */
    char host[EVB_HOST_ROOM];
    int port;
    int64_t epoch; /* of the configuration: the highest wins; -1: not reported */
    bool shaky;    /* the Sentinel cannot reach the master, or is failing it over */
};

struct evb_sentry_hooks { /* a hook may close the connection */
    void (*named)(struct evb_sentry *sentry, const struct evb_master *master, void *user);
    /* Reports a Sentinel that a trusted one lists. */
    void (*other)(const struct evb_endpoint *endpoint, void *user);
    /* Reports another address of this Sentinel's host name. */
    void (*address)(const struct evb_sentry *sentry, const struct evb_endpoint *endpoint,
                    void *user);
    void (*hinted)(struct evb_sentry *sentry, void *user); /* the master has changed */
    void (*down)(struct evb_sentry *sentry, int error, const char *why, void *user);
};

struct evb_sentries { /* shared by all Sentinel connections; borrowed */
    struct evb_client client;
    const char *master; /* its name */
    const struct evb_sentry_hooks *hooks;
    void *user;
};

enum evb_sentry_state {
    EVB_SENTRY_CLOSED,
    EVB_SENTRY_OPENING,
    EVB_SENTRY_ASKED,    /* replies are pending */
    EVB_SENTRY_IDLE,     /* it has answered */
    EVB_SENTRY_LISTENING /* subscribed to +switch-master */
};

enum evb_sentry_say {
    EVB_SENTRY_SAY_AUTH,
    EVB_SENTRY_SAY_MASTER,
    EVB_SENTRY_SAY_OTHERS,
    EVB_SENTRY_SAY_ADDRESS, /* always the last */
    EVB_SENTRY_SAYS
};

struct evb_sentry {
    /* fixed after init */
    struct evb_sentries *all; /* borrowed */

    /* the owner's */
    int64_t learned_ms;       /* monotonic */
    int64_t trusted_until_ms; /* monotonic: as a configured host, or an address of its name */
    bool foreign;             /* its last answer was not shown to be from this installation */
    bool behind;              /* in this search, it named a master of an earlier epoch */

    enum evb_sentry_state state;
    int64_t since_ms;     /* monotonic: when the connection was opened or the question asked */
    bool trusted;         /* this connection is known to lead to the bus's own installation */
    struct evb_ids peers; /* the other Sentinels that it has listed on this connection */
    struct evb_dialer dialer;
    enum evb_sentry_say said[EVB_SENTRY_SAYS];
    int count, left;  /* commands sent; replies pending */
    int64_t epoch;    /* of the answer that is being read */
    bool shaky;       /* likewise */
    bool asks_others; /* the next query also requests the list of Sentinels */
};

/* `sentry` is zeroed. 0, or EVBUS_ENOMEM. evb_dialer_fini() ends it. */
int evb_sentry_init(struct evb_sentry *sentry, struct evb_sentries *all,
                    const struct evb_endpoint *endpoint);
/* Connects, authenticates and queries the master: named() or down() follows. Unless `trusted`, it
 * also requests `peers`. 0, or an error with its message. */
int evb_sentry_open(struct evb_sentry *sentry, bool trusted);
void evb_sentry_close(struct evb_sentry *sentry); /* no hook is called; closed is fine */
/* From IDLE: named() or down() follows within `timeout_ms`. */
void evb_sentry_ask(struct evb_sentry *sentry, int64_t timeout_ms);
void evb_sentry_listen(struct evb_sentry *sentry); /* from IDLE: hinted() from now on */
void evb_sentry_ping(struct evb_sentry *sentry);   /* while LISTENING: checks liveness */

#endif
