/* shortage.c - judges the runs that were short of room, and pauses their subscription. */
#include "local/shortage.h"
#include "base/clock.h"
#include "base/map.h"

/* lib/DESIGN.md gives the reasons. */
enum { PATIENCE_MS = 250, TIMEOUTS_MOST = 8 };
enum { ALONE_FROM = 3, OVERSIZED = 7 }; /* `shortages`; the latter is also its mask */
enum { YIELD_EVERY = 16 };
enum { CREDIT_LEAST = 2, CREDIT_MOST = 1000 };
enum { SPARE_WIDTH = 8 * EVB_FLOW_CALL }; /* above the peak, before the limit is lifted */
enum { OWN_PART = 8 };    /* one event can enter a queue for several subscriptions */
enum { CHAIN_MOST = 16 }; /* subscriptions that wait for each other */

static struct evb_flow *flow_of(const struct evb_input *input)
{
    return input->sub->extra->flow;
}

/* ---- the obstacle ---- */

static const void *identify(struct evb_obstacle obstacle)
{
    return obstacle.backlog ? (const void *)obstacle.backlog : obstacle.bus;
}

static struct evb_obstacle hold(const struct evb_flow *flow, struct evb_obstacle obstacle)
{
    if (obstacle.backlog)
        evb_sub_ref(obstacle.backlog);
    else if (obstacle.bus)
        flow->all->ref(obstacle.bus);
    return obstacle;
}

static void release(const struct evb_flow *flow, struct evb_obstacle obstacle)
{
    if (obstacle.backlog)
        evb_sub_unref(obstacle.backlog);
    else if (obstacle.bus)
        flow->all->unref(obstacle.bus);
}

/* Returns a reference. */
static struct evb_obstacle get_obstacle(struct evb_flow *flow)
{
    if (!atomic_load(&flow->has_obstacle))
        return (struct evb_obstacle){0};
    pthread_mutex_lock(&flow->sub->lock);
    struct evb_obstacle obstacle = hold(flow, flow->obstacle);
    pthread_mutex_unlock(&flow->sub->lock);
    return obstacle;
}

static void set_obstacle(struct evb_flow *flow, struct evb_obstacle obstacle)
{
    pthread_mutex_lock(&flow->sub->lock);
    struct evb_obstacle old = flow->obstacle;
    flow->obstacle = atomic_load(&flow->ended) ? (struct evb_obstacle){0} : hold(flow, obstacle);
    atomic_store(&flow->has_obstacle, flow->obstacle.bus != NULL);
    if (identify(old) != identify(flow->obstacle))
        atomic_store(&flow->floor_ms, 0);
    pthread_mutex_unlock(&flow->sub->lock);
    release(flow, old);
}

/* Whether the backlog that it waits for can drain only when the subscription itself goes on. */
static bool waits_for_itself(struct evb_flow *flow)
{
    struct evb_obstacle obstacle = get_obstacle(flow);
    for (int i = 0; i < CHAIN_MOST && obstacle.backlog && obstacle.backlog != flow->sub; i++) {
        struct evb_flow *other = obstacle.backlog->extra->flow;
        if (!other || !atomic_load(&other->paused))
            break;
        struct evb_obstacle next = get_obstacle(other);
        release(flow, obstacle);
        obstacle = next;
    }
    bool is_cycle = obstacle.backlog == flow->sub;
    release(flow, obstacle);
    return is_cycle;
}

/* ---- optional output ---- */

static bool has_type(const struct evb_optional *row, uint32_t type)
{
    bool has = row->type_count > EVB_COUNT(row->types);
    for (size_t i = 0; !has && i < row->type_count; i++)
        has = row->types[i] == type;
    return has;
}

/* The obstacle's row, or else the least proven one. Lock held. */
static struct evb_optional *optional_of(struct evb_flow *flow, const void *obstacle)
{
    struct evb_optional *weakest = flow->optional;
    for (struct evb_optional *row = weakest; row < flow->optional + EVB_FLOW_OPTIONAL; row++) {
        if (row->obstacle == obstacle)
            return row;
        weakest = row->credit < weakest->credit ? row : weakest;
    }
    return weakest;
}

