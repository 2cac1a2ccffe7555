/*
 * publisher.c - repeats a publish call with EVBUS_TRY for as long as the bus asks for that.
 *
 * With publish.wait, the gateway ends the wait instead. The bus does not count the refusals as
 * publish_errors. The last attempt is therefore an ordinary call, and the bus has the shortest
 * publish.wait, so that this call returns promptly.
 *
 * A request with confirm=yes then goes on waiting, for the delivery report. One without `confirm`
 * does so only briefly, and only while a nearby Redis responds.
 */
#include "publisher.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define BUS_WAIT "1ms"

enum { RETRY_MIN_MS = 2, RETRY_MAX_MS = 20, EVENTS_PER_TURN = 64, EXPIRY_CHECK_MS = 100 };
enum { PROMPT_MS = 100, NEARBY_US = 5000 };

/* Local events need no room in the outbox, so they have their own queue. */
enum { QUEUE_REMOTE, QUEUE_LOCAL, QUEUES };

struct waiter {
    struct job link; /* its owner is the request; without one, the event is still published */
    struct waiter *next;
    evbus_event *event; /* owned */
    int target;
    size_t bytes; /* counted while it is queued or unconfirmed */
    int64_t since_ms;
    enum confirm confirm;
    bool is_queued;
    bool is_overdue; /* it has been answered without its report */
    struct link unconfirmed;
};

struct queue {
    struct waiter *first, *last;
};

static struct {
    struct gateway *gateway;
    int wait_ms; /* publish.wait; 0: the bus ends each wait */
    struct queue queues[QUEUES];
    struct list unconfirmed; /* unanswered requests with confirm=yes, oldest first */
    struct list prompt;      /* the same with CONFIRM_IF_PROMPT */
    int count, overdue;
    size_t bytes;
    struct timer *timer, *expiry, *prompt_expiry;
    int retry_ms; /* grows while no request leaves the queues */
    bool is_flushing;
    uint64_t flushed; /* the figure "published" when the last flush began */
} publisher;

/* ---- one event ---- */

/* On the bus's loop. */
static void on_report(evbus_event *, int outcome, int error, int64_t, void *user)
{
    struct job *job = user;
    job->result = outcome;
    job->error = error;
    snprintf(job->reason, sizeof job->reason, "%s",
             error ? evbus_last_error() : "the event was not sent to Redis");
    gateway_post(job->gateway, job);
}

/* Events for everyone also reach this gateway's clients through Redis, so that they arrive in the
 * history's order and with their position. `report`, unless NULL, gets the delivery report. */
static int publish(evbus_event *event, int target, int flags, struct job *report)
{
    evbus *bus = publisher.gateway->bus;
    if (!target && bus_is_connected(bus))
        target = EVBUS_REDIS_ONLY;
    flags |= target;
    if (report && CONTAINER_OF(report, struct waiter, link)->confirm == CONFIRM_YES)
        flags |= EVBUS_CONFIRM;
    int rc = report ? evbus_publish_report(bus, event, flags, on_report, report)
                    : evbus_publish_event(bus, event, flags);
    publisher.gateway->figures.published += rc >= 0;
    return rc;
}

/* False: the event should wait. That also helps if this thread consumes the full backlog. */
static bool attempt(evbus_event *event, int target, struct job *report, bool is_last, int *rc)
{
    *rc = publish(event, target, is_last ? 0 : EVBUS_TRY, report);
    if (is_last || *rc != EVBUS_EFULL)
        return true;
    int obstacle = evbus_last_obstacle(NULL);
    if (obstacle == EVBUS_OBSTACLE_PASSING || obstacle == EVBUS_OBSTACLE_OWN)
        return false;
    if (publisher.wait_ms > 0)
        *rc = publish(event, target, 0, report);
    return true;
}

/* Reports the configured publish.wait instead of the bus's. */
static void refuse(struct request *request, int error)
{
    static const char bus_wait[] = "publish.wait=" BUS_WAIT;
    const char *message = evbus_last_error(), *at = strstr(message, bus_wait);
    if (error == EVBUS_EFULL && at)
        request_refuse(request, 429, "%.*spublish.wait=%dms%s", (int)(at - message), message,
                       publisher.wait_ms, at + strlen(bus_wait));
    else
        request_refuse_error(request, error, message);
}

