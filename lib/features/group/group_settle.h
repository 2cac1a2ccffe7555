/* group_settle.h - the jobs in flight in this process, until Redis has their results. Loop only. */
#ifndef EVB_GROUP_SETTLE_H
#define EVB_GROUP_SETTLE_H
#include "features/group/group_state.h"

/* Records an entry that came to this consumer; with `event`, as a delivery. NULL: no memory. */
struct evb_hold *evb_group_track(struct evb_group *group, evbus_event *event,
                                 const struct evb_group_hand *hand, int attempts, int doubt);
void evb_group_requeue_hold(struct evb_group *group, struct evb_hold *hold,
                            enum evb_group_back how);
/* Makes the job a dead letter; `large`: without its data. */
void evb_group_bury(struct evb_group *group, struct evb_hold *hold, const evbus_event *event,
                    const char *reason, int attempts, bool large);
/* The attempt has failed: it is retried or becomes a dead letter. `event` may be NULL. */
void evb_group_fail(struct evb_group *group, struct evb_hold *hold, const evbus_event *event);
/* Requeues an entry that is pending for this consumer and that no member has. */
void evb_group_return(struct evb_group *group, const struct evb_group_hand *hand,
                      enum evb_group_back how);
/* Acknowledges an entry that no member can handle. */
void evb_group_discard(struct evb_group *group, const struct evb_group_hand *hand);
/* Requeues the member's unstarted jobs except the oldest `keep`. They leave its backlog, and none
 * counts as an attempt. */
void evb_member_give_back(struct evb_member *member, int64_t keep);
/* The same for all unstarted jobs; with `begun`, also for those that are not finished or that wait
 * for follow-ups. */
void evb_group_give_back(struct evb_group *group, bool begun);
void evb_group_send(struct evb_group *group); /* the results collected so far */
/* The connection is lost, and the next master may have other jobs under the same entry ids. The
 * results of the jobs in flight then also name their events (same_job.lua). */
void evb_group_mark_stale(struct evb_group *group);
/* After a purge: returns the unstarted jobs up to this entry, which requeue.lua then deletes. */
void evb_group_recall(struct evb_group *group, struct evb_position newest);
bool evb_group_was_purged(const struct evb_group *group, const char *id); /* by the last recall */
bool evb_group_is_empty(const struct evb_group *group);
void evb_group_drop_all(struct evb_group *group);

#endif
