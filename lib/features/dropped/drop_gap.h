/* drop_gap.h - gaps for the events that publishers have dropped (drop_record.c). Loop only. */
#ifndef EVB_DROP_GAP_H
#define EVB_DROP_GAP_H
#include "bus/partition.h"
#include "local/sub.h"

/* The subscription catches up from `at` in this partition, so drops from before its creation
 * concern it too. Reports those that are known, and others when they are recorded. Call it once.
 * A position with the number 0 is only a time. */
void evb_drop_gap_catch_up(struct evb_partition *part, evbus_sub *sub, struct evb_position at);

#endif
