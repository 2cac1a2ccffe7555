/* queue.c - the pull queue. Pushed on any thread (evb_sub_deliver), pulled on any thread. */
#include "local/queue.h"
#include "base/alloc.h"
#include "event/event_cause.h"
#include "base/drop.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/platform_fd.h"
#include "base/wait.h"
#include "event/match.h"
#include "local/queue_pending.h"
#include "local/explicit.h"
#include "local/follow_up.h"
#include "local/pull.h"
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

static inline struct evb_pending_list pending_of(evbus_queue *queue)
{
    return (struct evb_pending_list){&queue->lock, &queue->in_hand};
}

/* ---- work in progress, which closing the bus waits for ---- */

/* With more queues than slots, the thread forgets one that it is not working for, if it can. */
static struct evb_pulled *slot_of(struct evb_thread *thread, const evbus_queue *queue)
{
    struct evb_pulled *unused = NULL, *idle = thread->pulled;
    for (struct evb_pulled *slot = idle; slot < thread->pulled + EVB_PULLED_SLOTS; slot++) {
        const void *of = atomic_load_explicit(&slot->queue, memory_order_relaxed);
        if (of == queue)
            return slot;
        unused = unused || of ? unused : slot;
        idle = slot->event ? idle : slot;
    }
    return unused ? unused : idle;
}

static EVB_NOINLINE void note_trigger(struct evb_pulled *pulled, const struct evb_thread *thread,
                                      const evbus_event *event, bool is_alone)
{
    pulled->is_alone = is_alone;
    pulled->since = evb_thread_published(thread);
    pulled->trigger = evb_event_trigger(event);
}

/* Records what this thread took, which ends its work on what it took before. Lock held. */
static void note_pulled(evbus_queue *queue, struct evb_thread *thread,
                        const struct evb_fifo_item *items, int count)
{
    struct evb_pulled *pulled = slot_of(thread, queue);
    count = count > 0 && items->event ? count : 0; /* explicit.c knows its own events */
    evbus_event *last = count > 0 && items->sub ? items[count - 1].event : NULL; /* no answer */
    queue->pulled = queue->pulled || last;
    pulled->bus = queue->keeper;
    pulled->event = last;
    const evbus_sub *sub = last ? items[count - 1].sub : NULL;
    pulled->is_job = sub && sub->source == EVB_SOURCE_GROUP;
    pulled->hops = 0;
    for (int i = 0; i < count; i++)
        pulled->hops = items[i].event->hops > pulled->hops ? items[i].event->hops : pulled->hops;
    if (last)
        atomic_store_explicit(&last->pulled, true, memory_order_relaxed);
    if ((unsigned)thread->until_sample - 1 < EVB_OUTPUTS_PER_PULL && last)
        note_trigger(pulled, thread, last, count == 1);
    atomic_store_explicit(&pulled->refs, last != NULL, memory_order_relaxed);
    atomic_store_explicit(&pulled->polled, queue->poller == thread, memory_order_relaxed);
    atomic_store_explicit(&pulled->queue, queue, memory_order_relaxed);
}

static void forget_pulled(const evbus_queue *queue)
{
    for (struct evb_thread *thread = evb_thread_first(); thread; thread = thread->next)
        for (int i = 0; i < EVB_PULLED_SLOTS; i++) {
            const void *expected = queue;
            atomic_compare_exchange_strong(&thread->pulled[i].queue, &expected, NULL);
        }
}

/* Threads that pull with a timeout of 0 count as one consumer: an event loop or a coroutine may
 * come back on another thread. */
bool evb_queue_is_busy(evbus_queue *queue, int64_t now_ms)
{
    bool has_consumer = false, held = false;
    pthread_mutex_lock(&queue->lock);
    for (const struct evb_thread *thread = evb_thread_first(); thread; thread = thread->next)
        for (int i = 0; i < EVB_PULLED_SLOTS; i++) {
            const struct evb_pulled *pulled = &thread->pulled[i];
            if (atomic_load(&pulled->queue) != queue ||
                (atomic_load(&pulled->polled) && thread != queue->poller))
                continue;
            has_consumer = true;
            held = held || atomic_load(&pulled->refs) > 0;
        }
    bool expected = has_consumer && (queue->fifo.count > 0 || queue->in_hand ||
                                     !evb_list_empty(&queue->parking.flows));
    if (held || !expected || queue->pulled || !queue->active_ms)
        queue->active_ms = now_ms;
    queue->pulled = false;
    bool busy = held || (expected && now_ms - queue->active_ms < EVB_COME_BACK_MS);
    pthread_mutex_unlock(&queue->lock);
    return busy;
}

/* ---- load; the static functions need the lock ---- */

