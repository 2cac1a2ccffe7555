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
};

struct evb_ahead {        /* of each bus */
    struct evb_node node; /* under the lock of ahead.c */
    /* fixed after init */
    struct evb_loop *loop;
    struct evb_workers *workers;
    void (*inspect)(struct evb_ahead *ahead, struct evb_consumers *sum); /* set before joining */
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

#endif
