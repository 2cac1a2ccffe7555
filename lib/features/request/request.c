/*
 * request.c - asking. A request is published as any event, never kept in the history, and waits in
 * the bus's table until the first of: a reply, its deadline, Redis's word that nobody listens, the
 * end of the bus. The doors: any thread; all else: loop.
 *
 * It comes to the table right before its event comes to the outbox, so that no reply and no report
 * is earlier. Its memory lives until both are over, the waiting and the event's report.
 */
#include "features/request/request.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/wait.h"
#include "bus/operation.h"
#include "bus/publish.h"
#include "bus/receive.h"
#include "config/option.h"
#include "event/codec.h"
#include "local/sub_standby.h"
#include "redis/shard/access.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

enum { ENDS_A_TURN = 1024 }; /* then the loop does something else */
enum { OVERDUE_MS = 5000 };  /* a longer wait is diagnosed before its timeout */

struct evb_request {
    struct evb_op op;
    struct evb_pending pending;

    /* fixed after init */
    struct evb_partition *part; /* borrowed: of its event's type */
    evbus_reply_fn fn;
    bool here; /* somebody in this process takes it */

    /* loop only */
    uint64_t changes;   /* of the channels, when it came */
    bool listed;        /* it is in the table */
    bool reported;      /* the event's report was given */
    bool looked_up;     /* its type was looked up in the registry of groups */
    evbus_event *event; /* ref, during that lookup */
    char id[];
};

/* ---- the end of one ---- */

static enum evb_counter counter_of(int error)
{
    switch (error) {
    case 0:
    case EVBUS_EREMOTE:
        return EVB_COUNT_replies;
    case EVBUS_ETIMEDOUT:
        return EVB_COUNT_request_timeouts;
    case EVBUS_ENORESPONDER:
        return EVB_COUNT_no_responder;
    default:
        return EVB_COUNT_request_failures;
    }
}

static void notify(struct evb_op *op, int error, void *reply)
{
    evb_container(op, struct evb_request, op)->fn(reply, error, op->user);
}

static void discard(struct evb_op *op, int error, void *reply)
{
    (void)op;
    (void)error;
    evbus_event_unref(reply);
}

/* A callback borrows the reply; a waiting thread gets a reference. */
static void end(struct evb_request *request, evbus_event *reply, int error)
{
    struct evbus *bus = request->op.bus;
    if (request->listed)
        evb_pendings_remove(&evb_requests_of(bus)->pendings, &request->pending);
    request->listed = false;
    evb_count(&bus->metrics, counter_of(error), 1);
    atomic_fetch_sub(&evb_requests_of(bus)->waiting, 1);
    evb_op_finish(&request->op, error, request->op.has_caller ? evbus_event_ref(reply) : reply);
    if (request->reported)
        evb_op_free(&request->op);
}

static int closed(void)
{
    return evb_fail(EVBUS_ECLOSED, "the bus was closed before a reply came");
}

static struct evb_request *request_of(struct evb_pending *pending)
{
    return evb_container(pending, struct evb_request, pending);
}

static bool close_requests(struct evbus *bus, enum evb_close_phase phase)
{
    const struct evb_requests *requests = evb_requests_of(bus);
    while (phase == EVB_CLOSE_FAIL && requests->pendings.first)
        end(request_of(requests->pendings.first), NULL, closed());
    return true;
}

/* EVBUS_ETIMEDOUT; while Redis is away, why it is. */
static int no_reply(const struct evbus *bus, const char *within)
{
    char why[EVB_FAULT_TEXT];
    if (evb_bus_away(bus, why))
        return evb_fail(EVBUS_ETIMEDOUT, "no reply %s; Redis is unreachable: %s", within, why);
    return evb_fail(EVBUS_ETIMEDOUT, "no reply %s", within);
}

/* ---- deadlines: one timer, which may fire before anybody is due ---- */

