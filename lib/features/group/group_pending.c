/* group_pending.c - renews the entries that are pending for this consumer, and requeues those that
 * never reached it. Loop only. */
#include "features/group/group_pending.h"
#include "base/clock.h"
#include "features/group/group_reclaim.h"
#include "features/group/group_settle.h"
#include <stdio.h>
#include <string.h>

enum { SCAN_ENTRIES = 4096 }; /* most in one reply */

static void extend_confirmed(struct evb_group *group)
{
    struct evb_map *confirmed = &group->renewal.confirmed;
    if (confirmed->count == 0)
        return;
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        if (hold->asked_ms && evb_map_get(confirmed, hold->entry.id, strlen(hold->entry.id)))
            atomic_store(&hold->until_ms, hold->asked_ms + group->all->reclaim_ms);
    }
    evb_map_fini(confirmed, NULL);
}

/* {entry...}. The replies of a renewal share one pass over the jobs. Without memory, a job keeps
 * its deadline until the next renewal. */
static void on_held(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    size_t count = evb_reply_fits(reply, "[*$]") ? reply->count : 0;
    for (size_t i = 0; i < count; i++)
        evb_map_put(&group->renewal.confirmed, reply->item[i]->text, reply->item[i]->length, group);
    if (--group->renewal.calls == 0)
        extend_confirmed(group);
    evb_group_on_reply(reply, group);
}

/* In a pattern group, renew.lua leaves out the entries that another member has taken over. */
static void renew(struct evb_group *group, const char *const entry[], size_t count)
{
    const char *key = group->name.key, *consumer = group->all->wire.consumer;
    if (group->feed) {
        struct evb_args args = {0};
        EVB_WORDS(&args.keys, key);
        EVB_WORDS(&args.values, consumer);
        evb_words_list(&args.values, entry, count);
        group->renewal.calls += evb_group_run(group, EVB_SCRIPT_HELD, &args, on_held);
        return;
    }
    const char *words[EVB_GROUP_BATCH + 7] = {"XCLAIM", key, EVB_GROUP, consumer, "0"};
    memcpy(words + 5, entry, count * sizeof *entry);
    words[5 + count] = "JUSTID";
    evb_group_command(group, words, evb_group_on_reply);
}

void evb_group_renew_all(struct evb_group *group)
{
    const char *entry[EVB_GROUP_BATCH];
    size_t count = 0;
    extend_confirmed(group); /* on a slow Redis, renewals overlap */
    EVB_LIST_EACH(&group->hand, node) {
        struct evb_hold *hold = evb_container(node, struct evb_hold, node);
        hold->asked_ms = evb_clock_mono_ms();
        entry[count++] = hold->entry.id;
        if (count < EVB_GROUP_BATCH && node->next != &group->hand)
            continue;
        renew(group, entry, count);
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
    return evb_takeover_is_fetching(group, entry) || is_in(&group->hand, entry) ||
           is_in(&group->acks, entry) || is_in(&group->backs, entry) ||
           is_in(&group->told_acks, entry) || is_in(&group->told_backs, entry);
}

/* Given out since the command that waits was asked: its answer brings it, on another connection
 * than this one's, and perhaps later. Both clocks tell whole milliseconds. */
static bool may_come(const struct evb_group *group, const struct evb_reply *row)
{
    const struct evb_blocking *link = &group->all->link;
    return group->read.asked > 0 && link->state == EVB_BLOCKING_READING &&
           row->item[2]->integer <= evb_clock_mono_ms() - link->asked_ms + 1;
}

/* {{entry, consumer, idle, deliveries}...}: what no handler of this process has seen goes back. At
 * first that is what an earlier process by this name had when it died. */
static void read_own(struct evb_group *group, const struct evb_reply *reply)
{
    if (!evb_reply_fits(reply, "[*.]")) {
        evb_group_error(group, "XPENDING", reply->kind == EVB_REPLY_ERROR ? reply->text : "?");
        return;
    }
    enum evb_group_back how = group->scan.back;
    bool blocked_reading = !evb_scan_allows_reading(group);
    for (size_t i = 0; i < reply->count; i++) {
        const struct evb_reply *row = reply->item[i];
        if (!evb_reply_fits(row, "[$.::*.]") || is_known(group, row->item[0]->text))
            continue;
        if (may_come(group, row)) {
            group->scan.missed = true;
            continue;
        }
        struct evb_group_hand hand = {.times = (int)row->item[3]->integer};
        snprintf(hand.id, sizeof hand.id, "%s", row->item[0]->text);
        evb_group_return(group, &hand, how);
        group->scan.missed |= reply->count == SCAN_ENTRIES; /* more may follow */
    }
    group->scan.state = EVB_SCAN_DONE;
    if (reply->count < SCAN_ENTRIES)
        group->scan.back = EVB_BACK_UNBEGUN;
    evb_group_send(group);
    if (how != EVB_BACK_UNBEGUN && reply->count > 0)
        evb_takeover_request(group);
    if (how == EVB_BACK_INHERITED && reply->count > 0) /* the next new job may crash it again */
        group->trial.drains = true;
    if (blocked_reading || reply->count > 0) /* this visits all groups */
        group->all->read(group->all);
}

static void on_own(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    group->scan.state = evb_scan_allows_reading(group) ? EVB_SCAN_DONE : EVB_SCAN_DUE;
    if (reply)
        read_own(group, reply);
    evb_group_arm(group->all); /* closing may have waited for this */
}

void evb_scan_start(struct evb_group *group, int64_t idle_ms)
{
    const char *key = group->name.key, *consumer = group->all->wire.consumer;
    const char *idle = EVB_NUMBER(idle_ms), *most = EVB_NUMBER(SCAN_ENTRIES);
    const char *words[] = {"XPENDING", key, EVB_GROUP, "IDLE",   idle,
                           "-",        "+", most,      consumer, NULL};
    if (!evb_group_command(group, words, on_own))
        return;
    group->scan.state = evb_scan_allows_reading(group) ? EVB_SCAN_REPEATING : EVB_SCAN_RUNNING;
    if (idle_ms == 0) /* else it finds only old ones */
        group->scan.missed = false;
}

static bool is_running(const struct evb_group *group)
{
    return group->scan.state == EVB_SCAN_RUNNING || group->scan.state == EVB_SCAN_REPEATING;
}

void evb_scan_require(struct evb_group *group)
{
    group->scan.state = is_running(group) ? EVB_SCAN_RUNNING : EVB_SCAN_DUE;
    if (evb_group_stands(group))
        evb_scan_start(group, 0);
}

void evb_scan_isolate(struct evb_group *group)
{
    if (group->scan.back == EVB_BACK_UNBEGUN)
        group->scan.back = EVB_BACK_UNREAD;
}

void evb_scan_beat(struct evb_group *group)
{
    if (group->scan.state == EVB_SCAN_DUE ||
        (group->scan.state == EVB_SCAN_DONE && group->scan.missed))
        evb_scan_start(group, 0);
}
