/*
 * crash.h - the effects of evbus_note_crash(). A call blames the events that have started before
 * it. Nothing happens at once: a blamed event can still finish, or be returned by the program. If
 * the bus has to give it up instead, the holder of a checkpoint counts a crash when it releases its
 * lease. Any thread.
 */
#ifndef EVB_CRASH_H
#define EVB_CRASH_H
#include "local/sub.h"

/* The number of calls on the subscription's bus so far. An event records it when it starts. */
unsigned evb_crash_count_notes(const evbus_sub *sub);

/* The program has started this event and not handled it yet. `notes`: the count at its start. Does
 * nothing for a subscription without a checkpoint. */
void evb_crash_track_event(evbus_sub *sub, const evbus_event *event, unsigned notes);
/* Whether the last such event is blamed. Sets *key to its evb_seen_key(). */
bool evb_crash_blames_event(const evbus_sub *sub, uint64_t *key);

#endif
