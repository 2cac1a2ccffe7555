/*
 * leader.h - subscriptions with leader=NAME: of all that there are anywhere, only those of the bus
 * that holds the lease on the name get events. No handler call begins without it.
 *
 * With history the place of what was handled belongs to whoever leads: the next one goes on from
 * there. What a subscription is given belongs to a term, from one beginning at the place to the
 * next: what is left over from an earlier one is handled no more, for it is given again.
 */
#ifndef EVB_LEADER_H
#define EVB_LEADER_H
#include "bus/subscribe.h"
#include "features/lease/lease.h"
#include "features/replay/progress.h"

#define EVB_ATTR_FENCE "evbus.fence" /* in the attributes of each event that a leader handles */

struct evb_leader;

static inline struct evb_leader *evb_leader_of(const evbus_sub *sub) /* NULL: no leader= */
{
    return sub->extra->part[EVB_PART_leader];
}

/* What its handler gets of a positioned event: with the number, of this term. NULL: no memory. */
evbus_event *evb_leader_view(evbus_sub *sub, evbus_event *event);
struct evb_progress *evb_leader_progress(const struct evb_leader *leader); /* for tests */

#endif