static bool is_optional(struct evb_flow *flow, const void *obstacle, uint32_t type)
{
    pthread_mutex_lock(&flow->sub->lock);
    const struct evb_optional *row = optional_of(flow, obstacle);
    bool is = row->obstacle == obstacle && row->credit >= CREDIT_LEAST && has_type(row, type);
    pthread_mutex_unlock(&flow->sub->lock);
    return is;
}

/* Also adds `type` to the row, unless it is NULL. True: the row's types are optional now. */
static bool add_credit(struct evb_flow *flow, const void *obstacle, const uint32_t *type,
                       int credit)
{
    pthread_mutex_lock(&flow->sub->lock);
    struct evb_optional *row = optional_of(flow, obstacle);
    if (row->obstacle != obstacle)
        *row = (struct evb_optional){.obstacle = obstacle};
    if (type && !has_type(row, *type) && row->type_count++ < EVB_COUNT(row->types))
        row->types[row->type_count - 1] = *type;
    if (row->credit + credit >= 0 && row->credit + credit <= CREDIT_MOST)
        row->credit += credit;
    bool is = row->credit >= CREDIT_LEAST;
    pthread_mutex_unlock(&flow->sub->lock);
    return is;
}

/* ---- the inputs that are to come back ---- */

/* An entry has an input's name, and its number of shortages in the lowest bits. */
static _Atomic uint32_t *entry_of(const struct evb_input *input)
{
    return &flow_of(input)->returning[input->run.name / (OVERSIZED + 1) % EVB_FLOW_RETURNING];
}

static uint32_t name_of(const evbus_event *event)
{
    struct evb_text text = event->id.length ? event->id : event->data;
    uint64_t hash = text.length ? evb_hash(text.ptr, text.length) : 0;
    return (uint32_t)hash & ~(uint32_t)OVERSIZED;
}

void evb_shortage_arrive(struct evb_input *input, const evbus_event *event)
{
    struct evb_flow *flow = flow_of(input);
    input->run.inputs = 1;
    input->run.name = name_of(event);
    uint32_t shortages = atomic_load(entry_of(input)) ^ input->run.name;
    input->run.shortages = shortages <= OVERSIZED ? (int)shortages : 0;
    if (input->run.shortages != ALONE_FROM)
        return;
    atomic_store(&input->run.wants_solo, true);
    atomic_fetch_add(&flow->solo_inputs, 1);
    if (!atomic_exchange(&flow->solo, true))
        atomic_store(&flow->paused, true);
}

static void begin(struct evb_input *input, bool alone)
{
    struct evb_flow *flow = flow_of(input);
    if (input->run.shortages)
        atomic_store(entry_of(input), 0);
    if (alone) {
        struct evb_obstacle known = get_obstacle(flow), own = {.bus = input->sub->keeper};
        struct evb_obstacle obstacle = known.bus ? known : own;
        if (flow->all->measure(obstacle).events == 0)
            input->run.found_empty = identify(obstacle);
        release(flow, known);
    }
    atomic_store_explicit(&input->run.began_us, evb_clock_mono_us(), memory_order_release);
}

static void note_peak(struct evb_flow *flow, int inputs)
{
    if (inputs > atomic_load(&flow->peak))
        atomic_store(&flow->peak, inputs);
}

void evb_shortage_begin_pull(struct evb_input *input, int inputs)
{
    input->run.inputs = inputs;
    input->run.overlaps = atomic_load(&flow_of(input)->overlaps);
    note_peak(flow_of(input), inputs);
    begin(input, true);
}

int evb_shortage_pull_most(const struct evb_input *input)
{
    const struct evb_flow *flow = flow_of(input);
    return atomic_load(&flow->solo) ? 1 : atomic_load(&flow->width) / EVB_FLOW_CALL;
}

