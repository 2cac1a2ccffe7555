/* sub_wait.c - waits until a subscription has ended. Any thread. */
#include "base/err.h"
#include "base/minmax.h"
#include "base/wait.h"
#include "local/sub.h"
#include <errno.h>

enum { LOOK_MS = 100 };

static bool has_ended(const evbus_sub *sub)
{
    return atomic_load(&sub->state) == EVB_SUB_ENDED;
}

bool evb_sub_is_settled(const evbus_sub *sub)
{
    return has_ended(sub) && (!sub->extra->flow || atomic_load(&sub->extra->flow->waiting) == 0);
}

static void wait_until(evbus_sub *sub, int64_t deadline_ms)
{
    int rc = 0;
    pthread_mutex_lock(&sub->lock);
    while (!has_ended(sub) && rc != ETIMEDOUT)
        rc = evb_sub_wait(sub, deadline_ms);
    pthread_mutex_unlock(&sub->lock);
}

int evb_sub_wait_ended(evbus_sub *sub, int timeout_ms)
{
    int64_t deadline_ms = evb_deadline_ms(timeout_ms);
    if (evb_thread_in_callback())
        return 0;
    do { /* a thread that was ended inside the handler tells nobody: this one looks */
        wait_until(sub, evb_min(evb_deadline_ms(LOOK_MS), deadline_ms));
        if (!has_ended(sub))
            evb_sub_try_end(sub);
    } while (!has_ended(sub) && evb_time_left_ms(deadline_ms) != 0);
    return has_ended(sub) ? 0 : evb_fail(EVBUS_ETIMEDOUT, "a handler still runs");
}