static void accept_event(struct request *request, const evbus_event *event, int target,
                         bool is_confirmed)
{
    bool has_redis = evbus_mode(request->gateway->bus) != EVBUS_MODE_LOCAL_ONLY;
    request_answer_json_take(
        request, 201,
        json_pack("{s:b, s:b, s:{s:s, s:s, s:s, s:s}, s:{s:b, s:b}}", "success", 1, "confirmed",
                  is_confirmed, "event", "id", evbus_event_id(event), "type",
                  evbus_event_type(event), "correlationId", evbus_event_correlation(event),
                  "timestamp", evbus_event_timestamp(event), "publishedTo", "local",
                  target != EVBUS_REDIS_ONLY, "redis", target != EVBUS_LOCAL_ONLY && has_redis));
}

static void respond(struct request *request, const evbus_event *event, int target, int rc)
{
    if (rc < 0)
        refuse(request, rc);
    else
        accept_event(request, event, target, false);
}

/* ---- waiting ---- */

/* Its request has been answered, or has gone. */
static void release(struct waiter *waiter)
{
    struct request *request = waiter->link.owner;
    if (request)
        request->job = NULL;
    waiter->link.owner = NULL;
    list_remove(&waiter->unconfirmed);
    if (!waiter->is_queued && waiter->bytes > 0) {
        publisher.count--;
        publisher.bytes -= waiter->bytes;
        waiter->bytes = 0;
    }
}

static void waiter_free(struct waiter *waiter)
{
    release(waiter);
    evbus_event_unref(waiter->event);
    free(waiter);
}

static struct job *report_job(struct waiter *waiter)
{
    return waiter->unconfirmed.list ? &waiter->link : NULL;
}

/* After its last publish call. If a report will follow, on_reported() frees the waiter. */
static void conclude(struct waiter *waiter, int rc)
{
    struct request *request = waiter->link.owner;
    if (report_job(waiter) && rc >= 0)
        return;
    if (request && report_job(waiter) && (rc == EVBUS_ENOMEM || rc == EVBUS_ESYS))
        request_refuse(request, 503, "%s", evbus_last_error());
    else if (request)
        respond(request, waiter->event, waiter->target, rc);
    waiter_free(waiter);
}

static struct waiter *take_first(struct queue *queue)
{
    struct waiter *waiter = queue->first;
    queue->first = waiter->next;
    waiter->is_queued = false;
    publisher.retry_ms = RETRY_MIN_MS;
    return waiter;
}

static bool has_queued(void)
{
    return publisher.queues[QUEUE_REMOTE].first || publisher.queues[QUEUE_LOCAL].first;
}

/* The second half of a shutdown is left for the responses and the outbox. */
static bool must_stop(const struct gateway *gateway)
{
    return gateway->ending && now_ms() >= gateway->end_ms - gateway->settings.drain_ms / 2;
}

/* True: the next one can follow in this turn of the loop. */
static bool serve_first(struct queue *queue)
{
    struct waiter *waiter = queue->first;
    bool is_last = publisher.wait_ms > 0 && now_ms() >= waiter->since_ms + publisher.wait_ms;
    int rc;
    if (must_stop(publisher.gateway))
        rc = evbus_set_error(EVBUS_ECLOSED, "the gateway is being stopped: try again");
    else if (!attempt(waiter->event, waiter->target, report_job(waiter), is_last, &rc))
        return false;
    conclude(take_first(queue), rc);
    return rc != EVBUS_EFULL;
}

static void on_timer(void *unused);

static void on_flushed(struct job *job)
{
    publisher.is_flushing = false;
    job_free(job);
    on_timer(NULL);
}

/* A small outbox empties much sooner than the timer fires. */
static void watch_outbox(struct gateway *gateway)
{
    if (publisher.is_flushing || publisher.flushed == gateway->figures.published)
        return;
    struct job *job = job_new(gateway, NULL, on_flushed);
    publisher.flushed = gateway->figures.published;
    publisher.is_flushing =
        job && job_started(job, evbus_flush_async(gateway->bus, job_on_result, job));
}

static void schedule(void)
{
    watch_outbox(publisher.gateway);
    timer_set(publisher.timer, publisher.retry_ms);
}

static void on_timer(void *)
{
    publisher.retry_ms += publisher.retry_ms < RETRY_MAX_MS;
    for (struct queue *queue = publisher.queues; queue < publisher.queues + QUEUES; queue++)
        for (int i = 0; i < EVENTS_PER_TURN && queue->first; i++)
            if (!serve_first(queue))
                break;
    if (has_queued())
        schedule();
}

