/* retrier.c - see retrier.h. */
#include "local/retrier.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/drop.h"
#include "base/err.h"
#include "base/err_assert.h"
#include "base/fork.h"
#include "base/json.h"
#include "base/map.h"
#include "base/minmax.h"
#include "base/plural.h"
#include "base/timer.h"
#include "local/explicit.h"
#include "local/follow_up.h"
#include "local/shortage.h"
#include <limits.h>
#include <stdio.h>
#include <string.h>

enum {
    REASON_TEXT = 120,
    DETAIL_TEXT = 560,
    ROUTINE_FAILURES = 2, /* failures of one event that cause no warning */
    STALLED_MS = 10000,   /* an event that is retried for longer stalls its subscription */
    NO_ROOM_MS = 50       /* the delay after a failure for lack of room */
};

/* The attempts for one event. Each attempt has an alias of the event with an input of its own. */
struct attempts {
    struct evb_delivery delivery;
    atomic_int refs;         /* the events that have `delivery` */
    atomic_bool is_unwanted; /* see evb_retrier_skip() */

    /* fixed after init */
    struct evb_retrier *retrier; /* this struct holds a reference to its subscription */
    evbus_event *event;          /* borrowed from the aliases */

    /* owned by the thread that calls the handler, or during the backoff by the loop */
    evbus_event *next;          /* ref: the alias for the next attempt; NULL: no retry is planned */
    struct evb_lane_item *item; /* borrowed from the lanes; NULL: deliver=loop */
    struct evb_input *refused;  /* ref: the input of an excused attempt, until the next; or NULL */
    struct evb_node waiting;
    _Atomic int64_t due_ms; /* atomic, because other threads reach it through `failing` */
    unsigned interruptions; /* the retrier's `interruptions` when the call began */
    bool is_final;          /* the bus is closing, and no successor could get the event */
    bool is_excused;        /* the last failure was for lack of room */
    bool returns_published; /* the handler has returned a publish result: no retry follows */

    /* under the lock of `retrier` */
    struct evb_node failing;
    int failures;
    int64_t first_failure_ms; /* monotonic */
    bool is_open;             /* the running handler may still complete the event */
    struct evb_result answer; /* the result with which the handler completed the event */
    char reason[REASON_TEXT];
};

static const struct evb_delivery_door door;

/* NULL: the event is not retried. */
static struct attempts *attempts_of(const evbus_event *event)
{
    if (!event->delivery || event->delivery->door != &door)
        return NULL;
    return evb_container(event->delivery, struct attempts, delivery);
}

/* ---- the event that the handler gets ---- */

static bool is_inherited(const struct attempts *attempts)
{
    return attempts->retrier->sub->generation != evb_fork_generation();
}

static void stop_failing(struct attempts *attempts)
{
    pthread_mutex_lock(&attempts->retrier->lock);
    evb_list_remove(&attempts->failing);
    pthread_mutex_unlock(&attempts->retrier->lock);
}

/* Lock held. */
static void set_reason(struct attempts *attempts, const char *reason)
{
    if (reason != attempts->reason)
        evb_text_shorten(attempts->reason, sizeof attempts->reason, reason ? reason : "");
    evb_text_tame(attempts->reason);
}

static int answer(evbus_event *event, const struct evb_result *result)
{
    struct attempts *attempts = attempts_of(event);
    if (is_inherited(attempts))
        return evb_fail(EVBUS_EFORK, "the event was delivered to the parent process");
    pthread_mutex_lock(&attempts->retrier->lock);
    bool was_open = attempts->is_open;
    attempts->is_open = false;
    if (was_open) {
        set_reason(attempts, result->reason);
        attempts->answer = *result;
        attempts->answer.reason = attempts->reason;
    }
    pthread_mutex_unlock(&attempts->retrier->lock);
    return was_open ? 0 : evb_fail(EVBUS_ENOENT, "the event has been completed already");
}

static void gone(struct evb_delivery *delivery)
{
    struct attempts *attempts = evb_container(delivery, struct attempts, delivery);
    evbus_sub *sub = attempts->retrier->sub;
    if (is_inherited(attempts) || atomic_fetch_sub(&attempts->refs, 1) != 1)
        return;
    stop_failing(attempts);
    evb_input_unref(attempts->refused);
    evb_free(attempts);
    evb_sub_unref(sub);
}

static const struct evb_delivery_door door = {NULL, answer, gone};

