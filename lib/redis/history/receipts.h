/*
 * receipts.h - the latest stored events that a bus has received or read, duplicates included.
 * After a rollback they show whether publishers have resent all that the bus had seen of the lost
 * history. Pure; loop only.
 */
#ifndef EVB_REDIS_RECEIPTS_H
#define EVB_REDIS_RECEIPTS_H
#include "event/position.h"

struct evb_receipt {
    struct evb_position at;
    uint64_t print; /* evb_print() of the event; 0: unknown */
};

struct evb_receipts {           /* zeroed, it records nothing */
    struct evb_receipt *ring;   /* owned */
    size_t size;                /* a power of two */
    uint64_t count;             /* ever added */
    uint64_t earlier;           /* those among them that came on earlier connections */
    int64_t connected_ms;       /* monotonic: when the current connection began */
    uint64_t forgotten_ms;      /* the latest position's time among those that were overwritten */
    struct evb_position origin; /* the end of the history when recording began */
};

enum evb_refill {
    EVB_REFILL_UNKNOWN, /* the receipts cannot tell, now or later */
    EVB_REFILL_PENDING,
    EVB_REFILL_COMPLETE
};

int evb_receipts_init(struct evb_receipts *receipts, size_t size); /* 0, or EVBUS_ENOMEM */
void evb_receipts_fini(struct evb_receipts *receipts);
void evb_receipts_begin(struct evb_receipts *receipts, struct evb_position origin);
void evb_receipts_connect(struct evb_receipts *receipts, int64_t now_ms);
/* COMPLETE: each event after `resume` that came on an earlier connection has also come on this
 * one, and at least one of them was resent: its position has changed. */
enum evb_refill evb_receipts_check(const struct evb_receipts *receipts, struct evb_position resume);

static inline void evb_receipts_add(struct evb_receipts *receipts, struct evb_position at,
                                    uint64_t print)
{
    if (!receipts->ring)
        return;
    struct evb_receipt *slot = &receipts->ring[receipts->count & (receipts->size - 1)];
    if (receipts->count++ >= receipts->size && slot->at.ms > receipts->forgotten_ms)
        receipts->forgotten_ms = slot->at.ms;
    *slot = (struct evb_receipt){at, print};
}

#endif
