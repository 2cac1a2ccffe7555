/* group_deliver.h - gives the entries that were read to members with room. Loop only. */
#ifndef EVB_GROUP_DELIVER_H
#define EVB_GROUP_DELIVER_H
#include "features/group/group_state.h"

int64_t evb_group_room(struct evb_group *group); /* how many it takes now */
/* One that was read. Returns the size of its envelope. */
size_t evb_group_take(struct evb_group *group, const struct evb_reply *reply);
/* One that a dead member had. */
void evb_group_inherit(struct evb_group *group, const struct evb_group_hand *hand,
                       const struct evb_reply *reply); /* of XRANGE */

#endif
