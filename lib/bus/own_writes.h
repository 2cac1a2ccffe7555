/*
 * own_writes.h - lets a call that bypasses the outbox wait for events that its bus accepted before
 * it. A query waits for all events of its partitions, for a limited time. A cancellation waits only
 * for those with its type and id (outbox_cancel.h). Waiting calls resume in their order.
 *
 * The caller's thread fills in the fixed fields. operation.c begins and ends the wait. Loop only.
 */
#ifndef EVB_OWN_WRITES_H
#define EVB_OWN_WRITES_H
#include "base/timer.h"
#include "bus/bus.h"
#include "redis/outbox/outbox_cancel.h"

struct evb_own_writes { /* part of a call, and zeroed with it */
    /* fixed once the call is posted */
    struct evb_partition *first; /* borrowed; NULL: the call never waits */
    const struct evb_partition *last;
    struct evb_cancellation *cancel; /* borrowed; NULL: the call is a query */
    void (*resume)(struct evb_own_writes *writes);
    int64_t latest_ms; /* monotonic: when half of the call's timeout has passed; 0: no timeout */

    /* loop only */
    bool begun;
    bool released;        /* a query waits only once */
    bool waited;          /* for closing: the call had to wait, and has no reply yet */
    struct evb_node node; /* in the bus's `after_writes` while it waits */
    struct evb_item *marks[EVB_PARTITIONS_MOST]; /* a query's pending flush marks, by partition */
    struct evb_timer timer;
};

/* Any thread. Borrows all its arguments. */
void evb_own_writes_init_cancel(struct evb_own_writes *writes, struct evb_partition *part,
                                struct evb_cancellation *cancel, const char *channel, char *id);
/* Separates earlier events from later ones. Call it when the loop receives the call. */
void evb_own_writes_begin(struct evb_own_writes *writes);
/* Call before sending a command. True: do not send it, `resume` is called later. */
bool evb_own_writes_wait(struct evb_own_writes *writes);
void evb_own_writes_end(struct evb_own_writes *writes); /* may be repeated */
/* Resumes the calls that need not wait any longer. Call before the outboxes are written. */
void evb_own_writes_resume(struct evbus *bus);

#endif
