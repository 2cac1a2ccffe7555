/*
 * replay_recovery.h - when the bus's recovery ends at a limit, subscriptions read the remaining
 * events from the history by themselves. Loop only.
 */
#ifndef EVB_REPLAY_RECOVERY_H
#define EVB_REPLAY_RECOVERY_H
#include "features/replay/replay_state.h"

/* The hook `recovery_ends` of bus/feature.h. */
void evb_replay_continue_recovery(struct evb_partition *part, bool prefers_gap);
/* A replay with `recovers` has read an event. It becomes slow once it has many, or is late. */
void evb_replay_count_recovered(struct evb_replay *replay);
/* The bus is closing: reports one gap for all subscriptions that have not read those events. */
void evb_replay_abandon_recovery(struct evbus *bus);

#endif
