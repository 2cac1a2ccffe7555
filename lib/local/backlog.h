/*
 * backlog.h - the backlog of a subscription as a local publisher sees it: its own, or its queue.
 * Any thread, with no lock held. Lock: the backlog's.
 */
#ifndef EVB_BACKLOG_H
#define EVB_BACKLOG_H
#include "local/sub.h"

struct evb_backlog_state {
    struct evb_fill total; /* with its excess, and with the limits for local events */
    int64_t own_events;    /* without the excess */
    int64_t excess_bytes;  /* its part of the reserve */
    int64_t taken;         /* events that have left it so far */
    int64_t finished;      /* of these; a consumer may take many at once */
};

/* Whether a full backlog of this subscription concerns the publisher of a local event. */
bool evb_backlog_can_hold_up(const evbus_sub *sub, unsigned how);
struct evb_excess *evb_backlog_excess(evbus_sub *sub);
/* If the backlog is full, roomy() will follow. */
struct evb_backlog_state evb_backlog_measure(evbus_sub *sub);
/* Whether this thread runs the subscription's handler, or is needed to empty its queue. With
 * `may_leave`, other threads of a pool can do that. */
bool evb_backlog_needs_thread(const evbus_sub *sub, const struct evb_thread *thread,
                              bool may_leave);

#endif
