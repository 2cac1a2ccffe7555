/* overload.c - see overload.h. */
#include "local/overload.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/list.h"
#include "base/minmax.h"
#include "base/thread.h"

enum {
    SAMPLES = 8,       /* run times that are kept; as many fresh requests end an overload */
    JITTER_MS = 10,    /* a run is not slow for being this much longer than others */
    TRANSIT_MS = 100,  /* for a reply to reach the requester */
    IDLE_MS = 1000,    /* beyond a run's time without a reply: the backlog has been empty */
    RUNS_PER_EVENT = 8 /* limits the memory of a request that is redelivered again and again */
};

/* Racing threads can at worst lose a sample, or skip a request more or less. */
struct evb_overload {
    atomic_int refs;           /* the subscription, and its runs */
    atomic_int fresh;          /* requests that have started in a row in their first half */
    atomic_uint replies;       /* selects the next slot of `run_ms` */
    atomic_bool has_warned;    /* never reset */
    _Atomic int64_t needed_ms; /* the time that a request must have left; 0: not overloaded */
    _Atomic int64_t late_ms;   /* the run time of the last late reply; -1: not overloaded */
    _Atomic int64_t reply_ms;  /* monotonic: the last measured reply */
    _Atomic int64_t run_ms[SAMPLES];
};

/* A request that one subscription has started. The request owns it, because the reply may come
 * from any thread, even after the subscription has ended. */
struct run {
    struct evb_request_run base;
    struct evb_overload *overload;   /* ref */
    const evbus_event *event;        /* what the program got; only compared */
    const struct evb_thread *thread; /* only compared */
    int64_t waited_ms;
    int64_t start_ms; /* monotonic */
    int older_runs;
    atomic_bool has_replied;
};

/* The event's time is by the requester's clock, and the program may have set it. It counts only if
 * the request does not state its timeout. */
static int64_t waited_ms_of(const evbus_event *request)
{
    if (request->exchange->timeout_ms > 0)
        return evb_max(request->exchange->timeout_ms - evb_event_time_left_ms(request), 0);
    return (evb_clock_us() - evbus_event_time_us(request)) / 1000;
}

/* It has more time left than it has waited. */
static bool is_fresh(const evbus_event *request)
{
    return evb_event_time_left_ms(request) > waited_ms_of(request);
}

static void reset(struct evb_overload *overload)
{
    atomic_store(&overload->needed_ms, 0);
    atomic_store(&overload->late_ms, -1);
    for (int i = 0; i < SAMPLES; i++)
        atomic_store(&overload->run_ms[i], 0);
}

/* NULL: no memory. */
static struct evb_overload *overload_of(struct evb_overload *_Atomic *state)
{
    struct evb_overload *existing = atomic_load(state);
    struct evb_overload *created = existing ? NULL : evb_calloc(1, sizeof *created);
    if (!created)
        return existing;

    atomic_init(&created->refs, 1);
    reset(created);
    if (atomic_compare_exchange_strong(state, &existing, created))
        return created;
    evb_free(created);
    return existing;
}

void evb_overload_unref(struct evb_overload *overload)
{
    if (overload && atomic_fetch_sub(&overload->refs, 1) == 1)
        evb_free(overload);
}

/* A fresh request always runs, and so does one that finds the subscription idle. Thus neither a
 * wrong estimate nor clock skew can stop all replies. */
bool evb_overload_skips(const struct evb_overload *overload, const evbus_event *event)
{
    int64_t needed_ms = overload ? atomic_load(&overload->needed_ms) : 0;
    if (needed_ms == 0 || evb_event_time_left_ms(event) >= needed_ms || is_fresh(event))
        return false;
    return evb_clock_mono_ms() - atomic_load(&overload->reply_ms) < needed_ms + IDLE_MS;
}

/* ---- starts ---- */

static void run_free(struct evb_request_run *base)
{
    struct run *run = evb_container(base, struct run, base);
    evb_overload_unref(run->overload);
    evb_free(run);
}

