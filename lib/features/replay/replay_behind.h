/*
 * replay_behind.h - a subscription that does not catch up. If live events outrun all readers of a
 * channel (redis/history/laps.h), the bus leaves that channel (bus/absence.h). The subscriptions
 * then poll, so each reads once more after the return. Loop only.
 */
#ifndef EVB_REPLAY_BEHIND_H
#define EVB_REPLAY_BEHIND_H
#include "features/replay/replay_state.h"

/* The reader's hook `paged`: leaves the channel or returns to it, and warns of lost ground. */
void evb_behind_on_page(bool has_lap_ended, void *replay);
/* Returns to a channel that was left, unless the replay is still outrun. */
void evb_behind_check_return(struct evb_replay *replay);
/* The replay is live or paused, so its laps and its warning begin anew. */
void evb_behind_reset(struct evb_replay *replay);

#endif