static void plan(struct evb_requests *requests)
{
    const struct evb_pending *first = requests->pendings.first;
    if (first && first->deadline_ms != INT64_MAX)
        evb_timer_within(&requests->due, first->deadline_ms - evb_clock_mono_ms() + 1);
}

static void expire(struct evb_request *request)
{
    const char *failure = atomic_load(&request->op.failure);
    end(request, NULL,
        failure ? evbus_set_error(EVBUS_EREMOTE, failure)
                : no_reply(request->op.bus, "before the deadline"));
}

static void on_due(void *user)
{
    struct evb_requests *requests = user;
    struct evb_pending *first;
    int64_t now_ms = evb_clock_mono_ms();
    for (int n = 0;
         n < ENDS_A_TURN && (first = requests->pendings.first) && first->deadline_ms <= now_ms; n++)
        expire(request_of(first));
    plan(requests);
}

static int open_requests(struct evbus *bus)
{
    struct evb_requests *requests = evb_requests_of(bus);
    if (evb_pendings_init(&requests->pendings) != 0)
        return EVBUS_ENOMEM;
    return evb_timer_init(&requests->due, &bus->loop, on_due, requests);
}

static void free_requests(struct evbus *bus)
{
    struct evb_requests *requests = evb_requests_of(bus);
    evb_timer_fini(&requests->due);
    evb_pendings_fini(&requests->pendings);
}

/* ---- replies ---- */

/* False: it is no failure notice. */
static bool take_failure(struct evbus *bus, const struct evb_exchange *notice)
{
    const size_t prefix = sizeof EVB_FAILED_PREFIX - 1;
    const struct evb_text *id = &notice->in_reply_to;
    if (!notice->error.ptr || strncmp(id->ptr, EVB_FAILED_PREFIX, prefix) != 0)
        return false;
    struct evb_pending *pending =
        evb_map_get(&evb_requests_of(bus)->pendings.by_id, id->ptr + prefix, id->length - prefix);
    if (pending && !atomic_load(&request_of(pending)->op.failure))
        atomic_store(&request_of(pending)->op.failure, evb_strdup(notice->error.ptr));
    return true;
}

void evb_request_answered(struct evbus *bus, evbus_event *reply)
{
    const struct evb_exchange *exchange = reply->exchange;
    struct evb_pending *pending =
        evb_map_get(&evb_requests_of(bus)->pendings.by_id, exchange->in_reply_to.ptr,
                    exchange->in_reply_to.length);
    if (!pending) {
        if (!take_failure(bus, exchange))
            evb_count(&bus->metrics, EVB_COUNT_late_replies, 1);
        return;
    }
    if (bus->recent.limit)
        evb_recent_push(&bus->recent, reply);
    if (!exchange->error.ptr)
        end(request_of(pending), reply, 0);
    else
        end(request_of(pending), NULL,
            evbus_set_error(EVBUS_EREMOTE, exchange->error.length
                                               ? exchange->error.ptr
                                               : "the responder refused, and did not say why"));
}

/* Its own type, or one for those that say nothing about it. */
static int read_reply(struct evbus *bus, const struct evb_reply *payload, evbus_event **reply,
                      const char **why)
{
    unsigned flags = EVB_READ_REPLY | (bus->check == EVB_CHECK_NEVER ? 0 : EVB_READ_CHECK);
    if (evb_codec_read(payload->text, payload->length, NULL, 0, bus->max_data,
                       flags | EVB_READ_TYPE, reply, why) == 0)
        return 0;
    return evb_codec_read(payload->text, payload->length, EVB_REPLY_TYPE, sizeof EVB_REPLY_TYPE - 1,
                          bus->max_data, flags, reply, why);
}