static void add_run(struct evb_overload *overload, const evbus_event *event)
{
    struct evb_request_run *newest = atomic_load(&event->exchange->runs);
    int older_runs = newest ? evb_container(newest, struct run, base)->older_runs + 1 : 0;
    struct run *run = older_runs < RUNS_PER_EVENT ? evb_alloc(sizeof *run) : NULL;
    if (!run)
        return;

    atomic_fetch_add(&overload->refs, 1);
    *run = (struct run){.base = {newest, run_free},
                        .overload = overload,
                        .event = event,
                        .thread = evb_thread_known,
                        .waited_ms = waited_ms_of(event),
                        .start_ms = evb_clock_mono_ms(),
                        .older_runs = older_runs};
    while (!atomic_compare_exchange_weak(&event->exchange->runs, &run->base.older, &run->base))
        continue;
}

/* The request was sent after the last reply. The minimum excludes a requester whose clock is ahead,
 * because a busy subscription starts each request right after a reply. */
static bool found_backlog_empty(const struct evb_overload *overload, const evbus_event *request)
{
    int64_t idle_ms = evb_clock_mono_ms() - atomic_load(&overload->reply_ms);
    return idle_ms > evb_max(waited_ms_of(request), TRANSIT_MS);
}

/* A subscription that keeps up measures nothing. */
void evb_overload_note_start(struct evb_overload *_Atomic *state, const evbus_event *event)
{
    bool fresh = is_fresh(event);
    struct evb_overload *overload = fresh ? atomic_load(state) : overload_of(state);
    if (!overload || (fresh && atomic_load(&overload->fresh) >= SAMPLES))
        return;

    if (!fresh)
        atomic_store(&overload->fresh, 0);
    if (fresh && (atomic_fetch_add(&overload->fresh, 1) + 1 >= SAMPLES ||
                  found_backlog_empty(overload, event)))
        reset(overload);
    else
        add_run(overload, event);
}

/* ---- replies ---- */

static bool is_run_of(const struct run *run, const evbus_event *request)
{
    while (request && request != run->event)
        request = request->base;
    return request != NULL;
}

/* Subscriptions may share an event. The one that this thread has started last is replying; outside
 * a handler, any may be. NULL: the run was not measured. */
static struct run *find_run(const evbus_event *request, bool is_in_handler)
{
    struct run *elsewhere = NULL;
    for (struct evb_request_run *base = atomic_load(&request->exchange->runs); base;
         base = base->older) {
        struct run *run = evb_container(base, struct run, base);
        if (!is_run_of(run, request))
            continue;
        if (run->thread == evb_thread_known)
            return run;
        if (!elsewhere && !is_in_handler)
            elsewhere = run;
    }
    return elsewhere;
}

/* The second longest, so that one slow call does not count. */
static int64_t usual_run_ms(const struct evb_overload *overload)
{
    int64_t longest = 0, second = 0;
    for (int i = 0; i < SAMPLES; i++) {
        int64_t run_ms = atomic_load(&overload->run_ms[i]);
        second = evb_max(second, evb_min(longest, run_ms));
        longest = evb_max(longest, run_ms);
    }
    return second;
}

bool evb_overload_note_reply(const evbus_event *request, bool is_late, bool is_in_handler)
{
    struct run *run = find_run(request, is_in_handler);
    if (!run || atomic_exchange(&run->has_replied, true))
        return false;

    struct evb_overload *overload = run->overload;
    int64_t now_ms = evb_clock_mono_ms(), run_ms = now_ms - run->start_ms;
    atomic_store(&overload->run_ms[atomic_fetch_add(&overload->replies, 1) % SAMPLES], run_ms);
    atomic_store(&overload->reply_ms, now_ms);

    int64_t usual_ms = usual_run_ms(overload);
    if (is_late && run->waited_ms > run_ms && run_ms <= 2 * usual_ms + JITTER_MS)
        atomic_store(&overload->late_ms, run_ms);
    int64_t late_ms = atomic_load(&overload->late_ms);
    if (late_ms < 0)
        return false;

    /* Twice, because run times vary, and on the loop a reply may wait for the next call. */
    atomic_store(&overload->needed_ms, 2 * evb_min(usual_ms, late_ms) + TRANSIT_MS);
    return !atomic_exchange(&overload->has_warned, true);
}
