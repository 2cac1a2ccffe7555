/*
 * replay_careful.h - finds the event that crashes a process. After two holders have died at a
 * checkpoint (crashes.lua), the next one is careful for a while: it delivers one event at a time,
 * and saves the checkpoint before each. Another crash then leaves the checkpoint right before its
 * cause. Loop only.
 */
#ifndef EVB_REPLAY_CAREFUL_H
#define EVB_REPLAY_CAREFUL_H
#include "features/replay/replay_state.h"

/* For each reply that grants or renews the lease, before the subscription resumes. `crashes` is the
 * count that a new holder gets, and otherwise 0. */
void evb_careful_note_lease(const evbus_sub *sub, int64_t crashes);
/* Whether the holder must save the checkpoint at once. */
bool evb_careful_awaits_save(const evbus_sub *sub);
/* Whether evbus_note_crash() has blamed an event that is still unfinished. The holder then abandons
 * its lease instead of releasing it, and the next one counts a crash. */
bool evb_careful_has_crashed(const evbus_sub *sub);
/* A checkpoint is being sent, and a read could overtake it. */
void evb_careful_await_reply(const evbus_sub *sub);
/* How many of `events` may be read now. */
int64_t evb_careful_room(struct evb_replay *replay, int64_t events);
/* Whether the event that has just become pending may be delivered. Limiting the reads is not
 * enough: the first page can have one more event, and live events follow the last page. */
bool evb_careful_admits(struct evb_replay *replay);

#endif
