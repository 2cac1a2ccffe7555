/*
 * replay_final.c - the read before a subscription's final checkpoint. A subscription that does not
 * receive its bus's own events must not leave them to its successor, to which they are another
 * process's. The read passes such events from the checkpoint on, and ends at the first event that
 * the subscription would have received. Loop only.
 */
#include "features/replay/replay_final.h"
#include "base/alloc.h"
#include "bus/receive.h"
#include "event/match.h"
#include "bus/letters.h"

enum { LONGEST_MS = 2000 };

struct evb_final_read {
    struct evb_replay *replay; /* borrowed: it owns this struct */
    struct evb_cursor cursor;
    struct evb_reader reader;
    struct evb_timer deadline;
};

static void finish(void *user)
{
    struct evb_final_read *read = user;
    evb_final_read_stop(read->replay);
    evb_bus_progress(read->replay->sub->keeper);
}

static bool is_skipped(const struct evb_replay *replay, struct evb_position at,
                       const struct evb_reply *channel, const struct evb_reply *envelope)
{
    const evbus_sub *sub = replay->sub;
    const struct evbus *bus = sub->keeper;
    size_t prefix = replay->part->prefix_length;
    uint64_t seq;
    if (channel->length <= prefix ||
        !evb_pattern_matches(sub->entry->pattern, sub->entry->slot.length, channel->text + prefix,
                             channel->length - prefix))
        return true;
    if (envelope->cut)
        return false;
    if (evb_codec_is_echo(envelope->text, envelope->length, bus->node, &seq))
        return true;
    evbus_event *event; /* the bus's dead letters have another node id */
    evb_receive_decode_entry(replay->part, at, channel, envelope, &event);
    bool skipped =
        event && (evb_sub_skips_event(sub, event) ||
                  !evb_sub_wants(sub, EVB_FROM_REDIS | evb_receive_from_self(bus, event)));
    evbus_event_unref(event);
    return skipped;
}

static enum evb_taken on_entry(struct evb_position at, const struct evb_reply *channel,
                               const struct evb_reply *envelope, void *user)
{
    struct evb_final_read *read = user;
    if (is_skipped(read->replay, at, channel, envelope))
        evb_progress_advance(&read->replay->progress, at);
    else
        finish(read);
    return EVB_TAKEN;
}

static int64_t room(void *user)
{
    struct evb_final_read *read = user;
    return evb_reader_page_size(&read->reader);
}

/* The successor reports the loss. */
static void on_lost(const struct evb_lost *, void *user)
{
    finish(user);
}

static void on_failed(const char *, void *user)
{
    finish(user);
}

static const char *wants(struct evb_buf *patterns, void *user)
{
    const struct evb_final_read *read = user;
    evb_buf_text(patterns, read->replay->sub->entry->pattern);
    return read->replay->part->prefix;
}

static const struct evb_reader_hooks hooks = {.entry = on_entry,
                                              .room = room,
                                              .lost = on_lost,
                                              .live = finish,
                                              .failed = on_failed,
                                              .wants = wants};

static bool may_have_own_events(const struct evb_replay *replay)
{
    const evbus_sub *sub = replay->sub;
    return (!sub->echo || !sub->by_position) && evb_partition_is_ready(replay->part) &&
           evb_redis_has_history(&replay->part->redis) &&
           evb_metrics_read(sub->metrics, EVB_COUNT_published_redis) > 0;
}

static void start(struct evb_replay *replay, struct evb_position from)
{
    struct evb_redis *redis = &replay->part->redis;
    struct evb_final_read *read = evb_calloc(1, sizeof *read);
    if (!read || evb_timer_init(&read->deadline, replay->sub->loop, finish, read) != 0) {
        evb_free(read);
        return;
    }
    read->replay = replay;
    replay->final = read;
    evb_cursor_set(&read->cursor, evb_replay_facts(replay)->epoch, from);
    read->cursor.exact = from.n > 0 || from.ms == 0;
    evb_reader_init(&read->reader, evb_redis_stream(redis), evb_redis_commands(redis),
                    &read->cursor, &hooks, read);
    evb_replay_activate(replay); /* for a reference, and to be stopped with the connection */
    evb_timer_set_timeout(&read->deadline, LONGEST_MS);
    evb_reader_start(&read->reader);
}

bool evb_replay_finish(const evbus_sub *sub)
{
    struct evb_replay *replay = evb_replay_of(sub);
    struct evb_position from;
    if (!replay || !replay->progress.checkpoints)
        return true;
    if (!replay->final && may_have_own_events(replay) &&
        evb_progress_checkpoint(&replay->progress, &from))
        start(replay, from);
    return !evb_final_read_is_running(replay);
}

bool evb_final_read_is_running(const struct evb_replay *replay)
{
    return replay->final && replay->final->reader.running;
}

void evb_final_read_stop(struct evb_replay *replay)
{
    if (!replay->final)
        return;
    evb_reader_stop(&replay->final->reader);
    evb_timer_stop(&replay->final->deadline);
}

void evb_final_read_free(struct evb_final_read *read)
{
    if (read)
        evb_timer_fini(&read->deadline);
    evb_free(read);
}
