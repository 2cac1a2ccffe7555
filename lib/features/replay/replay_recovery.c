/* replay_recovery.c - see replay_recovery.h. */
#include "features/replay/replay_recovery.h"
#include "base/clock.h"
#include "base/plural.h"
#include "bus/receive.h"
#include "bus/recover.h"
#include <stdio.h>

enum { ANNOUNCED_MOST = 8 }; /* evbus.slow events for one recovery */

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
    evb_laps_inherit(&replay->reader.laps, &evb_replay_recovery(replay)->reader.laps);
    if (!replay->progress.checkpoints) {
        replay->recovers = evb_replay_lists(replay->part->bus)->has_handed_over = true;
        replay->recovered = 0;
    }
    evb_replay_share_reads(replay);
    evb_replay_read_on(replay);
}

/* Idle subscriptions continue the recovery too, but they are not slow. */
void evb_replay_count_recovered(struct evb_replay *replay)
{
    struct evbus *bus = replay->part->bus;
    struct evb_replay_lists *lists = evb_replay_lists(bus);
    bool is_slow = ++replay->recovered >= EVB_READER_PAGE_LEAST ||
                   evb_clock_mono_ms() - lists->handed_over_ms >= EVB_LAP_MS;
    if (!is_slow || !evb_replay_begin_lag(replay))
        return;

    bool is_quiet = lists->announced >= ANNOUNCED_MOST;
    if (!evb_sub_catch_up(replay->sub, is_quiet ? EVB_SLOW_OUTAGE_QUIET : EVB_SLOW_OUTAGE) ||
        is_quiet)
        return;
    lists->announced++;
    evb_log(&bus->log, EVB_LOG_ROUTINE,
            "the subscription to %s is slow: it is still catching up after an outage; full=lag "
            "reads the rest from the history, and newer events wait",
            replay->sub->entry->pattern);
}

void evb_replay_continue_recovery(struct evb_partition *part, bool prefers_gap)
{
    struct evb_replay_lists *lists = evb_replay_lists(part->bus);
    lists->announced = 0;
    lists->handed_over_ms = evb_clock_mono_ms();

    evb_replay_hold_reads(part);
    struct evb_walk walk = evb_registry_walk(&part->bus->registry);
    while (evb_walk_next(&walk))
        EVB_REPLAY_EACH(walk.sub, replay)
            if (replay->part == part && continues(replay, prefers_gap))
                continue_recovery(replay);
    evb_replay_release_reads(part);
}

/* The earliest time of an event that the subscription misses by closing; 0: none. A resumable one
 * leaves the rest to its successor. */
static int64_t abandoned_since_ms(const evbus_sub *sub)
{
    int64_t since_ms = 0;
    EVB_REPLAY_EACH(sub, replay) {
        int64_t ms = (int64_t)evb_position_load(&replay->unread).ms;
        if (replay->recovers && !replay->bookmark && ms && (!since_ms || ms < since_ms))
            since_ms = ms;
    }
    return since_ms;
}

void evb_replay_abandon_recovery(struct evbus *bus)
{
    if (!evb_replay_lists(bus)->has_handed_over)
        return;
    evb_replay_lists(bus)->has_handed_over = false;

    char why[160];
    struct evb_gap gap = {EVB_LOSS_LIMIT, why, 0, 0, -1, NULL};
    int count = 0;
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        int64_t ms = abandoned_since_ms(walk.sub);
        if (ms && (count++ == 0 || ms < gap.from_ms)) {
            gap.from_ms = ms;
            gap.to_ms = evb_recovery_gap_end_ms(evb_replay_recovery(evb_replay_of(walk.sub)));
        }
    }
    if (count == 0)
        return;

    snprintf(why, sizeof why,
             "the bus closed before %d subscription%s had caught up after an outage", count,
             evb_plural(count, "", "s"));
    evb_recover_gap(bus, &gap);
}
