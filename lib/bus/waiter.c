/* waiter.c - those who wait on the loop. */
#include "bus/waiter.h"
#include "base/alloc.h"
#include "base/err.h"

struct evb_waiter *evb_waiter_new(struct evbus *bus, void (*run)(struct evb_job *),
                                  evbus_done_fn fn, void *user)
{
    struct evb_waiter *waiter = evb_calloc(1, sizeof *waiter);
    if (!waiter) {
        evb_fail_memory();
        return NULL;
    }
    evb_list_init(&waiter->node);
    evb_bus_ref(bus);
    waiter->job.run = run;
    waiter->bus = bus;
    waiter->fn = fn;
    waiter->user = user;
    waiter->timeout_ms = -1;
    return waiter;
}

void evb_waiter_post(struct evb_waiter *waiter)
{
    evb_loop_post(&waiter->bus->loop, &waiter->job);
}

struct evb_waiter *evb_waiter_of(struct evb_job *job)
{
    return evb_container(job, struct evb_waiter, job);
}

static void on_timer(void *user)
{
    struct evb_waiter *waiter = user;
    char why[EVB_FAULT_TEXT];
    evb_bus_away(waiter->bus, why);
    evb_fail(EVBUS_ETIMEDOUT, "still closing after %d ms: %lld events wait for Redis (%s)",
             waiter->timeout_ms, (long long)evb_account_events(&waiter->bus->account), why);
    evb_waiter_end(waiter, EVBUS_ETIMEDOUT);
}

void evb_waiter_add(struct evb_waiter *waiter, struct evb_node *list)
{
    evb_list_push(list, &waiter->node);
    if (waiter->timeout_ms < 0)
        return;
    if (evb_timer_init(&waiter->timer, &waiter->bus->loop, on_timer, waiter) == 0)
        evb_timer_set(&waiter->timer, waiter->timeout_ms);
    else
        evb_waiter_end(waiter, EVBUS_ENOMEM);
}

void evb_waiter_end(struct evb_waiter *waiter, int result)
{
    evb_list_remove(&waiter->node);
    evb_timer_stop(&waiter->timer);
    evb_timer_fini(&waiter->timer);
    struct evb_thread *thread = evb_callback_enter();
    if (waiter->fn)
        waiter->fn(result, waiter->user);
    evb_callback_leave(thread);
    evb_bus_unref(waiter->bus);
    evb_free(waiter);
}

void evb_waiter_end_all(struct evb_node *list, int result)
{
    while (!evb_list_empty(list))
        evb_waiter_end(evb_container(list->next, struct evb_waiter, node), result);
}
