/*
 * group_trial.h - decides when this process can run a trial: a job of a dead member that another
 * crash would count against. It starts at once, and beside no other suspect, which is any job that
 * has been in a crash. Loop only.
 */
#ifndef EVB_GROUP_TRIAL_H
#define EVB_GROUP_TRIAL_H
#include "features/group/group_state.h"

/* How many more suspects the group may take as ordinary work. After another crash, each would run
 * alone, even if it had not started. May be negative. */
int64_t evb_trial_suspect_room(const struct evb_group *group);
bool evb_trial_is_running(const struct evb_group *group);
/* Stops reading the group and reserves a worker, as far as necessary. Call it repeatedly; true: the
 * job can be claimed now. */
bool evb_trial_prepare(struct evb_group *group, bool has_room);
/* The member that would start the event at once; NULL: there is none. */
struct evb_member *evb_trial_choose(struct evb_group *group, const evbus_event *event);
/* Records a delivery that was taken over. */
void evb_trial_note(struct evb_hold *hold, enum evb_takeover_need need);
void evb_trial_release(struct evb_group *group); /* undoes evb_trial_prepare() */
bool evb_trial_blocks_reading(const struct evb_group *group);

#endif