static bool on_inbox(struct evbus *bus, const struct evb_reply *payload)
{
    char large[EVB_TOO_LARGE];
    evbus_event *reply;
    const char *why;
    int rc = payload->cut ? EVBUS_ETOOBIG : read_reply(bus, payload, &reply, &why);
    if (rc == EVBUS_ETOOBIG) {
        evb_receive_too_large(bus, payload, large);
        why = large;
    }
    if (rc != 0) {
        evb_bus_misread(bus, rc, bus->partition->inbox, why);
        return true;
    }
    if (!reply->exchange || !reply->exchange->in_reply_to.ptr)
        evb_bus_misread(bus, EVBUS_EPARSE, bus->partition->inbox, "no reply: no inReplyTo");
    else if (evb_type_is_system(reply->type.ptr, reply->type.length))
        evb_bus_complain(bus, EVB_COUNT_forged, bus->partition->inbox,
                         "a reply of the library's own type");
    else
        evb_request_answered(bus, reply);
    evbus_event_unref(reply);
    return true;
}

/* ---- what the event's report tells ---- */

static int no_responder(const evbus_event *event)
{
    return evb_fail(EVBUS_ENORESPONDER, "no responder subscribes to %s", event->type.ptr);
}

/* Nobody has it for certain: what this bus's own channels and patterns count for does not take it,
 * or somebody in this process would. Where these have just changed, or it was sent before and
 * somebody may have heard it then, nobody knows. */
static int judge_receivers(const struct evb_request *request, const evbus_event *event,
                           int64_t receivers)
{
    struct evb_partition *part = request->part;
    struct evb_redis *redis = &part->redis;
    struct evb_subs *subs = evb_redis_subs(redis);
    char channel[2 * EVB_TYPE_MAX + 1];
    size_t length = part->prefix_length + event->type.length;
    memcpy(channel, part->prefix, part->prefix_length);
    memcpy(channel + part->prefix_length, event->type.ptr, event->type.length);
    const char *all = part->all;
    bool known = subs->changes == request->changes &&
                 receivers <= (int64_t)subs->patterns.count + 1 + (all != NULL);
    if (evb_redis_was_resent(redis))
        return 0;
    if (evb_redis_counts_all(redis) &&
        (receivers == 0 ||
         (known && receivers <= evb_subs_matching(subs, channel, length) +
                                    (all ? evb_subs_matching(subs, all, strlen(all)) : 0))))
        return no_responder(event);
    if (!evb_redis_has_inbox(redis))
        return evb_fail(EVBUS_EDENIED,
                        "no reply can come: Redis refuses this bus its own channel %s",
                        part->inbox);
    return 0;
}

/* 0: the request goes on waiting. */
static int judge(const struct evb_request *request, const evbus_event *event, int outcome,
                 int error, int64_t receivers)
{
    char why[512];
    if (request->here)
        return 0;
    if (outcome == EVBUS_ACKED)
        return judge_receivers(request, event, receivers);
    snprintf(why, sizeof why, "%s", evbus_last_error());
    switch (outcome) {
    case EVBUS_LOCAL_DONE:
        return evb_fail(EVBUS_ENORESPONDER, "no responder in this process subscribes to %s",
                        event->type.ptr);
    case EVBUS_EXPIRED:
        return no_reply(request->op.bus, "before the deadline");
    case EVBUS_EVICTED:
        return request->op.bus->account.full == EVB_FULL_OFF
                   ? evb_fail(EVBUS_EAWAY,
                              "Redis is unreachable, and outbox.full=off disables buffering")
                   : evb_fail(EVBUS_EFULL, "%s", why);
    case EVBUS_FAILED:
        return error == EVBUS_ECLOSED ? closed() : evb_fail(error, "%s", why);
    default: /* it may have reached somebody */
        return 0;
    }
}

static void finish_sending(struct evb_request *request, int rc)
{
    request->reported = true;
    if (request->op.finished)
        evb_op_free(&request->op);
    else if (rc != 0)
        end(request, NULL, rc);
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user);

