/* group_trial.c - see group_trial.h. */
#include "features/group/group_trial.h"
#include "base/clock.h"
#include "local/queue.h"
#include <evbus.h>

enum { SUSPECT_MS = 5 * 60000 }; /* a job that hangs must not stop its member for ever */
enum { PULL_MS = 100 };          /* an idle consumer is expected to pull within this time */
enum { AHEAD = 4 };              /* unstarted suspects that any member may hold */

/* The process has survived a job whose handler has returned. */
static bool is_suspect(const struct evb_hold *hold, int64_t limit_ms)
{
    return !atomic_load(&hold->kept) && evb_clock_mono_ms() - hold->taken_ms < limit_ms;
}

/* Those of other groups delay a trial only for group.reclaim. */
static bool has_suspects(const struct evb_group *group)
{
    EVB_LIST_EACH(&group->all->suspects, node) {
        const struct evb_hold *hold = evb_container(node, struct evb_hold, suspect);
        if (is_suspect(hold, hold->group == group ? SUSPECT_MS : group->all->reclaim_ms))
            return true;
    }
    return false;
}

/* Whether the group has no job in flight here, or none has finished for group.reclaim. */
static bool is_drained(struct evb_group *group)
{
    struct evb_group_trial *trial = &group->trial;
    int64_t in_flight = group->awaiting, now_ms = evb_clock_mono_ms();
    EVB_LIST_EACH(&group->members, node)
        in_flight += evb_member_at(node)->in_hand;
    EVB_LIST_EACH(&group->all->suspects, node) { /* a hung one has had its time */
        const struct evb_hold *hold = evb_container(node, struct evb_hold, suspect);
        in_flight -= hold->group == group && hold->member && now_ms - hold->taken_ms >= SUSPECT_MS;
    }
    if (in_flight != trial->in_flight)
        trial->drain_until_ms = now_ms + group->all->reclaim_ms;
    trial->in_flight = in_flight;
    return in_flight <= 0 || now_ms >= trial->drain_until_ms;
}

/* Whether a new job would be the member's next one. `key`: that of its lane; NULL: unknown. */
static bool is_free(const struct evb_member *member, const uint64_t *key)
{
    evbus_sub *sub = member->sub;
    const struct evb_lanes *lanes = sub->lanes;
    if (member->in_hand == 0)
        return true;
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return evb_queue_consumer(sub->queue) == EVB_QUEUE_AWAITED;
    if (!lanes)
        return evb_sub_unstarted(sub) == 0;
    pthread_mutex_lock(&sub->lock);
    bool is_blocked = !member->of->feed && evb_lanes_order_types(lanes)
                          ? lanes->key_count > 0
                          : key && evb_lanes_has_key(lanes, *key);
    bool is_next = !evb_lanes_has_ready(lanes) && (lanes->workers || lanes->helpers < lanes->width);
    pthread_mutex_unlock(&sub->lock);
    return is_next && !is_blocked;
}

static bool is_idle(evbus_queue *queue)
{
    return evb_queue_has_responded(queue) && evb_queue_consumer(queue) == EVB_QUEUE_AWAITED;
}

/* A queue's consumer may be busy with anything, so only a new pull that finds nothing shows that it
 * is idle. Unlike a worker, it cannot be reserved, so the wait has limits. */
static bool has_consumer(struct evb_member *member)
{
    struct evb_group_trial *trial = &member->of->trial;
    evbus_queue *queue = member->sub->queue;
    int64_t now_ms = evb_clock_mono_ms();
    if (!trial->waits_ms)
        trial->waits_ms = now_ms;
    if (!member->invited_ms) {
        member->invited_ms = now_ms;
        evb_queue_invite(queue);
    }
    int64_t limit_ms = evb_queue_has_responded(queue) ? member->of->all->reclaim_ms : SUSPECT_MS;
    if (is_idle(queue) || now_ms - trial->waits_ms >= limit_ms)
        return true;
    evb_queue_invite(queue);
    return false;
}

static struct evb_member *find_free(const struct evb_group *group)
{
    const struct evb_group_trial *trial = &group->trial;
    EVB_LIST_EACH(&group->members, node) {
        struct evb_member *member = evb_member_at(node);
        if (!evb_member_accepts(member, member->size) || evb_member_is_stalled(member) ||
            !is_free(member, trial->key_until_ms ? &trial->key : NULL))
            member->invited_ms = 0;
        else if (!member->sub->queue || has_consumer(member))
            return member;
    }
    return NULL;
}

