/*
 * lanes.c - queues by key. Called under the subscription's lock, on any thread.
 *
 * The first item of a key stands in the table, even while it is in hand, and the others of that key
 * hang behind it. It is ready from its place in front until it is taken.
 */
#include "local/lanes.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/err.h"
#include "base/map.h"
#include "config/config.h"
#include <string.h>

enum { SLAB_ITEMS = 25 /* two KiB */, SLABS_KEPT = 48, BUCKETS = 16 };

struct evb_lane_slab {
    struct evb_lane_slab *next;
    struct evb_lane_item items[SLAB_ITEMS];
};

/* ---- keys ---- */

static struct evb_text of_type(const evbus_event *event)
{
    return event->type;
}

static struct evb_text of_source(const evbus_event *event)
{
    return event->source;
}

static struct evb_text of_all(const evbus_event *event)
{
    (void)event;
    return (struct evb_text){"", 0};
}

static struct evb_text of_request_type(const evbus_event *event)
{
    return event->exchange ? event->type : of_all(event);
}

/* A request would otherwise wait behind its cause, whose handler may be waiting for the reply. */
static struct evb_text of_correlation(const evbus_event *event)
{
    return event->exchange && event->has_cause ? evb_event_id(event) : evb_event_correlation(event);
}

static const char attr_prefix[] = "attr:";

static const struct {
    const char *name;
    struct evb_text (*key_of)(const evbus_event *event);
} keys[] = {
    {"type", of_type}, {"correlation", of_correlation}, {"source", of_source}, {"all", of_all},
    {"none", NULL},
};

static int read_attr(struct evb_lanes *lanes, const char *name)
{
    size_t length = strlen(name);
    if (length < 1 || length > EVB_TEXT_MAX)
        return evb_fail(EVBUS_EINVAL, "subscription option key: attr: takes the name of an "
                                      "attribute, as in key=attr:userId");
    lanes->attr = evb_strdup(name);
    return lanes->attr ? 0 : evb_fail_memory();
}

static int read_key(struct evb_lanes *lanes, const char *key)
{
    if (!key) {
        lanes->key_of = of_type;
        return 0;
    }
    if (evb_ascii_equal_n(key, attr_prefix, sizeof attr_prefix - 1))
        return read_attr(lanes, key + sizeof attr_prefix - 1);
    for (size_t i = 0; i < EVB_COUNT(keys); i++)
        if (evb_ascii_equal(key, keys[i].name)) {
            lanes->key_of = keys[i].key_of;
            return 0;
        }
    return evb_fail(EVBUS_EINVAL, "subscription option key: \"%.48s\" is not one of " EVB_LANE_KEYS,
                    key);
}

static bool has_keys(const struct evb_lanes *lanes)
{
    return lanes->key_of || lanes->attr;
}

void evb_lanes_ignore_keys(struct evb_lanes *lanes)
{
    evb_free(lanes->attr);
    lanes->attr = NULL;
    lanes->key_of = NULL;
    lanes->is_sequential = true;
}

void evb_lanes_order_events(struct evb_lanes *lanes)
{
    lanes->key_of = of_request_type;
}

bool evb_lanes_key_text(const struct evb_lanes *lanes, const evbus_event *event,
                        struct evb_text *text)
{
    *text = (struct evb_text){"", 0};
    if (lanes->key_of) {
        *text = lanes->key_of(event);
    } else if (lanes->attr) {
        const char *value = evbus_event_attr(event, lanes->attr);
        if (value)
            *text = (struct evb_text){value, (uint32_t)strlen(value)};
    }
    return has_keys(lanes);
}

/* Events without the attribute (or source) have one key together: the safe side. */
uint64_t evb_lanes_key(const struct evb_lanes *lanes, const evbus_event *event)
{
    struct evb_text text;
    evb_lanes_key_text(lanes, event, &text);
    return text.length ? evb_hash(text.ptr, text.length) : 0;
}

bool evb_lanes_order_types(const struct evb_lanes *lanes)
{
    return lanes->key_of == of_type || lanes->key_of == of_all;
}

/* ---- memory ---- */

