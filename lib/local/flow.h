/*
 * flow.h - flow control for a subscription whose events are inputs (event/event_input.h). It starts
 * no event while it has a large part of an outbox that follow-ups have half filled. A subscription
 * without waiting follow-ups is never blocked, so the last stage of a chain always drains.
 * After a refused publish call it also pauses until there is room (shortage.h).
 *
 * Amounts are shares of an outbox, so that one number covers both its limits. Any thread; no lock.
 */
#ifndef EVB_FLOW_H
#define EVB_FLOW_H
#include "base/list.h"
#include "base/loop.h"
#include "base/timer.h"
#include "local/fifo.h"
#include <evbus.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define EVB_WHOLE_OUTBOX (INT64_C(1) << 44)

enum { EVB_FLOW_PATIENCE_MS = 250 };   /* with a silent call, or an obstacle that does not drain */
enum { EVB_FLOW_TURN_MAX_MS = 30000 }; /* for which a silent call can hold up others */
enum { EVB_NEVER_YIELD = -1 };

enum evb_flow_loss {
    EVB_FLOW_NO_LOSS,
    EVB_FLOW_UNCONFIRMED, /* the input is redelivered */
    EVB_FLOW_OVERFLOW,    /* likewise: calls that ran together, or an outage, caused an overflow */
    EVB_FLOW_TOO_MUCH,    /* its call alone overflows the outbox, so it is not redelivered */
    EVB_FLOW_PREMATURE,   /* it was completed before its handling ended */
    /* Its handler has failed after a refusal. The first two redeliver it. */
    EVB_FLOW_OUTBOX_FULL,
    EVB_FLOW_BACKLOG_FULL,
    EVB_FLOW_OUTBOX_TOO_SMALL,
    EVB_FLOW_BACKLOG_TOO_SMALL,
    EVB_FLOW_CYCLE,
    EVB_FLOW_LOSSES
};

struct evb_obstacle {   /* what had no room for an event */
    evbus *bus;         /* NULL: nothing */
    evbus_sub *backlog; /* NULL: the outbox of `bus` */
};

struct evb_pause {               /* zeroed: none has begun */
    int64_t first, lowest;       /* the obstacle's events */
    int64_t began_ms, lowest_ms; /* monotonic */
    bool is_contested;           /* other publishers take the room that becomes free */
    bool needs_flush;            /* it waits for the last events in its bus's outbox */
};

struct evb_optional {     /* output without which the handler succeeds */
    const void *obstacle; /* only compared */
    uint32_t types[8];    /* their hashes */
    size_t type_count;    /* if it exceeds the array, all types are optional */
    int credit;           /* successes less failures after its refusal */
};

/* An input that was short of room; zeroed: none. It fits into one atomic word. */
struct evb_returning {
    uint32_t name;     /* as in struct evb_run, like `shortages` and `is_oversized` */
    uint16_t alone_ms; /* the duration of its last run if that was alone, up to the longest turn */
    uint8_t shortages;
    bool is_oversized;
};
_Static_assert(EVB_FLOW_TURN_MAX_MS <= UINT16_MAX, "alone_ms holds the longest turn");

enum evb_limit_cause {
    EVB_LIMIT_REFUSAL, /* a run has failed before its whole output was known */
    EVB_LIMIT_OVERFLOW /* the outbox has dropped follow-ups of a run, whose output is known */
};

struct evb_flows { /* of a bus */
    /* fixed after init */
    const _Atomic int64_t *reserved; /* borrowed: the share of its outbox that follow-ups have */
    const atomic_int *mode;          /* borrowed: EVBUS_MODE_* */
    bool (*post)(evbus *bus, struct evb_job *job);            /* false: the bus is closed */
    void (*report)(evbus_sub *sub, enum evb_flow_loss loss);  /* takes the subscription's lock */
    struct evb_fill (*measure)(struct evb_obstacle obstacle); /* takes its lock */
    void (*ref)(evbus *bus);
    void (*unref)(void *bus);

    struct evb_timer timer; /* loop only: checks the paused subscriptions */

    atomic_int waiting; /* completed inputs that wait for their follow-ups */
};

struct evb_flow {
    /* fixed after init */
    struct evb_flows *all; /* borrowed from the subscription's keeper */
    evbus_sub *sub;        /* borrowed: it owns this struct */
    bool runs_offline;     /* it has an outage fallback, which is never blocked */
    struct evb_job job;    /* clears `posted`, then `resume_below`, and resumes the subscription */
    void (*post)(struct evb_flow *flow); /* posts `job`, unless it is posted */
    void (*end)(struct evb_flow *flow);  /* the subscription has ended; no lock is held */

    /* atomic */
    _Atomic int64_t pending;      /* share of its follow-ups that are in an outbox */
    _Atomic int64_t resume_below; /* blocked until `pending` is less; 0: not blocked */
    _Atomic int64_t progress_ms;  /* monotonic: when `pending` last fell, or rose from 0 */
    atomic_int waiting;           /* completed inputs that wait for their follow-ups */
    atomic_bool posted;           /* `job` is in the loop's inbox */
    atomic_bool ended;            /* the subscription only drops its backlog now */
    atomic_bool has_parked;       /* `parked` is not empty */

    /* atomic: the limit on concurrency */
    _Atomic int64_t call_share; /* the share of the room that each call gets; 0: no limit */
    _Atomic enum evb_limit_cause limit_cause;
    atomic_int calls, ignored;   /* that are running; those that the limit no longer counts */
    _Atomic int64_t turn_ms;     /* monotonic: when all running calls become `ignored`; 0: never */
    _Atomic int64_t work_ms;     /* the part of a call that a turn must cover */
    _Atomic int64_t largest_use; /* the most room that a successful call has used under the limit */

