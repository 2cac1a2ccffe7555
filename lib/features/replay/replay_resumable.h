/*
 * replay_resumable.h - moves the bookmark of a subscription with resumable=yes between events: at
 * its start, at the end of the history, and with each barrier. Loop only.
 */
#ifndef EVB_REPLAY_RESUMABLE_H
#define EVB_REPLAY_RESUMABLE_H
#include "features/replay/replay_state.h"

void evb_resumable_start(struct evb_replay *replay); /* finds the first position */
/* Before the first read: reports a gap if the history does not cover the start position. */
void evb_resumable_check_start(struct evb_replay *replay);
void evb_resumable_join(struct evb_replay *replay); /* the history is read to its end */
void evb_resumable_heartbeat(struct evbus *bus);

#endif
