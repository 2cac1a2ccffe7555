/* cause.c - the cause of an event that a handler, or the consumer of a queue, publishes. */
#include "local/cause.h"
#include "base/alloc.h"
#include "event/event_cause.h"
#include "local/sub.h"

/* The event that a thread last took from one queue. A reference would keep a job that the program
 * has released from being redelivered, so its ids are copied. */
struct evb_cause {
    struct evb_cause *next;   /* taken earlier */
    const evbus_queue *queue; /* only compared */
    evbus_event *ids;         /* ref: an unpublished follow-up of the event */
    unsigned life;            /* of the thread's record */
};

/* Whether the thread still holds the event, or has not completed its input. */
static bool is_handled(const struct evb_cause *cause, const struct evb_thread *thread)
{
    if (cause->life != atomic_load(&thread->life))
        return false;
    for (int i = 0; i < EVB_PULLED_SLOTS; i++) {
        const struct evb_pulled *pulled = &thread->pulled[i];
        if (atomic_load(&pulled->queue) == cause->queue && atomic_load(&pulled->refs) > 0)
            return true;
    }
    return cause->ids->input && !atomic_load(&cause->ids->input->closed);
}

static int apply_pulled(evbus_event *event, struct evb_thread *thread)
{
    pthread_mutex_lock(&thread->pull.lock);
    const struct evb_cause *cause = thread->pull.causes;
    while (cause && !is_handled(cause, thread))
        cause = cause->next;
    int rc = cause ? evb_event_inherit(event, cause->ids) : 0;
    pthread_mutex_unlock(&thread->pull.lock);
    return rc;
}

int evb_cause_apply(evbus_event *event)
{
    struct evb_thread *thread = evb_thread_known;
    if (!thread || atomic_load(&event->frozen) || event->names_input)
        return 0;
    if (!thread->handling)
        return apply_pulled(event, thread);
    const evbus_event *handled = thread->handling->event;
    return evb_event_is_cause(handled) ? evb_event_inherit(event, handled) : 0;
}

void evb_cause_note_pull(struct evb_thread *thread, const evbus_queue *queue,
                         const evbus_event *event)
{
    struct evb_cause *cause = evb_event_is_cause(event) ? evb_alloc(sizeof *cause) : NULL;
    evbus_event *ids = cause ? evb_event_alloc(EVB_ID_TEXT) : NULL;
    if (!ids || evbus_event_set_input(ids, event) != 0) {
        evbus_event_unref(ids);
        evb_free(cause);
        return;
    }
    pthread_mutex_lock(&thread->pull.lock);
    *cause = (struct evb_cause){thread->pull.causes, queue, ids, atomic_load(&thread->life)};
    thread->pull.causes = cause;
    pthread_mutex_unlock(&thread->pull.lock);
}

void evb_cause_end_pull(struct evb_thread *thread, const evbus_queue *queue)
{
    pthread_mutex_lock(&thread->pull.lock);
    struct evb_cause **link = &thread->pull.causes, *cause;
    while ((cause = *link) && cause->queue != queue)
        link = &cause->next;
    if (cause)
        *link = cause->next;
    pthread_mutex_unlock(&thread->pull.lock);
    if (cause)
        evbus_event_unref(cause->ids);
    evb_free(cause);
}
