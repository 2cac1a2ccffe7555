/*
 * rollback.h - the gap of a rollback waits briefly, because publishers may still be resending what
 * the new master lacks. It is omitted if every event that the bus had seen returns. Loop only,
 * except init and fini.
 */
#ifndef EVB_ROLLBACK_H
#define EVB_ROLLBACK_H
#include "bus/bus.h"

int evb_rollback_init(struct evb_partition *part); /* 0, or EVBUS_ENOMEM */
void evb_rollback_fini(struct evb_partition *part);
/* Redis has lost entries after lost->resume. The gap's reason is static. True: the gap waits. */
bool evb_rollback_report(struct evb_partition *part, const struct evb_gap *gap,
                         const struct evb_lost *lost);
/* Ends the wait: the connection is lost, or the bus is closing. */
void evb_rollback_decide(struct evb_partition *part);

#endif
