/* hand_over.c - see hand_over.h. */
#include "features/lease/hand_over.h"
#include "base/clock.h"
#include "event/seen.h"
#include "features/claim/claim_event.h"
#include "features/replay/replay_state.h"

enum { GRACE_MS = 3000 };    /* so that a large window does not delay the successor */
enum { RESERVE_PARTS = 20 }; /* one part of the timeout is for the steps after the handlers */

/* A backlog that has grown beyond its initial size is worked off for a few seconds, or up to that
 * size if this is more. */
static bool has_done_its_share(struct evb_replay *replay)
{
    const struct evbus *bus = replay->sub->keeper;
    return replay->size_most > replay->size &&
           atomic_fetch_add(&replay->started_closing, 1) >= replay->size &&
           evb_clock_mono_ms() - atomic_load(&bus->closing_since_ms) >= GRACE_MS;
}

/* From half of the timeout of closing on: whether the backlog cannot be finished in time. The rate
 * is measured from the first quarter on. Leaving holes (progress.h) repeats events, so without a
 * known rate that waits for the last quarter. */
static bool is_out_of_time(struct evb_replay *replay, bool only_holes)
{
    const struct evbus *bus = replay->sub->keeper;
    int64_t timeout_ms = atomic_load(&bus->close_timeout_ms), now_ms = evb_clock_mono_ms();
    int64_t used_ms = now_ms - atomic_load(&bus->close_called_ms);
    if (timeout_ms <= 0 || used_ms < timeout_ms / 4)
        return false;
    int64_t needed_ms = evb_progress_estimate_ms(&replay->progress, now_ms, only_holes);
    int quarters = only_holes && needed_ms == INT64_MAX ? 3 : 2;
    return used_ms >= timeout_ms * quarters / 4 &&
           needed_ms > timeout_ms - timeout_ms / RESERVE_PARTS - used_ms;
}

static bool must_stop(struct evb_replay *replay)
{
    return has_done_its_share(replay) || is_out_of_time(replay, false);
}

static bool admits_while_closing(struct evb_replay *replay, uint64_t key)
{
    struct evbus *bus = replay->sub->keeper;
    struct evb_progress *progress = &replay->progress;
    bool stops = replay->sub->extra->explicit || must_stop(replay);
    bool may = evb_progress_admit(progress, key, stops);
    if (!may || !stops || !is_out_of_time(replay, true))
        return may;
    evb_progress_leave_holes(progress);
    if (evb_progress_admit(progress, key, true))
        return true;
    evb_log(&bus->log, EVBUS_LOG_WARNING,
            "%s: a slow key cannot catch up before closing times out, so the next process repeats "
            "the later events of other keys: close with a longer timeout to avoid that",
            replay->sub->entry->pattern);
    return false;
}

bool evb_hand_over_admits(evbus_sub *sub, const evbus_event *event)
{
    struct evb_replay *replay = evb_replay_of(sub);
    uint64_t key = evb_seen_key(event);
    if (evb_bus_is_draining(sub->keeper) && evb_progress_will_reread(&replay->progress, key))
        return false; /* the next process would repeat it */
    return evb_bus_is_open(sub->keeper) ? evb_progress_admit(&replay->progress, key, false)
                                        : admits_while_closing(replay, key);
}

static bool leaves_unclaimed(evbus_sub *sub, uint64_t key)
{
    struct evb_replay *replay = evb_replay_of(sub);
    return must_stop(replay) && !evb_progress_admit(&replay->progress, key, true);
}

void evb_hand_over_limit_claims(evbus_sub *sub)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    if (claims)
        claims->leaves = leaves_unclaimed;
}

static bool stays_in_redis(evbus_event *event, void *progress)
{
    return !evb_progress_admit(progress, evb_seen_key(event), true);
}

void evb_hand_over_limit_queue(evbus_sub *sub)
{
    struct evb_replay *replay = evb_replay_of(sub);
    if (sub->deliver == EVB_DELIVER_QUEUE && !replay->withdrawn && is_out_of_time(replay, false))
        replay->withdrawn = (size_t)evb_sub_withdraw(sub, stays_in_redis, &replay->progress);
}

static bool has_events(evbus_sub *sub)
{
    struct evb_replay *replay = evb_replay_of(sub);
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return evb_progress_count_pending(&replay->progress) > replay->withdrawn;
    pthread_mutex_lock(&sub->lock);
    bool any =
        evb_sub_fill(sub).events > 0 || sub->scheduled || (sub->lanes && sub->lanes->helpers > 0);
    pthread_mutex_unlock(&sub->lock);
    return any || evb_hazard_held(sub);
}

bool evb_hand_over_is_finished(evbus_sub *sub)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    return !has_events(sub) && (!claims || evb_claim_is_empty(claims)) &&
           atomic_load(&sub->extra->flow->waiting) == 0;
}
