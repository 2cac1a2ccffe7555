/* group_reclaim.c - takes over the jobs of dead members, with takeover.lua. Loop only. */
#include "features/group/group_reclaim.h"
#include "base/clock.h"
#include "features/group/group_deliver.h"
#include <evbus.h>
#include <stdio.h>

static void note(struct evb_group *group, const struct evb_group_found *found)
{
    struct evbus *bus = group->all->bus;
    int64_t count = found->moved + (*found->hand.id != '\0');
    snprintf(group->from, sizeof group->from, "%s", found->next);
    group->found = found->hand;
    group->waits = found->waits || *found->hand.id; /* then there may be more */
    group->looks = group->waits || *found->next;
    evb_count(&bus->metrics, EVB_COUNT_group_takeovers, count);
    if (count)
        evb_log(&bus->log, EVBUS_LOG_INFO, "%s: group %s: %lld events of members that are gone",
                group->type, group->name.group, (long long)count);
}

/* The place that was kept for one is free, or has it. `on`: the link is up. */
static void end_look(struct evb_group *group, bool on)
{
    struct evb_groups *all = group->all;
    group->asked = false;
    group->found.id[0] = '\0';
    if (group->looks_again && !group->looks)
        evb_group_look_anew(group);
    if (all->reserves == group)
        all->reserves = NULL;
    if (on)
        evb_group_reclaim(all);
    evb_group_arm(all);
}

static void on_fetched(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    group->asks--;
    if (reply)
        evb_group_inherit(group, &group->found, reply);
    end_look(group, reply != NULL);
}

static void on_found(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_groups *all = group->all;
    struct evb_group_found found;
    group->asks--;
    if (reply && evb_group_found_read(&found, reply)) {
        note(group, &found);
        if (*found.hand.id &&
            evb_group_fetch(&all->wire, group->name.key, group->found.id, on_fetched, group)) {
            group->asks++;
            return;
        }
    } else {
        group->looks = group->waits = false; /* until it is time again */
    }
    end_look(group, reply != NULL);
}

/* After an outage, silent members get this long to reconnect. Time in which this process could not
 * reach Redis does not count. 0: it has been connected for that long, so no outage is the cause. */
static int64_t grace_ms(const struct evb_groups *all)
{
    int64_t period_ms = all->reclaim_ms + 2 * all->part->redis.set.backoff_max_ms;
    return evb_clock_mono_ms() - all->up_ms < period_ms ? period_ms + all->outage_ms : 0;
}

static void look(struct evb_group *group)
{
    struct evb_groups *all = group->all;
    if (!group->looks || group->asked || group->state != EVB_GROUP_STANDS || all->stopping)
        return;
    bool room = !all->trial && !all->reserves && evb_group_room(group) > 0;
    if (group->waits && !room)
        return;
    group->asked = evb_group_takeover(&all->wire, group->name.key, group->from, room, grace_ms(all),
                                      on_found, group);
    group->asks += group->asked;
    group->found_ms = evb_clock_mono_ms();
    all->reserves = group->asked && room ? group : all->reserves;
}

void evb_group_reclaim(struct evb_groups *all)
{
    if (all->trial && atomic_load(&all->trial->kept))
        all->trial = NULL;
    EVB_LIST_EACH(&all->list, node)
        look(evb_group_at(node));
}
