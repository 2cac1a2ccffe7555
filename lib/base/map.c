/* map.c - a chained hash table with keys of its own. One owner. */
#include "base/map.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/map_fold.h"
#include "base/rand.h"
#include <evbus.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>

static pthread_once_t secret_once = PTHREAD_ONCE_INIT;
static uint64_t secret[2];
static atomic_int secrets_drawn;

static void secrets_draw(void)
{
    evb_rand_bytes(secret, sizeof secret);
    secret[0] |= 1; /* a factor of 0 would forget the key */
    secret[1] |= 1;
    atomic_store(&secrets_drawn, 1);
}

/* Before any fork, as in thread.c. */
__attribute__((constructor)) static void secrets_load(void)
{
    pthread_once(&secret_once, secrets_draw);
}

static uint64_t read64(const char *bytes)
{
    uint64_t word;
    memcpy(&word, bytes, sizeof word);
    return word;
}

static uint64_t read32(const char *bytes)
{
    uint32_t word;
    memcpy(&word, bytes, sizeof word);
    return word;
}

/* Up to 16 bytes as two words, read from both ends (as wyhash does): a copy of a length known only
 * now would cost more than the hash. With the length they tell all keys apart. */
static void read_rest(const char *bytes, size_t length, uint64_t word[2])
{
    if (length >= 8) {
        word[0] = read64(bytes);
        word[1] = read64(bytes + length - 8);
    } else if (length >= 4) {
        word[0] = read32(bytes);
        word[1] = read32(bytes + length - 4);
    } else {
        word[0] =
            length ? (uint64_t)(unsigned char)bytes[0] << 8 | (unsigned char)bytes[length / 2] : 0;
        word[1] = length ? (unsigned char)bytes[length - 1] : 0;
    }
}

/* Keys come from the network: whoever does not know the two secrets cannot make them collide. */
uint64_t evb_hash(const char *bytes, size_t length)
{
    if (!atomic_load_explicit(&secrets_drawn, memory_order_acquire))
        pthread_once(&secret_once, secrets_draw);
    uint64_t hash = evb_fold(secret[0] ^ length, secret[1]), word[2];
    for (; length > 16; bytes += 16, length -= 16)
        hash = evb_fold(read64(bytes) ^ secret[0] ^ hash, read64(bytes + 8) ^ secret[1]);
    read_rest(bytes, length, word);
    return evb_fold(word[0] ^ secret[0] ^ hash, word[1] ^ secret[1] ^ (hash >> 32));
}

void evb_map_init(struct evb_map *map)
{
    *map = (struct evb_map){0};
}

void evb_map_fini(struct evb_map *map, void (*free_value)(void *))
{
    EVB_MAP_EACH(map, slot) {
        if (free_value)
            free_value(slot->value);
        evb_free(slot);
    }
    evb_free(map->buckets);
    *map = (struct evb_map){0};
}

static struct evb_map_slot **find(const struct evb_map *map, const char *key, size_t length,
                                  uint32_t hash)
{
    if (!map->bucket_count)
        return NULL;
    struct evb_map_slot **link = &map->buckets[hash & (map->bucket_count - 1)];
    while (*link && ((*link)->hash != hash || (*link)->length != length ||
                     memcmp((*link)->key, key, length) != 0))
        link = &(*link)->next;
    return link;
}

void *evb_map_get(const struct evb_map *map, const char *key, size_t length)
{
    struct evb_map_slot **link = find(map, key, length, (uint32_t)evb_hash(key, length));
    return link && *link ? (*link)->value : NULL;
}

static void push(struct evb_map *map, struct evb_map_slot *slot)
{
    struct evb_map_slot **bucket = &map->buckets[slot->hash & (map->bucket_count - 1)];
    slot->next = *bucket;
    *bucket = slot;
    map->count++;
}

bool evb_map_resize(struct evb_map *map, size_t bucket_count)
{
    struct evb_map fresh = {evb_calloc(bucket_count, sizeof(struct evb_map_slot *)), bucket_count,
                            0};
    if (!fresh.buckets)
        return false;
    EVB_MAP_EACH(map, slot)
        push(&fresh, slot);
    evb_free(map->buckets);
    *map = fresh;
    return true;
}

static bool make_room(struct evb_map *map)
{
    return map->count < map->bucket_count ||
           evb_map_resize(map, map->bucket_count ? map->bucket_count * 2 : 16);
}

int evb_map_link(struct evb_map *map, struct evb_map_slot *slot)
{
    if (!make_room(map) && !map->buckets)
        return evb_fail_memory();
    slot->hash = (uint32_t)evb_hash(slot->key, slot->length);
    push(map, slot);
    return 0;
}

static struct evb_map_slot *take(struct evb_map *map, const char *key, size_t length, uint32_t hash)
{
    struct evb_map_slot **link = find(map, key, length, hash);
    struct evb_map_slot *slot = link ? *link : NULL;
    if (!slot)
        return NULL;
    *link = slot->next;
    map->count--;
    return slot;
}

void evb_map_unlink(struct evb_map *map, struct evb_map_slot *slot)
{
    take(map, slot->key, slot->length, slot->hash);
}

int evb_map_put(struct evb_map *map, const char *key, size_t length, void *value)
{
    uint32_t hash = (uint32_t)evb_hash(key, length);
    struct evb_map_slot **link = find(map, key, length, hash);
    if (link && *link) {
        (*link)->value = value;
        return 0;
    }
    struct evb_map_slot *slot = length < UINT32_MAX ? evb_alloc(sizeof *slot + length + 1) : NULL;
    if (!slot || !make_room(map)) {
        evb_free(slot);
        return evb_fail_memory();
    }
    char *copy = (char *)(slot + 1);
    memcpy(copy, key, length);
    copy[length] = '\0';
    *slot = (struct evb_map_slot){
        .value = value, .key = copy, .length = (uint32_t)length, .hash = hash};
    push(map, slot);
    return 0;
}

void *evb_map_remove(struct evb_map *map, const char *key, size_t length)
{
    struct evb_map_slot *slot = take(map, key, length, (uint32_t)evb_hash(key, length));
    void *value = slot ? slot->value : NULL;
    evb_free(slot);
    return value;
}

struct evb_map_slot *evb_map_next(const struct evb_map *map, const struct evb_map_slot *slot)
{
    if (slot && slot->next)
        return slot->next;
    for (size_t i = slot ? (slot->hash & (map->bucket_count - 1)) + 1 : 0; i < map->bucket_count;
         i++)
        if (map->buckets[i])
            return map->buckets[i];
    return NULL;
}
