/* queue_subs.c - the subscriptions and consumers of a pull queue. Any thread. */
#include "base/alloc.h"
#include "base/err.h"
#include "local/explicit.h"
#include "local/queue.h"

enum evb_queue_consumer evb_queue_consumer(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    enum evb_queue_consumer demand = queue->sleepers > 0 ? EVB_QUEUE_AWAITED : queue->demand;
    if (demand == EVB_QUEUE_AWAITED && (queue->fifo.count > 0 || !evb_list_empty(&queue->ready)))
        demand = EVB_QUEUE_UNKNOWN;
    pthread_mutex_unlock(&queue->lock);
    return demand;
}

bool evb_queue_has_responded(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool has_responded = !queue->is_invited;
    pthread_mutex_unlock(&queue->lock);
    return has_responded;
}

bool evb_queue_has_ready(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool any = !evb_list_empty(&queue->ready);
    pthread_mutex_unlock(&queue->lock);
    return any;
}

/* The list changes while the lock is released, so it is rotated. */
void evb_queue_abandon(evbus_queue *queue, bool only_ready)
{
    size_t count = 0;
    pthread_mutex_lock(&queue->lock);
    EVB_LIST_EACH(&queue->members, node)
        count++;
    for (; count > 0 && !evb_list_empty(&queue->members); count--) {
        struct evb_explicit *first =
            evb_container(queue->members.next, struct evb_explicit, member);
        evbus_sub *sub = first->sub;
        evb_list_move(&queue->members, &first->member);
        if (only_ready && evb_list_empty(&first->ready))
            continue;
        evb_sub_ref(sub);
        pthread_mutex_unlock(&queue->lock);
        evb_explicit_abandon(sub);
        evb_sub_unref(sub);
        pthread_mutex_lock(&queue->lock);
    }
    pthread_mutex_unlock(&queue->lock);
}

/* A longer list is searched less often, so each addition takes constant time. Lock held. */
static void prune_ended_subs(evbus_queue *queue)
{
    enum { VISITS_PER_ADDITION = 32 };
    if (queue->sub_count < queue->prune_at)
        return;

    int kept = 0;
    for (int i = 0; i < queue->sub_count; i++)
        if (atomic_load(&queue->subs[i]->state) == EVB_SUB_LIVE)
            queue->subs[kept++] = queue->subs[i];
        else
            evb_sub_unref(queue->subs[i]);
    queue->sub_count = kept;
    queue->prune_at = kept + kept / VISITS_PER_ADDITION;
}

int evb_queue_add_sub(evbus_queue *queue, evbus_sub *sub)
{
    pthread_mutex_lock(&queue->lock);
    prune_ended_subs(queue);
    evbus_sub **subs =
        evb_grow(queue->subs, (size_t)queue->sub_count, &queue->sub_room, sizeof(evbus_sub *));
    if (subs) {
        queue->subs = subs;
        evb_sub_ref(sub);
        queue->subs[queue->sub_count++] = sub;
    }
    pthread_mutex_unlock(&queue->lock);
    return subs ? 0 : evb_fail_memory();
}

evbus_sub **evb_queue_take_subs(evbus_queue *queue, int *count)
{
    pthread_mutex_lock(&queue->lock);
    evbus_sub **subs = queue->subs;
    *count = queue->sub_count;
    queue->subs = NULL;
    queue->sub_count = 0;
    queue->sub_room = 0;
    pthread_mutex_unlock(&queue->lock);
    return subs;
}

int evb_queue_list_subs(evbus_queue *queue, evbus_sub **subs, int room, int *listed)
{
    int live = 0;
    *listed = 0;
    pthread_mutex_lock(&queue->lock);
    for (int i = 0; i < queue->sub_count; i++) {
        if (atomic_load(&queue->subs[i]->state) != EVB_SUB_LIVE)
            continue;
        if (live++ < room) {
            evb_sub_ref(queue->subs[i]);
            subs[(*listed)++] = queue->subs[i];
        }
    }
    pthread_mutex_unlock(&queue->lock);
    return live;
}
