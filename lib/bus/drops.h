/* drops.h - reports dropped events (base/drop.h) in the log, or else on standard error. */
#ifndef EVB_DROPS_H
#define EVB_DROPS_H
#include "bus/bus.h"

int evb_drops_open(struct evbus *bus); /* after the loop's init; 0, or EVBUS_ENOMEM */
/* Logs the drops that the rate limit has held back. Any thread; no lock may be held. */
void evb_drops_flush(struct evbus *bus);
/* Logs the rest, after the loop has ended. Later drops are only counted. */
void evb_drops_close(struct evbus *bus);

#endif
