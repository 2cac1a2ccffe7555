/* name_lease.h - the reply of lead.lua, which takes, renews and releases a lease. Pure. */
#ifndef EVB_REDIS_LEASE_H
#define EVB_REDIS_LEASE_H
#include "redis/conn/resp.h"

/* How long a durable subscription or a leader is listed after a renewal: a week, or the lifetime of
 * the history's keys if that is longer. Its key lives longer (lifetime.lua). */
static inline int64_t evb_lease_key_ms(int64_t history_ms)
{
    enum { WEEK_MS = 7 * 86400000 };
    return history_ms > WEEK_MS ? history_ms : WEEK_MS;
}

enum evb_lease_outcome { EVB_LEASE_OTHERS, EVB_LEASE_GOES_ON, EVB_LEASE_GAINED };

struct evb_lease_answer {
    enum evb_lease_outcome outcome;
    int64_t fence;      /* the holder's number; 0: there is none */
    int64_t ago_ms;     /* GAINED: since when the one before has not renewed it; 0: not known */
    const char *holder; /* OTHERS: "" if nobody holds it; lives as long as the reply */
    const char *policy; /* GAINED: the maxmemory-policy if Redis may evict keys, or NULL */
    const char *skip;   /* GOES_ON: the id of an event to skip (skip_event.lua), or NULL */
    int64_t crashes;    /* not OTHERS: the highest new count of crashes.lua, or 0 */
    int64_t left_ms;    /* OTHERS: until it may be asked for again */
    struct evb_reply *const *places; /* not OTHERS: the checkpoints, each "" if it is not known */
    struct evb_reply *const *polls;  /* the times of polls for each checkpoint, or NULL */
};

/* False: it is no answer of the script to so many places. */
bool evb_lease_read(const struct evb_reply *reply, size_t place_count,
                    struct evb_lease_answer *answer);

#endif
