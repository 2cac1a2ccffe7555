/* group_read.h - reads the entries of all groups of a bus. Loop only. */
#ifndef EVB_GROUP_READ_H
#define EVB_GROUP_READ_H
#include "features/group/group_state.h"

extern const struct evb_blocking_hooks evb_group_link_hooks;
void evb_group_go(struct evb_groups *all); /* reads, or wakes who reads, if there is room */
/* False: a read that may bring it something is under way, and is woken. The next one asks for it
 * only if its members have room. */
bool evb_group_stop_reading(struct evb_group *group);
/* The bus closes: the last answer is waited for, and what it brings given back. */
void evb_group_end_reading(struct evb_groups *all);
void evb_group_remove_bell(struct evb_groups *all);

#endif
