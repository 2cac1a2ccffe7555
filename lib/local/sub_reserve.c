/* sub_reserve.c - the fill of a subscription's backlog, and its excess (reserve.h). Any thread. */
#include "base/minmax.h"
#include "local/sub.h"

struct evb_fill evb_sub_own_fill(const evbus_sub *sub)
{
    const struct evb_sub_backlog *backlog = sub->backlog;
    const struct evb_lanes *lanes = sub->lanes;
    struct evb_fill fill = {0, 0, sub->max_events, sub->max_bytes};
    if (backlog) {
        fill.events = backlog->fifo.count;
        fill.bytes = backlog->fifo.bytes;
    }
    if (lanes)
        fill = (struct evb_fill){lanes->count, lanes->bytes, lanes->max_events, lanes->max_bytes};
    fill.events += sub->extra->held_events;
    fill.bytes += sub->extra->held_bytes;
    return fill;
}

struct evb_fill evb_sub_fill(const evbus_sub *sub)
{
    return evb_excess_add(&sub->excess, evb_sub_own_fill(sub));
}

struct evb_fill evb_sub_local_fill(const evbus_sub *sub)
{
    struct evb_fill fill = evb_sub_own_fill(sub);
    fill.max_events = evb_max(fill.max_events, sub->local.events);
    fill.max_bytes = evb_max(fill.max_bytes, sub->local.bytes);
    return fill;
}

bool evb_sub_mark_full(evbus_sub *sub)
{
    struct evb_fill total = evb_excess_add(&sub->excess, evb_sub_local_fill(sub));
    bool is_marked = evb_excess_update(&sub->excess, total, sub->metrics);
    sub->starved = sub->starved || (is_marked && !sub->excess.events);
    return is_marked;
}

static void drop_item(struct evb_fifo_item *item)
{
    evbus_event_unref(item->event);
}

int evb_sub_reserve(evbus_sub *sub, evbus_event *event, unsigned how)
{
    int dropped = -1;
    pthread_mutex_lock(&sub->lock);
    if (atomic_load(&sub->state) == EVB_SUB_LIVE)
        dropped = evb_excess_push(&sub->excess, evb_sub_local_fill(sub),
                                  (struct evb_fifo_item){.event = event}, drop_item, sub->metrics);

    if (dropped == 0) {
        int64_t events = evb_sub_fill(sub).events;
        int64_t *peak = sub->lanes ? &sub->lanes->peak : &sub->backlog->fifo.peak;
        *peak = evb_max(*peak, events);
        evb_sub_mark_full(sub);
        if (how & EVB_UNPACED)
            evb_excess_raise_level(&sub->excess, events);
    }
    pthread_mutex_unlock(&sub->lock);
    return dropped;
}
