/* drop_gap.h - gaps for the events that publishers have dropped (drop_record.c). Loop only. */
#ifndef EVB_DROP_GAP_H
#define EVB_DROP_GAP_H
#include "bus/partition.h"
#include "local/sub.h"

/*
 * A drop concerns a subscription if it ended at or after the subscription's start. That is its
 * creation, unless one of these calls gives an earlier start, once for each partition. They report
 * the drops that are known; others are reported when they are recorded. Times are the server's.
 */

/* The field of a hash in Redis that keeps the start across restarts. Both are borrowed for the
 * call; if one is NULL, the start is not kept. */
struct evb_start_field {
    struct evb_partition *part; /* that has the key; a leader's may not be that of its type */
    const char *key, *name;
};

/* A new subscription starts at `start_ms`, which is not in the future. */
void evb_drop_gap_begin(struct evb_partition *part, evbus_sub *sub, uint64_t start_ms,
                        struct evb_start_field field);
/* The subscription continues an earlier one at `at`. If the start of that one is unknown, any drop
 * that it may not have reported concerns this one. */
void evb_drop_gap_resume(struct evb_partition *part, evbus_sub *sub, struct evb_position at,
                         struct evb_start_field field);

#endif
