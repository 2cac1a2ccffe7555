/*
 * replay_recovery.h - when the bus's recovery ends at a limit, subscriptions read the remaining
 * events from the history by themselves. Loop only.
 */
#ifndef EVB_REPLAY_RECOVERY_H
#define EVB_REPLAY_RECOVERY_H
#include "bus/bus.h"

/* The hook `recovery_ends` of bus/feature.h. */
void evb_replay_continue_recovery(struct evb_partition *part, bool prefers_gap);
/* The bus is closing: reports one gap for all subscriptions that have not read those events. */
void evb_replay_abandon_recovery(struct evbus *bus);

#endif