static evbus_event *share(struct attempts *attempts, evbus_event *alias)
{
    atomic_fetch_add(&attempts->refs, 1);
    alias->delivery = &attempts->delivery;
    return alias;
}

static evbus_event *wrap(evbus_sub *sub, evbus_event *event)
{
    if (evb_event_is_request(event))
        return event;
    struct attempts *attempts = evb_calloc(1, sizeof *attempts);
    evbus_event *alias = attempts ? evb_event_alias(event) : NULL;
    if (alias) {
        attempts->delivery = (struct evb_delivery){.door = &door, .attempt = 1};
        attempts->retrier = sub->extra->retrier;
        attempts->event = event;
        evb_list_init(&attempts->failing);
        evb_sub_ref(sub);
        share(attempts, alias)->size = event->size;
    } else {
        evb_free(attempts);
    }
    evbus_event_unref(event);
    return alias;
}

/* The follow-ups of the failed attempt must not affect the next attempt. NULL: no memory. */
static evbus_event *alias_with_new_input(struct attempts *attempts)
{
    const struct evb_input *first = evb_event_input(attempts->event);
    evbus_event *alias = first ? evb_event_alias(attempts->event) : NULL;
    if (!alias)
        return NULL;
    evb_input_unref(alias->input);
    if (!evb_input_attach(alias, first->sub)) {
        evbus_event_unref(alias);
        return NULL;
    }
    alias->input->term = first->term;
    alias->size = attempts->event->size;
    return share(attempts, alias);
}

/* ---- a call ---- */

static bool has_retry(const struct attempts *attempts)
{
    return attempts->delivery.attempt <= attempts->retrier->plan.most && !attempts->is_final;
}

static void prepare_call(const struct evb_call *call)
{
    struct attempts *attempts = attempts_of(call->event);
    if (attempts)
        attempts->interruptions = atomic_load(&attempts->retrier->interruptions);
}

static void skip_call(struct attempts *attempts, struct evb_call *call)
{
    struct evb_retrier *retrier = attempts->retrier;
    const char *id = evbus_event_id(attempts->event);
    call->is_skipped = true;
    evb_log(retrier->log, EVB_LOG_GAP, "event %s of type %s is skipped at an operator's request",
            id, attempts->event->type.ptr);
    pthread_mutex_lock(&retrier->lock);
    retrier->skipped = evb_hash(id, strlen(id));
    evb_list_remove(&attempts->failing);
    pthread_mutex_unlock(&retrier->lock);
}

static void begin_call(struct evb_call *call)
{
    struct attempts *attempts = attempts_of(call->event);
    if (!attempts)
        return;
    if (atomic_load(&attempts->is_unwanted)) {
        skip_call(attempts, call);
        return;
    }
    if (call->view && !call->view->delivery)
        share(attempts, call->view);
    atomic_store(&attempts->delivery.repeats, has_retry(attempts));
    pthread_mutex_lock(&attempts->retrier->lock);
    attempts->is_open = !call->sub->extra->explicit;
    attempts->answer.answer = EVB_ANSWER_NONE;
    attempts->returns_published = false;
    pthread_mutex_unlock(&attempts->retrier->lock);
}

static void cancel_call(const struct evb_call *call)
{
    if (attempts_of(call->event))
        stop_failing(attempts_of(call->event));
}

static void take_answer(const struct evb_call *call, struct evb_result *result)
{
    struct attempts *attempts = attempts_of(call->event);
    if (!attempts)
        return;
    pthread_mutex_lock(&attempts->retrier->lock);
    attempts->is_open = false;
    if (attempts->answer.answer != EVB_ANSWER_NONE)
        *result = attempts->answer;
    else /* a handler that ends with `return evbus_publish(...)` would publish for ever */
        attempts->returns_published =
            call->returns_published && !attempts->retrier->plan.retries_published;
    pthread_mutex_unlock(&attempts->retrier->lock);
}

/* Lock held. */
static void describe(const struct attempts *attempts, char *text, size_t room)
{
    const evbus_event *event = attempts->event;
    snprintf(text, room, "event %s of type %.128s has failed %d %s%s%s", evbus_event_id(event),
             event->type.ptr, attempts->failures, evb_plural(attempts->failures, "time", "times"),
             attempts->reason[0] ? ": " : "", attempts->reason);
}

