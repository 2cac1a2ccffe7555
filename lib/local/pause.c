/* pause.c - see pause.h. */
#include "local/pause.h"
#include "base/clock.h"
#include "local/sub.h"

enum { TIMEOUTS_MAX = 8 }; /* doublings of EVB_FLOW_PATIENCE_MS, up to about a minute */
enum { CHAIN_MAX = 16 };   /* subscriptions that wait for each other */

/* ---- the obstacle ---- */

static struct evb_obstacle retain(const struct evb_flow *flow, struct evb_obstacle obstacle)
{
    if (obstacle.backlog)
        evb_sub_ref(obstacle.backlog);
    else if (obstacle.bus)
        flow->all->ref(obstacle.bus);
    return obstacle;
}

void evb_pause_release(const struct evb_flow *flow, struct evb_obstacle obstacle)
{
    if (obstacle.backlog)
        evb_sub_unref(obstacle.backlog);
    else if (obstacle.bus)
        flow->all->unref(obstacle.bus);
}

struct evb_obstacle evb_pause_obstacle(const struct evb_flow *flow)
{
    pthread_mutex_lock(&flow->sub->lock);
    struct evb_obstacle obstacle = retain(flow, flow->obstacle);
    pthread_mutex_unlock(&flow->sub->lock);
    return obstacle;
}

/* During a pause, an excess replaces only a smaller one, so the slowest receiver sets the pace. */
static bool outranks(struct evb_obstacle old, struct evb_obstacle new)
{
    return new.until && old.bus &&
           (!old.until || (old.excess != new.excess && old.events > new.events));
}

void evb_pause_set_obstacle(struct evb_flow *flow, struct evb_obstacle obstacle)
{
    pthread_mutex_lock(&flow->sub->lock);
    struct evb_obstacle old = flow->obstacle;
    if (atomic_load(&flow->ended))
        obstacle = (struct evb_obstacle){0};
    else if (atomic_load(&flow->paused) && outranks(old, obstacle))
        obstacle = old;
    flow->obstacle = retain(flow, obstacle);
    if (old.bus != obstacle.bus || old.backlog != obstacle.backlog)
        atomic_store(&flow->floor_ms, 0);
    pthread_mutex_unlock(&flow->sub->lock);
    evb_pause_release(flow, old);
}

/* ---- beginning ---- */

/* Whether the backlog that it waits for can drain only when the subscription itself goes on. */
static bool waits_for_itself(const struct evb_flow *flow)
{
    struct evb_obstacle obstacle = evb_pause_obstacle(flow);
    for (int i = 0; i < CHAIN_MAX && obstacle.backlog && obstacle.backlog != flow->sub; i++) {
        const struct evb_flow *other = obstacle.backlog->extra->flow;
        if (!other || !atomic_load(&other->paused))
            break;
        struct evb_obstacle next = evb_pause_obstacle(other);
        evb_pause_release(flow, obstacle);
        obstacle = next;
    }
    bool is_cycle = obstacle.backlog == flow->sub;
    evb_pause_release(flow, obstacle);
    return is_cycle;
}

/* `paused` is set first, so that one member of a cycle sees it. */
bool evb_pause_begin(struct evb_flow *flow)
{
    atomic_store(&flow->paused, true);
    if (!waits_for_itself(flow))
        return true;
    evb_pause_set_obstacle(flow, (struct evb_obstacle){0});
    return false;
}

void evb_pause_for_excess(struct evb_flow *flow, struct evb_obstacle obstacle)
{
    evb_pause_set_obstacle(flow, obstacle);
    evb_pause_begin(flow);
}

/* ---- ending ---- */

/* The first pause waits for all of the room, because the input may need it. */
static bool has_enough_room(struct evb_flow *flow, struct evb_fill level)
{
    struct evb_pause *pause = &flow->pause;
    if (pause->first == 0)
        pause->first = level.events;
    if (pause->lowest == 0 || level.events < pause->lowest) {
        pause->lowest = level.events;
        pause->lowest_ms = evb_clock_mono_ms();
    }
    pause->is_contested |= level.events > pause->lowest &&
                           pause->first - level.events <= (pause->first - pause->lowest) / 4;
    return level.events == 0 || (evb_fill_is_well(&level) && atomic_load(&flow->timeouts)) ||
           (pause->is_contested && level.events < level.max_events &&
            level.bytes + level.bytes / level.events <= level.max_bytes);
}

/* Without progress, inputs are tried at growing intervals: they may not need the obstacle. */
static bool waits_for_room(struct evb_flow *flow, struct evb_obstacle obstacle)
{
    struct evb_fill level = obstacle.bus ? flow->all->measure(obstacle) : (struct evb_fill){0};
    if (obstacle.bus)
        evb_flow_note_level(flow, level.events);
    bool has_room = has_enough_room(flow, level);
    flow->pause.needs_flush =
        !obstacle.backlog && obstacle.bus == flow->sub->keeper && evb_fill_is_well(&level);
    int timeouts = atomic_load(&flow->timeouts);
    if (!has_room && evb_clock_mono_ms() - flow->pause.lowest_ms < EVB_FLOW_PATIENCE_MS << timeouts)
        return true;
    if (!has_room && timeouts < TIMEOUTS_MAX)
        atomic_store(&flow->timeouts, timeouts + 1);
    atomic_store(&flow->is_stuck, !has_room);
    return false;
}

bool evb_pause_may_end(struct evb_flow *flow)
{
    struct evb_obstacle obstacle = evb_pause_obstacle(flow);
    if (!flow->pause.began_ms)
        flow->pause.began_ms = evb_clock_mono_ms();
    bool waits = obstacle.until ? flow->all->works_off(obstacle) : waits_for_room(flow, obstacle);
    evb_pause_release(flow, obstacle);
    if (waits)
        return false;
    flow->pause = (struct evb_pause){0};
    atomic_store(&flow->paused, false);
    return true;
}

void evb_pause_note_success(struct evb_flow *flow)
{
    atomic_store(&flow->timeouts, 0);
    atomic_store(&flow->is_stuck, false);
    atomic_store(&flow->floor_ms, 0);
}
