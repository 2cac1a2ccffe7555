/*
 * flow.h - flow control: decides whether a subscription may start its next input.
 *
 * An input is a delivery that is acknowledged (event/event_input.h), a run is one handler call or
 * pull for it, and its follow-ups are the events that the run publishes. Three rules block inputs:
 *  - Share: follow-ups fill half of the outbox, and a large part of them are this subscription's.
 *    This never blocks a subscription without unsent follow-ups, so a chain's last stage drains.
 *  - Pause: a run has failed because an outbox or backlog, the obstacle, refused an event. Inputs
 *    wait until the obstacle has room (shortage.h).
 *  - Limit: after a refusal or an overflow, fewer calls run at once, until calls succeed again.
 *    A running call counts towards this limit only for a time, its turn, so that a long call cannot
 *    stop the others. An input that keeps lacking room runs alone.
 *
 * Amounts are shares of an outbox, so that one number covers its limits on events and on bytes.
 * lib/DESIGN.md has the states and their reasons. Any thread; no lock.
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

/* The shortest turn, and the first timeout of a pause whose obstacle does not drain. */
enum { EVB_FLOW_PATIENCE_MS = 250 };
enum { EVB_FLOW_TURN_MAX_MS = 30000 }; /* the longest turn */
enum { EVB_NEVER_YIELD = -1 };

enum evb_flow_loss {
    EVB_FLOW_NO_LOSS,
    EVB_FLOW_UNCONFIRMED, /* Redis has not confirmed a follow-up; the input is redelivered */
    EVB_FLOW_OVERFLOW,  /* concurrent calls or an outage overflowed the outbox; also redelivered */
    EVB_FLOW_TOO_MUCH,  /* one call alone overflows the outbox; the input is not redelivered */
    EVB_FLOW_PREMATURE, /* the input was completed while its handling continued */
    /* The handler has failed after a refusal. The two *_FULL values redeliver the input. */
    EVB_FLOW_OUTBOX_FULL,
    EVB_FLOW_BACKLOG_FULL,
    EVB_FLOW_OUTBOX_TOO_SMALL,
    EVB_FLOW_BACKLOG_TOO_SMALL,
    EVB_FLOW_CYCLE,
    EVB_FLOW_LOSSES
};

struct evb_obstacle {   /* the outbox or backlog that had no room for an event */
    evbus *bus;         /* NULL: nothing */
    evbus_sub *backlog; /* NULL: the outbox of `bus` */
};

struct evb_pause {               /* zeroed: no pause has begun */
    int64_t first, lowest;       /* events in the obstacle: at the start, and the fewest since */
    int64_t began_ms, lowest_ms; /* monotonic */
    bool is_contested;           /* other publishers take the room that becomes free */
    bool needs_flush;            /* the pause waits for the last events in the bus's outbox */
};

struct evb_optional {     /* event types whose refusal does not make the handler fail */
    const void *obstacle; /* only compared */
    uint32_t types[8];    /* hashes of the types */
    size_t type_count;    /* if the count exceeds the array, all types are optional */
    int credit;           /* the handler's successes minus its failures after these refusals */
};

/* An input that lacked room and will be redelivered; zeroed: none. Fits into one atomic word. */
struct evb_returning {
    uint32_t name;     /* as in struct evb_run, like `shortages` and `is_oversized` */
    uint16_t alone_ms; /* if the input last ran alone: the duration, up to the longest turn */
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
    const _Atomic int64_t *reserved; /* borrowed: the share of the outbox that follow-ups fill */
    const atomic_int *mode;          /* borrowed: EVBUS_MODE_* */
    bool (*post)(evbus *bus, struct evb_job *job);            /* false: the bus is closed */
    void (*report)(evbus_sub *sub, enum evb_flow_loss loss);  /* takes the subscription's lock */
    struct evb_fill (*measure)(struct evb_obstacle obstacle); /* takes the obstacle's lock */
    void (*ref)(evbus *bus);
    void (*unref)(void *bus);

    struct evb_timer timer; /* loop only: checks the paused subscriptions */

    atomic_int waiting; /* completed inputs that wait for their follow-ups */

    /* atomic; see crash.h */
    atomic_uint crash_notes; /* calls of evbus_note_crash() */
};

struct evb_flow {
    /* fixed after init */
    struct evb_flows *all; /* borrowed from the bus */
    evbus_sub *sub;        /* borrowed: the owner of this struct */
    bool runs_offline;     /* the subscription has an outage fallback, which is never blocked */
    struct evb_job job;    /* clears `posted`, then `resume_below`, and resumes the subscription */
    void (*post)(struct evb_flow *flow); /* posts `job`, unless already posted */
    void (*end)(struct evb_flow *flow);  /* the subscription has ended; no lock is held */

    /* atomic */
    _Atomic int64_t pending;      /* outbox share of the subscription's unsent follow-ups */
    _Atomic int64_t resume_below; /* blocked until `pending` is below this; 0: not blocked */
    _Atomic int64_t progress_ms;  /* monotonic: when `pending` last fell, or rose from 0 */
    atomic_int waiting;           /* completed inputs that wait for their follow-ups */
    atomic_bool posted;           /* `job` is in the loop's inbox */
    atomic_bool ended;            /* the subscription only drops its backlog now */
    atomic_bool has_parked;       /* `parked` is not empty */

    /* atomic: the limit on concurrency */
    _Atomic int64_t call_share; /* the share of the room that each call gets; 0: no limit */
    _Atomic enum evb_limit_cause limit_cause;
    atomic_int calls, ignored;   /* running calls; running calls whose turn has ended */
    _Atomic int64_t turn_ms;     /* monotonic: when all running calls become `ignored`; 0: never */
    _Atomic int64_t work_ms;     /* how long a call works before it publishes; sets the turn */
    _Atomic int64_t largest_use; /* the most room that a successful call has used under the limit */

