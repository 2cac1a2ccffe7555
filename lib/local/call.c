/* call.c - runs the stages around a handler call; the stage of limit=. Any thread. */
#include "local/call.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/signalled.h"
#include "local/shortage.h"
#include <assert.h>

static const struct evb_result not_called = {.answer = EVB_ANSWER_NOT_CALLED};

/* Ends the stages from `first` outwards. */
static void end_from(struct evb_call *call, int first, const struct evb_result *result)
{
    const struct evb_sub_extra *extra = call->sub->extra;
    for (int i = first; i < extra->stage_count; i++)
        extra->stage[i]->end(call, result);
    evbus_event_unref(call->view);
    call->view = NULL;
}

/* The `fn` of a subscription with stages. */
static int call_staged(evbus_sub *sub, evbus_event *event, void *user)
{
    struct evb_call call = {.sub = sub, .event = event};
    if (!evb_call_begin(&call))
        return EVB_CALL_NONE;
    if (event->exchange)
        evb_overload_note_start(&sub->overload, event);
    evb_sub_note_return(0);
    struct evb_thread *thread = evb_thread_known; /* the caller has made it */
    thread->published = 0;
    int rc = call.returned = sub->extra->handler(sub, call.view ? call.view : event, user);
    call.returns_published = rc > 0 && rc == thread->published;
    evb_sub_note_return(rc);
    bool deferred = rc == EVBUS_LATER && sub->source == EVB_SOURCE_GROUP;
    struct evb_result result = {.answer = EVB_ANSWER_NONE, .delay_ms = -1};
    if (!deferred)
        result.answer = rc == 0 ? EVB_ANSWER_HANDLED : EVB_ANSWER_FAILED;
    if (sub->extra->retry)
        sub->extra->retry->take_answer(&call, &result);
    evb_call_end(&call, &result);
    /* "delivered" counts return values, whatever the outcome of the job. */
    if (sub->source == EVB_SOURCE_GROUP && result.answer != EVB_ANSWER_FAILED)
        atomic_fetch_add_explicit(&sub->delivered_elsewhere, 1, memory_order_relaxed);
    if (call.outcome == EVB_ANSWER_FAILED)
        return result.answer == EVB_ANSWER_FAILED && rc != 0 && rc != EVB_CALL_NONE
                   ? rc
                   : EVB_CALL_FAILED;
    if (call.outcome == EVB_ANSWER_NOT_CALLED || call.is_poll)
        return EVB_CALL_NONE;
    return sub->source == EVB_SOURCE_GROUP ? EVB_CALL_JOB : 0;
}

int evb_sub_add_stage(evbus_sub *sub, const struct evb_stage *stage)
{
    int rc = evb_sub_make_extra(sub);
    if (rc != 0)
        return rc;
    struct evb_sub_extra *extra = sub->extra;
    assert(extra->stage_count < EVB_SUB_STAGES);
    if (extra->stage_count == 0)
        extra->handler = sub->fn;
    extra->stage[extra->stage_count++] = stage;
    sub->fn = call_staged;
    sub->guarded = true;
    return 0;
}

static bool begin_limited(struct evb_call *call)
{
    struct evb_limit *limit = call->sub->limit;
    int64_t begun = atomic_load(&limit->begun);
    if (call->is_poll || call->is_expired)
        return true;
    while (begun < limit->most)
        if (atomic_compare_exchange_weak(&limit->begun, &begun, begun + 1))
            return true;
    return false;
}

/* The subscription ends with the last call that returns, which need not be the last that began. */
static void end_limited(struct evb_call *call, const struct evb_result *result)
{
    struct evb_limit *limit = call->sub->limit;
    if (call->is_poll || call->is_expired)
        return;
    if (result->answer == EVB_ANSWER_NOT_CALLED || call->is_skipped)
        atomic_fetch_sub(&limit->begun, 1);
    else if (atomic_fetch_add(&limit->done, 1) + 1 == limit->most)
        evb_sub_end(call->sub);
}

int evb_sub_set_limit(evbus_sub *sub, int64_t most, void (*leave)(evbus_sub *sub))
{
    static const struct evb_stage limited = {begin_limited, end_limited};
    sub->limit = evb_calloc(1, sizeof *sub->limit);
    if (!sub->limit)
        return evb_fail_memory();
    sub->limit->most = most;
    sub->limit->leave = leave;
    return evb_sub_add_stage(sub, &limited);
}

bool evb_call_begin(struct evb_call *call)
{
    const struct evb_sub_extra *extra = call->sub->extra;
    call->is_expired = evb_sub_is_expired(call->sub, call->event);
    if (extra->retry)
        extra->retry->prepare_call(call);
    for (int i = extra->stage_count - 1; i >= 0; i--)
        if (extra->stage[i]->begin && !extra->stage[i]->begin(call)) {
            end_from(call, i + 1, &not_called);
            if (extra->retry)
                extra->retry->cancel_call(call);
            return false;
        }
    if (extra->retry)
        extra->retry->begin_call(call);
    if (call->is_expired || call->is_skipped) {
        end_from(call, 0, &(struct evb_result){.answer = EVB_ANSWER_HANDLED});
        return false;
    }
    if (evb_event_input(call->event)) {
        evb_shortage_begin(call->event->input);
        evb_flow_count_calls(call->event->input->sub->extra->flow, 1);
    }
    return true;
}

void evb_call_end(struct evb_call *call, const struct evb_result *result)
{
    if ((evb_event_input(call->event) || call->claim) && evb_signalled_halt())
        result = &not_called;
    if (evb_event_input(call->event))
        evb_flow_count_calls(call->event->input->sub->extra->flow, -1);
    call->outcome = result->answer;
    if (call->sub->extra->retry && call->sub->extra->retry->end_call(call, result))
        end_from(call, 0, &not_called);
    else
        end_from(call, 0, result);
}