/* Sends it only to Redis. While the registry is being read, the script finds the groups itself. */
static int resend(struct evb_request *request, evbus_event *event)
{
    struct evbus *bus = request->op.bus;
    struct evb_publish_extra extra = {.frozen = true};
    struct evb_publish publish = {.report = on_report, .user = request, .extra = &extra};
    if (!evb_bus_is_open(bus))
        return closed();
    if (request->pending.deadline_ms != INT64_MAX) {
        extra.ttl_ms = request->pending.deadline_ms - evb_clock_mono_ms();
        if (extra.ttl_ms <= 0)
            return no_reply(bus, "before the deadline");
    }
    evb_grouped_read(evb_redis_groups(&request->part->redis));
    return evb_publish_post(bus, event, EVB_FROM_REDIS | (bus->redis_only ? 0 : EVB_FROM_LOCAL),
                            EVBUS_NO_HISTORY, &publish);
}

static void on_groups(const struct evb_reply *reply, void *user)
{
    struct evb_request *request = user;
    evbus_event *event = request->event;
    bool has_groups = reply && reply->kind == EVB_REPLY_STRING;
    request->event = NULL;
    int rc = has_groups && !request->op.finished ? resend(request, event) : no_responder(event);
    if (rc != 0)
        finish_sending(request, rc);
    evbus_event_unref(event);
}

/* The notice of a new group may not have arrived yet, and PUBLISH does not reach groups. A bus with
 * the history has the permission for HGET. True: on_groups() follows. */
static bool look_up_groups(struct evb_request *request, evbus_event *event)
{
    struct evb_redis *redis = &request->part->redis;
    char channel[2 * EVB_TYPE_MAX + 1];
    if (request->looked_up || !evb_bus_is_open(request->op.bus) || !evb_redis_has_history(redis))
        return false;
    snprintf(channel, sizeof channel, "%s%s", request->part->prefix, event->type.ptr);
    const char *words[] = {"HGET", evb_redis_key(redis, EVB_KEY_GROUPS), channel, NULL};
    request->event = evbus_event_ref(event);
    request->looked_up = true;
    if (!evb_redis_send(redis, words, on_groups, request))
        on_groups(NULL, request);
    return true;
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct evb_request *request = user;
    int rc = request->op.finished ? 0 : judge(request, event, outcome, error, receivers);
    if (rc != EVBUS_ENORESPONDER || outcome != EVBUS_ACKED || !look_up_groups(request, event))
        finish_sending(request, rc);
}

static void start(struct evb_op *op)
{
    struct evb_request *request = evb_container(op, struct evb_request, op);
    struct evbus *bus = request->op.bus;
    evb_count(&bus->metrics, EVB_COUNT_requests, 1);
    request->changes = evb_redis_subs(&request->part->redis)->changes;
    if (atomic_load(&bus->state) == EVB_BUS_CLOSED) {
        end(request, NULL, closed());
        return;
    }
    request->listed = evb_pendings_add(&evb_requests_of(bus)->pendings, &request->pending);
    if (!request->listed)
        end(request, NULL,
            evb_fail(EVBUS_EINVAL, "a request with the id %s waits already", request->id));
    plan(evb_requests_of(bus));
}

/* ---- the doors ---- */

/* Does somebody of this process get it, as it will be published? */
static int is_taken_here(struct evbus *bus, struct evb_thread *thread, const evbus_event *event,
                         bool *taken)
{
    unsigned how = EVB_FROM_SELF | EVB_SHARED | (bus->redis_only ? EVB_FROM_REDIS : EVB_FROM_LOCAL);
    evb_hazard_hold(thread, &bus->state); /* the registry is not given up meanwhile */
    const struct evb_snapshot *snapshot = evb_registry_snapshot_of(&bus->registry, thread, event);
    *taken = false;
    for (size_t i = 0; snapshot && i < snapshot->count && !*taken; i++)
        *taken = atomic_load(&snapshot->subs[i]->state) == EVB_SUB_LIVE &&
                 evb_sub_wants(snapshot->subs[i], how);
    if (snapshot)
        evb_hazard_release(thread);
    evb_hazard_release(thread);
    return snapshot ? 0 : EVBUS_ENOMEM;
}

