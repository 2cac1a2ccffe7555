/* replay_behind.c - see replay_behind.h. */
#include "features/replay/replay_behind.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "bus/absence.h"
#include "bus/watchdog.h"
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

void evb_behind_on_page(bool, void *user)
{
    struct evb_replay *replay = user;
    if (is_outrun(replay))
        evb_absence_begin(replay->sub->entry->via, replay->part, agrees_to_leave, begin_polling);
    else
        evb_behind_check_return(replay);
}

/* ---- losing ground ---- */

/* With a policy that drops, a full backlog is intended. */
static bool has_work(evbus_sub *sub)
{
    EVB_REPLAY_EACH(sub, replay)
        if (replay->reader.running || replay->polls)
            return true;
    return !sub->may_drop && evb_watchdog_backlog(sub) > 0;
}

/* A full link delays the live events, or the bus has left their channel. They cannot be counted
 * then, so the reader's distance from the end of the history stands in for them. */
static bool is_link_losing(const evbus_sub *sub)
{
    EVB_REPLAY_EACH(sub, replay) {
        const struct evb_laps *laps = &replay->reader.laps;
        if (replay->reader.running && laps->setbacks > 0 && (replay->polls || laps->idle_laps > 0))
            return true;
    }
    return false;
}

/* The consumer of a resumable subscription is a remote client, whose pace is no fault. */
static bool is_own_fault(const evbus_sub *sub)
{
    EVB_REPLAY_EACH(sub, replay)
        if (!replay->bookmark || evb_laps_is_link_bound(&replay->reader.laps))
            return true;
    return false;
}

static void warn_of_lost_ground(struct evb_replay *first)
{
    struct evbus *bus = first->sub->keeper;
    if (first->has_warned || !evb_log_due(&evb_replay_lists(bus)->warned_ms, WARNING_INTERVAL_MS))
        return;

    first->has_warned = true;
    evb_log(&bus->log, EVBUS_LOG_WARNING,
            "the subscription to %s is losing ground, so the history may trim its events before it "
            "reads them: its handler or its link to Redis is too slow; see \"A slow subscriber\" "
            "in evbus_troubleshooting(7)",
            first->sub->entry->pattern);
}

void evb_behind_watch(evbus_sub *sub)
{
    struct evb_replay *first = evb_replay_of(sub);
    if (!first)
        return;
    if (!has_work(sub)) {
        first->trend = (struct evb_trend){0};
        first->has_warned = false;
    } else {
        int64_t finished = evb_watchdog_finished(sub) + atomic_load(&sub->extra->passed);
        evb_trend_update(&first->trend, evb_clock_mono_ms(), first->arrivals - finished,
                         is_link_losing(sub));
    }

    atomic_store(&first->is_losing, first->trend.is_losing && is_own_fault(sub));
    if (first->trend.is_losing)
        warn_of_lost_ground(first);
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
    if (!evb_replay_of(sub) || !atomic_load(&evb_replay_of(sub)->is_losing))
        return 0;

    const char *lease = evb_replay_of(sub)->lease_label;
    snprintf(why, EVB_REASON_TEXT,
             "%.255s%.220s has been losing ground for minutes: its handler or its link to Redis is "
             "too slow",
             sub->entry->pattern, lease ? lease : "");
    return EVB_ONLY_DEGRADES;
}

void evb_behind_reset(struct evb_replay *replay)
{
    replay->reader.laps = (struct evb_laps){0};
}
