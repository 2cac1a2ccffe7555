/* group_read.h - reads the entries of all groups of a bus. Loop only. */
#ifndef EVB_GROUP_READ_H
#define EVB_GROUP_READ_H
#include "features/group/group_state.h"

extern const struct evb_blocking_hooks evb_group_link_hooks;
void evb_group_go(struct evb_groups *all); /* starts a read, or wakes one that lacks a group */
/* False: a read that includes the group is in progress, and is being woken. The next read includes
 * the group only if its members have room. */
bool evb_group_stop_reading(struct evb_group *group);
/* For closing: waits for the reply to the last read, and requeues its entries. */
void evb_group_end_reading(struct evb_groups *all);
void evb_group_remove_bell(struct evb_groups *all);

#endif
