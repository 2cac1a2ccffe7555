/* group_reclaim.c - takes over the jobs of dead members, with take_over.lua. Loop only. */
#include "features/group/group_reclaim.h"
#include "base/clock.h"
#include "base/minmax.h"
#include "base/plural.h"
#include "features/group/group_dead_store.h"
#include "features/group/group_deliver.h"
#include "features/group/group_resent.h"
#include "features/group/group_settle.h"
#include "features/group/group_trial.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum { LOSSES_MAX = 3 }; /* after this many, the entry is assumed to be the cause */

void evb_takeover_request(struct evb_group *group)
{
    struct evb_group_takeover *takeover = &group->takeover;
    takeover->repeats = takeover->state == EVB_TAKEOVER_RUNNING;
    if (takeover->repeats)
        return;
    takeover->from[0] = '\0';
    takeover->state = EVB_TAKEOVER_DUE;
}

void evb_takeover_request_first(struct evb_group *group)
{
    evb_takeover_request(group);
    group->takeover.leading_steps = group->takeover.repeats ? 2 : 1;
}

/* Repeated searches are not batched, so those of idle groups would add load to a slow Redis. */
void evb_takeover_tick(struct evb_group *group)
{
    if (!group->announce.is_idle || group->takeover.state != EVB_TAKEOVER_RUNNING)
        evb_takeover_request(group);
}

/* After an outage, silent members get this long to reconnect. */
static int64_t grace_period_ms(const struct evb_groups *all)
{
    return all->reclaim_ms + 2 * evb_redis_settings(all->redis)->backoff_max_ms;
}

void evb_takeover_align_ticks(struct evb_groups *all)
{
    all->takeover_at_ms = all->up_ms + grace_period_ms(all) % (all->reclaim_ms / 2);
}

void evb_takeover_cancel(struct evb_group *group)
{
    group->takeover.state = EVB_TAKEOVER_IDLE;
    group->takeover.leading_steps = 0;
    evb_trial_release(group);
}

static bool waits_for_room(const struct evb_group *group)
{
    return group->takeover.state == EVB_TAKEOVER_WAITING && group->takeover.need < EVB_NEEDS_THREAD;
}

static bool waits_for_trial(const struct evb_group *group)
{
    return group->takeover.state == EVB_TAKEOVER_WAITING && !waits_for_room(group);
}

/* The last reply was about jobs that the group's last member has left. They are no suspects. */
static bool takes_returned(const struct evb_group *group)
{
    return group->takeover.from[0] == '<';
}

static int64_t suspect_room(const struct evb_group *group)
{
    return takes_returned(group) ? EVB_TAKEOVER_MAX : evb_trial_suspect_room(group);
}

bool evb_takeover_blocks_reading(const struct evb_group *group)
{
    return group->takeover.leading_steps > 0 && !waits_for_trial(group) &&
           !evb_trial_is_running(group);
}

int64_t evb_takeover_slots(const struct evb_group *group)
{
    if (group->all->reserves == group)
        return group->takeover.batch;
    return waits_for_room(group) && !evb_trial_is_running(group);
}

bool evb_takeover_is_fetching(const struct evb_group *group, const char *id)
{
    const struct evb_groups *all = group->all;
    for (size_t i = all->next_at; all->reserves == group && i < all->next_count; i++)
        if (!strcmp(all->fetched_next[i], id))
            return true;
    return !strcmp(group->takeover.found.id, id);
}

/* The slots reserved for a takeover are now free, or hold the events. */
static void end_step(struct evb_group *group, enum evb_takeover_state next, bool connected)
{
    struct evb_groups *all = group->all;
    group->takeover.state = next;
    group->takeover.found.id[0] = '\0';
    if (group->takeover.repeats && next == EVB_TAKEOVER_IDLE)
        evb_takeover_request(group);
    if (group->takeover.state == EVB_TAKEOVER_IDLE)
        group->takeover.leading_steps = 0;
    if (next == EVB_TAKEOVER_IDLE && connected)
        group->takeover.was_cut = false;
    if (group->takeover.state == EVB_TAKEOVER_IDLE || waits_for_room(group)) {
        group->trial.key_until_ms = group->trial.waits_ms = 0;
        evb_trial_release(group);
    }
    /* Searches that find nothing share one pass over all groups, after the last reply. */
    bool can_wait =
        all->searches > 0 && all->reserves != group && group->takeover.state == EVB_TAKEOVER_IDLE;
    if (all->reserves == group) {
        all->reserves = NULL;
        evb_group_send_soon(all); /* the reader may use the remaining slots */
    }
    if (connected && !can_wait)
        evb_group_reclaim(all);
    evb_group_arm(all);
}

