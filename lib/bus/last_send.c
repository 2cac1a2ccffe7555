/* last_send.c - see last_send.h. */
#include "bus/last_send.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/wait.h"
#include "bus/flush.h"

enum { IDLE, RUNNING, OVER };
enum { CHECK_MS = 10 };

/* With outbox.file, the next process sends what an unreachable Redis cannot take. */
static bool leaves_rest_in_file(const struct evbus *bus)
{
    EVB_PARTITIONS(bus, part)
        if (!part->has_tried)
            return false;
    return bus->spool && atomic_load(&bus->mode) == EVBUS_MODE_DEGRADED;
}

/* After a sending without `next`, an exit hook may still publish and free the bus. */
static void finish(struct evbus *bus)
{
    struct evb_last_send *last = &bus->last_send;
    struct evb_job *next = last->next;
    evb_timer_stop(&last->timer);
    last->is_flushing = false;
    atomic_store(&last->state, next ? OVER : IDLE);
    if (next)
        evb_loop_post(&bus->loop, next);
}

static void on_flushed(int, void *user)
{
    struct evbus *bus = user;
    if (--bus->last_send.flushes == 0 && bus->last_send.is_flushing)
        finish(bus);
}

/* A sealed bus first waits for the publishers that it had admitted before. */
static bool start_flush(struct evbus *bus)
{
    evb_hazard_barrier();
    if (atomic_load(&bus->state) == EVB_BUS_SEALED && evb_hazard_held(&bus->state))
        return false;
    if (evb_flush(bus, on_flushed, bus) != 0)
        return false;
    bus->last_send.flushes++;
    return true;
}

static void check(void *user)
{
    struct evbus *bus = user;
    struct evb_last_send *last = &bus->last_send;
    if (atomic_load(&bus->state) == EVB_BUS_CLOSED || evb_clock_mono_ms() >= last->until_ms ||
        (last->is_flushing && leaves_rest_in_file(bus))) {
        finish(bus);
        return;
    }

    last->is_flushing = last->is_flushing || start_flush(bus);
    evb_timer_set(&last->timer, CHECK_MS);
}

static void start_job(struct evb_job *job)
{
    check(evb_container(job, struct evbus, last_send.job));
}

int evb_last_send_init(struct evbus *bus)
{
    bus->last_send.job.run = start_job;
    return evb_timer_init(&bus->last_send.timer, &bus->loop, check, bus);
}

int64_t evb_last_send_limit_ms(const struct evbus *bus)
{
    if (!bus->wants_redis || atomic_load(&bus->state) == EVB_BUS_CLOSED)
        return 0;

    int64_t limit_ms = evb_config_number(bus->config, EVB_CFG_CLOSE_TIMEOUT);
    if (atomic_load(&bus->metrics.watches) & EVB_WATCH_TERMINATED)
        return limit_ms; /* the program might have waited again, as Python's closing does */
    if (atomic_load(&bus->last_timeout) != EVB_TIMEOUT_NONE || atomic_load(&bus->was_polled))
        return 0;
    int timeout_ms = atomic_load(&bus->close_timeout_ms);
    if (timeout_ms <= 0)
        return limit_ms;
    return evb_min(limit_ms, evb_time_left_ms(atomic_load(&bus->close_called_ms) + timeout_ms));
}

static long long count_batched(struct evbus *bus)
{
    return atomic_load(&bus->account.reports.events) > 0 ? evbus_stat(bus, "batch_events") : 0;
}

bool evb_last_send_has_events(struct evbus *bus)
{
    return count_batched(bus) > 0 || evb_account_unconfirmed(&bus->account) > 0;
}

/* Of the events in the outbox, a file omits only requests and replies, whose requester notices, and
 * follow-ups whose input is redelivered. */
long long evb_last_send_count_unsaved(struct evbus *bus)
{
    long long batched = count_batched(bus);
    bool has_file = evb_config_text(bus->config, EVB_CFG_OUTBOX_FILE)[0];
    return has_file ? batched : batched + atomic_load(&bus->account.owed.events);
}

bool evb_last_send_start(struct evbus *bus, int64_t limit_ms, struct evb_job *next)
{
    struct evb_last_send *last = &bus->last_send;
    int idle = IDLE;
    if (!atomic_compare_exchange_strong(&last->state, &idle, RUNNING))
        return false;

    last->until_ms = evb_clock_mono_ms() + limit_ms;
    last->next = next;
    evb_loop_post(&bus->loop, &last->job);
    return true;
}

bool evb_last_send_is_running(const struct evbus *bus)
{
    return atomic_load(&bus->last_send.state) == RUNNING;
}
