/* other_history.c - see other_history.h. */
#include "redis/history/other_history.h"
#include <string.h>

/* An older position is that of a copy, which any client can publish. */
void evb_other_history_hear(struct evb_other_history *other, struct evb_position at)
{
    struct evb_heard_numbers *heard = &other->open;
    if ((int64_t)at.ms < other->server_ms || at.n == 0)
        return;

    if (!heard->lowest || at.n < heard->lowest)
        heard->lowest = at.n;
    if (at.n > heard->highest)
        heard->highest = at.n;
    if (at.n <= other->end && at.n > heard->upto_end)
        heard->upto_end = at.n;
    if (at.n <= other->ahead && at.n > heard->upto_ahead)
        heard->upto_ahead = at.n;
}

void evb_other_history_cut(struct evb_other_history *other)
{
    other->closed = other->open;
    other->open = (struct evb_heard_numbers){0};
}

/* The other history has more events than this one, which ends at `end`. */
static bool continues_ahead(struct evb_other_history *other, uint64_t end)
{
    const struct evb_heard_numbers *heard = &other->closed;
    bool stands = other->ahead > end && heard->upto_ahead <= end;
    bool continues = stands && heard->highest > other->ahead;
    if (!stands)
        other->ahead = heard->highest > end ? heard->highest : 0;
    return continues;
}

/* The other history has fewer events. */
static bool continues_behind(struct evb_other_history *other)
{
    const struct evb_heard_numbers *heard = &other->closed;
    bool continues = heard->lowest > other->behind && heard->lowest <= other->behind_end;
    if (heard->upto_end) {
        other->behind = heard->upto_end;
        other->behind_end = other->end;
    }
    return continues;
}

/* For events that arrived before `limit` was known: at least the highest number up to it. */
static uint64_t bound_upto(const struct evb_heard_numbers *heard, uint64_t limit)
{
    if (heard->lowest > limit)
        return 0;
    return heard->highest < limit ? heard->highest : limit;
}

bool evb_other_history_judge(struct evb_other_history *other, const struct evb_stream_facts *facts)
{
    bool was_found = other->is_found;
    uint64_t end = facts->last.n;
    if (other->has_barrier && end >= other->end && strcmp(other->epoch, facts->epoch) == 0)
        other->is_found = was_found || continues_ahead(other, end) || continues_behind(other);
    else
        other->ahead = other->behind = other->behind_end = 0;

    other->has_barrier = true;
    memcpy(other->epoch, facts->epoch, sizeof other->epoch);
    other->end = end;
    other->server_ms = facts->server_ms;
    other->closed = (struct evb_heard_numbers){0};
    other->open.upto_end = bound_upto(&other->open, end);
    other->open.upto_ahead = bound_upto(&other->open, other->ahead);
    return other->is_found && !was_found;
}

void evb_other_history_disconnect(struct evb_other_history *other)
{
    *other = (struct evb_other_history){.is_found = other->is_found};
}
