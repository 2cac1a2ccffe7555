/*
 * claim_event.h - one event on its way through its claim, and what a subscription keeps of such
 * events: it takes them on any thread, within its bounds, and has their handler called on any;
 * between the two the loop sees to their claim. Lists and states are under the
 * subscription's lock, which the functions here take themselves.
 */
#ifndef EVB_CLAIM_EVENT_H
#define EVB_CLAIM_EVENT_H
#include "features/claim/claim_state.h"

enum { EVB_CLAIM_LEVELS = 8 }; /* of waiting: each longer than the one before */
enum { EVB_CLAIM_LATE = 3 };   /* not called either: too little of the lease was left */
/* Not called: an expired request. Its claim is released, because a new request may have its id. */
enum { EVB_CLAIM_EXPIRED = 4 };

enum evb_claim_state {
    EVB_CLAIM_FRESH,   /* waits to be asked for */
    EVB_CLAIM_PARKED,  /* waits for Redis to be back */
    EVB_CLAIM_ASKED,   /* Redis is asked for it */
    EVB_CLAIM_WAITING, /* somebody else has it: it is looked at again */
    EVB_CLAIM_HELD,    /* waits for its handler, under the lease */
    EVB_CLAIM_RUNNING, /* is in its handler */
    EVB_CLAIM_ENDED,   /* its handler has returned */
    EVB_CLAIM_SETTLING /* Redis is told: done, or free again */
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
    int64_t until_ms;   /* the lease holds so long; CLOCK_BOOTTIME, like all times here */
    int rc;             /* ENDED: 0, EVB_CALL_FAILED, EVB_CALL_NONE, or one of the two above */

    /* loop only */
    struct evb_key_lease lease;
    int64_t due_ms; /* WAITING (under lock): looked at again; SETTLING: said again; `unclaimed` and
                     * later: claimed */
    enum evb_key_lease_verb want; /* SETTLING */
    bool said;                    /* that was under way before, and the answer was lost */
    bool asked;                   /* it may be ours, whatever was answered */
    bool unclaimed;               /* handled without, for Redis was away */
    bool seen;                    /* somebody else had it in progress */
    bool lapsed;
    int level, tries;
};

struct evb_claim_sub {
    /* fixed after init */
    evbus_sub *sub;             /* borrowed: it owns this */
    struct evb_partition *part; /* borrowed: of its type */
    char *prefix; /* owned: of its keys */
    int64_t away, lease_ms, keep_ms;
    int ahead; /* the most in hand */

    struct evb_job job;    /* takes a reference to the subscription with it */
    struct evb_node node;  /* loop only: among the bus's, which holds a reference then */
    int64_t complained_ms; /* loop only */

    /* under lock */
    bool posted;                                      /* `job` is in the loop's inbox */
    struct evb_node fresh, parked, in_hand, settling; /* in_hand: ASKED, HELD, RUNNING, ENDED */
    struct evb_node waiting[EVB_CLAIM_LEVELS];        /* each in the order of due_ms */
    int hand_count;
    int64_t settling_count;
};

void evb_claim_move_back(struct evb_claim *claim); /* FRESH, before all that came later */
void evb_claim_unpark(
    struct evb_claim_sub *claims); /* what is PARKED is FRESH, before the others */
/* The first of such a list goes into that state. Only the loop takes anything out of `in_hand` and
 * `settling`; what waits elsewhere may be gone once it is out of the lock. NULL: none. */
struct evb_claim *evb_claim_take(struct evb_claim_sub *claims, struct evb_node *list,
                                 enum evb_claim_state state);
/* The same with the first that waits, if it is due: ASKED. */
struct evb_claim *evb_claim_take_due(struct evb_claim_sub *claims, int64_t now_ms);
int64_t evb_claim_next_due_ms(struct evb_claim_sub *claims); /* INT64_MAX: none waits */
enum evb_claim_state evb_claim_state_of(const struct evb_claim *claim);

/*
 * claim=NAME: a subscription's events are claimed in Redis by type and id, and only the
 * winner's handler runs. An event is held by its owner under a lease while it is in progress; the
 * key says "done" when it is handled, and is free again when its handler fails or its holder dies.
 * Loop only, but for what says otherwise.
 */

struct evb_claim_sub;

/* The feature's hooks of subscriptions. */
int evb_claim_sub_attach(evbus_sub *sub, const struct evb_sub_options *options,
                         const char *pattern);
void evb_claim_sub_ended(evbus_sub *sub);
void evb_claim_sub_detach(evbus_sub *sub);
/* Of one in the bus's list, which holds a reference: what can go on goes on. It may be gone
 * then. */
void evb_claim_sub_look(struct evb_node *node);
bool evb_claim_sub_busy(const struct evb_node *node, enum evb_close_phase phase);

#endif
