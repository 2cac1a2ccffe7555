/* complete.c - the entry points that complete a delivered event. Any thread. */
#include "base/clock.h"
#include "base/err.h"
#include "base/signalled.h"
#include "base/thread.h"
#include "event/event.h"
#include <evbus.h>

static int complete(evbus_event *event, struct evb_result result, const char *call)
{
    if (result.delay_ms < -1)
        return evb_fail(EVBUS_EINVAL, "%s: a delay of %d ms: 0 or more, -1 for group.retry.delay",
                        call, (int)result.delay_ms);
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "%s: no event (NULL)", call);
    if (!event->delivery)
        return evb_fail(EVBUS_EINVAL,
                        "%s: the event was not delivered to a group (group=) or to a subscription "
                        "with retries= or ack=explicit",
                        call);
    if (event->delivery->is_job && evb_signalled_halt()) /* the others end in evb_call_end() */
        result = (struct evb_result){.answer = EVB_ANSWER_NOT_CALLED};
    int rc = event->delivery->door->answer(event, &result);
    if (rc == 0 && (result.answer != EVB_ANSWER_FAILED || result.permanent))
        atomic_store(&event->delivery->repeats, result.answer == EVB_ANSWER_NOT_CALLED);
    return rc;
}

int evbus_event_attempt(const evbus_event *event)
{
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "evbus_event_attempt: no event (NULL)");
    return event->delivery ? event->delivery->attempt : 1;
}

static struct evb_delivery *innermost(const evbus_event *event)
{
    while (event->base && event->base->delivery) /* ack=explicit wraps the group's delivery */
        event = event->base;
    return event->delivery;
}

static bool report_last_run(const evbus_event *event)
{
    char state = EVB_LAST_IF_CRASH;
    atomic_compare_exchange_strong(&innermost(event)->last_run, &state, EVB_LAST_REPORTED);
    return state != EVB_LAST_NO;
}

/* Once true, it holds for any delay that the handler then chooses: it may refuse the request. */
static bool is_too_late_to_retry(const evbus_event *event)
{
    _Atomic int64_t *shared = &innermost(event)->retry_by_ms;
    int64_t by_ms = atomic_load(shared);
    if (by_ms > 0 && evb_clock_us() / 1000 >= by_ms)
        atomic_compare_exchange_strong(shared, &by_ms, EVB_RETRY_TOO_LATE);
    return atomic_load(shared) == EVB_RETRY_TOO_LATE;
}

int evbus_event_is_last_attempt(const evbus_event *event)
{
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "evbus_event_is_last_attempt: no event (NULL)");
    return !event->delivery || !atomic_load(&event->delivery->repeats) ||
           is_too_late_to_retry(event) || report_last_run(event);
}

int evbus_event_ack(evbus_event *event)
{
    return complete(event, (struct evb_result){.answer = EVB_ANSWER_HANDLED}, __func__);
}

int evbus_event_nack(evbus_event *event, int delay_ms)
{
    return complete(event, (struct evb_result){EVB_ANSWER_FAILED, delay_ms, NULL, false}, __func__);
}

int evbus_event_fail(evbus_event *event, int delay_ms, const char *reason)
{
    /* Only the handler's return value can fail such an event, and the log then has the reason. */
    bool is_for_log = event && !event->delivery && evb_thread_known && evb_thread_known->handling;
    if (is_for_log && reason) /* first, because it may be the last error */
        evb_failure_set_reason(evb_thread_known->handling, reason);
    int rc =
        complete(event, (struct evb_result){EVB_ANSWER_FAILED, delay_ms, reason, false}, __func__);
    if (is_for_log)
        evb_none(EVB_NO_DELIVERY);
    return rc;
}

int evbus_event_reject(evbus_event *event, const char *reason)
{
    return complete(event, (struct evb_result){EVB_ANSWER_FAILED, -1, reason, true}, __func__);
}

int evbus_event_return(evbus_event *event)
{
    return complete(event, (struct evb_result){.answer = EVB_ANSWER_NOT_CALLED}, __func__);
}

int evbus_event_postpone(evbus_event *event, int delay_ms)
{
    struct evb_result result = {.answer = EVB_ANSWER_NOT_CALLED,
                                .delay_ms = delay_ms > 0 ? delay_ms : 1};
    if (delay_ms < 0)
        return evb_fail(EVBUS_EINVAL, "%s: a delay of %d ms: it must be 0 or more", __func__,
                        delay_ms);
    if (event && !(event->delivery && innermost(event)->is_job))
        return evb_fail(EVBUS_EINVAL,
                        "%s: only a group's job (group=) can be postponed; with retries=, fail the "
                        "event with a delay instead",
                        __func__);
    return complete(event, result, __func__);
}

int evbus_events_finish(evbus_event *const *events, int count)
{
    if (count < 0 || (count > 0 && !events))
        return evb_fail(EVBUS_EINVAL, "evbus_events_finish: needs events, and count >= 0");
    for (int i = 0; i < count; i++) {
        if (events[i] && events[i]->delivery)
            evbus_event_ack(events[i]);
        evbus_event_unref(events[i]);
    }
    return 0;
}