static struct evb_lane_item *item_new(struct evb_lanes *lanes)
{
    struct evb_lane_slab *slab = lanes->spare ? NULL : evb_alloc(sizeof *slab);
    if (slab) {
        slab->next = lanes->slabs;
        lanes->slabs = slab;
        lanes->slab_count++;
        for (int i = 0; i < SLAB_ITEMS; i++) {
            slab->items[i].number = UINT64_MAX;
            slab->items[i].behind = lanes->spare;
            lanes->spare = &slab->items[i];
        }
    }
    struct evb_lane_item *item = lanes->spare;
    if (item) {
        lanes->spare = item->behind;
        lanes->used++;
        item->releases = 0;
    }
    return item;
}

static void item_free(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    item->behind = lanes->spare;
    lanes->spare = item;
    lanes->used--;
}

static void free_slabs(struct evb_lanes *lanes)
{
    while (lanes->slabs) {
        struct evb_lane_slab *slab = lanes->slabs;
        lanes->slabs = slab->next;
        evb_free(slab);
    }
    lanes->spare = NULL;
    lanes->slab_count = 0;
}

/* Releases the memory of a burst when its last event is done. */
static void shrink(struct evb_lanes *lanes)
{
    if (lanes->used > 0 || lanes->slab_count <= SLABS_KEPT)
        return;
    free_slabs(lanes);
    struct evb_lane_item **buckets = evb_calloc(BUCKETS, sizeof(struct evb_lane_item *));
    if (!buckets)
        return;
    evb_free(lanes->buckets);
    lanes->buckets = buckets;
    lanes->bucket_count = BUCKETS;
}

struct evb_lanes *evb_lanes_new(const char *key, int64_t max_events, int64_t max_bytes, int full)
{
    struct evb_lanes *lanes = evb_calloc(1, sizeof *lanes);
    if (!lanes) {
        evb_fail_memory();
        return NULL;
    }
    lanes->max_events = max_events;
    lanes->max_bytes = max_bytes;
    lanes->full = full;
    evb_list_init(&lanes->ages);
    evb_list_init(&lanes->ready);
    int rc = read_key(lanes, key);
    if (rc == 0) {
        lanes->bucket_count = BUCKETS;
        lanes->buckets = evb_calloc(BUCKETS, sizeof(struct evb_lane_item *));
        rc = lanes->buckets ? 0 : evb_fail_memory();
    }
    if (rc == 0)
        return lanes;
    evb_lanes_free(lanes);
    return NULL;
}

void evb_lanes_free(struct evb_lanes *lanes)
{
    if (!lanes)
        return;
    EVB_LIST_EACH(&lanes->ages, node)
        evbus_event_unref(evb_container(node, struct evb_lane_item, age)->event);
    if (lanes->alone_waits)
        evbus_event_unref(lanes->alone->event);
    free_slabs(lanes);
    evb_free(lanes->buckets);
    evb_free(lanes->attr);
    evb_free(lanes);
}

/* ---- the table of first items ---- */

static struct evb_lane_item **find(const struct evb_lanes *lanes, uint64_t key)
{
    struct evb_lane_item **link = &lanes->buckets[key & (lanes->bucket_count - 1)];
    while (*link && (*link)->key != key)
        link = &(*link)->in_bucket;
    return link;
}

bool evb_lanes_has_key(const struct evb_lanes *lanes, uint64_t key)
{
    return *find(lanes, key) != NULL;
}

/* Without memory the chains grow longer instead. */
static void grow(struct evb_lanes *lanes)
{
    size_t before = lanes->bucket_count;
    struct evb_lane_item **old = lanes->buckets,
                         **grown = evb_calloc(before * 2, sizeof(struct evb_lane_item *));
    if (!grown)
        return;
    lanes->buckets = grown;
    lanes->bucket_count = before * 2;
    for (size_t i = 0; i < before; i++)
        while (old[i]) {
            struct evb_lane_item *item = old[i];
            old[i] = item->in_bucket;
            item->in_bucket = NULL;
            *find(lanes, item->key) = item;
        }
    evb_free(old);
}

/* ---- pushing and taking ---- */