/* Redis closes a connection without an error if a reply exceeds client-output-buffer-limit. The
 * entry goes back before the next search, which therefore finds the same one. */
static void note_loss(struct evb_group *group)
{
    struct evb_group_takeover *takeover = &group->takeover;
    takeover->losses = strcmp(takeover->lost_id, takeover->found.id) ? 1 : takeover->losses + 1;
    memcpy(takeover->lost_id, takeover->found.id, sizeof takeover->lost_id);
    takeover->was_cut = true;
    evb_group_return(group, &takeover->found, EVB_BACK_UNREAD);
}

/* The limit applies to every member, so the entry is not left to others. */
static void bury_unread(struct evb_group *group, const struct evb_group_hand *hand)
{
    struct evb_hold *hold = evb_group_track(group, NULL, hand, 0, 0);
    if (hold)
        evb_group_bury(group, hold, NULL, EVB_DEAD_UNREAD, hand->times - 1, true);
}

static void on_fetched(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_groups *all = group->all;
    if (reply) {
        group->takeover.losses = 0;
        evb_group_inherit(group, &group->takeover.found, reply);
        evb_list_move(&all->list, &group->node); /* groups take turns */
    } else if (all->phase == EVB_GROUPS_RUNNING) {
        note_loss(group);
    }
    if (all->next_at < all->next_count)
        memcpy(group->takeover.found.id, all->fetched_next[all->next_at++], EVB_ENTRY_ID);
    else
        end_step(group, EVB_TAKEOVER_WAITING, reply != NULL); /* there may be more */
}

static bool request_entry(struct evb_group *group, const char *id)
{
    return evb_group_command(group, (const char *[]){"XRANGE", group->name.key, id, id, NULL},
                             on_fetched);
}

/* `found`: {entry id, deliveries, ms for which it has been too large for members}, followed by
 * `more` ids with as many deliveries. A scan finds those that cannot be requested. */
static void fetch(struct evb_group *group, struct evb_reply *const found[], size_t more)
{
    struct evb_groups *all = group->all;
    struct evb_group_hand *hand = &group->takeover.found;
    *hand = (struct evb_group_hand){.times = (int)found[1]->integer, .idle_ms = found[2]->integer};
    snprintf(hand->id, sizeof hand->id, "%s", found[0]->text);
    all->next_at = all->next_count = 0;
    if (group->takeover.losses >= LOSSES_MAX && !strcmp(group->takeover.lost_id, hand->id)) {
        bury_unread(group, hand);
    } else if (request_entry(group, hand->id)) {
        for (size_t i = 0; i < more && i < EVB_COUNT(all->fetched_next) &&
                           request_entry(group, found[3 + i]->text);
             i++)
            snprintf(all->fetched_next[all->next_count++], EVB_ENTRY_ID, "%s", found[3 + i]->text);
        return;
    }
    end_step(group, EVB_TAKEOVER_WAITING, true);
}

/* A search for lost entries ("?") precedes the one for returned jobs. */
static void count_step(struct evb_group *group, bool valid)
{
    struct evb_group_takeover *takeover = &group->takeover;
    if (valid && takes_returned(group)) {
        takeover->leading_steps = 1;
    } else if (takeover->leading_steps > 0 && !(valid && takeover->from[0] == '?')) {
        takeover->leading_steps--;
        evb_group_send_soon(group->all);
    }
}

/* See take_over.lua. After a failure, the search waits until it is requested again. */
static void on_found(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evbus *bus = group->all->bus;
    size_t claimed = evb_reply_fits(reply, "[::$:$::*$]") ? reply->count - 6 : 0;
    bool valid = claimed || evb_reply_fits(reply, "[::$:]");
    int64_t need = valid ? reply->item[3]->integer : 0;
    group->all->searches--;
    group->takeover.need =
        need > 0 && need <= EVB_NEEDS_ISOLATION ? (enum evb_takeover_need)need : EVB_NEEDS_NOTHING;
    if (valid)
        snprintf(group->takeover.from, sizeof group->takeover.from, "%s", reply->item[2]->text);
    count_step(group, valid);
    if (!valid) {
        end_step(group, EVB_TAKEOVER_IDLE, reply != NULL);
        return;
    }
    int64_t count = reply->item[0]->integer + (takes_returned(group) ? 0 : (int64_t)claimed);
    evb_count(&bus->metrics, EVB_COUNT_group_takeovers, count);
    if (count)
        evb_log(&bus->log, EVBUS_LOG_INFO,
                "%s: group %s: took over %lld %s of members that are gone", group->type,
                group->name.group, (long long)count, evb_plural((int64_t)count, "event", "events"));
    if (claimed)
        fetch(group, reply->item + 4, claimed - 1);
    else if (group->takeover.need)
        end_step(group, EVB_TAKEOVER_WAITING, true);
    else
        end_step(group, *group->takeover.from ? EVB_TAKEOVER_DUE : EVB_TAKEOVER_IDLE, true);
}

