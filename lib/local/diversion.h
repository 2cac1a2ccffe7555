/*
 * diversion.h - local events that a full backlog does not take when they are published.
 *
 * A stored event is diverted: the subscription gets it from Redis, like an event of another
 * process, and so can read it from the history. While some are in flight, later stored events
 * are diverted too, which keeps their order. Redis returns all of the bus's events, so the
 * subscription has a list of the sequence numbers that it is owed. Any other event is missed.
 */
#ifndef EVB_DIVERSION_H
#define EVB_DIVERSION_H
#include "local/sub.h"

struct evb_skip {
    evbus_sub *sub; /* ref */
    bool is_diverted;
};

/* The subscriptions that local delivery skips for one event. */
struct evb_skips {
    atomic_int refs;
    /* fixed once the event is posted */
    int partition, partitions; /* the number of the event's; how many the bus has */
    int64_t bytes;             /* an upper estimate of the event's size in the history */
    size_t count;
    uint64_t seq; /* loop only: the event's; 0: it has none yet */
    struct evb_skip skip[];
};

/* ---- any thread ---- */

/* With room for `most` subscriptions. NULL: no memory, and the error is set. */
struct evb_skips *evb_skips_new(size_t most, int partition, int partitions, int64_t bytes);
struct evb_skips *evb_skips_ref(struct evb_skips *skips); /* both accept NULL */
void evb_skips_unref(struct evb_skips *skips);
/* A diverted event counts in sub->diverted and sub->pace.diverted_bytes from now on. */
void evb_skips_add(struct evb_skips *skips, evbus_sub *sub, bool is_diverted);
const struct evb_skip *evb_skips_find(const struct evb_skips *skips, const evbus_sub *sub);
bool evb_skips_divert(const struct evb_skips *skips); /* whether any is diverted; accepts NULL */

/* ---- loop only ---- */

/* The event is written to Redis with this sequence number. A refused event can get another. */
void evb_skips_number(struct evb_skips *skips, uint64_t seq);
/* Whether the bus's own event with this number was diverted, and has not been delivered yet. */
bool evb_diversion_has(const evbus_sub *sub, int partition, uint64_t seq);
/* Ends the diversion of that event. Earlier ones that have not arrived are lost, which the outbox
 * or a gap has reported. */
void evb_diversion_pass(evbus_sub *sub, int partition, uint64_t seq);

#endif
