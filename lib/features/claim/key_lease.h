/*
 * key_lease.h - leases: a key in Redis that holds its owner for a time, or the word "done". Each
 * step is atomic (redis/scripts/claim/update_claim.lua). An owner that takes its lease again has
 * the whole time anew: so a lease is renewed, and asked for again when a connection broke before
 * the answer, with the same owner. Loop only.
 */
#ifndef EVB_REDIS_CLAIM_H
#define EVB_REDIS_CLAIM_H
#include "redis/conn/asks.h"

enum evb_key_lease_verb {
    EVB_KEY_LEASE_NONE,
    EVB_KEY_LEASE_TAKE,    /* and renew */
    EVB_KEY_LEASE_DONE,    /* the key says so, for ttl_ms */
    EVB_KEY_LEASE_RELEASE, /* the key is gone */
    EVB_KEY_LEASE_CLAIM,   /* like TAKE, but the owner's existing lease keeps its time */
    EVB_KEY_LEASE_RENEW    /* like TAKE, but a free key stays free: OTHERS */
};

enum evb_key_lease_result {
    EVB_KEY_LEASE_OK,
    EVB_KEY_LEASE_OTHERS,  /* somebody else holds it: nothing was changed */
    EVB_KEY_LEASE_OVER,    /* it is done: nothing was changed */
    EVB_KEY_LEASE_PASSES,  /* Redis will not now (BUSY, OOM, ...) */
    EVB_KEY_LEASE_REFUSED, /* Redis will not: a right is missing, the key is of another kind */
    EVB_KEY_LEASE_LOST,    /* the connection is gone, and with it the answer */
    EVB_KEY_LEASE_UNSENT   /* from key_router.c: the key's master is unreachable */
};

struct evb_key_lease_answer { /* borrowed texts */
    enum evb_key_lease_verb verb;
    enum evb_key_lease_result result;
    bool was_free;      /* OK: nobody held it before, not even its owner */
    const char *holder; /* OTHERS, OVER */
    int64_t left_ms;    /* the same: of that lease; -1: it has no end */
    const char *error;  /* PASSES, REFUSED, UNSENT */
};

struct evb_key_lease;
typedef void (*evb_key_lease_fn)(struct evb_key_lease *lease,
                                 const struct evb_key_lease_answer *answer);

struct evb_key_lease {
    /* fixed while it is asked for */
    const char *key, *owner; /* borrowed */
    /* Borrowed. Of an event's claim, whose `key` is its id's (update_claim.lua); else NULL. */
    const char *note_key, *type_key, *type;
    /* Borrowed. Of an event with a digest, which is then part of `type`; else NULL. */
    const char *plain_key, *plain_note_key;
    int64_t ttl_ms; /* of the call that is asked for next */
    evb_key_lease_fn fn;
    struct evb_asks *asks; /* borrowed; the last call's */

    enum evb_key_lease_verb verb; /* under way; NONE: nothing is */
    enum evb_key_lease_verb next; /* asked for when that is answered; the lease lives until then */
    int64_t until_ms;    /* CLOCK_BOOTTIME: if the call under way is granted, it holds so long */
    int64_t sent_ttl_ms; /* of that call */
    struct evb_key_batch *batch; /* borrowed; to which it was last added */
    struct evb_key_lease *after; /* the next one in the same script call, or in the batch's queue */
};

enum { EVB_KEY_BATCH_MOST = 16 }; /* leases in one script call */
enum evb_batch_reach { EVB_BATCH_NONE, EVB_BATCH_ONE_SLOT, EVB_BATCH_ANY_SLOTS };

/* Sends the calls for events' claims together, in order. A server may refuse that: a Cluster with
 * one master or a proxy passes for one server, but rejects keys of different slots. The calls are
 * then repeated singly. So that no later call overtakes them, the first attempt on a connection is
 * a trial, during which the others wait. Start with a zeroed struct. */
struct evb_key_batch {
    struct evb_key_lease *first, *last;     /* the queue of unsent calls */
    unsigned link;                          /* the connection to which the rest applies */
    const struct evb_key_lease *trial_call; /* its first lease; NULL: no trial is in flight */
    enum evb_batch_reach trial, proven;     /* what that tests, and what the server has accepted */
    bool is_refused;
};

/* Sets the keys of an event's claim. Returns their memory, which begins with `key` and which the
 * caller frees; NULL: no memory. `digest`: evb_event_digest(). Any thread. */
char *evb_key_lease_name(struct evb_key_lease *lease, const char *prefix, const char *id,
                         const char *type, const char *digest);
/* fn(lease, answer) follows for each call that is made; the lease has to live until then. One call
 * at a time is under way: of what is asked for meanwhile only the last counts, and follows. False:
 * the link is not up, and nothing follows. */
bool evb_key_lease_ask(struct evb_asks *asks, struct evb_key_lease *lease,
                       enum evb_key_lease_verb verb);
/* The same for an event's claim, but the call waits for evb_key_batch_send(). */
bool evb_key_batch_add(struct evb_key_batch *batch, struct evb_asks *asks,
                       struct evb_key_lease *lease, enum evb_key_lease_verb verb);
/* Calls that cannot be sent are answered as LOST before it returns. */
void evb_key_batch_send(struct evb_key_batch *batch);

#endif