/* Programs need not take system events. The search is bounded, because it delays publishers. */
static bool is_near_head(const evbus_queue *queue, const evbus_sub *sub)
{
    enum { CHUNKS = 8 };
    const struct evb_chunk *chunk = queue->fifo.oldest;
    for (int n = 0; chunk && n < CHUNKS; chunk = chunk->next, n++)
        for (uint32_t i = chunk->first; i < chunk->end; i++) {
            const struct evb_text *type = &chunk->items[i].event->type;
            if (chunk->items[i].sub == sub && !evb_type_is_system(type->ptr, type->length))
                return true;
        }
    return false;
}

static bool is_free_consumer(const evbus_queue *queue, const struct evb_thread *thread)
{
    if (evb_queue_is_pending(queue->in_hand, NULL, thread))
        return false;
    for (int i = 0; i < EVB_PULLED_SLOTS; i++)
        if (atomic_load(&thread->pulled[i].queue) == queue)
            return !atomic_load(&thread->pulled[i].polled) || thread == queue->poller;
    return false;
}

/* With full=drop-*, a plain subscription's queue may be a buffer that is seldom read. */
struct evb_load evb_queue_load(evbus_queue *queue, const evbus_sub *sub)
{
    struct evb_load load = {0};
    if (queue->consumer.notify || (sub->may_drop && sub->source == EVB_SOURCE_BUS))
        return load;
    pthread_mutex_lock(&queue->lock);
    load.backlog = is_near_head(queue, sub) ? queue->fifo.count : 0;
    load.is_running = evb_queue_is_pending(queue->in_hand, sub, NULL);
    load.is_saturated = load.is_running;
    for (const struct evb_thread *thread = evb_thread_first(); thread && load.is_saturated;
         thread = thread->next)
        load.is_saturated = !is_free_consumer(queue, thread);
    if (queue->demand == EVB_QUEUE_PROBED && sub->extra->timeout_ms) /* jobs were taken back */
        load.is_running = load.is_saturated = true;
    pthread_mutex_unlock(&queue->lock);
    return load;
}

/* ---- answers ---- */

/* Up to `max`, as items without a subscription. Lock held. */
static int take_answers(evbus_queue *queue, struct evb_fifo_item *items, int max)
{
    int n = 0;
    for (; n < max && queue->answers; n++) {
        items[n] = (struct evb_fifo_item){.event = queue->answers->event};
        queue->answers = queue->answers->next;
    }
    if (!queue->answers)
        queue->answers_end = &queue->answers;
    return n;
}

static void drop_answers(evbus_queue *queue)
{
    struct evb_fifo_item item;
    while (take_answers(queue, &item, 1) > 0)
        evbus_event_unref(item.event);
}

/* ---- the queue ---- */

static void item_release(struct evb_fifo_item *item, bool dropped)
{
    if (dropped)
        atomic_fetch_add_explicit(&item->sub->dropped, 1, memory_order_relaxed);
    evbus_event_unref(item->event);
    if (item->sub) /* else it is an answer */
        evb_sub_unref(item->sub);
}

/* Whether discarding it is a loss. System events are often still waiting when a program ends, and
 * the feeder of a pattern group reads its events again. */
static bool is_loss(const struct evb_fifo_item *item)
{
    return item->sub && item->sub->source == EVB_SOURCE_BUS && !item->sub->extra->feeds_group &&
           !evb_type_is_system(item->event->type.ptr, item->event->type.length);
}

/* A job returns to its group, and a durable event beyond limit= is left to the next process. */
static bool counts_as_dropped(const evbus_sub *sub)
{
    return sub && sub->source != EVB_SOURCE_GROUP && !evb_sub_is_spent(sub);
}

/* Lock held. */
static void item_drop(evbus_queue *queue, struct evb_fifo_item *item)
{
    queue->discarded += is_loss(item);
    item_release(item, counts_as_dropped(item->sub));
}

/* The same without the lock. */
static void item_discard(struct evb_fifo_item *item)
{
    if (is_loss(item))
        evb_drop_local(item->sub->metrics, EVB_DROP_UNSUBSCRIBED, item->sub, 1);
    item_release(item, counts_as_dropped(item->sub));
}

/* The queue is full: the event is none of those that its subscription was to get. Lock held. */
static void item_evict(struct evb_fifo_item *item)
{
    struct evb_limit *limit = item->sub->limit;
    if (limit && !limit->all_put)
        limit->put--;
    item_release(item, true);
}

