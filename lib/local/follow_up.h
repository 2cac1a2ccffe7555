/*
 * follow_up.h - ties published events to their input (event/event_input.h), and delays its
 * acknowledgement until they are safe. One mechanism for groups, claims and checkpoints. Any
 * thread, unless noted. Lock: the subscription's.
 */
#ifndef EVB_FOLLOW_UP_H
#define EVB_FOLLOW_UP_H
#include "base/drop.h"
#include "event/event_input.h"
#include "local/sub.h"

/* Makes an event that no other subscription has an input of `sub`. False: no memory. */
bool evb_input_attach(evbus_event *event, evbus_sub *sub);
/* The same for a shared event. Returns a reference to what the handler gets; NULL: no memory. */
evbus_event *evb_input_alias(evbus_event *event, evbus_sub *sub);
/* The delivery has ended without an acknowledgement. NULL is fine. */
void evb_input_close(struct evb_input *input);
/* The input is to be acknowledged; once. False: that can be done now (always for NULL). True:
 * done() follows on the loop, unless the bus closes first. If its `safe` is false, a follow-up is
 * lost or a failure is excused (shortage.h), and the input must be redelivered. */
bool evb_input_await(struct evb_input *input, void (*done)(struct evb_input *input, bool safe));
void evb_input_cancel(struct evb_input *input); /* done() is not called; loop only; NULL is fine */

/* The open input of an event that this thread publishes on `bus`: the one that the event names, or
 * else the one that the thread is handling. A reference, or NULL. */
struct evb_input *evb_input_find(const void *bus, const evbus_event *event);
/* Whether the event or the thread's handler names a job, finished or not. */
bool evb_input_is_job(const void *bus, const evbus_event *event);
/* A follow-up enters the outbox. `awaited`: it is not safe yet. */
void evb_input_add(struct evb_input *input, int64_t share, bool awaited);
/* It has left the outbox. Releases the caller's reference. */
void evb_input_remove(struct evb_input *input, int64_t share, bool awaited, enum evb_fate fate);

/* The thread has taken these events from a queue: what it publishes now follows their inputs. */
void evb_input_note_pull(struct evb_thread *thread, evbus_event *const events[], int count);
/* Ends that, if the thread's inputs are from `queue`. */
void evb_input_end_pull(struct evb_thread *thread, const evbus_queue *queue);

#endif