/* Where to answer, and until when; the event is frozen and nobody's yet. */
static int address(const struct evb_partition *part, evbus_event *event, int64_t timeout_ms)
{
    size_t length = strlen(part->inbox);
    struct evb_exchange *exchange = evb_event_exchange(event);
    if (!exchange)
        return evbus_last_code();
    exchange->reply_to =
        (struct evb_text){evb_event_keep(event, part->inbox, length), (uint32_t)length};
    if (timeout_ms >= 0) {
        exchange->timeout_ms = timeout_ms;
        exchange->deadline_ms = evb_clock_us() / 1000 + timeout_ms;
        evb_bus_export_deadline(part, exchange);
    }
    if (!exchange->reply_to.ptr) {
        evb_event_drop(event, exchange);
        return evbus_last_code();
    }
    event->exchange = exchange;
    return 0;
}

/* As if it had never been asked. */
static void give_up(evbus_event *event, struct evb_exchange *before)
{
    if (event->exchange != before) {
        evb_event_drop(event, event->exchange->reply_to.ptr);
        evb_event_drop(event, event->exchange);
    }
    event->exchange = before;
    evb_event_thaw(event);
}

struct receiver { /* of the reply: a waiting thread, or else a callback */
    struct evb_caller *caller;
    evbus_reply_fn fn;
    void *user;
};

static struct evb_request *request_new(struct evbus *bus, const evbus_event *event,
                                       int64_t timeout_ms, const struct receiver *receiver)
{
    static const struct evb_op_type type = {.start = start, .notify = notify, .discard = discard};
    const char *id = evbus_event_id(event);
    size_t length = strlen(id);
    struct evb_request *request = evb_op_new(bus, &type, sizeof *request + length + 1);
    if (!request)
        return NULL;
    memcpy(request->id, id, length);
    request->pending.id.key = request->id;
    request->pending.id.length = (uint32_t)length;
    request->pending.deadline_ms = timeout_ms < 0 ? INT64_MAX : evb_clock_mono_ms() + timeout_ms;
    request->part = evb_partition_of(bus->partition, event->type.ptr, event->type.length);
    request->fn = receiver->fn;
    request->op.user = receiver->user;
    if (receiver->caller)
        evb_caller_attach(receiver->caller, &request->op);
    return request;
}

static int publish_request(struct evbus *bus, evbus_event *event, int64_t timeout_ms,
                           const struct receiver *receiver)
{
    struct evb_thread *thread = evb_thread_self();
    struct evb_exchange *before = event->exchange;
    int rc = thread ? evb_publish_correlate(bus, thread, event) : EVBUS_ENOMEM;
    if (rc != 0 || (rc = evb_event_freeze(event, bus->node, bus->source)) != 0)
        return rc;
    struct evb_request *request = NULL;
    rc = address(evb_partition_of(bus->partition, event->type.ptr, event->type.length), event,
                 timeout_ms);
    if (rc == 0 && !(request = request_new(bus, event, timeout_ms, receiver)))
        rc = EVBUS_ENOMEM;
    if (rc == 0)
        rc = is_taken_here(bus, thread, event, &request->here);
    if (rc == 0) {
        struct evb_publish_extra extra = {
            .before = &request->op.job, .ttl_ms = timeout_ms < 0 ? 0 : timeout_ms, .frozen = true};
        struct evb_publish publish = {.report = on_report, .user = request, .extra = &extra};
        rc = evb_publish(bus, event, EVBUS_NO_HISTORY, &publish);
    }
    if (rc >= 0)
        return 0;
    if (request)
        evb_op_free(&request->op);
    give_up(event, before);
    return rc;
}