evbus_queue *evb_queue_new(int64_t max_events, int64_t max_bytes, int full)
{
    evbus_queue *queue = evb_calloc(1, sizeof *queue);
    if (!queue) {
        evb_fail_memory();
        return NULL;
    }
    atomic_init(&queue->refs, 1);
    queue->generation = evb_fork_generation();
    evb_list_init(&queue->node);
    evb_list_init(&queue->members);
    evb_list_init(&queue->ready);
    evb_list_init(&queue->parking.flows);
    queue->fds[0] = queue->fds[1] = -1;
    queue->answers_end = &queue->answers;
    evb_lock_init(&queue->lock);
    evb_cond_init(&queue->filled);
    evb_fifo_init(&queue->fifo, max_events, max_bytes, full, item_evict);
    queue->prefetch = queue->burst = (struct evb_limits){max_events, max_bytes};
    return queue;
}

void evb_queue_allow_bursts(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    queue->fifo.max_events = queue->burst.events;
    queue->fifo.max_bytes = queue->burst.bytes;
    pthread_mutex_unlock(&queue->lock);
}

struct evb_limits evb_queue_limits(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    struct evb_limits limits = {queue->fifo.max_events, queue->fifo.max_bytes};
    pthread_mutex_unlock(&queue->lock);
    return limits;
}

void evb_queue_ref(evbus_queue *queue)
{
    atomic_fetch_add(&queue->refs, 1);
}

void evb_queue_drop(evbus_queue *queue)
{
    if (queue->fds[0] >= 0) {
        close(queue->fds[0]);
        close(queue->fds[1]);
    }
    queue->fds[0] = queue->fds[1] = -1;
}

void evb_queue_unref(evbus_queue *queue)
{
    if (atomic_fetch_sub(&queue->refs, 1) != 1)
        return;
    forget_pulled(queue);
    evb_fill_unmark(queue->is_full, queue->metrics);
    evb_fifo_fini(&queue->fifo);
    drop_answers(queue);
    evb_queue_drop(queue);
    pthread_cond_destroy(&queue->filled);
    pthread_mutex_destroy(&queue->lock);
    evb_free(queue->subs);
    evb_free(queue->slow);
    if (queue->keeper)
        queue->keeper_unref(queue->keeper);
    evb_free(queue);
}

/* One byte into an empty socket of our own never waits, so the lock may stay held: outside it a
 * puller could take the byte before it is there, and the next poll(2) would lie. */
static void signal_set(evbus_queue *queue)
{
    if (queue->fds[1] >= 0)
        (void)!send(queue->fds[1], "", 1, MSG_NOSIGNAL);
}

static void signal_clear(evbus_queue *queue)
{
    char bytes[2]; /* an event's and that of evb_queue_wake() */
    queue->woken = false;
    if (queue->fds[0] >= 0)
        (void)!recv(queue->fds[0], bytes, sizeof bytes, 0);
}

static bool is_empty(const evbus_queue *queue)
{
    return queue->fifo.count == 0 && !queue->answers && evb_list_empty(&queue->ready) &&
           !queue->parking.resumes;
}

static struct evb_fill fill_of(const evbus_queue *queue)
{
    const struct evb_fifo *fifo = &queue->fifo;
    return (struct evb_fill){fifo->count, fifo->bytes, fifo->max_events, fifo->max_bytes};
}

static bool mark_full(evbus_queue *queue)
{
    struct evb_fill fill = fill_of(queue);
    bool full = evb_fill_mark(&queue->is_full, &fill, queue->metrics);
    queue->starved = queue->starved || full;
    return full;
}

bool evb_queue_is_full(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool full = mark_full(queue);
    pthread_mutex_unlock(&queue->lock);
    return full;
}

/* Into the queue, unless it is evicted right now; its limit (NULL: none) counts it. True: that was
 * the last one. Lock held. */
static bool put(evbus_queue *queue, struct evb_fifo_item item, struct evb_limit *limit,
                unsigned how, int *dropped)
{
    if (limit)
        limit->put++;
    if (evb_sub_admits(item.sub, how)) {
        *dropped = evb_fifo_append(&queue->fifo, item);
        mark_full(queue);
    } else {
        *dropped = evb_fifo_push(&queue->fifo, item);
    }
    if (limit)
        limit->all_put = limit->put >= limit->most;
    return limit && limit->all_put;
}

/* Lock held. True: an edge is to be told. */
static bool became_slow(evbus_queue *queue, int dropped, unsigned how)
{
    if (how & EVB_OF_SLOW && !evb_slow_is(queue->slow))
        return false;
    if (!queue->slow)
        queue->slow = evb_slow_new(queue, &queue->lock);
    return queue->slow && evb_slow_dropped(queue->slow, dropped, fill_of(queue), queue->metrics);
}

static void tell_edge(evbus_queue *queue)
{
    if (queue->slow_edge)
        queue->slow_edge(queue);
}

static bool give_back(evbus_queue *queue, struct evb_fifo_item item, bool answer)
{
    pthread_mutex_unlock(&queue->lock);
    evbus_event_unref(item.event);
    evb_sub_unref(item.sub);
    return answer;
}

