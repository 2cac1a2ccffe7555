/* explicit.c - events that the program takes and completes. Any thread. */
#include "local/explicit.h"
#include "base/alloc.h"
#include "event/event_cause.h"
#include "base/clock.h"
#include "base/drop.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/log.h"
#include "local/call.h"
#include "local/crash.h"

enum { SPIN_RELEASES = 1000, SPIN_MS = 10000, SPIN_WARNING_MS = 60000 };

static const char released_reason[] = EVB_RELEASED_REASON;

/* One event in flight. The program gets its own alias of the event, which owns this struct. */
struct flight {
    struct evb_delivery delivery;
    struct evb_call call; /* references the subscription and, until the call ends, the event */
    struct evb_lane_item *item;      /* borrowed from the lanes, until the call ends */
    int64_t began_us;                /* monotonic; 0: its duration is not measured */
    const struct evb_tracer *tracer; /* borrowed; NULL: it is not traced */
    unsigned crash_notes;            /* when it began */

    /* under the subscription's lock */
    struct evb_node node; /* in `in_flight`; the thread that removes it ends the call */
    bool abandoned;
};

static struct evb_explicit *explicit_of(const evbus_sub *sub)
{
    return sub->extra->explicit;
}

static struct flight *flight_of(struct evb_delivery *delivery)
{
    return evb_container(delivery, struct flight, delivery);
}

static atomic_int *count_of(const struct flight *flight)
{
    unsigned hops = flight->call.event->hops;
    struct evb_flights *flights = explicit_of(flight->call.sub)->flights;
    return &flights->by_hops[hops < EVB_HOPS_MOST ? hops : EVB_HOPS_MOST];
}

static bool is_live(const evbus_sub *sub)
{
    return atomic_load(&sub->state) == EVB_SUB_LIVE;
}

/* Lock held. With limit=, the backlog waits for the events in flight, which may be returned. */
static bool can_start(const evbus_sub *sub)
{
    const struct evb_lanes *lanes = sub->lanes;
    if (sub->limit && atomic_load(&sub->limit->done) + lanes->helpers >= sub->limit->most)
        return false;
    return is_live(sub) && lanes->helpers < lanes->width && evb_lanes_has_ready(lanes) &&
           evb_flow_allows(sub->extra->flow, lanes->helpers);
}

/* Frees the item's slot, and its key unless the event waits for a retry. With `again`, the event
 * returns to the backlog. Takes the event's reference. */
static void release(evbus_sub *sub, struct evb_lane_item *item, bool again)
{
    evbus_event *event = item->event;
    bool is_held = sub->extra->retry && sub->extra->retry->keep(sub, event, item);
    pthread_mutex_lock(&sub->lock);
    again = again && evb_lanes_put_back(sub->lanes, item);
    if (!again && !is_held)
        evb_lanes_done(sub->lanes, item);
    sub->lanes->helpers--;
    bool ready = can_start(sub);
    pthread_mutex_unlock(&sub->lock);
    if (!again)
        evbus_event_unref(event);
    if (ready)
        sub->door->ready(sub->queue, sub);
    if (!is_live(sub))
        evb_sub_end(sub);
}

/* ---- batches in an overload ---- */

enum { SUSPENSION_MS = 60000, QUICK_BATCH_MS = 100 };

/* The program has returned a request that expired behind others in its batch. Requests must wait in
 * the backlog instead, where overload.c can skip them. */
static void suspend_batching(evbus_sub *sub)
{
    struct evb_lanes *lanes = sub->lanes;
    pthread_mutex_lock(&sub->lock);
    if (lanes->is_sequential && lanes->width > 1) {
        lanes->batch = atomic_exchange(&lanes->width, 1);
        lanes->takes = 0;
        lanes->suspended_ms = lanes->counted_ms = evb_clock_mono_ms();
    }
    pthread_mutex_unlock(&sub->lock);
}

/* A fast handler gets its batches back early, because it needs them. Lock held. */
static void count_single_take(struct evb_lanes *lanes)
{
    int64_t now_ms = evb_clock_mono_ms();
    if (now_ms - lanes->counted_ms > QUICK_BATCH_MS) {
        lanes->counted_ms = now_ms;
        lanes->takes = 0;
    }
    if (++lanes->takes < lanes->batch && now_ms - lanes->suspended_ms < SUSPENSION_MS)
        return;
    lanes->width = lanes->batch;
    lanes->batch = 0;
}

/* ---- completing ---- */