    /* atomic; see evb_crash_track_event() */
    _Atomic uint64_t unfinished_key; /* 0: none */
    atomic_uint unfinished_notes;

    /* atomic; see shortage.c */
    atomic_bool paused;        /* no event starts before the loop has checked `obstacle` */
    atomic_bool is_stuck;      /* the last pause ended without room */
    atomic_int timeouts;       /* pauses that ended without room since a run last succeeded */
    atomic_bool solo;          /* one call at a time, which starts only when `pending` is 0 */
    atomic_int solo_inputs;    /* unstarted inputs that must run alone */
    const void *_Atomic alone; /* only compared: the input that is running alone, or NULL */
    _Atomic int64_t floor_ms; /* monotonic: when `floor` was reached; 0: an input has ended since */
    _Atomic int64_t seen_ms;  /* monotonic: when a pause last checked the obstacle */
    _Atomic struct evb_returning returning[128]; /* a cache of inputs that lacked room */
    atomic_bool has_returning;                   /* false: `returning` has always been empty */

    /* under the subscription's lock */
    struct evb_optional optional[4];
    struct evb_obstacle obstacle;         /* ref: the obstacle of the last refusal */
    int64_t reported_ms[EVB_FLOW_LOSSES]; /* monotonic: when a loss was last logged */
    int64_t unreported[EVB_FLOW_LOSSES];  /* losses since then */

    /* under the lock of the subscription's queue */
    struct evb_node parked; /* inputs that a pull skipped because the subscription was blocked */
    struct evb_node node;   /* links this struct into the queue while `parked` is not empty */

    /* loop only */
    bool job_parked; /* the backlog's job waits for `job` */
    struct evb_pause pause;
    int64_t allowance_ms; /* see evb_sub_yield_after() */
    int64_t yield_ms;     /* monotonic: the end of the allowance; 0: not begun */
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

/* If the subscription is blocked, posts `job`, which checks the conditions again. */
void evb_flow_resume(struct evb_flow *flow);
/* During a turn, running calls count towards the limit. A turn is long enough for a repeated run to
 * reach its publish calls, up to EVB_FLOW_TURN_MAX_MS. */
int64_t evb_flow_turn_length_ms(const struct evb_flow *flow);
/* `work_ms`: how long the call is known to take, or 0. */
void evb_flow_begin_turn(struct evb_flow *flow, int64_t work_ms);
/* A successful call's follow-ups have filled the share `output` for `held_ms`. Similar calls that
 * start further apart than `held_ms` do not overlap in the outbox, however long they work first. */
void evb_flow_shorten_turn(struct evb_flow *flow, int64_t output, int64_t held_ms);
void evb_flow_keep_turn(struct evb_flow *flow); /* lets the turn last its full length from now */
/* The same for a running call, which counts towards the limit again if its turn had ended. */
void evb_flow_regain_turn(struct evb_flow *flow);
void evb_flow_count_calls(struct evb_flow *flow, int change); /* 1: a call begins; -1: one ends */
/* Whether a call may start beside `running` others. If not, check again when a call ends or `job`
 * runs. */
bool evb_flow_admits(struct evb_flow *flow, int running);

static inline bool evb_flow_allows(struct evb_flow *flow, int running) /* NULL allows all */
{
    return !flow || evb_flow_admits(flow, running);
}

/* Begins the allowance of evb_sub_yield_after() if necessary. True: no time is left. Loop only. */
bool evb_flow_must_yield(struct evb_flow *flow);

void evb_flow_add(struct evb_flow *flow, int64_t share);     /* a follow-up enters the outbox */
void evb_flow_release(struct evb_flow *flow, int64_t share); /* a follow-up has left the outbox */
/* Records the output of a finished call. After an overflow, only as many calls run together as the
 * outbox has room for. Any other call lets the limit rise. */
void evb_flow_note_call(struct evb_flow *flow, int64_t output, bool overflowed);
/* A call has succeeded with the share `used`. A single oversized input may have lowered the limit,
 * so the limit doubles, as far as the largest share of a successful call allows. */
void evb_flow_raise_limit(struct evb_flow *flow, int64_t used);
/* A run has failed after a refusal: lowers the limit by one. `width`: the number of concurrent
 * calls without a limit. */
void evb_flow_lower_limit(struct evb_flow *flow, int width);
void evb_flow_clear_limit(struct evb_flow *flow);
/* Returns the limit if a refusal has set it, else 0. */
int64_t evb_flow_limit_after_refusal(const struct evb_flow *flow);
/* Whether a follow-up may exceed what other subscriptions have left of the outbox. A call that has
 * overflowed the outbox can then succeed when repeated. */
bool evb_flow_may_exceed(const struct evb_flow *flow, int64_t share);
/* No rule applies, because the subscription has ended or is running its outage fallback. */
bool evb_flow_is_exempt(const struct evb_flow *flow);
bool evb_flow_waits_for_room(const struct evb_flow *flow); /* a pause blocks the subscription */
/* Records the number of events in the obstacle. Loop only. */
void evb_flow_note_level(struct evb_flow *flow, int64_t events);
/* The subscription waits for room, or has just waited and no input has ended since. */
bool evb_flow_lacks_room(const struct evb_flow *flow);
/* The time since a follow-up of the subscription last left the outbox, or since the obstacle last
 * drained further. 0: the subscription waits for neither. */
int64_t evb_flow_stalled_ms(const struct evb_flow *flow);

#endif
