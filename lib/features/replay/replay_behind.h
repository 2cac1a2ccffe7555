/*
 * replay_behind.h - a subscription that does not catch up. If live events outrun all readers of a
 * channel (redis/history/laps.h), and its other subscriptions are standbys, the bus leaves that
 * channel (bus/absence.h). The subscriptions then poll, so each reads once more after the return.
 * Loop only, except evb_behind_name() and evb_behind_fault().
 */
#ifndef EVB_REPLAY_BEHIND_H
#define EVB_REPLAY_BEHIND_H
#include "bus/letters.h"
#include "features/replay/replay_state.h"

/* The bus has received a stored event of the subscription's pattern. */
static inline void evb_behind_count_arrival(evbus_sub *sub, const evbus_event *event, unsigned how)
{
    if (!event->repeat && !(how & EVB_FROM_HISTORY) && (sub->echo || !(how & EVB_FROM_SELF)) &&
        !evb_sub_skips_event(sub, event))
        evb_replay_of(sub)->arrivals++;
}

/* The reader's hook `paged`: leaves the channel or returns to it. */
void evb_behind_on_page(bool has_lap_ended, void *replay);
/* Returns to a channel that was left, unless the replay is still outrun. A standby returns only
 * once no other subscription remains. */
void evb_behind_check_return(struct evb_replay *replay);
/* Keeps the name of a durable subscription or leader for the health report. 0, or an error. */
int evb_behind_name(evbus_sub *sub, const struct evb_sub_options *options);
/* The feature's hook `watch`: judges whether the subscription loses ground (trend.h). */
void evb_behind_watch(evbus_sub *sub);
/* The feature's hook `fault`: a subscription that keeps losing ground degrades the bus. */
int evb_behind_fault(evbus_sub *sub, char why[EVB_REASON_TEXT]);
/* The replay has stopped reading, so its laps are reset. */
void evb_behind_reset(struct evb_replay *replay);

#endif
