/* flush.h - the flush that closing starts. Loop only. */
#ifndef EVB_FLUSH_H
#define EVB_FLUSH_H
#include "bus/bus.h"

/* Calls `fn` when every event accepted so far has its outcome. Earlier losses stay unreported. 0,
 * or EVBUS_ENOMEM. */
int evb_flush(struct evbus *bus, evbus_done_fn fn, void *user);

#endif
