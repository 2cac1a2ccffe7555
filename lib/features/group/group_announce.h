/* group_announce.h - registers a group in Redis, at first and with every heartbeat. Loop only. */
#ifndef EVB_GROUP_ANNOUNCE_H
#define EVB_GROUP_ANNOUNCE_H
#include "features/group/group_state.h"

void evb_group_announce_one(struct evb_group *group);
void evb_group_announce_all(struct evb_groups *all);

#endif
