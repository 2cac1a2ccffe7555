/*
 * replay_late.h - a subscription without a start in the history begins live. If Redis is slow to
 * confirm its channel, it first reads the events that were stored since its creation. Loop only.
 *
 * Until the first page proves that the history is readable, the reader keeps the live events in
 * memory (`keeps_live`). If there is no such page, they are delivered, and no gap is reported.
 */
#ifndef EVB_REPLAY_LATE_H
#define EVB_REPLAY_LATE_H
#include "features/replay/replay_state.h"

/* Redis has confirmed or refused the replay's channel in some partition. */
void evb_late_on_decided(struct evb_replay *replay);
/* A live event is about to be offered, before the confirmation or while `keeps_live` is set. */
void evb_late_on_event(struct evb_replay *replay);
/* Starts reading once the channel is confirmed, or continues live if nothing was missed. */
void evb_late_advance(struct evb_replay *replay);
/* The replay has read an event, or has ended. From now on it is like any other. */
void evb_late_end_start(struct evb_replay *replay);
/* Any thread: waits for that, or for evb_late_on_live(). 0, or EVBUS_ETIMEDOUT. */
int evb_late_wait(const struct evb_replay *replay, int timeout_ms);
/* The history cannot be read. False: that is a gap. */
bool evb_late_give_up(struct evb_replay *replay);
/* The replay has joined the live events. If it has read none, it is as if it had started live. */
void evb_late_on_live(struct evb_replay *replay);
/* True: the replay is live again, because the bus's recovery will read for it. */
bool evb_late_on_link_down(struct evb_replay *replay);
void evb_late_close(struct evbus *bus, enum evb_close_phase phase);

#endif
