/* pace.c - see pace.h. */
#include "bus/pace.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "local/queue.h"

/* A receiver drains if it frees DRAIN_EVENTS, or a hundredth of its content, within DRAIN_MS. */
enum { DRAIN_EVENTS = 100, DRAIN_MS = 2000 };
enum { DIVERTED_MOST = 1000000 }; /* for one subscription; each takes 16 bytes */
enum { NAMED_MOST = 3 };          /* subscriptions in a message */

struct look { /* one pass over the receivers of an event */
    struct evbus *bus;
    struct evb_thread *thread;
    const struct evb_demand *demand;
    bool may_wait;
    bool will_retry;  /* the caller waits itself, and so lets this thread's consumers run */
    bool is_promised; /* a backlog that cannot be diverted takes the event beyond its limits */

    struct evb_omissions omitted;
    int obstacle;     /* EVBUS_OBSTACLE_*: of the receiver to wait for */
    intptr_t awaited; /* its id */
    bool needs_worker;
};

/* For a full receiver that holds `level` events and has freed `total` so far. A measurement ends
 * with enough events or after DRAIN_MS, or later if no call checks it meanwhile. A race between
 * threads only restarts it. */
static bool drains(struct evb_pace *pace, int64_t level, int64_t total)
{
    int64_t now_ms = evb_clock_mono_ms(), since_ms = atomic_load(&pace->since_ms);
    int64_t freed = total - atomic_load(&pace->total), took_ms = now_ms - since_ms;
    int64_t enough = evb_max(evb_min(level / 100, DRAIN_EVENTS), 1);
    if (since_ms && freed < enough && took_ms < DRAIN_MS)
        return !atomic_load(&pace->is_stalled);

    bool is_new = !since_ms || freed > level / 2; /* it may not have been full all the time */
    bool is_stalled = !is_new && freed * DRAIN_MS < enough * took_ms;
    atomic_store(&pace->is_stalled, is_stalled);
    atomic_store(&pace->since_ms, now_ms);
    atomic_store(&pace->total, total);
    return !is_stalled;
}

/* ---- the outbox ---- */

/* An outage begins when a connection attempt fails. A program may publish right after opening, and
 * a burst can make Redis close the subscribing connection. */
static bool is_in_outage(const struct evb_partition *part)
{
    return atomic_load(&part->is_unreachable);
}

bool evb_pace_may_overdraw(const struct evb_partition *part, size_t size)
{
    return !is_in_outage(part) && evb_account_may_overdraw(&part->bus->account, size);
}

/* Reports and members of batches also need room, which the loop frees without Redis. */
static void look_at_outbox(struct look *look)
{
    struct evbus *bus = look->bus;
    const struct evb_demand *demand = look->demand;
    const struct evb_account *account = &bus->account;
    size_t size = demand->outbox_size;
    if (account->full != EVB_FULL_KEEP || evb_backpressure_fits(bus, demand))
        return;

    bool is_full = size && !evb_account_has_room(account, size, demand->flow);
    bool can_drain =
        !is_full || (!is_in_outage(demand->part) && size <= (size_t)account->max_bytes);
    if (look->may_wait && can_drain &&
        drains(&bus->backpressure.outbox, evb_account_events(account),
               atomic_load(&account->freed))) {
        look->obstacle = EVBUS_OBSTACLE_PASSING;
        look->awaited = (intptr_t)bus;
    } else if (is_full) {
        look->omitted.outbox = look->may_wait || !evb_pace_may_overdraw(demand->part, size);
    }
}

/* ---- backlogs ---- */

/* Whether the outbox promises to bring the event to the history. */
static bool will_be_stored(const struct look *look)
{
    const struct evbus *bus = look->bus;
    const struct evb_demand *demand = look->demand;
    bool keeps = bus->account.full == EVB_FULL_KEEP || bus->account.full == EVB_FULL_REJECT;
    return keeps && !bus->backpressure.wait_ms && demand->how & EVB_FROM_KEPT &&
           !look->omitted.outbox && !demand->event->schedule &&
           atomic_load(&demand->part->redis.stream.state) != EVB_STREAM_LACKING;
}

/* The data counts twice, for its encoding and for Redis's allocator. */
static int64_t stored_bytes(const evbus_event *event)
{
    return (int64_t)event->size + event->data.length;
}

/* Whether the history can keep one more diverted event. Adopted limits do not count, because they
 * yield when Redis is full. */
