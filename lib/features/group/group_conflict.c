/*
 * group_conflict.c - warns about members whose settings conflict. Loop only.
 *
 * With each heartbeat a member writes a value to a key and reads the previous one. Any value but
 * its own was written since its last heartbeat, and so by a process that runs at the same time.
 * What a predecessor left behind is overwritten unread, so a restart causes no warning.
 */
#include "features/group/group_conflict.h"
#include "base/alloc.h"
#include <evbus.h>
#include <string.h>

enum { KEPT_BEATS = 4 };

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

void evb_group_check_conflicts(struct evb_group *group, bool first)
{
    const char *consumer = group->all->wire.consumer, *node = group->all->bus->node;
    if (group->feed)
        exchange(group, "order", NULL, group->key, first ? evb_group_on_reply : on_key);
    if (strcmp(consumer, node) != 0)
        exchange(group, "consumer", consumer, node, first ? evb_group_on_reply : on_node);
}
