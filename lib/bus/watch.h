/* watch.h - the subscriptions whose consumers evbus_memory_advance() waits for. Any thread. */
#ifndef EVB_WATCH_H
#define EVB_WATCH_H
#include "base/ahead.h"

/* Adds the state of the bus that contains `ahead`. */
void evb_watch_inspect(struct evb_ahead *ahead, struct evb_consumers *consumers);

#endif