/* One busy key, or a consumer's other work, must not stop the group's new jobs for long. */
static bool has_waited_enough(const struct evb_group *group)
{
    int64_t now_ms = evb_clock_mono_ms();
    EVB_LIST_EACH(&group->members, node)
        if (evb_member_at(node)->invited_ms && now_ms - evb_member_at(node)->invited_ms >= PULL_MS)
            return true;
    return group->trial.key_until_ms && now_ms >= group->trial.key_until_ms;
}

static struct evb_work *work_of(const struct evb_member *member) /* NULL: it has no workers */
{
    struct evb_lanes *lanes = member->sub->lanes;
    return lanes && lanes->workers ? &lanes->work : NULL;
}

static void stop_reading(struct evb_group *group, bool stops)
{
    if (group->trial.drains != stops)
        evb_group_send_soon(group->all); /* ends the current read, or starts one */
    group->trial.drains = stops;
}

/* With peers, jobs that do not start soon go to them (group_share.c). */
int64_t evb_trial_suspect_room(const struct evb_group *group)
{
    int64_t room = 0;
    if (group->share.state == EVB_SHARE_WITH_PEERS)
        return EVB_TAKEOVER_MAX;
    EVB_LIST_EACH(&group->members, node) {
        const struct evb_member *member = evb_member_at(node);
        const struct evb_lanes *lanes = member->sub->lanes;
        room += member->finished + (lanes && lanes->width > AHEAD ? lanes->width : AHEAD);
    }
    EVB_LIST_EACH(&group->all->suspects, node) {
        const struct evb_hold *hold = evb_container(node, struct evb_hold, suspect);
        room -= hold->group == group && !evb_hold_has_begun(hold) &&
                is_suspect(hold, group->all->reclaim_ms);
    }
    return room;
}

bool evb_trial_is_running(const struct evb_group *group)
{
    return group->trial.hold && is_suspect(group->trial.hold, SUSPECT_MS);
}

bool evb_trial_prepare(struct evb_group *group, bool has_room)
{
    struct evb_groups *all = group->all;
    evb_group_start_period(all); /* not every condition below notifies the loop */
    if (has_suspects(group)) {
        evb_trial_release(group);
        return false;
    }
    const struct evb_member *member = find_free(group);
    stop_reading(group, member || !has_waited_enough(group));
    bool reads = all->link.state == EVB_BLOCKING_READING && group->read.asked > 0;
    bool alone = group->takeover.need == EVB_NEEDS_ISOLATION;
    if ((alone && !is_drained(group)) || !has_room || !member || reads) {
        evb_workers_release(&all->bus->workers, group, NULL);
        return false;
    }
    return !work_of(member) ||
           evb_workers_reserve(&all->bus->workers, group, evb_bus_progress, all->bus);
}

/* A job's key is known only when it has been fetched. If the key is busy, the job goes back and the
 * next trial waits for that key. */
struct evb_member *evb_trial_choose(struct evb_group *group, const evbus_event *event)
{
    struct evb_group_trial *trial = &group->trial;
    struct evb_member *member = find_free(group);
    trial->key_until_ms = 0;
    if (member && (!member->sub->queue || is_idle(member->sub->queue)))
        trial->waits_ms = 0;
    if (!member || !member->sub->lanes)
        return member;
    trial->key = evb_lanes_key(member->sub->lanes, event);
    if (is_free(member, &trial->key))
        return member;
    trial->key_until_ms = evb_clock_mono_ms() + group->all->reclaim_ms;
    return NULL;
}

void evb_trial_note(struct evb_hold *hold, enum evb_takeover_need need)
{
    struct evb_group *group = hold->group;
    hold->taken_ms = evb_clock_mono_ms();
    if (hold->entry.times > 1)
        evb_list_push(&group->all->suspects, &hold->suspect);
    if (need < EVB_NEEDS_THREAD)
        return;
    group->trial.hold = hold;
    group->trial.is_alone = need == EVB_NEEDS_ISOLATION;
    if (group->trial.is_alone)
        evb_log(&hold->bus->log, EVBUS_LOG_WARNING,
                "%s: group %s: job %s was in flight during several crashes, and runs alone: this "
                "process takes no other jobs of the group until it ends, for at most five minutes",
                group->type, group->name.group, hold->entry.id);
    evb_workers_release(&group->all->bus->workers, group, work_of(hold->member));
}

void evb_trial_release(struct evb_group *group)
{
    EVB_LIST_EACH(&group->members, node)
        evb_member_at(node)->invited_ms = 0;
    if (!group->trial.drains)
        return;
    evb_workers_release(&group->all->bus->workers, group, NULL);
    stop_reading(group, false);
    group->trial.in_flight = 0;
}

bool evb_trial_blocks_reading(const struct evb_group *group)
{
    return group->trial.drains || (group->trial.is_alone && evb_trial_is_running(group));
}
