/*
 * group_feed.c - feeds a pattern group. One bus at a time, the feeder, subscribes to the pattern
 * from the group's position, as a program would, and adds the events to the group's stream.
 * feed.lua advances the position in the same step, so no event is lost or duplicated when another
 * bus takes over. Current publishers add their events to the group themselves (fanout.lua) and
 * advance the same position, so feeding matters for the events of other publishers. Loop only.
 */
#include "features/group/group_feed.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "bus/recover.h"
#include "bus/letters.h"
#include "event/resent.h"
#include "features/group/group_dead_letter.h"
#include "features/replay/replay.h"
#include "local/lanes.h"
#include "local/queue.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    AT_ONCE = 256, /* events in one call */
    BYTES_AT_ONCE = 1 << 20,
    PAUSE_MS = 20 /* between two calls without events, while the script asks for none */
};

static void pump(struct evb_feed *feed);

/* ---- selecting and encoding events ---- */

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

/* Only a pattern that ends in ".dead" receives dead letters, although "order.>" matches them too.
 * Otherwise a failing group would consume its own dead letters, or two such groups each other's.
 * patterns.lua has the same rule. */
static bool wants_letter(const struct evb_group *group, const evbus_event *letter)
{
    const char *pattern = evbus_event_attr(letter, "dead.pattern");
    bool is_own = pattern && !strcmp(pattern, group->type) &&
                  !strcmp(evbus_event_attr(letter, "dead.group"), group->name.group);
    return evb_dead_suffixes(group->type) > 0 && !is_own &&
           evb_dead_suffixes(letter->type.ptr) < EVB_DEAD_GENERATIONS;
}

/* Notes the position of an event that belongs to the group. True: the group lacks it. */
static bool examine(struct evb_feed *feed, const evbus_event *event)
{
    const char *text = evbus_event_position(event);
    struct evb_position position;
    if (!text || !event->node.ptr || !evb_position_read(text, strlen(text), &position) ||
        (evb_event_is_letter(event) && !wants_letter(feed->group, event)))
        return false;
    feed->seen = position;
    return evb_position_compare(position, feed->at) > 0;
}

/* Adds the event's position, its key, and its envelope with the position at its end, as groups of
 * exact types have it. False: no memory. */
static bool add(const struct evb_feed *feed, struct evb_words *events, evbus_event *event)
{
    const char *position = evbus_event_position(event);
    char key[EVB_FEED_KEY];
    struct evb_buf out = {0};
    struct evb_layout layout;
    evb_feed_key(feed, event, key);
    evb_codec_write(&out, event, (struct evb_form){0}, false, &layout);
    if (!out.failed) {
        evb_codec_write_seq(out.data + layout.seq, event->seq);
        out.length = layout.end;
        if (evb_event_is_resent(event))
            evb_resent_insert(&out, 0, evb_resent_of(event));
        evb_buf_printf(&out, ",\"position\":\"%s\"}", position);
    }
    if (!out.failed)
        EVB_WORDS(events, position, key, out.data);
    bool added = !out.failed && !events->encoded.failed;
    evb_buf_fini(&out);
    return added;
}

/* ---- calling feed.lua ---- */

static void close_queue(struct evb_feed *feed)
{
    if (feed->queue)
        feed->queue->consumer.user = NULL;
    if (feed->sub)
        evbus_unsubscribe(feed->sub);
    evbus_queue_free(feed->queue);
    feed->sub = NULL;
    feed->queue = NULL;
    feed->gap.state = EVB_FEED_NO_GAP; /* the next reader finds it again if the group lacks it */
}

/* The job holds a reference to the queue, which may outlive the feed. */
static void on_filled(struct evb_job *job)
{
    evbus_queue *queue = evb_container(job, evbus_queue, consumer.job);
    atomic_store(&queue->consumer.posted, false);
    if (queue->consumer.user)
        pump(queue->consumer.user);
    evb_queue_unref(queue);
}

