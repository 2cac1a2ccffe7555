/*
 * crash.h - the effects of evbus_note_crash(). A call blames the events that have started before
 * it. Nothing happens at once: a blamed event can still finish, or be returned by the program. If
 * the bus has to give it up instead, a job fails or becomes a suspect, and the holder of a
 * checkpoint counts a crash when it releases its lease. Any thread.
 */
#ifndef EVB_CRASH_H
#define EVB_CRASH_H
#include "event/event_input.h"
#include "local/sub.h"

/* The number of calls on the subscription's bus so far. An event records it when it starts. */
unsigned evb_crash_count_notes(const evbus_sub *sub);

void evb_crash_begin_job(struct evb_input *job); /* `job` may be NULL */
void evb_crash_end_job(void);                    /* once for each job that has begun */
/* The result for a running job that the bus gives up. A blamed job fails if no other job of the
 * process is running; otherwise it is returned with `is_suspect`. */
struct evb_result evb_crash_give_up_job(struct evb_input *job);
void evb_crash_forget_suspects(struct evb_flows *flows); /* their bus is being freed */

/* The program has started this event and not handled it yet. `notes`: the count at its start. Does
 * nothing for a subscription without a checkpoint. */
void evb_crash_track_event(evbus_sub *sub, const evbus_event *event, unsigned notes);
/* Whether the last such event is blamed. Sets *key to its evb_seen_key(). */
bool evb_crash_blames_event(const evbus_sub *sub, uint64_t *key);

#endif