/* A group has counted its job already. */
static void report_outcome(const struct flight *flight, const char *reason)
{
    enum evb_answer outcome = flight->call.outcome;
    evbus_sub *sub = flight->call.sub;
    struct evb_metrics *metrics = sub->metrics;
    bool failed = outcome == EVB_ANSWER_FAILED, called = outcome != EVB_ANSWER_NOT_CALLED;
    if (sub->source != EVB_SOURCE_GROUP && failed)
        evb_sub_report_failure(sub, flight->call.event, reason, false);
    else if (sub->source != EVB_SOURCE_GROUP && !flight->call.is_poll &&
             outcome == EVB_ANSWER_HANDLED)
        evb_sub_count_success(sub);
    if (flight->tracer)
        flight->tracer->fn(EVBUS_TRACE_HANDLED, flight->call.event, called ? -failed : EVBUS_ENOENT,
                           flight->tracer->user);
    if (flight->began_us && called)
        evb_histogram_add(&metrics->takes[EVB_TAKES_HANDLER],
                          evb_clock_mono_us() - flight->began_us);
}

/* After a crash, bindings return the events that they have only read ahead. */
static void track_unfinished(const struct flight *flight, const struct evb_result *result)
{
    evbus_sub *sub = flight->call.sub;
    bool is_returned_by_program =
        result->answer == EVB_ANSWER_NOT_CALLED && !flight->abandoned && !result->reason;
    if (!is_returned_by_program || flight->crash_notes == evb_crash_count_notes(sub))
        evb_crash_track_event(sub, flight->call.event, flight->crash_notes);
}

/* Ends the call of a flight that is in no list. Returns the error of a stage that has not accepted
 * the result. */
static int land(struct flight *flight, const struct evb_result *result)
{
    struct evb_call *call = &flight->call;
    atomic_int *count = count_of(flight);
    bool returned = result->answer == EVB_ANSWER_NOT_CALLED;
    if (result->answer != EVB_ANSWER_HANDLED)
        track_unfinished(flight, result);
    if (returned && atomic_load(&explicit_of(call->sub)->flights->closing))
        evb_sub_end(call->sub);
    if (returned && evb_event_time_left_ms(call->event) == 0)
        suspend_batching(call->sub);
    evb_call_end(call, result);
    report_outcome(flight, result->reason);
    release(call->sub, flight->item, returned && !call->redelivered);
    atomic_fetch_sub(count, 1);
    return call->error;
}

/* An event that is released without a result is redelivered at once, possibly for ever. */
static void count_release(evbus_sub *sub, struct evb_lane_item *item)
{
    uint32_t now_ms = (uint32_t)evb_clock_mono_ms();
    if (item->releases == 0 || now_ms - item->first_release_ms > SPIN_MS) {
        item->releases = 0;
        item->first_release_ms = now_ms;
    }
    if (++item->releases != SPIN_RELEASES)
        return;

    pthread_mutex_lock(&sub->lock);
    bool is_due = evb_log_due(&explicit_of(sub)->warned_ms, SPIN_WARNING_MS);
    pthread_mutex_unlock(&sub->lock);
    if (is_due)
        evb_log(explicit_of(sub)->flights->log, EVBUS_LOG_WARNING,
                "an event of type %s was released without a result %d times within %d seconds, "
                "and is redelivered each time: acknowledge it or report its failure first",
                item->event->type.ptr, SPIN_RELEASES, SPIN_MS / 1000);
}

/* EVBUS_ENOENT and EVBUS_ECLOSED without a message: the call had ended. */
static int end_flight(struct flight *flight, const struct evb_result *result, bool *was_open)
{
    evbus_sub *sub = flight->call.sub;
    struct evb_flights *flights = explicit_of(sub)->flights;
    pthread_mutex_lock(&sub->lock);
    *was_open = !evb_list_empty(&flight->node);
    int rc = flight->abandoned ? EVBUS_ECLOSED : EVBUS_ENOENT;
    if (*was_open) {
        evb_list_remove(&flight->node);
        evb_flights_enter(flights);
    }
    pthread_mutex_unlock(&sub->lock);
    if (*was_open) {
        if (result->reason == released_reason && result->answer == EVB_ANSWER_NOT_CALLED)
            count_release(sub, flight->item);
        rc = land(flight, result);
        evb_flights_leave(flights);
    }
    return rc;
}

static bool is_parents(const struct flight *flight)
{
    return flight->call.sub->generation != evb_fork_generation();
}