static void enqueue(struct queue *queue, struct waiter *waiter)
{
    if (!has_queued())
        schedule();
    *(queue->first ? &queue->last->next : &queue->first) = waiter;
    queue->last = waiter;
    waiter->is_queued = true;
}

/* NULL: refused. A request also holds the buffer of its headers. One request always fits. */
static struct waiter *waiter_new(struct request *request, evbus_event *event, int target)
{
    size_t bytes = request->body.length + HEADER_BYTES;
    if (publisher.count > 0 &&
        publisher.bytes + bytes > (size_t)request->gateway->settings.waiting_bytes) {
        request_refuse(request, 429,
                       "%d requests are waiting for the bus, and --waiting-bytes allows no more: "
                       "try later",
                       publisher.count);
        return NULL;
    }
    struct waiter *waiter = malloc(sizeof *waiter);
    if (!waiter) {
        request_refuse(request, 503, "out of memory");
        return NULL;
    }
    *waiter = (struct waiter){.link = {.gateway = request->gateway, .owner = request},
                              .event = evbus_event_ref(event),
                              .target = target,
                              .bytes = bytes,
                              .since_ms = now_ms()};
    publisher.count++;
    publisher.bytes += bytes;
    request_suspend(request, &waiter->link);
    return waiter;
}

/* ---- confirming ---- */

static void refuse_unknown(const struct waiter *waiter, const char *reason)
{
    if (waiter->link.owner)
        request_refuse(waiter->link.owner, 504, "the event may or may not be stored: %s", reason);
}

static void accept_unconfirmed(const struct waiter *waiter)
{
    if (waiter->link.owner)
        accept_event(waiter->link.owner, waiter->event, waiter->target, false);
}

/* The bus logs no loss that it has reported. */
static void end_overdue(const struct waiter *waiter)
{
    publisher.overdue--;
    if (waiter->link.result != EVBUS_ACKED)
        fprintf(stderr,
                "evbus-gateway: event %s got status 201, but Redis has not confirmed it: %s\n",
                evbus_event_id(waiter->event), waiter->link.reason);
}

static void on_reported(struct job *job)
{
    struct waiter *waiter = CONTAINER_OF(job, struct waiter, link);
    struct request *request = job->owner;
    int success = waiter->target == EVBUS_LOCAL_ONLY ? EVBUS_LOCAL_DONE : EVBUS_ACKED;
    if (waiter->is_overdue)
        end_overdue(waiter);
    else if (job->result == EVBUS_UNKNOWN && waiter->confirm == CONFIRM_IF_PROMPT)
        accept_unconfirmed(waiter);
    else if (job->result == EVBUS_UNKNOWN)
        refuse_unknown(waiter, job->reason);
    else if (request && job->result == success)
        accept_event(request, waiter->event, waiter->target, true);
    else if (request)
        request_refuse(request, job->error == EVBUS_EFULL ? 429 : 503, "%s", job->reason);
    waiter_free(waiter);
}

static void expire_unconfirmed(void *)
{
    bool is_stopping = must_stop(publisher.gateway);
    if (is_stopping)
        on_timer(NULL); /* refuses the queued ones, whose outcome is known */
    while (publisher.unconfirmed.first) {
        struct waiter *waiter =
            CONTAINER_OF(publisher.unconfirmed.first, struct waiter, unconfirmed);
        if (!is_stopping && now_ms() - waiter->since_ms < ANSWER_S * 1000) {
            timer_set(publisher.expiry, EXPIRY_CHECK_MS);
            return;
        }
        refuse_unknown(waiter, is_stopping ? "the gateway is being stopped"
                                           : "Redis has not confirmed it in time: look at /health");
        release(waiter);
    }
}

static void submit_confirmed(struct queue *queue, struct waiter *waiter)
{
    int rc;
    if (!publisher.unconfirmed.first)
        timer_set(publisher.expiry, EXPIRY_CHECK_MS);
    list_append(&publisher.unconfirmed, &waiter->unconfirmed);
    waiter->confirm = CONFIRM_YES;
    waiter->link.done = on_reported;
    if (!queue->first && attempt(waiter->event, waiter->target, &waiter->link, false, &rc))
        conclude(waiter, rc);
    else
        enqueue(queue, waiter);
}

