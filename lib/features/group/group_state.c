/* group_state.c - the state of a group, and the timer and the job that drive it. Loop only. */
#include "features/group/group_state.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "local/queue.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

static bool tally(struct evb_group *group, bool sent)
{
    if (sent)
        evb_asks_tally(evb_redis_commands(group->all->redis), &group->asks);
    return sent;
}

/* A batched call can run late. That must not reorder the renewal and the result of a job, or a
 * heartbeat and the member's departure. */
static bool is_batched(const struct evb_group *group)
{
    return group->all->batches && evb_group_stands(group) && group->announce.is_idle &&
           evb_list_empty(&group->hand) && !evb_list_empty(&group->members);
}

static struct evb_batch_caller caller_of(struct evb_group *group, evb_ask_fn fn)
{
    return (struct evb_batch_caller){fn, group, &group->asks};
}

bool evb_group_run(struct evb_group *group, enum evb_script script, struct evb_args *args,
                   evb_ask_fn fn)
{
    if (is_batched(group) &&
        evb_batcher_run(&group->all->batcher, script, args, caller_of(group, fn)))
        return true;
    return tally(group, evb_redis_run(group->all->redis, script, args, fn, group));
}

bool evb_group_command(struct evb_group *group, const char *const words[], evb_ask_fn fn)
{
    if (is_batched(group) && evb_batcher_command(&group->all->batcher, words, caller_of(group, fn)))
        return true;
    return tally(group, evb_redis_send(group->all->redis, words, fn, group));
}

void evb_group_on_reply(const struct evb_reply *, void *user)
{
    const struct evb_group *group = user;
    evb_group_arm(group->all); /* closing may have waited for it */
}

struct evb_group *evb_group_find(struct evb_groups *all, const char *key)
{
    /* Groups with a backlog are at the end. */
    for (struct evb_node *node = all->list.prev; node != &all->list; node = node->prev)
        if (!strcmp(evb_group_at(node)->name.key, key))
            return evb_group_at(node);
    return NULL;
}

bool evb_group_is_ready(const struct evb_groups *all)
{
    return evb_partition_is_ready(all->part);
}

bool evb_group_has_live_member(const struct evb_group *group)
{
    EVB_LIST_EACH(&group->members, node)
        if (atomic_load(&evb_member_at(node)->sub->state) == EVB_SUB_LIVE)
            return true;
    return false;
}

/* A pull queue does not report when the program has finished with a job that has timed out. */
bool evb_member_is_stalled(const struct evb_member *member)
{
    const evbus_sub *sub = member->sub;
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return member->timed_out && (evbus_queue_stat(sub->queue, "queued") > 0 ||
                                     evb_queue_consumer(sub->queue) == EVB_QUEUE_PROBED);
    int hung = atomic_load(&member->hung);
    const struct evb_lanes *lanes = sub->lanes;
    if (hung <= 0 || !lanes)
        return false;
    return hung >= lanes->width ||
           (member->timed_out && lanes->workers && evb_workers_delay(lanes->workers, &lanes->work));
}

bool evb_member_accepts(const struct evb_member *member, int64_t limit)
{
    return !member->of->announce.paused && !member->full && member->in_hand < limit &&
           atomic_load(&member->sub->state) == EVB_SUB_LIVE;
}

void evb_member_show(struct evb_member *member)
{
    const struct evb_group *group = member->of;
    const struct evb_blocking *link = &group->all->link;
    bool stands = evb_group_stands(group) && (!group->feed || group->feed->known);
    bool reads = link->state == EVB_BLOCKING_IDLE || link->state == EVB_BLOCKING_READING;
    if (group->announce.state == EVB_GROUP_REFUSED)
        evb_decision_set(member->sub, &member->decision, group->announce.error,
                         group->announce.why);
    else
        evb_decision_set(member->sub, &member->decision,
                         stands && reads ? EVB_DECISION_GOOD : EVB_DECISION_OPEN, link->failure);
}

void evb_group_enter(struct evb_group *group, enum evb_group_state state, int error,
                     const char *why)
{
    bool was_refused = group->announce.state == EVB_GROUP_REFUSED;
    if (state == EVB_GROUP_REFUSED && (!was_refused || strcmp(why, group->announce.why) != 0))
        evb_log(&group->all->bus->log, EVBUS_LOG_WARNING, "%s: group %s: %s", group->type,
                group->name.group, why);
    group->announce.state = state;
    group->announce.error = error;
    snprintf(group->announce.why, sizeof group->announce.why, "%s", why ? why : "");
    EVB_LIST_EACH(&group->members, node)
        evb_member_show(evb_member_at(node));
}

/* A transient error is only logged; any other marks the group as refused. The next heartbeat tries
 * again. */
void evb_group_error(struct evb_group *group, const char *what, const char *error)
{
    struct evbus *bus = group->all->bus;
    char why[240];
    bool denied = evb_error_is(error, EVB_ERROR_DENIED);
    if (evb_error_is(error, EVB_ERROR_RETRY)) {
        evb_log(&bus->log, EVBUS_LOG_INFO, "%s: group %s: %s: %s", group->type, group->name.group,
                what, error);
        return;
    }
    snprintf(why, sizeof why, "%s is refused: %.120s", what, error);
    if (denied)
        snprintf(why + strlen(why), sizeof why - strlen(why),
                 " (~%.40s* and what evbus_acl(7) lists)",
                 group->all->wire.stream->keys[EVB_KEY_GROUPS]);
    evb_group_enter(group, EVB_GROUP_REFUSED, denied ? EVBUS_EDENIED : EVBUS_EREMOTE, why);
}

void evb_group_send_soon(struct evb_groups *all)
{
    struct evb_group_part *part = evb_group_part_of(all->part);
    if (part->send_posted)
        return;
    part->send_posted = true;
    evb_bus_ref(part->bus);
    evb_loop_post(&part->bus->loop, &part->send);
}

void evb_group_arm(struct evb_groups *all)
{
    int64_t at_ms = evb_min(all->beat_at_ms, all->renew_at_ms);
    at_ms = evb_min(at_ms, all->takeover_at_ms);
    at_ms = evb_min(at_ms, all->due_at_ms);
    evb_timer_within(&all->timer, at_ms - evb_clock_mono_ms());
    if (all->phase >= EVB_GROUPS_SETTLING) /* posted, because callers still use the groups */
        evb_group_send_soon(all);
}

void evb_group_wake_at(struct evb_groups *all, int64_t at_ms)
{
    all->due_at_ms = evb_min(all->due_at_ms, at_ms);
}

void evb_group_start_period(struct evb_groups *all)
{
    enum { PERIOD_MS = 200 };
    if (!all->share_timer.at_ms)
        evb_timer_set(&all->share_timer, PERIOD_MS);
}
