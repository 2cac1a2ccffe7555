/* type_counts.h - how many events of each type a shard has sent, for status reports. Loop only. */
#ifndef EVB_REDIS_TYPE_COUNTS_H
#define EVB_REDIS_TYPE_COUNTS_H
#include "base/map.h"
#include "redis/outbox/item.h"

enum { EVB_COUNTED_TYPES = 256, EVB_TYPE_CACHE_BITS = 7 };

struct evb_type_count {
    int64_t events;
    uint32_t length;
    char channel[]; /* not terminated */
};

struct evb_type_counts { /* zeroed is empty */
    struct evb_map map;  /* channel -> struct evb_type_count, owned */
    uint64_t seq;        /* the highest sequence number counted */
    bool overflowed;     /* at least one type is missing */
    struct evb_type_count *cache[1 << EVB_TYPE_CACHE_BITS]; /* borrowed from `map`, or NULL */
};

/* Counts the events of one command. Replies, resent events and the events of an earlier process
 * do not count. */
void evb_type_counts_add(struct evb_type_counts *counts, struct evb_item *const items[],
                         size_t count);
void evb_type_counts_fini(struct evb_type_counts *counts);

#endif
