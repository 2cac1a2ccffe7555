/*
 * shortage.h - decides what a shortage of room means for an input (event/event_input.h).
 *
 * The input is redelivered, unless its run's own output filled the obstacle while Redis was
 * accepting events. lib/DESIGN.md has the invariants and states. Any thread, with no lock held
 * unless noted. Lock: the subscription's.
 */
#ifndef EVB_SHORTAGE_H
#define EVB_SHORTAGE_H
#include "event/event_input.h"
#include "local/sub.h"

struct evb_refusal { /* of a publish call; the pointers are borrowed */
    const evbus_event *event;
    struct evb_obstacle obstacle;
    int64_t size;           /* its bytes in the outbox; 0 for a backlog */
    int64_t share;          /* of a follow-up that the outbox has refused; else 0 */
    int64_t interrupted_us; /* as for evb_shortage_note_outage() */
    bool has_rivals;        /* other workers were waiting for a worker */
};

static inline struct evb_flow *evb_flow_of(const struct evb_input *input)
{
    return input->sub->extra->flow;
}

/* The input of this event was created. Locks may be held. */
void evb_shortage_arrive(struct evb_input *input, const evbus_event *event);
void evb_shortage_begin(struct evb_input *input); /* its run begins, in a pull or a handler call */
void evb_shortage_close(struct evb_input *input); /* it is being closed; locks may be held */
/* It no longer waits to run alone. False: it did not. Locks may be held. */
bool evb_shortage_leave(struct evb_input *input);

/* The outbox of its output was last unable to send at this monotonic time. Locks may be held. */
void evb_shortage_note_outage(struct evb_input *input, int64_t interrupted_us);
/* The run waits for room, is refused, or has lost a follow-up. Locks may be held. */
void evb_shortage_note_lack(struct evb_input *input);
void evb_shortage_refuse(struct evb_input *input, const struct evb_refusal *refusal);
/* The run publishes an event, which may be a refused one again. */
void evb_shortage_note_publish(struct evb_input *input, const evbus_event *event, int flags);
/* A run that `is_counted` has added an entry of `size` bytes to an outbox or backlog. */
void evb_shortage_count(struct evb_input *input, struct evb_obstacle obstacle, int64_t size);

/* Whether its follow-ups, and one more of `share`, would overflow the outbox in any other run
 * too. */
bool evb_shortage_is_too_much(const struct evb_input *input, int64_t share);
/* It will be redelivered for lack of room. */
void evb_shortage_remember(const struct evb_input *input);
/* Call it with the program's result, before the input is closed. True: the failure follows a
 * passing shortage, so the input must be redelivered without using an attempt. evb_input_await()
 * then reports it as unsafe. NULL is fine. */
bool evb_shortage_excuses(struct evb_input *input, const struct evb_result *result);
/* The input is to be acknowledged, or the pull of a batch has ended. Output without which the
 * handler keeps succeeding is optional: its refusal excuses no failure. */
void evb_shortage_finish(const struct evb_input *input);

bool evb_shortage_check_turn(struct evb_flow *flow); /* true: check again later; loop only */
/* Ends the pause if there is room, or to try another input. False: it goes on. Loop only. */
bool evb_shortage_may_resume(struct evb_flow *flow);
void evb_shortage_clear(struct evb_flow *flow);  /* ends the pause, forgets shortages; loop only */
void evb_shortage_forget(struct evb_flow *flow); /* the subscription has ended */

#endif
