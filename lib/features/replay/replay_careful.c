/* replay_careful.c - see replay_careful.h. */
#include "features/replay/replay_careful.h"
#include "base/clock.h"
#include "local/crash.h"
#include "local/lanes.h"

enum { CRASHES_LEAST = 2 };    /* a single kill usually has another cause */
enum { CAREFUL_MS = 10000 };   /* a program may wait for several events before it completes any */
enum { LAST_CALL_MS = 60000 }; /* then, for a running call, which may be waiting in the same way */

static bool is_saved(struct evb_replay *replay)
{
    return !evb_progress_is_unsaved(&replay->progress) && !replay->careful.awaits_reply;
}

static bool is_in_worker(evbus_sub *sub)
{
    if (!sub->lanes || sub->queue)
        return false;
    pthread_mutex_lock(&sub->lock);
    bool is_running = sub->lanes->helpers > 0;
    pthread_mutex_unlock(&sub->lock);
    return is_running;
}

/* Until the last call has returned and its checkpoint is saved, a crash that a later event causes
 * would point to that call's event. A worker completes its event before it leaves. */
static bool may_end(struct evb_replay *replay)
{
    int64_t overdue_ms = evb_clock_mono_ms() - replay->careful.until_ms;
    if (overdue_ms >= LAST_CALL_MS)
        return true;
    if (overdue_ms < 0 && !evb_progress_is_live(&replay->progress))
        return false;
    return !is_in_worker(replay->sub) &&
           (is_saved(replay) || !evb_progress_has_checkpoint(&replay->progress));
}

static bool is_careful(struct evb_replay *replay)
{
    if (replay->careful.is_on && may_end(replay))
        replay->careful.is_on = false;
    return replay->careful.is_on;
}

void evb_careful_note_lease(const evbus_sub *sub, int64_t crashes)
{
    struct evb_replay *replay = evb_replay_of(sub);
    if (!replay || !replay->holder)
        return;
    replay->careful.awaits_reply = false;
    if (crashes >= CRASHES_LEAST) {
        replay->careful.is_on = true;
        replay->careful.until_ms = evb_clock_mono_ms() + CAREFUL_MS;
        replay->careful.unlogged_crashes = crashes;
    }
    if (!replay->careful.until_ms)
        return;

    if (crashes < CRASHES_LEAST && !is_careful(replay))
        replay->careful.until_ms = 0;
    evb_bus_progress(sub->keeper); /* the reader may be waiting for this reply, or for the end */
}

bool evb_careful_awaits_save(const evbus_sub *sub)
{
    struct evb_replay *replay = evb_replay_of(sub);
    return replay && is_careful(replay) && evb_progress_has_checkpoint(&replay->progress) &&
           evb_progress_is_unsaved(&replay->progress);
}

bool evb_careful_has_crashed(const evbus_sub *sub)
{
    uint64_t key;
    return evb_crash_blames_event(sub, &key) &&
           evb_progress_is_pending(&evb_replay_of(sub)->progress, key);
}

void evb_careful_await_reply(const evbus_sub *sub)
{
    evb_replay_of(sub)->careful.awaits_reply = true;
}

int64_t evb_careful_room(struct evb_replay *replay, int64_t events)
{
    if (events <= 0 || !is_careful(replay))
        return events;
    return evb_progress_count_pending(&replay->progress) == 0 && is_saved(replay) ? 1 : 0;
}

/* Logs only now, because crashes without a backlog have nothing to do with an event. */
bool evb_careful_admits(struct evb_replay *replay)
{
    if (!is_careful(replay))
        return true;
    if (replay->careful.unlogged_crashes)
        evb_log(&((struct evbus *)replay->sub->keeper)->log, EVBUS_LOG_WARNING,
                "%s: %lld processes in a row have died at this checkpoint, so the first events are "
                "handled one at a time; if one of them is the cause, evbus durables or evbus "
                "leaders will report it",
                replay->sub->entry->pattern, (long long)replay->careful.unlogged_crashes);
    replay->careful.unlogged_crashes = 0;
    return evb_progress_count_pending(&replay->progress) <= 1 && is_saved(replay);
}
