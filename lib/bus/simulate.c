/*
 * simulate.c - the functions of evbus_test.h for both stores and buses. On a test's thread.
 *
 * Time moves from timer to timer. If only heartbeats and renewals are due for a while, the buses
 * first renew their leases and groups for that much longer, and the clocks then skip it in one
 * step. The overdue renewals restore the usual lengths.
 */
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "base/thread.h"
#include "base/wait.h"
#include "bus/simulate_bus.h"
#include "config/url.h"
#include "redis/conn/memory.h"
#include <evbus_test.h>
#include <string.h>

enum {
    PART_MS = 100,             /* real time after which evbus_memory_step() returns */
    MIN_SKIP_MS = 20000,       /* a shorter skip saves no work */
    MAX_SKIP_MS = 8 * 3600000, /* well below the lifetime of the keys that heartbeats renew */
    MARGIN_MS = 1000,          /* a skip ends this long before the next work */
    MAX_PAUSES = 1000,         /* for a program that never becomes idle */
    MAX_FUTILE_PAUSES = 8,     /* in a row: then the cause lasts, such as a full backlog */
    MAX_RECONNECTS = 1000      /* each may fail again, with evbus_memory_lose_answers() */
};

struct request {
    enum evb_request what;
    const char *url; /* only for the buses of this store; NULL: for all */
    int64_t horizon_ms;
    int buses;      /* that were asked */
    bool has_acted; /* any of them */
};

static struct evbus *bus_of(struct evb_ahead *ahead)
{
    return evb_container(ahead, struct evbus, ahead);
}

/* A bus on the program's loop is not asked, because nothing can wait for it. */
static void post(struct evb_ahead *ahead, void *user)
{
    struct request *request = user;
    struct evbus *bus = bus_of(ahead);
    const char *url = evb_simulated_store(bus);
    if (!bus->loop.own || (request->url && (!url || strcmp(url, request->url) != 0)))
        return;
    atomic_store(&bus->simulation.horizon_ms, request->horizon_ms);
    atomic_store(&bus->simulation.has_acted, false);
    atomic_store(&bus->simulation.request, (int)request->what);
    request->buses++;
}

static void collect(struct evb_ahead *ahead, void *user)
{
    struct request *request = user;
    atomic_store(&bus_of(ahead)->simulation.request, EVB_REQUEST_NONE);
    request->has_acted |= atomic_exchange(&bus_of(ahead)->simulation.has_acted, false);
}

/* Returns when the buses have served it and their loops are idle: negative on failure. */
static int ask(struct request *request)
{
    evb_ahead_each(post, request);
    int rc = request->buses ? evb_memory_settle() : 0;
    evb_ahead_each(collect, request);
    return rc;
}

/* ---- advancing ---- */

/* evb_memory_step() that goes on without the handlers that time out within `left_ms` after it. */
static int step(int64_t ms, int64_t left_ms)
{
    int next_ms = evb_memory_step(ms);
    while (next_ms == EVBUS_ETIMEDOUT) {
        struct request request = {.what = EVB_REQUEST_FIND_BLOCKED,
                                  .horizon_ms = evb_clock_mono_ms() + left_ms};
        if (ask(&request) < 0 || !request.has_acted)
            break;
        next_ms = evb_memory_step(0);
    }
    return next_ms;
}

static void lower_to_bus(struct evb_ahead *ahead, void *user)
{
    int64_t *till_ms = user, own_ms = atomic_load(&bus_of(ahead)->simulation.idle_till_ms);
    *till_ms = own_ms < *till_ms ? own_ms : *till_ms;
}

static int64_t idle_ms(void)
{
    int64_t till_ms = INT64_MAX;
    evb_ahead_each(lower_to_bus, &till_ms);
    return till_ms - evb_clock_mono_ms();
}

static int renew(int64_t skip_ms)
{
    evb_ahead_set_skip(skip_ms, 0);
    int rc = ask(&(struct request){.what = EVB_REQUEST_RENEW});
    evb_ahead_set_skip(0, 0);
    return rc;
}

