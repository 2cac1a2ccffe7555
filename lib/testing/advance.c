/* advance.c - see advance.h. */
#include "testing/advance.h"
#include <stddef.h>

enum {
    MIN_STEP_MS = 20,  /* timers within one step fire together */
    MAX_ROUNDS = 10000 /* for a program that never becomes idle */
};

struct step {
    const struct evb_memory_host *host;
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

/* Advances the clocks, then runs the servers and the buses until both are idle. Returns the
 * milliseconds until the next timer of either, or an error. */
static int take_step(struct step *step)
{
    int next_ms = step->host->clock_advance(step->ms, on_clock_moved, step);
    for (int round = 1; next_ms >= 0 && round < MAX_ROUNDS; round++) {
        unsigned before = step->activity.count;
        step->activity = step->wait_idle(0, step->user);
        if (step->activity.count == before && next_ms > 0)
            break;
        next_ms = step->host->clock_advance(0, NULL, NULL);
    }
    return next_ms < step->activity.due_ms ? next_ms : step->activity.due_ms;
}

int evb_advance(const struct evb_memory_host *host, int64_t ms, evb_wait_idle_fn wait_idle,
                void *user)
{
    struct step step = {.host = host, .wait_idle = wait_idle, .user = user};
    int next_ms = take_step(&step);
    for (; next_ms >= 0 && ms > 0; ms -= step.ms) {
        step.ms = next_ms < MIN_STEP_MS ? MIN_STEP_MS : next_ms;
        step.ms = step.ms < ms ? step.ms : ms;
        next_ms = take_step(&step);
    }
    return next_ms < 0 ? next_ms : 0;
}
