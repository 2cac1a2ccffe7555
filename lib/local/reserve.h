/*
 * reserve.h - the local events that a backlog holds beyond its limits, its excess.
 *
 * The excesses of a bus's backlogs share its reserve, whose limit bus/pace.c enforces. Their events
 * wait in a list behind the backlog, so that requests and remote events still find room there. An
 * event in several such lists is charged once.
 * Any thread. Lock: the backlog's.
 */
#ifndef EVB_RESERVE_H
#define EVB_RESERVE_H
#include "local/fifo.h"

struct evb_excess {
    /* under lock */
    struct evb_fifo *events; /* owned; NULL: none waits behind the backlog */
    _Atomic int64_t *used;   /* with `events`, borrowed: the bus's `reserve_used` */
    bool has_turn;           /* no remote event has come since the last refill */
    int64_t bytes;           /* counted in the bus's `reserve_used` */

    /* atomic, and written under lock: it is full or has `events`, and counts in `full_backlogs` */
    atomic_bool is_marked;

    /* atomic */
    atomic_uint rooms; /* changes whenever the backlog is found to have room */
    /* Bits of the flows (flow.h) that have ignored its refusal since `rooms` last changed. */
    _Atomic uint64_t ignored_by;
    /* While it is full, a waiting call is admitted below this number of events. Only calls that do
     * not wait raise it. */
    _Atomic int64_t level;
    _Atomic int64_t finished, finished_ms; /* its count when last seen; monotonic: since when */
    struct evb_pace pace;
};

/* Appends an item to a backlog, and takes its references. Returns 1 if it was dropped, else 0. */
typedef int evb_append_fn(void *backlog, struct evb_fifo_item item);

/* Adds the events behind the backlog to its own fill. */
static inline struct evb_fill evb_excess_add(const struct evb_excess *excess, struct evb_fill own)
{
    if (excess->events) {
        own.events += excess->events->count;
        own.bytes += excess->events->bytes;
    }
    return own;
}

/* Marks the backlog and charges the reserve, after a change of its `total` fill. While no backlog
 * of a bus is marked, publishers need not look at any. Returns whether this one is. */
bool evb_excess_update(struct evb_excess *excess, struct evb_fill total,
                       struct evb_metrics *metrics);
/* Puts a local event behind the backlog, if that is full or has events behind it, and takes the
 * item's references. Returns the number of dropped events, 0 or 1; -1: the event belongs into the
 * backlog, and nothing has happened. `drop` is as for evb_fifo_init(). */
int evb_excess_push(struct evb_excess *excess, struct evb_fill own, struct evb_fifo_item item,
                    void (*drop)(struct evb_fifo_item *item), struct evb_metrics *metrics);
/* If the backlog is half empty, refills it to three quarters, with at least one event. Returns the
 * number of events that were dropped for lack of memory. */
int evb_excess_refill(struct evb_excess *excess, struct evb_fill own, evb_append_fn *append,
                      void *backlog);
/* Whether a reader of the history may add events to the backlog. `is_starved`: it has found no room
 * since the backlog was last half empty. */
bool evb_excess_lets_read(const struct evb_excess *excess, struct evb_fill own, bool is_starved);
/* Whether a remote event is the first since a refill. It then needs no room, because the refill may
 * have left too little. */
bool evb_excess_take_turn(struct evb_excess *excess);
bool evb_excess_pop(struct evb_excess *excess, struct evb_fifo_item *item); /* false: none */
/* As evb_fifo_withdraw(). */
int64_t evb_excess_withdraw(struct evb_excess *excess, const struct evb_withdrawal *which);
void evb_excess_fini(struct evb_excess *excess, struct evb_metrics *metrics);

/* These need no lock. */
void evb_excess_note_room(struct evb_excess *excess);
void evb_excess_raise_level(struct evb_excess *excess, int64_t events);

#endif
