/*
 * acked.h - the newest stored event that Redis has acknowledged to any bus of this process. The
 * server's clock is known only to a few milliseconds, so a time cannot show that an event which the
 * program has just flushed precedes a subscription. Its position can.
 */
#ifndef EVB_ACKED_H
#define EVB_ACKED_H
#include "bus/partition.h"

struct evb_acked {
    char epoch[EVB_EPOCH_TEXT]; /* of the history that has the event; "": none is known */
    struct evb_position at;
};

void evb_acked_note(struct evb_outbox *outbox, struct evb_position at); /* the outbox's hook */
/* Any thread. The event may be from another server than the partition's. */
struct evb_acked evb_acked_newest(const struct evb_partition *part);

#endif
