/* group_simulation.c - see group_simulation.h. */
#include "features/group/group_simulation.h"
#include "features/group/group_feed.h"
#include "features/group/group_resent.h"
#include "features/group/group_settle.h"

/* A store has no shards, so a bus on it has one partition. NULL: it has no members. */
static struct evb_groups *groups_of(const struct evbus *bus)
{
    return evb_group_part_of(bus->partition)->groups;
}

/* A job at another member may need a takeover. The time of a retry is in `due_at_ms`. Jobs that
 * an ordered group does not deliver meanwhile wait for a retry of their key. */
static bool is_idle(const struct evb_group *group)
{
    if (evb_list_empty(&group->members) || !evb_group_stands(group) || !evb_group_is_empty(group))
        return false;
    const struct evb_member *member = evb_member_at(group->members.next);
    bool is_blocked = group->feed && member->load[EVB_GROUP_RETRYING] > 0 &&
                      group->read.state == EVB_READ_CAUGHT_UP;
    return member->load[EVB_GROUP_IN_HAND] == 0 &&
           (group->announce.paused || evb_member_is_stalled(member) || is_blocked ||
            member->load[EVB_GROUP_WAITING] == member->load[EVB_GROUP_RETRYING]);
}

int64_t evb_group_idle_till_ms(struct evbus *bus)
{
    const struct evb_groups *all = groups_of(bus);
    if (!all)
        return INT64_MAX;
    EVB_LIST_EACH(&all->list, node)
        if (!is_idle(evb_group_at(node)))
            return 0;
    return all->due_at_ms;
}

void evb_group_beat_now(struct evbus *bus)
{
    struct evb_groups *all = groups_of(bus);
    if (all)
        all->beat_at_ms = 0;
}

/* A handler on the loop would keep its own timeout from firing, and this from running. */
static bool find_blocked(struct evb_member *member, int64_t horizon_ms)
{
    int count = atomic_load(&member->hung);
    EVB_LIST_EACH(&member->of->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (hold->member != member || atomic_load(&hold->handler) != EVB_HANDLER_RUNNING)
            continue;
        if (atomic_load(&hold->deadline_ms) <= horizon_ms)
            atomic_store(&hold->is_blocked, true);
        count += atomic_load(&hold->is_blocked);
    }
    return count > atomic_exchange(&member->sub->extra->blocked, count);
}

bool evb_group_find_blocked(struct evbus *bus, int64_t horizon_ms)
{
    struct evb_groups *all = groups_of(bus);
    bool any = false;
    if (!all)
        return false;
    EVB_LIST_EACH(&all->list, node)
        EVB_LIST_EACH(&evb_group_at(node)->members, at)
            any = find_blocked(evb_member_at(at), horizon_ms) || any;
    return any;
}

void evb_group_unblock(evbus_sub *sub)
{
    int count = atomic_load(&sub->extra->blocked);
    while (count > 0 && !atomic_compare_exchange_weak(&sub->extra->blocked, &count, count - 1))
        continue;
}

bool evb_group_reconnect(struct evbus *bus)
{
    struct evb_groups *all = groups_of(bus);
    if (!all || all->link.state != EVB_BLOCKING_PAUSED)
        return false;
    evb_blocking_close(&all->link);
    evb_blocking_open(&all->link);
    return true;
}

/* A group that forgets what it has seen joins the empty store as a new one. */
void evb_group_clear(struct evbus *bus)
{
    struct evb_groups *all = groups_of(bus);
    if (!all)
        return;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        evb_resent_return_all(group);
        evb_group_give_back(group, true);
        evb_group_drop_all(group);
        group->announce = (struct evb_group_announcement){.calls = group->announce.calls};
        group->name.epoch[0] = '\0';
        if (group->feed)
            evb_feed_on_loss(group->feed);
    }
}
