/*
 * parking.h - the events of a pull queue whose subscriptions are blocked by flow control (flow.h).
 * They are set aside so that they do not delay the queue's other events. Under the queue's lock.
 */
#ifndef EVB_PARKING_H
#define EVB_PARKING_H
#include "local/sub.h"

struct evb_parking {
    struct evb_node flows; /* those that have parked events */
    bool resumes;          /* one of them may no longer be blocked */
};

/* Parks the items that must not start, with their references. Returns the number of the others. */
int evb_parking_filter(struct evb_parking *parking, struct evb_fifo_item *items, int count);
/* Takes up to `max` events of one subscription: of any with `all`, else of one that may start. */
int evb_parking_take(struct evb_parking *parking, struct evb_fifo_item *items, int max, bool all);
/* As evb_fifo_withdraw(). */
int64_t evb_parking_withdraw(const struct evb_withdrawal *which);

#endif
