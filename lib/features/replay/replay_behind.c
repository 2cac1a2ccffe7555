/* replay_behind.c - see replay_behind.h. */
#include "features/replay/replay_behind.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "bus/absence.h"
#include <stdio.h>
#include <string.h>

enum { WARNING_INTERVAL_MS = 10000 }; /* of one bus, which may have thousands of subscriptions */

static bool is_outrun(const struct evb_replay *replay)
{
    return replay->reader.running && evb_laps_is_outrun(&replay->reader.laps, evb_clock_mono_ms());
}

/* A standby needs no events until it gets the lease, and then starts in the history. */
static bool is_standby(evbus_sub *sub, const struct evb_partition *part)
{
    const struct evb_replay *replay = evb_replay_in(sub, part);
    return replay && replay->progress.state == EVB_PROGRESS_PAUSED;
}

static bool agrees_to_leave(evbus_sub *sub, const struct evb_partition *part)
{
    const struct evb_replay *replay = evb_replay_in(sub, part);
    return replay && (is_outrun(replay) || is_standby(sub, part));
}

/* A page that was requested before the return must not end the reading. */
static void begin_polling(evbus_sub *sub, const struct evb_partition *part)
{
    evb_replay_in(sub, part)->polls = true;
}

void evb_behind_check_return(struct evb_replay *replay)
{
    struct evb_via *via = replay->sub->entry->via;
    if (!evb_interest_is_left(via, replay->part) || is_outrun(replay))
        return;

    if (is_standby(replay->sub, replay->part))
        evb_absence_review(replay->part->bus, via, is_standby);
    else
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

    if (!has_lap_ended)
        return;

    /* The consumer of a resumable subscription is a remote client, whose pace is no fault. */
    const struct evb_laps *laps = &replay->reader.laps;
    bool is_own_fault = !replay->bookmark || evb_laps_is_link_bound(laps);
    atomic_store(&replay->is_losing, evb_laps_is_losing(laps) && is_own_fault);
    if (evb_laps_is_losing(laps))
        warn_of_lost_ground(replay);
}

int evb_behind_name(evbus_sub *sub, const struct evb_sub_options *options)
{
    const char *name = options->leader ? options->leader : options->durable;
    size_t size = strlen(name) + sizeof " (durable )";
    char *label = evb_replay_of(sub)->lease_label = evb_alloc(size);
    if (!label)
        return evb_fail_memory();
    snprintf(label, size, " (%s %s)", options->leader ? "leader" : "durable", name);
    return 0;
}

int evb_behind_fault(evbus_sub *sub, char why[EVB_REASON_TEXT])
{
    bool is_losing = false;
    EVB_REPLAY_EACH(sub, replay)
        is_losing = is_losing || atomic_load(&replay->is_losing);
    if (!is_losing)
        return 0;

    const char *lease = evb_replay_of(sub)->lease_label;
    snprintf(why, EVB_REASON_TEXT,
             "%.255s%.220s has been losing ground for minutes: its handler or its link to Redis is "
             "too slow",
             sub->entry->pattern, lease ? lease : "");
    return EVB_ONLY_DEGRADES;
}

void evb_behind_end_losing(struct evb_replay *replay)
{
    replay->reader.laps.losing_distance = 0;
    atomic_store(&replay->is_losing, false);
}

void evb_behind_reset(struct evb_replay *replay)
{
    replay->reader.laps = (struct evb_laps){0};
    replay->has_warned = false;
    evb_behind_end_losing(replay);
}