/* Lock held. False: no room, and the event comes again. */
static bool has_room(evbus_queue *queue, const evbus_event *event, bool *edge)
{
    if (evb_fifo_fits(&queue->fifo, event->size) || event->size > queue->fifo.max_bytes)
        return true;
    *edge = became_slow(queue, 0, 0);
    return false;
}

/* Takes item's references; the caller holds the subscription by another one. False: no room
 * (EVB_MAY_LAG). */
static bool queue_push(evbus_queue *queue, struct evb_fifo_item item, unsigned how)
{
    struct evb_limit *limit = item.sub->limit;
    if (limit && (item.sub->source == EVB_SOURCE_GROUP || item.sub->extra->handled))
        limit = NULL; /* a member or checkpoint must outlast its events, so begin_input() counts */
    bool slow = false;
    pthread_mutex_lock(&queue->lock);
    if (queue->freed) { /* what it holds keeps its subscription, and that the queue: for ever */
        pthread_mutex_unlock(&queue->lock);
        item_discard(&item);
        return true;
    }
    if (limit && limit->all_put)
        return give_back(queue, item, true);
    if (item.sub->extra->feeds_group && evb_position_is_none(item.event->position))
        return give_back(queue, item, true); /* only stored events reach a group */
    if (how & EVB_MAY_LAG && !has_room(queue, item.event, &slow)) {
        give_back(queue, item, false);
        if (slow)
            tell_edge(queue);
        return false;
    }
    int64_t size = item.event->size;
    bool was_empty = is_empty(queue), fits = size <= queue->fifo.max_bytes;
    int dropped;
    bool last = put(queue, item, limit, how, &dropped);
    if (dropped && fits && how & EVB_MAY_LAG) { /* for want of memory alone: it comes again */
        if (limit)
            limit->put--, limit->all_put = false;
        queue->fifo.dropped -= dropped;
        atomic_fetch_sub_explicit(&item.sub->dropped, dropped, memory_order_relaxed);
        pthread_mutex_unlock(&queue->lock);
        return false;
    }
    bool edge = dropped && became_slow(queue, dropped, how);
    bool filled = was_empty && queue->fifo.count > 0;
    int64_t max_bytes = queue->fifo.max_bytes;
    if (filled)
        signal_set(queue);
    pthread_mutex_unlock(&queue->lock);
    if (filled)
        pthread_cond_broadcast(&queue->filled);
    if (filled && queue->consumer.notify)
        queue->consumer.notify(queue);
    if (dropped)
        evb_drop_overflow(queue->metrics, item.sub, dropped, size, max_bytes);
    if (edge)
        tell_edge(queue);
    if (last)
        evb_sub_end(item.sub);
    return true;
}

static int64_t queue_room(evbus_queue *queue, int64_t most)
{
    pthread_mutex_lock(&queue->lock);
    struct evb_fill fill = fill_of(queue);
    queue->starved = !evb_fill_is_well(&fill);
    int64_t room = queue->starved ? 0 : fill.max_events - fill.events;
    pthread_mutex_unlock(&queue->lock);
    return room < most ? room : most;
}

static void queue_lag(evbus_queue *queue, bool on)
{
    pthread_mutex_lock(&queue->lock);
    if (queue->slow)
        queue->slow->lagging += on ? 1 : -1;
    bool edge = !on && queue->slow && evb_slow_taken(queue->slow, fill_of(queue));
    pthread_mutex_unlock(&queue->lock);
    if (edge)
        tell_edge(queue);
}

static int64_t queue_bytes(evbus_queue *queue)
{
    return evb_queue_limits(queue).bytes;
}

static void queue_ready(evbus_queue *queue, evbus_sub *sub)
{
    struct evb_explicit *explicit = sub->extra->explicit;
    pthread_mutex_lock(&queue->lock);
    bool is_new = explicit ? !evb_list_empty(&explicit->member) && evb_list_empty(&explicit->ready)
                           : atomic_load(&sub->extra->flow->has_parked);
    bool filled = is_new && is_empty(queue);
    if (is_new && explicit)
        evb_list_push(&queue->ready, &explicit->ready);
    else if (is_new)
        queue->parking.resumes = true;
    if (filled)
        signal_set(queue);
    pthread_mutex_unlock(&queue->lock);
    if (filled)
        pthread_cond_broadcast(&queue->filled);
}