    /* atomic; see shortage.c */
    atomic_bool paused;        /* no event starts before the loop has checked `obstacle` */
    atomic_bool is_stuck;      /* the last pause ended without room */
    atomic_int timeouts;       /* such pauses since a run last succeeded */
    atomic_bool solo;          /* the limit is 1, with `pending` at 0 */
    atomic_int solo_inputs;    /* unstarted inputs that need that */
    const void *_Atomic alone; /* only compared: such an input that has the turn, or NULL */
    _Atomic int64_t floor_ms; /* monotonic: when `floor` was reached; 0: an input has ended since */
    _Atomic int64_t seen_ms;  /* monotonic: when a pause last checked the obstacle */
    _Atomic struct evb_returning returning[128]; /* a cache of inputs that were short of room */
    atomic_bool has_returning;                   /* it has had an entry, so it must be searched */

    /* under the subscription's lock */
    struct evb_optional optional[4];
    struct evb_obstacle obstacle;         /* ref: of the last refusal */
    int64_t reported_ms[EVB_FLOW_LOSSES]; /* monotonic: when a loss was last logged */
    int64_t unreported[EVB_FLOW_LOSSES];  /* losses since then */

    /* under its queue's lock */
    struct evb_node parked; /* inputs that were due to be taken while it was blocked */
    struct evb_node node;   /* in the queue, while there are any */

    /* loop only */
    bool job_parked; /* the backlog's job waits for `job` */
    struct evb_pause pause;
    int64_t allowance_ms; /* see evb_sub_yield_after() */
    int64_t yield_ms;     /* monotonic: the end of the allowance; 0: it has not begun */
    int64_t floor; /* the fewest events in the obstacle, over all pauses since an input ended */
};

static inline bool evb_flow_is_limited(const struct evb_flow *flow)
{
    return atomic_load(&flow->call_share) != 0;
}

static inline bool evb_flow_is_blocked(const struct evb_flow *flow)
{
    return atomic_load(&flow->resume_below) != 0;
}

/* If the subscription is blocked, makes it check again soon. */
void evb_flow_resume(struct evb_flow *flow);
/* During a turn, running calls count towards the limit. It is long enough for a repeated run to
 * reach its publish calls, up to EVB_FLOW_TURN_MAX_MS. */
int64_t evb_flow_turn_length_ms(const struct evb_flow *flow);
/* `work_ms`: how long the call is known to take, or 0. */
void evb_flow_begin_turn(struct evb_flow *flow, int64_t work_ms);
/* A successful call has held this share of the outbox for `held_ms`. Like calls that start further
 * apart do not meet there, however long they work first. */
void evb_flow_shorten_turn(struct evb_flow *flow, int64_t output, int64_t held_ms);
void evb_flow_keep_turn(struct evb_flow *flow); /* extends it to a whole turn from now */
/* The same for a running call, which counts towards the limit again if its turn had ended. */
void evb_flow_regain_turn(struct evb_flow *flow);
void evb_flow_count_calls(struct evb_flow *flow, int change); /* 1: one begins; -1: it ends */
/* Whether a call may start beside `running` others. If not, check again when one of those ends or
 * `job` runs. */
bool evb_flow_admits(struct evb_flow *flow, int running);

static inline bool evb_flow_allows(struct evb_flow *flow, int running) /* NULL allows all */
{
    return !flow || evb_flow_admits(flow, running);
}

/* Begins the allowance of evb_sub_yield_after() if necessary. True: it is used up. Loop only. */
bool evb_flow_must_yield(struct evb_flow *flow);

void evb_flow_add(struct evb_flow *flow, int64_t share);     /* a follow-up enters the outbox */
void evb_flow_release(struct evb_flow *flow, int64_t share); /* a follow-up has left the outbox */
/* Records the output of a finished call. After an overflow, only as many calls run together as the
 * outbox has room for. Any other call lets the limit rise. */
void evb_flow_note_call(struct evb_flow *flow, int64_t output, bool overflowed);
/* A call has succeeded with this share of the room. One oversized input may have lowered the limit,
 * so it doubles as far as the largest such share allows. */
void evb_flow_raise_limit(struct evb_flow *flow, int64_t used);
/* A run has failed after a refusal: lowers the limit by one. `width` calls run without a limit. */
void evb_flow_lower_limit(struct evb_flow *flow, int width);
void evb_flow_clear_limit(struct evb_flow *flow);
int64_t evb_flow_limit_after_refusal(const struct evb_flow *flow); /* 0: no refusal has set one */
/* Whether a follow-up may exceed what other subscriptions have left of the outbox. This lets a call
 * that has overflowed succeed when it is repeated. */
bool evb_flow_may_exceed(const struct evb_flow *flow, int64_t share);
bool evb_flow_is_exempt(const struct evb_flow *flow);            /* nothing blocks it now */
bool evb_flow_waits_for_room(const struct evb_flow *flow);       /* it is blocked by a pause */
void evb_flow_note_level(struct evb_flow *flow, int64_t events); /* of its obstacle; loop only */
/* It waits for room, or has just done so and no input has ended since. */
bool evb_flow_lacks_room(const struct evb_flow *flow);
/* For how long none of its follow-ups has left the outbox, or its obstacle has not drained further;
 * 0: it waits for neither. */
int64_t evb_flow_stalled_ms(const struct evb_flow *flow);

#endif
