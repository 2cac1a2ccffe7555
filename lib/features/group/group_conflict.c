/*
 * group_conflict.c - warns about members whose settings conflict. Loop only.
 *
 * With each heartbeat a member writes a value to a key and reads the previous one. Any value but
 * its own was written since its last heartbeat, and so by a process that runs at the same time.
 * What a predecessor left behind is overwritten unread, so a restart causes no warning.
 *
 * A guest without a value of its own adopts the group's instead (evb_group_adopts()).
 */
#include "features/group/group_conflict.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "event/match.h"
#include "features/group/group_dead_letter.h"
#include "local/lanes.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEPT_BEATS = 4 };
enum { RECLAIM_MIN_MS = 100, RECLAIM_MAX_MS = 86400000 }; /* the range of group.reclaim */

void evb_group_compare_key(struct evb_group *group, const char *key)
{
    if (!group->feed || (group->warned & EVB_WARNED_KEY) || !strcmp(key, group->key))
        return;
    group->warned |= EVB_WARNED_KEY;
    evb_log(&group->all->bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: members use both key=%s and key=%.80s, so events may be handled out of "
            "order; give all members the same key",
            group->type, group->name.group, group->key, key);
}

/* The reply is the value that was replaced. An error only means that this check is skipped. */
static void on_key(const struct evb_reply *reply, void *group)
{
    evb_group_on_reply(reply, group);
    if (evb_reply_fits(reply, "$"))
        evb_group_compare_key(group, reply->text);
}

static void on_node(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evbus *bus = group->all->bus;
    evb_group_on_reply(reply, group);
    if (!evb_reply_fits(reply, "$") || (group->warned & EVB_WARNED_NAME) ||
        !strcmp(reply->text, bus->node))
        return;
    group->warned |= EVB_WARNED_NAME;
    evb_log(&bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: the node %.64s also uses the consumer name %s, so events may be handled "
            "twice or out of order; give each process its own group.consumer",
            group->type, group->name.group, reply->text, group->all->wire.consumer);
}

static void on_reclaim(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    const char *own = EVB_NUMBER(group->all->reclaim_ms);
    evb_group_on_reply(reply, group);
    if (!evb_reply_fits(reply, "$") || (group->warned & EVB_WARNED_RECLAIM) ||
        !strcmp(reply->text, own))
        return;
    group->warned |= EVB_WARNED_RECLAIM;
    evb_log(&group->all->bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: members reclaim events after both %s ms and %.20s ms, so events may be "
            "taken from a live member; give all members the same group.reclaim",
            group->type, group->name.group, own, reply->text);
}

static void exchange(struct evb_group *group, const char *kind, const char *name, const char *value,
                     evb_ask_fn fn)
{
    const struct evb_group_wire *wire = &group->all->wire;
    char *key = evb_group_key(wire, &group->name, kind, name);
    const char *words[] = {"SET", key, value, "PX", EVB_NUMBER(KEPT_BEATS * wire->beat_ms),
                           "GET", NULL};
    if (key)
        evb_group_command(group, words, fn);
    evb_free(key);
}

static void on_length(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    group->feed->had_backlog = evb_reply_fits(reply, ":") && reply->integer > 0;
    evb_group_on_reply(reply, group);
}

/* feed.lua stores the word before the colon in lower case. */
static bool is_same_key(const char *stored, const char *key)
{
    size_t word = strcspn(stored, ":");
    return evb_ascii_equal_n(stored, key, word) && strcmp(stored + word, key + word) == 0;
}

static void on_stored_key(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    evb_group_on_reply(reply, group);
    if (!evb_reply_fits(reply, "$") || !group->feed->had_backlog ||
        is_same_key(reply->text, group->feed->option))
        return;
    group->warned |= EVB_WARNED_BACKLOG;
    evb_log(&group->all->bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: the backlog was queued with key=%.80s, so with key=%s newer events may "
            "overtake it; let the backlog drain before changing the key",
            group->type, group->name.group, reply->text, group->key);
}

/* Must precede this member's first call of feed.lua, which replaces the stored key. */
static void check_stored_key(struct evb_group *group)
{
    const char *length[] = {"XLEN", group->name.key, NULL};
    const char *key[] = {"HGET", group->feed->state, "key", NULL};
    if (evb_group_command(group, length, on_length))
        evb_group_command(group, key, on_stored_key);
}

static void on_adopted_key(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    evb_group_on_reply(reply, group);
    if (!evb_reply_fits(reply, "$") || !strcmp(reply->text, group->key))
        return;
    struct evb_lanes *key = evb_lanes_new(reply->text, 1, 1, 0);
    if (!key) /* the next heartbeat tries again */
        return;
    evb_lanes_free(group->feed->key);
    group->feed->key = key;
    snprintf(group->key, sizeof group->key, "%s", reply->text);
}

/* At first, the reply precedes that of feed.lua, which may store another key. */
static void adopt_key(struct evb_group *group)
{
    const char *words[] = {"HGET", group->feed->state, "key", NULL};
    evb_group_command(group, words, on_adopted_key);
}

