/* event_cause.h - what an event inherits from its cause. Any thread. */
#ifndef EVB_EVENT_CAUSE_H
#define EVB_EVENT_CAUSE_H
#include "event/event.h"

/* A bus with correlation.inherit is delivering the event. System events stay unmarked. */
void evb_event_mark_cause(evbus_event *event);
bool evb_event_is_cause(const evbus_event *event); /* it, or what it is a view of, is marked */
/* If the building event has no correlation id, copies that of `cause`, and its trace context if the
 * event has none and there is room. 0, or EVBUS_ENOMEM. */
int evb_event_inherit(evbus_event *event, const evbus_event *cause);

#endif
