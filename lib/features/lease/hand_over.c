/* hand_over.c - see hand_over.h. */
#include "features/lease/hand_over.h"
#include "base/clock.h"
#include "features/claim/claim_event.h"
#include "features/replay/replay_state.h"

enum { GRACE_MS = 3000 };

/* A backlog that has grown beyond its initial size is worked off for a few seconds, or up to that
 * size if this is more. */
static bool has_done_its_share(struct evb_replay *replay)
{
    const struct evbus *bus = replay->sub->keeper;
    return atomic_fetch_add(&replay->started_closing, 1) >= replay->size &&
           evb_clock_mono_ms() - atomic_load(&bus->closing_since_ms) >= GRACE_MS;
}

bool evb_hand_over_admits(evbus_sub *sub, const evbus_event *event)
{
    struct evb_replay *replay = evb_replay_of(sub);
    if (!sub->extra->explicit && replay->size_most == replay->size)
        return true;
    bool stops =
        !evb_bus_is_open(sub->keeper) && (sub->extra->explicit || has_done_its_share(replay));
    return evb_progress_admit(&replay->progress, evb_seen_key(event), stops);
}

static bool leaves_unclaimed(evbus_sub *sub, uint64_t key)
{
    struct evb_replay *replay = evb_replay_of(sub);
    return replay->size_most > replay->size && has_done_its_share(replay) &&
           !evb_progress_admit(&replay->progress, key, true);
}

void evb_hand_over_limit_claims(evbus_sub *sub)
{
    struct evb_claim_sub *claims = evb_claim_sub_of(sub);
    if (claims)
        claims->leaves = leaves_unclaimed;
}

static bool has_events(evbus_sub *sub)
{
    if (sub->deliver == EVB_DELIVER_QUEUE)
        return !evb_position_is_none(evb_progress_first_pending(&evb_replay_of(sub)->progress));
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
