/* replay_state.c - the list of subscriptions that read the history, their start and their gaps. */
#include "features/replay/replay_state.h"
#include "bus/interest.h"
#include "bus/recover.h"
#include "bus/rollback.h"
#include "features/replay/start.h"

bool evb_replay_is_over(const struct evb_replay *replay)
{
    return atomic_load(&replay->sub->state) != EVB_SUB_LIVE ||
           evb_bus_is_draining(replay->sub->keeper);
}

bool evb_replay_is_starved(const struct evb_replay *replay)
{
    const struct evb_via *via = replay->sub->entry->via;
    return evb_interest_is_starved(via, replay->part) || evb_interest_is_left(via, replay->part);
}

void evb_replay_set_replaying(struct evb_replay *replay, bool on)
{
    if (on)
        atomic_fetch_or(&replay->sub->extra->replaying, evb_partition_bit(replay->part));
    else
        atomic_fetch_and(&replay->sub->extra->replaying, ~evb_partition_bit(replay->part));
}

void evb_replay_wake(struct evb_replay *replay)
{
    if (!evb_list_empty(&replay->node) && evb_list_empty(&replay->awake))
        evb_list_push(&evb_replay_lists(replay->sub->keeper)->awake, &replay->awake);
}

void evb_replay_advance_soon(const evbus_sub *sub)
{
    EVB_REPLAY_EACH(sub, replay)
        evb_replay_wake(replay);
    evb_bus_progress(sub->keeper);
}

void evb_replay_activate(struct evb_replay *replay)
{
    struct evbus *bus = replay->sub->keeper;
    evb_replay_set_replaying(replay, true);
    if (!evb_list_empty(&replay->node))
        return;
    evb_sub_ref(replay->sub);
    evb_list_push(evb_replays_of(bus), &replay->node);
    evb_replay_wake(replay);
    bus->has_readers = true;
}

bool evb_replay_notice_gaps(struct evb_replay *replay)
{
    bool any = replay->gaps != evb_replay_recovery(replay)->gaps;
    replay->gaps = evb_replay_recovery(replay)->gaps;
    if (any)
        evb_progress_expect_duplicates(&replay->progress);
    return any;
}

/* Handlers on the loop would block it for the pages of all who share a read, but holders of a lease
 * are few. Without a readable history, live events that arrive before the turn would be lost. */
static bool takes_turns(const struct evb_replay *replay)
{
    int delivery = replay->sub->deliver;
    return !replay->starts_live &&
           (replay->holder || delivery == EVB_DELIVER_QUEUE || delivery == EVB_DELIVER_WORKERS);
}

/* The holder of a lease must not wait behind thousands of others. */
void evb_replay_share_reads(struct evb_replay *replay)
{
    struct evb_redis *redis = &replay->part->redis;
    evb_reader_use_queue(&replay->reader,
                         replay->holder ? evb_redis_holder_reads(redis) : evb_redis_reads(redis),
                         replay->part->prefix, replay->sub->entry->pattern);
}

void evb_replay_hold_reads(struct evb_partition *part)
{
    evb_read_queue_hold(evb_redis_holder_reads(&part->redis));
    evb_read_queue_hold(evb_redis_reads(&part->redis));
}

void evb_replay_release_reads(struct evb_partition *part)
{
    evb_read_queue_release(evb_redis_holder_reads(&part->redis));
    evb_read_queue_release(evb_redis_reads(&part->redis));
}

void evb_replay_read_on(struct evb_replay *replay)
{
    replay->polls = evb_replay_is_starved(replay);
    replay->blind = false;
    evb_replay_notice_gaps(replay);
    evb_replay_activate(replay);
    if (takes_turns(replay))
        evb_replay_share_reads(replay);
    evb_reader_start(&replay->reader);
}

static bool lags(const evbus_sub *sub)
{
    bool any = false;
    EVB_REPLAY_EACH(sub, replay)
        any = any || replay->lags;
    return any;
}

bool evb_replay_begin_lag(struct evb_replay *replay)
{
    bool is_first = !lags(replay->sub);
    replay->lags = true;
    return is_first;
}

void evb_replay_end_lag(struct evb_replay *replay)
{
    bool lagged = replay->lags;
    replay->lags = replay->recovers = false;
    if (lagged && !lags(replay->sub))
        evb_sub_lag(replay->sub, false);
}

void evb_replay_set_live_origin(struct evb_replay *replay)
{
    if (!replay->planned && evb_position_is_none(replay->progress.origin))
        replay->progress.origin.ms = (uint64_t)evb_server_clock_time_ms(
            &evb_replay_recovery(replay)->clock, replay->sub->created_ms);
}

struct evb_position evb_replay_start_position(const struct evb_replay *replay)
{
    struct evb_moment from = replay->from;
    if (replay->count > 1 && !replay->bookmark)
        from.n = 0; /* a position of one partition is a time to the others */
    return evb_start_position(&from, replay->sub->created_ms, evb_replay_recovery(replay));
}

static struct evb_gap with_defaults(const struct evb_replay *replay, struct evb_gap gap)
{
    gap.reason = gap.reason ? gap.reason : evb_loss_words(gap.cause);
    gap.to_ms = gap.to_ms ? gap.to_ms : evb_recovery_gap_end_ms(evb_replay_recovery(replay));
    gap.pattern = replay->sub->entry->pattern;
    return gap;
}

void evb_replay_report_gap(struct evb_replay *replay, struct evb_gap gap)
{
    gap = with_defaults(replay, gap);
    if (replay->sub->extra->missed)
        replay->sub->extra->missed(replay->sub, &gap);
    else
        evb_recover_gap(replay->sub->keeper, &gap);
}

/* Retention has removed the start position, or events from before the subscription. The latter can
 * recur, because reading continues at the oldest entry, which is the next to be trimmed. */
static bool has_expired(struct evb_replay *replay, const struct evb_gap *gap)
{
    struct evb_position created =
        evb_server_clock_reached(&evb_replay_recovery(replay)->clock, replay->sub->created_ms);
    return gap->cause == EVB_LOSS_TRIMMED &&
           (evb_position_is_none(evb_position_load(&replay->read)) ||
            gap->to_ms <= (int64_t)created.ms);
}

/* A resumable subscription gets its gap before any later position. One that is newer than the
 * connection starts from a position that another subscription has reached. */
void evb_replay_report_lost(struct evb_replay *replay, const struct evb_lost *lost)
{
    struct evb_gap gap = with_defaults(
        replay, (struct evb_gap){lost->loss, NULL, lost->from_ms, lost->to_ms, lost->count, NULL});
    if (lost->loss == EVB_LOSS_ROLLED_BACK && !replay->sub->extra->missed &&
        replay->sub->created_ms < replay->part->receipts.connected_ms)
        evb_rollback_report(replay->part, &gap, lost);
    else if (replay->may_expire && has_expired(replay, &gap))
        evb_bookmark_add_quiet_gap(replay->bookmark, &gap);
    else
        evb_replay_report_gap(replay, gap);
}

void evb_replay_report_unread(struct evb_replay *replay, enum evb_loss cause, const char *why,
                              int64_t to_ms)
{
    const struct evb_cursor *cursor = &replay->progress.cursor;
    int64_t from_ms = cursor->known ? evb_cursor_time(cursor, cursor->at)
                                    : (int64_t)evb_replay_start_position(replay).ms;
    evb_replay_report_gap(replay, (struct evb_gap){cause, why, from_ms, to_ms, -1, NULL});
}