static int64_t queue_withdraw(evbus_queue *queue, const struct evb_withdrawal *which)
{
    struct evb_limit *limit = which->sub->limit;
    pthread_mutex_lock(&queue->lock);
    int64_t count = evb_parking_withdraw(which);
    count += evb_fifo_withdraw(&queue->fifo, which);
    if (limit && !limit->all_put)
        limit->put -= count;
    if (count > 0 && is_empty(queue) && !queue->closed && !queue->woken)
        signal_clear(queue);
    struct evb_fill fill = fill_of(queue);
    bool edge = queue->slow && evb_slow_taken(queue->slow, fill);
    bool roomy = queue->starved && evb_fill_is_well(&fill);
    queue->starved = queue->starved && !roomy;
    pthread_mutex_unlock(&queue->lock);
    for (int64_t i = 0; i < count; i++)
        evb_sub_unref(which->sub);
    if (edge)
        tell_edge(queue);
    if (roomy)
        queue->roomy(queue->keeper);
    return count;
}

const struct evb_sub_queue evb_queue_door = {queue_push,  queue_room,  queue_lag,
                                             queue_bytes, queue_ready, queue_withdraw};

void evb_queue_answer(evbus_queue *queue, struct evb_answered *answer)
{
    pthread_mutex_lock(&queue->lock);
    bool freed = queue->freed, filled = !freed && is_empty(queue);
    if (!freed) {
        answer->next = NULL;
        *queue->answers_end = answer;
        queue->answers_end = &answer->next;
    }
    if (filled && !queue->closed)
        signal_set(queue);
    pthread_mutex_unlock(&queue->lock);
    if (filled)
        pthread_cond_broadcast(&queue->filled);
    if (freed)
        evbus_event_unref(answer->event);
}

void evb_queue_close(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool signal = !queue->closed && is_empty(queue);
    queue->closed = true;
    if (signal) /* a poller wakes up and learns it from the next pull */
        signal_set(queue);
    pthread_mutex_unlock(&queue->lock);
    pthread_cond_broadcast(&queue->filled);
}

static void end_unless_held(evbus_queue *queue, bool ending, int released)
{
    pthread_mutex_lock(&queue->lock);
    queue->ending = queue->ending || ending;
    queue->holds -= released;
    bool close = queue->ending && queue->holds == 0;
    pthread_mutex_unlock(&queue->lock);
    if (close)
        evb_queue_close(queue);
}

void evb_queue_end(evbus_queue *queue)
{
    end_unless_held(queue, true, 0);
}

bool evb_queue_hold(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool held = !queue->ending;
    queue->holds += held;
    pthread_mutex_unlock(&queue->lock);
    return held;
}

void evb_queue_release(evbus_queue *queue)
{
    end_unless_held(queue, false, 1);
}

/* Lock held. */
static void wake(evbus_queue *queue)
{
    if (is_empty(queue) && !queue->woken) {
        queue->woken = true;
        signal_set(queue);
    }
}

void evb_queue_wake(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    if (queue->in_hand)
        wake(queue);
    pthread_mutex_unlock(&queue->lock);
}

void evb_queue_probe(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    queue->demand = EVB_QUEUE_PROBED;
    wake(queue);
    pthread_mutex_unlock(&queue->lock);
}

void evb_queue_invite(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    queue->is_invited = queue->sleepers == 0;
    if (queue->is_invited)
        wake(queue);
    pthread_mutex_unlock(&queue->lock);
}

static void end_pulls(const evbus_queue *queue)
{
    for (struct evb_thread *thread = evb_thread_first(); thread; thread = thread->next)
        evb_pull_end(thread, queue);
}

void evb_queue_clear(evbus_queue *queue)
{
    struct evb_fifo_item item;
    evb_queue_settle(pending_of(queue), NULL);
    for (;;) {
        pthread_mutex_lock(&queue->lock);
        queue->freed = true;
        evb_queue_drop(queue); /* an event that the program holds may keep the memory for long */
        int n = take_answers(queue, &item, 1);
        if (n == 0)
            n = evb_fifo_pop(&queue->fifo, &item, 1);
        if (n == 0)
            n = evb_parking_take(&queue->parking, &item, 1, true);
        pthread_mutex_unlock(&queue->lock);
        if (n == 0)
            break;
        item_discard(&item);
    }
    end_pulls(queue);
}

int evb_queue_join(evbus_queue *queue, evbus_sub *sub)
{
    pthread_mutex_lock(&queue->lock);
    bool open = !queue->ending;
    if (open) {
        queue->holds++;
        evb_sub_ref(sub);
        evb_list_push(&queue->members, &sub->extra->explicit->member);
    }
    pthread_mutex_unlock(&queue->lock);
    return open ? 0 : evb_fail(EVBUS_ECLOSED, "the bus is closed");
}

