/*
 * explicit.h - subscriptions with ack=explicit. Each is a subscription with deliver=workers whose
 * workers are the program: taking an event from the queue begins a handler call (call.h), and
 * completing the event ends it. The backlog stays in the subscription's lanes; the queue only lists
 * the subscriptions that can start an event. Any thread. Lock: the subscription's.
 */
#ifndef EVB_EXPLICIT_H
#define EVB_EXPLICIT_H
#include "local/sub.h"

/* The reason of a failure that consists in releasing an event without a result. */
#define EVB_RELEASED_REASON "the program released it without completing it"

struct evb_answered;
struct evb_log;

/* A bus's counters for the events in flight of all ack=explicit subscriptions. */
struct evb_flights {
    atomic_int by_hops[EVB_HOPS_MOST + 1]; /* events in flight, by the event's `hops` */
    atomic_int working;     /* threads that are taking or completing; the loop outlives them */
    atomic_uint operations; /* how often such work has begun */
    atomic_bool closing;    /* the bus is closing: a returned event ends its subscription */
    struct evb_log *log;    /* the bus's; fixed after init */
};

struct evb_explicit {
    /* fixed after init */
    evbus_sub *sub;              /* borrowed; owns this struct */
    struct evb_flights *flights; /* borrowed from the subscription's keeper */

    atomic_bool watched; /* evbus_memory_watch() */

    /* under the subscription's lock */
    struct evb_node in_flight;
    bool abandoned;    /* evb_explicit_abandon() was called */
    int64_t warned_ms; /* monotonic: the last warning about releases without a result */

    /* under the queue's lock */
    struct evb_node member;    /* in the queue, with a reference, until the subscription ends */
    struct evb_node ready;     /* in the queue's list of subscriptions that may start an event */
    struct evb_answered *last; /* the answer that reports the end; holds a ref to its event */
};

/* Makes `sub` such a subscription, with at most `width` events in flight. Takes the lanes, also on
 * failure. ended() is called once when the subscription has ended, without a lock. 0, or
 * EVBUS_ENOMEM. */
int evb_explicit_init(evbus_sub *sub, struct evb_lanes *lanes, int width,
                      struct evb_flights *flights, void (*ended)(evbus_sub *sub));
/* Starts up to `max` events and returns their number, or EVBUS_ENOMEM. Call it between
 * evb_flights_enter() and evb_flights_leave(). */
int evb_explicit_take(evbus_sub *sub, struct evb_thread *thread, evbus_event **events, int max);
/* Whether it has an event in flight that is not `blocked`, or can start one. */
bool evb_explicit_is_busy(evbus_sub *sub);
/* Ends the subscription and returns its events in flight; completing them fails from now on. */
void evb_explicit_abandon(evbus_sub *sub);
/* Drops the backlog of a subscription that has ended. */
void evb_explicit_clear(evbus_sub *sub);

void evb_flights_enter(struct evb_flights *flights);
void evb_flights_leave(struct evb_flights *flights);
/* The least `hops` among the events in flight; -1: there are none. */
int evb_flights_hops(const struct evb_flights *flights);

#endif
