/* group_timeout.h - the option timeout=: jobs that take too long have failed. Loop only. */
#ifndef EVB_GROUP_TIMEOUT_H
#define EVB_GROUP_TIMEOUT_H
#include "features/group/group_state.h"

void evb_timeout_watch(struct evb_hold *hold); /* call before offering the job to its member */
/* From the timer: fails overdue jobs, and sets evb_groups.due_at_ms for the others. */
void evb_timeout_tick(struct evb_group *group, int64_t now_ms);

#endif
