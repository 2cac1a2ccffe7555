/*
 * tail.h - the newest event on its way to the loop. With publish.coalesce, events that are
 * published before the loop has taken it join it: they cost neither an envelope nor an item of
 * their own, and nothing waits for them.
 *
 * A publisher never waits for another one: while that has the lock, its event goes by itself.
 *
 * What can go only one by one is split again (evb_item_split()): when Redis has refused it or may
 * have had it, or when one of them has to give way to newer ones.
 */
#ifndef EVB_REDIS_TAIL_H
#define EVB_REDIS_TAIL_H
#include "redis/outbox/item.h"
#include <pthread.h>

struct evb_tail {
    bool on; /* fixed after init */
    pthread_mutex_t lock;
    atomic_bool passed; /* an event went by itself since `item` was posted: nothing joins that any
                           more, or a thread's events might change their order */

    /* under the lock: publishers and the loop */
    struct evb_item *item; /* borrowed: the last that was posted, if others may join; else NULL */
    struct evb_text type;  /* of it, in its memory */
    int64_t minute_us;     /* Unix time at which the minute of its event began */
    bool local, history;   /* as its publisher asked */
};

void evb_tail_init(struct evb_tail *tail);
/* The item that a frozen event can join; evb_tail_join() has to follow, which unlocks it. NULL: it
 * needs its own. Any thread, as the next two. */
struct evb_item *evb_tail_lock(struct evb_tail *tail, const evbus_event *event, bool local,
                               bool history);
void evb_tail_join(struct evb_tail *tail, const evbus_event *event, size_t size);
/* Posts an item. `event`: its own, if others may join it; NULL: none may. */
void evb_tail_post(struct evb_tail *tail, struct evb_loop *loop, struct evb_item *item,
                   const evbus_event *event, bool local, bool history);
/* The loop has it: nothing joins it any more. */
void evb_tail_taken(struct evb_tail *tail, const struct evb_item *item);

#endif