static void note_failure(struct attempts *attempts, const evbus_event *event, const char *reason,
                         bool is_retried)
{
    struct evb_retrier *retrier = attempts->retrier;
    char detail[DETAIL_TEXT];
    pthread_mutex_lock(&retrier->lock);
    int failures = attempts->failures = attempts->delivery.attempt;
    if (failures == 1)
        attempts->first_failure_ms = evb_clock_mono_ms();
    set_reason(attempts, reason);
    describe(attempts, detail, sizeof detail);
    if (is_retried && evb_list_empty(&attempts->failing))
        evb_list_push(&retrier->failing, &attempts->failing);
    pthread_mutex_unlock(&retrier->lock);
    enum evb_drop_cause cause = !is_retried                   ? EVB_DROP_SKIPPED
                                : failures > ROUTINE_FAILURES ? EVB_DROP_STILL_FAILING
                                                              : EVB_DROP_JOB_RETRIED;
    evb_drop(retrier->sub->metrics, &(struct evb_drop){cause, 1, .counted = true, .detail = detail,
                                                       .sub = retrier->sub, .failed = event});
}

static void ignore_follow_ups(struct evb_input *, bool)
{
}

/* Returns the delay before the next attempt, or -1 if there is none. */
static int64_t judge_failure(struct attempts *attempts, struct evb_call *call,
                             const struct evb_result *result)
{
    int attempt = attempts->delivery.attempt;
    struct evb_input *input = evb_event_input(call->event);
    attempts->is_excused = !attempts->is_final && evb_shortage_excuses(input, result);
    if (attempts->is_excused) {
        evb_input_await(input, ignore_follow_ups); /* for flow control */
        attempts->refused = evb_input_ref(input);
        call->outcome = EVB_ANSWER_NOT_CALLED;
        return NO_ROOM_MS;
    }
    bool is_retried = has_retry(attempts) && !result->permanent && !attempts->returns_published;
    note_failure(attempts, call->event, result->reason, is_retried);
    if (!is_retried)
        return -1;
    attempts->delivery.attempt += attempt < INT_MAX;
    if (result->delay_ms >= 0)
        return result->delay_ms;
    const struct evb_retry_plan *plan = &attempts->retrier->plan;
    int64_t delay_ms = evb_min(evb_backoff_retry_ms(plan->delay_ms, attempt), plan->longest_ms);
    return plan->has_jitter ? evb_backoff_add_jitter(delay_ms) : delay_ms;
}

static bool end_call(struct evb_call *call, const struct evb_result *result)
{
    struct attempts *attempts = attempts_of(call->event);
    bool failed = result->answer == EVB_ANSWER_FAILED;
    bool returned = result->answer == EVB_ANSWER_NOT_CALLED;
    if (!attempts || (returned && call->sub->extra->explicit)) /* explicit.c requeues it */
        return false;
    int64_t delay_ms = -1;
    if (failed)
        delay_ms = judge_failure(attempts, call, result);
    else if (returned && !attempts->is_final)
        delay_ms = 0;
    if (delay_ms < 0) {
        stop_failing(attempts);
        return false;
    }
    attempts->due_ms = evb_clock_mono_ms() + delay_ms;
    attempts->next = alias_with_new_input(attempts);
    if (attempts->next)
        evb_input_close(evb_event_input(call->event));
    else
        attempts->next = evbus_event_ref(call->event);
    return true;
}

/* ---- the backoff ---- */

/* The subscription's lock is held. */
static void begin_backoff(struct attempts *attempts, struct evb_lane_item *item)
{
    struct evb_retrier *retrier = attempts->retrier;
    if (attempts->interruptions != atomic_load(&retrier->interruptions) ||
        atomic_load(&attempts->is_unwanted))
        attempts->due_ms = 0;
    retrier->due_ms = evb_min(retrier->due_ms, attempts->due_ms);
    attempts->item = item;
    evb_list_push(&retrier->waiting, &attempts->waiting);
    if (item)
        evb_lanes_hold(retrier->sub->lanes, item, attempts->next);
    else
        retrier->sub->backlog->is_held = true;
}

static bool keep(evbus_sub *sub, evbus_event *event, struct evb_lane_item *item)
{
    struct attempts *attempts = attempts_of(event);
    evbus_event *next = attempts ? attempts->next : NULL;
    if (!next)
        return false;
    pthread_mutex_lock(&sub->lock);
    bool is_live = atomic_load(&sub->state) == EVB_SUB_LIVE;
    if (is_live)
        begin_backoff(attempts, item);
    pthread_mutex_unlock(&sub->lock);
    if (is_live) {
        sub->roomy(sub->keeper);
    } else {
        attempts->next = NULL;
        evbus_event_unref(next);
    }
    return is_live;
}