/* Any thread. */
static void post_filled(evbus_queue *queue)
{
    if (atomic_exchange(&queue->consumer.posted, true))
        return;
    queue->consumer.job.run = on_filled;
    evb_queue_ref(queue);
    if (!evb_bus_post(queue->keeper, &queue->consumer.job))
        evb_queue_unref(queue);
}

static void on_missed(const evbus_sub *sub, const struct evb_gap *gap)
{
    struct evb_feed *feed = sub->queue->consumer.user;
    if (gap->cause != EVB_LOSS_TRIMMED || gap->count < 0) {
        evb_recover_gap(sub->keeper, gap);
    } else if (feed) {
        uint64_t last = evb_replay_position(sub).n + (uint64_t)gap->count;
        feed->gap = (struct evb_feed_gap){EVB_FEED_GAP_FOUND, {(uint64_t)gap->to_ms, last}};
        post_filled(feed->queue);
    }
}

/* After a failure, the next heartbeat tries again. */
static void open_queue(struct evb_feed *feed, const char *at)
{
    struct evbus *bus = feed->group->all->bus;
    char options[EVB_POSITION_TEXT + 8], prefetch[80];
    snprintf(options, sizeof options, "from=%s", at);
    snprintf(prefetch, sizeof prefetch, "size=%lld bytes=%lld full=lag",
             (long long)evb_config_number(bus->config, EVB_CFG_QUEUE_SIZE),
             (long long)evb_sub_options_prefetch_bytes(bus->config));
    feed->queue = evbus_queue_open(bus, prefetch);
    if (feed->queue) {
        feed->queue->consumer.notify = post_filled;
        feed->queue->consumer.user = feed;
        feed->sub = evbus_queue_subscribe(feed->queue, feed->group->type, options, 0);
    }
    if (feed->sub) { /* it counts as replaying even before its start job has run */
        atomic_fetch_or(&feed->sub->extra->replaying, evb_partition_bit(feed->group->all->part));
        feed->sub->extra->feeds_group = true;
        feed->sub->extra->missed = on_missed;
        return;
    }
    if (evb_bus_is_open(bus))
        evb_log(&bus->log, EVBUS_LOG_WARNING, "%s: group %s gets no events yet: %s",
                feed->group->type, feed->group->name.group, evbus_last_error());
    close_queue(feed);
}

/* Another bus is the feeder. If that bus is late in renewing its lease, this one calls again when
 * the lease expires instead of at the next regular heartbeat. */