void evb_shortage_begin_call(struct evb_input *input)
{
    struct evb_flow *flow = flow_of(input);
    input->run.overlaps = atomic_load(&flow->overlaps);
    int others = atomic_fetch_add(&flow->calls, 1);
    if (others > 0)
        atomic_fetch_add(&flow->overlaps, 1);
    note_peak(flow, others + 1);
    begin(input, others == 0);
}

void evb_shortage_end_call(struct evb_input *input)
{
    atomic_fetch_sub(&flow_of(input)->calls, 1);
}

/* `solo` outlasts an input that leaves unstarted: its source may offer it again at once. */
void evb_shortage_close(struct evb_input *input)
{
    struct evb_flow *flow = flow_of(input);
    if (!atomic_load(&flow->solo))
        return;
    evb_shortage_leave(input);
    if (atomic_load(&flow->solo_inputs) == 0)
        atomic_store(&flow->solo, false);
    else if (atomic_load(&flow->has_obstacle))
        atomic_store(&flow->paused, true);
}

void evb_shortage_leave(struct evb_input *input)
{
    if (input->run.shortages && atomic_exchange(&input->run.wants_solo, false))
        atomic_fetch_sub(&flow_of(input)->solo_inputs, 1);
}

/* ---- shortages ---- */

void evb_shortage_note_outage(struct evb_input *input, int64_t interrupted_us)
{
    if (interrupted_us >= atomic_load(&input->run.began_us))
        atomic_store(&input->run.began_us, 0);
}

bool evb_shortage_is_too_much(const struct evb_input *input, int64_t share)
{
    return atomic_load(&input->run.peak) + share > EVB_WHOLE_OUTBOX &&
           atomic_load(&input->run.began_us);
}

/* Whether the run has filled the obstacle by itself. Events of batches are not counted. */
static bool has_filled(const struct evb_input *input, struct evb_obstacle obstacle)
{
    const struct evb_run *run = &input->run;
    struct evb_flow *flow = flow_of(input);
    int64_t published = atomic_load(&run->published);
    return atomic_load(&run->began_us) && run->found_empty == identify(obstacle) &&
           run->overlaps == atomic_load(&flow->overlaps) &&
           (!published || published * OWN_PART >= flow->all->measure(obstacle).events);
}

/* A pull of several inputs can be repeated with fewer. */
static bool is_lasting(const struct evb_input *input, const struct evb_refusal *refusal)
{
    if (input->run.shortages == OVERSIZED || input->run.inputs > 1)
        return input->run.inputs == 1;
    return refusal->share ? evb_shortage_is_too_much(input, refusal->share)
                          : has_filled(input, refusal->obstacle);
}

static uint32_t hash_of(const evbus_event *event)
{
    uint64_t data = event->data.length ? evb_hash(event->data.ptr, event->data.length) : 0;
    return (uint32_t)(evb_hash(event->type.ptr, event->type.length) ^ data);
}

/* Follow-ups have room of their own, which flow.c waits for, so they leave no obstacle. */
void evb_shortage_refuse(struct evb_input *input, const struct evb_refusal *refusal)
{
    struct evb_run *run = &input->run;
    struct evb_obstacle obstacle = refusal->share ? (struct evb_obstacle){0} : refusal->obstacle;
    uint32_t type = evb_event_type_hash(refusal->event);
    if (obstacle.bus && is_optional(flow_of(input), identify(obstacle), type)) {
        atomic_store(&run->ignored, identify(obstacle));
        return;
    }
    evb_shortage_note_outage(input, refusal->interrupted_us);
    set_obstacle(flow_of(input), obstacle);
    bool lasts = is_lasting(input, refusal);
    atomic_store(&run->type, type);
    atomic_store(&run->refused_by, identify(obstacle));
    atomic_store(&run->event, hash_of(refusal->event));
    atomic_fetch_add(&run->refusals, 1);
    atomic_store(&run->loss, obstacle.backlog
                                 ? (lasts ? EVB_FLOW_BACKLOG_TOO_SMALL : EVB_FLOW_BACKLOG_FULL)
                                 : (lasts ? EVB_FLOW_OUTBOX_TOO_SMALL : EVB_FLOW_OUTBOX_FULL));
}

