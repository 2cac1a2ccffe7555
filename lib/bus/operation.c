/* operation.c - calls that go to the loop, and the threads that wait for them. */
#include "bus/operation.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "base/wait.h"
#include "bus/own_writes.h"
#include <errno.h>
#include <stdio.h>
#include <string.h>

#define STILL_CONNECTING "Redis is unreachable so far: the first connection attempt has not ended"

static bool is_first_attempt(const struct evbus *bus)
{
    bool first = false;
    EVB_PARTITIONS(bus, part)
        first = first || !part->has_tried;
    return first && atomic_load(&bus->state) != EVB_BUS_CLOSED;
}

static void start_job(struct evb_job *job)
{
    struct evb_op *op = evb_container(job, struct evb_op, job);
    if (op->writes)
        evb_own_writes_begin(op->writes);
    if (op->needs_redis && is_first_attempt(op->bus)) {
        evb_list_push(&op->bus->deferred, &op->node);
        atomic_store(&op->deferred, true);
    } else {
        op->type->start(op);
    }
}

void *evb_op_new(struct evbus *bus, const struct evb_op_type *type, size_t size)
{
    struct evb_op *op = evb_calloc(1, size);
    if (!op) {
        evb_fail_memory();
        return NULL;
    }
    evb_list_init(&op->node);
    op->job.run = start_job;
    op->type = type;
    op->bus = bus;
    return op;
}

void evb_op_free(struct evb_op *op)
{
    if (op->type->fini)
        op->type->fini(op);
    evb_free(atomic_load(&op->failure));
    evb_free(op);
}

int evb_op_post(struct evb_op *op)
{
    int rc = evb_bus_ask(op->bus, &op->job);
    if (rc != 0)
        evb_op_free(op);
    return rc;
}

int evb_op_run(struct evb_op *op, struct evb_caller *caller, int timeout_ms)
{
    evb_caller_init(caller, op->bus);
    evb_caller_attach(caller, op);
    if (op->writes && timeout_ms > 0)
        op->writes->latest_ms = evb_clock_mono_ms() + timeout_ms / 2;
    int rc = evb_op_post(op);
    if (rc == 0)
        rc = evb_caller_wait(caller, timeout_ms);
    evb_caller_fini(caller);
    return rc;
}

int evb_op_check_timeout(const struct evbus *bus, const char *name, int timeout_ms)
{
    if (timeout_ms == 0)
        return evb_fail(EVBUS_ETIMEDOUT,
                        "Redis cannot answer within 0 ms: pass a timeout, or use %s_async()", name);
    return evb_bus_may_wait(bus, name, timeout_ms);
}

/* ---- the waiting thread ---- */

void evb_caller_init(struct evb_caller *caller, struct evbus *bus)
{
    evb_bus_ref(bus);
    caller->bus = bus;
    caller->answered = false;
    caller->value = NULL;
    pthread_mutex_init(&caller->lock, NULL);
    evb_cond_init(&caller->cond);
}

void evb_caller_attach(struct evb_caller *caller, struct evb_op *op)
{
    caller->op = op;
    op->has_caller = true;
    atomic_init(&op->caller, caller);
}

/* Lock held. An imminent result replaces this one. */
static void time_out(struct evb_caller *caller)
{
    const char *failure = atomic_load(&caller->op->failure);
    caller->result = failure ? EVBUS_EREMOTE : EVBUS_ETIMEDOUT;
    if (atomic_exchange(&caller->op->deferred, false)) { /* it will never start */
        failure = STILL_CONNECTING;
        caller->result = EVBUS_EAWAY;
    }
    if (failure)
        snprintf(caller->message, sizeof caller->message, "%s", failure);
}

