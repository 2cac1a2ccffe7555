/* group_rescue.c - calls rescue.lua for each paced copy in the registry of groups. Loop only. */
#include "features/group/group_rescue.h"
#include "features/group/group_announce.h"
#include <stdio.h>
#include <string.h>

enum { RESULT, CHANNEL, GROUP, GAP }; /* the reply of rescue.lua */

static void on_rescued(const struct evb_reply *reply, void *user);

static void rescue(struct evb_partition *part, const char *group, const char *channel)
{
    if (strncmp(channel, part->prefix, part->prefix_length) != 0)
        return;

    const struct evb_grouped *index = evb_redis_groups(&part->redis);
    const struct evb_stream *stream = evb_redis_stream(&part->redis);
    const char *type = channel + part->prefix_length;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, stream->keys[EVB_KEY_GROUPS]);
    evb_grouped_add_key(index, &args.keys, "group", group, "", channel);
    EVB_WORDS(&args.keys, stream->keys[EVB_KEY_STATE], stream->keys[EVB_KEY_STREAM]);
    if (evb_pattern_check(type, strlen(type)) != EVB_PATTERN_EXACT) {
        evb_grouped_add_key(index, &args.keys, "feed", group, "", channel);
        evb_grouped_add_key(index, &args.keys, "line", group, "", channel);
    }

    EVB_WORDS(&args.values, channel, group, part->prefix);
    evb_backfill_add_limits(&stream->retention, &args);
    evb_redis_run(&part->redis, EVB_SCRIPT_RESCUE, &args, on_rescued, part);
}

/* After an error, the next heartbeat calls again. */
static void on_rescued(const struct evb_reply *reply, void *user)
{
    struct evb_partition *part = user;
    if (!evb_reply_fits(reply, "[:$$$]") || reply->item[CHANNEL]->length < part->prefix_length)
        return;

    const char *channel = reply->item[CHANNEL]->text;
    evb_backfill_report_gap(part->bus, channel + part->prefix_length, reply->item[GAP]->text);
    if (reply->item[RESULT]->integer == EVB_BACKFILL_FINISHED)
        evb_grouped_read(evb_redis_groups(&part->redis));
    else if (reply->item[RESULT]->integer == EVB_BACKFILL_OUT_OF_BUDGET &&
             evb_bus_is_open(part->bus))
        rescue(part, reply->item[GROUP]->text, channel);
}

static void rescue_partition(struct evb_partition *part)
{
    const struct evb_buf *copies = &evb_redis_groups(&part->redis)->types.copies;
    for (size_t at = 0; !copies->failed && at < copies->length;) {
        const char *copy = copies->data + at;
        size_t length = strcspn(copy, ":");
        char group[EVB_GROUP_NAME + 1];
        snprintf(group, sizeof group, "%.*s", (int)length, copy);
        if (copy[length])
            rescue(part, group, copy + length + 1);
        at += strlen(copy) + 1;
    }
}

void evb_group_rescue_all(struct evbus *bus)
{
    EVB_PARTITIONS(bus, part)
        if (evb_partition_is_ready(part) && evb_redis_has_history(&part->redis) &&
            evb_redis_stream(&part->redis)->set.role != EVB_ROLE_OBSERVER)
            rescue_partition(part);
}