/* Without EVBUS_NO_WAIT, an equal event may be the next of a series, so a failure stays excused. */
void evb_shortage_note_publish(struct evb_input *input, const evbus_event *event, int flags)
{
    struct evb_run *run = &input->run;
    atomic_fetch_add_explicit(&run->published, 1, memory_order_relaxed);
    if (atomic_load(&run->refusals) == 0)
        return;
    uint32_t hash = hash_of(event);
    if (atomic_compare_exchange_strong(&run->event, &hash, 0) &&
        atomic_fetch_sub(&run->refusals, 1) == 1 && flags & EVBUS_NO_WAIT)
        atomic_store(&run->loss, EVB_FLOW_NO_LOSS);
}

/* A run that began without room says nothing about its input. Of two inputs that share an entry,
 * the one with more shortages keeps it, or neither would ever run alone. It yields now and then,
 * because it may never come back. */
void evb_shortage_remember(const struct evb_input *input)
{
    struct evb_flow *flow = flow_of(input);
    bool counts = input->run.shortages < ALONE_FROM && !atomic_load(&flow->is_stuck);
    uint32_t own = (uint32_t)(input->run.shortages + counts);
    uint32_t other = atomic_load(entry_of(input)) & OVERSIZED;
    if (other == 0 || other == OVERSIZED || other < own ||
        atomic_fetch_add(&flow->collisions, 1) % YIELD_EVERY == YIELD_EVERY - 1)
        atomic_store(entry_of(input), input->run.name | own);
}

/* ---- results ---- */

/* `parts` is in EVB_FLOW_CALL. The limit starts at the most calls that ran, and ends above that. */
static void adjust_width(struct evb_flow *flow, int parts)
{
    int peak = atomic_load(&flow->peak) * EVB_FLOW_CALL, width = atomic_load(&flow->width), next;
    do {
        if (parts > 0 && !width)
            return;
        next = (parts < 0 && (!width || width > peak) ? peak : width) + parts;
        next = next < EVB_FLOW_CALL ? EVB_FLOW_CALL : next > peak + SPARE_WIDTH ? 0 : next;
    } while (!atomic_compare_exchange_weak(&flow->width, &width, next));
}

/* False: waiting cannot help. `paused` is set first, so that one member of a cycle sees it. */
static bool wait_for_room(const struct evb_input *input)
{
    struct evb_flow *flow = flow_of(input);
    if (atomic_load(&input->run.refused_by)) {
        atomic_store(&flow->paused, true);
        if (waits_for_itself(flow)) {
            set_obstacle(flow, (struct evb_obstacle){0});
            return false;
        }
    }
    adjust_width(flow, -EVB_FLOW_CALL);
    return true;
}

bool evb_shortage_excuses(struct evb_input *input, const struct evb_result *result)
{
    if (result->answer != EVB_ANSWER_FAILED || !input || atomic_load(&input->closed))
        return false;
    struct evb_input *batch = atomic_load(&input->batch);
    if (atomic_exchange(&input->run.failures, 1)) /* an inner stage has asked already */
        return atomic_load(&input->run.excused);
    if (batch)
        atomic_fetch_add(&batch->run.failures, 1);
    const struct evb_input *refused = batch && !atomic_load(&input->run.loss) ? batch : input;
    enum evb_flow_loss loss = (enum evb_flow_loss)atomic_load(&refused->run.loss);
    const void *ignored = atomic_load(&refused->run.ignored);
    if (loss == EVB_FLOW_NO_LOSS && ignored && !batch)
        add_credit(flow_of(input), ignored, NULL, -1);
    if (loss == EVB_FLOW_NO_LOSS || result->permanent)
        return false;
    bool passes = loss == EVB_FLOW_OUTBOX_FULL || loss == EVB_FLOW_BACKLOG_FULL;
    if (!passes) /* its other attempts need no run of their own */
        atomic_store(entry_of(input), input->run.name | OVERSIZED);
    if (passes && !(passes = wait_for_room(refused)))
        loss = EVB_FLOW_BACKLOG_TOO_SMALL;
    if (passes)
        evb_shortage_remember(input);
    else
        atomic_store(&flow_of(input)->floor_ms, 0);
    atomic_store(&input->run.excused, passes);
    flow_of(input)->all->report(input->sub, loss);
    return passes;
}

