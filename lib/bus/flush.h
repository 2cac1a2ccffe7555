/* flush.h - a flush, for the public calls and for closing. Any thread. */
#ifndef EVB_FLUSH_H
#define EVB_FLUSH_H
#include "bus/bus.h"

/* Calls `fn` on the loop when every event accepted so far has its outcome. With `tells`, the result
 * reports earlier losses; a caller with a timeout asks for those afterwards instead, because it
 * would miss a late result. 0, or EVBUS_ENOMEM. */
int evb_flush(struct evbus *bus, evbus_done_fn fn, void *user, bool tells);

#endif
