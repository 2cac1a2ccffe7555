/*
 * flow.h - flow control for a subscription whose events are inputs (event/event_input.h). It starts
 * no event while it has a large part of an outbox that follow-ups have half filled. A subscription
 * without waiting follow-ups is never blocked, so the last stage of a chain always drains.
 *
 * Amounts are shares of an outbox, so that one number covers both its limits. Any thread; no lock.
 */
#ifndef EVB_FLOW_H
#define EVB_FLOW_H
#include "base/list.h"
#include "base/loop.h"
#include <evbus.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#define EVB_WHOLE_OUTBOX (INT64_C(1) << 44)

enum evb_flow_loss {
    EVB_FLOW_UNCONFIRMED, /* the input is redelivered */
    EVB_FLOW_OVERFLOW,    /* likewise: calls that ran together have overflowed the outbox */
    EVB_FLOW_TOO_MUCH,    /* its call alone overflows the outbox, so it is not redelivered */
    EVB_FLOW_PREMATURE,   /* it was completed before its handling ended */
    EVB_FLOW_LOSSES
};

struct evb_flows { /* of a bus */
    /* fixed after init */
    const _Atomic int64_t *reserved; /* borrowed: the share of its outbox that follow-ups have */
    const atomic_int *mode;          /* borrowed: EVBUS_MODE_* */
    bool (*post)(evbus *bus, struct evb_job *job);           /* false: the bus is closed */
    void (*report)(evbus_sub *sub, enum evb_flow_loss loss); /* on the loop */

    atomic_int waiting; /* completed inputs that wait for their follow-ups */
};

struct evb_flow {
    /* fixed after init */
    struct evb_flows *all; /* borrowed from the subscription's keeper */
    evbus_sub *sub;        /* borrowed: it owns this struct */
    bool runs_offline;     /* it has an outage fallback, which is never blocked */
    struct evb_job job;    /* clears `posted`, then `resume_below`, and resumes the subscription */
    void (*post)(struct evb_flow *flow); /* posts `job` */

    /* atomic */
    _Atomic int64_t pending;      /* share of its follow-ups that are in an outbox */
    _Atomic int64_t resume_below; /* blocked until `pending` is less; 0: not blocked */
    _Atomic int64_t progress_ms;  /* monotonic: when `pending` last fell, or rose from 0 */
    _Atomic int64_t expected;     /* after an overflow, the output of one call; else 0 */
    atomic_int waiting;           /* completed inputs that wait for their follow-ups */
    atomic_bool posted;           /* `job` is in the loop's inbox */
    atomic_bool ended;            /* the subscription only drops its backlog now */
    atomic_bool has_parked;       /* `parked` is not empty */

    /* under its queue's lock */
    struct evb_node parked; /* inputs that were due to be taken while it was blocked */
    struct evb_node node;   /* in the queue, while there are any */

    /* loop only */
    bool job_parked;                      /* the backlog's job waits for `job` */
    int64_t reported_ms[EVB_FLOW_LOSSES]; /* monotonic: when a loss was last logged */
    int64_t unreported[EVB_FLOW_LOSSES];  /* losses since then */
};

/* If the subscription is blocked, makes it check again soon. */
void evb_flow_resume(struct evb_flow *flow);
/* Whether a call may start beside `running` others. If not, check again when one of those ends or
 * `job` runs. */
bool evb_flow_admits(struct evb_flow *flow, int running);

static inline bool evb_flow_allows(struct evb_flow *flow, int running) /* NULL allows all */
{
    return !flow || evb_flow_admits(flow, running);
}

void evb_flow_add(struct evb_flow *flow, int64_t share);     /* a follow-up enters the outbox */
void evb_flow_release(struct evb_flow *flow, int64_t share); /* a follow-up has left the outbox */
/* Records the output of a finished call. After an overflow, only as many calls run together as the
 * outbox has room for. */
void evb_flow_note_call(struct evb_flow *flow, int64_t output, bool overflowed);
/* Whether a follow-up may exceed what other subscriptions have left of the outbox. This lets a call
 * that has overflowed succeed when it is repeated. */
bool evb_flow_may_exceed(const struct evb_flow *flow, int64_t share);
bool evb_flow_is_blocked(const struct evb_flow *flow);
/* For how long none of its follow-ups has left the outbox; 0: it has none there. */
int64_t evb_flow_stalled_ms(const struct evb_flow *flow);

#endif
