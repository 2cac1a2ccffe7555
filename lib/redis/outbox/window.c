/* window.c - events that are kept after their answer. Loop only. */
#include "redis/outbox/window.h"
#include "base/clock.h"

enum { SILENT_MS = 500 }; /* a longer time without an answer counts as this one */

void evb_window_init(struct evb_window *window)
{
    evb_list_init(&window->items);
}

static struct evb_item *first(const struct evb_window *window)
{
    return evb_list_empty(&window->items)
               ? NULL
               : evb_container(window->items.next, struct evb_item, node);
}

static void take_out(struct evb_window *window, struct evb_item *item)
{
    evb_list_remove(&item->node);
    atomic_fetch_sub(&window->events, evb_item_events(item));
    atomic_fetch_sub(&window->bytes, (int64_t)item->size);
}

static void drop(struct evb_window *window, struct evb_item *item)
{
    take_out(window, item);
    evb_item_free(item);
}

void evb_window_fini(struct evb_window *window)
{
    struct evb_item *item;
    while ((item = first(window)))
        drop(window, item);
}

void evb_window_hear(struct evb_window *window)
{
    int64_t now_ms = evb_clock_rough_ms(), past_ms = now_ms - window->heard_ms;
    window->worked_ms += past_ms < SILENT_MS ? past_ms : SILENT_MS;
    window->heard_ms = now_ms;
}

bool evb_window_keep(struct evb_window *window, struct evb_item *item)
{
    if (window->length_ms <= 0)
        return false;
    if (item->event)
        evbus_event_unref(item->event);
    item->event = NULL;
    item->report = NULL;
    item->expires_ms = INT64_MAX;
    evb_window_hear(window);
    item->acked_ms = window->worked_ms;
    evb_list_push(&window->items, &item->node);
    atomic_fetch_add(&window->events, evb_item_events(item));
    atomic_fetch_add(&window->bytes, (int64_t)item->size);
    return true;
}

void evb_window_trim(struct evb_window *window, int64_t max_events, int64_t max_bytes)
{
    int64_t held_ms = window->length_ms;
    struct evb_item *item;
    while ((item = first(window)) && window->worked_ms - item->acked_ms > window->length_ms)
        drop(window, item);
    while ((item = first(window)) &&
           (atomic_load(&window->events) > max_events || atomic_load(&window->bytes) > max_bytes)) {
        held_ms = window->worked_ms - item->acked_ms + evb_clock_rough_ms() - window->heard_ms;
        drop(window, item);
    }
    if (window->worked_ms != window->trimmed_ms || held_ms < window->length_ms)
        atomic_store(&window->held_ms, held_ms);
    window->trimmed_ms = window->worked_ms;
}

void evb_window_take(struct evb_window *window, uint64_t mark, bool moved, struct evb_node *out)
{
    EVB_LIST_EACH(&window->items, node) {
        struct evb_item *item = evb_container(node, struct evb_item, node);
        if (item->scripted ? evb_item_last_seq(item) <= mark : !moved)
            continue;
        take_out(window, item);
        evb_list_push(out, &item->node);
    }
}
