/*
 * group_feed.c - a member's part in a pattern group. Publishers add their events to the group
 * (fanout.lua). Members call feed.lua, which lists the group for them, copies from the history what
 * they have left out, and returns the losses. Loop only.
 */
#include "features/group/group_feed.h"
#include "base/alloc.h"
#include "base/err.h"
#include "bus/recover.h"
#include "local/lanes.h"
#include <stdio.h>
#include <stdlib.h>

enum { POSITION, WAITING, AGAIN, ROLLBACK, LOSSES }; /* the reply of feed.lua */
enum { WITH_HEARTBEAT, SOON, AT_ONCE };              /* its AGAIN */
enum { SOON_MS = 50 };

/* The hash is the same in all processes and versions (FNV-1a). A collision only makes the events of
 * two keys wait for each other. */
void evb_feed_key(const struct evb_feed *feed, const evbus_event *event, char out[EVB_FEED_KEY])
{
    struct evb_text text;
    uint64_t hash = UINT64_C(0xcbf29ce484222325);
    *out = '\0';
    if (!feed->key || !evb_lanes_key_text(feed->key, event, &text))
        return;
    for (uint32_t i = 0; i < text.length; i++)
        hash = (hash ^ (unsigned char)text.ptr[i]) * UINT64_C(0x100000001b3);
    snprintf(out, EVB_FEED_KEY, "%016llx", (unsigned long long)hash);
}

/* `times`: see feed.lua. */
static void report_loss(struct evb_group *group, const char *times)
{
    static const enum evb_loss causes[] = {EVB_LOSS_TRIMMED, EVB_LOSS_UNKEPT};
    group->announce.has_new_loss = true;
    for (size_t i = 0; i < EVB_COUNT(causes); i++) {
        char *rest;
        int64_t from_ms = strtoll(times, &rest, 10), to_ms = strtoll(rest, &rest, 10);
        if (to_ms)
            evb_recover_gap(group->all->bus, &(struct evb_gap){causes[i], evb_loss_words(causes[i]),
                                                               from_ms, to_ms, -1, group->type});
        times = rest;
    }
}

/* join.lua examines only the stream, and so misses the events that waited for their key. */
static void report_rollback(struct evb_feed *feed, int64_t from_ms)
{
    struct evb_group *group = feed->group;
    evb_feed_on_loss(feed);
    group->announce.has_new_loss = true;
    int64_t to_ms = evb_recovery_gap_end_ms(evb_redis_recovery(group->all->redis));
    evb_recover_gap(group->all->bus, &(struct evb_gap){EVB_LOSS_ROLLED_BACK, EVB_GROUP_ROLLED_BACK,
                                                       from_ms, to_ms, -1, group->type});
}

static void take_reply(struct evb_feed *feed, struct evb_reply *const item[], bool is_outdated)
{
    struct evb_group *group = feed->group;
    struct evb_position at = {};
    evb_position_read(item[POSITION]->text, item[POSITION]->length, &at);
    if (item[ROLLBACK]->integer >= 0 && !evb_position_is_none(feed->unverified))
        report_rollback(feed, item[ROLLBACK]->integer);
    feed->unverified = (struct evb_position){};
    if (evb_position_compare(at, feed->waiting) >= 0) /* else a notice has overtaken the reply */
        feed->waiting = item[WAITING]->integer > 0 ? at : (struct evb_position){};
    if (item[LOSSES]->length)
        report_loss(group, item[LOSSES]->text);
    if (!feed->known) {
        feed->known = true;
        EVB_LIST_EACH(&group->members, node)
            evb_member_show(evb_member_at(node));
    }

    if (is_outdated || item[AGAIN]->integer == AT_ONCE)
        evb_feed_beat(feed);
    else if (item[AGAIN]->integer == SOON)
        evb_timer_set(&feed->pause, SOON_MS);
}

