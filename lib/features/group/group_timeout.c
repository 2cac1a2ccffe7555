/*
 * group_timeout.c - fails jobs that exceed timeout=. A handler cannot be interrupted: it runs on,
 * and its result is ignored. Loop only.
 *
 * Starting a job does not wake the loop. The loop checks unstarted jobs once per timeout, which is
 * always before their deadline.
 */
#include "features/group/group_timeout.h"
#include "base/clock.h"
#include "features/group/group_settle.h"
#include <evbus.h>
#include <stdio.h>

static void expire(struct evb_group *group, struct evb_hold *hold)
{
    struct evb_member *member = hold->member;
    char reason[80];
    snprintf(reason, sizeof reason, "its handler timed out after %lld ms (option timeout)",
             (long long)hold->timeout_ms);
    if (!evb_hold_time_out(hold, reason))
        return;
    if (!hold->final || !hold->copy) /* else the dead letter's warning has the reason */
        evb_log(&hold->bus->log, EVBUS_LOG_WARNING, "%s: group %s: attempt %d of a job failed: %s",
                group->type, group->name.group, hold->base.attempt, reason);
    int running = EVB_HANDLER_RUNNING;
    if (member && atomic_compare_exchange_strong(&hold->handler, &running, EVB_HANDLER_HUNG)) {
        atomic_fetch_add(&member->hung, 1);
        if (member->sub->lanes)
            evb_sub_release_key(member->sub, hold->handled, hold->lane);
    }
    if (member)
        member->timed_out = true;
    evb_group_fail(group, hold, hold->copy);
}

void evb_timeout_watch(struct evb_hold *hold)
{
    hold->timeout_ms = hold->member->timeout_ms;
    if (!hold->timeout_ms)
        return;
    hold->group->has_timeouts = true;
    evb_group_wake_at(hold->group->all, evb_clock_mono_ms() + hold->timeout_ms);
    evb_group_arm(hold->group->all);
}

void evb_timeout_tick(struct evb_group *group, int64_t now_ms)
{
    if (!group->has_timeouts)
        return;
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        int64_t deadline_ms = atomic_load(&hold->deadline_ms);
        if (deadline_ms && deadline_ms <= now_ms)
            expire(group, hold);
        else if (hold->timeout_ms)
            evb_group_wake_at(group->all, deadline_ms ? deadline_ms : now_ms + hold->timeout_ms);
    }
}
