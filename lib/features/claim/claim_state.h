/*
 * claim_state.h - what the claims of one bus share, be it keys (claim_key.h) or a subscription's
 * events (claim_event.h). Loop only, unless stated otherwise.
 */
#ifndef EVB_CLAIM_STATE_H
#define EVB_CLAIM_STATE_H
#include "base/timer.h"
#include "features/features.h"
#include "features/claim/key_lease_route.h"
#include "redis/shard/access.h"

#define EVB_CLAIMS_NEED_CLUSTER                                                                    \
    "this is a Redis Cluster with several masters: use a redis-cluster:// URL or cluster.nodes, "  \
    "and cluster.sharding=no to keep the channel names"

enum { EVB_REFUSAL_TEXT = 440 }; /* buffer size for evb_claims_explain() */

struct evb_claims {
    struct evb_timer timer;
    struct evb_node subs;       /* those that have events to claim */
    struct evb_node calls;      /* of evbus_claim() and evbus_release(), without their answer */
    enum evb_close_phase phase; /* of closing, that waits for them; 0: none */
    bool told;                  /* that Redis refuses, on this connection */
    bool (*is_busy)(const struct evbus *bus, enum evb_close_phase phase); /* closing must wait */
    struct evb_key_router *router; /* owned; made for the first call that needs it */

    /* any thread */
    _Atomic uint64_t numbers; /* of owners of this bus */
    atomic_int calling;       /* how many `calls` there are, those on their way included */
    pthread_mutex_t lock;     /* a leaf */
    struct evb_map held;      /* under lock: key -> owned, of evbus_claim() */
};

static inline struct evb_claims *evb_claims_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_claim];
}

/* Whether keys of evbus_claim() keep their names in a Cluster, each in its own slot. Any thread. */
static inline bool evb_claims_are_routed(const struct evbus *bus)
{
    return bus->cluster && !bus->sharded;
}

/* What happens to an event whose claim Redis refuses. The default of claim.away does not apply,
 * because every process would run the event. Any thread. */
static inline int64_t evb_claims_refusal_policy(const struct evbus *bus)
{
    if (evb_redis_has_several_masters(&bus->partition->redis)) /* no claim will ever succeed */
        return EVB_AWAY_SKIP;
    if (!evb_config_is_set(bus->config, EVB_CFG_CLAIM_AWAY))
        return EVB_AWAY_WAIT;
    return evb_config_number(bus->config, EVB_CFG_CLAIM_AWAY);
}

/* What the keys of claims begin with; in a Cluster it has the partition's tag. Any thread. */
void evb_claims_put_prefix(struct evb_buf *out, const struct evb_partition *part);
void evb_claims_arm(struct evbus *bus, int64_t at_ms);         /* looks again then, at the latest */
void evb_claims_refused(struct evbus *bus, const char *error); /* tells it, once a connection */
void evb_claims_name_rights(const struct evbus *bus, char *out, size_t room); /* any thread */
/* Writes why Redis has answered a claim with `error`, and the remedy. Any thread. */
void evb_claims_explain(const struct evbus *bus, const char *error, char *out, size_t room);
void evb_claims_moved(struct evbus *bus); /* something came to its end */

#endif