/* The next of its key stands where `first` stood. NULL: there is none. */
static struct evb_lane_item *succeed(struct evb_lanes *lanes, struct evb_lane_item *first)
{
    struct evb_lane_item *next = first->behind;
    if (!has_keys(lanes))
        return NULL;
    struct evb_lane_item **link = find(lanes, first->key);
    if (next) {
        next->last = first->last;
        next->in_bucket = first->in_bucket;
        *link = next;
    } else {
        *link = first->in_bucket;
        lanes->key_count--;
    }
    return next;
}

/* It waits no more. */
static void leave(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    evb_list_remove(&item->age);
    lanes->count--;
    lanes->bytes -= item->event->size;
}

/* A waiting item is ready, or follows another one of its key. */
static void drop(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    leave(lanes, item);
    if (!evb_list_empty(&item->ready)) {
        struct evb_lane_item *next = succeed(lanes, item);
        if (next)
            evb_list_insert(&item->ready, &next->ready);
        evb_list_remove(&item->ready);
    } else {
        struct evb_lane_item *first = *find(lanes, item->key), *before = first;
        while (before->behind != item)
            before = before->behind;
        before->behind = item->behind;
        if (first->last == item)
            first->last = before;
    }
    evbus_event_unref(item->event);
    item_free(lanes, item);
}

static bool fits(const struct evb_lanes *lanes, int64_t size)
{
    return lanes->count < lanes->max_events && lanes->bytes + size <= lanes->max_bytes;
}

/* True: it is the first of its key. */
static bool append(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    struct evb_lane_item **link = has_keys(lanes) ? find(lanes, item->key) : NULL;
    item->number = lanes->arrivals++;
    item->last = item;
    item->behind = item->in_bucket = NULL;
    evb_list_init(&item->ready);
    evb_list_push(&lanes->ages, &item->age);
    lanes->bytes += item->event->size;
    if (++lanes->count > lanes->peak)
        lanes->peak = lanes->count;
    if (link && *link) {
        (*link)->last->behind = item;
        (*link)->last = item;
        return false;
    }
    evb_list_push(&lanes->ready, &item->ready);
    if (link) {
        *link = item;
        if (++lanes->key_count > lanes->bucket_count)
            grow(lanes);
    }
    return true;
}

/* Returns the number of dropped events: 1 without an item. */
static inline int enter(struct evb_lanes *lanes, struct evb_lane_item *item, evbus_event *event,
                        uint64_t key, bool *ready)
{
    *ready = false;
    if (!item) {
        evbus_event_unref(event);
        return 1;
    }
    item->event = event;
    item->key = key;
    *ready = append(lanes, item) && !lanes->alone;
    return 0;
}

static bool can_evict(const struct evb_lanes *lanes)
{
    return !evb_list_empty(&lanes->ages) &&
           evb_event_is_evictable(
               evb_container(lanes->ages.next, struct evb_lane_item, age)->event);
}

int evb_lanes_push(struct evb_lanes *lanes, evbus_event *event, uint64_t key, bool *ready)
{
    int64_t size = event->size;
    int dropped = 0;
    if (lanes->full == EVB_FULL_DROP_OLDEST && size <= lanes->max_bytes)
        for (; !fits(lanes, size) && can_evict(lanes); dropped++)
            drop(lanes, evb_container(lanes->ages.next, struct evb_lane_item, age));
    return dropped + enter(lanes, fits(lanes, size) ? item_new(lanes) : NULL, event, key, ready);
}

int evb_lanes_append(struct evb_lanes *lanes, evbus_event *event, uint64_t key, bool *ready)
{
    return enter(lanes, item_new(lanes), event, key, ready);
}

bool evb_lanes_push_alone(struct evb_lanes *lanes, evbus_event *event)
{
    struct evb_lane_item *item = item_new(lanes);
    if (!item) {
        evbus_event_unref(event);
        return false;
    }
    item->event = event;
    lanes->alone = item;
    lanes->alone_waits = true;
    return true;
}

static struct evb_lane_item *take_alone(struct evb_lanes *lanes)
{
    bool waits = lanes->alone_waits;
    lanes->alone_waits = false;
    return waits ? lanes->alone : NULL;
}

