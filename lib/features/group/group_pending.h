/* group_pending.h - the entries that are pending for this consumer in Redis. Loop only. */
#ifndef EVB_GROUP_PENDING_H
#define EVB_GROUP_PENDING_H
#include "features/group/group_state.h"

void evb_group_renew_all(struct evb_group *group); /* so that nobody takes over jobs in flight */
void evb_group_look(struct evb_group *group, int64_t idle_ms); /* for what was lost on the way */

#endif
