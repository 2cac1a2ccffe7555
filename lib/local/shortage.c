/* shortage.c - judges the runs that were short of room, and pauses their subscription. */
#include "local/shortage.h"
#include "base/clock.h"
#include "base/map.h"

/* A pause lasts until the obstacle is empty. Other publishers may never let that happen, so half
 * empty is enough after PATIENCE_MS, which doubles with each shortage of the same input. After
 * SHORTAGES_MOST of them, a run counts as if it had found the obstacle empty. */
enum { PATIENCE_MS = 1000, SHORTAGES_MOST = 7, ALONE_FROM = 2 };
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

static void start_pause(struct evb_flow *flow, int shortages)
{
    int64_t patience_ms = (int64_t)PATIENCE_MS << (shortages > 0 ? shortages - 1 : 0);
    atomic_store(&flow->patient_until_ms, evb_clock_mono_ms() + patience_ms);
    atomic_store(&flow->paused, true);
}

/* ---- the inputs that are to come back ---- */

/* An entry has an input's name, and its number of shortages in the lowest bits. */
static _Atomic uint32_t *entry_of(const struct evb_input *input)
{
    return &flow_of(input)->returning[input->name / (SHORTAGES_MOST + 1) % EVB_FLOW_RETURNING];
}

static uint32_t name_of(const evbus_event *event)
{
    struct evb_text text = event->id.length ? event->id : event->data;
    uint64_t hash = text.length ? evb_hash(text.ptr, text.length) : 0;
    return (uint32_t)hash & ~(uint32_t)SHORTAGES_MOST;
}

void evb_shortage_arrive(struct evb_input *input, const evbus_event *event)
{
    struct evb_flow *flow = flow_of(input);
    input->name = name_of(event);
    uint32_t shortages = atomic_load(entry_of(input)) ^ input->name;
    input->shortages = shortages <= SHORTAGES_MOST ? (int)shortages : 0;
    if (input->shortages < ALONE_FROM)
        return;
    atomic_store(&input->wants_solo, true);
    atomic_fetch_add(&flow->solo_inputs, 1);
    if (!atomic_exchange(&flow->solo, true))
        start_pause(flow, input->shortages);
}

static void begin(struct evb_input *input, bool alone)
{
    struct evb_flow *flow = flow_of(input);
    if (input->shortages)
        atomic_store(entry_of(input), 0);
    if (!alone)
        return;
    struct evb_obstacle known = get_obstacle(flow), own = {.bus = input->sub->keeper};
    struct evb_obstacle obstacle = known.bus ? known : own;
    input->found_empty = flow->all->measure(obstacle).events == 0 ? identify(obstacle) : NULL;
    release(flow, known);
    input->had_outbox = evb_flow_has_whole_outbox(flow);
    atomic_store_explicit(&input->alone_since_us, evb_clock_mono_us(), memory_order_release);
}

void evb_shortage_begin_pull(struct evb_input *input)
{
    input->overlaps = atomic_load(&flow_of(input)->overlaps);
    begin(input, true);
}

void evb_shortage_begin_call(struct evb_input *input)
{
    struct evb_flow *flow = flow_of(input);
    input->overlaps = atomic_load(&flow->overlaps);
    bool alone = atomic_fetch_add(&flow->calls, 1) == 0;
    if (!alone)
        atomic_fetch_add(&flow->overlaps, 1);
    begin(input, alone);
}

void evb_shortage_end_call(struct evb_input *input)
{
    atomic_fetch_sub(&flow_of(input)->calls, 1);
}

static void check_overlaps(struct evb_input *input)
{
    if (atomic_load(&input->alone_since_us) &&
        atomic_load(&flow_of(input)->overlaps) != input->overlaps)
        atomic_store(&input->alone_since_us, 0);
}

/* `solo` outlasts an input that leaves unstarted: its source may offer it again at once. */
void evb_shortage_close(struct evb_input *input)
{
    struct evb_flow *flow = flow_of(input);
    check_overlaps(input);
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
    if (input->shortages && atomic_exchange(&input->wants_solo, false))
        atomic_fetch_sub(&flow_of(input)->solo_inputs, 1);
}

/* ---- shortages ---- */

void evb_shortage_note_outage(struct evb_input *input, int64_t interrupted_us)
{
    if (interrupted_us >= atomic_load(&input->alone_since_us))
        atomic_store(&input->alone_since_us, 0);
}

