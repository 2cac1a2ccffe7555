/* map.h - a hash table from byte strings to pointers. One owner, no lock. Hash seeded per process.
 */
#ifndef EVB_MAP_H
#define EVB_MAP_H
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct evb_map_slot { /* of one pair; a value that has its key may have this, too */
    struct evb_map_slot *next;
    void *value;
    const char *key;
    uint32_t length, hash;
};

struct evb_map {
    struct evb_map_slot **buckets; /* owned */
    size_t bucket_count;
    size_t count;
};

uint64_t evb_hash(const char *bytes, size_t length);

/* For names of some words, compared for every event: a call of memcmp() would cost more. */
static inline bool evb_same(const char *a, const char *b, size_t length)
{
    uint64_t from_a, from_b, other = 0;
    if (length < sizeof from_a)
        return memcmp(a, b, length) == 0;
    for (size_t at = 0; at < length; at += sizeof from_a) {
        at = at < length - sizeof from_a ? at : length - sizeof from_a; /* the last ones overlap */
        memcpy(&from_a, a + at, sizeof from_a);
        memcpy(&from_b, b + at, sizeof from_b);
        other |= from_a ^ from_b;
    }
    return !other;
}

/* The same for a copy of such a name. */
static inline void evb_copy(char *to, const char *from, size_t length)
{
    uint64_t eight;
    if (length < sizeof eight || length > 4 * sizeof eight) {
        memcpy(to, from, length);
        return;
    }
    for (size_t at = 0; at < length; at += sizeof eight) {
        at = at < length - sizeof eight ? at : length - sizeof eight; /* the last ones overlap */
        memcpy(&eight, from + at, sizeof eight);
        memcpy(to + at, &eight, sizeof eight);
    }
}

void evb_map_init(struct evb_map *map);
void evb_map_fini(struct evb_map *map, void (*free_value)(void *)); /* NULL: values are borrowed */
void *evb_map_get(const struct evb_map *map, const char *key, size_t length); /* NULL: none */
int evb_map_put(struct evb_map *map, const char *key, size_t length,
                void *value); /* copies the key, and adds a NUL */
void *evb_map_remove(struct evb_map *map, const char *key, size_t length); /* the value, or NULL */
/* The same with a slot whose value, key and length are set, and stay until it is removed. The key
 * is not there yet; the map is empty again before evb_map_fini(). Linking fails only if the map has
 * no buckets yet: without memory, the chains grow longer. */
int evb_map_link(struct evb_map *map, struct evb_map_slot *slot);
void evb_map_unlink(struct evb_map *map, struct evb_map_slot *slot);
/* Rehashes into `bucket_count` buckets, a power of two. False: no memory, and nothing changed. */
bool evb_map_resize(struct evb_map *map, size_t bucket_count);
/* The pair after `slot`, or the first one if that is NULL. NULL: there is none. */
struct evb_map_slot *evb_map_next(const struct evb_map *map, const struct evb_map_slot *slot);

/* Every pair once. The body may remove the current pair, and must not change the map otherwise. */
#define EVB_MAP_EACH(map, slot)                                                                    \
    for (struct evb_map_slot *slot = evb_map_next(map, NULL), *slot##_next;                        \
         (slot##_next = slot ? evb_map_next(map, slot) : NULL), slot; slot = slot##_next)

#endif
