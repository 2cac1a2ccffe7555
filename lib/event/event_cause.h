/* event_cause.h - what an event inherits from its cause. Any thread. */
#ifndef EVB_EVENT_CAUSE_H
#define EVB_EVENT_CAUSE_H
#include "event/event.h"

/* A bus with correlation.inherit is delivering or publishing the event. */
static inline void evb_event_mark_cause(evbus_event *event)
{
    atomic_store_explicit(&event->heritable, true, memory_order_relaxed);
}

/* True if it, or the event that it is a view of, is marked, published and no system event. */
bool evb_event_is_cause(const evbus_event *event);
/* If the building event has no correlation id, copies that of `cause`, and its trace context if the
 * event has none and there is room. If both are then in one flow, records the cause's id, unless
 * the event has a cause. An event without a type, which has only inherited from a cause, stands for
 * that cause. 0, or EVBUS_ENOMEM. */
int evb_event_inherit(evbus_event *event, const evbus_event *cause);

#endif
