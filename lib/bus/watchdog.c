/* watchdog.c - see watchdog.h. */
#include "bus/watchdog.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "local/queue.h"
#include <stdio.h>

/* A backlog is far behind if it has this many events and needs this long at the current rate. */
enum { BEHIND_EVENTS = 1000, BEHIND_MS = 10000, PERIOD_MS = 1000 };

struct sample {
    struct evb_load load;
    int64_t finished, now_ms;
    int64_t blocking_ms; /* for how long its handler has blocked the loop */
};

static struct evb_load handler_load(evbus_sub *sub)
{
    const struct evb_lanes *lanes = sub->lanes;
    struct evb_load load = {.is_running = evb_hazard_held(sub)};
    pthread_mutex_lock(&sub->lock);
    load.backlog = evb_sub_fill(sub).events - (sub->hold ? evb_sub_unclaimed(sub) : 0);
    if (lanes)
        load.is_running = lanes->helpers > 0;
    load.is_saturated = lanes ? lanes->helpers >= lanes->width : load.is_running;
    pthread_mutex_unlock(&sub->lock);
    return load;
}

/* A job is progress when it is settled in time, not when its handler returns. */
int64_t evb_watchdog_finished(const evbus_sub *sub)
{
    if (sub->source == EVB_SOURCE_GROUP && sub->extra->timeout_ms)
        return atomic_load(&sub->extra->in_time) + atomic_load(&sub->extra->postponed);
    if (sub->source == EVB_SOURCE_GROUP)
        return atomic_load(&sub->extra->acked) + atomic_load(&sub->failed) +
               atomic_load(&sub->extra->postponed);
    return evbus_sub_stat(sub, "delivered") + atomic_load(&sub->failed);
}

static struct evb_load measure_load(evbus_sub *sub)
{
    return sub->deliver == EVB_DELIVER_QUEUE ? evb_queue_load(sub->queue, sub) : handler_load(sub);
}

int64_t evb_watchdog_backlog(evbus_sub *sub)
{
    return measure_load(sub).backlog;
}

static struct sample take_sample(evbus_sub *sub)
{
    struct sample sample = {.load = measure_load(sub), .now_ms = evb_clock_mono_ms()};
    sample.finished = evb_watchdog_finished(sub) + atomic_load(&sub->extra->polled);
    if (sample.load.is_running && !sub->lanes && !sub->queue)
        sample.blocking_ms = evb_loop_lag_ms(sub->loop);
    return sample;
}

/* No other process does the work of a durable subscription or leader. Without ack=explicit, a queue
 * cannot tell a call that hangs from an idle event loop, which still holds its last event. */
static bool is_sole_consumer(const evbus_sub *sub)
{
    return sub->deliver != EVB_DELIVER_QUEUE &&
           (sub->source == EVB_SOURCE_HISTORY || atomic_load(&sub->extra->leading));
}

/* A group's backlog is in Redis, so its running jobs count. A job that has timed out belongs to the
 * group again, and matters only if it leaves no thread for others. */
static bool has_work(const evbus_sub *sub, const struct sample *sample)
{
    const struct evb_load *load = &sample->load;
    if (load->backlog > 0 || sample->blocking_ms > 0)
        return true;
    if (is_sole_consumer(sub))
        return load->is_running;
    return sub->source == EVB_SOURCE_GROUP &&
           (sub->extra->timeout_ms ? load->is_saturated : load->is_running);
}

/* Returns for how long the subscription has had work and finished none. */
static int64_t update_stall(struct evb_watch *watch, const struct sample *sample, bool is_busy)
{
    if (!is_busy || !watch->since_ms || sample->finished != watch->finished) {
        watch->since_ms = is_busy ? sample->now_ms : 0;
        watch->warned_stalled = false;
    }
    watch->finished = sample->finished;
    int64_t ms = is_busy ? sample->now_ms - watch->since_ms : 0;
    return evb_max(ms, sample->blocking_ms);
}

/* Returns the events per second if the subscription has just fallen far behind, and otherwise
 * -1. */
static double update_rate(struct evb_watch *watch, const struct sample *sample)
{
    int64_t ms = sample->now_ms - watch->period_ms;
    int64_t finished = sample->finished - watch->period_finished;
    if (sample->load.backlog < BEHIND_EVENTS) {
        watch->period_ms = 0;
        watch->warned_behind = false;
        return -1;
    }
    if (watch->warned_behind || (watch->period_ms && ms < PERIOD_MS))
        return -1;
    watch->warned_behind = watch->period_ms && sample->load.backlog > finished * BEHIND_MS / ms;
    watch->period_ms = sample->now_ms;
    watch->period_finished = sample->finished;
    return watch->warned_behind ? 1000.0 * (double)finished / (double)ms : -1;
}

static const char *cause_of(const evbus_sub *sub, const struct sample *sample)
{
    if (!has_work(sub, sample))
        return "the program has not settled the jobs that it kept (evbus_event_ack())";
    if (sub->queue)
        return sample->load.is_running ? "the program has not finished the events that it took"
                                       : "the program does not take them from the queue";
    if (sub->lanes)
        return "its handler hangs, or other handlers occupy the workers";
    return sample->load.is_running ? "its handler blocks the loop" : "the loop is blocked";
}

struct evb_watch *evb_watch_of(evbus_sub *sub)
{
    if (!sub->watch)
        sub->watch = evb_calloc(1, sizeof *sub->watch);
    return sub->watch;
}

void evb_watchdog_note_jobs(evbus_sub *sub, bool has_open_job)
{
    pthread_mutex_lock(&sub->lock);
    if (has_open_job ? evb_watch_of(sub) : sub->watch)
        sub->watch->has_open_job = has_open_job;
    pthread_mutex_unlock(&sub->lock);
}

bool evb_watchdog_check(evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    struct evbus *bus = sub->keeper;
    if (atomic_load(&sub->state) != EVB_SUB_LIVE)
        return false;
    struct sample sample = take_sample(sub);
    int64_t limit_ms = sub->extra->stall_ms     ? sub->extra->stall_ms
                       : sub->extra->timeout_ms ? sub->extra->timeout_ms
                                                : EVB_WORKERS_HUNG_MS;
    bool is_busy = has_work(sub, &sample);
    struct evb_watch unsaved = {0};

    pthread_mutex_lock(&sub->lock);
    if (is_busy)
        evb_watch_of(sub);
    struct evb_watch *watch = sub->watch ? sub->watch : &unsaved;
    if (sample.finished != watch->finished)
        watch->has_open_job = false;
    int64_t stalled_ms = update_stall(watch, &sample, is_busy || watch->has_open_job);
    double rate = update_rate(watch, &sample);
    bool is_stalled = stalled_ms > limit_ms, is_new = is_stalled && !watch->warned_stalled;
    watch->warned_stalled = is_stalled;
    pthread_mutex_unlock(&sub->lock);

    if (rate >= 0 && sub->source == EVB_SOURCE_BUS && !sub->hold && !sub->may_drop)
        evb_log(&bus->log, EVB_LOG_ROUTINE,
                "the subscription to %s is far behind: %lld events wait, and it handles %.1f a "
                "second. They delay closing, and a crash loses them: use a faster handler, group= "
                "or durable=",
                sub->entry->pattern, (long long)sample.load.backlog, rate);
    if (is_stalled)
        snprintf(why, EVB_REASON_TEXT, "%.255s has finished none of its events for %.1f s: %s",
                 sub->entry->pattern, (double)stalled_ms / 1000, cause_of(sub, &sample));
    if (is_new)
        evb_log(&bus->log, EVBUS_LOG_WARNING, "%s", why);
    return is_stalled;
}