static bool history_has_room(const struct look *look, const evbus_sub *sub)
{
    const int64_t *limit = look->demand->part->redis.stream.retention.own_share;
    int64_t bytes = atomic_load(&sub->pace.diverted_bytes) + stored_bytes(look->demand->event);
    return atomic_load(&sub->diverted) < evb_min(DIVERTED_MOST, limit[EVB_LIMIT_EVENTS] / 2) &&
           bytes <= limit[EVB_LIMIT_BYTES];
}

/* Not in an outage, where the subscription would get no stored event until Redis is back. */
static bool can_begin_diversion(const struct look *look, evbus_sub *sub)
{
    return sub->extra->unread && !sub->by_position && evb_sub_wants(sub, EVB_FROM_REDIS) &&
           !evb_bus_is_draining(look->bus) && evb_partition_is_ready(look->demand->part) &&
           evb_stream_is_on(&look->demand->part->redis.stream) &&
           evb_entry_wait(sub->entry, 0) == EVB_WIRE_LIVE;
}

static bool backlog_drains(evbus_sub *sub, int64_t level)
{
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return drains(&sub->queue->pace, level, evb_queue_taken(sub->queue));
    return drains(&sub->pace, level, evb_sub_handled(sub) + atomic_load(&sub->failed));
}

static bool awaits_backlog(struct look *look, evbus_sub *sub, int64_t level)
{
    bool is_own = evb_backpressure_is_consumer(look->thread, sub);
    if (!look->may_wait || (is_own && !look->will_retry) || !backlog_drains(sub, level))
        return false;
    look->obstacle = is_own ? EVBUS_OBSTACLE_OWN : EVBUS_OBSTACLE_PASSING;
    look->awaited = (intptr_t)sub;
    look->needs_worker = sub->lanes && sub->lanes->workers;
    return true;
}

/* During a diversion, the subscription is full whenever it is as far behind as it has ever been.
 * Once it drains, publishers therefore cannot outrun it until the history drops its events. `most`
 * is the number of the event's subscriptions. 0, or EVBUS_ENOMEM. */
static int look_at_backlog(struct look *look, evbus_sub *sub, size_t most)
{
    int diverted = atomic_load(&sub->diverted);
    bool is_stored = will_be_stored(look);
    bool follows = is_stored && diverted > 0; /* so it must not overtake through the backlog */
    if (!follows && !evb_backpressure_is_full(sub))
        return 0;

    bool may_divert = is_stored && history_has_room(look, sub), diverts = follows && may_divert;
    int64_t level = evb_backpressure_fill(sub).events + (follows ? diverted : 0);
    if (!diverts || level >= atomic_load(&sub->diverted_level)) {
        if (awaits_backlog(look, sub, level))
            return 0;
        diverts = diverts || (may_divert && can_begin_diversion(look, sub));
        if (diverts)
            atomic_store(&sub->diverted_level, level + 1);
    }
    if (!diverts && look->is_promised)
        return 0;

    const struct evb_partition *part = look->demand->part;
    struct evb_skips **skips = &look->omitted.skips;
    if (!*skips)
        *skips = evb_skips_new(most, part ? part->number : 0, part ? part->count : 0,
                               stored_bytes(look->demand->event));
    if (!*skips)
        return EVBUS_ENOMEM;
    evb_skips_add(*skips, sub, diverts);
    return 0;
}

/* The caller holds bus->state, which the registry outlives. 0, or EVBUS_ENOMEM. */
static int look_at_backlogs(struct look *look)
{
    const struct evb_demand *demand = look->demand;
    if (!demand->how || !evb_pace_is_strained(look->bus))
        return 0;
    const struct evb_snapshot *snapshot = evb_registry_snapshot(
        &look->bus->registry, look->thread, demand->type.ptr, demand->type.length);
    if (!snapshot)
        return evb_fail_memory();

    int rc = 0;
    for (size_t i = 0; rc == 0 && !look->obstacle && i < snapshot->count; i++)
        if (evb_backpressure_can_hold_up(snapshot->subs[i], demand->how))
            rc = look_at_backlog(look, snapshot->subs[i], snapshot->count);
    evb_hazard_release(look->thread);

    if (rc != 0 || look->obstacle) {
        evb_skips_unref(look->omitted.skips);
        look->omitted.skips = NULL;
    }
    return rc;
}

/* ---- waiting ---- */

