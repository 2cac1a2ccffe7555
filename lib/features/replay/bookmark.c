/* bookmark.c - the positions and gaps of a resumable subscription. */
#include "features/replay/bookmark.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/minmax.h"
#include "bus/deliver.h"
#include "bus/recover.h"
#include "bus/subscribe.h"
#include "local/queue.h"
#include <stdio.h>
#include <string.h>

enum { SEPARATOR = '_' };

struct evb_bookmark {
    /* fixed after init */
    evbus_sub *sub; /* borrowed */
    int count;
    /* under the subscription's lock */
    struct evb_decision start; /* EVB_DECISION_GOOD once every partition has a position */
    /* loop only */
    struct evb_position at[EVB_PARTITIONS_MOST];
    unsigned started; /* bit mask of the partitions that have a position */
    bool moved;       /* a position changed without an event since the last evbus.position */
    bool no_history;
    bool foreign;       /* `from` has the wrong number of positions; not reported yet */
    struct evb_gap gap; /* waits for room in the queue; cause EVB_LOSS_NONE: no gap */
    char reason[300];
};

/* Returns the number of positions in `text`; 0: the text is not a list of positions. */
static int read_positions(const char *text, struct evb_position at[EVB_PARTITIONS_MOST])
{
    for (int count = 0; count < EVB_PARTITIONS_MOST; count++) {
        const char *end = strchr(text, SEPARATOR);
        if (!evb_position_read(text, end ? (size_t)(end - text) : strlen(text), &at[count]) ||
            at[count].ms > INT64_MAX / 2000) /* gaps count in microseconds */
            return 0;
        if (!end)
            return count + 1;
        text = end + 1;
    }
    return 0;
}

static int read_from(struct evb_bookmark *bookmark, const char *text, struct evb_moment *moments)
{
    struct evb_position at[EVB_PARTITIONS_MOST];
    struct evb_moment all = {.kind = EVB_MOMENT_NOW};
    int given = text ? read_positions(text, at) : 0;
    if (text && !given && evb_moment_read("subscription option from", text, &all) != 0)
        return EVBUS_EINVAL;
    if (all.kind == EVB_MOMENT_POSITION)
        return evb_fail(EVBUS_EINVAL, "subscription option from: no history has this position");
    for (int i = 0; i < given; i++)
        if (i == 0 || (int64_t)at[i].ms < all.ms)
            all = (struct evb_moment){EVB_MOMENT_TIME, (int64_t)at[i].ms, 0};
    for (int i = 0; i < bookmark->count; i++)
        moments[i] = given == bookmark->count
                         ? (struct evb_moment){EVB_MOMENT_POSITION, (int64_t)at[i].ms, at[i].n}
                         : all;
    bookmark->foreign = given && given != bookmark->count;
    return 0;
}

struct evb_bookmark *evb_bookmark_new(evbus_sub *sub, int count, const char *from,
                                      struct evb_moment *moments)
{
    struct evb_bookmark *bookmark = evb_calloc(1, sizeof *bookmark);
    if (!bookmark) {
        evb_fail_memory();
        return NULL;
    }
    bookmark->sub = sub;
    bookmark->count = count;
    if (read_from(bookmark, from, moments) == 0)
        return bookmark;
    evb_free(bookmark);
    return NULL;
}

void evb_bookmark_move(struct evb_bookmark *bookmark, int index, struct evb_position at)
{
    bool starts = !evb_bookmark_is_started(bookmark);
    bookmark->moved =
        bookmark->moved || starts || evb_position_compare(at, bookmark->at[index]) != 0;
    bookmark->at[index] = at;
    bookmark->started |= 1U << index;
    if (starts && evb_bookmark_is_started(bookmark))
        evb_decision_set(bookmark->sub, &bookmark->start, EVB_DECISION_GOOD, NULL);
}

struct evb_position evb_bookmark_at(const struct evb_bookmark *bookmark, int index)
{
    return bookmark->at[index];
}

bool evb_bookmark_is_started(const struct evb_bookmark *bookmark)
{
    return bookmark->started == (1U << bookmark->count) - 1;
}

int evb_bookmark_wait(const struct evb_bookmark *bookmark, int timeout_ms)
{
    return evb_decision_wait(bookmark->sub, &bookmark->start, "resumable=yes", timeout_ms);
}

void evb_bookmark_lack_history(struct evb_bookmark *bookmark)
{
    bookmark->no_history = true;
}

static void merge_gap(struct evb_bookmark *bookmark, const struct evb_gap *gap)
{
    struct evb_gap *all = &bookmark->gap;
    if (all->cause == EVB_LOSS_NONE) {
        *all = *gap;
        snprintf(bookmark->reason, sizeof bookmark->reason, "%s", gap->reason);
        all->reason = bookmark->reason;
        return;
    }
    all->from_ms = evb_min(gap->from_ms, all->from_ms);
    all->to_ms = evb_max(gap->to_ms, all->to_ms);
    all->count = gap->count < 0 || all->count < 0 ? -1 : all->count + gap->count;
}

