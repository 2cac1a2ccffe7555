/*
 * pending.h - what waits for an answer, found by its id and by who is due first: a hash table and a
 * pairing heap (Fredman, Sedgewick, Sleator, Tarjan, "The Pairing Heap", Algorithmica 1, 1986).
 * Nothing is allocated for one that waits. One owner, no lock.
 */
#ifndef EVB_PENDING_H
#define EVB_PENDING_H
#include "base/map.h"

struct evb_pending { /* embedded in what waits */
    /* fixed while it is in a table */
    struct evb_map_slot id; /* the owner sets its key, which is borrowed, and its length */
    int64_t deadline_ms; /* INT64_MAX: none */

    struct evb_pending *child, *sibling; /* in the heap */
    struct evb_pending *back;            /* the sibling before it, or its parent; NULL: the root */
};

struct evb_pendings {
    struct evb_map by_id;      /* id -> struct evb_pending */
    struct evb_pending *first; /* the one with the earliest deadline; NULL: none */
};

int evb_pendings_init(struct evb_pendings *all);  /* 0, or EVBUS_ENOMEM */
void evb_pendings_fini(struct evb_pendings *all); /* zeroed memory will do; nothing may wait */
/* False: one with this id waits already, and nothing happened. */
bool evb_pendings_add(struct evb_pendings *all, struct evb_pending *pending);
void evb_pendings_remove(struct evb_pendings *all, struct evb_pending *pending);

#endif
