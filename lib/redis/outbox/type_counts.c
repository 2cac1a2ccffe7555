/* type_counts.c - events sent, by type. One lookup for each run of a type. Loop only. */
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

void evb_type_counts_add(struct evb_type_counts *counts, struct evb_item *const items[],
                         size_t count)
{
    if (items[0]->direct || items[0]->past)
        return;
    struct evb_type_count *type = counts->last;
    size_t i = 0;
    while (i < count && items[i]->seq <= counts->seq)
        i++;
    if (i < count)
        counts->seq = evb_item_last_seq(items[count - 1]);
    for (; i < count; i++) {
        struct evb_text channel = items[i]->channel;
        if (!type || type->length != channel.length ||
            !evb_same(type->channel, channel.ptr, channel.length))
            type = find_or_add(counts, channel);
        if (type)
            type->events += evb_item_events(items[i]);
    }
    counts->last = type;
}

void evb_type_counts_fini(struct evb_type_counts *counts)
{
    evb_map_fini(&counts->map, evb_free);
    *counts = (struct evb_type_counts){0};
}
