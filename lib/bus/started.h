/* started.h - evbus.started. A bus with its own thread starts before the program can subscribe, so
 * the event is kept until a subscription names it. Patterns with wildcards get it only at the
 * start: their handlers may treat any later system event as an alarm. */
#ifndef EVB_STARTED_H
#define EVB_STARTED_H
#include "bus/bus.h"

void evb_started_announce(struct evbus *bus); /* once, on the loop */
/* A subscription with this pattern was added. Any thread. */
void evb_started_subscribed(struct evbus *bus, const char *pattern);

#endif