void evb_queue_part(evbus_queue *queue, evbus_sub *sub, bool report)
{
    struct evb_explicit *explicit = sub->extra->explicit;
    pthread_mutex_lock(&queue->lock);
    bool was_member = !evb_list_empty(&explicit->member), was_empty = is_empty(queue);
    evb_list_remove(&explicit->member);
    evb_list_remove(&explicit->ready);
    if (!was_empty && is_empty(queue) && !queue->closed)
        signal_clear(queue);
    pthread_mutex_unlock(&queue->lock);
    if (!was_member)
        return;
    if (report) {
        evbus_event_ref(explicit->last->event);
        evb_queue_answer(queue, explicit->last);
    }
    evb_queue_release(queue);
    evb_sub_unref(sub);
}

/* With limit=, the subscription ends when these inputs are completed. Lock held. */
static bool begin_input(const evbus_sub *sub, struct evb_delivery *delivery)
{
    if (evb_sub_is_spent(sub) || (delivery && !delivery->door->begin(delivery)))
        return false;
    if (sub->limit)
        atomic_fetch_add(&sub->limit->begun, 1);
    return true;
}

static bool is_wanted(const evbus_sub *sub, evbus_event *event)
{
    if (event->delivery)
        return atomic_load(&sub->state) != EVB_SUB_ENDED && begin_input(sub, event->delivery);
    if (sub->limit && sub->extra->handled && !begin_input(sub, NULL))
        return false;
    return atomic_load(&sub->state) == EVB_SUB_LIVE || sub->queue->closed || sub->queue->ending ||
           (sub->limit && sub->limit->all_put && !atomic_load(&sub->limit->let_go));
}

/* Those whose subscription ended while they waited are nobody's any more. */
static int keep_live(evbus_queue *queue, struct evb_fifo_item *items, int count)
{
    int kept = 0;
    for (int i = 0; i < count; i++)
        if (is_wanted(items[i].sub, items[i].event))
            items[kept++] = items[i];
        else
            item_drop(queue, &items[i]);
    return kept;
}

/* Its lock may have been held when the child began: there it must not be touched. */
static int check_fork(const evbus_queue *queue)
{
    if (queue->generation == evb_fork_generation())
        return 0;
    return evb_fail(EVBUS_EFORK, "the queue belongs to the parent process");
}

enum { PULL_MOST = 256 };

/* An item without an event: the subscription whose turn it is to start events. Lock held. */
static int take_ready(evbus_queue *queue, struct evb_fifo_item *item)
{
    queue->members_turn = !queue->members_turn || queue->fifo.count == 0;
    if (!queue->members_turn)
        return 0;
    struct evb_explicit *first = evb_container(queue->ready.next, struct evb_explicit, ready);
    evb_list_remove(&first->ready);
    evb_sub_ref(first->sub);
    evb_flights_enter(first->flights);
    *item = (struct evb_fifo_item){.sub = first->sub};
    return 1;
}

/* Answers, or else a ready subscription or up to `max` events whose subscriptions live. Lock held.
 */
static int take_live(evbus_queue *queue, struct evb_fifo_item *items, int max)
{
    int n = 0;
    while (n == 0 && !is_empty(queue)) {
        n = take_answers(queue, items, max);
        if (n == 0 && !evb_list_empty(&queue->ready))
            n = take_ready(queue, items);
        if (n == 0 && queue->parking.resumes) {
            n = keep_live(queue, items, evb_parking_take(&queue->parking, items, max, false));
            queue->starved = true; /* their source has found no room meanwhile */
        }
        if (n == 0)
            n = keep_live(
                queue, items,
                evb_parking_filter(&queue->parking, items, evb_fifo_pop(&queue->fifo, items, max)));
        if (is_empty(queue) && !queue->closed)
            signal_clear(queue);
    }
    return n;
}

/* The same, when something comes before the time is up or the queue is closed. Lock held. */
static int wait_live(evbus_queue *queue, int64_t deadline_ms, struct evb_fifo_item *items, int max)
{
    int n = 0, rc = 0;
    while (n == 0 && !queue->closed && rc != ETIMEDOUT) {
        if (queue->discarded) {
            int64_t discarded = queue->discarded;
            queue->discarded = 0;
            pthread_mutex_unlock(&queue->lock);
            evb_drop_local(queue->metrics, EVB_DROP_UNSUBSCRIBED, NULL, discarded);
            pthread_mutex_lock(&queue->lock);
        } else if (
            queue->starved) { /* it held only withdrawn events, and their source awaits room */
            queue->starved = false;
            pthread_mutex_unlock(&queue->lock);
            queue->roomy(queue->keeper);
            pthread_mutex_lock(&queue->lock);
        } else {
            rc = evb_cond_wait(&queue->filled, &queue->lock, deadline_ms);
        }
        n = take_live(queue, items, max);
    }
    return n;
}