static void on_adopted_reclaim(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_groups *all = group->all;
    int64_t reclaim_ms = evb_reply_fits(reply, "$") ? strtoll(reply->text, NULL, 10) : 0;
    if (reclaim_ms >= RECLAIM_MIN_MS && reclaim_ms <= RECLAIM_MAX_MS &&
        reclaim_ms != all->reclaim_ms) {
        all->reclaim_ms = reclaim_ms;
        all->renew_at_ms = evb_clock_mono_ms();
        all->takeover_at_ms = all->renew_at_ms + reclaim_ms / 2;
    }
    evb_group_on_reply(reply, group);
}

static void adopt_reclaim(struct evb_group *group)
{
    char *key = evb_group_key(&group->all->wire, &group->name, "reclaim", NULL);
    const char *words[] = {"GET", key, NULL};
    if (key)
        evb_group_command(group, words, on_adopted_reclaim);
    evb_free(key);
}

/* Only a pattern that ends in ".dead" receives dead letters. */
static bool shares_events(const char *type, const char *other)
{
    return strcmp(type, other) != 0 && evb_patterns_overlap(type, other) &&
           (evb_dead_suffixes(type) > 0) == (evb_dead_suffixes(other) > 0);
}

/* `channel`: of another group with this name. */
static void compare_channel(const char *channel, void *user)
{
    struct evb_group *group = user;
    const struct evb_partition *part = group->all->part;
    if ((group->warned & EVB_WARNED_OVERLAP) ||
        strncmp(channel, part->prefix, part->prefix_length) != 0 ||
        !shares_events(group->type, channel + part->prefix_length))
        return;
    group->warned |= EVB_WARNED_OVERLAP;
    evb_log(&group->all->bus->log, EVB_LOG_ROUTINE,
            "%s: group %s also exists for %.260s, and each gets its own copy of an event that "
            "matches both; remove the obsolete one with evbus groups delete, or rename one",
            group->type, group->name.group, channel + part->prefix_length);
}

/* Exact types cannot overlap each other, and a bus may have thousands of them. */
static void check_overlap(struct evb_group *group)
{
    evb_grouped_visit(evb_redis_groups(group->all->redis), group->name.group, !group->feed,
                      compare_channel, group);
}

static void warn_of_peer(struct evb_group *group)
{
    if (group->warned & EVB_WARNED_PEER)
        return;
    group->warned |= EVB_WARNED_PEER;
    evb_log(&group->all->bus->log, EVB_LOG_ROUTINE,
            "%s: group %s has a second member, and for an exact type key= orders events only "
            "within each member; for order across members, subscribe to a pattern, such as glob:%s",
            group->type, group->name.group, group->type);
}

/* See check_peers.lua. */
static void on_peers(const struct evb_reply *reply, void *group)
{
    evb_group_on_reply(reply, group);
    if (evb_reply_fits(reply, "[::]") && reply->item[0]->integer >= 0)
        warn_of_peer(group);
}

/* Only a member that was active after the first check counts, so a dead predecessor does not. */
static void check_peers(struct evb_group *group)
{
    const struct evb_group_wire *wire = &group->all->wire;
    int64_t since_ms = evb_clock_mono_ms() - group->checked_ms - 1;
    int64_t silent_ms = EVB_SILENT_BEATS * wire->beat_ms;
    bool expects_order = false;
    EVB_LIST_EACH(&group->members, node)
        expects_order = expects_order || evb_member_at(node)->expects_order;
    if (group->feed || !expects_order || (group->warned & EVB_WARNED_PEER))
        return;
    if (group->members.next != group->members.prev) {
        warn_of_peer(group);
        return;
    }
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, group->name.key);
    EVB_WORDS(&args.values, wire->consumer, EVB_NUMBER(evb_min(since_ms, silent_ms)));
    evb_group_run(group, EVB_SCRIPT_PEERS, &args, on_peers);
}

void evb_group_check_conflicts(struct evb_group *group, bool first)
{
    const char *consumer = group->all->wire.consumer, *node = group->all->bus->node;
    if (first)
        group->checked_ms = evb_clock_mono_ms();
    else
        check_peers(group);
    if (first && !(group->warned & EVB_WARNED_OVERLAP))
        check_overlap(group);
    bool adopts_key = group->feed && !*group->feed->option;
    if (adopts_key)
        adopt_key(group);
    else if (first && group->feed && !(group->warned & EVB_WARNED_BACKLOG))
        check_stored_key(group);
    if (group->feed && !(adopts_key && first))
        exchange(group, "order", NULL, group->key, first ? evb_group_on_reply : on_key);
    if (evb_group_adopts(group->all->bus, EVB_CFG_GROUP_RECLAIM))
        adopt_reclaim(group);
    else
        exchange(group, "reclaim", NULL, EVB_NUMBER(group->all->reclaim_ms),
                 first ? evb_group_on_reply : on_reclaim);
    if (strcmp(consumer, node) != 0)
        exchange(group, "consumer", consumer, node, first ? evb_group_on_reply : on_node);
}