static void stand_by(struct evb_feed *feed, int64_t left_ms, bool outdated)
{
    struct evb_groups *all = feed->group->all;
    int64_t over_ms = evb_clock_mono_ms() + left_ms + 1;
    close_queue(feed);
    if (outdated)
        evb_feed_beat(feed);
    else if (left_ms < all->wire.beat_ms / 2 && over_ms < all->beat_at_ms)
        all->beat_at_ms = over_ms;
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
static void check_for_rollback(struct evb_feed *feed)
{
    struct evb_group *group = feed->group;
    if (evb_position_compare(feed->at, feed->expected) < 0) {
        group->announce.has_new_loss = true;
        feed->seen = feed->at;
        int64_t to_ms = evb_recovery_gap_end_ms(evb_redis_recovery(group->all->redis));
        evb_recover_gap(group->all->bus,
                        &(struct evb_gap){EVB_LOSS_ROLLED_BACK, EVB_GROUP_ROLLED_BACK,
                                          (int64_t)feed->at.ms, to_ms, -1, group->type});
    }
    feed->expected = (struct evb_position){0};
}

static void report_gap(struct evb_feed *feed)
{
    struct evb_position end = feed->gap.end;
    int64_t count = end.n > feed->at.n ? (int64_t)(end.n - feed->at.n) : -1;
    feed->gap.state = EVB_FEED_NO_GAP;
    if (evb_position_compare(feed->at, end) >= 0)
        return;
    feed->group->announce.has_new_loss = true;
    evb_recover_gap(feed->group->all->bus,
                    &(struct evb_gap){EVB_LOSS_TRIMMED, evb_loss_words(EVB_LOSS_TRIMMED),
                                      (int64_t)feed->at.ms, (int64_t)end.ms, count,
                                      feed->group->type});
}

/* The reply: {1 if this bus is the feeder, the group's position, events waiting for their key, ms
 * left of another feeder's lease[, 1 to pause sending[, times of losses]]} */
static void take_answer(struct evb_feed *feed, const struct evb_reply *reply, bool outdated)
{
    struct evb_group *group = feed->group;
    bool mine = reply->item[0]->integer == 1;
    evb_position_read(reply->item[1]->text, reply->item[1]->length, &feed->at);
    check_for_rollback(feed);
    if (mine && feed->gap.state == EVB_FEED_GAP_ASKED)
        report_gap(feed);
    if (reply->count == 6)
        report_loss(group, reply->item[5]->text);
    evb_timer_stop(&feed->pause);
    if (!feed->known) {
        feed->known = true;
        EVB_LIST_EACH(&group->members, node)
            evb_member_show(evb_member_at(node));
    }
    if (group->all->phase != EVB_GROUPS_RUNNING || evb_list_empty(&group->members))
        evb_feed_stop(feed);
    else if (!mine)
        stand_by(feed, reply->item[3]->integer, outdated);
    else if (reply->count > 4 && reply->item[4]->integer == 1)
        evb_timer_set(&feed->pause, PAUSE_MS);
    else if (!feed->queue)
        open_queue(feed, reply->item[1]->text);
    else
        pump(feed);
}

/* After a failure the queue is closed, so unconfirmed events are read again from the group's
 * position. */
static void on_answer(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_feed *feed = group->feed;
    bool outdated = feed->call == EVB_FEED_OUTDATED;
    feed->call = EVB_FEED_IDLE;
    if (evb_reply_fits(reply, "[:$::|.$]")) {
        take_answer(feed, reply, outdated);
    } else {
        close_queue(feed);
        if (reply)
            evb_group_error(group, "feeding the group",
                            reply->kind == EVB_REPLY_ERROR ? reply->text
                                                           : "malformed reply of the script");
    }
    evb_group_arm(group->all);
}

static void ask(struct evb_feed *feed, const struct evb_words *events, int64_t lease_ms,
                const char *upto)
{
    struct evb_group *group = feed->group;
    const struct evb_group_wire *wire = &group->all->wire;
    char *const *keys = wire->stream->keys;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, group->name.key, feed->state, feed->line, keys[EVB_KEY_STATE],
              keys[EVB_KEY_GROUPS], keys[EVB_KEY_STREAM]);
    EVB_WORDS(&args.values, group->all->part->inbox, EVB_NUMBER(lease_ms), upto, group->name.group,
              group->all->part->prefix, group->type, feed->option, wire->control);
    if (events)
        evb_words_copy(&args.values, events);
    feed->checked = evbus_queue_stat(feed->queue, "queued");
    feed->listed = lease_ms > 0;
    if (feed->gap.state == EVB_FEED_GAP_FOUND)
        feed->gap.state = EVB_FEED_GAP_ASKED;
    if (evb_group_run(group, EVB_SCRIPT_FEED, &args, on_answer))
        feed->call = EVB_FEED_CALLED;
    else
        close_queue(feed);
}

/* How long standbys wait for this feeder. Feeding after the lease has expired duplicates
 * nothing. */
static int64_t lease_ms(const struct evb_feed *feed)
{
    return feed->group->all->wire.beat_ms * 3 / 2;
}

static void on_position(const struct evb_reply *reply, void *user)
{
    struct evb_group *group = user;
    struct evb_feed *feed = group->feed;
    bool needs_script = feed->call == EVB_FEED_BEAT_DUE || !evb_reply_fits(reply, "$") ||
                        !evb_position_read(reply->text, reply->length, &feed->at);
    feed->call = EVB_FEED_IDLE;
    if (!reply)
        close_queue(feed);
    else if (group->all->phase != EVB_GROUPS_RUNNING || evb_list_empty(&group->members))
        evb_feed_stop(feed);
    else if (needs_script)
        evb_feed_beat(feed);
    else
        pump(feed);
    evb_group_arm(group->all);
}

