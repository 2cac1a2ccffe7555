/* group.h - the timer and the shutdown of a bus's groups. Loop only. */
#ifndef EVB_GROUP_H
#define EVB_GROUP_H
#include "features/group/group_state.h"

void evb_group_on_left(const struct evb_reply *reply, void *group); /* of evb_takeover_leave() */
void evb_group_on_timer(void *groups);
void evb_group_maybe_done(struct evb_groups *all); /* resumes evbus_close() if all is settled */

#endif