void evb_bookmark_add_quiet_gap(struct evb_bookmark *bookmark, const struct evb_gap *gap)
{
    merge_gap(bookmark, gap);
    evb_bookmark_flush(bookmark);
}

void evb_bookmark_add_gap(struct evb_bookmark *bookmark, const struct evb_gap *gap)
{
    evb_recover_count_gap(bookmark->sub->keeper, gap);
    evb_bookmark_add_quiet_gap(bookmark, gap);
}

/* Consumes `json`. Like a remote event, the report is refused, not dropped, by a full queue. */
static bool report(const struct evb_bookmark *bookmark, const char *type, struct evb_buf *json)
{
    struct evbus *bus = bookmark->sub->keeper;
    evbus_event *event = evb_system_event(bus, type, json);
    bool queued = event && evb_deliver_offer(bus, bookmark->sub, event, EVB_FROM_REDIS);
    evbus_event_unref(event);
    return queued;
}

static bool report_gap(const struct evb_bookmark *bookmark)
{
    struct evb_buf json;
    evb_buf_init(&json);
    evb_recover_write_gap(&bookmark->gap, &json);
    return report(bookmark, "evbus.missed", &json);
}

static bool report_positions(const struct evb_bookmark *bookmark)
{
    char text[EVB_PARTITIONS_MOST * EVB_POSITION_TEXT];
    size_t length = 0;
    for (int i = 0; i < bookmark->count; i++) {
        if (i > 0)
            text[length++] = SEPARATOR;
        length += evb_position_write(bookmark->at[i], text + length);
    }
    struct evb_buf json = {0};
    evb_json_begin(&json, NULL, '{');
    evb_json_text(&json, "from", bookmark->no_history ? NULL : text);
    evb_buf_char(&json, '}');
    return report(bookmark, "evbus.position", &json);
}

/* A gap is reported before the position that follows the gap. */
bool evb_bookmark_flush(struct evb_bookmark *bookmark)
{
    static const char foreign[] = "the start position is for another number of partitions, so "
                                  "events from before its time may be missing";
    if (!evb_bookmark_is_started(bookmark))
        return false;
    if (bookmark->foreign) {
        struct evb_gap gap = {.cause = EVB_LOSS_ROLLED_BACK,
                              .reason = foreign,
                              .from_ms = (int64_t)bookmark->at[0].ms,
                              .to_ms = evb_clock_us() / 1000,
                              .count = -1,
                              .pattern = bookmark->sub->entry->pattern};
        evb_recover_count_gap(bookmark->sub->keeper, &gap);
        merge_gap(bookmark, &gap);
    }
    bookmark->foreign = false;
    if (bookmark->gap.cause != EVB_LOSS_NONE && !report_gap(bookmark))
        return false;
    bookmark->gap.cause = EVB_LOSS_NONE;
    bookmark->moved = bookmark->moved && !report_positions(bookmark);
    return !bookmark->moved;
}

/* The queue would drop this event, and the next position would pass it unnoticed. */
static void skip_large(struct evb_bookmark *bookmark, int index, const evbus_event *event,
                       struct evb_position at)
{
    static const char reason[] = "an event is larger than the subscription's queue: raise the "
                                 "queue option bytes or the setting queue.bytes";
    int64_t ms = (int64_t)event->position.ms;
    evb_bookmark_move(bookmark, index, at);
    evb_bookmark_add_gap(bookmark, &(struct evb_gap){EVB_LOSS_TOO_LARGE, reason, ms, ms, 1,
                                                     bookmark->sub->entry->pattern});
}

bool evb_bookmark_offer(struct evb_bookmark *bookmark, evbus_event *event, unsigned how,
                        bool plausible, struct evb_thread *thread)
{
    evbus_sub *sub = bookmark->sub;
    struct evbus *bus = sub->keeper;
    const struct evb_partition *part =
        evb_partition_of(bus->partition, event->type.ptr, event->type.length);
    int index = bookmark->count > 1 ? part->number : 0;
    struct evb_position at = plausible ? event->position : bookmark->at[index];
    bookmark->moved = bookmark->moved || bookmark->no_history;
    bookmark->no_history = false;
    if (!evb_bookmark_flush(bookmark))
        return false;
    if (event->size > evb_queue_limits(sub->queue).bytes)
        skip_large(bookmark, index, event, at);
    else if (thread ? evb_sub_offer(sub, event, how, thread)
                    : evb_deliver_offer(bus, sub, event, how))
        bookmark->at[index] = at;
    else
        return false;
    return true;
}
