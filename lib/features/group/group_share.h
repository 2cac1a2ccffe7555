/* group_share.h - keeps slow members from hoarding jobs. Loop only. */
#ifndef EVB_GROUP_SHARE_H
#define EVB_GROUP_SHARE_H
#include "features/group/group_state.h"

void evb_group_share_on_timer(void *groups); /* for evb_groups.share_timer */

#endif