void evb_shortage_finish(const struct evb_input *input)
{
    const struct evb_run *run = &input->run;
    struct evb_flow *flow = flow_of(input);
    const void *obstacle = atomic_load(&run->refused_by), *ignored = atomic_load(&run->ignored);
    if (!ignored && !obstacle && !atomic_load(&flow->width) && !atomic_load(&flow->floor_ms))
        return;
    int failures = atomic_load(&run->failures);
    if (failures >= run->inputs)
        return;
    if (ignored)
        add_credit(flow, ignored, NULL, 1);
    if (obstacle && failures < atomic_load(&run->refusals) &&
        add_credit(flow, obstacle, &(uint32_t){atomic_load(&run->type)}, 1))
        set_obstacle(flow, (struct evb_obstacle){0}); /* which ends a pause */
    atomic_store(&flow->timeouts, 0);
    atomic_store(&flow->is_stuck, false);
    atomic_store(&flow->floor_ms, 0);
    adjust_width(flow, 1);
}

/* ---- the pause ---- */

static bool has_enough_room(struct evb_flow *flow, struct evb_level level)
{
    struct evb_pause *pause = &flow->pause;
    int64_t now_ms = evb_clock_mono_ms();
    if (pause->first == 0)
        *pause = (struct evb_pause){level.events, level.events, now_ms, now_ms, false};
    if (level.events < pause->lowest) {
        pause->lowest = level.events;
        pause->lowest_ms = now_ms;
    }
    if (level.events > pause->lowest &&
        pause->first - level.events <= (pause->first - pause->lowest) / 4)
        pause->is_contested = true;
    return level.events == 0 || (level.is_low && !atomic_load(&flow->solo)) ||
           (pause->is_contested && !level.is_full);
}

bool evb_shortage_may_resume(struct evb_flow *flow)
{
    struct evb_obstacle obstacle = get_obstacle(flow);
    struct evb_level level = obstacle.bus ? flow->all->measure(obstacle) : (struct evb_level){0};
    release(flow, obstacle);
    if (obstacle.bus)
        evb_flow_note_level(flow, level.events);
    bool has_room = has_enough_room(flow, level);
    int timeouts = atomic_load(&flow->timeouts);
    if (!has_room && evb_clock_mono_ms() - flow->pause.lowest_ms < PATIENCE_MS << timeouts)
        return false;
    if (!has_room && timeouts < TIMEOUTS_MOST)
        atomic_store(&flow->timeouts, timeouts + 1);
    flow->pause = (struct evb_pause){0};
    atomic_store(&flow->is_stuck, !has_room);
    atomic_store(&flow->paused, false);
    return true;
}

void evb_shortage_clear(struct evb_flow *flow)
{
    evb_shortage_forget(flow);
    for (int i = 0; i < EVB_FLOW_RETURNING; i++)
        atomic_store(&flow->returning[i], 0);
    pthread_mutex_lock(&flow->sub->lock);
    for (int i = 0; i < EVB_FLOW_OPTIONAL; i++)
        flow->optional[i] = (struct evb_optional){0};
    pthread_mutex_unlock(&flow->sub->lock);
    atomic_store(&flow->width, 0);
    atomic_store(&flow->timeouts, 0);
    atomic_store(&flow->solo, false);
    evb_shortage_may_resume(flow); /* succeeds without an obstacle */
    evb_flow_resume(flow);
}

void evb_shortage_forget(struct evb_flow *flow)
{
    set_obstacle(flow, (struct evb_obstacle){0});
}
