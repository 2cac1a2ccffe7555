/* group_pending.c - renews the entries that are pending for this consumer, and requeues those that
 * never reached it. Loop only. */
#include "features/group/group_pending.h"
#include "base/clock.h"
#include "features/group/group_settle.h"
#include <stdio.h>
#include <string.h>

static void ignore(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    (void)reply;
    group->asks--;
    evb_group_arm(group->all);
}

/* {entry...} */
static void on_held(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    for (size_t i = 0; reply && reply->kind == EVB_REPLY_ARRAY && i < reply->count; i++)
        EVB_LIST_EACH(&group->hand, node) {
            struct evb_hold *hold = evb_container(node, struct evb_hold, node);
            if (reply->item[i]->kind == EVB_REPLY_STRING &&
                !strcmp(hold->entry.id, reply->item[i]->text))
                atomic_store(&hold->until_ms, hold->asked_ms + group->all->reclaim_ms);
        }
    ignore(reply, user);
}

void evb_group_renew_all(struct evb_group *group)
{
    const struct evb_group_wire *wire = &group->all->wire;
    const char *entry[EVB_GROUP_BATCH];
    size_t count = 0;
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        hold->asked_ms = evb_clock_mono_ms();
        entry[count++] = hold->entry.id;
        if (count < EVB_GROUP_BATCH && node->next != &group->hand)
            continue;
        group->asks += group->feed
                           ? evb_group_hold(wire, group->name.key, entry, count, on_held, group)
                           : evb_group_renew(wire, group->name.key, entry, count, ignore, group);
        count = 0;
    }
}

static bool is_in(const struct evb_node *list, const char *entry)
{
    EVB_LIST_EACH(list, node)
        if (!strcmp(evb_container(node, struct evb_hold, node)->entry.id, entry))
            return true;
    return false;
}

static bool is_known(const struct evb_group *group, const char *entry)
{
    return !strcmp(group->found.id, entry) || is_in(&group->hand, entry) ||
           is_in(&group->acks, entry) || is_in(&group->backs, entry) ||
           is_in(&group->told_acks, entry) || is_in(&group->told_backs, entry);
}

/* Given out since the command that waits was asked: its answer brings it, on another connection
 * than this one's, and perhaps later. Both clocks tell whole milliseconds. */
static bool may_come(const struct evb_group *group, const struct evb_reply *row)
{
    const struct evb_blocking *link = &group->all->link;
    return group->listed && link->state == EVB_BLOCKING_READING &&
           row->item[2]->kind == EVB_REPLY_INTEGER &&
           row->item[2]->integer <= evb_clock_mono_ms() - link->asked_ms + 1;
}

/* {{entry, consumer, idle, deliveries}...}: what no handler of this process has seen goes back. At
 * first that is what an earlier process by this name had when it died. */
static void read_own(struct evb_group *group, const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY) {
        evb_group_error(group, "XPENDING", reply->kind == EVB_REPLY_ERROR ? reply->text : "?");
        return;
    }
    enum evb_group_back how = group->looked_once ? EVB_BACK_UNBEGUN : EVB_BACK_INHERITED;
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *row = reply->item[i];
        if (row->kind != EVB_REPLY_ARRAY || row->count < 4 ||
            row->item[0]->kind != EVB_REPLY_STRING || row->item[3]->kind != EVB_REPLY_INTEGER ||
            is_known(group, row->item[0]->text))
            continue;
        if (may_come(group, row)) {
            group->missed = true;
            continue;
        }
        struct evb_group_hand hand = {.times = (int)row->item[3]->integer};
        snprintf(hand.id, sizeof hand.id, "%s", row->item[0]->text);
        evb_group_return(group, &hand, how);
    }
    group->looked = true;
    group->looked_once = group->looked_once || reply->count < EVB_GROUP_OWN;
    evb_group_send(group);
    if (how == EVB_BACK_INHERITED && reply->count > 0)
        evb_group_look_anew(group);
    group->all->read(group->all);
}

static void on_own(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    group->asks--;
    group->looking = false;
    if (reply)
        read_own(group, reply);
    evb_group_arm(group->all); /* closing may have waited for this */
}

void evb_group_look(struct evb_group *group, int64_t idle_ms)
{
    group->looking = evb_group_own(&group->all->wire, group->name.key, idle_ms, on_own, group);
    group->asks += group->looking;
    if (group->looking && idle_ms == 0) /* else it finds only old ones */
        group->missed = false;
}