static void read_position(struct evb_feed *feed)
{
    feed->checked = evbus_queue_stat(feed->queue, "queued");
    if (evb_group_command(feed->group, (const char *[]){"HGET", feed->state, "at", NULL},
                          on_position))
        feed->call = EVB_FEED_CHECKING;
    else
        close_queue(feed);
}

/* The publisher has usually added the event to the group already. Only a position that is read
 * after the event arrived can show that. The same holds for a gap. */
static bool needs_check(const struct evb_feed *feed)
{
    return feed->gap.state == EVB_FEED_GAP_FOUND ||
           (feed->checked <= 0 && evbus_queue_stat(feed->queue, "queued") > 0);
}

/* Sends the events that the group lacks, and waits for more. */
static void pump(struct evb_feed *feed)
{
    struct evb_words events = {0}; /* three words each */
    evbus_event *event;
    bool good = true;
    int rc = 0;
    if (feed->call != EVB_FEED_IDLE || !feed->queue || feed->pause.at_ms)
        return;
    while (good && events.count < 3 * AT_ONCE && events.encoded.length < BYTES_AT_ONCE &&
           !needs_check(feed) && (rc = evbus_queue_next(feed->queue, 0, &event, NULL)) > 0) {
        feed->checked--;
        good = !examine(feed, event) || add(feed, &events, event);
        evbus_event_unref(event);
    }
    if (!good || rc < 0) /* dequeued events will be read again; or the bus is closing */
        close_queue(feed);
    else if (events.count > 0 || feed->gap.state == EVB_FEED_GAP_FOUND)
        ask(feed, &events, lease_ms(feed), "");
    else if (needs_check(feed))
        read_position(feed);
    evb_buf_fini(&events.encoded);
}

/* Writes the position up to which this bus has fed all events; "" if it is unknown or some are
 * still to be fed. */
static void write_place(const struct evb_feed *feed, char out[EVB_POSITION_TEXT])
{
    const struct evb_recovery *recovery = evb_redis_recovery(feed->group->all->redis);
    *out = '\0';
    if (feed->queue && feed->gap.state == EVB_FEED_NO_GAP && !evb_recovery_reads(recovery) &&
        recovery->cursor.known && recovery->cursor.exact &&
        !atomic_load(&feed->sub->extra->replaying) && evbus_queue_stat(feed->queue, "queued") == 0)
        evb_position_write(recovery->cursor.at, out);
}

void evb_feed_beat(struct evb_feed *feed)
{
    char place[EVB_POSITION_TEXT];
    if (feed->call == EVB_FEED_CHECKING)
        feed->call = EVB_FEED_BEAT_DUE;
    if (feed->call != EVB_FEED_IDLE || !evb_group_is_ready(feed->group->all))
        return;
    write_place(feed, place);
    ask(feed, NULL, lease_ms(feed), place);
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

void evb_feed_on_loss(struct evb_feed *feed)
{
    feed->seen = feed->expected = (struct evb_position){0};
}

void evb_feed_on_link_down(struct evb_feed *feed)
{
    feed->expected = evb_position_compare(feed->seen, feed->at) < 0 ? feed->seen : feed->at;
    feed->listed = false;
    evb_feed_stop(feed);
}

/* If a call is pending, the bus resigns when its reply arrives. */
void evb_feed_stop(struct evb_feed *feed)
{
    close_queue(feed);
    evb_timer_stop(&feed->pause);
    if (feed->listed && feed->call == EVB_FEED_IDLE && evb_group_is_ready(feed->group->all))
        ask(feed, NULL, 0, "");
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
    close_queue(feed);
    evb_timer_fini(&feed->pause);
    evb_lanes_free(feed->key);
    evb_free(feed->state);
    evb_free(feed->line);
    evb_free(feed->option);
    evb_free(feed);
}
