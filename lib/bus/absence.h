/*
 * absence.h - the bus leaves a Redis channel or pattern while its subscriptions catch up from the
 * history, and returns to it. The channel counts as live meanwhile, because leases depend on that.
 * A subscription that joins it stays pending until Redis has confirmed the return. Loop only.
 */
#ifndef EVB_ABSENCE_H
#define EVB_ABSENCE_H
#include "bus/interest.h"

typedef bool (*evb_absence_fn)(evbus_sub *sub, const struct evb_partition *part);

/* Unsubscribes in this partition if `agrees` is true of each of the channel's remote subscriptions,
 * and then calls `left` for each. Both run under the registry's lock. evb_interest_return() asks
 * for the channel again. */
void evb_absence_begin(struct evb_via *via, struct evb_partition *part, evb_absence_fn agrees,
                       void (*left)(evbus_sub *sub, const struct evb_partition *part));
/* Returns to the channel in each partition where `is_idle` is true of all its remote subscriptions.
 * It runs under the registry's lock. A call soon after another one does nothing. */
void evb_absence_review(struct evbus *bus, struct evb_via *via, evb_absence_fn is_idle);
/* Redis has confirmed or refused a topic. If the bus had left it, the absence ends with a gap for
 * each of its patterns. */
void evb_absence_end(struct evb_partition *part, const struct evb_topic *topic);

#endif
