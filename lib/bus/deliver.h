/*
 * deliver.h - an event to this process's subscribers, one at a time on a thread: what a handler
 * publishes is delivered when it has returned, so that nobody sees an effect before its cause.
 */
#ifndef EVB_DELIVER_H
#define EVB_DELIVER_H
#include "bus/interest.h"

#define EVB_TYPE_SLOW     "evbus.slow"
#define EVB_TYPE_SLOW_END "evbus.slow_end"

enum { EVB_DEFERRED_EVENTS = 65536, EVB_DEFERRED_BYTES = 64 << 20 }; /* of one thread */

bool evb_deliver_may_defer(const struct evb_thread *thread, const evbus_event *event);
/* To those in `only`, or all (NULL). The reference of EVB_GIVEN is gone afterwards. 0, or
 * EVBUS_ENOMEM. */
int evb_deliver(struct evbus *bus, struct evb_thread *thread, evbus_event *event, unsigned how,
                const struct evb_via *only);
/* The same for a local event that some subscriptions do not get now. */
struct evb_skips;
int evb_deliver_except(struct evbus *bus, struct evb_thread *thread, evbus_event *event,
                       unsigned how, struct evb_skips *skips);
void evb_deliver_give_back(evbus_event *event, unsigned how); /* the reference of EVB_GIVEN */
/* Whether Redis first published a resent event before the subscription was created. Loop only. */
bool evb_deliver_predates(const evbus_sub *sub, const evbus_event *event);
/* To one, by evb_sub_offer(). On the loop. */
bool evb_deliver_offer(struct evbus *bus, evbus_sub *sub, evbus_event *event, unsigned how);
/* Makes an event of the library itself (evbus.*), and frees `json`, which is its data; NULL stands
 * for {}. Returns NULL without memory. Any thread. */
evbus_event *evb_system_event(const struct evbus *bus, const char *type, struct evb_buf *json);
/* The same, and delivers it to this process's subscribers. False: no memory. */
bool evb_deliver_system(struct evbus *bus, const char *type, struct evb_buf *json);

#endif
