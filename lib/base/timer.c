/* timer.c - timers, and backoff between retries. On the loop. */
#include "base/timer.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/minmax.h"
#include "base/rand.h"
#include <event2/event.h>
#include <limits.h>

enum { LATE_MS = 10 }; /* a shorter delay is the usual imprecision of timers */

static int64_t extension_ms(const struct evb_timer *timer)
{
    int64_t late_ms = timer->grace_ms ? evb_clock_mono_ms() - timer->at_ms : 0;
    return late_ms < LATE_MS ? 0 : evb_min(late_ms, timer->grace_ms);
}

static void on_event(evutil_socket_t, short, void *arg)
{
    struct evb_timer *timer = arg;
    struct evb_loop *loop = timer->loop;
    if (evb_loop_is_forked(loop))
        return;
    evb_loop_begin(loop);
    int64_t more_ms = extension_ms(timer);
    timer->at_ms = 0;
    if (more_ms > 0)
        evb_timer_set(timer, more_ms);
    else
        timer->fn(timer->user);
    evb_loop_end(loop);
}

/* Allocates the event itself: event_free() would access the base, which may already be freed. */
int evb_timer_init(struct evb_timer *timer, struct evb_loop *loop, void (*fn)(void *user),
                   void *user)
{
    *timer = (struct evb_timer){.loop = loop, .fn = fn, .user = user};
    timer->event = evb_calloc(1, event_get_struct_event_size());
    if (!timer->event)
        return evb_fail_memory();
    event_assign(timer->event, loop->base, -1, 0, on_event, timer);
    return 0;
}

void evb_timer_fini(struct evb_timer *timer)
{
    if (!timer->event)
        return;
    evb_timer_stop(timer);
    event_debug_unassign(timer->event);
    evb_free(timer->event);
    timer->event = NULL;
}

void evb_timer_set(struct evb_timer *timer, int64_t ms)
{
    ms = evb_max(ms, 0);
    timer->at_ms = evb_clock_mono_ms() + ms;
    timer->grace_ms = 0;
    evb_loop_arm(timer->loop, timer->event, ms);
}

void evb_timer_set_timeout(struct evb_timer *timer, int64_t ms)
{
    evb_timer_set(timer, ms);
    timer->grace_ms = ms;
}

void evb_timer_within(struct evb_timer *timer, int64_t ms)
{
    if (!timer->at_ms || timer->at_ms > evb_clock_mono_ms() + evb_max(ms, 0))
        evb_timer_set(timer, ms);
}

void evb_timer_stop(struct evb_timer *timer)
{
    if (timer->at_ms)
        event_del(timer->event);
    timer->at_ms = 0;
}

/* ---- a clock that was moved ---- */

struct timers {
    const struct evb_loop *loop;
    struct evb_timer **all, *first; /* `first`: the next that fires */
    size_t count, room;
    int64_t work_ms; /* of the first EVB_TIMER_WORK or EVB_TIMER_PAUSE */
    bool has_pause;
    const enum evb_timer_kind *early; /* makes the timers of this kind due; or NULL */
};

static int find_timer(const struct event_base *, const struct event *event, void *arg)
{
    struct timers *found = arg;
    struct evb_timer *timer = event_get_callback_arg(event);
    if (event_get_callback(event) != on_event || timer->loop != found->loop || !timer->at_ms)
        return 0;
    if (found->early && timer->kind == *found->early)
        timer->at_ms = evb_clock_mono_ms();
    found->has_pause |= timer->kind == EVB_TIMER_PAUSE;
    if (timer->kind <= EVB_TIMER_PAUSE && timer->at_ms < found->work_ms)
        found->work_ms = timer->at_ms;
    if (!found->first || timer->at_ms < found->first->at_ms)
        found->first = timer;
    if (found->count < found->room)
        found->all[found->count] = timer;
    found->count++;
    return 0;
}

static struct timers find_timers(struct evb_loop *loop, struct evb_timer **all, size_t room)
{
    struct timers found = {.loop = loop, .all = all, .room = room, .work_ms = INT64_MAX};
    event_base_foreach_event(loop->base, find_timer, &found);
    return found;
}

/* Collects the timers first: libevent forbids changing events while it iterates over them. */
void evb_timer_follow(struct evb_loop *loop)
{
    int64_t now_ms = evb_clock_mono_ms();
    struct timers found = find_timers(loop, NULL, 0);
    for (size_t n = found.count; n > 0 && found.first && found.first->at_ms <= now_ms; n--) {
        event_del(found.first->event);
        found.first->at_ms = 0;
        found.first->fn(found.first->user); /* it may free timers */
        found = find_timers(loop, NULL, 0);
    }
    struct evb_timer **all = evb_calloc(found.count + 1, sizeof(struct evb_timer *));
    found = find_timers(loop, all, all ? found.count : 0);
    for (size_t i = 0; all && i < found.count; i++)
        evb_loop_arm(loop, all[i]->event, all[i]->at_ms - evb_clock_mono_ms());
    evb_free(all);
}

int evb_timer_next_ms(struct evb_loop *loop)
{
    struct timers found = find_timers(loop, NULL, 0);
    int64_t ms = found.first ? found.first->at_ms - evb_clock_mono_ms() : INT_MAX;
    return (int)evb_min(evb_max(ms, 0), INT_MAX);
}

int64_t evb_timer_next_work_ms(struct evb_loop *loop)
{
    return find_timers(loop, NULL, 0).work_ms;
}

bool evb_timer_has_pause(struct evb_loop *loop)
{
    return find_timers(loop, NULL, 0).has_pause;
}

void evb_timer_fire_early(struct evb_loop *loop, enum evb_timer_kind kind)
{
    event_base_foreach_event(loop->base, find_timer,
                             &(struct timers){.loop = loop, .early = &kind});
    evb_timer_follow(loop);
}

/* ---- backoff ---- */

void evb_backoff_init(struct evb_backoff *backoff, int64_t base_ms, int64_t max_ms)
{
    *backoff = (struct evb_backoff){.base_ms = base_ms, .max_ms = max_ms};
}

int64_t evb_backoff_next_ms(struct evb_backoff *backoff)
{
    int64_t ceiling = backoff->base_ms;
    if (backoff->works_ms && evb_clock_mono_ms() - backoff->works_ms >= backoff->max_ms)
        backoff->doublings = 0;
    backoff->works_ms = 0;
    for (int i = 0; i < backoff->doublings && ceiling < backoff->max_ms; i++)
        ceiling *= 2;
    ceiling = evb_min(ceiling, backoff->max_ms);
    backoff->doublings++;
    backoff->attempts++;
    return (int64_t)evb_rand_below((uint64_t)ceiling + 1);
}

void evb_backoff_works(struct evb_backoff *backoff)
{
    backoff->attempts = 0;
    if (!backoff->works_ms)
        backoff->works_ms = evb_clock_mono_ms();
}

void evb_backoff_reset(struct evb_backoff *backoff)
{
    backoff->attempts = backoff->doublings = 0;
    backoff->works_ms = 0;
}

int64_t evb_backoff_retry_ms(int64_t first_ms, int attempt)
{
    enum { LONGEST_MS = 3600000 };
    int64_t ms = first_ms;
    for (int i = 1; i < attempt && ms > 0 && ms < LONGEST_MS; i++)
        ms *= 2;
    return evb_min(ms, LONGEST_MS);
}

int64_t evb_backoff_add_jitter(int64_t ms)
{
    return ms + (int64_t)evb_rand_below((uint64_t)ms / 2 + 1);
}
