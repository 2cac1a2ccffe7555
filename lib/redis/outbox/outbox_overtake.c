/* outbox_overtake.c - at maxmemory, moves the follow-ups that inputs wait for ahead of the events
 * that Redis refuses. Loop only. */
#include "base/map.h"
#include "event/event_input.h"
#include "redis/outbox/outbox.h"

/* The channels of the items that stay behind, and the subscriptions whose follow-ups they are. Each
 * of these keeps its order. */
struct blocked {
    struct evb_map channels, subs;
    bool failed; /* no memory */
};

static bool may_overtake(const struct blocked *blocked, const struct evb_item *item)
{
    return (evb_item_is_awaited(item) || item->pushed) && !item->yields &&
           !evb_map_get(&blocked->channels, item->channel.ptr, item->channel.length) &&
           !(item->input &&
             evb_map_get(&blocked->subs, (const char *)&item->input->sub, sizeof(void *)));
}

static void add(struct blocked *blocked, struct evb_map *map, const char *key, size_t length)
{
    if (!evb_map_get(map, key, length) && evb_map_put(map, key, length, blocked) != 0)
        blocked->failed = true;
}

static void block(struct blocked *blocked, const struct evb_item *item)
{
    add(blocked, &blocked->channels, item->channel.ptr, item->channel.length);
    if (item->input)
        add(blocked, &blocked->subs, (const char *)&item->input->sub, sizeof(void *));
}

/* Such an event may be resent with its number, which must then precede all higher ones. */
static bool keeps_number(const struct evb_item *item)
{
    return item->state == EVB_ITEM_QUEUED ? item->sent != EVB_ITEM_UNSENT : item->scripted;
}

/* Finds the items that may move: after `*before`, up to the result. NULL: none is awaited. */
static struct evb_node *find_range(struct evb_outbox *outbox, struct evb_node **before)
{
    struct evb_node *last = NULL;
    *before = outbox->passed[EVB_FIND_OWED];
    EVB_OUTBOX_EACH(outbox, EVB_FIND_OWED, node) {
        const struct evb_item *item = evb_item_of(node);
        if (keeps_number(item)) {
            *before = node;
            last = NULL;
        } else if (evb_item_is_awaited(item)) {
            last = node;
        }
    }
    return last;
}

/* Marks the events that precede a follow-up on its channel. Without memory, the follow-up waits. */
static void push_predecessors(struct evb_node *before, struct evb_node *last)
{
    struct evb_map channels;
    evb_map_init(&channels);
    for (struct evb_node *node = last; node != before; node = node->prev) {
        struct evb_item *item = evb_item_of(node);
        if (item->state != EVB_ITEM_QUEUED)
            continue;
        if (evb_map_get(&channels, item->channel.ptr, item->channel.length))
            item->pushed = true;
        else if (evb_item_is_awaited(item))
            (void)evb_map_put(&channels, item->channel.ptr, item->channel.length, item);
    }
    evb_map_fini(&channels, NULL);
}

/* Numbers must rise in the order of writing. Redis has never accepted these. */
static void clear_numbers(struct evb_outbox *outbox, struct evb_node *before)
{
    for (struct evb_node *node = before->next; node != &outbox->items; node = node->next)
        if (evb_item_of(node)->state == EVB_ITEM_QUEUED)
            evb_item_of(node)->seq = 0;
}

void evb_outbox_overtake(struct evb_outbox *outbox)
{
    struct evb_node *before, *last = outbox->spool ? NULL : find_range(outbox, &before);
    if (!last)
        return;
    struct blocked blocked = {.failed = false};
    struct evb_node *end = last->next, *first_blocked = NULL;
    bool moved = false;
    push_predecessors(before, last);
    evb_map_init(&blocked.channels);
    evb_map_init(&blocked.subs);
    for (struct evb_node *node = before->next, *next; node != end && !blocked.failed; node = next) {
        struct evb_item *item = evb_item_of(node);
        next = node->next;
        if (item->state != EVB_ITEM_QUEUED)
            continue;
        if (!may_overtake(&blocked, item)) {
            block(&blocked, item);
            item->yields = false;
            first_blocked = first_blocked ? first_blocked : node;
        } else if (first_blocked) {
            evb_list_remove(node);
            evb_list_push(first_blocked, node); /* in front of it */
            moved = true;
        }
    }
    evb_map_fini(&blocked.channels, NULL);
    evb_map_fini(&blocked.subs, NULL);
    if (!moved)
        return;
    clear_numbers(outbox, before);
    evb_outbox_reset_cursors(outbox);
}
