/* group_rescue.c - calls rescue.lua for each copy in the registry of groups, in turn with the
 * copies of this bus's members. Loop only. */
#include "features/group/group_rescue.h"
#include "features/group/group_announce.h"
#include <stdio.h>
#include <string.h>

enum { RESULT, CHANNEL, GROUP, GAP }; /* the reply of rescue.lua */

static void on_rescued(const struct evb_reply *reply, void *user);

static struct evb_copy_queue *copies_of(const struct evb_partition *part)
{
    return &evb_group_part_of(part)->copies;
}

/* `copy` is "GROUP:CHANNEL". False: no call was sent. */
static bool rescue(struct evb_partition *part, const char *copy)
{
    size_t length = strcspn(copy, ":");
    const char *channel = copy + length + 1;
    if (!copy[length] || strncmp(channel, part->prefix, part->prefix_length) != 0)
        return false;

    char group[EVB_GROUP_NAME + 1];
    snprintf(group, sizeof group, "%.*s", (int)length, copy);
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
    EVB_WORDS(&args.values, index->control);
    return evb_redis_run(&part->redis, EVB_SCRIPT_RESCUE, &args, on_rescued, part);
}

/* The list may be replaced during a pass, which then repeats or skips some copies. */
static const char *copy_at(struct evb_partition *part, size_t index)
{
    const struct evb_buf *list = &evb_redis_groups(&part->redis)->types.copies;
    for (size_t at = 0; !list->failed && at < list->length; at += strlen(list->data + at) + 1)
        if (index-- == 0)
            return list->data + at;
    return nullptr;
}

static void continue_pass(struct evb_partition *part)
{
    struct evb_copy_queue *copies = copies_of(part);
    const char *copy = copy_at(part, copies->rescued++);
    if (copy)
        copies->is_busy = rescue(part, copy);
    copies->rescue_turn = copy || copies->needs_pass ? ++copies->turns : 0;
    if (!copy) {
        copies->rescued = 0;
        copies->needs_pass = false;
    }
}

static struct evb_group *first_waiting(const struct evb_partition *part)
{
    struct evb_groups *all = evb_group_part_of(part)->groups;
    struct evb_group *first = nullptr;
    if (!all || all->phase != EVB_GROUPS_RUNNING)
        return nullptr;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        if (group->backfill.turn && (!first || group->backfill.turn < first->backfill.turn))
            first = group;
    }
    return first;
}

void evb_group_copy_next(struct evb_partition *part)
{
    struct evb_copy_queue *copies = copies_of(part);
    while (!copies->is_busy && evb_partition_is_ready(part)) {
        struct evb_group *group = first_waiting(part);
        if (group && (!copies->rescue_turn || group->backfill.turn < copies->rescue_turn)) {
            group->backfill.turn = 0;
            evb_group_announce_one(group);
        } else if (copies->rescue_turn && evb_bus_is_open(part->bus)) {
            continue_pass(part);
        } else {
            return;
        }
    }
}

static void take_result(struct evb_partition *part, struct evb_reply *const item[])
{
    evb_backfill_report_gap(part->bus, item[GROUP]->text, item[CHANNEL]->text + part->prefix_length,
                            item[GAP]->text);
    if (item[RESULT]->integer == EVB_BACKFILL_FINISHED)
        evb_grouped_read(evb_redis_groups(&part->redis));
    else if (item[RESULT]->integer == EVB_BACKFILL_OUT_OF_BUDGET)
        copies_of(part)->needs_pass = true;
}

/* After an error, the next heartbeat calls again. */
static void on_rescued(const struct evb_reply *reply, void *user)
{
    struct evb_partition *part = user;
    if (evb_reply_fits(reply, "[:$$$]") && reply->item[CHANNEL]->length >= part->prefix_length)
        take_result(part, reply->item);
    copies_of(part)->is_busy = false;
    if (reply)
        evb_group_copy_next(part);
}

void evb_group_rescue(struct evb_partition *part)
{
    struct evb_copy_queue *copies = copies_of(part);
    if (!evb_partition_is_ready(part) || !evb_redis_has_history(&part->redis) ||
        evb_redis_stream(&part->redis)->set.role == EVB_ROLE_OBSERVER || !copy_at(part, 0))
        return;
    if (!copies->rescue_turn)
        copies->rescue_turn = ++copies->turns;
    evb_group_copy_next(part);
}

void evb_group_rescue_all(struct evbus *bus)
{
    EVB_PARTITIONS(bus, part)
        evb_group_rescue(part);
}