static int complete(evbus_event *event, const struct evb_result *result)
{
    struct flight *flight = flight_of(event->delivery);
    bool was_open;
    if (is_parents(flight))
        return evb_fail(EVBUS_EFORK, "the event was taken by the parent process");
    int rc = end_flight(flight, result, &was_open);
    if (was_open)
        return rc;
    return evb_fail(rc, rc == EVBUS_ENOENT ? "the event has been completed already"
                                           : "the bus was closed or the queue freed while the "
                                             "event was in flight: it counts as returned");
}

/* The program has released the event. If the event was not completed, groups and claims count an
 * attempt, so that such a program cannot get the event for ever. */
static void gone(struct evb_delivery *delivery)
{
    struct flight *flight = flight_of(delivery);
    evbus_sub *sub = flight->call.sub;
    bool counts = sub->source == EVB_SOURCE_GROUP || flight->call.claim, was_open;
    struct evb_result result = {.answer = counts ? EVB_ANSWER_FAILED : EVB_ANSWER_NOT_CALLED,
                                .delay_ms = -1,
                                .reason = released_reason};
    if (is_parents(flight))
        return;
    end_flight(flight, &result, &was_open);
    evb_free(flight);
    evb_sub_unref(sub);
}

static const struct evb_delivery_door door = {NULL, complete, gone};

/* ---- taking ---- */

static void watch(struct flight *flight, struct evb_thread *thread)
{
    struct evb_metrics *metrics = flight->call.sub->metrics;
    int watches = evb_metrics_watches(metrics);
    if (watches & EVB_WATCH_DURATIONS && evb_thread_samples(thread)) {
        flight->began_us = evb_clock_mono_us();
        evb_time_delivery(metrics, flight->call.event);
    }
    if (watches & EVB_WATCH_INHERIT)
        evb_event_mark_cause(flight->call.event);
    if (watches & EVB_WATCH_TRACE) {
        flight->tracer = &metrics->tracer;
        flight->tracer->fn(EVBUS_TRACE_HANDLE, flight->call.event, 0, flight->tracer->user);
    }
}

/* Adds the flight to `in_flight`, unless the subscription was abandoned meanwhile. */
static bool take_off(struct flight *flight)
{
    evbus_sub *sub = flight->call.sub;
    pthread_mutex_lock(&sub->lock);
    bool open = !explicit_of(sub)->abandoned;
    if (open)
        evb_list_push(&explicit_of(sub)->in_flight, &flight->node);
    pthread_mutex_unlock(&sub->lock);
    return open;
}

/* Begins the item's call, and sets *event to what the program gets; NULL: a stage has refused it.
 * False: no memory, and the event has returned to the backlog. */
static bool start(evbus_sub *sub, struct evb_lane_item *item, struct evb_thread *thread,
                  evbus_event **event)
{
    struct flight *flight = evb_calloc(1, sizeof *flight);
    *event = NULL;
    if (flight)
        flight->call = (struct evb_call){.sub = sub, .event = item->event};
    if (!flight || !evb_call_begin(&flight->call)) {
        bool had_memory = flight != NULL;
        release(sub, item, !had_memory);
        evb_free(flight);
        return had_memory;
    }
    const struct evb_delivery *inner = item->event->delivery;
    flight->delivery = (struct evb_delivery){.door = &door,
                                             .attempt = evbus_event_attempt(item->event),
                                             .repeats = inner && atomic_load(&inner->repeats)};
    flight->item = item;
    flight->crash_notes = evb_crash_count_notes(sub);
    atomic_fetch_add(count_of(flight), 1);
    watch(flight, thread);
    evbus_event *own = evb_event_alias(flight->call.view ? flight->call.view : item->event);
    if (own && take_off(flight)) {
        evb_sub_ref(sub);
        own->delivery = &flight->delivery;
        if (own->exchange)
            evb_overload_note_start(&sub->overload, own);
        *event = own;
        return true;
    }
    land(flight, &(struct evb_result){.answer = EVB_ANSWER_NOT_CALLED});
    evb_free(flight);
    evbus_event_unref(own);
    return own != NULL;
}

static struct evb_lane_item *take_item(evbus_sub *sub, bool *more)
{
    pthread_mutex_lock(&sub->lock);
    struct evb_lane_item *item = can_start(sub) ? evb_lanes_take(sub->lanes) : NULL;
    sub->lanes->helpers += item != NULL;
    if (sub->lanes->batch && item)
        count_single_take(sub->lanes);
    *more = can_start(sub);
    pthread_mutex_unlock(&sub->lock);
    return item;
}

