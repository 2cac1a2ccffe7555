/*
 * caught_up.h - the statistic "caught_up". When a subscription first reaches the end of the
 * history, its unfinished events are marked. It has caught up once they are finished, so later
 * events cannot delay that. Reading the statistic examines the marks, so a delivery costs nothing.
 */
#ifndef EVB_CAUGHT_UP_H
#define EVB_CAUGHT_UP_H
#include "features/replay/replay_state.h"

/* The replay has read its partition's history to the end. Loop only. */
void evb_caught_up_note_end(struct evb_replay *replay);
/* For a subscription that starts in the history. Any thread; no lock is held. */
bool evb_caught_up_check(evbus_sub *sub);

#endif