/* Sets *deadline_ms when it waits for the first time; until then it is 0. */
static int pull(evbus_queue *queue, struct evb_thread *thread, int timeout_ms, int64_t *deadline_ms,
                struct evb_fifo_item *items, int max)
{
    pthread_mutex_lock(&queue->lock);
    if (queue->woken && is_empty(queue) && !queue->closed)
        signal_clear(queue);
    if (timeout_ms == 0 || queue->poller == thread)
        queue->poller = timeout_ms == 0 ? thread : NULL;
    queue->starved = queue->starved || queue->is_invited;
    queue->is_invited = false;
    int n = take_live(queue, items, max);
    note_pulled(queue, thread, items, n);
    bool waits = n == 0 && timeout_ms != 0;
    if (waits) { /* it may be freed meanwhile */
        evb_queue_ref(queue);
        *deadline_ms = *deadline_ms ? *deadline_ms : evb_deadline_ms(timeout_ms);
        queue->sleepers++;
        n = wait_live(queue, *deadline_ms, items, max);
        queue->sleepers--;
        note_pulled(queue, thread, items, n);
    }
    queue->demand = n == 0 ? EVB_QUEUE_AWAITED : EVB_QUEUE_UNKNOWN;
    bool edge = queue->slow && evb_slow_taken(queue->slow, fill_of(queue));
    struct evb_fill fill = fill_of(queue);
    bool roomy = queue->starved && evb_fill_is_well(&fill);
    queue->starved = queue->starved && !roomy;
    if (n == 0 && queue->closed)
        n = EVBUS_ECLOSED;
    int64_t discarded = queue->discarded;
    queue->discarded = 0;
    pthread_mutex_unlock(&queue->lock);
    if (discarded)
        evb_drop_local(queue->metrics, EVB_DROP_UNSUBSCRIBED, NULL, discarded);
    if (edge)
        tell_edge(queue);
    if (roomy)
        queue->roomy(queue->keeper);
    if (waits)
        evb_queue_unref(queue);
    return n;
}

/* Takes what take_ready() has returned. */
static int start_events(evbus_sub *sub, struct evb_thread *thread, evbus_event **events,
                        int64_t *tags, int max)
{
    int n = evb_explicit_take(sub, thread, events, max);
    for (int i = 0; tags && i < n; i++)
        tags[i] = sub->tag;
    evb_flights_leave(sub->extra->explicit->flights);
    evb_sub_unref(sub);
    return n;
}

/* The queue may have been freed while the thread was pulling. */
static bool is_freed(evbus_queue *queue)
{
    pthread_mutex_lock(&queue->lock);
    bool freed = queue->freed;
    pthread_mutex_unlock(&queue->lock);
    return freed;
}

static void note_pull(evbus_queue *queue, struct evb_thread *thread, evbus_event **events, int n,
                      bool is_cause)
{
    evb_pull_note(thread, queue, events, n, is_cause);
    if (is_freed(queue))
        evb_pull_end(thread, queue);
}

/* After a pull of several events, it is unknown which of them the thread is handling. True: the
 * pull is noted. */
static EVB_NOINLINE bool watch_pulled(evbus_queue *queue, struct evb_thread *thread,
                                      struct evb_fifo_item *item, bool alone)
{
    int watches = evb_metrics_watches(item->sub->metrics);
    if (watches & EVB_WATCH_DURATIONS && evb_thread_samples(thread))
        evb_time_delivery(item->sub->metrics, item->event);
    if (!(watches & EVB_WATCH_INHERIT))
        return false;
    evb_event_mark_cause(item->event);
    if (alone)
        note_pull(queue, thread, &item->event, 1, true);
    return alone;
}

/* Returns how many events the next pull may take: fewer after its handlers were short of room. */
static inline int end_pull(evbus_queue *queue, struct evb_thread *thread, int max)
{
    int most = atomic_load_explicit(&thread->pulls, memory_order_relaxed)
                   ? evb_pull_end(thread, queue)
                   : -1;
    if (most >= 0)
        atomic_store_explicit(&queue->pull_most, most, memory_order_relaxed);
    else
        most = atomic_load_explicit(&queue->pull_most, memory_order_relaxed);
    return most && most < max ? most : max;
}