static int look_at_receivers(struct look *look)
{
    look->omitted = (struct evb_omissions){0};
    look->obstacle = EVBUS_OBSTACLE_NONE;
    look->needs_worker = false;

    evb_hazard_hold(look->thread, &look->bus->state);
    int rc = evb_bus_check(look->bus, false);
    if (rc == 0)
        look_at_outbox(look);
    if (rc == 0 && !look->obstacle)
        rc = look_at_backlogs(look);
    evb_hazard_release(look->thread);
    return rc;
}

static int wait_while_draining(struct look *look)
{
    struct evbus *bus = look->bus;
    for (;;) {
        unsigned wakes = atomic_load(&bus->backpressure.wakes);
        int rc = look_at_receivers(look);
        if (rc != 0 || !look->obstacle)
            return rc;
        if (look->will_retry) {
            rc = evb_fail(EVBUS_EFULL, "the outbox or a backlog is full, and drains: try again");
            evb_fail_by_obstacle(look->obstacle, look->awaited);
            return rc;
        }
        look->may_wait =
            evb_backpressure_pause(bus, look->demand->event, look->needs_worker, wakes);
        if (atomic_load(&bus->backpressure.ended))
            return evb_fail(EVBUS_ECLOSED, "the bus was closed while publishing waited for room");
    }
}

int evb_pace_wait(struct evbus *bus, struct evb_thread *thread, const struct evb_demand *demand,
                  int flags, struct evb_omissions *omitted)
{
    bool may_block =
        !(flags & EVBUS_NO_WAIT) && !evb_loop_is_here(&bus->loop) && !evb_loop_any_turns_here();
    struct look look = {.bus = bus, .thread = thread, .demand = demand};
    look.will_retry = flags & EVBUS_TRY;
    look.may_wait = !bus->backpressure.never_waits && (may_block || look.will_retry);

    int rc = wait_while_draining(&look);
    *omitted = look.omitted;
    return rc;
}

int evb_pace_batch(struct evbus *bus, struct evb_thread *thread, const struct evb_demand *demand,
                   bool is_promised, struct evb_skips **skips)
{
    struct look look = {.bus = bus, .thread = thread, .demand = demand, .is_promised = is_promised};
    int rc = look_at_backlogs(&look);
    *skips = look.omitted.skips;
    return rc;
}

/* ---- the result ---- */

bool evb_pace_is_partial(const struct evb_omissions *omitted)
{
    for (size_t i = 0; omitted->skips && i < omitted->skips->count; i++)
        if (!omitted->skips->skip[i].is_diverted)
            return true;
    return omitted->outbox;
}

static void name_outbox(struct evb_buf *text, const struct evbus *bus,
                        const struct evb_demand *demand)
{
    const char *why = demand->outbox_size > (size_t)bus->account.max_bytes
                          ? "the event is larger than the outbox"
                      : is_in_outage(demand->part) ? "it is unreachable, and the outbox is full"
                      : evb_loop_lag_ms(&bus->loop) >= DRAIN_MS / 2
                          ? "a handler blocks the bus's loop, and the outbox is full"
                          : "the outbox is full";
    evb_buf_printf(text, "Redis (%s: outbox.events=%lld, outbox.bytes=%lld)", why,
                   (long long)bus->account.max_events, (long long)bus->account.max_bytes);
}

int evb_pace_fail_partial(const struct evbus *bus, const struct evb_demand *demand,
                          const struct evb_omissions *omitted)
{
    char names[400] = "";
    struct evb_buf text = {.data = names, .room = sizeof names, .fixed = true};
    if (omitted->outbox)
        name_outbox(&text, bus, demand);

    int missed = 0;
    for (size_t i = 0; omitted->skips && i < omitted->skips->count; i++) {
        const struct evb_skip *skip = &omitted->skips->skip[i];
        if (skip->is_diverted || ++missed > NAMED_MOST)
            continue;
        const char *lead = omitted->outbox ? " and the subscription to " : "the subscription to ";
        evb_buf_printf(&text, "%s%.60s", missed == 1 ? lead : ", ", skip->sub->entry->pattern);
    }
    if (missed > NAMED_MOST)
        evb_buf_printf(&text, " and %d more", missed - NAMED_MOST);
    if (missed)
        evb_buf_text(&text, " (a full backlog: size=, bytes=)");
    return evb_fail(EVBUS_EPARTIAL, "the event was missed by %s; all other receivers get it",
                    names);
}
