/*
 * cause.h - correlation.inherit: finds the event that a thread is handling, as the cause of what it
 * publishes. Any thread. Lock: the thread's `pull.lock`.
 */
#ifndef EVB_CAUSE_H
#define EVB_CAUSE_H
#include "event/event.h"

/* Passes on the ids of the event that this thread is handling, unless `event` is frozen or the
 * program has decided its cause. 0, or EVBUS_ENOMEM. */
int evb_cause_apply(evbus_event *event);

/* The thread has taken only this event from the queue. Without memory, it is no cause. */
void evb_cause_note_pull(struct evb_thread *thread, const evbus_queue *queue,
                         const evbus_event *event);
void evb_cause_end_pull(struct evb_thread *thread, const evbus_queue *queue);

#endif
