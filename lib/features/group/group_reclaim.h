/* group_reclaim.h - takes over the jobs of dead members. Loop only. */
#ifndef EVB_GROUP_RECLAIM_H
#define EVB_GROUP_RECLAIM_H
#include "features/group/group_state.h"

/* Dead members may have left jobs: the next evb_group_reclaim() checks. */
void evb_takeover_request(struct evb_group *group);
/* The same, and nothing is read before the jobs that the group's last member has left. */
void evb_takeover_request_first(struct evb_group *group);
bool evb_takeover_blocks_reading(const struct evb_group *group);
void evb_takeover_tick(struct evb_group *group); /* the periodic request */
/* After an outage: one of the ticks then falls on the end of the grace period. */
void evb_takeover_align_ticks(struct evb_groups *all);
void evb_takeover_cancel(
    struct evb_group *group); /* the connection is lost, or the bus is closing */
/* Removes this consumer from the group, unless it has pending entries. False: not sent. */
bool evb_takeover_leave(struct evb_group *group, evb_ask_fn fn);
int64_t evb_takeover_slots(const struct evb_group *group); /* that the reader must leave free */
/* Starts the searches that are due, and claims the jobs that members can now take. */
void evb_group_reclaim(struct evb_groups *all);
/* Whether the entry has been claimed, and its event is on the way. */
bool evb_takeover_is_fetching(const struct evb_group *group, const char *id);

#endif