static bool is_lasting(const struct evb_input *input, const struct evb_refusal *refusal)
{
    if (refusal->share)
        return evb_shortage_is_too_much(input, atomic_load(&input->output) + refusal->share);
    return atomic_load(&input->alone_since_us) &&
           (input->found_empty == identify(refusal->obstacle) ||
            input->shortages == SHORTAGES_MOST);
}

/* Follow-ups have room of their own, which flow.c waits for, so they leave no obstacle. */
void evb_shortage_refuse(struct evb_input *input, const struct evb_refusal *refusal)
{
    check_overlaps(input);
    evb_shortage_note_outage(input, refusal->interrupted_us);
    set_obstacle(flow_of(input), refusal->share ? (struct evb_obstacle){0} : refusal->obstacle);
    bool lasts = is_lasting(input, refusal);
    enum evb_flow_loss loss = refusal->obstacle.backlog
                                  ? (lasts ? EVB_FLOW_BACKLOG_TOO_SMALL : EVB_FLOW_BACKLOG_FULL)
                                  : (lasts ? EVB_FLOW_OUTBOX_TOO_SMALL : EVB_FLOW_OUTBOX_FULL);
    atomic_store(&input->refused_share, refusal->share);
    if (atomic_exchange(&input->refusal, loss) == EVB_FLOW_NO_LOSS || !refusal->retry)
        atomic_store(&input->retry, refusal->retry);
}

void evb_shortage_retry(struct evb_input *input, uint32_t retry)
{
    if (atomic_load(&input->retry) == retry)
        atomic_store(&input->refusal, EVB_FLOW_NO_LOSS);
}

bool evb_shortage_is_too_much(const struct evb_input *input, int64_t output)
{
    return output > EVB_WHOLE_OUTBOX && atomic_load(&input->alone_since_us) && input->had_outbox;
}

void evb_shortage_remember(const struct evb_input *input)
{
    int shortages = input->shortages + (input->shortages < SHORTAGES_MOST);
    atomic_store(entry_of(input), input->name | (uint32_t)shortages);
}

/* False: waiting cannot help. `paused` is set first, so that one member of a cycle sees it. */
static bool wait_for_room(const struct evb_input *input, const struct evb_input *run)
{
    struct evb_flow *flow = flow_of(input);
    int64_t share = atomic_load(&run->refused_share);
    if (!share) {
        start_pause(flow, input->shortages);
        if (waits_for_itself(flow)) {
            set_obstacle(flow, (struct evb_obstacle){0});
            return false;
        }
    }
    evb_flow_note_call(flow, share ? atomic_load(&run->output) + share : EVB_WHOLE_OUTBOX, true);
    return true;
}

bool evb_shortage_excuses(struct evb_input *input, const struct evb_result *result)
{
    if (result->answer != EVB_ANSWER_FAILED || result->permanent || !input ||
        atomic_load(&input->closed))
        return false;
    const struct evb_input *batch = atomic_load(&input->batch);
    const struct evb_input *run = batch && !atomic_load(&input->refusal) ? batch : input;
    enum evb_flow_loss loss = (enum evb_flow_loss)atomic_load(&run->refusal);
    if (loss == EVB_FLOW_NO_LOSS)
        return false;
    bool passes = (loss == EVB_FLOW_OUTBOX_FULL || loss == EVB_FLOW_BACKLOG_FULL);
    if (passes && !(passes = wait_for_room(input, run)))
        loss = EVB_FLOW_BACKLOG_TOO_SMALL;
    if (passes)
        evb_shortage_remember(input);
    atomic_store(&input->excused, passes);
    flow_of(input)->all->report(input->sub, loss);
    return passes;
}

/* ---- the pause ---- */

bool evb_shortage_may_resume(struct evb_flow *flow)
{
    struct evb_obstacle obstacle = get_obstacle(flow);
    struct evb_level level = obstacle.bus ? flow->all->measure(obstacle) : (struct evb_level){0};
    release(flow, obstacle);
    if (level.events == 0 ||
        (level.has_room && evb_clock_mono_ms() >= atomic_load(&flow->patient_until_ms))) {
        flow->lowest = 0;
        atomic_store(&flow->paused, false);
        return true;
    }
    if (flow->lowest == 0)
        flow->paused_ms = evb_clock_mono_ms();
    if (flow->lowest == 0 || level.events < flow->lowest || level.has_room) {
        flow->lowest = level.events;
        atomic_store(&flow->progress_ms, evb_clock_rough_ms());
    }
    return false;
}

void evb_shortage_forget(struct evb_flow *flow)
{
    set_obstacle(flow, (struct evb_obstacle){0});
}
