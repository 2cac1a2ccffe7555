/* replay_resumable.c - moves the bookmark of a resumable subscription between events. */
#include "features/replay/replay_resumable.h"
#include "bus/interest.h"
#include "features/replay/start.h"

enum { CLOCK_SKEW_MS = 60000 };

/* The index of the replay's position in the bookmark. */
static int index_of(const struct evb_replay *replay)
{
    return (int)(replay - evb_replay_of(replay->sub));
}

static void move_bookmark(struct evb_replay *replay, struct evb_position at, const char *epoch)
{
    evb_bookmark_move(replay->bookmark, index_of(replay),
                      evb_position_is_none(at) ? evb_start_of_history(epoch) : at);
}

/* Without a first connection the server's clock is unknown, and may be behind this machine's. */
static void start_bookmark_at_time(struct evb_replay *replay)
{
    struct evb_position at = evb_replay_start_position(replay);
    if (replay->from.kind == EVB_MOMENT_NOW &&
        !evb_server_clock_time_ms(&evb_replay_recovery(replay)->clock, 1))
        at.ms -= CLOCK_SKEW_MS;
    evb_bookmark_move(replay->bookmark, index_of(replay), at);
}

static void on_end_of_history(const struct evb_reply *reply, void *user)
{
    struct evb_replay *replay = evb_container(user, struct evb_replay, job);
    struct evb_position last;
    if (evb_reply_fits(reply, "[$$]") &&
        evb_position_read(reply->item[1]->text, reply->item[1]->length, &last)) {
        evb_progress_start(&replay->progress, &(struct evb_checkpoint){last, reply->item[0]->text});
        move_bookmark(replay, last, reply->item[0]->text);
    } else {
        replay->starts_live = reply && evb_reply_is_error(reply, EVB_ERROR_DENIED);
        start_bookmark_at_time(replay);
    }
    evb_bookmark_flush(replay->bookmark);
    evb_replay_advance_soon(replay->sub);
}

/* The end of the history is requested at once, so that this bus's next events follow it. The call
 * includes the script's text, because a retry after NOSCRIPT would follow those events. */
static bool request_end_of_history(struct evb_replay *replay)
{
    struct evb_redis *redis = &replay->part->redis;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_STREAM),
              evb_redis_key(redis, EVB_KEY_STATE));
    evb_redis_reload_script(redis, EVB_SCRIPT_END);
    return evb_redis_run(redis, EVB_SCRIPT_END, &args, on_end_of_history, &replay->job);
}

void evb_resumable_start(struct evb_replay *replay)
{
    struct evb_redis *redis = &replay->part->redis;
    bool ready = evb_partition_is_ready(replay->part), stored = evb_redis_has_history(redis);
    bool now = replay->from.kind == EVB_MOMENT_NOW;
    if (now && ready && stored && request_end_of_history(replay))
        return;
    replay->starts_live = now && ready && !stored;
    if (replay->starts_live)
        evb_bookmark_lack_history(replay->bookmark);
    start_bookmark_at_time(replay);
    evb_bookmark_flush(replay->bookmark);
}

/* A bookmark that is only a time may mark the start of this history, or predate this history. */
void evb_resumable_check_start(struct evb_replay *replay)
{
    const char *epoch = evb_replay_facts(replay)->epoch;
    struct evb_position at = replay->progress.cursor.at, start = evb_start_of_history(epoch);
    if (replay->progress.cursor.exact)
        return;
    if (at.ms == start.ms)
        evb_progress_start(&replay->progress, &(struct evb_checkpoint){{0, 0}, epoch});
    else if (at.ms < start.ms && replay->from.kind == EVB_MOMENT_POSITION)
        evb_replay_report_unread(replay, EVB_LOSS_FLUSHED, NULL, (int64_t)start.ms);
}

/* The positions are reported once all partitions are live. */
void evb_resumable_join(struct evb_replay *replay)
{
    const struct evb_cursor *cursor = &replay->progress.cursor;
    struct evb_step steps[EVB_STEPS];
    replay->starts_live = false;
    replay->may_expire = false;
    if (cursor->known && cursor->exact)
        move_bookmark(replay, evb_cursor_steps(cursor, steps) ? steps[0].at : cursor->at,
                      cursor->epoch);
    EVB_REPLAY_EACH(replay->sub, other)
        if (!evb_progress_is_live(&other->progress))
            return;
    evb_bookmark_flush(replay->bookmark);
}

/* The bus recovers nothing for a refused channel, so the subscription starts again from its
 * bookmark when Redis accepts the channel. */
static void bookmark_refusal(struct evb_replay *replay)
{
    if (replay->progress.state != EVB_PROGRESS_LIVE || !evb_partition_is_ready(replay->part) ||
        !evb_redis_has_history(&replay->part->redis) || evb_replay_is_starved(replay) ||
        evb_interest_is_live(replay->sub->entry->via, replay->part))
        return;
    struct evb_position at = evb_bookmark_at(replay->bookmark, index_of(replay));
    replay->from = (struct evb_moment){EVB_MOMENT_POSITION, (int64_t)at.ms, at.n};
    evb_progress_disconnect(&replay->progress);
    replay->progress.cursor.known = false;
    evb_replay_activate(replay);
}

/* A barrier passes the events of other types, too, so a quiet subscription stays in retention. */
static void bookmark_barrier(struct evb_replay *replay)
{
    const struct evb_cursor *cursor = &evb_replay_recovery(replay)->cursor;
    if (replay->progress.state != EVB_PROGRESS_LIVE || !cursor->known || !cursor->exact ||
        !evb_partition_is_ready(replay->part) || evb_recovery_reads(evb_replay_recovery(replay)) ||
        !evb_interest_is_live(replay->sub->entry->via, replay->part))
        return;
    struct evb_position at = cursor->at.n ? cursor->at : evb_start_of_history(cursor->epoch);
    if (evb_position_compare(at, evb_bookmark_at(replay->bookmark, index_of(replay))) > 0)
        evb_bookmark_move(replay->bookmark, index_of(replay), at);
}

void evb_resumable_heartbeat(struct evbus *bus)
{
    if (!atomic_load(&bus->by_position))
        return;
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        const struct evb_replay *first = evb_replay_of(walk.sub);
        if (first && first->bookmark && !evb_replay_is_over(first)) {
            EVB_REPLAY_EACH(walk.sub, replay) {
                bookmark_refusal(replay);
                bookmark_barrier(replay);
            }
            evb_bookmark_flush(first->bookmark);
        }
    }
}
