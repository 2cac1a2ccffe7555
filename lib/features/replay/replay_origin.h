/*
 * replay_origin.h - which losses concern a subscription that starts in the history. `resumes`: it
 * continues an earlier subscription, from a checkpoint or a saved position. Loop only.
 */
#ifndef EVB_REPLAY_ORIGIN_H
#define EVB_REPLAY_ORIGIN_H
#include "features/replay/replay_state.h"

/* Reports the events that publishers have dropped since its start. */
void evb_origin_watch_drops(struct evb_replay *replay, bool resumes);
/* The time from which missing events are a gap. A start in the past asks only for what the history
 * still has, unless it continues an earlier subscription. */
uint64_t evb_origin_owed_ms(const struct evb_replay *replay, bool resumes);

#endif
