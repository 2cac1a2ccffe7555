/*
 * ring_scan.h - reads what an earlier process left in the outbox file: the pending records, the
 * offset to continue at, and the damage. Writes nothing.
 */
#ifndef EVB_REDIS_RING_SCAN_H
#define EVB_REDIS_RING_SCAN_H
#include "redis/outbox_file/ring_file.h"
#include "redis/outbox_file/ring_record.h"

struct evb_extent {
    uint64_t place, size;
};

struct evb_ring_scan {
    uint64_t tail;    /* the logical offset after the newest record */
    uint64_t damaged; /* lost events; an estimate where not even their record headers are left */
    uint64_t acked;   /* how many of `pending` are in the failover window instead */
    bool any_record;  /* a valid one, pending or done */
    bool any_data;    /* a byte that is not zero */

    /* owned arrays of struct evb_extent */
    struct evb_buf pending; /* valid records, by offset */
    struct evb_buf torn;    /* records that claim to be pending and are not valid */
    struct evb_buf gaps;    /* parts of the last lap without a valid record */
};

/* `length` is the file's. 0, or an error; evb_ring_scan_fini() must be called in both cases. */
int evb_ring_scan_file(const struct evb_file *file, uint64_t length,
                       const struct evb_ring_header *header, struct evb_ring_scan *result);
void evb_ring_scan_fini(struct evb_ring_scan *result);

static inline size_t evb_extent_count(const struct evb_buf *extents)
{
    return extents->length / sizeof(struct evb_extent);
}

static inline struct evb_extent *evb_extent_at(const struct evb_buf *extents, size_t index)
{
    return (struct evb_extent *)(void *)extents->data + index;
}

#endif
