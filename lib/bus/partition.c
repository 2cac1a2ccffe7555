/* partition.c - maps event types to partitions. Any thread. */
#include "bus/partition.h"
#include "base/alloc.h"
#include "base/err.h"
#include "config/config.h"
#include "event/match.h"
#include "redis/topology/slot.h"
#include <string.h>

/* Hash tags with evenly spaced slots, so that masters with equal shares of the slots have equal
 * shares of the partitions. A server without sharding uses the first tag. */
const char *const evb_partition_tags[EVB_PARTITIONS_MOST] = {
    "0", "654", "10", "36", "193", "634", "737", "522", "102", "440", "408", "496"};

static char *join(const char *prefix, const char *more, const char *tag, const char *end)
{
    struct evb_buf text = {0};
    evb_buf_printf(&text, "%s%s", prefix, more);
    if (tag)
        evb_buf_printf(&text, "{%s}:", tag);
    evb_buf_text(&text, end);
    return evb_buf_take(&text);
}

/* Sharded channels have the tag of their partition. */
static bool name_channels(struct evb_partition *part, const struct evb_partition_settings *set)
{
    const char *tag = set->sharded ? part->tag : NULL;
    const char *events = evb_config_text(set->config, EVB_CFG_CHANNEL_PREFIX);
    part->inbox = join(evb_config_text(set->config, EVB_CFG_KEY_PREFIX), "inbox:", tag, set->node);
    part->prefix = join(events, "", tag, "");
    part->all = set->sharded ? join(events, "", tag, "*") : NULL;
    part->prefix_length = part->prefix ? strlen(part->prefix) : 0;
    return part->prefix && part->inbox && (part->all || !set->sharded);
}

struct evb_partition *evb_partitions_new(const struct evb_partition_settings *settings)
{
    int count = settings->sharded ? EVB_PARTITIONS_MOST : 1;
    bool good = true;
    struct evb_partition *all = evb_calloc((size_t)count, sizeof *all);
    for (int i = 0; all && i < count; i++) {
        all[i].bus = settings->bus;
        all[i].number = i;
        all[i].count = count;
        all[i].tag = evb_partition_tags[i];
        evb_list_init(&all[i].rollbacks);
        evb_fault_init(&all[i].redis.fault);
        evb_fault_init(&all[i].redis.no_history);
        evb_fault_init(&all[i].redis.refusal);
        evb_fault_init(&all[i].redis.missing);
        evb_fault_init(&all[i].redis.advice);
        good = name_channels(&all[i], settings) && good;
    }
    if (all && good)
        return all;
    evb_partitions_free(all);
    evb_fail_memory();
    return NULL;
}

void evb_partitions_free(struct evb_partition *all)
{
    for (int i = 0; all && i < all->count; i++) {
        evb_free(all[i].prefix);
        evb_free(all[i].inbox);
        evb_free(all[i].all);
        evb_fault_fini(&all[i].redis.fault);
        evb_fault_fini(&all[i].redis.no_history);
        evb_fault_fini(&all[i].redis.refusal);
        evb_fault_fini(&all[i].redis.missing);
        evb_fault_fini(&all[i].redis.advice);
    }
    evb_free(all);
}

/* Dead letters share the partition of the original type, because one script settles the event and
 * publishes its dead letter. */
static size_t without_suffix(const char *type, size_t length)
{
    const size_t suffix = sizeof EVB_DEAD_SUFFIX - 1;
    bool dead = length > suffix && !memcmp(type + length - suffix, EVB_DEAD_SUFFIX, suffix);
    return dead ? length - suffix : length;
}

struct evb_partition *evb_partition_of(struct evb_partition *all, const char *type, size_t length)
{
    if (all->count == 1)
        return all;
    return &all[evb_crc16(type, without_suffix(type, length)) % (unsigned)all->count];
}

struct evb_partition *evb_partition_of_pattern(struct evb_partition *all, const char *pattern,
                                               size_t length)
{
    if (all->count > 1 && evb_pattern_check(pattern, length) != EVB_PATTERN_EXACT)
        return NULL;
    return evb_partition_of(all, pattern, length);
}

struct evb_partition *evb_partition_of_name(struct evb_partition *all, const char *name)
{
    return evb_partition_of(all, name, strlen(name));
}

struct evb_partition *evb_partition_of_inbox(struct evb_partition *all, const char *channel)
{
    for (int i = 0; i < all->count; i++) {
        size_t length = strlen(all[i].inbox) - EVB_NODE_LENGTH;
        if (strncmp(channel, all[i].inbox, length) == 0 && channel[length] != '\0')
            return &all[i];
    }
    return NULL;
}
