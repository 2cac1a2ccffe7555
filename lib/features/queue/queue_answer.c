/* queue_answer.c - asynchronous calls whose results (answers) arrive through a queue, for programs
 * that cannot take callbacks on the bus's loop. Each call wraps the corresponding callback
 * function. Any thread may make calls and read answers; the loop produces the answers. */
#include "features/queue/queue_answer.h"
#include "base/alloc.h"
#include "base/err.h"
#include "bus/feature.h"
#include "local/queue.h"

struct question { /* one call and its answer */
    struct evb_answered answered;
    evbus_queue *queue; /* ref until the answer is queued */
    struct evbus *bus;  /* ref if `unread` is set */
    atomic_int *unread; /* counts the answer until it is released; may be NULL */
    bool is_final;      /* it reports the end of a subscription */

    /* fixed after the answer */
    int error;
    int64_t result, receivers;
    char *text;       /* owned; NULL: none, or no memory for it */
    evbus_event *one; /* ref: the reply, or the published event */
    evbus_list *list; /* owned */
};

static struct question *question_of(struct evb_delivery *delivery)
{
    return evb_container(delivery, struct question, answered.delivery);
}

static bool begin(struct evb_delivery *)
{
    return true;
}

static int settle(evbus_event *, const struct evb_result *)
{
    return evb_fail(EVBUS_EINVAL, "an answer of a queue is not a delivery to a group (group=)");
}

static void gone(struct evb_delivery *delivery)
{
    struct question *question = question_of(delivery);
    evbus_event_unref(question->one);
    evbus_list_free(question->list);
    evb_free(question->text);
    if (question->unread) {
        atomic_fetch_sub(question->unread, 1);
        evb_bus_unref(question->bus);
    }
    evb_free(question);
}

static const struct evb_delivery_door door = {begin, settle, gone};

/* ---- starting a call ---- */

/* NULL: the error is set. */
static struct question *question_new(evbus_queue *queue, int64_t tag, bool closed_too,
                                     const char *call)
{
    if (!queue) {
        evb_fail_null(EVB_NO_QUEUE, "%s: no queue (NULL)", call);
        return NULL;
    }
    const struct evbus *bus = queue->keeper;
    if (evb_bus_check(bus, closed_too) != 0)
        return NULL;
    struct question *question = evb_calloc(1, sizeof *question);
    evbus_event *event =
        question ? evb_event_make(EVB_TYPE_ANSWER, sizeof EVB_TYPE_ANSWER - 1, NULL, 0, false)
                 : NULL;
    if (!event || evb_event_freeze(event, bus->node, bus->source) != 0) {
        evbus_event_unref(event);
        evb_free(question);
        evb_fail_memory();
        return NULL;
    }
    question->answered.delivery = (struct evb_delivery){.door = &door, .attempt = 1};
    question->answered.event = event;
    question->answered.tag = tag;
    question->receivers = -1;
    question->queue = queue;
    evb_queue_ref(queue);
    event->delivery = &question->answered.delivery;
    return question;
}

/* `result` is the return value of the wrapped function. After a failure no callback follows, so the
 * question is released here. */
static int asked(struct question *question, int result)
{
    if (result < 0) {
        evb_queue_unref(question->queue);
        evbus_event_unref(question->answered.event);
    }
    return result;
}

/* ---- the answer ---- */

static void answer(struct question *question, int error, const char *text)
{
    evbus_queue *queue = question->queue;
    question->error = error;
    text = error != 0 ? evbus_last_error() : text;
    question->text = text ? evb_strdup(text) : NULL;
    evb_queue_answer(queue, &question->answered); /* another thread may free it now */
    evb_queue_unref(queue);
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct question *question = user;
    question->one = evbus_event_ref(event);
    question->result = outcome;
    question->receivers = receivers;
    answer(question, error, NULL);
}

static void on_reply(evbus_event *reply, int error, void *user)
{
    struct question *question = user;
    question->one = evbus_event_ref(reply);
    answer(question, error, NULL);
}

static void on_list(evbus_list *list, int error, void *user)
{
    struct question *question = user;
    question->list = list;
    answer(question, error, NULL);
}

static void on_text(const char *text, int error, void *user)
{
    answer(user, error, text);
}