/* NULL: there is none, or it is held. A held item is not in `ages`. */
static struct evb_lane_item *first_ready(const struct evb_lanes *lanes)
{
    if (evb_list_empty(&lanes->ready))
        return NULL;
    struct evb_lane_item *item = evb_container(lanes->ready.next, struct evb_lane_item, ready);
    return evb_list_empty(&item->age) ? NULL : item;
}

struct evb_lane_item *evb_lanes_take(struct evb_lanes *lanes)
{
    if (lanes->alone)
        return take_alone(lanes);
    struct evb_lane_item *item = first_ready(lanes);
    if (!item)
        return NULL;
    evb_list_remove(&item->ready);
    leave(lanes, item);
    return item;
}

bool evb_lanes_has_ready(const struct evb_lanes *lanes)
{
    return lanes->alone ? lanes->alone_waits : first_ready(lanes) != NULL;
}

/* No list has the items in flight, so they are counted: all items, less the spare ones. */
bool evb_lanes_has_earlier(const struct evb_lanes *lanes, uint64_t arrivals)
{
    if (!evb_list_empty(&lanes->ages) &&
        evb_container(lanes->ages.next, struct evb_lane_item, age)->number < arrivals)
        return true;

    size_t count = 0;
    for (const struct evb_lane_slab *slab = lanes->slabs; slab; slab = slab->next)
        for (const struct evb_lane_item *item = slab->items; item < slab->items + SLAB_ITEMS;
             item++)
            count += item != lanes->alone && item->number < arrivals;
    for (const struct evb_lane_item *item = lanes->spare; item; item = item->behind)
        count -= item->number < arrivals;
    return count > 0;
}

static void insert_ready(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    struct evb_node *ready = lanes->ready.next;
    while (ready != &lanes->ready &&
           evb_container(ready, struct evb_lane_item, ready)->number < item->number)
        ready = ready->next;
    evb_list_insert(ready, &item->ready);
}

bool evb_lanes_put_back(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    struct evb_node *age = lanes->ages.next;
    if (item == lanes->alone)
        return lanes->alone_waits = true;
    if (!item->last)
        return false;
    while (age != &lanes->ages &&
           evb_container(age, struct evb_lane_item, age)->number < item->number)
        age = age->next;
    evb_list_insert(age, &item->age);
    insert_ready(lanes, item);
    lanes->count++;
    lanes->bytes += item->event->size;
    return true;
}

void evb_lanes_hold(struct evb_lanes *lanes, struct evb_lane_item *item, evbus_event *event)
{
    item->event = event;
    lanes->count++;
    lanes->bytes += event->size;
    if (lanes->is_sequential)
        insert_ready(lanes, item);
}

void evb_lanes_resume(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    lanes->count--;
    lanes->bytes -= item->event->size;
    evb_list_remove(&item->ready);
    evb_lanes_put_back(lanes, item);
}

bool evb_lanes_release(struct evb_lanes *lanes, const evbus_event *event, uint64_t key)
{
    struct evb_lane_item *item = *find(lanes, key);
    if (!item || item->event != event)
        return false;
    struct evb_lane_item *next = succeed(lanes, item);
    item->last = NULL; /* no longer the first of its key */
    if (next)
        evb_list_push(&lanes->ready, &next->ready);
    return next != NULL;
}

bool evb_lanes_done(struct evb_lanes *lanes, struct evb_lane_item *item)
{
    bool alone = item == lanes->alone;
    struct evb_lane_item *next = alone || !item->last ? NULL : succeed(lanes, item);
    if (next)
        evb_list_push(&lanes->ready, &next->ready);
    item_free(lanes, item);
    if (alone)
        lanes->alone = NULL;
    shrink(lanes);
    return alone && lanes->ready.next != lanes->ready.prev;
}

int64_t evb_lanes_withdraw(struct evb_lanes *lanes, const struct evb_withdrawal *which)
{
    int64_t before = lanes->count;
    EVB_LIST_EACH(&lanes->ages, node) {
        struct evb_lane_item *item = evb_container(node, struct evb_lane_item, age);
        if (which->selects(item->event, which->user))
            drop(lanes, item);
    }
    shrink(lanes);
    return before - lanes->count;
}
