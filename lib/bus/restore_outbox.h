/*
 * restore_outbox.h - events that earlier processes left in the outbox file. They enter the outbox
 * like fresh ones, addressed by the current settings, before anything that this process publishes.
 */
#ifndef EVB_RESTORE_H
#define EVB_RESTORE_H
#include "bus/bus.h"

/* Opens outbox.file, if it is set, and posts its events to the loop. Call it after the partitions
 * and features are open and before the loop starts. 0, or an error: nothing was posted. */
int evb_restore_open(struct evbus *bus);

#endif
