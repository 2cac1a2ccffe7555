/*
 * replay_recovery.h - when the bus's recovery ends at a limit, subscriptions read the remaining
 * events from the history by themselves. Loop only.
 */
#ifndef EVB_REPLAY_RECOVERY_H
#define EVB_REPLAY_RECOVERY_H
#include "bus/bus.h"

/* The hook `recovery_ends` of bus/feature.h. */
void evb_replay_continue_recovery(struct evb_partition *part, bool prefers_gap);

#endif
