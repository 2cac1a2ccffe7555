/*
 * notices.h - why a bus cannot work, on standard error, for a program that has no log. A notice is
 * written once, after a grace period or at close, because programs set their log after opening.
 * Nothing here logs.
 */
#ifndef EVB_BUS_NOTICES_H
#define EVB_BUS_NOTICES_H
#include "bus/bus.h"

int evb_notices_open(struct evbus *bus);   /* 0 or EVBUS_ENOMEM */
void evb_notices_start(struct evbus *bus); /* on the loop, before the first connection attempt */

/* Any thread. Ignores a text that the bus has had before, and all after the first 16. */
void evb_notice(struct evbus *bus, const char *text);
/* The same for a subscription that Redis refuses. A standby is not refused in this sense. */
void evb_notice_refusal(struct evbus *bus, const struct evb_entry *entry, const char *why);
/* On the loop, after a partition's connection has changed its state. */
void evb_notices_on_state(struct evb_partition *part, enum evb_redis_state from,
                          enum evb_redis_state to);

void evb_notices_flush(struct evbus *bus); /* any thread: writes the pending notices now */
void evb_notices_stop(struct evbus *bus);  /* on the loop: flushes, and stops the timers */
void evb_notices_close(struct evbus *bus); /* after the loop has run its last job */

#endif
