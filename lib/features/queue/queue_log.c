/* queue_log.c - delivers a bus's log lines as answers in a queue, for programs that cannot take
 * callbacks on foreign threads. Any thread. Lock: the sink's (a leaf). */
#include "base/err.h"
#include "base/last_resort.h"
#include "base/plural.h"
#include "features/features.h"
#include "features/queue/queue_answer.h"
#include "local/queue.h"
#include <stdio.h>

enum { UNREAD_MAX = 1000 };

struct sink {
    atomic_int unread;       /* lines that the program has not released */
    _Atomic int64_t dropped; /* lines dropped since the last notice */

    /* under lock */
    pthread_mutex_t lock;
    evbus_queue *queue; /* ref, until the bus is freed; NULL: none */
    int64_t tag;
};

static void send_line(struct evbus *bus, evbus_queue *queue, int64_t tag, int level,
                      const char *line)
{
    struct sink *sink = bus->part[EVB_PART_queue_log];
    if (atomic_load(&sink->unread) >= UNREAD_MAX) {
        atomic_fetch_add(&sink->dropped, 1);
        return;
    }
    int64_t dropped = atomic_exchange(&sink->dropped, 0);
    if (dropped > 0) {
        char notice[160];
        snprintf(notice, sizeof notice,
                 "%s: %lld log %s dropped: read the queue more often, or lower log.level",
                 bus->log.name, (long long)dropped, evb_plural(dropped, "line was", "lines were"));
        if (evb_queue_notify(queue, tag, EVBUS_LOG_WARNING, notice, &sink->unread))
            dropped = 0;
    }
    dropped += !evb_queue_notify(queue, tag, level, line, &sink->unread);
    atomic_fetch_add(&sink->dropped, dropped);
}

static bool is_freed(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool freed = queue->freed;
    pthread_mutex_unlock(&queue->lock);
    return freed;
}

/* A runtime that ends a thread frees its queues before its bus, which then reports lost events. */
static void write_last_line(const char *line)
{
    char text[EVB_LOG_LINE + 16];
    evb_last_resort_write(text, (size_t)snprintf(text, sizeof text, "libevbus: %s\n", line));
}

static void on_line(int level, const char *line, void *user)
{
    struct evbus *bus = user;
    struct sink *sink = bus->part[EVB_PART_queue_log];
    pthread_mutex_lock(&sink->lock);
    evbus_queue *queue = sink->queue;
    int64_t tag = sink->tag;
    if (queue)
        evb_queue_ref(queue);
    pthread_mutex_unlock(&sink->lock);
    if (!queue)
        return;
    struct evb_failure kept = evb_failure_keep();
    if (level <= EVBUS_LOG_WARNING && atomic_load(&bus->flights.closing) && is_freed(queue))
        write_last_line(line);
    else
        send_line(bus, queue, tag, level, line);
    evb_failure_restore(&kept);
    evb_queue_unref(queue);
}

/* A closed bus may be freed already, and would then keep the queue for ever. */
static bool sink_set(struct evbus *bus, evbus_queue *queue, int64_t tag)
{
    struct sink *sink = bus->part[EVB_PART_queue_log];
    pthread_mutex_lock(&sink->lock);
    bool allowed = !queue || atomic_load(&bus->state) != EVB_BUS_CLOSED;
    evbus_queue *old = allowed ? sink->queue : NULL;
    if (allowed) {
        if (queue)
            evb_queue_ref(queue);
        sink->queue = queue;
        sink->tag = tag;
    }
    pthread_mutex_unlock(&sink->lock);
    if (old)
        evb_queue_unref(old);
    return allowed;
}

int evbus_queue_log(evbus_queue *queue, int level, int64_t tag)
{
    if (!queue)
        return evb_fail_null(EVB_NO_QUEUE, "evbus_queue_log: no queue (NULL)");
    struct evbus *bus = queue->keeper;
    int rc = evb_bus_check(bus, true);
    if (rc == 0)
        rc = evb_log_check_level(level);
    if (rc == 0 && !sink_set(bus, queue, tag))
        rc = evb_bus_refuse(bus);
    if (rc == 0)
        rc = evbus_set_log(bus, level, on_line, bus);
    return rc;
}

static int sink_open(struct evbus *bus)
{
    struct sink *sink = bus->part[EVB_PART_queue_log];
    pthread_mutex_init(&sink->lock, NULL);
    return 0;
}

/* The lock stays usable: a handle that outlives the bus may still log. */
static void sink_free(struct evbus *bus)
{
    sink_set(bus, NULL, 0);
}

const struct evb_feature evb_feature_queue_log = {
    .state = sizeof(struct sink), .open = sink_open, .free = sink_free};
