/*
 * sentinel.h - asks Redis Sentinels where the master is, and keeps polling, so that a failover is
 * noticed while the old master still answers. Called by target.c. Loop only, unless noted.
 *
 * One Sentinel, the watched one, is polled twice a second. If it does not answer promptly, the next
 * is asked too, and the first answer counts. A second connection, to another Sentinel if there is
 * one, subscribes to failover notifications. Each configuration of the Sentinels has an epoch; a
 * Sentinel that names a master of an earlier epoch is outdated, and is ignored. A new bus knows no
 * epoch, so its first answer waits briefly for that of the second connection.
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
    /* Completes evb_sentinel_find(). If `why` is NULL, the address is known. */
    void (*found)(int error, const char *why, void *user);
    /* The master has changed since it was last found. */
    void (*moved)(const char *why, void *user);
};

struct evb_sentinel {
    /* fixed after init */
    struct evb_sentries all;
    const struct evb_sentinel_hooks *hooks;
    void *user;

    struct evb_sentry *sentry[EVB_HOSTS_MOST]; /* owned; the configured ones first */
    int count, configured;
    int next;                      /* index of the next Sentinel to try */
    struct evb_ids ids;            /* of the Sentinels that trusted ones have listed */
    unsigned tried;                /* one bit for each Sentinel that this search has asked */
    struct evb_sentry ear;         /* subscribes to failovers, on each Sentinel in turn */
    struct evb_sentry *watched;    /* NULL: none has answered */
    struct evb_master master;      /* named last; port 0: none yet */
    struct evb_master rival;       /* named by another Sentinel for the same epoch; port 0: none */
    bool rival_repeated;           /* `rival` was named twice */
    bool confirmed;                /* two Sentinels have named the same master */
    bool start_failed;             /* evb_sentinel_try_rival() was called since the last find */
    bool is_new_bus;               /* the same, before the last find */
    bool on;                       /* from a find to the next stop */
    bool searching, wanted;        /* an answer is needed; found() is to be called */
    bool fresh;                    /* evb_sentinel_find() has not returned the new `master` yet */
    bool deaf;                     /* `ear` was denied permission; the next refresh retries */
    bool silent;                   /* the warning that no Sentinel answers was logged */
    int64_t refresh_ms;            /* monotonic: when the list of Sentinels is asked for again */
    struct evb_search_error error; /* of this search */
    struct evb_timer timer;
    struct evb_timer opinion; /* runs while the first answer waits for that of `ear` */

    /* any thread */
    struct evb_fault asked; /* the Sentinel that answered last; "": none */
    struct evb_fault named; /* the master's address; until that is known, its name */
};

/* NULL, with an error message: no memory, an invalid host or an invalid TLS file. Any thread. */
[[nodiscard]] struct evb_sentinel *evb_sentinel_new(const struct evb_sentinel_settings *settings,
                                                    struct evb_loop *loop, struct evb_log *log,
                                                    struct evb_metrics *metrics,
                                                    const struct evb_sentinel_hooks *hooks,
                                                    void *user);
void evb_sentinel_free(struct evb_sentinel *sentinel); /* NULL is fine */
/* 1: `master` is valid; 0: found() follows, never from within this call. */
int evb_sentinel_find(struct evb_sentinel *sentinel);
/* Why the search has not found the master so far: an error, with its message in `out`. */
int evb_sentinel_explain(const struct evb_sentinel *sentinel, char *out, size_t room);
void evb_sentinel_stop_finding(struct evb_sentinel *sentinel); /* found() is not called any more */
/* The named server denies being a master, so another Sentinel must be asked. */
void evb_sentinel_doubt(struct evb_sentinel *sentinel);
/* A bus that was never connected has failed to connect: the next find returns a master that another
 * Sentinel has named for the same epoch, unless two Sentinels have confirmed the current one. */
void evb_sentinel_try_rival(struct evb_sentinel *sentinel);
void evb_sentinel_look(struct evb_sentinel *sentinel); /* polls early: a failover is suspected */
void evb_sentinel_stop(struct evb_sentinel *sentinel); /* disconnects until the next find */

#endif