static int64_t fewest_retries(const struct evb_group *group)
{
    int64_t fewest = INT32_MAX;
    EVB_LIST_EACH(&group->members, node)
        fewest = evb_min(fewest, evb_member_at(node)->retries);
    return fewest;
}

/* The slots of the batch that no pending read will fill, but at least one. */
static int64_t free_slots(struct evb_group *group, int64_t batch)
{
    int64_t room = evb_group_room(group);
    if (group->all->link.state == EVB_BLOCKING_READING && group->read.asked > 0)
        room -= group->read.asked - group->read.received;
    room = evb_min(room, suspect_room(group));
    return room < 1 ? 1 : evb_min(room, batch);
}

static bool call_takeover(struct evb_group *group, const char *from, const char *leaver,
                          int64_t grace_ms, enum evb_takeover_need offer, int64_t most,
                          evb_ask_fn fn)
{
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, group->name.key);
    if (group->feed)
        EVB_WORDS(&args.keys, group->feed->line);
    EVB_WORDS(&args.values, EVB_NUMBER(group->all->reclaim_ms), from, group->all->wire.consumer,
              leaver, EVB_NUMBER(grace_ms), EVB_NUMBER((int64_t)group->all->wire.max_data),
              EVB_NUMBER(offer), EVB_NUMBER(most), EVB_NUMBER(fewest_retries(group)));
    return evb_group_run(group, EVB_SCRIPT_TAKEOVER, &args, fn);
}

bool evb_takeover_leave(struct evb_group *group, evb_ask_fn fn)
{
    return call_takeover(group, "", group->all->wire.consumer, 0, EVB_NEEDS_NOTHING, 0, fn);
}

/* Time in which this process could not reach Redis does not count towards the grace period.
 * 0: it has been connected for that long, so no outage is the cause. */
static int64_t grace_ms(const struct evb_groups *all)
{
    int64_t period_ms = grace_period_ms(all);
    return evb_clock_mono_ms() - all->up_ms < period_ms ? period_ms + all->outage_ms : 0;
}

/* Claims entries that need no more than `offer`. Most searches find none, so the first step keeps
 * only one slot from the reader. */
static void search(struct evb_group *group, enum evb_takeover_need offer)
{
    struct evb_group_takeover *takeover = &group->takeover;
    takeover->batch = waits_for_room(group) && !takeover->was_cut ? EVB_TAKEOVER_MAX : 1;
    if (!call_takeover(group, takeover->from, "", grace_ms(group->all), offer,
                       free_slots(group, takeover->batch), on_found)) {
        evb_trial_release(group);
        return;
    }
    group->all->searches++;
    takeover->state = EVB_TAKEOVER_RUNNING;
    takeover->asked_ms = evb_clock_mono_ms();
    if (offer != EVB_NEEDS_NOTHING)
        group->all->reserves = group;
}

static void take_ordinary(struct evb_group *group)
{
    bool is_due = group->takeover.state == EVB_TAKEOVER_DUE;
    if ((!is_due && !waits_for_room(group)) || evb_resent_blocks_group(group))
        return;
    if (!evb_group_stands(group))
        evb_trial_release(group);
    else if (!group->all->reserves && !evb_trial_is_running(group) && evb_group_room(group) > 0 &&
             suspect_room(group) > 0)
        search(group, EVB_NEEDS_ROOM);
    else if (is_due)
        search(group, EVB_NEEDS_NOTHING);
}

static void take_trial(struct evb_group *group, bool may_claim)
{
    bool has_room = evb_group_stands(group) && evb_group_room(group) > 0;
    if (evb_trial_prepare(group, has_room) && may_claim)
        search(group, group->takeover.need);
}

/* A trial waits for all searches, because they may bring other suspects. */
void evb_group_reclaim(struct evb_groups *all)
{
    bool searches = false, has_trials = false;
    if (all->phase != EVB_GROUPS_RUNNING)
        return;
    EVB_LIST_EACH(&all->list, node) {
        struct evb_group *group = evb_group_at(node);
        take_ordinary(group);
        searches = searches || group->takeover.state == EVB_TAKEOVER_RUNNING;
        has_trials = has_trials || waits_for_trial(group);
    }
    if (!has_trials)
        return;
    EVB_LIST_EACH(&all->list, node)
        if (waits_for_trial(evb_group_at(node)) && !evb_resent_blocks_group(evb_group_at(node)))
            take_trial(evb_group_at(node), !searches && !all->reserves);
}
