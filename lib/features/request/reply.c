/*
 * reply.c - answering. A reply to this very bus's own request goes straight to its table; any other
 * through the outbox to the asker's own channel, for as long as the asker waits. Any thread.
 */
#include "base/alloc.h"
#include "base/err.h"
#include "bus/publish.h"
#include "features/request/request.h"
#include "local/sub.h"
#include <stdio.h>
#include <string.h>

struct own_reply { /* on its way to the loop */
    struct evb_job job;
    struct evbus *bus;  /* borrowed: its loop has the job before it ends */
    evbus_event *reply; /* ref */
};

static void arrive(struct evb_job *job)
{
    struct own_reply *own = evb_container(job, struct own_reply, job);
    atomic_fetch_sub(&evb_requests_of(own->bus)->own_replies, 1);
    evb_request_answered(own->bus, own->reply);
    evbus_event_unref(own->reply);
    evb_free(own);
}

static int send_here(struct evbus *bus, evbus_event *reply)
{
    int64_t most = evb_config_number(bus->config, EVB_CFG_REQUEST_PENDING);
    struct evb_requests *requests = evb_requests_of(bus);
    struct own_reply *own = evb_alloc(sizeof *own);
    if (!own)
        return evb_fail_memory();
    if (atomic_fetch_add(&requests->own_replies, 1) >= most) {
        atomic_fetch_sub(&requests->own_replies, 1);
        evb_free(own);
        return evb_fail(EVBUS_EFULL, "%lld replies wait for the loop (request.pending)",
                        (long long)most);
    }
    *own = (struct own_reply){{NULL, arrive}, bus, evbus_event_ref(reply)};
    evb_loop_post(&bus->loop, &own->job);
    return 0;
}

static int send_away(struct evbus *bus, const evbus_event *request, evbus_event *reply,
                     int64_t left_ms)
{
    struct evb_publish_extra extra = {.channel = request->exchange->reply_to,
                                      .ttl_ms = left_ms == INT64_MAX ? 0 : left_ms,
                                      .frozen = true,
                                      .must_fit = true};
    struct evb_publish publish = {.extra = &extra};
    if (!bus->wants_redis)
        return evb_fail(EVBUS_EAWAY,
                        "the request came from another process, and this bus has no Redis");
    return evb_publish_post(bus, reply, EVB_FROM_REDIS, EVBUS_NO_HISTORY, &publish);
}

static bool is_own(const struct evbus *bus, const char *channel)
{
    return strcmp(channel, evb_partition_of_inbox(bus->partition, channel)->inbox) == 0;
}

/* A request is work in progress, whichever thread answers it. */
static int check_bus(const struct evbus *bus)
{
    return evb_bus_check(bus, true) == 0 && atomic_load(&bus->state) < EVB_BUS_SEALED
               ? 0
               : evb_bus_refuse(bus);
}

/* Holds the state while it posts, as publishing does. */
static int send(struct evbus *bus, const evbus_event *request, evbus_event *reply, int64_t left_ms)
{
    struct evb_thread *thread = evb_thread_self();
    if (!thread)
        return EVBUS_ENOMEM;
    evb_hazard_hold(thread, &bus->state);
    int rc = check_bus(bus);
    if (rc == 0)
        rc = is_own(bus, request->exchange->reply_to.ptr) ? send_here(bus, reply)
                                                          : send_away(bus, request, reply, left_ms);
    evb_hazard_release(thread);
    return rc;
}

/* Which pieces a reply that was refused gives back. */
struct made {
    struct evb_exchange *before;
    const char *correlation;
};

static int keep(evbus_event *reply, struct evb_text *field, const char *text, size_t length)
{
    field->ptr = evb_event_keep(reply, text, length);
    field->length = field->ptr ? (uint32_t)length : 0;
    return field->ptr ? 0 : evbus_last_code();
}

/* The reply is frozen, and nobody's yet. */
static int address(const evbus_event *request, evbus_event *reply, const char *id,
                   const char *refusal, struct made *made)
{
    struct evb_text correlation = evb_event_correlation(request);
    struct evb_exchange *exchange = evb_event_exchange(reply);
    if (!exchange)
        return evbus_last_code();
    reply->exchange = exchange;
    int rc = keep(reply, &exchange->in_reply_to, id, strlen(id));
    if (rc == 0 && refusal)
        rc = keep(reply, &exchange->error, refusal, strlen(refusal));
    if (rc != 0 || reply->correlation.ptr)
        return rc;
    rc = keep(reply, &reply->correlation, correlation.ptr, correlation.length);
    made->correlation = reply->correlation.ptr;
    return rc;
}

/* As if it had never been given. */
static void give_up(evbus_event *reply, const struct made *made)
{
    if (made->correlation) {
        evb_event_drop(reply, made->correlation);
        reply->correlation = (struct evb_text){NULL, 0};
    }
    if (reply->exchange != made->before) {
        evb_event_drop(reply, reply->exchange->in_reply_to.ptr);
        evb_event_drop(reply, reply->exchange->error.ptr);
        evb_event_drop(reply, reply->exchange);
    }
    reply->exchange = made->before;
    evb_event_thaw(reply);
}

