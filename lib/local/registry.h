/*
 * registry.h - which subscriptions an event has. Publishers read immutable snapshots, one a type,
 * without a lock; writers change the entries under the lock and let the snapshots go stale. Lock:
 * registry (a leaf).
 */
#ifndef EVB_REGISTRY_H
#define EVB_REGISTRY_H
#include "base/map.h"
#include "config/acl.h"
#include "event/match.h"
#include "local/shapes.h"
#include "local/snapshot.h"
#include "local/sub.h"

/* how an entry stands with Redis */
enum {
    EVB_WIRE_NONE,    /* needs none: local scope, or a bus without Redis */
    EVB_WIRE_PENDING, /* asked for, or Redis is away */
    EVB_WIRE_LIVE,
    EVB_WIRE_REFUSED
};

enum evb_entry_absence { /* see bus/absence.h */
    EVB_ENTRY_PRESENT,
    EVB_ENTRY_LEFT,  /* the bus has left the entry's channel */
    EVB_ENTRY_JOINED /* a subscription has been added since, and awaits the return */
};

struct evb_registry;

struct evb_entry {   /* one distinct pattern */
    atomic_int refs; /* the registry, its subscriptions, the loop's job, the wire interest */
    uint8_t kind;    /* fixed after init: enum evb_pattern_kind */
    /* under the registry's lock */
    uint8_t wire;      /* EVB_WIRE_* */
    uint8_t lacks;     /* REFUSED: what is missing; enum evb_right */
    bool posted;       /* `job` is in the loop's inbox */
    int count, remote; /* subscriptions; those that want Redis's events */
    struct evb_node subs;
    struct evb_map_slot slot; /* value NULL: not found by its pattern any more */
    /* atomic */
    _Atomic int64_t gap_ms; /* monotonic: when a gap last concerned it; 0: never */
    _Atomic uint8_t absence; /* enum evb_entry_absence; written under the lock */
    /* loop only */
    struct evb_job job;
    struct evb_node via_node; /* among the entries of `via` */
    void *via;                /* the Redis channel or pattern that brings its events; NULL: none */
    /* fixed after init */
    struct evb_registry *registry;
    char pattern[];
};

struct evb_registry {
    pthread_mutex_t lock;
    pthread_cond_t changed;   /* under lock: an entry's wire state moved */
    _Atomic uint64_t version; /* counts changes; a snapshot of another version is stale */
    /* under lock */
    struct evb_map entries;   /* pattern -> struct evb_entry (ref) */
    struct evb_shapes shapes; /* of those with wildcards for words */
    struct evb_entry **glob;  /* owned array of borrowed entries */
    size_t glob_count, glob_room;
    _Atomic size_t sub_count; /* read without it, too */
    evbus_sub **last;         /* owned: room for evb_registry_close(), which cannot fail */
    size_t last_room;
    struct evb_snapshots snapshots; /* but for their reading */
    bool closed;
    bool wants_redis; /* fixed after init */
    /* fixed after init: an entry's remote count became or left 0; called with no lock held */
    void (*interest)(struct evb_entry *entry, void *user);
    void *user;
};

int evb_registry_init(struct evb_registry *registry, bool wants_redis,
                      void (*interest)(struct evb_entry *entry, void *user), void *user);
void evb_registry_fini(struct evb_registry *registry);
/* Adds a finished subscription (the registry takes a reference of its own). EVBUS_ECLOSED,
 * EVBUS_ENOMEM; EVBUS_EINVAL: its group has another handler for the pattern. */
int evb_registry_add(struct evb_registry *registry, evbus_sub *sub, const char *pattern);
void evb_registry_remove(struct evb_registry *registry, evbus_sub *sub); /* once; more is fine */
/* No subscription is taken any more; answers all there are as an owned array of refs. */
evbus_sub **evb_registry_close(struct evb_registry *registry, size_t *count);
/* Lets all snapshots go that no thread holds: they hold subscriptions, and those the bus. */
void evb_registry_purge(struct evb_registry *registry);
bool evb_registry_is_pending(struct evb_registry *registry); /* some entry is EVB_WIRE_PENDING */
/* Sets `gap_ms` in the entry with this pattern and, if `is_type`, in all that match that type. */
void evb_registry_note_gap(struct evb_registry *registry, const char *pattern, bool is_type,
                           int64_t now_ms);
evbus_sub **evb_registry_list(struct evb_registry *registry, size_t *count);

/* A walk over the subscriptions that existed when it began. It holds no lock, and must be continued
 * until evb_walk_next() returns false, which releases it. */
struct evb_walk {
    evbus_sub *sub; /* the current one */
    bool failed;    /* no memory: the walk is empty */
    evbus_sub **all;
    size_t next, count;
};

struct evb_walk evb_registry_walk(const struct evb_registry *registry);
bool evb_walk_next(struct evb_walk *walk);

static inline bool evb_registry_is_empty(const struct evb_registry *registry)
{
    return atomic_load_explicit(&registry->sub_count, memory_order_acquire) == 0;
}

/* Who gets events of this type; held by the thread's hazard pointer until evb_hazard_release().
 * NULL: no memory. */
const struct evb_snapshot *evb_registry_snapshot(struct evb_registry *registry,
                                                 struct evb_thread *thread, const char *type,
                                                 size_t length);
const struct evb_snapshot *evb_registry_snapshot_of(struct evb_registry *registry,
                                                    struct evb_thread *thread,
                                                    const evbus_event *event);

void evb_entry_ref(struct evb_entry *entry);
void evb_entry_unref(struct evb_entry *entry);
/* `lacks` matters only with EVB_WIRE_REFUSED. With EVB_ENTRY_JOINED, a live entry stays pending. */
void evb_entry_set_wire(struct evb_entry *entry, int wire, enum evb_right lacks);
void evb_entry_set_absence(struct evb_entry *entry, enum evb_entry_absence absence);
enum evb_right evb_entry_lacks(struct evb_entry *entry);
/* Until the entry is live or refused, or the time is up: EVB_WIRE_*; EVBUS_ECLOSED: the registry
 * was closed before. */
int evb_entry_wait(struct evb_entry *entry, int timeout_ms);

#endif
