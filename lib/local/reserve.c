/* reserve.c - see reserve.h. */
#include "local/reserve.h"
#include "base/alloc.h"
#include "base/minmax.h"
#include "config/config.h"

/* Events beyond `max_events` count with the average size. The result does not depend on which list
 * holds an event, so it falls with each event that is taken. */
static int64_t excess_bytes(struct evb_fill total)
{
    int64_t events = total.events - total.max_events;
    return evb_max(total.bytes - total.max_bytes,
                   events > 0 ? events * (total.bytes / total.events) : 0);
}

bool evb_excess_update(struct evb_excess *excess, struct evb_fill total,
                       struct evb_metrics *metrics)
{
    int64_t bytes = excess_bytes(total);
    if (bytes != excess->bytes)
        atomic_fetch_add(&metrics->reserve_used, bytes - excess->bytes);
    excess->bytes = bytes;

    bool is_full = evb_fill_is_full(&total), was_marked = atomic_load(&excess->is_marked);
    if (was_marked && !is_full) {
        atomic_store(&excess->level, 0);
        evb_excess_note_room(excess);
    }

    bool is_marked = is_full || excess->events;
    if (is_marked != was_marked) {
        atomic_store(&excess->is_marked, is_marked);
        atomic_fetch_add(&metrics->full_backlogs, is_marked ? 1 : -1);
    }
    return is_marked;
}

static void free_if_empty(struct evb_excess *excess)
{
    if (excess->events->count > 0)
        return;
    evb_fifo_fini(excess->events);
    evb_free(excess->events);
    excess->events = NULL;
}

/* Each backlog is charged for the event, so all but one get it back. */
static void count_sharer(const struct evb_excess *excess, evbus_event *event)
{
    if (atomic_fetch_add(&event->excesses, 1) != 0)
        atomic_fetch_sub(excess->used, event->size);
}

static void uncount_sharer(const struct evb_excess *excess, evbus_event *event)
{
    if (atomic_fetch_sub(&event->excesses, 1) != 1)
        atomic_fetch_add(excess->used, event->size);
}

/* Without memory for the list, the backlog takes the event. */
int evb_excess_push(struct evb_excess *excess, struct evb_fill own, struct evb_fifo_item item,
                    void (*drop)(struct evb_fifo_item *item), struct evb_metrics *metrics)
{
    if (!excess->events) {
        if (!evb_fill_is_full(&own) || !(excess->events = evb_alloc(sizeof *excess->events)))
            return -1;
        evb_fifo_init(excess->events, INT64_MAX, INT64_MAX, EVB_FULL_DROP_NEWEST, drop);
        excess->used = &metrics->reserve_used;
    }
    int dropped = evb_fifo_append(excess->events, item);
    if (!dropped)
        count_sharer(excess, item.event);
    free_if_empty(excess);
    return dropped;
}

bool evb_excess_pop(struct evb_excess *excess, struct evb_fifo_item *item)
{
    if (!excess->events)
        return false;
    evb_fifo_pop(excess->events, item, 1);
    uncount_sharer(excess, item->event);
    free_if_empty(excess);
    return true;
}

/* The last quarter of a backlog is for requests and remote events. */
static bool leaves_a_quarter(struct evb_fill own)
{
    return own.events <= own.max_events - (own.max_events + 3) / 4 &&
           own.bytes <= own.max_bytes - own.max_bytes / 4;
}

int evb_excess_refill(struct evb_excess *excess, struct evb_fill own, evb_append_fn *append,
                      void *backlog)
{
    if (!evb_fill_is_well(&own))
        return 0;

    int moved = 0, dropped = 0;
    excess->has_turn = true;
    for (struct evb_fifo_item item; excess->events;) {
        const struct evb_chunk *oldest = excess->events->oldest;
        own.events++;
        own.bytes += oldest->items[oldest->first].event->size;
        if (moved > dropped && !leaves_a_quarter(own))
            break;
        evb_excess_pop(excess, &item);
        dropped += append(backlog, item);
        moved++;
    }
    return dropped;
}

/* A reader waits for a half-empty backlog, which a refill would always take from it. */
bool evb_excess_lets_read(const struct evb_excess *excess, struct evb_fill own, bool is_starved)
{
    return evb_fill_is_well(&own) ||
           (excess->events && (excess->has_turn || (!is_starved && leaves_a_quarter(own))));
}

bool evb_excess_take_turn(struct evb_excess *excess)
{
    bool has_turn = excess->events && excess->has_turn;
    excess->has_turn = false;
    return has_turn;
}

struct selection {
    const struct evb_excess *excess;
    const struct evb_withdrawal *which;
};

static bool select_and_uncount(evbus_event *event, void *user)
{
    const struct selection *selection = user;
    bool is_selected = selection->which->selects(event, selection->which->user);
    if (is_selected)
        uncount_sharer(selection->excess, event);
    return is_selected;
}

int64_t evb_excess_withdraw(struct evb_excess *excess, const struct evb_withdrawal *which)
{
    if (!excess->events)
        return 0;
    struct selection selection = {excess, which};
    int64_t count = evb_fifo_withdraw(
        excess->events, &(struct evb_withdrawal){which->sub, select_and_uncount, &selection});
    free_if_empty(excess);
    return count;
}

void evb_excess_fini(struct evb_excess *excess, struct evb_metrics *metrics)
{
    void (*drop)(struct evb_fifo_item *item) = excess->events ? excess->events->drop : NULL;
    for (struct evb_fifo_item item; drop && evb_excess_pop(excess, &item);)
        drop(&item);
    evb_excess_update(excess, (struct evb_fill){.max_events = 1, .max_bytes = 1}, metrics);
}

void evb_excess_note_room(struct evb_excess *excess)
{
    atomic_fetch_add(&excess->rooms, 1);
    atomic_store(&excess->ignored_by, 0);
}

void evb_excess_raise_level(struct evb_excess *excess, int64_t events)
{
    if (events > atomic_load(&excess->level))
        atomic_store(&excess->level, events);
}
