/* group_rescue.h - keeps the jobs that a group has yet to copy from the history. Loop only. */
#ifndef EVB_GROUP_RESCUE_H
#define EVB_GROUP_RESCUE_H
#include "bus/bus.h"

void evb_group_rescue(struct evb_partition *part);    /* when any bus has connected */
void evb_group_rescue_all(struct evbus *bus);         /* with each heartbeat, of any bus */
void evb_group_copy_next(struct evb_partition *part); /* `next` of evb_copy_queue */

#endif
