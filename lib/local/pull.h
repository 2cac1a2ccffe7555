/*
 * pull.h - which event a thread is handling: that of its handler call, or what it has last taken
 * from a queue. The events that it publishes follow that input, and inherit the ids of that cause.
 * Any thread. Lock: the thread's `pull_lock`.
 */
#ifndef EVB_PULL_H
#define EVB_PULL_H
#include "event/event.h"
#include "event/event_input.h"

/* The open input of an event that this thread publishes on `bus`: the one that the event names, or
 * else the one that the thread is handling. A reference, or NULL. */
struct evb_input *evb_input_find(const void *bus, const evbus_event *event);
/* Whether the event or the thread's handler names a job, finished or not. */
bool evb_input_is_job(const void *bus, const evbus_event *event);
/* correlation.inherit: passes on the ids of the event that this thread is handling, unless `event`
 * is frozen or the program has decided its cause. 0, or EVBUS_ENOMEM. */
int evb_cause_apply(evbus_event *event);
/* The event in response to which the thread publishes `event` on `bus`. False: none is known. */
bool evb_trigger_find(struct evb_thread *thread, const void *bus, const evbus_event *event,
                      struct evb_trigger *trigger);

/* The thread has taken these events from the queue. `is_cause`: there is one, and it is a cause. */
void evb_pull_note(struct evb_thread *thread, const evbus_queue *queue, evbus_event *const events[],
                   int count, bool is_cause);
/* The thread pulls from the queue again, or the queue is freed. Returns how many events
 * a pull may take from now on; 0: no limit; -1: as before. */
int evb_pull_end(struct evb_thread *thread, const evbus_queue *queue);

#endif