static void on_reply(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_feed *feed = group->feed;
    bool is_outdated = feed->call == EVB_FEED_OUTDATED;
    feed->call = EVB_FEED_IDLE;
    if (evb_reply_fits(reply, "[$:::$]"))
        take_reply(feed, reply->item, is_outdated);
    else if (reply)
        evb_group_error(group, "copying jobs to the group",
                        reply->kind == EVB_REPLY_ERROR ? reply->text
                                                       : "malformed reply of the script");
    evb_group_arm(group->all);
}

void evb_feed_verify(struct evb_feed *feed)
{
    if (evb_position_is_none(feed->unverified))
        feed->unverified = feed->waiting;
}

void evb_feed_beat(struct evb_feed *feed)
{
    struct evb_group *group = feed->group;
    if (feed->call != EVB_FEED_IDLE || !evb_group_is_ready(group->all) ||
        group->all->phase != EVB_GROUPS_RUNNING || evb_list_empty(&group->members))
        return;

    char unverified[EVB_POSITION_TEXT] = "";
    evb_feed_verify(feed);
    if (!evb_position_is_none(feed->unverified))
        evb_position_write(feed->unverified, unverified);

    const struct evb_group_wire *wire = &group->all->wire;
    char *const *keys = wire->stream->keys;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, group->name.key, feed->state, feed->line, keys[EVB_KEY_STATE],
              keys[EVB_KEY_GROUPS], keys[EVB_KEY_STREAM]);
    EVB_WORDS(&args.values, group->name.group, group->all->part->prefix, group->type, feed->option,
              wire->control, group->all->part->inbox, EVB_NUMBER(wire->beat_ms * 3 / 2),
              unverified);
    evb_timer_stop(&feed->pause);
    if (evb_group_run(group, EVB_SCRIPT_FEED, &args, on_reply))
        feed->call = EVB_FEED_CALLED;
}

static void on_pause_over(void *feed)
{
    evb_feed_beat(feed);
}

void evb_feed_notice(struct evb_feed *feed)
{
    if (feed->call == EVB_FEED_CALLED)
        feed->call = EVB_FEED_OUTDATED;
    evb_feed_beat(feed);
}

void evb_feed_resign(const struct evb_feed *feed)
{
    const struct evb_group *group = feed->group;
    if (!feed->key || !evb_group_is_ready(group->all))
        return;

    struct evb_args args = {};
    EVB_WORDS(&args.keys, group->name.key, feed->state);
    EVB_WORDS(&args.values, group->all->part->inbox, group->all->wire.control);
    evb_redis_run(group->all->redis, EVB_SCRIPT_RESIGN, &args, evb_redis_ignore, nullptr);
}

void evb_feed_on_loss(struct evb_feed *feed)
{
    feed->waiting = feed->unverified = (struct evb_position){};
}

/* ---- allocation; any thread ---- */

struct evb_feed *evb_feed_new(struct evb_group *group, const char *key)
{
    struct evb_feed *feed = evb_calloc(1, sizeof *feed);
    if (feed) {
        feed->group = group;
        feed->state = evb_group_key(&group->all->wire, &group->name, "feed", NULL);
        feed->line = evb_group_key(&group->all->wire, &group->name, "line", NULL);
        const char *default_key = evb_group_is_guest(group->all->bus) ? "" : "none";
        feed->option = evb_strdup(key ? key : default_key);
    }
    if (!feed || !feed->state || !feed->line || !feed->option ||
        evb_timer_init(&feed->pause, &group->all->bus->loop, on_pause_over, feed) != 0) {
        evb_fail_memory();
    } else if (!key || (feed->key = evb_lanes_new(key, 1, 1, 0))) {
        feed->pause.kind = EVB_TIMER_PAUSE;
        return feed;
    }
    evb_feed_free(feed);
    return NULL;
}

void evb_feed_free(struct evb_feed *feed)
{
    if (!feed)
        return;
    evb_timer_fini(&feed->pause);
    evb_lanes_free(feed->key);
    evb_free(feed->state);
    evb_free(feed->line);
    evb_free(feed->option);
    evb_free(feed);
}
