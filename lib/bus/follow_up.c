/* follow_up.c - recognizes the events that a group's job publishes. Any thread. */
#include "bus/follow_up.h"
#include "base/map.h"
#include "base/thread.h"
#include "event/event.h"
#include "local/sub.h"

/* In a handler, or by holding the event that it last took from a queue. */
static bool thread_has_job(const evbus *bus)
{
    const struct evb_thread *thread = evb_thread_known;
    if (!thread)
        return false;
    for (const struct evb_handling *call = thread->handling; call; call = call->outer)
        if (call->bus == bus && call->event->delivery)
            return true;
    for (int i = 0; i < EVB_PULLED_SLOTS; i++) {
        const struct evb_pulled *pulled = &thread->pulled[i];
        if (pulled->is_job && pulled->bus == bus && atomic_load(&pulled->queue) &&
            atomic_load(&pulled->refs) > 0)
            return true;
    }
    return false;
}

static bool has_correlation(struct evb_jobs *jobs, struct evb_text correlation)
{
    uint64_t hash = evb_hash(correlation.ptr, correlation.length);
    bool found = false;
    pthread_mutex_lock(&jobs->lock);
    const struct evb_node *bucket = &jobs->bucket[hash % EVB_JOB_BUCKETS];
    for (struct evb_node *node = bucket->next; node != bucket && !found; node = node->next)
        found = evb_container(node, struct evb_job_mark, node)->hash == hash;
    pthread_mutex_unlock(&jobs->lock);
    return found;
}

void evb_jobs_init(struct evb_jobs *jobs)
{
    pthread_mutex_init(&jobs->lock, NULL);
    for (int i = 0; i < EVB_JOB_BUCKETS; i++)
        evb_list_init(&jobs->bucket[i]);
}

void evb_jobs_fini(struct evb_jobs *jobs)
{
    pthread_mutex_destroy(&jobs->lock);
}

void evb_jobs_add(struct evb_jobs *jobs, struct evb_job_mark *mark, const evbus_event *event)
{
    struct evb_text correlation = evb_event_correlation(event);
    mark->hash = evb_hash(correlation.ptr, correlation.length);
    pthread_mutex_lock(&jobs->lock);
    evb_list_push(&jobs->bucket[mark->hash % EVB_JOB_BUCKETS], &mark->node);
    pthread_mutex_unlock(&jobs->lock);
    atomic_fetch_add(&jobs->count, 1);
}

void evb_jobs_remove(struct evb_jobs *jobs, struct evb_job_mark *mark)
{
    if (!mark->node.next)
        return;
    pthread_mutex_lock(&jobs->lock);
    evb_list_remove(&mark->node);
    pthread_mutex_unlock(&jobs->lock);
    mark->node.next = NULL;
    atomic_fetch_sub(&jobs->count, 1);
}

bool evb_is_follow_up(const evbus *bus, struct evb_jobs *jobs, const evbus_event *event)
{
    if (atomic_load_explicit(&jobs->count, memory_order_relaxed) == 0)
        return false;
    return thread_has_job(bus) ||
           (event->correlation.ptr && has_correlation(jobs, event->correlation));
}
