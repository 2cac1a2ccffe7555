/* replay_recovery.c - see replay_recovery.h. */
#include "features/replay/replay_recovery.h"
#include "bus/receive.h"
#include "features/replay/replay_state.h"

/* A replay that is not LIVE has its own cursor, and notices that the bus has skipped entries. One
 * with checkpoints can be LIVE only in a recovery after a lack of memory, and has no limit. */
static bool continues(const struct evb_replay *replay, bool prefers_gap)
{
    const evbus_sub *sub = replay->sub;
    if (replay->progress.state != EVB_PROGRESS_LIVE || evb_replay_is_over(replay))
        return false;
    if (replay->progress.checkpoints)
        return true;
    return !prefers_gap && sub->full == EVB_FULL_LAG && sub->deliver != EVB_DELIVER_INLINE &&
           evb_receive_reads_for(replay->part, sub);
}

/* Takes over the bus's cursor, unless that is before the subscription's creation. A subscription
 * that started in the history has read that far already. */
static void take_position(struct evb_replay *replay)
{
    const struct evb_recovery *recovery = evb_replay_recovery(replay);
    struct evb_step steps[EVB_STEPS];
    struct evb_position at =
        evb_cursor_steps(&recovery->cursor, steps) ? steps[0].at : recovery->cursor.at;
    struct evb_position created = {
        (uint64_t)evb_server_clock_time_ms(&recovery->clock, replay->sub->created_ms), 0};

    evb_replay_set_live_origin(replay);
    if (!replay->planned && at.ms < created.ms) {
        at = created;
        evb_progress_start(&replay->progress, &(struct evb_checkpoint){at, recovery->cursor.epoch});
    } else {
        evb_progress_fall_behind(&replay->progress, NULL);
    }
    replay->reader.owed_ms = at.ms;
    evb_position_store(&replay->unread, at);
}

/* All subscriptions begin at once, so those on the loop share their reads too. */
static void continue_recovery(struct evb_replay *replay)
{
    take_position(replay);
    evb_progress_expect_duplicates(&replay->progress); /* the bus may be rereading a rollback */
    replay->reader.unstored_ms = evb_replay_recovery(replay)->reader.unstored_ms; /* reported */
    if (!replay->holder)
        evb_replay_share_reads(replay);
    evb_replay_read_on(replay);
}

void evb_replay_continue_recovery(struct evb_partition *part, bool prefers_gap)
{
    struct evb_walk walk = evb_registry_walk(&part->bus->registry);
    while (evb_walk_next(&walk))
        EVB_REPLAY_EACH(walk.sub, replay)
            if (replay->part == part && continues(replay, prefers_gap))
                continue_recovery(replay);
}
