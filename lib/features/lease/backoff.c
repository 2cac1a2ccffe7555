/*
 * backoff.c - the timers of durable subscriptions and leaders that retry (local/retrier.h), and
 * what closing does with an event that waits for a retry. Loop only, except attaching.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "event/seen.h"
#include "features/replay/replay_state.h"
#include "local/retrier.h"

/* A successor repeats the events that were handled beyond the checkpoint. */
enum { LEAD_MAX = 10000 };
/* With endless retries, the delay must leave most of history.ttl for the outage itself. */
enum { FOREVER_DELAY_MS = 30000, FOREVER_ATTEMPTS_PER_TTL = 10 };

struct backoff {
    struct evb_retrier retrier;
    struct evb_job job;   /* begins it */
    struct evb_node node; /* in the bus's list, which holds a reference to the subscription */
    struct evb_timer timer;
};

static struct backoff *backoff_of(const evbus_sub *sub) /* NULL: it does not retry in place */
{
    return sub->extra->retrier ? evb_container(sub->extra->retrier, struct backoff, retrier) : NULL;
}

static struct evb_node *backoffs_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_durable_backoff];
}

static void let_go(struct backoff *backoff)
{
    evb_retrier_interrupt(&backoff->retrier);
    evb_timer_stop(&backoff->timer);
    evb_list_remove(&backoff->node);
    evb_sub_unref(backoff->retrier.sub);
}

static bool leave_to_successor(evbus_sub *sub, evbus_event *event)
{
    return sub->source == EVB_SOURCE_HISTORY &&
           evb_progress_leave(&evb_replay_of(sub)->progress, evb_seen_key(event));
}

static void look_at(void *user)
{
    struct backoff *backoff = user;
    const evbus_sub *sub = backoff->retrier.sub;
    int64_t now_ms = evb_clock_mono_ms(), due_ms;
    if (atomic_load(&sub->state) != EVB_SUB_LIVE)
        let_go(backoff);
    else if (!evb_bus_is_open(sub->keeper))
        evb_retrier_close(&backoff->retrier, leave_to_successor);
    else if ((due_ms = evb_retrier_resume(&backoff->retrier, now_ms)) < INT64_MAX)
        evb_timer_within(&backoff->timer, due_ms - now_ms);
}

static void look(struct evbus *bus)
{
    EVB_LIST_EACH(backoffs_of(bus), node)
        look_at(evb_container(node, struct backoff, node));
}

static bool close_backoffs(struct evbus *bus, enum evb_close_phase phase)
{
    bool any = false;
    EVB_LIST_EACH(backoffs_of(bus), node) {
        struct backoff *backoff = evb_container(node, struct backoff, node);
        if (phase == EVB_CLOSE_DROP)
            let_go(backoff);
        else if (phase <= EVB_CLOSE_CALLS)
            any = evb_retrier_close(&backoff->retrier, leave_to_successor) || any;
    }
    return phase != EVB_CLOSE_CALLS || !any;
}

static struct evb_retry_plan plan_retries(const struct evbus *bus,
                                          const struct evb_sub_options *options)
{
    int64_t retries = options->retries;
    int64_t first_ms = evb_config_number(bus->config, EVB_CFG_GROUP_RETRY_DELAY);
    int64_t ms = evb_config_number(bus->config, EVB_CFG_HISTORY_TTL) / FOREVER_ATTEMPTS_PER_TTL;
    ms = evb_max(evb_min(ms, FOREVER_DELAY_MS), first_ms);
    return (struct evb_retry_plan){retries, first_ms, retries == INT64_MAX ? ms : INT64_MAX,
                                   evb_config_number(bus->config, EVB_CFG_GROUP_RETRY_JITTER),
                                   options->has_retries};
}

static void warn_of_long_schedule(const struct evb_retrier *retrier)
{
    const struct evb_retry_plan *plan = &retrier->plan;
    struct evbus *bus = retrier->sub->keeper;
    int64_t left_ms = evb_config_is_set(bus->config, EVB_CFG_HISTORY_TTL)
                          ? evb_config_number(bus->config, EVB_CFG_HISTORY_TTL)
                          : EVB_HOLD_MS;
    int retry = 0;
    if (plan->most == INT64_MAX || plan->delay_ms == 0 ||
        retrier->sub->source != EVB_SOURCE_HISTORY)
        return;
    while (retry < plan->most && left_ms >= 0)
        left_ms -= evb_backoff_retry_ms(plan->delay_ms, ++retry);
    if (left_ms < 0)
        evb_log(
            &bus->log, EVB_LOG_ROUTINE,
            "%s: the delays of retries=%lld outlast the history, so events behind a failing one "
            "can expire: use retries=forever or at most retries=%d, or set history.ttl above their "
            "sum",
            retrier->sub->entry->pattern, (long long)plan->most, retry - 1);
}

static int attach(evbus_sub *sub, const struct evb_sub_options *options, const char *)
{
    struct evbus *bus = sub->keeper;
    if (!evb_sub_options_retry_in_place(options))
        return 0;
    struct backoff *backoff = evb_calloc(1, sizeof *backoff);
    if (!backoff)
        return evb_fail_memory();
    evb_retrier_init(&backoff->retrier, sub, &bus->log, plan_retries(bus, options));
    if (sub->source == EVB_SOURCE_HISTORY)
        evb_replay_of(sub)->progress.lead_most = LEAD_MAX;
    return evb_timer_init(&backoff->timer, &bus->loop, look_at, backoff);
}

static void detach(evbus_sub *sub)
{
    struct backoff *backoff = backoff_of(sub);
    if (!backoff)
        return;
    evb_timer_fini(&backoff->timer);
    evb_retrier_fini(&backoff->retrier);
    evb_free(backoff);
}

/* The list takes the job's reference. */
static void begin_job(struct evb_job *job)
{
    struct backoff *backoff = evb_container(job, struct backoff, job);
    evb_list_push(backoffs_of(backoff->retrier.sub->keeper), &backoff->node);
    warn_of_long_schedule(&backoff->retrier);
    look_at(backoff);
}

static void start(evbus_sub *sub)
{
    if (!backoff_of(sub))
        return;
    backoff_of(sub)->job.run = begin_job;
    evb_sub_ref(sub);
    if (!evb_bus_post(sub->keeper, &backoff_of(sub)->job))
        evb_sub_unref(sub);
}

static void on_ended(evbus_sub *sub)
{
    if (backoff_of(sub))
        evb_bus_progress(sub->keeper);
}

static bool find_pauses(struct evbus *bus, bool ends)
{
    bool any = false;
    EVB_LIST_EACH(backoffs_of(bus), node)
        any |= evb_retrier_find_pauses(&evb_container(node, struct backoff, node)->retrier, ends);
    return any;
}

static void clear(struct evbus *bus)
{
    EVB_LIST_EACH(backoffs_of(bus), node)
        evb_retrier_discard(&evb_container(node, struct backoff, node)->retrier);
}

static int open_backoffs(struct evbus *bus)
{
    evb_list_init(backoffs_of(bus));
    return 0;
}

const struct evb_feature evb_feature_durable_backoff = {.state = sizeof(struct evb_node),
                                                        .open = open_backoffs,
                                                        .progress = look,
                                                        .close = close_backoffs,
                                                        .find_pauses = find_pauses,
                                                        .clear = clear,
                                                        .attach = attach,
                                                        .start = start,
                                                        .ended = on_ended,
                                                        .detach = detach};
