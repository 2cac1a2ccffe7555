/* group_pending.h - the entries that are pending for this consumer in Redis. Loop only. */
#ifndef EVB_GROUP_PENDING_H
#define EVB_GROUP_PENDING_H
#include "features/group/group_state.h"

void evb_group_renew_all(struct evb_group *group); /* prevents the takeover of jobs in flight */
/* Requeues the pending entries that never reached a member and have been idle for `idle_ms`. */
void evb_scan_start(struct evb_group *group, int64_t idle_ms);
/* Stops reading the group until a scan has succeeded, and starts one if the group is registered. */
void evb_scan_require(struct evb_group *group);
/* One of the entries that the next scan finds may be too large for any reply of Redis. */
void evb_scan_isolate(struct evb_group *group);
void evb_scan_beat(struct evb_group *group); /* repeats a refused scan, or finds a missed entry */

static inline bool evb_scan_allows_reading(const struct evb_group *group)
{
    return group->scan.state == EVB_SCAN_DONE || group->scan.state == EVB_SCAN_REPEATING;
}

#endif
