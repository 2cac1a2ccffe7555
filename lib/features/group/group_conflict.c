/*
 * group_conflict.c - warns about members whose settings conflict. Loop only.
 *
 * With each heartbeat a member writes a value to a key and reads the previous one. Any value but
 * its own was written since its last heartbeat, and so by a process that runs at the same time.
 * What a predecessor left behind is overwritten unread, so a restart causes no warning.
 */
#include "features/group/group_conflict.h"
#include <evbus.h>
#include <string.h>

enum { KEPT_BEATS = 4 };

void evb_group_compare_key(struct evb_group *group, const char *key)
{
    if (!group->feed || group->warned_key || !strcmp(key, group->key))
        return;
    group->warned_key = true;
    evb_log(&group->all->bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: members use both key=%s and key=%.80s, so events may be handled out of "
            "order; give all members the same key",
            group->type, group->name.group, group->key, key);
}

/* The value that was replaced; NULL: none. An error only means that this check is skipped. */
static const char *previous(struct evb_group *group, const struct evb_reply *reply)
{
    group->asks--;
    evb_group_arm(group->all);
    return reply && reply->kind == EVB_REPLY_STRING ? reply->text : NULL;
}

static void on_first(const struct evb_reply *reply, void *user)
{
    previous(user, reply);
}

static void on_key(const struct evb_reply *reply, void *user)
{
    const char *key = previous(user, reply);
    if (key)
        evb_group_compare_key(user, key);
}

static void on_node(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evbus *bus = group->all->bus;
    const char *node = previous(group, reply);
    if (!node || group->warned_name || !strcmp(node, bus->node))
        return;
    group->warned_name = true;
    evb_log(&bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: the node %.64s also uses the consumer name %s, so events may be handled "
            "twice or out of order; give each process its own group.consumer",
            group->type, group->name.group, node, group->all->wire.consumer);
}

/* Writes to KIND:{TAG}:GROUP:CHANNEL, followed by :NAME if there is one. */
static void exchange(struct evb_group *group, const char *kind, const char *name, const char *value,
                     evb_ask_fn fn)
{
    const struct evb_group_wire *wire = &group->all->wire;
    struct evb_buf key;
    evb_buf_init(&key);
    evb_stream_key(wire->stream, &key, kind, group->name.group);
    evb_buf_printf(&key, ":%s%s%s", group->name.channel, name ? ":" : "", name ? name : "");
    const char *words[] = {"SET", key.data, value, "PX", EVB_NUMBER(KEPT_BEATS * wire->beat_ms),
                           "GET", NULL};
    if (!key.failed)
        group->asks += evb_asks_send(wire->asks, words, fn, group);
    evb_buf_fini(&key);
}

void evb_group_check_conflicts(struct evb_group *group, bool first)
{
    const char *consumer = group->all->wire.consumer, *node = group->all->bus->node;
    if (group->feed)
        exchange(group, "order", NULL, group->key, first ? on_first : on_key);
    if (strcmp(consumer, node) != 0)
        exchange(group, "consumer", consumer, node, first ? on_first : on_node);
}
