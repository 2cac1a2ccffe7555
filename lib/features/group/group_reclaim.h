/* group_reclaim.h - takes over the jobs of dead members. Loop only. */
#ifndef EVB_GROUP_RECLAIM_H
#define EVB_GROUP_RECLAIM_H
#include "features/group/group_state.h"

/* One job at a time in this process: if the process dies then, that job was the cause. */
void evb_group_reclaim(struct evb_groups *all);

#endif
