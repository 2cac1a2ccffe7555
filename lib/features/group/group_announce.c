/* group_announce.c - registers a group in Redis, and reports what Redis has lost. Loop only. */
#include "features/group/group_announce.h"
#include "base/clock.h"
#include "bus/recover.h"
#include "features/group/group_conflict.h"
#include "features/group/group_feed.h"
#include "features/group/group_pending.h"
#include "features/group/group_reclaim.h"
#include "features/group/group_retry.h"
#include "features/group/group_settle.h"
#include <evbus.h>
#include <stdio.h>

enum { BEATS = 4 }; /* of a member, before it is taken for gone */

/* `gone`: the group has lost its backlog, and missed what was published meanwhile. Otherwise Redis
 * came back with older data. */
static void report_loss(struct evb_group *group, bool gone, int64_t added)
{
    char reason[200] = "Redis lost the newest events of a group";
    const struct evb_group_announcement *before = &group->announce;
    int64_t count = !gone && added >= 0 && before->added > added ? before->added - added : -1;
    if (gone)
        snprintf(reason, sizeof reason,
                 "the group %.64s was gone from Redis, with what waited for it", group->name.group);
    evb_recover_gap(group->all->bus,
                    &(struct evb_gap){gone ? EVB_LOSS_FLUSHED : EVB_LOSS_ROLLED_BACK, reason,
                                      before->stood_us / 1000, evb_clock_us() / 1000, count,
                                      group->type});
}

static void note_load(struct evb_group *group, int64_t waiting, int64_t in_hand)
{
    const int64_t load[] = {waiting, in_hand, group->again, group->dead};
    EVB_LIST_EACH(&group->members, node)
        for (int i = 0; i < EVB_GROUP_LOADS; i++)
            atomic_store(&evb_member_at(node)->load[i], load[i]);
}

/* Prefetched events go back, so that they count as waiting and a purge removes them. */
static void set_paused(struct evb_group *group, bool paused)
{
    if (paused == group->announce.paused)
        return;
    group->announce.paused = paused;
    evb_log(&group->all->bus->log, EVBUS_LOG_INFO, "%s: group %s is %s", group->type,
            group->name.group, paused ? "paused" : "resumed");
    if (paused)
        evb_group_give_back(group, NULL, false);
    evb_group_send_soon(group->all);
}

/* {known, made, last entry ever, entries ever, waiting, in hand[, paused[, call again]]} */
static void stand(struct evb_group *group, const struct evb_reply *reply, struct evb_position last)
{
    bool lost = reply->item[0]->integer == 0 || reply->item[1]->integer == 1;
    int64_t added = reply->item[3]->integer;
    set_paused(group, reply->count > 6 && reply->item[6]->integer == 1);
    bool older = evb_position_compare(last, group->announce.last) < 0 ||
                 (added >= 0 && added < group->announce.added);
    if (group->announce.stood_us && (lost || older))
        report_loss(group, lost, added);
    int64_t waiting = reply->item[4]->integer;
    if (waiting >= 0 && group->feed)
        waiting += group->feed->waiting;
    note_load(group, waiting, reply->item[5]->integer);
    if (reply->item[5]->integer > 0) /* jobs that await a retry are pending, too */
        evb_retry_expect(group, 0);
    group->announce.last = last;
    group->announce.added = added;
    group->announce.stood_us = evb_clock_us();
    memcpy(group->name.epoch, group->all->wire.stream->facts.epoch, sizeof group->name.epoch);
    evb_grouped_add(evb_redis_groups(group->all->redis), group->name.channel, group->name.group);
    evb_group_check_conflicts(group, !evb_group_stands(group));
    if (!evb_group_stands(group)) {
        evb_log(&group->all->bus->log, EVBUS_LOG_DEBUG, "Subscribed to events: %s (group %s)",
                group->type, group->name.group);
        evb_group_enter(group, EVB_GROUP_STANDS, 0, NULL);
        group->read.state = waiting != 0 ? EVB_READ_BACKLOG : EVB_READ_CAUGHT_UP;
        evb_group_send(group);
        evb_scan_require(group);
        if (reply->item[5]->integer > 0) { /* this process may not live until the next check */
            evb_takeover_request(group);
            evb_group_send_soon(group->all);
        }
        if (group->feed)
            evb_feed_beat(group->feed);
    }
    if (reply->count == 8 && group->all->phase == EVB_GROUPS_RUNNING)
        evb_group_announce_one(group);
}

static void on_announced(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_position last;
    if (!reply)
        return;
    if (evb_reply_fits(reply, "[::$:::|..]") &&
        evb_position_read(reply->item[2]->text, reply->item[2]->length, &last))
        stand(group, reply, last);
    else
        evb_group_error(group, "the group",
                        reply->kind == EVB_REPLY_ERROR ? reply->text : "no answer of the script");
    evb_group_arm(group->all);
}

static void call_member(struct evb_group *group)
{
    const struct evb_group_wire *wire = &group->all->wire;
    const struct evb_group_name *name = &group->name;
    char *const *keys = wire->stream->keys;
    int64_t beats_ms = wire->beat_ms * BEATS;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, keys[EVB_KEY_GROUPS], name->key, wire->bell);
    EVB_WORDS(&args.values, name->channel, name->group,
              EVB_NUMBER(wire->ttl_ms > beats_ms ? wire->ttl_ms : beats_ms), wire->control,
              EVB_NUMBER(beats_ms + 60000), wire->consumer);
    if (name->epoch[0] && evb_stream_is_on(wire->stream)) { /* a lost group can be refilled */
        EVB_WORDS(&args.keys, keys[EVB_KEY_STATE],
                  group->feed ? group->feed->state : keys[EVB_KEY_STREAM]);
        EVB_WORDS(&args.values, name->epoch, group->feed ? "pattern" : "");
    }
    evb_group_run(group, EVB_SCRIPT_MEMBER, &args, on_announced);
}

void evb_group_announce_one(struct evb_group *group)
{
    if (evb_list_empty(&group->members) || !evb_group_is_ready(group->all))
        return;
    if (!evb_redis_has_version(group->all->redis, 6, 2)) {
        evb_group_enter(group, EVB_GROUP_REFUSED, EVBUS_ENOTSUP, "groups need Redis 6.2 or later");
        return;
    }
    if (group->announce.state == EVB_GROUP_OPEN)
        group->announce.state = EVB_GROUP_ASKED;
    call_member(group);
}

void evb_group_announce_all(struct evb_groups *all)
{
    EVB_LIST_EACH(&all->list, node)
        evb_group_announce_one(evb_group_at(node));
}
