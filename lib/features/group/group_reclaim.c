/* group_reclaim.c - takes over the jobs of dead members, with take_over.lua. Loop only. */
#include "features/group/group_reclaim.h"
#include "base/clock.h"
#include "features/group/group_dead_store.h"
#include "features/group/group_deliver.h"
#include "features/group/group_settle.h"
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum { LOSSES_MOST = 3 };      /* after this many, the entry is assumed to be the cause */
enum { MUST_RUN_ALONE = 2 };   /* in the reply of take_over.lua */
enum { ALONE_MS = 5 * 60000 }; /* a job that hangs must not stop its member for ever */
enum { BATCH_MS = 1000 };      /* a step claims as many jobs as the members finish in this time */

void evb_takeover_request(struct evb_group *group)
{
    struct evb_group_takeover *takeover = &group->takeover;
    takeover->repeats = takeover->state == EVB_TAKEOVER_RUNNING;
    if (takeover->repeats)
        return;
    takeover->from[0] = '\0';
    takeover->state = EVB_TAKEOVER_DUE;
}

void evb_takeover_cancel(struct evb_group *group)
{
    group->takeover.state = EVB_TAKEOVER_IDLE;
    group->takeover.drains = false;
}

void evb_takeover_drain(struct evb_group *group)
{
    if (group->takeover.drains)
        return;
    group->takeover.drains = true;
    group->takeover.in_flight = INT64_MAX;
    evb_group_send_soon(group->all); /* ends the current read */
}

static void stop_draining(struct evb_group *group)
{
    if (group->takeover.drains)
        evb_group_send_soon(group->all); /* resumes reading */
    group->takeover.drains = false;
}

bool evb_takeover_blocks_reading(const struct evb_group *group)
{
    const struct evb_hold *trial = group->all->trial;
    if (!trial)
        return group->takeover.drains;
    return trial->group == group && evb_clock_mono_ms() < trial->alone_until_ms;
}

bool evb_takeover_is_fetching(const struct evb_group *group, const char *id)
{
    const struct evb_groups *all = group->all;
    for (size_t i = all->next_at; all->reserves == group && i < all->next_count; i++)
        if (!strcmp(all->fetched_next[i], id))
            return true;
    return !strcmp(group->takeover.found.id, id);
}

/* Whether the group has no job in flight here, or none has finished for group.reclaim. */
static bool is_drained(struct evb_group *group)
{
    struct evb_group_takeover *takeover = &group->takeover;
    int64_t in_flight = group->awaiting, now_ms = evb_clock_mono_ms();
    EVB_LIST_EACH(&group->members, node)
        in_flight += evb_member_at(node)->in_hand;
    if (in_flight < takeover->in_flight)
        takeover->drain_until_ms = now_ms + group->all->reclaim_ms;
    takeover->in_flight = in_flight;
    bool reads = group->all->link.state == EVB_BLOCKING_READING && group->read.asked > 0;
    return (!reads && in_flight == 0) || now_ms >= takeover->drain_until_ms;
}

/* The slots reserved for a takeover are now free, or hold the events. */
static void end_step(struct evb_group *group, enum evb_takeover_state next, bool connected)
{
    struct evb_groups *all = group->all;
    group->takeover.state = next;
    group->takeover.found.id[0] = '\0';
    if (group->takeover.repeats && next == EVB_TAKEOVER_IDLE)
        evb_takeover_request(group);
    if (next == EVB_TAKEOVER_IDLE && connected)
        group->takeover.was_cut = false;
    if (all->reserves == group && group->takeover.batch > 1)
        evb_group_send_soon(all); /* the reader may use the remaining slots */
    if (all->reserves == group)
        all->reserves = NULL;
    if (connected)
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
    if (!hold)
        return;
    evb_log(&group->all->bus->log, EVBUS_LOG_WARNING,
            "%s: group %s: job %s becomes a dead letter: " EVB_DEAD_UNREAD, group->type,
            group->name.group, hand->id);
    evb_group_bury(group, hold, NULL, EVB_DEAD_UNREAD, hand->times - 1, true);
}

static void on_fetched(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_groups *all = group->all;
    if (reply) {
        group->takeover.losses = 0;
        evb_group_inherit(group, &group->takeover.found, reply);
        if (all->trial && group->takeover.drains)
            all->trial->alone_until_ms = evb_clock_mono_ms() + ALONE_MS;
    } else if (all->phase == EVB_GROUPS_RUNNING) {
        note_loss(group);
    }
    if (all->next_at < all->next_count)
        memcpy(group->takeover.found.id, all->fetched_next[all->next_at++], EVB_ENTRY_ID);
    else
        end_step(group, EVB_TAKEOVER_NEEDS_ROOM, reply != NULL); /* there may be more */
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
    if (group->takeover.losses >= LOSSES_MOST && !strcmp(group->takeover.lost_id, hand->id)) {
        bury_unread(group, hand);
    } else if (request_entry(group, hand->id)) {
        for (size_t i = 0; i < more && i < EVB_COUNT(all->fetched_next) &&
                           request_entry(group, found[3 + i]->text);
             i++)
            snprintf(all->fetched_next[all->next_count++], EVB_ENTRY_ID, "%s", found[3 + i]->text);
        return;
    }
    end_step(group, EVB_TAKEOVER_NEEDS_ROOM, true);
}

