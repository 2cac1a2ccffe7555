/*
 * claim_event.h - the events of a claim= subscription, queued by the state of their claim. Any
 * thread adds events, within the subscription's bounds, and runs their handler. In between, the
 * loop claims them in Redis (claim_sub.h). Lists and states are under the subscription's lock,
 * which these functions take.
 */
#ifndef EVB_CLAIM_EVENT_H
#define EVB_CLAIM_EVENT_H
#include "base/prefetch.h"
#include "features/claim/claim_state.h"
#include "local/call.h"

enum { EVB_CLAIM_LEVELS = 8 }; /* of waiting: each longer than the one before */
enum { EVB_CLAIM_LATE = 3 };   /* not called either: too little of the lease was left */
/* Not called: an expired request. Its claim is released, because a new request may have its id. */
enum { EVB_CLAIM_EXPIRED = 4 };

enum evb_claim_state {
    EVB_CLAIM_FRESH,    /* waits to be asked for */
    EVB_CLAIM_PARKED,   /* waits for Redis to be back */
    EVB_CLAIM_ASKED,    /* Redis is asked for it */
    EVB_CLAIM_WAITING,  /* somebody else has it: it is looked at again */
    EVB_CLAIM_HELD,     /* waits for its handler, under the lease */
    EVB_CLAIM_RUNNING,  /* is in its handler */
    EVB_CLAIM_ENDED,    /* its handler has returned */
    EVB_CLAIM_AWAITING, /* is handled, and waits under the lease for its follow-ups */
    EVB_CLAIM_SETTLING  /* Redis is told: done, or free again */
};

/* The lists of SETTLING claims. They are apart so that no step has to search them all. */
enum evb_settle_list {
    EVB_SETTLE_RETRY,  /* Redis refused the command for now; in the order of due_ms */
    EVB_SETTLE_UNSENT, /* the command is due */
    EVB_SETTLE_SENT,   /* a reply is to come */
    EVB_SETTLE_LISTS
};

struct evb_claim {
    /* fixed after init */
    struct evb_claim_sub *claims;
    uint64_t progress_key; /* evb_seen_key() of the event */
    unsigned how;
    uint64_t number;
    char *key; /* owned, with the other keys of `lease` behind it */
    char owner[EVB_NODE_LENGTH + 24];

    /* under lock */
    struct evb_node node;
    enum evb_claim_state state;
    evbus_event *event; /* ref; NULL: spent */
    evbus_event *given; /* ref: what the handler last got, an input unless `unclaimed`; or NULL */
    int64_t until_ms;   /* the lease holds so long; CLOCK_BOOTTIME, like all times here */
    int rc;             /* ENDED: 0, EVB_CALL_FAILED, EVB_CALL_NONE, or one of the two above */
    bool may_persist;   /* ENDED with a failure: an outage would explain it */

    /* loop only */
    struct evb_key_lease lease;
    int64_t due_ms; /* WAITING (under lock): looked at again; SETTLING: said again; `unclaimed` and
                     * later: claimed */
    enum evb_key_lease_verb want; /* SETTLING */
    bool said;                    /* that was under way before, and the answer was lost */
    bool asked;                   /* it may be ours, whatever was answered */
    bool unclaimed;               /* handled without, for Redis was away */
    bool seen;                    /* somebody else had it in progress */
    bool returned;                /* SETTLING: released unstarted; it becomes FRESH again */
    bool lacked_room;             /* its last run did, and is to be repeated */
    bool is_excused;              /* its last run lost its follow-ups, which uses no attempt */
    bool lapsed;
    int level, tries;
    int64_t first_failure_ms;
    /* The successes that count for it, after its previous attempt and before its latest. */
    uint64_t successes_after, successes_before;
    bool has_rival; /* another process has probably received it too */
};

struct evb_claim_sub {
    /* fixed after init */
    evbus_sub *sub;             /* borrowed: it owns this */
    struct evb_partition *part; /* borrowed: of its type */
    char *prefix;               /* owned: of its keys */
    int64_t away, lease_ms, keep_ms;
    /* With durable=, while the bus closes: whether an unclaimed event stays in Redis for the next
     * process. Otherwise NULL. */
    bool (*leaves)(evbus_sub *sub, uint64_t progress_key);

