/*
 * replay_diverted.h - delivers the bus's own events that were diverted through Redis
 * (local/diversion.h). Loop only.
 */
#ifndef EVB_REPLAY_DIVERTED_H
#define EVB_REPLAY_DIVERTED_H
#include "features/replay/replay_state.h"

bool evb_replay_is_diverted(const struct evb_replay *replay, const evbus_event *event,
                            unsigned how);
/* `thread` is that of a live event; NULL: it comes from the reader. False: there is no room. */
bool evb_replay_offer_diverted(struct evb_replay *replay, evbus_event *event, unsigned how,
                               struct evb_thread *thread);

#endif