/* Returns the ms that the next step may skip, which may be 0, or an error. */
static int64_t prepare_skip(int64_t left_ms)
{
    int64_t ms = idle_ms();
    ms = evb_min(ms, left_ms) - MARGIN_MS;
    ms = evb_min(ms, MAX_SKIP_MS);
    if (ms < MIN_SKIP_MS)
        return 0;
    int rc = renew(ms);
    if (rc >= 0 && idle_ms() > ms)
        return ms;
    for (int pass = 0; pass < 2 && rc >= 0; pass++) /* standbys must see the restored lengths */
        rc = renew(0);
    return rc < 0 ? rc : 0;
}

struct pauses {
    bool any;
    int64_t progress; /* of all buses */
};

static void find_pause(struct evb_ahead *ahead, void *user)
{
    struct pauses *found = user;
    const struct evbus *bus = bus_of(ahead);
    found->any |= atomic_load(&bus->simulation.has_pause);
    found->progress += evb_metrics_read(&bus->metrics, EVB_COUNT_acked) +
                       evb_metrics_read(&bus->metrics, EVB_COUNT_handled);
}

/* Ends the library's own pauses early, because advancing the clocks would make other work due. */
static int step_past_pauses(void)
{
    int64_t progress = -1;
    for (int round = 0, futile = 0;; round++) {
        struct pauses found = {0};
        int rc = step(0, 0);
        evb_ahead_each(find_pause, &found);
        futile = found.progress == progress ? futile + 1 : 0;
        progress = found.progress;
        if (rc < 0 || !found.any || futile == MAX_FUTILE_PAUSES || round == MAX_PAUSES)
            return rc;
        if ((rc = ask(&(struct request){.what = EVB_REQUEST_END_PAUSES})) < 0)
            return rc;
    }
}

static int wait_idle(void)
{
    int rc = step_past_pauses();
    for (int i = 0; i < MAX_RECONNECTS && rc >= 0; i++) {
        struct request request = {.what = EVB_REQUEST_RECONNECT};
        if ((rc = ask(&request)) < 0 || !request.has_acted)
            break;
        rc = step_past_pauses();
    }
    return rc < 0 ? rc : 0;
}

/* While a handler is blocked, each step returns, so that a binding can cancel it in time. */
int64_t evbus_memory_step(int64_t ms)
{
    if (ms < 0 || ms > INT64_MAX / 4000)
        return evb_fail(EVBUS_EINVAL, "cannot advance the clocks by %lld ms: the time %s",
                        (long long)ms, ms < 0 ? "must not be negative" : "is too long");
    if (ms == 0)
        return wait_idle();
    int blocked = evb_ahead_inspect().blocked, next_ms = step(0, ms);
    bool pauses = evb_ahead_inspect().blocked > blocked;
    for (int64_t end_ms = evb_deadline_ms(PART_MS); next_ms >= 0 && ms > 0 && !pauses;) {
        int64_t skip_ms = prepare_skip(ms);
        if (skip_ms < 0)
            return skip_ms;
        int64_t step_ms = skip_ms ? skip_ms : evb_memory_step_ms(next_ms, ms);
        ms -= step_ms;
        evb_ahead_set_skip(0, skip_ms);
        next_ms = step(step_ms, ms);
        evb_ahead_set_skip(0, 0);
        pauses = evb_ahead_inspect().blocked > 0 || evb_time_left_ms(end_ms) <= 0;
    }
    return next_ms < 0 ? next_ms : ms;
}

int evbus_memory_advance(int64_t ms)
{
    do
        ms = evbus_memory_step(ms);
    while (ms > 0);
    return (int)ms;
}

/* ---- between tests ---- */

int evbus_memory_clear(const char *url)
{
    if (!evb_url_is_memory(url))
        return evb_fail(EVBUS_EINVAL, "%s: " EVB_URL_MEMORY_SYNTAX, __func__);
    if (evb_thread_in_callback())
        return evb_fail(EVBUS_EDEADLK, "a handler cannot clear a store, because that waits for it");
    int cleared = ask(&(struct request){.what = EVB_REQUEST_CLEAR, .url = url});
    int reset = evbus_memory_reset(url);
    int started = ask(&(struct request){.what = EVB_REQUEST_START, .url = url});
    int ended = ask(&(struct request){.what = EVB_REQUEST_END_CLEAR, .url = url});
    return cleared < 0   ? cleared
           : reset < 0   ? reset
           : started < 0 ? started
           : ended < 0   ? ended
                         : 0;
}