int evbus_queue_next_many(evbus_queue *queue, int timeout_ms, evbus_event **events, int64_t *tags,
                          int max)
{
    struct evb_fifo_item items[PULL_MOST];
    struct evb_thread *thread = evb_thread_self();
    if (!queue)
        return evb_fail_null(EVB_NO_QUEUE, "evbus_queue_next: no queue (NULL)");
    if (!events || max < 1)
        return evb_fail(EVBUS_EINVAL, "evbus_queue_next: needs room for events, and max >= 1");
    if (check_fork(queue) != 0)
        return EVBUS_EFORK;
    if (timeout_ms != 0 && evb_loop_is_here(queue->loop))
        return evb_fail(
            EVBUS_EDEADLK,
            "pulling with a timeout would deadlock on the bus's own loop: use timeout 0 there");
    if (!thread)
        return EVBUS_ENOMEM;
    if (!atomic_load(&queue->sealed))
        evb_queue_settle(pending_of(queue), thread);
    max = end_pull(queue, thread, max);
    bool has_inputs = false;
    int64_t deadline_ms = 0;
    int n, most = max < PULL_MOST ? max : PULL_MOST;
    while ((n = pull(queue, thread, timeout_ms, &deadline_ms, items, most)) > 0 && !items->event)
        if ((n = start_events(items->sub, thread, events, tags, most)) != 0)
            return n;
    if (n == EVBUS_ECLOSED)
        return evb_fail(EVBUS_ECLOSED, "the queue's bus is closed and nothing is left in it");
    if (n > 0) /* while what was pulled still keeps the queue */
        evb_count(queue->metrics, EVB_COUNT_pulled, n);
    for (int i = 0; i < n; i++) {
        events[i] = items[i].event;
        if (!items[i].sub) {
            if (tags)
                tags[i] = evb_container(events[i]->delivery, struct evb_answered, delivery)->tag;
            continue;
        }
        bool is_noted = evb_metrics_watches(items[i].sub->metrics) &&
                        watch_pulled(queue, thread, &items[i], n == 1);
        if (tags)
            tags[i] = items[i].sub->tag;
        evb_sub_count(items[i].sub, thread);
        has_inputs = has_inputs || (events[i]->is_input && !is_noted);
        if (items[i].sub->extra->handled || (events[i]->delivery && !events[i]->delivery->by_hand))
            evb_queue_remember(pending_of(queue), items[i].sub, events[i], thread);
        evb_sub_unref(items[i].sub);
    }
    if (has_inputs) /* which keep the queue */
        note_pull(queue, thread, events, n, false);
    return n;
}

int evbus_queue_next(evbus_queue *queue, int timeout_ms, evbus_event **event, int64_t *tag)
{
    return evbus_queue_next_many(queue, timeout_ms, event, tag, 1);
}

static int fd_of(evbus_queue *queue, const char *name)
{
    if (!queue)
        return evb_fail_null(EVB_NO_QUEUE, "%s: no queue", name);
    if (check_fork(queue) != 0)
        return EVBUS_EFORK;
    int rc = 0;
    pthread_mutex_lock(&queue->lock);
    if (queue->fds[0] < 0) {
        rc = evb_fd_socket_pair(queue->fds);
        if (rc == 0 && (!is_empty(queue) || queue->closed || queue->woken))
            signal_set(queue);
    }
    int fd = queue->fds[0];
    pthread_mutex_unlock(&queue->lock);
    return rc == 0 ? fd : evb_fail_errno("socketpair");
}

int evbus_queue_fd(evbus_queue *queue)
{
    return fd_of(queue, "evbus_queue_fd");
}

int evbus_queue_fd_dup(evbus_queue *queue)
{
    int fd = fd_of(queue, "evbus_queue_fd_dup");
    if (fd < 0)
        return fd;
    int copy = fcntl(fd, F_DUPFD_CLOEXEC, 0);
    return copy >= 0 ? copy : evb_fail_errno("fcntl");
}

/* With ack=explicit, a subscription counts until nothing is in flight. Lock held. */
static int count_subs(const evbus_queue *queue)
{
    int count = 0;
    EVB_LIST_EACH(&queue->members, node)
        count++;
    for (int i = 0; i < queue->sub_count; i++)
        count +=
            !queue->subs[i]->extra->explicit && atomic_load(&queue->subs[i]->state) == EVB_SUB_LIVE;
    return count;
}

int64_t evbus_queue_stat(const evbus_queue *queue, const char *name)
{
    if (!queue || !name) {
        evb_fail_null(queue ? 0 : EVB_NO_QUEUE, "evbus_queue_stat: the queue or the name is NULL");
        return -1;
    }
    if (check_fork(queue) != 0)
        return EVBUS_EFORK;
    pthread_mutex_t *lock = (pthread_mutex_t *)&queue->lock;
    pthread_mutex_lock(lock);
    int64_t value = !strcmp(name, "queued")    ? queue->fifo.count
                    : !strcmp(name, "peak")    ? queue->fifo.peak
                    : !strcmp(name, "dropped") ? queue->fifo.dropped
                    : !strcmp(name, "slow")    ? evb_slow_is(queue->slow)
                                               : -1;
    if (!strcmp(name, "subscriptions"))
        value = count_subs(queue);
    pthread_mutex_unlock(lock);
    if (value < 0)
        evb_fail(EVBUS_EINVAL, "evbus_queue_stat: a queue has no statistic called %.100s", name);
    return value;
}
