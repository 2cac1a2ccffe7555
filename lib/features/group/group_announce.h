/* group_announce.h - registers a group in Redis, at first and with every heartbeat. Loop only. */
#ifndef EVB_GROUP_ANNOUNCE_H
#define EVB_GROUP_ANNOUNCE_H
#include "features/group/group_state.h"

/* A pause requeues the prefetched events, so that they count as waiting. */
void evb_group_set_paused(struct evb_group *group, bool paused);
void evb_group_announce_one(struct evb_group *group);
void evb_group_announce_all(struct evb_groups *all);
/* Continues copying from the history, if that waits for room in the group. */
void evb_group_backfill_tick(struct evb_group *group, int64_t now_ms);
/* Likewise, without waiting, if this bus has just run out of the group's jobs. */
void evb_group_backfill_if_idle(struct evb_group *group);
/* Records an entry that this bus has read. If Redis later neither has it nor counts it as
 * delivered, Redis was rolled back. */
void evb_group_note_entry(struct evb_group *group, const struct evb_reply *entry);

/* The results of continue_backfill() in backfill.lua. */
enum { EVB_BACKFILL_FINISHED, EVB_BACKFILL_OUT_OF_BUDGET, EVB_BACKFILL_FILLED };
/* Adds the four arguments that pace a copy. */
void evb_backfill_add_limits(const struct evb_retention *retention, struct evb_args *args);
/* `gap` is that of backfill.lua, or "". */
void evb_backfill_report_gap(struct evbus *bus, const char *group, const char *type,
                             const char *gap);

#endif