/* One loop iteration is the cause if it has lasted for the whole wait, or is a stall. */
static void explain_timeout(struct evb_caller *caller, int timeout_ms)
{
    enum { SHORTEST_BLOCK_MS = 100 };
    struct evbus *bus = caller->bus;
    char state[EVB_FAULT_TEXT];
    int64_t block_ms = evb_min(evb_max(timeout_ms, SHORTEST_BLOCK_MS), EVB_LOOP_STALL_MS);
    caller->away = evb_bus_away(bus, caller->why);
    caller->is_loop_blocked = evb_loop_lag_ms(&bus->loop) >= block_ms;
    if (!caller->is_loop_blocked)
        return;

    memcpy(state, caller->why, sizeof state);
    snprintf(caller->why, sizeof caller->why,
             "a handler or callback blocks the event loop: use deliver=workers or a queue");
    if (strcmp(state, evbus_mode_name(atomic_load(&bus->mode))) != 0)
        evb_fault_append(caller->why, sizeof caller->why, "; Redis: %s", state);
}

/* The loop needs the lock to deliver the result, and frees the operation only afterwards. If the
 * loop has already taken op->caller at the timeout, the result is imminent and is awaited. */
int evb_caller_wait(struct evb_caller *caller, int timeout_ms)
{
    int64_t deadline_ms = evb_deadline_ms(timeout_ms);
    int rc = 0;
    pthread_mutex_lock(&caller->lock);
    while (!caller->answered && rc != ETIMEDOUT)
        rc = evb_cond_wait(&caller->cond, &caller->lock, deadline_ms);
    if (!caller->answered)
        time_out(caller);
    bool abandoned = !caller->answered && atomic_exchange(&caller->op->caller, NULL);
    while (!caller->answered && !abandoned)
        evb_cond_wait(&caller->cond, &caller->lock, INT64_MAX);
    pthread_mutex_unlock(&caller->lock);
    rc = caller->result;
    if (rc == EVBUS_ETIMEDOUT)
        explain_timeout(caller, timeout_ms);
    else if (rc < 0)
        evbus_set_error(rc, caller->message); /* a responder's text must not be masked */
    return rc;
}

void evb_caller_fini(struct evb_caller *caller)
{
    pthread_cond_destroy(&caller->cond);
    pthread_mutex_destroy(&caller->lock);
    evb_bus_unref(caller->bus);
}

/* ---- the loop ---- */

void evb_op_start_deferred(struct evbus *bus)
{
    while (!evb_list_empty(&bus->deferred) && !is_first_attempt(bus)) {
        struct evb_op *op = evb_container(bus->deferred.next, struct evb_op, node);
        evb_list_remove(&op->node);
        if (atomic_exchange(&op->deferred, false))
            op->type->start(op);
        else
            evb_op_end(op, evb_fail(EVBUS_EAWAY, STILL_CONNECTING));
    }
}

bool evb_op_is_abandoned(const struct evb_op *op)
{
    return op->has_caller && !atomic_load(&op->caller);
}

static void answer(struct evb_op *op, int result, void *value)
{
    struct evb_caller *caller = atomic_exchange(&op->caller, NULL);
    if (!caller) {
        if (op->type->discard)
            op->type->discard(op, result, value);
        return;
    }
    pthread_mutex_lock(&caller->lock);
    if (result < 0)
        snprintf(caller->message, sizeof caller->message, "%s", evbus_last_error());
    caller->result = result;
    caller->value = value;
    caller->answered = true;
    pthread_cond_signal(&caller->cond);
    pthread_mutex_unlock(&caller->lock);
}

static void call_back(struct evb_op *op, int result, void *value)
{
    struct evb_thread *thread = evb_callback_enter();
    if (op->done)
        op->done(result, op->user);
    else if (op->type->notify)
        op->type->notify(op, result, value);
    evb_callback_leave(thread);
}

void evb_op_finish(struct evb_op *op, int result, void *value)
{
    evb_list_remove(&op->node);
    op->finished = true;
    if (op->writes)
        evb_own_writes_end(op->writes);
    if (op->has_caller)
        answer(op, result, value);
    else if (op->is_internal || !evb_metrics_is_muted(&op->bus->metrics))
        call_back(op, result, value);
}

void evb_op_end(struct evb_op *op, int result)
{
    evb_op_finish(op, result, NULL);
    evb_op_free(op);
}

void evb_op_end_all(struct evb_node *list, int result)
{
    while (!evb_list_empty(list))
        evb_op_end(evb_container(list->next, struct evb_op, node), result);
}