static int answer(struct evbus *bus, const evbus_event *request, evbus_event *reply, const char *id,
                  const char *refusal, int64_t left_ms)
{
    struct made made = {reply->exchange, NULL};
    int rc = evb_event_freeze(reply, bus->node, bus->source);
    if (rc != 0)
        return rc;
    rc = address(request, reply, id, refusal, &made);
    if (rc == 0)
        rc = send(bus, request, reply, left_ms);
    if (rc != 0)
        give_up(reply, &made);
    return rc;
}

static int answer_with_error(struct evbus *bus, const evbus_event *request, const char *id,
                             const char *message, int64_t left_ms)
{
    char refusal[EVB_REFUSAL_MAX + 8];
    size_t length = strnlen(message, sizeof refusal - 1);
    memcpy(refusal, message, length);
    evb_refusal_clean(refusal, length);
    evbus_event *reply = evb_event_make(request->type.ptr, request->type.length, NULL, 0, false);
    if (!reply)
        return evbus_last_code();
    int rc = answer(bus, request, reply, id, refusal, left_ms);
    evbus_event_unref(reply);
    return rc;
}

static void note_answer(struct evbus *bus, const evbus_event *request)
{
    evb_count(&bus->metrics, EVB_COUNT_answered, 1);
    atomic_store(&request->exchange->answered, true);
}

static void measure_run(struct evbus *bus, const evbus_event *request, bool is_late)
{
    const struct evb_handling *call = evb_thread_known ? evb_thread_known->handling : NULL;
    if (evb_overload_note_reply(request, is_late, call && call->event == request))
        evb_log(&bus->log, EVBUS_LOG_WARNING,
                "a responder to %s is overloaded, and skips waiting requests that cannot finish "
                "in time (late_requests): add responders or workers, or send fewer requests and "
                "retries",
                request->type.ptr);
}

/* Answers are sent to no other channels than those of askers, whatever a request wants: what this
 * bus may publish is no business of whoever sent it. */
static int check_request(struct evbus *bus, const evbus_event *request, int64_t *left_ms)
{
    int rc = check_bus(bus);
    if (rc != 0)
        return rc;
    if (!request)
        return evb_fail_null(EVB_NO_EVENT, "no request (NULL)");
    if (!evb_event_is_request(request))
        return evb_fail(EVBUS_EINVAL,
                        "%s is not a request: it was published, not sent by evbus_request()",
                        request->type.ptr);
    const char *channel = request->exchange->reply_to.ptr;
    if (!evb_partition_of_inbox(bus->partition, channel))
        return evb_fail(
            EVBUS_EINVAL, "the request wants its answer on the channel %s: answers go to %.*s...",
            channel, (int)(strlen(bus->partition->inbox) - EVB_NODE_LENGTH), bus->partition->inbox);
    *left_ms = evb_event_time_left_ms(request);
    measure_run(bus, request, *left_ms == 0);
    return *left_ms > 0 ? 0 : evb_fail(EVBUS_ETIMEDOUT, "the request's deadline has passed");
}

int evbus_reply(evbus *bus, const evbus_event *request, evbus_event *reply)
{
    int64_t left_ms;
    int rc = check_request(bus, request, &left_ms);
    if (rc == 0 && !reply)
        rc = evb_fail_null(EVB_NO_EVENT, "no reply (NULL): evbus_event_new() makes one");
    if (rc == 0)
        rc = evb_publish_check_data(bus, reply, bus->wants_redis);
    if (rc == 0)
        rc = answer(bus, request, reply, evbus_event_id(request), NULL, left_ms);
    if (rc == 0)
        note_answer(bus, request);
    return rc;
}

int evbus_reply_error(evbus *bus, const evbus_event *request, const char *message)
{
    int64_t left_ms;
    int rc = check_request(bus, request, &left_ms);
    if (rc == 0 && (!message || !*message))
        rc = evb_fail(EVBUS_EINVAL, "evbus_reply_error: no message (%s)",
                      message ? "empty" : "NULL");
    if (rc == 0)
        rc = answer_with_error(bus, request, evbus_event_id(request), message, left_ms);
    if (rc == 0)
        note_answer(bus, request);
    return rc;
}

void evb_request_failed(struct evbus *bus, const evbus_event *request, const char *message)
{
    char id[EVB_TEXT_MAX + 1];
    int64_t left_ms;
    if (check_request(bus, request, &left_ms) == 0 && left_ms != INT64_MAX &&
        !atomic_load(&request->exchange->answered) &&
        snprintf(id, sizeof id, EVB_FAILED_PREFIX "%s", evbus_event_id(request)) < (int)sizeof id)
        answer_with_error(bus, request, id, message, left_ms);
}
