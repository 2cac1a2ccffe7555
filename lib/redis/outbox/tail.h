/*
 * tail.h - the newest item that was posted to the loop. With publish.coalesce, events that are
 * published before the loop takes this item are added to it: they need neither an envelope nor an
 * item of their own, and coalescing adds no delay.
 *
 * A publisher never waits for another one: if the lock is taken, its event gets its own item.
 *
 * An item is split again (evb_item_split()) when its events must be handled singly: when Redis has
 * refused it or may already have it, or when one of its events is evicted.
 */
#ifndef EVB_REDIS_TAIL_H
#define EVB_REDIS_TAIL_H
#include "redis/outbox/item.h"
#include <pthread.h>

struct evb_tail {
    bool on; /* fixed after init */
    pthread_mutex_t lock;
    /* An event has bypassed `item`. No more events may join `item`, or a thread's events could be
     * reordered. */
    atomic_bool passed;

    /* under the lock: publishers and the loop */
    struct evb_item *item; /* borrowed: the last posted item, if events may join it; else NULL */
    struct evb_text type;  /* the item's event type; points into the item */
    int64_t minute_us;     /* Unix time at which the minute of its event began */
    bool local, history;   /* as its publisher asked */
};

void evb_tail_init(struct evb_tail *tail);
/* Returns the item that a frozen event can join, with the lock held; evb_tail_join() must follow,
 * and unlocks. NULL: the event needs its own item. Any thread, like the next two functions. */
struct evb_item *evb_tail_lock(struct evb_tail *tail, const evbus_event *event, bool local,
                               bool history);
void evb_tail_join(struct evb_tail *tail, const evbus_event *event, size_t size);
/* Posts an item. `event` is the item's event if other events may join it, otherwise NULL. */
void evb_tail_post(struct evb_tail *tail, struct evb_loop *loop, struct evb_item *item,
                   const evbus_event *event, bool local, bool history);
/* The loop has taken the item, so no more events can join it. */
void evb_tail_taken(struct evb_tail *tail, const struct evb_item *item);

#endif
