/* tell.c - evbus.slow and evbus.slow_end. Edges come on any thread; they are told on the loop. */
#include "bus/tell.h"
#include "base/json_write.h"
#include "base/plural.h"
#include "local/queue.h"

enum { NAMED = 8 /* subscriptions of a queue, at most */, LOG_EVERY_MS = 1000 };

static const char *const policies[] = {[EVB_FULL_DROP_OLDEST] = "drop-oldest",
                                       [EVB_FULL_DROP_NEWEST] = "drop-newest",
                                       [EVB_FULL_LAG] = "lag"};

struct subject {
    struct evb_buf json; /* without the closing brace */
    struct evb_buf name; /* for the log */
    const char *remedy;
    int64_t max_events, max_bytes;
    int full;      /* EVB_FULL_* */
    bool may_drop; /* the program has chosen that policy */
};

static void tell_event(struct evbus *bus, struct subject *subject, const struct evb_slow_news *news)
{
    struct evb_buf *json = &subject->json;
    evb_json_integer(json, "queued", news->events);
    evb_json_integer(json, "limit", subject->max_events);
    evb_json_integer(json, "bytes", news->bytes);
    evb_json_integer(json, "bytes_limit", subject->max_bytes);
    evb_json_text(json, "policy", policies[subject->full]);
    if (news->over) {
        evb_json_integer(json, "dropped", news->dropped);
        evb_json_integer(json, "slow_ms", news->lasted_ms);
    }
    evb_buf_char(json, '}');
    evb_deliver_system(bus, news->over ? EVB_TYPE_SLOW_END : EVB_TYPE_SLOW, json);
}

static const char *consequence(const struct subject *subject)
{
    if (subject->full == EVB_FULL_LAG)
        return "local events wait in the reserve, and full=lag reads the rest later";
    if (!subject->may_drop)
        return "local events wait in the reserve; without a history, it misses the rest";
    return subject->full == EVB_FULL_DROP_OLDEST ? "full=drop-oldest drops the overflow"
                                                 : "full=drop-newest drops the overflow";
}

/* A line a second at the most and one for its end: one at its limit may come and go at any pace. */
static void log_edge(struct evbus *bus, struct evb_slow *slow, const struct subject *subject,
                     const struct evb_slow_news *news)
{
    const char *name = subject->name.failed ? "one" : subject->name.data;
    if (news->over) {
        if (slow->log_end)
            evb_log(&bus->log, EVBUS_LOG_INFO, "%s keeps up again: slow for %.1f s, %lld dropped",
                    name, (double)news->lasted_ms / 1000, (long long)news->dropped);
        return;
    }
    slow->log_end = evb_log_due(&slow->logged_ms, LOG_EVERY_MS);
    if (!slow->log_end)
        return;
    evb_log(&bus->log, EVB_LOG_ROUTINE,
            "%s is slow: %lld events (size=%lld) with %lld bytes (bytes=%lld) fill its backlog; "
            "%s; %s",
            name, (long long)news->events, (long long)subject->max_events, (long long)news->bytes,
            (long long)subject->max_bytes, consequence(subject), subject->remedy);
}

/* Reports what has happened to slow->owner, which is a subscription or a queue. */
static void tell(struct evbus *bus, struct evb_slow *slow,
                 void (*describe)(void *owner, struct subject *subject))
{
    struct evb_slow_news news;
    struct subject subject;
    while (evb_slow_next(slow, &news)) {
        if (news.cause == EVB_SLOW_OUTAGE_QUIET)
            continue;
        describe(slow->owner, &subject);
        if (news.cause == EVB_SLOW_OVERFLOW)
            log_edge(bus, slow, &subject, &news);
        tell_event(bus, &subject, &news);
        evb_buf_fini(&subject.name);
    }
}

/* ---- a subscription ---- */

