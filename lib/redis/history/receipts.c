/* receipts.c - compares what came on earlier connections with what came on this one. */
#include "redis/history/receipts.h"
#include "base/alloc.h"
#include "base/err.h"
#include <stdlib.h>

int evb_receipts_init(struct evb_receipts *receipts, size_t size)
{
    *receipts =
        (struct evb_receipts){.ring = evb_alloc(size * sizeof *receipts->ring), .size = size};
    return receipts->ring ? 0 : evb_fail_memory();
}

void evb_receipts_fini(struct evb_receipts *receipts)
{
    evb_free(receipts->ring);
    *receipts = (struct evb_receipts){0};
}

void evb_receipts_begin(struct evb_receipts *receipts, struct evb_position origin)
{
    receipts->origin = origin;
}

void evb_receipts_connect(struct evb_receipts *receipts, int64_t now_ms)
{
    receipts->earlier = receipts->count;
    receipts->connected_ms = now_ms;
}

static const struct evb_receipt *receipt_at(const struct evb_receipts *receipts, uint64_t index)
{
    return &receipts->ring[index & (receipts->size - 1)];
}

static int by_print(const void *a, const void *b)
{
    const struct evb_receipt *one = a, *other = b;
    return (one->print > other->print) - (one->print < other->print);
}

/* `current` has the receipts of this connection, sorted. */
static enum evb_refill compare(const struct evb_receipts *receipts, struct evb_position resume,
                               const struct evb_receipt *current, size_t count)
{
    enum evb_refill refill = EVB_REFILL_UNKNOWN;
    uint64_t oldest = receipts->count > receipts->size ? receipts->count - receipts->size : 0;
    for (uint64_t i = oldest; i < receipts->earlier; i++) {
        const struct evb_receipt *before = receipt_at(receipts, i);
        if (evb_position_compare(before->at, resume) <= 0)
            continue;
        if (!before->print)
            return EVB_REFILL_UNKNOWN;
        const struct evb_receipt *again = bsearch(before, current, count, sizeof *again, by_print);
        if (!again)
            return EVB_REFILL_PENDING;
        if (evb_position_compare(again->at, before->at) != 0)
            refill = EVB_REFILL_COMPLETE;
    }
    return refill;
}

enum evb_refill evb_receipts_check(const struct evb_receipts *receipts, struct evb_position resume)
{
    uint64_t count = receipts->count - receipts->earlier;
    if (count >= receipts->size || evb_position_compare(resume, receipts->origin) < 0 ||
        (receipts->count > receipts->size && receipts->forgotten_ms >= resume.ms))
        return EVB_REFILL_UNKNOWN;
    struct evb_receipt *current = evb_alloc((count + 1) * sizeof *current);
    if (!current)
        return EVB_REFILL_UNKNOWN;
    for (size_t i = 0; i < count; i++)
        current[i] = *receipt_at(receipts, receipts->earlier + i);
    qsort(current, count, sizeof *current, by_print);
    enum evb_refill refill = compare(receipts, resume, current, count);
    evb_free(current);
    return refill;
}