/* Makes the event the next one of its key. `attempts` may be freed before this function returns. */
static void end_backoff(struct attempts *attempts)
{
    evbus_sub *sub = attempts->retrier->sub;
    struct evb_lane_item *item = attempts->item;
    evbus_event *next = attempts->next;
    EVB_ASSERT(next != NULL);
    attempts->next = NULL;
    evb_input_unref(attempts->refused);
    attempts->refused = NULL;
    pthread_mutex_lock(&sub->lock);
    if (item) {
        evb_lanes_resume(sub->lanes, item);
    } else {
        EVB_ASSERT(sub->backlog->is_held && !sub->backlog->retried);
        sub->backlog->retried = next;
        sub->backlog->is_held = false;
    }
    pthread_mutex_unlock(&sub->lock);
    if (!item)
        evb_loop_post(sub->loop, &sub->backlog->job);
}

/* The follow-ups of an excused attempt would take the room that the next attempt needs. And after a
 * pause that found no room, other keys go first: they may not need it. */
static bool must_yield(const struct evb_input *refused)
{
    const struct evb_flow *flow = evb_flow_of(refused);
    return atomic_load(&refused->unsafe) > 0 ||
           (atomic_load(&flow->is_stuck) && evb_flow_waits_for_room(flow));
}

/* A due time of 0, like a `now_ms` of INT64_MAX, ends the backoff regardless. */
static int64_t update_due_ms(struct attempts *attempts, int64_t now_ms)
{
    if (attempts->refused && attempts->due_ms > 0 && now_ms < INT64_MAX &&
        must_yield(attempts->refused))
        attempts->due_ms = now_ms + NO_ROOM_MS;
    return attempts->due_ms;
}

/* Moves the events that are due to `due`, newest first, which the lanes can insert fastest. Returns
 * the time at which the next event is due. */
static int64_t take_due(struct evb_retrier *retrier, int64_t now_ms, struct evb_node *due)
{
    evb_list_init(due);
    pthread_mutex_lock(&retrier->sub->lock);
    if (retrier->due_ms <= now_ms) {
        retrier->due_ms = INT64_MAX;
        EVB_LIST_EACH(&retrier->waiting, node) {
            int64_t due_ms = update_due_ms(evb_container(node, struct attempts, waiting), now_ms);
            if (due_ms <= now_ms) {
                evb_list_remove(node);
                evb_list_insert(due->next, node);
            } else if (due_ms < retrier->due_ms) {
                retrier->due_ms = due_ms;
            }
        }
    }
    int64_t next_ms = retrier->due_ms;
    pthread_mutex_unlock(&retrier->sub->lock);
    return next_ms;
}

static void end_backoffs(evbus_sub *sub, struct evb_node *due)
{
    if (evb_list_empty(due))
        return;
    EVB_LIST_EACH(due, node)
        end_backoff(evb_container(node, struct attempts, waiting));
    if (sub->extra->explicit && atomic_load(&sub->state) == EVB_SUB_ENDED)
        evb_explicit_clear(sub);
    else if (sub->lanes)
        evb_sub_recruit(sub);
}

void evb_retrier_init(struct evb_retrier *retrier, evbus_sub *sub, struct evb_log *log,
                      struct evb_retry_plan plan)
{
    static const struct evb_retry_hooks hooks = {wrap,        prepare_call, begin_call, cancel_call,
                                                 take_answer, end_call,     keep};
    *retrier = (struct evb_retrier){.sub = sub, .log = log, .plan = plan, .due_ms = INT64_MAX};
    evb_list_init(&retrier->waiting);
    evb_list_init(&retrier->failing);
    pthread_mutex_init(&retrier->lock, NULL);
    sub->extra->retry = &hooks;
    sub->extra->retrier = retrier;
}

void evb_retrier_fini(struct evb_retrier *retrier)
{
    pthread_mutex_destroy(&retrier->lock);
}

int64_t evb_retrier_resume(struct evb_retrier *retrier, int64_t now_ms)
{
    struct evb_node due;
    int64_t next_ms = take_due(retrier, now_ms, &due);
    end_backoffs(retrier->sub, &due);
    return next_ms;
}

