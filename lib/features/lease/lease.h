/*
 * lease.h - one bus's lease on the name of a leader, shared by all of its subscriptions with that
 * name. The others ask again when the holder's ends, or hear that it left. Loop only, but for what
 * says otherwise.
 *
 * It is live from the sending of the last request that Redis granted, for lease.ttl, on
 * CLOCK_BOOTTIME: so it ends here before it does in Redis, whatever happened to the process or to
 * the machine meanwhile.
 */
#ifndef EVB_LEASE_H
#define EVB_LEASE_H
#include "base/timer.h"
#include "features/features.h"
#include "local/retrier.h"

enum evb_lease_state {
    EVB_LEASE_OPEN, /* not asked yet, the link is down, or the lease ended without an answer */
    EVB_LEASE_LEADS,
    EVB_LEASE_FOLLOWS, /* somebody else leads, or will */
    EVB_LEASE_REFUSED  /* Redis refuses */
};

enum evb_lease_turn {
    EVB_TURN_GAINING, /* GAINED follows: what is in hand is not to be gone on with */
    EVB_TURN_GAINED,  /* it leads; somebody else may have, meanwhile */
    EVB_TURN_GOES_ON, /* it leads, and nobody else has */
    EVB_TURN_FOLLOWS,
    EVB_TURN_AWAY,  /* the link is gone */
    EVB_TURN_ENDED, /* its time is up, and there is no answer of Redis */
    EVB_TURN_REFUSED
};

struct evb_lease_member {
    /* fixed before it joins */
    evbus_sub *sub; /* borrowed; a reference while it is among the lease's */
    void (*turn)(struct evb_lease_member *member, enum evb_lease_turn turn);
    /* What is to be kept as its place; false: nothing. */
    bool (*place)(struct evb_lease_member *member, char *out, size_t room);
    /* loop only */
    struct evb_node node;
    int number; /* of its place, which is named by its pattern, and by this if it is not 1 */
    const char *placed; /* during GAINED: what was kept; "": nothing */
    int asked;          /* its number in the question that is under way; -1: not in it */
    bool leads;         /* it was told so since it last was not */
    bool over;          /* its subscription had ended when that was asked */
};

struct evb_lease {
    atomic_int refs;
    /* fixed after init */
    struct evbus *bus;          /* borrowed: lives as long as any member's subscription */
    struct evb_partition *part; /* borrowed: of its name */
    char *name, *key, *waiting; /* owned */
    char *notice;               /* owned: what comes to the inbox when the holder leaves */

    /* read by any thread */
    _Atomic int64_t until_us; /* CLOCK_BOOTTIME */
    _Atomic int64_t fence;    /* of the last time that it led */
    atomic_bool last_holder;  /* Redis is away, and it led when it went */

    /* loop only */
    struct evb_node node, members;
    size_t member_count, asked_count;
    size_t deferred_count; /* members that the last question left out */
    struct evb_timer timer;
    enum evb_lease_state state;
    bool asked, leaving;              /* a question, the last one, is under way */
    bool noticed;                     /* since it was asked, the holder may have left */
    bool closing;                     /* the bus ends */
    bool has_crashed;                 /* see evb_careful_has_crashed(): a member of this term */
    bool holds;                       /* as far as it knows */
    bool anew;                        /* since then its members have not begun */
    bool looks;                       /* after an outage: who held it before comes first */
    bool waited;                      /* whoever held what was flushed has ended */
    bool told;                        /* that it was gained, and not yet that it was lost */
    bool gained_heard;                /* `gained` found a subscription to evbus.leader */
    int64_t gained_us;                /* CLOCK_BOOTTIME of `gained`; 0: a warning has named it */
    bool own_keys_only;               /* the ACL denies the key of witness.lua */
    unsigned flush;                   /* see evb_bus_close_flush() */
    int64_t sent_us;                  /* CLOCK_BOOTTIME: when the question went out */
    int64_t above;                    /* the highest number heard of */
    int64_t before_us;                /* Unix time: the holder before it was there; 0: not known */
    char holder[EVB_NODE_LENGTH + 1]; /* who leads, as last heard: "": nobody */
    int64_t holder_fence;
    char why[200]; /* REFUSED */
};

enum { EVB_LEASES_REMEMBERED = 256 };

struct evb_leases { /* of a bus; loop only */
    struct evb_node list;
    struct evb_past_lease { /* the highest token seen for a name that has no subscription now */
        uint64_t name_hash;
        int64_t token;
    } past[EVB_LEASES_REMEMBERED]; /* the lowest token, which is the oldest, is replaced first */
};

static inline struct evb_node *evb_leases_of(const struct evbus *bus)
{
    return &((struct evb_leases *)bus->part[EVB_PART_leader])->list;
}

/* With all memory that joining needs. NULL: there is none. Any thread. */
struct evb_lease *evb_lease_new(struct evbus *bus, const char *name);
void evb_lease_unref(struct evb_lease *lease); /* any thread; NULL is fine */
/* Its number if a handler may begin now, else 0. Any thread. */
int64_t evb_lease_live(const struct evb_lease *lease);
/* The member joins the bus's lease of that name, which may be another one than `lease`, whose
 * reference it takes; the caller gets one of the right one. */
struct evb_lease *evb_lease_join(struct evb_lease *lease, struct evb_lease_member *member);
/* ... which it has noted: the turn is told. */
void evb_lease_joined(struct evb_lease *lease, struct evb_lease_member *member);
void evb_lease_look(struct evbus *bus);       /* who ended leaves, what moved is to be kept */
void evb_lease_save(struct evb_lease *lease); /* ... at once */
void evb_lease_lost(struct evb_partition *part);
void evb_lease_ready(struct evb_partition *part, int64_t away_us);
#define EVB_LEASE_NOTICE "lease " /* begins what is told on the channels of who waits for one */
/* Somebody left? False: that is no such notice. */
bool evb_lease_inbox(struct evbus *bus, const struct evb_reply *payload);
/* Any thread, for each new subscription: warns if it is to evbus.leader and has missed `gained`. */
void evb_lease_check_listener(const evbus_sub *sub);
/* For closing: saves the checkpoints and gives up the lease for good. May free it. */
void evb_lease_release(struct evb_lease *lease);
/* For closing. SETTLE: no further handler starts, and leases are released; true: Redis has replied
 * or is unreachable. DROP: leases end without notifying Redis. */
bool evb_lease_close(struct evbus *bus, enum evb_close_phase phase);
/* Answers a request of skip_event.lua, also for a durable subscription, unless `state` is pending.
 * Each renewal of `key` returns the request until the answer has arrived. */
void evb_lease_answer_skip(struct evb_partition *part, const char *key, const char *id,
                           enum evb_skip_state state);

/* ---- for tests ---- */

enum { EVB_LEASE_PLACE_ROOM = EVB_POSITION_TEXT + EVB_EPOCH_TEXT };

bool evb_lease_is_ready(const struct evb_lease *lease); /* Redis can be asked */
void evb_lease_arm_holder(struct evb_lease *lease); /* to renew; or when it ends, if that fails */
void evb_lease_question(struct evb_lease *lease, bool leave); /* unless one is under way */
void evb_lease_tell(struct evb_lease *lease, const char *change, const char *node, int64_t fence);
void evb_lease_tell_members(struct evb_lease *lease, enum evb_lease_turn turn);
/* `node`: who leads instead; "": nobody knows. `counted`: it did not leave by itself. */
void evb_lease_tell_lost(struct evb_lease *lease, const char *node, int64_t fence, bool counted);
void evb_lease_tell_gained(struct evb_lease *lease, int64_t before); /* its number before */

#endif
