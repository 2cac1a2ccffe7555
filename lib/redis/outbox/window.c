/* window.c - the clock and the size of the failover window. Loop only. */
#include "redis/outbox/window.h"
#include "base/clock.h"

enum {
    SILENT_MS = 500, /* a longer silence advances the clock by only this much */
    /* An older restored event is checked once and gets no new window, or a series of short-lived
     * processes would keep it for ever. More than the longest failover.window. */
    RECENT_MS = 90000
};

void evb_window_hear(struct evb_window *window)
{
    int64_t now_ms = evb_clock_rough_ms(), past_ms = now_ms - window->heard_ms;
    window->worked_ms += past_ms < SILENT_MS ? past_ms : SILENT_MS;
    window->heard_ms = now_ms;
}

void evb_window_add(struct evb_window *window, struct evb_item *item)
{
    if (item->event)
        evbus_event_unref(item->event);
    item->event = NULL;
    item->report = NULL;
    item->expires_ms = INT64_MAX;
    if (item->state != EVB_ITEM_UNCHECKED) {
        evb_window_hear(window);
        item->state = EVB_ITEM_ACKED;
        item->accepted_ms = window->heard_ms;
        item->acked_ms = window->worked_ms + SILENT_MS; /* a silence must not shorten it */
    } else {
        bool recent = evb_clock_rough_ms() - item->accepted_ms <= RECENT_MS;
        item->acked_ms = window->worked_ms - (recent ? -SILENT_MS : window->length_ms);
    }
    atomic_fetch_add(&window->events, evb_item_events(item));
    atomic_fetch_add(&window->bytes, (int64_t)item->size);
}

void evb_window_remove(struct evb_window *window, const struct evb_item *item)
{
    atomic_fetch_sub(&window->events, evb_item_events(item));
    atomic_fetch_sub(&window->bytes, (int64_t)item->size);
}
