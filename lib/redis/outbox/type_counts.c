/* type_counts.c - events sent, by type. Loop only. */
#include "redis/outbox/type_counts.h"
#include "base/alloc.h"

static struct evb_type_count *find_or_add(struct evb_type_counts *counts, struct evb_text channel)
{
    struct evb_type_count *type = evb_map_get(&counts->map, channel.ptr, channel.length);
    if (type)
        return type;
    if (counts->map.count < EVB_COUNTED_TYPES)
        type = evb_calloc(1, sizeof *type + channel.length);
    if (!type || evb_map_put(&counts->map, channel.ptr, channel.length, type) != 0) {
        evb_free(type);
        counts->overflowed = true;
        return NULL;
    }
    type->length = channel.length;
    memcpy(type->channel, channel.ptr, channel.length);
    return type;
}

/* Hashes only the last 16 bytes: the map's hash function costs too much for each event. */
static size_t cache_index(struct evb_text channel)
{
    uint64_t words[2];
    if (channel.length < sizeof words)
        return (channel.length ^ (unsigned char)channel.ptr[channel.length - 1]) %
               (1 << EVB_TYPE_CACHE_BITS);
    memcpy(words, channel.ptr + channel.length - sizeof words, sizeof words);
    const uint64_t golden = UINT64_C(0x9e3779b97f4a7c15);
    return (size_t)((words[0] * golden + (words[1] ^ words[1] >> 32)) * golden >>
                    (64 - EVB_TYPE_CACHE_BITS));
}

void evb_type_counts_add(struct evb_type_counts *counts, struct evb_item *const items[],
                         size_t count)
{
    if (items[0]->direct || items[0]->past)
        return;
    size_t i = 0;
    while (i < count && items[i]->seq <= counts->seq)
        i++;
    if (i < count)
        counts->seq = evb_item_last_seq(items[count - 1]);
    for (; i < count; i++) {
        struct evb_text channel = items[i]->channel;
        struct evb_type_count **type = &counts->cache[cache_index(channel)];
        if (!*type || (*type)->length != channel.length ||
            memcmp((*type)->channel, channel.ptr, channel.length) != 0)
            *type = find_or_add(counts, channel);
        if (*type)
            (*type)->events += evb_item_events(items[i]);
    }
}

void evb_type_counts_fini(struct evb_type_counts *counts)
{
    evb_map_fini(&counts->map, evb_free);
    *counts = (struct evb_type_counts){0};
}
