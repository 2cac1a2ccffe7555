/* queue_pending.c - pulled events that the next pull acknowledges. Any thread. */
#include "local/queue_pending.h"
#include "base/alloc.h"
#include "base/signalled.h"
#include "event/seen.h"
#include "local/crash.h"

struct evb_in_hand {
    struct evb_in_hand *next;
    evbus_sub *sub; /* ref */
    uint64_t key;
    struct evb_input *input; /* ref; or NULL */
    evbus_event *event;      /* ref; NULL: `key` is all that is told */
    const struct evb_thread *thread;
    unsigned life; /* of its record */
};

/* Who pulled it has ended, and never says that it is handled: it comes again. */
static bool is_abandoned(const struct evb_in_hand *one)
{
    return one->event && atomic_load(&one->thread->life) != one->life;
}

/* Of deliveries to groups, only those that this thread has pulled, or one that has ended (NULL:
 * all). */
static struct evb_in_hand *take_in_hand(struct evb_pending_list list,
                                        const struct evb_thread *thread)
{
    struct evb_in_hand *all = NULL, **link = list.first, *one;
    pthread_mutex_lock(list.lock);
    while ((one = *link)) {
        if (thread && one->event && one->thread != thread && !is_abandoned(one)) {
            link = &one->next;
            continue;
        }
        *link = one->next;
        one->next = all;
        all = one;
    }
    pthread_mutex_unlock(list.lock);
    return all;
}

/* A thread that polls may be an event loop or a coroutine that has moved to another thread. */
static bool is_held_elsewhere(const struct evb_in_hand *one)
{
    for (int i = 0; one->thread != evb_thread_known && i < EVB_PULLED_SLOTS; i++) {
        const struct evb_pulled *pulled = &one->thread->pulled[i];
        if (atomic_load(&pulled->queue) == one->sub->queue)
            return !atomic_load(&pulled->polled) && atomic_load(&pulled->refs) > 0;
    }
    return false;
}

static void tell_handled(const struct evb_in_hand *one)
{
    if (!one->event && one->input && is_held_elsewhere(one))
        atomic_store(&one->input->premature, true);
    if (!one->event)
        one->sub->extra->handled(one->sub, one->key, one->input);
    else
        one->event->delivery->door->answer(one->event,
                                           &(struct evb_result){.answer = EVB_ANSWER_HANDLED});
    struct evb_limit *limit = one->sub->limit; /* a group counts its own jobs */
    if (!one->event && limit && atomic_fetch_add(&limit->done, 1) + 1 == limit->most)
        evb_sub_end(one->sub);
}

void evb_queue_settle(struct evb_pending_list list, const struct evb_thread *thread)
{
    struct evb_in_hand *next, *all = take_in_hand(list, thread);
    bool are_handled = all && thread && !evb_signalled_halt();
    for (; all; all = next) {
        next = all->next;
        if (are_handled && !is_abandoned(all))
            tell_handled(all);
        evbus_event_unref(all->event);
        evb_input_unref(all->input);
        evb_sub_unref(all->sub);
        evb_free(all);
    }
}

void evb_queue_remember(struct evb_pending_list list, evbus_sub *sub, evbus_event *event,
                        const struct evb_thread *thread)
{
    evb_crash_track_event(sub, event, evb_crash_count_notes(sub));
    struct evb_in_hand *one = evb_alloc(sizeof *one);
    if (!one)
        return;
    evb_sub_ref(sub);
    evbus_event *kept = event->delivery ? evbus_event_ref(event) : NULL;
    pthread_mutex_lock(list.lock);
    *one = (struct evb_in_hand){.next = *list.first,
                                .sub = sub,
                                .key = evb_seen_key(event),
                                .input = evb_input_ref(evb_event_input(event)),
                                .event = kept,
                                .thread = thread,
                                .life = atomic_load(&thread->life)};
    *list.first = one;
    pthread_mutex_unlock(list.lock);
}

bool evb_queue_is_pending(const struct evb_in_hand *first, const evbus_sub *sub,
                          const struct evb_thread *thread)
{
    for (const struct evb_in_hand *one = first; one; one = one->next)
        if (one->sub == sub || one->thread == thread)
            return true;
    return false;
}
