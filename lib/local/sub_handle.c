/* sub_handle.c - a subscription's statistics, and its free function. Any thread. */
#include "base/err.h"
#include "base/fork.h"
#include "local/sub.h"
#include <string.h>

/* Its lock may have been held when the child began: there it must not be touched. */
static int check_fork(const evbus_sub *sub)
{
    if (sub->generation == evb_fork_generation())
        return 0;
    return evb_fail(EVBUS_EFORK, "the subscription belongs to the parent process");
}

int evbus_sub_on_free(evbus_sub *sub, evbus_free_fn fn)
{
    if (!sub || !fn)
        return evb_fail(EVBUS_EINVAL, "evbus_sub_on_free: needs a subscription and a function");
    if (check_fork(sub) != 0)
        return EVBUS_EFORK;
    pthread_mutex_lock(&sub->lock);
    bool over = atomic_load(&sub->state) == EVB_SUB_ENDED || sub->freeing;
    if (!over)
        sub->on_free = fn;
    pthread_mutex_unlock(&sub->lock);
    if (over)
        fn(sub->user);
    return 0;
}

static int64_t peak_of(const evbus_sub *sub)
{
    if (sub->lanes)
        return sub->lanes->peak;
    return sub->backlog ? sub->backlog->fifo.peak : 0;
}

/* A group's backlog is in Redis, so its members cannot tell. */
static bool is_caught_up(const evbus_sub *sub)
{
    if (sub->extra->is_caught_up)
        return sub->extra->is_caught_up((evbus_sub *)sub);
    return sub->source != EVB_SOURCE_GROUP;
}

int64_t evbus_sub_stat(const evbus_sub *sub, const char *name)
{
    if (!sub || !name) {
        evb_fail_null(sub ? 0 : EVB_NO_SUB, "evbus_sub_stat: the subscription or the name is NULL");
        return -1;
    }
    if (check_fork(sub) != 0)
        return EVBUS_EFORK;
    if (!strcmp(name, "delivered"))
        return atomic_load(&sub->delivered_there) + atomic_load(&sub->delivered_elsewhere);
    if (!strcmp(name, "failed"))
        return atomic_load(&sub->failed);
    if (!strcmp(name, "dropped"))
        return atomic_load(&sub->dropped);
    if (!strcmp(name, "polled"))
        return atomic_load(&sub->extra->polled);
    if (!strcmp(name, "lag_ms"))
        return sub->extra->lag_ms ? sub->extra->lag_ms(sub) : 0;
    if (!strcmp(name, "caught_up"))
        return is_caught_up(sub);
    if (!strcmp(name, "leading"))
        return atomic_load(&sub->extra->leading);
    pthread_mutex_t *lock = (pthread_mutex_t *)&sub->lock;
    pthread_mutex_lock(lock);
    int64_t queued = evb_sub_fill(sub).events, peak = peak_of(sub);
    int64_t value = !strcmp(name, "queued") ? queued
                    : !strcmp(name, "peak") ? peak
                    : !strcmp(name, "slow") ? evb_slow_is(sub->slow)
                                            : -1;
    pthread_mutex_unlock(lock);
    if (value < 0)
        evb_fail(EVBUS_EINVAL, "evbus_sub_stat: a subscription has no statistic called %.100s",
                 name);
    return value;
}

void evb_sub_count_success(evbus_sub *sub)
{
    if (sub->source == EVB_SOURCE_GROUP)
        atomic_fetch_add_explicit(&sub->extra->acked, 1, memory_order_relaxed);
    if (sub->extra->explicit)
        atomic_fetch_add_explicit(&sub->delivered_elsewhere, 1, memory_order_relaxed);
    if (sub->deliver != EVB_DELIVER_QUEUE) /* else the event was counted as pulled */
        evb_count(sub->metrics, EVB_COUNT_handled, 1);
}

int evb_sub_consecutive_failures(const evbus_sub *sub)
{
    bool continues = atomic_load(&sub->successes_at_failure) == (uint32_t)evb_sub_successes(sub);
    return continues ? atomic_load(&sub->failure_run) : 0;
}

bool evb_sub_has_hung_workers(const evbus_sub *sub)
{
    return sub->lanes && sub->lanes->workers && !sub->extra->stall_ms &&
           evb_workers_are_hung(sub->lanes->workers);
}
