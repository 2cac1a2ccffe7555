/*
 * watchdog.h - finds subscriptions that have stalled or are far behind, and logs them. It compares
 * samples of their counters, so a delivery costs nothing. Health checks take the samples, and so
 * does the loop when it is awake anyway; a health check works even while a handler blocks the loop.
 * Any thread.
 */
#ifndef EVB_WATCHDOG_H
#define EVB_WATCHDOG_H
#include "bus/feature.h"

struct evb_totals {
    int64_t handled, failed;
};

struct evb_sub_samples { /* for states.c */
    struct evb_increase failures, losses;
    struct evb_totals before[2]; /* at the start of the last two periods, older first */
    int64_t period_end_ms;
};

struct evb_watch {     /* under its subscription's lock; times are monotonic */
    int64_t finished;  /* events, at the last sample */
    int64_t since_ms;  /* it has had work and finished none since then; 0: it has no work */
    int64_t period_ms; /* when the measurement of its rate began; 0: its backlog is short */
    int64_t period_finished;
    bool has_open_job; /* see evb_watchdog_note_jobs() */
    bool warned_stalled, warned_behind;
    struct evb_sub_samples samples;
};

/* Creates it on first use. NULL: no memory. The subscription's lock is held. */
struct evb_watch *evb_watch_of(evbus_sub *sub);

int64_t evb_watchdog_backlog(evbus_sub *sub);        /* the events that wait for its consumer */
int64_t evb_watchdog_finished(const evbus_sub *sub); /* its events so far, with any result */

/* Takes a sample. True, with `why` set: the subscription has had work and finished none for its
 * stall= or timeout=, or else for EVB_WORKERS_HUNG_MS. */
bool evb_watchdog_check(evbus_sub *sub, char why[EVB_REASON_TEXT]);

/* Records whether a group member has a job that has begun and is not settled, which need not occupy
 * a thread (EVBUS_LATER). This holds until the next call, or until the member finishes a job. */
void evb_watchdog_note_jobs(evbus_sub *sub, bool has_open_job);

#endif