static void on_done(int result, void *user)
{
    struct question *question = user;
    question->result = result;
    answer(question, result < 0 ? result : 0, NULL);
}

static void on_closed(int result, void *user)
{
    evbus_queue *queue = ((struct question *)user)->queue;
    evb_queue_ref(queue);
    on_done(result, user);
    evb_queue_release(queue);
    evb_queue_unref(queue);
}

bool evb_queue_notify(evbus_queue *queue, int64_t tag, int64_t result, const char *text,
                      atomic_int *unread)
{
    struct question *question = question_new(queue, tag, true, __func__);
    if (!question)
        return false;
    question->text = evb_strdup(text);
    if (!question->text) {
        asked(question, EVBUS_ENOMEM);
        return false;
    }
    question->result = result;
    question->bus = queue->keeper;
    question->unread = unread;
    evb_bus_ref(question->bus);
    atomic_fetch_add(unread, 1);
    evb_queue_answer(queue, &question->answered);
    evb_queue_unref(queue);
    return true;
}

/* The answer that reports the end of a subscription with ack=explicit is made in advance. */
static int attach(evbus_sub *sub, const struct evb_sub_options *, const char *)
{
    if (!sub->extra->explicit)
        return 0;
    struct question *question = question_new(sub->queue, sub->tag, true, "evbus_queue_subscribe");
    if (!question)
        return evbus_last_code();
    evb_queue_unref(question->queue);
    question->is_final = true;
    sub->extra->explicit->last = &question->answered;
    return 0;
}

const struct evb_feature evb_feature_queue_answer = {.attach = attach};

/* ---- API entry points ---- */

/* The body of each entry point: `call` passes `question` to the wrapped function. */
#define QUESTION(call)                                                                             \
    struct question *question = question_new(queue, tag, false, __func__);                         \
    if (!question)                                                                                 \
        return evbus_last_code();                                                                  \
    evbus *bus = queue->keeper;                                                                    \
    return asked(question, call)

int evbus_queue_publish(evbus_queue *queue, evbus_event *event, int flags, int64_t tag)
{
    QUESTION(evbus_publish_report(bus, event, flags, on_report, question));
}

int evbus_queue_request(evbus_queue *queue, evbus_event *event, const char *options, int64_t tag)
{
    QUESTION(evbus_request_async(bus, event, options, on_reply, question));
}

int evbus_queue_history(evbus_queue *queue, const char *query, int64_t tag)
{
    QUESTION(evbus_history_async(bus, query, on_list, question));
}

int evbus_queue_flush(evbus_queue *queue, int64_t tag)
{
    QUESTION(evbus_flush_async(bus, on_done, question));
}

int evbus_queue_claim(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag)
{
    QUESTION(evbus_claim_async(bus, key, ttl_ms, on_done, question));
}

int evbus_queue_renew(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag)
{
    QUESTION(evbus_renew_async(bus, key, ttl_ms, on_done, question));
}

int evbus_queue_cancel(evbus_queue *queue, const char *type, const char *id, int64_t tag)
{
    QUESTION(evbus_cancel_async(bus, type, id, on_done, question));
}

int evbus_queue_dead_retry(evbus_queue *queue, const evbus_event *letter, int64_t tag)
{
    QUESTION(evbus_dead_retry_async(bus, letter, on_done, question));
}

int evbus_queue_dead_drop(evbus_queue *queue, const evbus_event *letter, int64_t tag)
{
    QUESTION(evbus_dead_drop_async(bus, letter, on_done, question));
}

int evbus_queue_groups_json(evbus_queue *queue, const char *pattern, int64_t tag)
{
    QUESTION(evbus_groups_json_async(bus, pattern, on_text, question));
}

int evbus_queue_jobs_json(evbus_queue *queue, const char *query, int64_t tag)
{
    QUESTION(evbus_jobs_json_async(bus, query, on_text, question));
}

int evbus_queue_job_run(evbus_queue *queue, const char *ref, int64_t tag)
{
    QUESTION(evbus_job_run_async(bus, ref, on_done, question));
}

int evbus_queue_job_remove(evbus_queue *queue, const char *ref, int64_t tag)
{
    QUESTION(evbus_job_remove_async(bus, ref, on_done, question));
}

int evbus_queue_durables_json(evbus_queue *queue, int64_t tag)
{
    QUESTION(evbus_durables_json_async(bus, on_text, question));
}