bool evb_retrier_find_pauses(struct evb_retrier *retrier, bool ends)
{
    bool any = false;
    pthread_mutex_lock(&retrier->sub->lock);
    EVB_LIST_EACH(&retrier->waiting, node) {
        struct attempts *attempts = evb_container(node, struct attempts, waiting);
        any |= attempts->is_excused;
        if (ends && attempts->is_excused)
            attempts->due_ms = retrier->due_ms = 0;
    }
    pthread_mutex_unlock(&retrier->sub->lock);
    if (ends)
        evb_retrier_resume(retrier, 0);
    return any;
}

void evb_retrier_interrupt(struct evb_retrier *retrier)
{
    atomic_fetch_add(&retrier->interruptions, 1);
    evb_retrier_resume(retrier, INT64_MAX);
}

bool evb_retrier_close(struct evb_retrier *retrier,
                       bool (*leave)(evbus_sub *sub, evbus_event *event))
{
    struct evb_node due;
    take_due(retrier, INT64_MAX, &due);
    bool any = !evb_list_empty(&due);
    EVB_LIST_EACH(&due, node) {
        struct attempts *attempts = evb_container(node, struct attempts, waiting);
        attempts->is_final = !leave(retrier->sub, attempts->next);
    }
    end_backoffs(retrier->sub, &due);
    return any;
}

enum evb_skip_state evb_retrier_skip(struct evb_retrier *retrier, const char *id)
{
    if (!retrier)
        return EVB_SKIP_UNKNOWN;
    pthread_mutex_lock(&retrier->lock);
    enum evb_skip_state state =
        retrier->skipped == evb_hash(id, strlen(id)) ? EVB_SKIP_DONE : EVB_SKIP_UNKNOWN;
    EVB_LIST_EACH(&retrier->failing, node) {
        struct attempts *attempts = evb_container(node, struct attempts, failing);
        if (strcmp(evbus_event_id(attempts->event), id) != 0)
            continue;
        atomic_store(&attempts->is_unwanted, true);
        attempts->due_ms = 0;
        state = EVB_SKIP_PENDING;
    }
    pthread_mutex_unlock(&retrier->lock);
    pthread_mutex_lock(&retrier->sub->lock);
    retrier->due_ms = 0;
    pthread_mutex_unlock(&retrier->sub->lock);
    evb_retrier_resume(retrier, 0);
    return state;
}

/* Avoids end_backoffs(), which would start workers for the events that are being discarded. */
void evb_retrier_discard(struct evb_retrier *retrier)
{
    evbus_sub *sub = retrier->sub;
    struct evb_node due;
    take_due(retrier, INT64_MAX, &due);
    EVB_LIST_EACH(&due, node)
        end_backoff(evb_container(node, struct attempts, waiting));
    pthread_mutex_lock(&sub->lock);
    evbus_event *retried = sub->backlog ? sub->backlog->retried : NULL;
    if (retried)
        sub->backlog->retried = NULL;
    pthread_mutex_unlock(&sub->lock);
    evbus_event_unref(retried);
    evb_sub_withdraw(sub, NULL, NULL);
}

bool evb_retrier_has_failing(struct evb_retrier *retrier)
{
    if (!retrier)
        return false;
    pthread_mutex_lock(&retrier->lock);
    bool any = !evb_list_empty(&retrier->failing);
    pthread_mutex_unlock(&retrier->lock);
    return any;
}

/* Lock held. */
static void describe_with_due_time(const struct attempts *attempts, char *text, size_t room)
{
    char failure[DETAIL_TEXT];
    long long left_ms = attempts->due_ms - evb_clock_mono_ms();
    describe(attempts, failure, sizeof failure);
    if (left_ms > 0)
        snprintf(text, room, "%s; the next attempt is due in %lld s", failure,
                 (left_ms + 999) / 1000);
    else
        snprintf(text, room, "%s; the next attempt is due now or running", failure);
}

bool evb_retrier_describe_stall(struct evb_retrier *retrier, char *text, size_t room)
{
    int64_t now_ms = evb_clock_mono_ms();
    bool is_stalled = false;
    pthread_mutex_lock(&retrier->lock);
    EVB_LIST_EACH(&retrier->failing, node) {
        const struct attempts *attempts = evb_container(node, struct attempts, failing);
        int64_t limit_ms = attempts->first_failure_ms + STALLED_MS;
        is_stalled = attempts->due_ms > limit_ms || now_ms > limit_ms;
        if (is_stalled) {
            describe_with_due_time(attempts, text, room);
            break;
        }
    }
    pthread_mutex_unlock(&retrier->lock);
    return is_stalled;
}
