/* ahead.h - clocks that a test moves ahead (evbus_clock_advance()), and the buses that follow. Any
 * thread. */
#ifndef EVB_AHEAD_H
#define EVB_AHEAD_H
#include "base/list.h"
#include "base/loop.h"
#include "base/timer.h"
#include "base/workers.h"

struct evb_turn;

struct evb_consumers { /* the program's threads that take events from queues */
    bool busy;
    unsigned operations; /* changes whenever one takes or completes an event */
    int blocked;         /* handler calls that are not waited for, on any thread */
    int blocked_workers; /* of those, on the worker pool */
};

struct evb_ahead {        /* of each bus */
    struct evb_node node; /* under the lock of ahead.c */
    /* fixed after init */
    struct evb_loop *loop;
    struct evb_workers *workers;
    /* set before joining */
    void (*inspect)(struct evb_ahead *ahead, struct evb_consumers *sum);
    void (*begin_turn)(struct evb_ahead *ahead), (*end_turn)(struct evb_ahead *ahead); /* loop */
    atomic_bool moved; /* the clock has moved, and the timers have not followed yet */
    /* owned by one evbus_clock_advance() call at a time */
    atomic_bool taken;
    struct evb_job job;
    struct evb_turn *turn; /* under the turn lock of ahead.c; NULL: no call waits */
    /* loop only */
    struct evb_timer timer;
    bool followed;
};

/* 0 or EVBUS_ENOMEM. */
int evb_ahead_join(struct evb_ahead *ahead, struct evb_loop *loop, struct evb_workers *workers);
/* Call after the loop has ended, before its last jobs run. Safe if the bus never joined. */
void evb_ahead_leave(struct evb_ahead *ahead);
/* evbus_clock_advance() that also waits for consumers. Returns 0 if they have done anything. */
int evb_ahead_advance_all(int64_t ms, void (*moved)(void *user), void *user);
/* Like it, but waits only for the loops, and does not move the clocks: `ms` must be 0. */
int evb_ahead_turn(int64_t ms, void (*moved)(void *user), void *user);
struct evb_consumers evb_ahead_inspect(void);
/* Calls `fn` for each bus, under the lock that keeps them alive. */
void evb_ahead_each(void (*fn)(struct evb_ahead *ahead, void *user), void *user);
int64_t evb_ahead_left_ms(void); /* monotonic: when a bus last ended; 0: never */

/* Simulated time skips the heartbeats and renewals of idle buses. Both values are 0 otherwise. */
void evb_ahead_set_skip(int64_t next_ms, int64_t last_ms);
int64_t evb_ahead_next_skip_ms(void); /* a renewal that is sent now must last that much longer */
int64_t evb_ahead_last_skip_ms(void); /* has just passed, and was no outage */

#endif