int evbus_queue_durable_delete(evbus_queue *queue, const char *name, int64_t tag)
{
    QUESTION(evbus_durable_delete_async(bus, name, on_done, question));
}

int evbus_queue_services_json(evbus_queue *queue, int wait_ms, int64_t tag)
{
    QUESTION(evbus_services_json_async(bus, wait_ms, on_text, question));
}

int evbus_queue_group_pause(evbus_queue *queue, const char *type, const char *group, int64_t tag)
{
    QUESTION(evbus_group_pause_async(bus, type, group, on_done, question));
}

int evbus_queue_group_resume(evbus_queue *queue, const char *type, const char *group, int64_t tag)
{
    QUESTION(evbus_group_resume_async(bus, type, group, on_done, question));
}

int evbus_queue_group_purge(evbus_queue *queue, const char *type, const char *group, int64_t tag)
{
    QUESTION(evbus_group_purge_async(bus, type, group, on_done, question));
}

int evbus_queue_group_delete(evbus_queue *queue, const char *type, const char *group, int64_t tag)
{
    QUESTION(evbus_group_delete_async(bus, type, group, on_done, question));
}

int evbus_queue_group_limit(evbus_queue *queue, const char *type, const char *group, int64_t events,
                            int64_t tag)
{
    QUESTION(evbus_group_limit_async(bus, type, group, events, on_done, question));
}

/* The queue may have outlived its bus's loop. The hazard pointer keeps a running loop alive. */
int evbus_queue_close_bus(evbus_queue *queue, int timeout_ms, int64_t tag)
{
    struct question *question = question_new(queue, tag, true, __func__);
    if (!question)
        return evbus_last_code();
    struct evbus *bus = queue->keeper;
    struct evb_thread *thread = evb_thread_self();
    if (!thread)
        return asked(question, EVBUS_ENOMEM);
    int rc = 0;
    evb_hazard_hold(thread, &bus->state);
    if (!evb_queue_hold(queue))
        on_done(0, question);
    else if ((rc = evbus_close_async(bus, timeout_ms, on_closed, question)) != 0)
        evb_queue_release(queue);
    evb_hazard_release(thread);
    return asked(question, rc);
}

/* ---- reading an answer ---- */

/* NULL: `event` is not an answer, and the error is set. */
static const struct question *read_answer(const evbus_event *event, const char *call)
{
    if (!event)
        evb_fail_null(EVB_NO_EVENT, "%s: no event (NULL)", call);
    else if (!event->delivery || event->delivery->door != &door)
        evb_fail(EVBUS_EINVAL, "%s: %s is no answer (" EVB_TYPE_ANSWER ") from a queue", call,
                 event->type.ptr);
    else
        return question_of(event->delivery);
    return NULL;
}

int evbus_answer_error(const evbus_event *event)
{
    const struct question *question = read_answer(event, __func__);
    return question ? question->error : evbus_last_code();
}

const char *evbus_answer_text(const evbus_event *event)
{
    const struct question *question = read_answer(event, __func__);
    if (!question)
        return NULL;
    if (question->is_final)
        return "ended";
    if (question->text)
        return question->text;
    return question->error != 0 ? evbus_strerror(question->error) : "";
}

int64_t evbus_answer_result(const evbus_event *event)
{
    const struct question *question = read_answer(event, __func__);
    return question ? question->result : evbus_last_code();
}

int64_t evbus_answer_receivers(const evbus_event *event)
{
    const struct question *question = read_answer(event, __func__);
    return question ? question->receivers : evbus_last_code();
}

int evbus_answer_count(const evbus_event *event)
{
    const struct question *question = read_answer(event, __func__);
    if (!question)
        return evbus_last_code();
    return question->list ? evbus_list_count(question->list) : question->one != NULL;
}

evbus_event *evbus_answer_at(const evbus_event *event, int index)
{
    const struct question *question = read_answer(event, __func__);
    if (!question)
        return evb_none(EVB_NO_EVENT);
    if (question->list)
        return evbus_list_at(question->list, index);
    if (question->one && index == 0)
        return question->one;
    evb_fail(EVBUS_EINVAL, "evbus_answer_at: the answer has no event %d", index);
    return evb_none(EVB_NO_EVENT);
}
