/* cursor.c - how far the history was heard. Pure. */
#include "redis/history/cursor.h"
#include "base/list.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { NOTED_EACH = 256 }; /* events from one step that is kept to the next */

static const struct {
    const char *name, *words;
} losses[] = {
    [EVB_LOSS_NONE] = {"none", "nothing is lost"},
    [EVB_LOSS_TRIMMED] = {"trimmed", "the history does not reach back that far (history.ttl, "
                                     "history.max.events, history.max.bytes, maxmemory)"},
    [EVB_LOSS_EVICTED] = {"evicted",
                          "the whole history was evicted or deleted (maxmemory-policy, DEL)"},
    [EVB_LOSS_FLUSHED] = {"flushed", "Redis lost the history (maxmemory-policy evicted its keys, "
                                     "FLUSHALL, or a restart without "
                                     "persistence)"},
    [EVB_LOSS_ROLLED_BACK] = {"rolled-back", "Redis lost the end of the history (failover, or a "
                                             "restart with older data)"},
    [EVB_LOSS_TOO_LARGE] = {"too-large", NULL},
    [EVB_LOSS_LIMIT] = {"limit", NULL},
    [EVB_LOSS_MEMORY] = {"memory", NULL},
    [EVB_LOSS_REFUSED] = {"refused", NULL},
    [EVB_LOSS_UNKEPT] = {"unkept", "a publisher was refused the history, and published events "
                                   "without storing them (see its log)"},
    [EVB_LOSS_OUTAGE] = {"outage", NULL},
    [EVB_LOSS_GROUP] = {"group", NULL},
    [EVB_LOSS_DROPPED] = {"dropped", "a publisher dropped events before they reached Redis (see "
                                     "its log)"},
};

const char *evb_loss_name(enum evb_loss loss)
{
    return losses[loss].name;
}

const char *evb_loss_words(enum evb_loss loss)
{
    return losses[loss].words;
}

void evb_cursor_set(struct evb_cursor *cursor, const char *epoch, struct evb_position at)
{
    char text[EVB_EPOCH_TEXT]; /* it may be the cursor's own */
    snprintf(text, sizeof text, "%s", epoch);
    *cursor = (struct evb_cursor){.at = at, .origin = at, .exact = true, .known = true};
    memcpy(cursor->epoch, text, strlen(text) + 1);
}

void evb_cursor_set_time(struct evb_cursor *cursor, const char *epoch, int64_t server_ms)
{
    int64_t proven_ms = cursor->proven_ms;
    evb_cursor_set(cursor, epoch, (struct evb_position){(uint64_t)server_ms, 0});
    cursor->exact = false;
    cursor->proven_ms = proven_ms;
}

/* The first place takes every second one, the next every fourth, and so on. */
static void keep(struct evb_cursor *cursor, struct evb_step step)
{
    int place = __builtin_ctz(++cursor->kept | 1u << (EVB_STEPS_PAST - 1));
    cursor->past[place] = step;
}

static void note(struct evb_cursor *cursor, struct evb_step step, uint64_t events)
{
    uint64_t noted = cursor->noted + events;
    cursor->noted = (uint32_t)(noted % NOTED_EACH);
    if (noted >= NOTED_EACH)
        keep(cursor, step);
}

void evb_cursor_move(struct evb_cursor *cursor, struct evb_position at)
{
    struct evb_step step = {at, 0};
    bool onward = cursor->exact && at.n > cursor->at.n; /* perhaps past filtered events */
    note(cursor, step, onward ? at.n - cursor->at.n : 1);
    if (evb_position_compare(at, cursor->at) > 0 && (int64_t)at.ms < cursor->proven_ms)
        cursor->proven_ms = 0; /* it was not heard then: another master had it */
    cursor->at = at;
    cursor->last[0] = step;
    cursor->last[1] = cursor->fresh[0] = cursor->fresh[1] = (struct evb_step){0};
    cursor->exact = cursor->known = true;
    cursor->missed = false;
}

/* What is older than the newest, but newer than the one before: that one has leapt ahead, or
 * this one is behind. The history will tell. False: it is older than both. */
static bool add(struct evb_step newest[2], struct evb_step step)
{
    if (evb_position_compare(step.at, newest[0].at) > 0)
        newest[1] = newest[0];
    else if (evb_position_compare(step.at, newest[1].at) <= 0)
        return false;
    newest[0] = step;
    return true;
}

void evb_cursor_hear(struct evb_cursor *cursor, struct evb_position at, uint64_t print)
{
    struct evb_step step = {at, print};
    if (!cursor->known)
        return;
    add(cursor->fresh, step);
    if (!add(cursor->last, step))
        return;
    cursor->missed = false;
    note(cursor, step, 1);
}

void evb_cursor_miss(struct evb_cursor *cursor)
{
    cursor->missed = true;
}

