/*
 * retrier.h - retries in place, for a durable subscription or leader. A failed event keeps its
 * place in the backlog, so later events of its key wait for it, but it holds no thread. Its stages
 * (call.h) see a call that has not happened. features/lease/backoff.c decides when the wait ends.
 * Any thread, unless noted. Locks: the subscription's, and a leaf of its own.
 */
#ifndef EVB_RETRIER_H
#define EVB_RETRIER_H
#include "base/log.h"
#include "local/call.h"

struct evb_retry_plan {
    int64_t most;       /* retries of one event */
    int64_t delay_ms;   /* before the first one */
    int64_t longest_ms; /* where the delay stops doubling */
    bool has_jitter;
    bool retries_published; /* also retries a handler that has returned a publish call's result */
};

struct evb_retrier {
    /* fixed after init */
    evbus_sub *sub;      /* borrowed: it owns this struct */
    struct evb_log *log; /* borrowed */
    struct evb_retry_plan plan;

    atomic_uint interruptions; /* calls of evb_retrier_interrupt() */

    /* under the subscription's lock */
    struct evb_node waiting; /* events in their backoff */
    int64_t due_ms;          /* monotonic: the earliest end of a backoff; INT64_MAX: none */

    /* under lock */
    pthread_mutex_t lock;
    struct evb_node failing; /* events that have failed and are not finished, oldest first */
    uint64_t skipped;        /* the hash of the id that was last skipped on request */
};

enum evb_skip_state { EVB_SKIP_UNKNOWN, EVB_SKIP_DONE, EVB_SKIP_PENDING }; /* by precedence */

/* Installs it in the subscription, before the first event. */
void evb_retrier_init(struct evb_retrier *retrier, evbus_sub *sub, struct evb_log *log,
                      struct evb_retry_plan plan);
void evb_retrier_fini(struct evb_retrier *retrier);

/* Ends the backoffs that are due. Returns the monotonic time of the next; INT64_MAX: none. Loop
 * only, like the next five. */
int64_t evb_retrier_resume(struct evb_retrier *retrier, int64_t now_ms);
bool evb_retrier_find_pauses(struct evb_retrier *retrier, bool ends); /* see bus/feature.h */
/* Ends all backoffs, including those that the running calls would begin. */
void evb_retrier_interrupt(struct evb_retrier *retrier);
/* Ends all backoffs for closing. An event gets one last attempt unless leave() returns true, in
 * which case a stage must refuse it. False: there were none. */
bool evb_retrier_close(struct evb_retrier *retrier,
                       bool (*leave)(evbus_sub *sub, evbus_event *event));
/* If an event with this id is failing, it ends as handled instead of its next attempt, without a
 * delay. Repeat the call to learn when that has happened. `retrier` may be NULL. */
enum evb_skip_state evb_retrier_skip(struct evb_retrier *retrier, const char *id);
/* Discards the events that wait for a retry, and the rest of the backlog. */
void evb_retrier_discard(struct evb_retrier *retrier);

/* Whether an event has failed, and is unfinished. `retrier` may be NULL. */
bool evb_retrier_has_failing(struct evb_retrier *retrier);
/* Describes the oldest event whose failure is more than a passing one. False: there is none. */
bool evb_retrier_describe_stall(struct evb_retrier *retrier, char *text, size_t room);

#endif
