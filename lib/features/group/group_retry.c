/*
 * group_retry.c - calls promote.lua when a retry is due. A member learns the time from that
 * script's reply, from its own failures, and from the message that requeue.lua publishes when the
 * earliest due time changes. In case it missed one, it also calls at each heartbeat. Loop only.
 */
#include "features/group/group_retry.h"
#include "base/clock.h"
#include "base/minmax.h"

enum { LEAST_WAIT_MS = 10 }; /* retries that are due close together share a call */

void evb_retry_expect(struct evb_group *group, int64_t wait_ms)
{
    struct evb_groups *all = group->all;
    int64_t at_ms = evb_clock_mono_ms() + evb_min(wait_ms, INT32_MAX);
    if (!group->retries.at_ms || at_ms < group->retries.at_ms)
        group->retries.at_ms = at_ms;
    evb_group_wake_at(all, group->retries.at_ms);
    evb_group_arm(all);
}

static void on_promoted(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    group->retries.state = EVB_RETRIES_WAITING;
    if (evb_reply_fits(reply, ":") && reply->integer >= 0) {
        bool soon = reply->integer > 0 && reply->integer < LEAST_WAIT_MS;
        evb_retry_expect(group, soon ? LEAST_WAIT_MS : reply->integer);
    } else if (group->retries.at_ms) { /* learned while the call was under way */
        evb_retry_expect(group, INT32_MAX);
    }
    if (reply && reply->kind == EVB_REPLY_ERROR && !evb_error_is(reply->text, EVB_ERROR_NO_GROUP))
        evb_group_error(group, "retrying", reply->text); /* again with the next heartbeat */
    evb_group_arm(group->all);
}

void evb_retry_tick(struct evb_group *group, int64_t now_ms)
{
    struct evb_groups *all = group->all;
    if (!group->retries.at_ms || group->retries.state == EVB_RETRIES_PROMOTING)
        return;
    if (group->retries.at_ms > now_ms) {
        evb_group_wake_at(all, group->retries.at_ms);
        return;
    }
    group->retries.at_ms = 0;
    if (evb_list_empty(&group->members) || !evb_group_is_ready(all))
        return;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, group->name.key, group->name.retry, group->name.reasons);
    if (evb_group_run(group, EVB_SCRIPT_PROMOTE, &args, on_promoted))
        group->retries.state = EVB_RETRIES_PROMOTING;
}