    struct evb_job job;       /* takes a reference to the subscription with it */
    struct evb_node node;     /* loop only: among the bus's, which holds a reference then */
    int64_t complained_ms;    /* loop only */
    uint64_t successes;       /* loop only: handler calls that have succeeded */
    uint64_t rival_successes; /* loop only: events that another process had just finished */
    bool is_losing;         /* loop only: such an event has followed the last first attempt here */
    int64_t returned_count; /* loop only: claims that are `returned` */
    struct evb_node settling[EVB_SETTLE_LISTS]; /* loop only */
    struct evb_key_batch batch;                 /* loop only */
    bool expects_all;                           /* loop only: see evb_claim_expect_all() */
    int64_t skipped_ms; /* loop only: the server's time up to which skipped events are reported */
    /* Loop only. `handling` limits the claims that are won. `asking` limits all in flight, and also
     * counts lost claims, so that a bus that loses most of them still keeps up. */
    struct evb_prefetch handling, asking;

    /* under lock */
    bool posted;                               /* `job` is in the loop's inbox */
    struct evb_node fresh, parked, in_hand;    /* in_hand: ASKED, and HELD to AWAITING */
    struct evb_node waiting[EVB_CLAIM_LEVELS]; /* each in the order of due_ms */
    struct evb_node *last_found; /* in `in_hand`: the search for an event starts here */
    int hand_count, asked_count; /* the first includes the second, but no AWAITING claims */
    int64_t awaiting_count, awaiting_bytes;
    int64_t settling_count;
    uint64_t mark;                /* the last claim number at evb_claim_mark() */
    int64_t marked_count;         /* claims up to that number */
    char refusal[EVB_FAULT_TEXT]; /* Redis's error for the last claim, or ""; the loop writes it */
};

static inline struct evb_claim_sub *evb_claim_sub_of(const evbus_sub *sub) /* NULL: no claim= */
{
    return sub->extra->part[EVB_PART_claim];
}

/* Any thread. */
bool evb_claim_hold(evbus_sub *sub, evbus_event *event, unsigned how); /* for sub->hold */
extern const struct evb_stage evb_claim_stage;                         /* around the handler */
void evb_claim_post(struct evb_claim_sub *claims);       /* posts `job`, unless it is posted */
void evb_claim_mark(struct evb_claim_sub *claims);       /* marks the events that it has now */
bool evb_claim_has_marked(struct evb_claim_sub *claims); /* one of them is not finished */

/* Loop only. */
/* The subscription, which need not have claim=, starts at a checkpoint, a position or from=all.
 * Events that are too old to be claimed are then a gap even if they precede its creation. */
void evb_claim_expect_all(const evbus_sub *sub);
/* Makes it HELD until `until_ms`, and queues the event for the handler. False: no room or no
 * memory; it is HELD, but the handler does not get it. */
bool evb_claim_hand_over(struct evb_claim *claim, int64_t until_ms);
/* Cancels the call of its handler. True: it was HELD, and is now SETTLING. */
bool evb_claim_call_off(struct evb_claim *claim);
/* Removes the events of cancelled calls from the backlog. */
void evb_claim_withdraw(struct evb_claim_sub *claims);
void evb_claim_move(struct evb_claim *claim, enum evb_claim_state state);
void evb_claim_move_back(struct evb_claim *claim);   /* FRESH, before all that came later */
void evb_claim_unpark(struct evb_claim_sub *claims); /* PARKED become FRESH, before the others */
void evb_claim_spend(struct evb_claim *claim);       /* SETTLING: releases its event */
/* Events of its excess (local/reserve.h) become FRESH: `all`, or those that refill the backlog. */
void evb_claim_refill(struct evb_claim_sub *claims, bool all);
/* The first of such a list goes into that state. Only the loop takes anything out of `in_hand` and
 * `settling`; what waits elsewhere may be gone once it is out of the lock. NULL: none. */
struct evb_claim *evb_claim_take(struct evb_claim_sub *claims, struct evb_node *list,
                                 enum evb_claim_state state);
/* The same with the first that waits, if it is due: ASKED. Those that have failed here count only
 * `with_retries`. */
struct evb_claim *evb_claim_take_due(struct evb_claim_sub *claims, int64_t now_ms,
                                     bool with_retries);
int64_t evb_claim_next_due_ms(struct evb_claim_sub *claims); /* INT64_MAX: none waits */
enum evb_claim_state evb_claim_state_of(const struct evb_claim *claim);
void evb_claim_set_until(struct evb_claim *claim, int64_t until_ms);
bool evb_claim_holds_back(struct evb_claim_sub *claims); /* some events are not claimed yet */
bool evb_claim_is_empty(struct evb_claim_sub *claims);
bool evb_claim_find_pauses(struct evb_claim_sub *claims, bool ends); /* see bus/feature.h */
/* Frees it. `passed`: the event need not be redelivered. */
void evb_claim_finish(struct evb_claim *claim, bool passed);
void evb_claim_drop(struct evb_claim *claim); /* frees it, and counts the event as dropped */

#endif
