/* sub_backlog.c - how a subscription's source measures, resizes and empties its backlog. */
#include "base/minmax.h"
#include "base/drop.h"
#include "local/sub.h"

int64_t evb_sub_free_slots(evbus_sub *sub, int64_t most)
{
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return sub->door->room(sub->queue, most);
    pthread_mutex_lock(&sub->lock);
    struct evb_fill fill = evb_sub_own_fill(sub);
    pthread_mutex_unlock(&sub->lock);
    return fill.max_events - fill.events < most ? fill.max_events - fill.events : most;
}

void evb_sub_resize(evbus_sub *sub, int64_t events)
{
    if (sub->deliver == EVB_DELIVER_QUEUE || events == sub->max_events)
        return;
    pthread_mutex_lock(&sub->lock);
    sub->max_events = evb_max(events, evb_sub_own_fill(sub).events);
    if (sub->lanes)
        sub->lanes->max_events = sub->max_events;
    if (sub->backlog)
        sub->backlog->fifo.max_events = sub->max_events;
    pthread_mutex_unlock(&sub->lock);
}

int64_t evb_sub_unstarted(evbus_sub *sub)
{
    pthread_mutex_lock(&sub->lock);
    const struct evb_chunk *rest = sub->backlog ? sub->backlog->rest : NULL;
    int64_t count = evb_sub_fill(sub).events + (rest ? rest->end - rest->first : 0);
    pthread_mutex_unlock(&sub->lock);
    return count;
}

void evb_sub_cut_off(evbus_sub *sub, int cause)
{
    if (sub->queue || sub->source == EVB_SOURCE_GROUP || atomic_load(&sub->state) != EVB_SUB_LIVE)
        return;
    atomic_store(&sub->cut_cause, (uint8_t)cause);
    atomic_store(&sub->loop->has_cut_off, true);
    pthread_mutex_lock(&sub->lock);
    int64_t unclaimed = sub->hold ? evb_sub_unclaimed(sub) : 0;
    pthread_mutex_unlock(&sub->lock);
    evb_drop(sub->metrics, &(struct evb_drop){cause, unclaimed, .counted = true, .sub = sub});
}

void evb_sub_cut_off_redis(evbus_sub *sub)
{
    int scope = atomic_load(&sub->scope);
    if (!(scope & EVB_FROM_REDIS) || atomic_load(&sub->state) != EVB_SUB_LIVE)
        return;

    atomic_store(&sub->loop->has_cut_off, true);
    atomic_store(&sub->scope, (scope & ~EVB_FROM_REDIS) | EVB_REDIS_CUT_OFF);
}

static int64_t backlog_withdraw(struct evb_sub_backlog *backlog, const struct evb_withdrawal *which)
{
    int64_t count = backlog->rest ? evb_chunk_withdraw(backlog->rest, which) : 0;
    if (backlog->rest && backlog->rest->first == backlog->rest->end) {
        evb_fifo_give(backlog->rest);
        backlog->rest = NULL;
    }
    return count + evb_fifo_withdraw(&backlog->fifo, which);
}

static bool select_all(evbus_event *, void *)
{
    return true;
}

int64_t evb_sub_withdraw(evbus_sub *sub, bool (*selects)(evbus_event *event, void *user),
                         void *user)
{
    const struct evb_withdrawal which = {sub, selects ? selects : select_all, user};
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return sub->door->withdraw(sub->queue, &which);
    pthread_mutex_lock(&sub->lock);
    int64_t count = 0;
    if (sub->lanes)
        count = evb_lanes_withdraw(sub->lanes, &which);
    else if (sub->backlog)
        count = backlog_withdraw(sub->backlog, &which);
    if (!sub->hold)
        count += evb_excess_withdraw(&sub->excess, &which);
    pthread_mutex_unlock(&sub->lock);
    evb_sub_held_less(sub);
    return count;
}

bool evb_sub_idle(evbus_sub *sub)
{
    pthread_mutex_lock(&sub->lock);
    bool idle = !sub->scheduled && !(sub->lanes && sub->lanes->workers && sub->lanes->helpers);
    if (sub->lanes && sub->extra->flow && evb_flow_is_blocked(sub->extra->flow))
        idle = idle && !evb_lanes_has_ready(sub->lanes);
    pthread_mutex_unlock(&sub->lock);
    return idle;
}
