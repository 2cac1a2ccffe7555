/* group_read.h - the blocking read for all groups of a bus. Loop only. */
#ifndef EVB_GROUP_READ_H
#define EVB_GROUP_READ_H
#include "features/group/group_state.h"

extern const struct evb_blocking_hooks evb_group_link_hooks;
void evb_group_go(struct evb_groups *all); /* reads, or wakes who reads, if there is room */
/* Of one without members. False: a command that may bring it something waits, and is woken first;
 * the next one does not ask for it. */
bool evb_group_stop_reading(struct evb_group *group);
/* The bus closes: the last answer is waited for, and what it brings given back. */
void evb_group_end_reading(struct evb_groups *all);

#endif
