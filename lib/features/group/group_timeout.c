/*
 * group_timeout.c - fails jobs that exceed timeout=, and keeps other jobs from waiting behind them.
 * A handler cannot be interrupted: it runs on, and its result is ignored. Loop only.
 *
 * Starting a job does not wake the loop. The loop checks unstarted jobs once per timeout, which is
 * always before their deadline.
 */
#include "features/group/group_timeout.h"
#include "base/clock.h"
#include "features/group/group_settle.h"
#include <evbus.h>
#include <stdio.h>

/* A pull queue does not report when the program has finished with a job. */
static bool is_pulled(const struct evb_member *member)
{
    return member->sub->deliver == EVB_DELIVER_QUEUE;
}

/* A thread of the member may still be busy with a job that has timed out. */
static bool may_hang(const struct evb_member *member)
{
    return is_pulled(member) ? member->timed_out : atomic_load(&member->hung) > 0;
}

/* Requeues the member's unstarted jobs that it received no later than `given_by_ms`. */
static void return_unbegun(struct evb_group *group, const struct evb_member *member,
                           int64_t given_by_ms)
{
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (hold->member == member && hold->given_ms <= given_by_ms &&
            evb_hold_take_back(hold, false))
            evb_group_requeue_hold(group, hold, EVB_BACK_UNBEGUN);
    }
}

static void expire(struct evb_group *group, struct evb_hold *hold)
{
    struct evb_member *member = hold->member;
    char reason[80];
    snprintf(reason, sizeof reason, "its handler timed out after %lld ms (option timeout)",
             (long long)hold->timeout_ms);
    if (!evb_hold_time_out(hold, reason))
        return;
    evb_log(&hold->bus->log, EVBUS_LOG_WARNING, "%s: group %s: attempt %d of a job failed: %s",
            group->type, group->name.group, hold->base.attempt, reason);
    int running = EVB_HANDLER_RUNNING;
    if (member && atomic_compare_exchange_strong(&hold->handler, &running, EVB_HANDLER_HUNG)) {
        atomic_fetch_add(&member->hung, 1);
        if (member->sub->lanes)
            evb_sub_release_key(member->sub, hold->handled, hold->lane);
    }
    if (member)
        member->timed_out = member->sheds = true;
    evb_group_fail(group, hold, hold->copy);
}

void evb_timeout_watch(struct evb_hold *hold)
{
    hold->timeout_ms = hold->member->timeout_ms;
    if (!hold->timeout_ms)
        return;
    hold->given_ms = evb_clock_mono_ms();
    hold->group->has_timeouts = true;
    evb_group_wake_at(hold->group->all, hold->given_ms + hold->timeout_ms);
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
    EVB_LIST_EACH(&group->members, node) {
        struct evb_member *member = evb_member_at(node);
        if (member->sheds || may_hang(member))
            return_unbegun(group, member, member->sheds ? INT64_MAX : now_ms - member->timeout_ms);
        member->sheds = false;
        if (is_pulled(member) &&
            evb_member_is_stalled(member)) /* an emptied queue sends no notice */
            evb_group_wake_at(group->all,
                              now_ms + (member->timeout_ms < 100 ? member->timeout_ms : 100));
    }
}

bool evb_member_is_stalled(const struct evb_member *member)
{
    if (!may_hang(member))
        return false;
    if (is_pulled(member))
        return evbus_queue_stat(member->sub->queue, "queued") > 0;
    const struct evb_lanes *lanes = member->sub->lanes;
    return atomic_load(&member->hung) >=
           (lanes ? lanes->width : member->of->all->bus->workers.count);
}
