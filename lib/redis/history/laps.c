/* laps.c - see laps.h. */
#include "redis/history/laps.h"
#include "base/minmax.h"

enum { LIVE_EVENTS_MIN = 8 }; /* in a lap; fewer are no load worth avoiding */
/* Leaving the channel does not help if Redis, the round trip or other channels limit the pace. The
 * bus therefore returns after LOSSES_MAX laps of lost ground (two minutes), and tries again every
 * RETRY_LAPS (ten minutes). */
enum { LOSSES_MAX = 8, RETRY_LAPS = 40 };
/* A slow handler needs few pages, so its laps are long. One counts as up to this many, which are
 * too few for a burst to look like a trend. */
enum { LAP_WEIGHT_MAX = 3 };

void evb_laps_note_room(struct evb_laps *laps, bool has_room, int64_t now_ms)
{
    if (laps->waiting_since_ms)
        laps->waited_ms += has_room ? now_ms - laps->waiting_since_ms : 0;
    if (has_room || !laps->waiting_since_ms)
        laps->waiting_since_ms = has_room ? 0 : now_ms;
}

static void begin_lap(struct evb_laps *laps, const struct evb_lap_mark *mark)
{
    laps->start = *mark;
    laps->live_events = laps->read_events = laps->trimmed = laps->waited_ms = 0;
}

/* Otherwise the handler limits the pace, and a faster link would not help. */
static bool was_idle(const struct evb_laps *laps, const struct evb_lap_mark *end)
{
    int64_t busy_ms = end->busy_ms - laps->start.busy_ms + laps->waited_ms;
    return 2 * busy_ms < end->now_ms - laps->start.now_ms;
}

/* An outrun reader may have the link to itself. Beside live events, it would have half of it. */
static bool lacks_bandwidth(const struct evb_laps *laps, uint64_t read, uint64_t added)
{
    uint64_t needed = added + added / 8; /* with a smaller lead, catching up would take hours */
    if (laps->verdict == EVB_LAP_OUTRUN)
        return read / 2 < needed;
    return read < needed && laps->live_events >= LIVE_EVENTS_MIN &&
           4 * laps->live_events > laps->read_events;
}

/* Trimming brings a reader closer to the end, but is no gain. It does not count as a loss for the
 * verdict, because a reader that returned to its channel would miss even more events. */
static void follow_trend(struct evb_laps *laps, const struct evb_lap_mark *end, uint64_t read,
                         uint64_t added)
{
    int weight = (int)evb_min((end->now_ms - laps->start.now_ms) / EVB_LAP_MS, LAP_WEIGHT_MAX);
    laps->losses = read < added ? laps->losses + weight : 0;
    laps->setbacks = read < added + (uint64_t)laps->trimmed ? laps->setbacks + weight : 0;
    laps->idle_laps = was_idle(laps, end) ? laps->idle_laps + weight : 0;

    uint64_t distance = end->last > end->at ? end->last - end->at : 0;
    if (distance < laps->losing_distance)
        laps->losing_distance = laps->trimmed ? distance : 0;
    if (laps->setbacks > LOSSES_MAX && !laps->losing_distance)
        laps->losing_distance = distance;
}

static void judge(struct evb_laps *laps, const struct evb_lap_mark *end)
{
    uint64_t read = end->at - laps->start.at, added = end->last - laps->start.last;
    follow_trend(laps, end, read, added);

    bool is_worth_trying = laps->losses % RETRY_LAPS <= LOSSES_MAX;
    /* With the link to itself, a reader keeps its handler busier. That is no reason to go back. */
    bool has_helped = laps->verdict == EVB_LAP_OUTRUN && read > added;
    bool is_outrun = is_worth_trying && (has_helped || was_idle(laps, end)) &&
                     lacks_bandwidth(laps, read, added);
    laps->verdict = is_outrun ? EVB_LAP_OUTRUN : EVB_LAP_NORMAL;
}

bool evb_laps_advance(struct evb_laps *laps, const struct evb_lap_mark *mark)
{
    if (laps->verdict == EVB_LAP_SUSPECT && laps->live_events >= LIVE_EVENTS_MIN)
        laps->verdict = EVB_LAP_OUTRUN;

    bool has_gone_back = mark->at < laps->start.at || mark->last < laps->start.last;
    if (!laps->start.now_ms || has_gone_back) { /* as after a rollback or a flush */
        begin_lap(laps, mark);
        return false;
    }
    if (mark->now_ms - laps->start.now_ms < EVB_LAP_MS)
        return false;

    judge(laps, mark);
    begin_lap(laps, mark);
    return true;
}

void evb_laps_inherit(struct evb_laps *laps, const struct evb_laps *from)
{
    *laps = (struct evb_laps){.verdict = from->verdict == EVB_LAP_OUTRUN ? EVB_LAP_SUSPECT
                                                                         : EVB_LAP_NORMAL};
}

/* A reader without room gets no pages, so its lap does not end. */
bool evb_laps_is_outrun(const struct evb_laps *laps, int64_t now_ms)
{
    bool is_blocked = laps->waiting_since_ms && now_ms - laps->waiting_since_ms >= EVB_LAP_MS;
    return laps->verdict == EVB_LAP_OUTRUN && !is_blocked;
}

bool evb_laps_is_losing(const struct evb_laps *laps)
{
    return laps->losing_distance > 0;
}

bool evb_laps_is_link_bound(const struct evb_laps *laps)
{
    return laps->idle_laps > LOSSES_MAX;
}
