/*
 * group_resent.h - holds a resent job back until it has been looked up among the finished jobs
 * (group_finished.h). It is then acknowledged, postponed while another member runs it, or
 * delivered. After an error, it is delivered. Loop only.
 */
#ifndef EVB_GROUP_RESENT_H
#define EVB_GROUP_RESENT_H
#include "event/resent.h"
#include "features/group/group_state.h"

/* Delivers an entry that was held back. */
typedef void evb_take_fn(struct evb_group *group, const struct evb_group_entry *entry,
                         struct evb_group_hand *hand);

/* The group reads nothing meanwhile, and later entries wait too, which keeps their order. */
static inline bool evb_resent_blocks_group(const struct evb_group *group)
{
    return !evb_list_empty(&group->resent.held);
}

/* False: there is no memory or the bus is closing, and the caller still has the entry. */
bool evb_resent_hold(struct evb_group *group, const struct evb_group_entry *entry,
                     const struct evb_group_hand *hand, const evbus_event *event,
                     evb_take_fn *take);
/* Looks the entries up if that is due. May move the next evb_group_arm() forward. */
void evb_resent_check(struct evb_group *group);
void evb_resent_return_all(struct evb_group *group); /* to the group in Redis */
void evb_resent_on_link_up(struct evb_groups *all);  /* before `up_ms` changes */

#endif
