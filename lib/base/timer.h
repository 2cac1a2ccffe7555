/*
 * timer.h - timers on the loop, and backoff between retries.
 *
 * A timer allocates all its memory at init, so arming it cannot fail.
 */
#ifndef EVB_TIMER_H
#define EVB_TIMER_H
#include "base/loop.h"

/* What simulated time does with the timer of an idle bus. */
enum evb_timer_kind {
    EVB_TIMER_WORK,      /* stops at it */
    EVB_TIMER_PAUSE,     /* likewise, but waiting until idle fires it early */
    EVB_TIMER_HEARTBEAT, /* may skip it */
    EVB_TIMER_RENEWAL    /* fires it early, and then skips it */
};

struct evb_timer {
    /* fixed after init */
    struct evb_loop *loop;
    void (*fn)(void *user); /* on the loop; it may free the timer */
    void *user;
    struct event *event;      /* owned */
    enum evb_timer_kind kind; /* the owner sets it after evb_timer_init() */
    /* loop only */
    int64_t at_ms;    /* monotonic: when it fires; 0: stopped */
    int64_t grace_ms; /* the longest extension, see evb_timer_set_timeout(); 0: none */
};

/* Any thread: 0, or EVBUS_ENOMEM. */
int evb_timer_init(struct evb_timer *timer, struct evb_loop *loop, void (*fn)(void *user),
                   void *user);
void evb_timer_fini(struct evb_timer *timer); /* stops it; any thread if it is stopped or zeroed */
/* Arms the timer to fire in `ms`, replacing its current deadline. */
void evb_timer_set(struct evb_timer *timer, int64_t ms);
/* The same for a peer's reply. If the loop reaches the deadline late, because the process was
 * stopped or a handler blocked, the deadline is extended once by that delay, at most by `ms`. */
void evb_timer_set_timeout(struct evb_timer *timer, int64_t ms);
/* Like evb_timer_set(), unless the timer is already due sooner. */
void evb_timer_within(struct evb_timer *timer, int64_t ms);
void evb_timer_stop(struct evb_timer *timer);
/* After the clock was moved ahead: fires the timers that are due, and rearms the others. On the
 * loop. */
void evb_timer_follow(struct evb_loop *loop);
int evb_timer_next_ms(struct evb_loop *loop);          /* ms until the next timer; INT_MAX: none */
int64_t evb_timer_next_work_ms(struct evb_loop *loop); /* monotonic time; INT64_MAX: none */
bool evb_timer_has_pause(struct evb_loop *loop);
void evb_timer_fire_early(struct evb_loop *loop, enum evb_timer_kind kind);

/* Exponential backoff with full jitter ("Exponential Backoff And Jitter", AWS 2015). The delay is
 * reset only after the server has worked for max_ms, so a server that fails again every second is
 * treated like one that is down. */
struct evb_backoff {
    int64_t base_ms, max_ms; /* fixed after init */
    int attempts;            /* since the last success or reset */
    int doublings;           /* of the next wait */
    int64_t works_ms;        /* monotonic: start of the current success; 0: failing */
};

void evb_backoff_init(struct evb_backoff *backoff, int64_t base_ms, int64_t max_ms);
int64_t evb_backoff_next_ms(struct evb_backoff *backoff); /* random in [0, min(max, base * 2^n)] */
void evb_backoff_works(struct evb_backoff *backoff);      /* records a success; idempotent */
void evb_backoff_reset(struct evb_backoff *backoff);      /* returns to the initial state */

/* The delay after a failed attempt, counted from 1: it doubles each time, up to an hour. */
int64_t evb_backoff_retry_ms(int64_t first_ms, int attempt);
int64_t evb_backoff_add_jitter(int64_t ms); /* random in [ms, 1.5 * ms] */

#endif