/* timeout_ms -1: for ever. */
static int ask(struct evbus *bus, evbus_event *event, int64_t timeout_ms,
               const struct receiver *receiver)
{
    int64_t most = evb_config_number(bus->config, EVB_CFG_REQUEST_PENDING);
    int rc;
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "no event (NULL): evbus_event_new() makes one");
    if (atomic_fetch_add(&evb_requests_of(bus)->waiting, 1) >= most)
        rc = evb_fail(EVBUS_EFULL, "%lld requests wait for their replies (request.pending)",
                      (long long)most);
    else
        rc = publish_request(bus, event, timeout_ms, receiver);
    if (rc != 0)
        atomic_fetch_sub(&evb_requests_of(bus)->waiting, 1);
    return rc;
}

int evbus_request_async(evbus *bus, evbus_event *event, const char *options, evbus_reply_fn fn,
                        void *user)
{
    int rc = evb_bus_check(bus, false);
    if (rc == 0 && !fn)
        rc = evb_fail(EVBUS_EINVAL, "evbus_request_async: no function to call (NULL)");
    if (rc != 0)
        return rc;
    int64_t timeout_ms = evb_config_number(bus->config, EVB_CFG_REQUEST_TIMEOUT);
    const struct evb_option table[] = {
        {"timeout", EVB_VALUE_DURATION, NULL, 1, EVB_REQUEST_TIMEOUT_MOST, &timeout_ms},
        {NULL, 0, NULL, 0, 0, NULL},
    };
    if (options && (rc = evb_option_parse("request option", options, table)) != 0)
        return rc;
    return ask(bus, event, timeout_ms, &(struct receiver){.fn = fn, .user = user});
}

/* What an inline handler publishes is delivered when it has returned: whoever answers in this
 * process would get the request too late. */
static int check_wait(const struct evbus *bus, int timeout_ms)
{
    const struct evb_thread *thread = evb_thread_self();
    int rc = thread ? evb_bus_check(bus, false) : EVBUS_ENOMEM;
    if (rc == 0)
        rc = evb_bus_may_wait(bus, "evbus_request", timeout_ms);
    if (rc == 0 && timeout_ms == 0)
        rc = evb_fail(EVBUS_EINVAL, "evbus_request: 0 ms leave no time for a reply");
    if (rc == 0 && thread->delivering)
        rc = evb_fail(EVBUS_EDEADLK, "this handler's events wait for its return: use "
                                     "evbus_request_async(), or deliver=workers");
    return rc;
}

/* Whether a responder needs a worker for requests of this type; if so, `why` explains it. A
 * subscription with a wildcard may only observe, so it counts only if nothing else can reply. */
static bool find_starved(const struct evbus *bus, const char *type, bool needs_backlog,
                         char why[EVB_REASON_TEXT])
{
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    bool is_exact = false;
    int receivers = 0;
    why[0] = '\0';
    while (evb_walk_next(&walk)) {
        const evbus_sub *sub = walk.sub;
        const char *pattern = sub->entry->pattern;
        if (!strcmp(pattern, ">") ||
            !evb_pattern_matches(pattern, strlen(pattern), type, strlen(type)))
            continue;
        receivers++;
        if (is_exact || !sub->lanes || !sub->lanes->workers ||
            (needs_backlog && evbus_sub_stat(sub, "queued") <= 0))
            continue;
        is_exact = !strcmp(pattern, type);
        snprintf(why, EVB_REASON_TEXT,
                 "all workers (%d) wait for replies, and the responder for %.200s needs one: raise "
                 "the setting workers, run the responder on the loop, or use evbus_request_async()",
                 bus->workers.count, pattern);
    }
    return why[0] && (is_exact || (receivers == 1 && !bus->wants_redis));
}