/* See take_over.lua. After a failure, the search waits until it is requested again. */
static void on_found(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evbus *bus = group->all->bus;
    size_t claimed = evb_reply_fits(reply, "[::$:$::*$]") ? reply->count - 6 : 0;
    bool valid = claimed || evb_reply_fits(reply, "[::$:]");
    group->takeover.claimed = claimed && reply->item[5]->integer == 2 ? (int64_t)claimed : 0;
    if (valid && reply->item[3]->integer == MUST_RUN_ALONE)
        evb_takeover_drain(group);
    else
        stop_draining(group);
    if (!valid) {
        end_step(group, EVB_TAKEOVER_IDLE, reply != NULL);
        return;
    }
    int64_t count = reply->item[0]->integer + (int64_t)claimed;
    snprintf(group->takeover.from, sizeof group->takeover.from, "%s", reply->item[2]->text);
    evb_count(&bus->metrics, EVB_COUNT_group_takeovers, count);
    if (count)
        evb_log(&bus->log, EVBUS_LOG_INFO,
                "%s: group %s: took over %lld events of members that are gone", group->type,
                group->name.group, (long long)count);
    if (claimed)
        fetch(group, reply->item + 4, claimed - 1);
    else if (reply->item[3]->integer)
        end_step(group, EVB_TAKEOVER_NEEDS_ROOM, true);
    else
        end_step(group, *group->takeover.from ? EVB_TAKEOVER_DUE : EVB_TAKEOVER_IDLE, true);
}

static int64_t fewest_retries(const struct evb_group *group)
{
    int64_t fewest = INT32_MAX;
    EVB_LIST_EACH(&group->members, node)
        if (evb_member_at(node)->retries < fewest)
            fewest = evb_member_at(node)->retries;
    return fewest;
}

/* How many entries the next step should claim. The previous step, whose last job has finished,
 * shows the members' pace, so a slow member leaves the rest to others. */
static int64_t next_batch(const struct evb_group *group)
{
    const struct evb_group_takeover *takeover = &group->takeover;
    int64_t batch = takeover->claimed * BATCH_MS / (evb_clock_mono_ms() - takeover->asked_ms + 1);
    if (batch < 1 || takeover->was_cut || fewest_retries(group) < 2)
        return 1;
    return batch < EVB_TAKEOVER_MOST ? batch : EVB_TAKEOVER_MOST;
}

/* The slots of the batch that no pending read will fill, but at least one. */
static int64_t free_slots(struct evb_group *group, int64_t batch)
{
    int64_t room = evb_group_room(group);
    if (group->all->link.state == EVB_BLOCKING_READING && group->read.asked > 0)
        room -= group->read.asked - group->read.received;
    return room < 1 ? 1 : room < batch ? room : batch;
}

static bool call_takeover(struct evb_group *group, const char *from, const char *taker,
                          const char *leaver, int64_t grace_ms, bool alone, int64_t most,
                          evb_ask_fn fn)
{
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, group->name.key);
    if (group->feed)
        EVB_WORDS(&args.keys, group->feed->line);
    EVB_WORDS(&args.values, EVB_NUMBER(group->all->reclaim_ms), from, taker, leaver,
              EVB_NUMBER(grace_ms), EVB_NUMBER((int64_t)group->all->wire.max_data),
              alone ? "1" : "0", EVB_NUMBER(most), EVB_NUMBER(fewest_retries(group)));
    return evb_group_run(group, EVB_SCRIPT_TAKEOVER, &args, fn);
}

bool evb_takeover_leave(struct evb_group *group, evb_ask_fn fn)
{
    return call_takeover(group, "", "", group->all->wire.consumer, 0, false, 0, fn);
}

/* After an outage, silent members get this long to reconnect. Time in which this process could not
 * reach Redis does not count. 0: it has been connected for that long, so no outage is the cause. */
static int64_t grace_ms(const struct evb_groups *all)
{
    int64_t period_ms = all->reclaim_ms + 2 * evb_redis_settings(all->redis)->backoff_max_ms;
    return evb_clock_mono_ms() - all->up_ms < period_ms ? period_ms + all->outage_ms : 0;
}

static void search(struct evb_group *group)
{
    struct evb_groups *all = group->all;
    struct evb_group_takeover *takeover = &group->takeover;
    bool needs_room = takeover->state == EVB_TAKEOVER_NEEDS_ROOM;
    if ((takeover->state != EVB_TAKEOVER_DUE && !needs_room) || !evb_group_stands(group) ||
        all->phase != EVB_GROUPS_RUNNING)
        return;
    bool room = !all->trial && !all->reserves && evb_group_room(group) > 0;
    const char *taker = room ? all->wire.consumer : "";
    bool alone = room && takeover->drains && is_drained(group);
    if (needs_room && (!room || (takeover->drains && !alone)))
        return;
    takeover->batch = next_batch(group);
    if (!call_takeover(group, takeover->from, taker, "", grace_ms(all), alone,
                       free_slots(group, takeover->batch), on_found))
        return;
    takeover->state = EVB_TAKEOVER_RUNNING;
    takeover->asked_ms = evb_clock_mono_ms();
    if (room)
        all->reserves = group;
}

void evb_group_reclaim(struct evb_groups *all)
{
    if (all->trial && atomic_load(&all->trial->kept))
        all->trial = NULL;
    EVB_LIST_EACH(&all->list, node)
        search(evb_group_at(node));
}
