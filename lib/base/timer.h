/*
 * timer.h - timers on the loop, and the waiting times between tries.
 *
 * A timer has all its memory from the start: arming it cannot fail.
 */
#ifndef EVB_TIMER_H
#define EVB_TIMER_H
#include "base/loop.h"

struct evb_timer {
    /* fixed after init */
    struct evb_loop *loop;
    void (*fn)(void *user); /* on the loop; it may free the timer */
    void *user;
    struct event *event; /* owned */
    /* loop only */
    int64_t at_ms; /* monotonic: when it fires; 0: it does not */
};

/* Any thread: 0, or EVBUS_ENOMEM. */
int evb_timer_init(struct evb_timer *timer, struct evb_loop *loop, void (*fn)(void *user),
                   void *user);
void evb_timer_fini(struct evb_timer *timer); /* stops it; any thread if it is stopped or zeroed */
void evb_timer_set(struct evb_timer *timer, int64_t ms);    /* fires then, and not before */
void evb_timer_within(struct evb_timer *timer, int64_t ms); /* fires then, unless it does before */
void evb_timer_stop(struct evb_timer *timer);
/* The clock was moved ahead: what is due by now fires, and the rest so much earlier. On the
 * loop. */
void evb_timer_follow(struct evb_loop *loop);
int evb_timer_next_ms(struct evb_loop *loop); /* when the next one fires; INT_MAX: none */

/* Exponential backoff with full jitter ("Exponential Backoff And Jitter", AWS 2015). A server that
 * answers and dies again every second is waited for like one that does not answer: the waits begin
 * anew only after it has worked for max_ms. */
struct evb_backoff {
    int64_t base_ms, max_ms; /* fixed after init */
    int attempts;            /* since it worked last, or the last reset */
    int doublings;           /* of the next wait */
    int64_t works_ms;        /* monotonic: since when it works; 0: it does not */
};

void evb_backoff_init(struct evb_backoff *backoff, int64_t base_ms, int64_t max_ms);
int64_t evb_backoff_next_ms(struct evb_backoff *backoff); /* random in [0, min(max, base * 2^n)] */
void evb_backoff_works(struct evb_backoff *backoff);      /* calls after the first change nothing */
void evb_backoff_reset(struct evb_backoff *backoff);      /* at once: nothing was tried yet */

#endif
