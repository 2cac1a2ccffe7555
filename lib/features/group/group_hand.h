/*
 * group_hand.h - an event given to one member of a group, until that has answered: whoever answers
 * first, on whatever thread, after the bus's end even. Loop only, but for what says otherwise.
 */
#ifndef EVB_GROUP_HAND_H
#define EVB_GROUP_HAND_H
#include "bus/bus.h"
#include "features/group/group_stream.h"

struct evb_group;
struct evb_member;

enum { EVB_REASON_MAX = 500 }; /* bytes */
enum { EVB_HANDLER_IDLE, EVB_HANDLER_RUNNING, EVB_HANDLER_HUNG };

struct evb_hold {
    struct evb_delivery base;
    struct evb_job job; /* its answer, on the way to the loop */
    /* fixed after init */
    struct evbus *bus;                       /* ref */
    void (*answered)(struct evb_hold *hold); /* on the loop; once, if the bus lives */
    struct evb_group_hand entry;
    int doubt;          /* attempts before this one that perhaps never began */
    int64_t timeout_ms; /* 0: none */
    int64_t backoff_ms; /* the usual delay before a retry */

    struct evb_input *input; /* ref; set before the member gets it; else NULL */
    evbus_sub *sub; /* ref, until the thread that ends the delivery has counted it; or NULL */
    const char *group_name; /* borrowed from `sub` */

    atomic_int refs;  /* the event, the loop's list; what is on its way is the list's */
    atomic_int state; /* see group_hand.c */
    atomic_bool kept; /* its handler has returned, and the answer comes later */
    /* Monotonic: until then no other member takes it over. Only where it matters whether two of one
     * key are handled at a time; else INT64_MAX. */
    _Atomic int64_t until_ms;
    _Atomic int64_t deadline_ms; /* monotonic: when it times out; 0: not begun, or no timeout */
    atomic_int handler;          /* EVB_HANDLER_*, only with a timeout */
    atomic_bool is_blocked;      /* it counts in its subscription's `blocked` */
    /* written before `handler` becomes RUNNING */
    const evbus_event *handled; /* only compared */
    uint64_t lane;              /* its key among the workers */

    /* written by who answers, then the loop's */
    enum evb_answer answer;
    int64_t delay_ms;
    evbus_event *event; /* ref; of one that failed */
    char *reason;       /* owned: why it failed; NULL: not given */
    bool permanent;     /* it failed, and is not to be retried */

    /* loop only */
    struct evb_node node;      /* in a list of its group; alone: nobody waits for it */
    struct evb_group *group;   /* borrowed, while it is in a list */
    struct evb_member *member; /* borrowed: whom it was given to; NULL: nobody any more */
    bool to_handler;           /* it was not given to a queue */
    bool final;                /* its member allows no retry after this attempt */
    evbus_event *copy;         /* ref: for a dead letter or a requester after a timeout; or NULL */
    struct evb_node suspect;   /* in evb_groups.suspects, or alone */
    int64_t taken_ms;          /* monotonic: when it was taken over */
    int64_t asked_ms;          /* monotonic: when Redis was told last that it is in hand */
    int64_t due_ms;            /* monotonic: when its retry is due, if `back` has a delay */
    enum evb_group_back back;  /* how it is given back */
    bool awaits;               /* it is handled, and waits for its follow-ups */
    int periods;               /* of group_share.c that ended before it began; at most 2 */
    bool last;                 /* of those that one command to Redis names */
    bool is_stale;             /* see evb_group_mark_stale() */
    bool is_listed;            /* as running: see group_finished.h */
    uint64_t print;            /* its fingerprint there; 0: it is never listed */
};

/* The event's delivery from now on; the caller has the other reference. NULL: no memory. */
struct evb_hold *evb_hold_new(struct evbus *bus, evbus_event *event,
                              const struct evb_group_hand *entry, int attempt,
                              void (*answered)(struct evb_hold *hold));
/* Without an event: an entry that is only told of. NULL: no memory. */
struct evb_hold *evb_hold_of(struct evbus *bus, const struct evb_group_hand *entry);
void evb_hold_unref(struct evb_hold *hold); /* any thread */
/* Takes it back from who has not begun, or, `begun` too, not answered: no answer counts any more.
 * False: the answer is there, or on its way. */
bool evb_hold_take_back(struct evb_hold *hold, bool begun);
/* True: it was returned, and the caller handles that instead of `answered`. Loop only. */
bool evb_hold_take_returned(struct evb_hold *hold);
/* The job had started, and is returned because its subscription or bus has ended. */
bool evb_hold_is_interrupted(const struct evb_hold *hold);
void evb_hold_withdraw(evbus_sub *sub); /* removes such jobs from a member's backlog or queue */
/* Like taking it back, for one that has begun and is to count as failed. */
bool evb_hold_time_out(struct evb_hold *hold, const char *reason);
bool evb_hold_has_begun(const struct evb_hold *hold);
/* How the delivery has ended; EVB_ANSWER_NONE: it has not. Any thread. */
enum evb_answer evb_hold_outcome(const struct evb_hold *hold);
/* Another member may have it: this process was frozen or disconnected. */
bool evb_hold_has_lapsed(const struct evb_hold *hold);

#endif
