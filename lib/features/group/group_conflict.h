/* group_conflict.h - warns about members whose settings conflict. Loop only. */
#ifndef EVB_GROUP_CONFLICT_H
#define EVB_GROUP_CONFLICT_H
#include "features/group/group_state.h"

/* Call at each heartbeat. `first`: it is the group's first one on this connection. */
void evb_group_check_conflicts(struct evb_group *group, bool first);
/* Warns if `key`, the key= of another member, is not that of this pattern group. */
void evb_group_compare_key(struct evb_group *group, const char *key);

#endif