static void describe_sub(void *owner, struct subject *subject)
{
    const evbus_sub *sub = owner;
    const struct evb_lanes *lanes = sub->lanes;
    const struct evb_entry *entry = sub->entry;
    *subject = (struct subject){
        .remedy = "use a faster handler or deliver=workers, or raise size= and bytes=",
        .max_events = lanes ? lanes->max_events : sub->max_events,
        .max_bytes = lanes ? lanes->max_bytes : sub->max_bytes,
        .full = lanes ? lanes->full : sub->full,
        .may_drop = sub->may_drop};
    evb_json_begin(&subject->json, NULL, '{');
    evb_json_text(&subject->json, "pattern", entry->pattern);
    evb_buf_printf(&subject->name, "the subscription to %s", entry->pattern);
}

static void sub_job(struct evb_job *job)
{
    evbus_sub *sub = evb_container(job, struct evb_slow, job)->owner;
    evb_slow_unpost(sub->slow);
    tell(sub->keeper, sub->slow, describe_sub);
    evb_sub_unref(sub);
}

void evb_tell_sub(evbus_sub *sub)
{
    struct evbus *bus = sub->keeper;
    if (evb_loop_turns_here(&bus->loop)) {
        tell(sub->keeper, sub->slow, describe_sub);
    } else if (evb_slow_post(sub->slow)) {
        sub->slow->job.run = sub_job;
        evb_sub_ref(sub);
        if (!evb_bus_post(bus, &sub->slow->job))
            evb_sub_unref(sub);
    }
}

/* ---- a queue: its patterns tell which one ---- */

/* NULL: it was added to the queue a moment ago, and is not registered yet. */
static const struct evb_entry *entry_of(struct evbus *bus, const evbus_sub *sub)
{
    pthread_mutex_lock(&bus->registry.lock);
    const struct evb_entry *entry = sub->entry;
    pthread_mutex_unlock(&bus->registry.lock);
    return entry;
}

static void describe_queue(void *owner, struct subject *subject)
{
    evbus_queue *queue = owner;
    struct evb_limits limits = evb_queue_limits(queue);
    *subject = (struct subject){.remedy = "pull faster, or raise size= and bytes=",
                                .max_events = limits.events,
                                .max_bytes = limits.bytes,
                                .full = queue->fifo.full,
                                .may_drop = queue->may_drop};
    evbus_sub *subs[NAMED];
    int listed, live = evb_queue_list_subs(queue, subs, NAMED, &listed);
    evb_json_begin(&subject->json, NULL, '{');
    evb_json_bool(&subject->json, "queue", true);
    evb_json_begin(&subject->json, "patterns", '[');
    evb_buf_text(&subject->name, "the queue of");
    for (int i = 0; i < listed; i++) {
        const struct evb_entry *entry = entry_of(queue->keeper, subs[i]);
        if (entry) {
            evb_json_text(&subject->json, NULL, entry->pattern);
            evb_buf_printf(&subject->name, " %s", entry->pattern);
        }
        evb_sub_unref(subs[i]);
    }
    evb_buf_char(&subject->json, ']');
    evb_json_integer(&subject->json, "subscriptions", live);
    evb_buf_printf(&subject->name, " (%d subscription%s)", live, evb_plural(live, "", "s"));
}

static void queue_job(struct evb_job *job)
{
    evbus_queue *queue = evb_container(job, struct evb_slow, job)->owner;
    evb_slow_unpost(queue->slow);
    tell(queue->keeper, queue->slow, describe_queue);
    evb_queue_unref(queue);
}

void evb_tell_queue(evbus_queue *queue)
{
    struct evbus *bus = queue->keeper;
    if (evb_loop_turns_here(&bus->loop)) {
        tell(queue->keeper, queue->slow, describe_queue);
    } else if (evb_slow_post(queue->slow)) {
        queue->slow->job.run = queue_job;
        evb_queue_ref(queue);
        if (!evb_bus_post(bus, &queue->slow->job))
            evb_queue_unref(queue);
    }
}