int64_t evb_cursor_time(const struct evb_cursor *cursor, struct evb_position at)
{
    int64_t ms = (int64_t)at.ms > cursor->proven_ms ? (int64_t)at.ms : cursor->proven_ms;
    return ms ? ms : strtoll(cursor->epoch, NULL, 10) * 1000; /* "seconds.microseconds" */
}

/* What says that it stands behind the last entry came after the fence, whose facts may be here
 * last; or it is nowhere. The next proof tells. */
void evb_cursor_prove(struct evb_cursor *cursor, const struct evb_stream_facts *facts)
{
    struct evb_step end = {facts->last, 0};
    for (size_t i = 0; i < EVB_COUNT(cursor->last); i++)
        if (evb_position_compare(cursor->last[i].at, end.at) == 0)
            end.print = cursor->last[i].print;
    if (strcmp(cursor->epoch, facts->epoch) != 0)
        evb_cursor_set(cursor, facts->epoch, end.at);
    if (evb_position_compare(cursor->at, end.at) != 0)
        keep(cursor, (struct evb_step){cursor->exact ? cursor->at : end.at, 0});
    cursor->at = end.at;
    cursor->last[0] = end;
    cursor->last[1] = (struct evb_step){0};
    for (size_t i = EVB_COUNT(cursor->fresh); i-- > 0; cursor->fresh[i] = (struct evb_step){0})
        if (evb_position_compare(cursor->fresh[i].at, end.at) > 0)
            add(cursor->last, cursor->fresh[i]);
    cursor->exact = cursor->known = true;
    cursor->missed = cursor->missed && evb_position_compare(cursor->last[0].at, end.at) > 0;
    cursor->proven_ms = facts->server_ms;
}

static size_t insert(struct evb_step steps[EVB_STEPS], size_t count, struct evb_step step)
{
    size_t i = count;
    if (step.at.n == 0)
        return count;
    for (; i > 0 && evb_position_compare(steps[i - 1].at, step.at) < 0; i--)
        ;
    if (i > 0 && evb_position_compare(steps[i - 1].at, step.at) == 0)
        return count;
    memmove(steps + i + 1, steps + i, (count - i) * sizeof *steps);
    steps[i] = step;
    return count + 1;
}

static size_t insert_older(struct evb_step steps[EVB_STEPS], size_t count, struct evb_position at,
                           uint64_t print)
{
    bool older = count && evb_position_compare(at, steps[0].at) < 0;
    return older ? insert(steps, count, (struct evb_step){at, print}) : count;
}

size_t evb_cursor_steps(const struct evb_cursor *cursor, struct evb_step steps[EVB_STEPS])
{
    size_t count = insert(steps, 0, cursor->last[0]);
    count = insert(steps, count, cursor->last[1]);
    if (cursor->exact)
        count = insert(steps, count, (struct evb_step){cursor->at, 0});
    for (size_t i = 0; i < EVB_STEPS_PAST; i++)
        count = insert_older(steps, count, cursor->past[i].at, cursor->past[i].print);
    count = insert_older(steps, count, cursor->origin, 0);
    return insert_older(steps, count, cursor->saved, 0);
}

bool evb_cursor_is_at_end(const struct evb_cursor *cursor, const struct evb_stream_facts *facts)
{
    struct evb_step steps[EVB_STEPS];
    if (cursor->missed || !cursor->epoch[0] || strcmp(cursor->epoch, facts->epoch) != 0)
        return false;
    if (evb_cursor_steps(cursor, steps))
        return evb_position_compare(facts->last, steps[0].at) == 0;
    return cursor->exact ? facts->last.n == 0 : facts->last.ms < cursor->at.ms;
}

/* A time is covered where nothing came since, an older entry is still there, or the newest that was
 * let go is older: if that is the one before the first, else others went unnoticed. */
enum evb_loss evb_loss_since(struct evb_position from, const struct evb_stream_facts *facts)
{
    bool some = facts->length > 0;
    uint64_t before = some ? facts->first.n - 1 : facts->last.n;
    bool noted = facts->gone.n == before && facts->gone.ms < from.ms;
    if (facts->last.ms < from.ms || (some && facts->first.ms <= from.ms) || noted)
        return EVB_LOSS_NONE;
    return facts->length < 0 ? EVB_LOSS_EVICTED : EVB_LOSS_TRIMMED;
}

enum evb_loss evb_loss_between(struct evb_position from, struct evb_position to, uint64_t begun,
                               int64_t *count)
{
    *count = -1;
    if (to.n <= from.n)
        return EVB_LOSS_ROLLED_BACK;
    *count = (int64_t)(to.n - from.n - 1);
    return begun > from.n ? EVB_LOSS_EVICTED : EVB_LOSS_TRIMMED;
}
