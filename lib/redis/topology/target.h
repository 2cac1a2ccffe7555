/*
 * target.h - where a shard's server is: a Unix socket, a numeric address, or a name with addresses
 * that are tried in turn. Where there are Sentinels, or a Cluster, they name it, and it may become
 * another one at any time. Loop only.
 */
#ifndef EVB_REDIS_TARGET_H
#define EVB_REDIS_TARGET_H
#include "redis/topology/cluster.h"
#include "redis/conn/dns.h"
#include "redis/topology/sentinel.h"

struct evb_target {
    /* fixed after init; borrowed texts */
    const char *host, *path; /* path "": the host counts */
    int port;
    /* The end of a lookup; why NULL: evb_target_now() is the first address. */
    void (*found)(const char *why, void *user);
    void (*moved)(const char *why, void *user); /* there is another server: find it now */
    void *user;
    struct evb_sentinel *sentinel; /* owned; NULL: host and path count */
    struct evb_cluster *cluster;   /* borrowed; NULL: the same */
    struct evb_seat seat;          /* there */

    struct evb_endpoint master; /* as the Sentinels or the Cluster named it for this attempt */
    struct evb_dns dns;
    struct evb_address addresses[EVB_ADDRESSES];
    int count, index;
    struct evb_race *race;
    bool has_won; /* the current address has won a race, and needs no other */
    int error;    /* of found() with a reason */
};

void evb_target_init(struct evb_target *target, struct evb_loop *loop, const char *host,
                     const char *path, int port, void (*found)(const char *why, void *user),
                     void *user);
/* From now on the Sentinels say where it is. 0, or an error with its sentence. */
int evb_target_follow(struct evb_target *target, const struct evb_sentinel_settings *settings,
                      struct evb_log *log, struct evb_metrics *metrics,
                      void (*moved)(const char *why, void *user));
/* From now on it is the master of that slot. */
void evb_target_sit(struct evb_target *target, struct evb_cluster *cluster, int slot,
                    void (*moved)(const char *why, void *user));
/* While connected to a Cluster: moved() follows if the next lookup names another master. */
void evb_target_check(struct evb_target *target);
/* Why found() has not been called after `waited_ms`: an error, with its message in `out`. */
int evb_target_explain(const struct evb_target *target, int64_t waited_ms, char *out, size_t room);
bool evb_target_is_known(const struct evb_target *target); /* needs no lookup */
/* 1: evb_target_now() is there; 0: found() follows; or an error with its sentence. */
int evb_target_find(struct evb_target *target);
const struct evb_address *evb_target_now(const struct evb_target *target);
/* `link` is dialing evb_target_now(). If a later address connects first, it moves in front of that
 * one, and found() is called again. evb_race_stop() on `race` prevents that. */
void evb_target_race(struct evb_target *target, const struct evb_link *link);
bool evb_target_next(struct evb_target *target); /* false: that was the last address */
void evb_target_end(struct evb_target *target);  /* the next ones are not tried */
void evb_target_stop(struct evb_target *target); /* found() is not called any more */
/* That server is not, or may not be, the master: Sentinels or Cluster are asked again. */
void evb_target_doubt(struct evb_target *target, bool sure);
void evb_target_rest(struct evb_target *target); /* nor moved(), until the next find */
void evb_target_fini(struct evb_target *target); /* never waits for a resolver */

#endif