static void expire_prompt(void *)
{
    while (publisher.prompt.first) {
        struct waiter *waiter = CONTAINER_OF(publisher.prompt.first, struct waiter, unconfirmed);
        int64_t left_ms = waiter->since_ms + PROMPT_MS - now_ms();
        if (left_ms > 0) {
            timer_set(publisher.prompt_expiry, (int)left_ms);
            return;
        }
        accept_unconfirmed(waiter);
        waiter->is_overdue = true;
        publisher.overdue++;
        release(waiter);
    }
}

/* Neither an outage nor a crowd may delay or refuse a request that has not asked to wait. */
static bool expects_prompt_report(const struct request *request, int target)
{
    const struct gateway *gateway = request->gateway;
    size_t bytes = publisher.bytes + request->body.length + HEADER_BYTES;
    return target != EVBUS_LOCAL_ONLY && publisher.overdue == 0 && !gateway->ending &&
           bytes <= (size_t)gateway->settings.waiting_bytes / 2 && bus_is_connected(gateway->bus) &&
           evbus_stat(gateway->bus, "rtt_us") < NEARBY_US;
}

/* If it finds no room, it continues like a request with confirm=no. */
static void submit_prompt(struct queue *queue, struct waiter *waiter)
{
    waiter->confirm = CONFIRM_IF_PROMPT;
    waiter->link.done = on_reported;
    int rc = publish(waiter->event, waiter->target, EVBUS_TRY, &waiter->link);
    if (rc >= 0) {
        if (!publisher.prompt.first)
            timer_set(publisher.prompt_expiry, PROMPT_MS);
        list_append(&publisher.prompt, &waiter->unconfirmed);
    } else if (rc != EVBUS_EFULL || attempt(waiter->event, waiter->target, NULL, false, &rc)) {
        conclude(waiter, rc);
    } else {
        enqueue(queue, waiter);
    }
}

/* Parses a duration that the library has accepted. */
static int duration_ms(const char *text)
{
    static const struct {
        const char *name;
        int ms;
    } units[] = {{"s", 1000}, {"m", 60000}, {"h", 3600000}, {"d", 86400000}};
    char *unit;
    int number = (int)strtol(text, &unit, 10);
    unit += strspn(unit, " \t");
    for (size_t i = 0; i < sizeof units / sizeof units[0]; i++)
        if (strcasecmp(unit, units[i].name) == 0)
            return number * units[i].ms;
    return number;
}

bool publisher_init(struct gateway *gateway)
{
    evbus_config *config = gateway->settings.config;
    publisher.gateway = gateway;
    publisher.timer = timer_new(on_timer, NULL);
    publisher.expiry = timer_new(expire_unconfirmed, NULL);
    publisher.prompt_expiry = timer_new(expire_prompt, NULL);
    if (!publisher.timer || !publisher.expiry || !publisher.prompt_expiry) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        return false;
    }
    publisher.retry_ms = RETRY_MIN_MS;
    publisher.wait_ms = duration_ms(evbus_config_get(config, "publish.wait"));
    return publisher.wait_ms == 0 || evbus_config_set(config, "publish.wait", BUS_WAIT) == 0;
}

void publisher_fini(void)
{
    for (int i = 0; i < QUEUES; i++)
        while (publisher.queues[i].first)
            waiter_free(take_first(&publisher.queues[i]));
}

void publisher_submit(struct request *request, evbus_event *event, int target, enum confirm confirm)
{
    struct queue *queue =
        &publisher.queues[target == EVBUS_LOCAL_ONLY ? QUEUE_LOCAL : QUEUE_REMOTE];
    int rc;
    if (confirm == CONFIRM_IF_PROMPT && (queue->first || !expects_prompt_report(request, target)))
        confirm = CONFIRM_NO;
    if (confirm == CONFIRM_NO && !queue->first && attempt(event, target, NULL, false, &rc)) {
        respond(request, event, target, rc);
        return;
    }
    struct waiter *waiter = waiter_new(request, event, target);
    if (waiter && confirm == CONFIRM_YES)
        submit_confirmed(queue, waiter);
    else if (waiter && confirm == CONFIRM_IF_PROMPT)
        submit_prompt(queue, waiter);
    else if (waiter)
        enqueue(queue, waiter);
}

int publisher_waiting(void)
{
    return publisher.count;
}

int publisher_waiting_max(void)
{
    return publisher.gateway->settings.waiting_bytes / HEADER_BYTES + 1;
}
