/* advance.c - see advance.h. */
#include "testing/advance.h"
#include <stddef.h>

enum { MAX_ROUNDS = 10000 }; /* for a program that never becomes idle */

struct step {
    evb_wait_idle_fn wait_idle;
    void *user;
    int64_t ms;
    struct evb_activity activity;
};

/* The servers send the replies that are now due before the buses can time out. */
static void on_clock_moved(void *user)
{
    struct step *step = user;
    step->activity = step->wait_idle(step->ms, step->user);
}

int evb_advance_step(const struct evb_memory_host *host, int64_t ms, evb_wait_idle_fn wait_idle,
                     void *user)
{
    struct step step = {.wait_idle = wait_idle, .user = user, .ms = ms};
    int next_ms = host->clock_advance(ms, on_clock_moved, &step);
    for (int round = 1; next_ms >= 0 && round < MAX_ROUNDS; round++) {
        unsigned before = step.activity.count;
        step.activity = wait_idle(0, user);
        if (step.activity.count == before && next_ms > 0)
            break;
        next_ms = host->clock_advance(0, NULL, NULL);
    }
    return next_ms < step.activity.due_ms ? next_ms : step.activity.due_ms;
}

int evb_advance(const struct evb_memory_host *host, int64_t ms, evb_wait_idle_fn wait_idle,
                void *user)
{
    int next_ms = evb_advance_step(host, 0, wait_idle, user);
    while (next_ms >= 0 && ms > 0) {
        int64_t step_ms = evb_memory_step_ms(next_ms, ms);
        next_ms = evb_advance_step(host, step_ms, wait_idle, user);
        ms -= step_ms;
    }
    return next_ms < 0 ? next_ms : 0;
}
