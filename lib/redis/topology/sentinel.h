/*
 * sentinel.h - asks Redis Sentinels where the master is, and goes on asking, so that a failover is
 * noticed while the old master still answers. Called by target.c. Loop only, except what says so.
 *
 * One Sentinel is asked twice a second, the watched one; where it does not answer at once, the next
 * one is asked beside it, and the first to answer counts. A second connection, to another one if
 * there is any, brings the news of a failover as it happens. Each configuration of the Sentinels
 * has an epoch: one that names a master of an earlier epoch is behind, and not believed.
 *
 * The configured hosts define the installation. A learned address may have been reused, so the
 * Sentinel there counts only if it names the current master or lists a Sentinel with a known id.
 */
#ifndef EVB_REDIS_SENTINEL_H
#define EVB_REDIS_SENTINEL_H
#include "base/timer.h"
#include "redis/conn/fault.h"
#include "redis/topology/sentinel_link.h"

struct evb_sentinel_settings { /* borrowed texts */
    const char *hosts;         /* "": there are no Sentinels */
    const char *master;        /* its name */
    int64_t connect_timeout_ms;
    struct evb_login login;
    struct evb_tls_settings tls; /* server_name "": each one's host */
};

struct evb_sentinel_hooks {
    /* The end of evb_sentinel_find(); why NULL: the address is known. */
    void (*found)(int error, const char *why, void *user);
    /* There is another master than the one that was found last. */
    void (*moved)(const char *why, void *user);
};

struct evb_sentinel {
    /* fixed after init */
    struct evb_sentries all;
    const struct evb_sentinel_hooks *hooks;
    void *user;

    struct evb_sentry *sentry[EVB_HOSTS_MOST]; /* owned; the configured ones first */
    int count, configured;
    int next;                   /* where the search goes on */
    struct evb_ids ids;         /* of the Sentinels that trusted ones have listed */
    unsigned tried;             /* bits: those that this search has asked */
    struct evb_sentry ear;      /* hears of failovers; its host is another one each time */
    struct evb_sentry *watched; /* NULL: none has answered */
    struct evb_master master;   /* named last; port 0: none yet */
    bool on;                    /* from a find to the next stop */
    bool searching, wanted;     /* an answer is needed; found() is to be called */
    bool fresh;                 /* `master` is news that evb_sentinel_find() has not handed out */
    bool deaf;                  /* `ear` may not listen; it is tried again with the next refresh */
    bool silent;                /* the log knows that none answers */
    int64_t refresh_ms;         /* monotonic: when the list of Sentinels is asked for again */
    struct evb_search_error error; /* of this search */
    struct evb_timer timer;

    /* any thread */
    struct evb_fault asked; /* the Sentinel that answered last; "": none */
    struct evb_fault named; /* the master that it named; before, the name of the master */
};

/* NULL: no memory, a wrong host, or a wrong file of TLS, with its sentence. Any thread. */
struct evb_sentinel *evb_sentinel_new(const struct evb_sentinel_settings *settings,
                                      struct evb_loop *loop, struct evb_log *log,
                                      struct evb_metrics *metrics,
                                      const struct evb_sentinel_hooks *hooks, void *user);
void evb_sentinel_free(struct evb_sentinel *sentinel); /* NULL is fine */
/* 1: `master` is there; 0: found() follows, never from within this call. */
int evb_sentinel_find(struct evb_sentinel *sentinel);
/* Why the search has not found the master so far: an error, with its message in `out`. */
int evb_sentinel_explain(const struct evb_sentinel *sentinel, char *out, size_t room);
void evb_sentinel_stop_finding(struct evb_sentinel *sentinel); /* found() is not called any more */
/* The master that was named says that it is none: another Sentinel is to be asked. */
void evb_sentinel_doubt(struct evb_sentinel *sentinel);
void evb_sentinel_look(
    struct evb_sentinel *sentinel); /* asks now: something looks like a failover */
void evb_sentinel_stop(struct evb_sentinel *sentinel); /* closes all, until the next find */

#endif