/* `waiting`: the number of workers in evbus_request(). Logs only the first starvation. */
static bool check_starvation(struct evbus *bus, const char *type, int waiting,
                             char why[EVB_REASON_TEXT])
{
    if (waiting < bus->workers.count || !find_starved(bus, type, true, why))
        return false;
    if (atomic_fetch_add(&evb_requests_of(bus)->starvations, 1) == 0)
        evb_log(&bus->log, EVBUS_LOG_WARNING, "%s", why);
    return true;
}

static bool is_overdue(struct evb_caller *caller)
{
    int64_t deadline_ms = evb_deadline_ms(OVERDUE_MS);
    int rc = 0;
    pthread_mutex_lock(&caller->lock);
    while (!caller->answered && rc != ETIMEDOUT)
        rc = evb_cond_wait(&caller->cond, &caller->lock, deadline_ms);
    bool answered = caller->answered;
    pthread_mutex_unlock(&caller->lock);
    return !answered;
}

/* evb_caller_wait() on a worker. True: it timed out for lack of a worker, as `why` explains. The
 * first worker that times out ends the starvation, so the others learn of it from the count. */
static bool wait_on_worker(struct evb_caller *caller, const char *type, int timeout_ms, int *rc,
                           char why[EVB_REASON_TEXT])
{
    struct evbus *bus = caller->bus;
    struct evb_requests *requests = evb_requests_of(bus);
    int64_t deadline_ms = evb_deadline_ms(timeout_ms);
    unsigned before = atomic_load(&requests->starvations);
    atomic_fetch_add(&requests->blocked, 1);
    bool overdue = (timeout_ms < 0 || timeout_ms > OVERDUE_MS) && is_overdue(caller);
    if (overdue)
        check_starvation(bus, type, atomic_fetch_add(&requests->overdue, 1) + 1, why);
    *rc = evb_caller_wait(caller, evb_time_left_ms(deadline_ms));
    bool starved =
        *rc == EVBUS_ETIMEDOUT &&
        (check_starvation(bus, type, atomic_load(&requests->blocked), why) ||
         (atomic_load(&requests->starvations) != before && find_starved(bus, type, false, why)));
    atomic_fetch_sub(&requests->overdue, overdue);
    atomic_fetch_sub(&requests->blocked, 1);
    return starved;
}

static void wait_for_reply(struct evb_caller *caller, const char *type, int timeout_ms)
{
    char within[40], why[EVB_REASON_TEXT];
    int rc;
    if (!evb_workers_are_here(&caller->bus->workers)) {
        rc = evb_caller_wait(caller, timeout_ms);
    } else if (wait_on_worker(caller, type, timeout_ms, &rc, why)) {
        evb_fail(rc, "no reply within %d ms; %s", timeout_ms, why);
        return;
    }
    if (rc == EVBUS_ETIMEDOUT) {
        snprintf(within, sizeof within, "within %d ms", timeout_ms);
        no_reply(caller->bus, within);
    }
}

evbus_event *evbus_request(evbus *bus, evbus_event *event, int timeout_ms)
{
    struct evb_caller caller;
    if (check_wait(bus, timeout_ms) != 0)
        return evb_none(EVB_NO_EVENT);
    evb_caller_init(&caller, bus);
    if (ask(bus, event, timeout_ms < 0 ? -1 : timeout_ms, &(struct receiver){.caller = &caller}) ==
        0)
        wait_for_reply(&caller, event->type.ptr, timeout_ms);
    evb_caller_fini(&caller);
    return caller.value ? caller.value : evb_none(EVB_NO_EVENT);
}

static int64_t requests_waiting(const struct evbus *bus)
{
    return atomic_load(&evb_requests_of(bus)->waiting);
}

static const struct evb_gauge gauges[] = {{"requests_pending", requests_waiting}, {NULL, NULL}};

const struct evb_feature evb_feature_request = {.state = sizeof(struct evb_requests),
                                                .gauges = gauges,

                                                .open = open_requests,
                                                .inbox = on_inbox,
                                                .close = close_requests,
                                                .free = free_requests};
