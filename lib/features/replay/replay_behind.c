/* replay_behind.c - see replay_behind.h. */
#include "features/replay/replay_behind.h"
#include "base/clock.h"
#include "bus/absence.h"

enum { WARNING_INTERVAL_MS = 10000 }; /* of one bus, which may have thousands of subscriptions */

static bool is_outrun(const struct evb_replay *replay)
{
    return replay->reader.running && evb_laps_is_outrun(&replay->reader.laps, evb_clock_mono_ms());
}

static bool agrees_to_leave(evbus_sub *sub, const struct evb_partition *part)
{
    const struct evb_replay *replay = evb_replay_in(sub, part);
    return replay && is_outrun(replay);
}

/* A page that was requested before the return must not end the reading. */
static void begin_polling(evbus_sub *sub, const struct evb_partition *part)
{
    evb_replay_in(sub, part)->polls = true;
}

void evb_behind_check_return(struct evb_replay *replay)
{
    struct evb_via *via = replay->sub->entry->via;
    if (evb_interest_is_left(via, replay->part) && !is_outrun(replay))
        evb_interest_return(via, replay->part);
}

static bool has_warned(const evbus_sub *sub)
{
    EVB_REPLAY_EACH(sub, replay)
        if (replay->has_warned)
            return true;
    return false;
}

static void warn_of_lost_ground(struct evb_replay *replay)
{
    struct evbus *bus = replay->sub->keeper;
    if (has_warned(replay->sub) ||
        !evb_log_due(&evb_replay_lists(bus)->warned_ms, WARNING_INTERVAL_MS))
        return;

    int64_t lag_ms =
        evb_server_clock_age_ms(&evb_replay_recovery(replay)->clock, replay->reader.at);
    replay->has_warned = true;
    evb_log(&bus->log, EVBUS_LOG_WARNING,
            "the subscription to %s is %lld s behind and losing ground, so the history may trim "
            "its events before it reads them: its handler or its link to Redis is too slow; see "
            "\"A slow subscriber\" in evbus_troubleshooting(7)",
            replay->sub->entry->pattern, (long long)(lag_ms / 1000));
}

void evb_behind_on_page(bool has_lap_ended, void *user)
{
    struct evb_replay *replay = user;
    if (is_outrun(replay))
        evb_absence_begin(replay->sub->entry->via, replay->part, agrees_to_leave, begin_polling);
    else
        evb_behind_check_return(replay);

    if (has_lap_ended && evb_laps_is_losing(&replay->reader.laps))
        warn_of_lost_ground(replay);
}

void evb_behind_reset(struct evb_replay *replay)
{
    replay->reader.laps = (struct evb_laps){0};
    replay->has_warned = false;
}
