/*
 * hand_over.h - decides what the subscription of a lease holder still does while its bus closes,
 * and when it no longer needs the lease.
 */
#ifndef EVB_HAND_OVER_H
#define EVB_HAND_OVER_H
#include "bus/feature.h"

/* Whether the handler may start this event. If not, the event stays in Redis for the next holder.
 * Any thread. */
bool evb_hand_over_admits(evbus_sub *sub, const evbus_event *event);
/* With claim=, the limit applies before an event is claimed. Call it while attaching. */
void evb_hand_over_limit_claims(evbus_sub *sub);
/* For a queue without ack=explicit, the limit is applied by calling this repeatedly. Loop only. */
void evb_hand_over_limit_queue(evbus_sub *sub);
/* The subscription has no backlog, no running handler and no follow-ups to wait for. Loop only. */
bool evb_hand_over_is_finished(evbus_sub *sub);

#endif
