/*
 * lanes.h - what waits for the handlers of one subscription with deliver=workers: events of one key
 * are handled in order, one at a time; those of different keys side by side. Bounded as a fifo is:
 * what is dropped is the oldest of all that wait, whatever its key. Under its owner's lock.
 *
 * Keys have queues of their own that exist while they hold something, not a fixed share of the
 * workers: so no key waits behind another one's slow handler, and one worker can serve them all.
 */
#ifndef EVB_LANES_H
#define EVB_LANES_H
#include "base/list.h"
#include "base/workers.h"
#include "event/event.h"
#include "local/fifo.h"

struct evb_lane_item {
    evbus_event *event;    /* ref */
    uint64_t key;          /* its hash: two keys with the same one only lose being side by side */
    uint64_t number;       /* in the order of arrival */
    struct evb_node age;   /* among all that wait, oldest first */
    struct evb_node ready; /* the first of its key: among those to be taken */
    struct evb_lane_item *behind, *last; /* the next of its key; of the first: the last one */
    struct evb_lane_item *in_bucket;     /* of the first: the next first one in its bucket */
    uint32_t releases, first_release_ms; /* without a result (explicit.c); the time wraps */
};

struct evb_lane_slab;

struct evb_lanes {
    /* fixed after init */
    struct evb_text (*key_of)(const evbus_event *event); /* NULL: an attribute, or no key at all */
    char *attr;                                          /* owned; NULL: none */
    int64_t max_bytes;
    int full;           /* EVB_FULL_* */
    bool is_sequential; /* evb_lanes_ignore_keys() was called: a width above 1 is a batch */

    int64_t max_events;
    struct evb_node ages, ready;
    struct evb_lane_item **buckets; /* owned: the first item of each key, in hand or waiting */
    size_t bucket_count, key_count;
    struct evb_lane_slab *slabs; /* owned: memory of the most that waited in this burst */
    struct evb_lane_item *spare; /* of them */
    size_t slab_count, used;     /* used: items that wait or are in flight */
    struct evb_lane_item *alone; /* waits or is in hand, and nothing is taken beside it; or NULL */
    bool alone_waits;            /* else it is in hand */
    uint64_t arrivals;
    int64_t count, bytes, peak; /* of what waits, but for `alone` */

    /* the workers that handle the events; helpers changes, and the width of a batch */
    evbus_sub *sub;              /* borrowed: whose they are */
    struct evb_workers *workers; /* borrowed; NULL: the program is its workers (explicit.h) */
    atomic_int width;            /* how many events can be in flight */
    struct evb_work work;
    int helpers; /* workers that have `work`, or were asked to; without workers: events in flight */

    /* while explicit.c suspends batching */
    int batch;            /* the width to restore; 0: it is not suspended */
    int takes;            /* since `counted_ms` */
    int64_t suspended_ms; /* monotonic */
    int64_t counted_ms;   /* monotonic */
};

#define EVB_LANE_KEYS "type, correlation, source, attr:NAME, all (one key) or none (no order)"

/* `key`: one of EVB_LANE_KEYS; NULL: type. NULL: no memory, or EVBUS_EINVAL with a sentence. */
struct evb_lanes *evb_lanes_new(const char *key, int64_t max_events, int64_t max_bytes, int full);
void evb_lanes_free(struct evb_lanes *lanes); /* drops what waits, uncounted; NULL is fine */
/* Before the first event: all are taken in the order of their arrival. */
void evb_lanes_ignore_keys(struct evb_lanes *lanes);
/* Before the first event, instead of the default key: all events share one key, except requests.
 * Their key is the type, so that a handler can wait for a request to its own subscription. */
void evb_lanes_order_events(struct evb_lanes *lanes);
/* Its key, "" if it lacks that. False: these lanes have no keys. Without lock, as the next one. */
bool evb_lanes_key_text(const struct evb_lanes *lanes, const evbus_event *event,
                        struct evb_text *text);
uint64_t evb_lanes_key(const struct evb_lanes *lanes, const evbus_event *event);
bool evb_lanes_order_types(const struct evb_lanes *lanes); /* all events of a type have one key */
bool evb_lanes_has_key(const struct evb_lanes *lanes, uint64_t key); /* waiting or in flight */
/* Takes the reference: the event waits, or it or older ones were dropped to keep the bound.
 * Answers how many were dropped; *ready: one more can be taken than before. */
int evb_lanes_push(struct evb_lanes *lanes, evbus_event *event, uint64_t key, bool *ready);
/* The same regardless of the bounds: the event is dropped only for lack of memory. */
int evb_lanes_append(struct evb_lanes *lanes, evbus_event *event, uint64_t key, bool *ready);
/* Where nothing waits or is in hand: it is taken next, and all that comes waits until it is done.
 * It has no part in the bounds, and is never dropped for others. Takes the reference; false: no
 * memory. */
bool evb_lanes_push_alone(struct evb_lanes *lanes, evbus_event *event);
/* The next event whose key is free, keys in turn; its key is busy until evb_lanes_done(). The
 * event's reference is the caller's. NULL: none. */
struct evb_lane_item *evb_lanes_take(struct evb_lanes *lanes);
bool evb_lanes_has_ready(const struct evb_lanes *lanes); /* evb_lanes_take() would return one */
/* Whether one of the first `arrivals` events still waits or is in flight. */
bool evb_lanes_has_earlier(const struct evb_lanes *lanes, uint64_t arrivals);
/* Instead of evb_lanes_done(): the item waits again, ahead of those that arrived later, even beyond
 * the bounds. Takes its event's reference. False: its key was released, and nothing happened. */
bool evb_lanes_put_back(struct evb_lanes *lanes, struct evb_lane_item *item);
/* Instead of evb_lanes_done(): the item keeps its key busy and counts as waiting, but cannot be
 * taken before evb_lanes_resume(). If keys are ignored, nor can any later item. `event`, a
 * reference, replaces its event. */
void evb_lanes_hold(struct evb_lanes *lanes, struct evb_lane_item *item, evbus_event *event);
void evb_lanes_resume(struct evb_lanes *lanes, struct evb_lane_item *item);
/* Frees the key of an event in flight; `event` is compared, never dereferenced. evb_lanes_done()
 * must still follow. True: one more can be taken than before. */
bool evb_lanes_release(struct evb_lanes *lanes, const evbus_event *event, uint64_t key);
/* True: several can be taken that could not before. */
bool evb_lanes_done(struct evb_lanes *lanes, struct evb_lane_item *item);
/* As evb_fifo_withdraw(). Events in flight and `alone` stay. */
int64_t evb_lanes_withdraw(struct evb_lanes *lanes, const struct evb_withdrawal *which);

#endif
