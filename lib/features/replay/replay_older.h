/*
 * replay_older.h - keeps events from before a subscription's start away from it after a rollback.
 * They can return in two ways: the subscription rereads the history from a point before the loss,
 * and publishers resend what Redis has lost. Times are the server's. Loop only.
 */
#ifndef EVB_REPLAY_OLDER_H
#define EVB_REPLAY_OLDER_H
#include "features/replay/replay_state.h"

/* The subscription has no checkpoint, and starts where its option `from` says. */
void evb_older_start(struct evb_replay *replay);
/* It continues a subscription that started at this time. */
void evb_older_inherit_start(struct evb_replay *replay, int64_t start_ms);
/* Whether Redis first published this resent event before the start. In any doubt, it did not. */
bool evb_older_is_resent(const struct evb_replay *replay, const evbus_event *event);
/* The time before which a reread skips positions; 0: it skips none. */
uint64_t evb_older_reread_ms(const struct evb_replay *replay);

#endif