int evb_explicit_take(evbus_sub *sub, struct evb_thread *thread, evbus_event **events, int max)
{
    struct evb_lane_item *item;
    bool more = true, has_memory = true;
    int count = 0;
    while (has_memory && count < max && (item = take_item(sub, &more))) {
        has_memory = start(sub, item, thread, &events[count]);
        count += events[count] != NULL;
    }
    if (more)
        sub->door->ready(sub->queue, sub);
    evb_sub_held_less(sub);
    return count > 0 || has_memory ? count : evb_fail_memory();
}

bool evb_explicit_is_busy(evbus_sub *sub)
{
    pthread_mutex_lock(&sub->lock);
    bool busy = sub->lanes->helpers > atomic_load(&sub->extra->blocked) || can_start(sub);
    pthread_mutex_unlock(&sub->lock);
    return busy;
}

/* ---- beginning and end ---- */

int evb_explicit_init(evbus_sub *sub, struct evb_lanes *lanes, int width,
                      struct evb_flights *flights, void (*ended)(evbus_sub *sub))
{
    sub->deliver = EVB_DELIVER_WORKERS;
    sub->lanes = lanes;
    lanes->sub = sub;
    lanes->width = width;
    struct evb_explicit *explicit =
        evb_sub_make_extra(sub) == 0 ? evb_calloc(1, sizeof *explicit) : NULL;
    if (!explicit)
        return evb_fail_memory();
    *explicit = (struct evb_explicit){.sub = sub, .flights = flights};
    evb_list_init(&explicit->in_flight);
    evb_list_init(&explicit->member);
    evb_list_init(&explicit->ready);
    sub->extra->explicit = explicit;
    sub->extra->ended = ended;
    return 0;
}

/* Moves the first flight to *copy: the program may release its event at any time. */
static bool take_flight(evbus_sub *sub, struct flight *copy)
{
    struct evb_explicit *explicit = explicit_of(sub);
    pthread_mutex_lock(&sub->lock);
    explicit->abandoned = true;
    bool any = !evb_list_empty(&explicit->in_flight);
    if (any) {
        struct flight *flight = evb_container(explicit->in_flight.next, struct flight, node);
        evb_list_remove(&flight->node);
        flight->abandoned = true;
        *copy = *flight;
        evb_flights_enter(explicit->flights);
    }
    pthread_mutex_unlock(&sub->lock);
    return any;
}

void evb_explicit_abandon(evbus_sub *sub)
{
    struct flight flight;
    evb_sub_end(sub);
    while (take_flight(sub, &flight)) {
        land(&flight, &(struct evb_result){.answer = EVB_ANSWER_NOT_CALLED});
        evb_flights_leave(explicit_of(sub)->flights);
    }
}

void evb_explicit_clear(evbus_sub *sub)
{
    struct evb_flights *flights = explicit_of(sub)->flights;
    struct evb_lane_item *item;
    pthread_mutex_lock(&sub->lock);
    int64_t count = sub->extra->held_events; /* they wait for a claim, and are released next */
    for (; (item = evb_lanes_take(sub->lanes)); count++) {
        evbus_event_unref(item->event);
        evb_lanes_done(sub->lanes, item);
    }
    for (struct evb_fifo_item reserved; evb_excess_pop(&sub->excess, &reserved); count++)
        evbus_event_unref(reserved.event);
    evb_sub_mark_full(sub);
    pthread_mutex_unlock(&sub->lock);
    bool unsubscribed = atomic_load(&sub->discards);
    if (sub->source != EVB_SOURCE_BUS || (!unsubscribed && !atomic_load(&flights->closing)))
        return;
    atomic_fetch_add(&sub->dropped, count);
    evb_drop_local(sub->metrics, unsubscribed ? EVB_DROP_UNSUBSCRIBED : EVB_DROP_UNHANDLED, sub,
                   count);
}

void evb_flights_enter(struct evb_flights *flights)
{
    atomic_fetch_add(&flights->working, 1);
    atomic_fetch_add(&flights->operations, 1);
}

void evb_flights_leave(struct evb_flights *flights)
{
    atomic_fetch_sub(&flights->working, 1);
}

int evb_flights_hops(const struct evb_flights *flights)
{
    for (int hops = 0; hops <= EVB_HOPS_MOST; hops++)
        if (atomic_load(&flights->by_hops[hops]) > 0)
            return hops;
    return -1;
}
