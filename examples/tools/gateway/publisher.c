/*
 * publisher.c - repeats a publish call with EVBUS_NO_WAIT until it finds room or its time is up.
 *
 * The bus does not count those refusals as publish_errors. The last attempt is therefore an
 * ordinary call, and the bus has the shortest publish.wait, so that this call returns promptly.
 */
#include "publisher.h"
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#define BUS_WAIT "1ms"

enum { RETRY_MIN_MS = 2, RETRY_MAX_MS = 20, EVENTS_PER_TURN = 64 };

/* Local events need no room in the outbox, so they have their own queue. */
enum { QUEUE_REMOTE, QUEUE_LOCAL, QUEUES };

struct waiter {
    struct job link; /* its owner is the request; without one, the event is still published */
    struct waiter *next;
    evbus_event *event; /* owned */
    int target;
    size_t bytes;
    int64_t deadline_ms;
};

struct queue {
    struct waiter *first, *last;
};

static struct {
    struct gateway *gateway;
    int wait_ms; /* publish.wait */
    struct queue queues[QUEUES];
    int count;
    size_t bytes;
    lws_sorted_usec_list_t timer;
    int retry_ms; /* grows while no request leaves the queues */
    bool is_flushing;
    uint64_t flushed; /* the figure "published" when the last flush began */
} publisher;

/* ---- one event ---- */

/* Events for everyone also reach this gateway's clients through Redis, so that they arrive in the
 * history's order and with their position. */
static int publish(evbus_event *event, int target, int flags)
{
    evbus *bus = publisher.gateway->bus;
    if (!target && bus_is_connected(bus))
        target = EVBUS_REDIS_ONLY;
    int rc = evbus_publish_event(bus, event, target | flags);
    publisher.gateway->figures.published += rc >= 0;
    return rc;
}

/* False: the event should wait. That also helps if this thread consumes the full backlog. */
static bool attempt(evbus_event *event, int target, bool is_last, int *rc)
{
    *rc = publish(event, target, is_last ? 0 : EVBUS_NO_WAIT);
    if (is_last || *rc != EVBUS_EFULL)
        return true;
    int obstacle = evbus_last_obstacle(NULL);
    if (obstacle == EVBUS_OBSTACLE_PASSING || obstacle == EVBUS_OBSTACLE_OWN)
        return false;
    *rc = publish(event, target, 0);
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

static void respond(struct request *request, const evbus_event *event, int target, int rc)
{
    if (rc < 0) {
        refuse(request, rc);
        return;
    }
    bool has_redis = evbus_mode(request->gateway->bus) != EVBUS_MODE_LOCAL_ONLY;
    request_answer_json_take(
        request, 201,
        json_pack("{s:b, s:{s:s, s:s, s:s, s:s}, s:{s:b, s:b}}", "success", 1, "event", "id",
                  evbus_event_id(event), "type", evbus_event_type(event), "correlationId",
                  evbus_event_correlation(event), "timestamp", evbus_event_timestamp(event),
                  "publishedTo", "local", target != EVBUS_REDIS_ONLY, "redis",
                  target != EVBUS_LOCAL_ONLY && has_redis));
}

/* ---- waiting ---- */

static void remove_first(struct queue *queue)
{
    struct waiter *waiter = queue->first;
    struct request *request = waiter->link.owner;
    if (request)
        request->job = NULL;
    queue->first = waiter->next;
    publisher.count--;
    publisher.bytes -= waiter->bytes;
    publisher.retry_ms = RETRY_MIN_MS;
    evbus_event_unref(waiter->event);
    free(waiter);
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
    struct request *request = waiter->link.owner;
    int rc;
    if (must_stop(publisher.gateway))
        rc = evbus_set_error(EVBUS_ECLOSED, "the gateway is being stopped: try again");
    else if (!attempt(waiter->event, waiter->target, now_ms() >= waiter->deadline_ms, &rc))
        return false;
    if (request)
        respond(request, waiter->event, waiter->target, rc);
    remove_first(queue);
    return rc != EVBUS_EFULL;
}

static void on_timer(lws_sorted_usec_list_t *timer);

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
    lws_sul_schedule(publisher.gateway->context, 0, &publisher.timer, on_timer,
                     publisher.retry_ms * LWS_US_PER_MS);
}

static void on_timer(lws_sorted_usec_list_t *timer)
{
    (void)timer;
    publisher.retry_ms += publisher.retry_ms < RETRY_MAX_MS;
    for (struct queue *queue = publisher.queues; queue < publisher.queues + QUEUES; queue++)
        for (int i = 0; i < EVENTS_PER_TURN && queue->first; i++)
            if (!serve_first(queue))
                break;
    if (publisher.count > 0)
        schedule();
}

/* A request also holds the buffer of its headers. One request always fits. */
static void enqueue(struct queue *queue, struct request *request, evbus_event *event, int target)
{
    size_t bytes = request->body_length + HEADER_BYTES;
    if (publisher.count > 0 &&
        publisher.bytes + bytes > (size_t)request->gateway->settings.waiting_bytes) {
        request_refuse(request, 429,
                       "%d requests are waiting for room in the bus, and --waiting-bytes allows no "
                       "more: try later",
                       publisher.count);
        return;
    }
    struct waiter *waiter = malloc(sizeof *waiter);
    if (!waiter) {
        request_refuse(request, 503, "out of memory");
        return;
    }
    *waiter = (struct waiter){.link.owner = request,
                              .event = evbus_event_ref(event),
                              .target = target,
                              .bytes = bytes,
                              .deadline_ms = now_ms() + publisher.wait_ms};
    *(queue->first ? &queue->last->next : &queue->first) = waiter;
    queue->last = waiter;
    publisher.bytes += bytes;
    request_suspend(request, &waiter->link);
    if (publisher.count++ == 0)
        schedule();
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
    publisher.retry_ms = RETRY_MIN_MS;
    publisher.wait_ms = duration_ms(evbus_config_get(config, "publish.wait"));
    return publisher.wait_ms == 0 || evbus_config_set(config, "publish.wait", BUS_WAIT) == 0;
}

void publisher_fini(void)
{
    for (int i = 0; i < QUEUES; i++)
        while (publisher.queues[i].first)
            remove_first(&publisher.queues[i]);
}

void publisher_submit(struct request *request, evbus_event *event, int target)
{
    struct queue *queue =
        &publisher.queues[target == EVBUS_LOCAL_ONLY ? QUEUE_LOCAL : QUEUE_REMOTE];
    int rc;
    if (!queue->first && attempt(event, target, publisher.wait_ms == 0, &rc))
        respond(request, event, target, rc);
    else
        enqueue(queue, request, event, target);
}

int publisher_waiting(void)
{
    return publisher.count;
}

int publisher_waiting_max(void)
{
    return publisher.wait_ms ? publisher.gateway->settings.waiting_bytes / HEADER_BYTES + 1 : 0;
}
