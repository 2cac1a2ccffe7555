/*
 * drop_gap.c - reports the drops that publishers have recorded (record_drops.lua) as gaps. Each
 * barrier returns the record's newest stamp, and the record is read when that changes. Loop only.
 */
#include "features/dropped/drop_gap.h"
#include "base/alloc.h"
#include "base/err.h"
#include "bus/recover.h"
#include "features/features.h"
#include "redis/shard/access.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { LINES_MOST = 32 };

struct line {
    int64_t stamp_ms, from_ms, to_ms; /* Unix time of the server */
    bool own;                         /* this bus has delivered the events locally */
    char pattern[EVB_TYPE_MAX + 1];
};

struct record {                 /* of a partition */
    struct evb_partition *part; /* borrowed */
    struct line *lines;         /* owned, newest first; NULL: none */
    int count;
    int64_t read_ms;  /* the barrier's stamp for which it was read */
    int64_t asked_ms; /* the same for the pending read; 0: none */
};

/* An array with an element for each partition; NULL: the bus has no history. */
static struct record **records_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_history_gaps];
}

/* ---- reporting ---- */

static bool matches(const struct line *line, const evbus_sub *sub)
{
    bool in_group = sub->source == EVB_SOURCE_GROUP;
    return atomic_load(&sub->state) == EVB_SUB_LIVE && !sub->extra->feeds_group &&
           (in_group || atomic_load(&sub->scope) & EVB_FROM_REDIS) &&
           (in_group || sub->by_position || !line->own) &&
           evb_patterns_may_overlap(line->pattern, sub->entry->pattern);
}

static bool has_existed(const struct record *record, const struct line *line, const evbus_sub *sub)
{
    return evb_recovery_server_ms(evb_redis_recovery(&record->part->redis), sub->created_ms) <=
           line->to_ms;
}

static struct evb_gap gap_of(const struct line *line, const char *pattern)
{
    return (struct evb_gap){
        EVB_LOSS_DROPPED, evb_loss_words(EVB_LOSS_DROPPED), line->from_ms, line->to_ms, -1,
        pattern};
}

/* One gap for the whole bus, if the line concerns a subscription that existed at the time. */
static void report_line(const struct record *record, const struct line *line)
{
    struct evb_walk walk = evb_registry_walk(&record->part->bus->registry);
    struct evb_gap gap = gap_of(line, strchr(line->pattern, '>') ? NULL : line->pattern);
    bool any = walk.failed;
    while (evb_walk_next(&walk))
        any = any || (matches(line, walk.sub) && has_existed(record, line, walk.sub));
    if (any)
        evb_recover_gap(record->part->bus, &gap);
}

/* One gap for a subscription that catches up, for the first `count` lines. */
static void report_earlier(const struct record *record, int count, const evbus_sub *sub)
{
    struct evb_gap gap = gap_of(&(struct line){.from_ms = INT64_MAX}, sub->entry->pattern);
    for (int i = 0; i < count; i++) {
        const struct line *line = &record->lines[i];
        if (line->stamp_ms < sub->extra->drops_since_ms || !matches(line, sub) ||
            has_existed(record, line, sub))
            continue;
        gap.from_ms = line->from_ms < gap.from_ms ? line->from_ms : gap.from_ms;
        gap.to_ms = line->to_ms > gap.to_ms ? line->to_ms : gap.to_ms;
    }
    if (gap.to_ms && sub->extra->missed)
        sub->extra->missed(sub, &gap);
    else if (gap.to_ms)
        evb_recover_gap(record->part->bus, &gap);
}

/* Reports the first `count` lines. */
static void report_new(const struct record *record, int count)
{
    for (int i = count - 1; i >= 0; i--)
        report_line(record, &record->lines[i]);
    struct evb_walk walk = evb_registry_walk(&record->part->bus->registry);
    while (evb_walk_next(&walk))
        if (walk.sub->extra->drops_since_ms)
            report_earlier(record, count, walk.sub);
}

/* An earlier process may have passed a drop and ended before its next heartbeat, so a position
 * counts as two heartbeats older. */
void evb_drop_gap_catch_up(struct evb_partition *part, evbus_sub *sub, struct evb_position at)
{
    const struct record *all = *records_of(part->bus);
    int64_t *since_ms = &sub->extra->drops_since_ms;
    int64_t ms = at.ms < INT64_MAX ? (int64_t)at.ms : INT64_MAX;
    ms -= at.n ? 2 * evb_redis_settings(&part->redis)->ping_interval_ms : 0;
    if (!*since_ms || ms < *since_ms)
        *since_ms = ms > 0 ? ms : 1;
    if (all)
        report_earlier(&all[part->number], all[part->number].count, sub);
}

/* ---- reading ---- */

/* Any client can write the field, so reading stops at a malformed line. */
static int parse(const char *text, const char *own_node, struct line lines[LINES_MOST])
{
    int count = 0;
    for (int length = 0; count < LINES_MOST; count++, text += length) {
        struct line *line = &lines[count];
        char node[EVB_NODE_LENGTH + 1];
        if (sscanf(text, "%15" SCNd64 " %15" SCNd64 " %15" SCNd64 " %16s %255s%n", &line->stamp_ms,
                   &line->from_ms, &line->to_ms, node, line->pattern, &length) != 5 ||
            line->from_ms < 0 || line->to_ms < line->from_ms ||
            evb_pattern_check(line->pattern, strlen(line->pattern)) < 0)
            break;
        line->own = strcmp(node, own_node) == 0;
    }
    return count;
}

/* Takes `lines`. After a rollback, the newest stamp can be lower than before; then all are new. */
static void replace(struct record *record, struct line *lines, int count)
{
    int64_t seen_ms = record->count ? record->lines[0].stamp_ms : 0;
    int fresh = 0;
    while (fresh < count && (lines[fresh].stamp_ms > seen_ms || lines[0].stamp_ms < seen_ms))
        fresh++;
    evb_free(record->lines);
    record->lines = lines;
    record->count = count;
    if (fresh > 0)
        report_new(record, fresh);
}

/* After a failure, the next heartbeat reads again. */
static void on_read(const struct evb_reply *reply, void *user)
{
    struct record *record = user;
    int64_t asked_ms = record->asked_ms;
    record->asked_ms = 0;
    struct line *lines = evb_reply_fits(reply, "$") ? evb_calloc(LINES_MOST, sizeof *lines) : NULL;
    if (!lines)
        return;
    record->read_ms = asked_ms;
    replace(record, lines, parse(reply->text, record->part->bus->node, lines));
}

static void look_at(struct record *record)
{
    struct evb_redis *redis = &record->part->redis;
    int64_t stamp_ms = evb_redis_stream(redis)->facts.dropped_ms;
    const char *words[] = {"HGET", evb_redis_key(redis, EVB_KEY_STATE), "dropped", NULL};
    if (stamp_ms == record->read_ms || record->asked_ms || !evb_partition_is_ready(record->part))
        return;
    if (!stamp_ms) {
        record->read_ms = 0;
        replace(record, NULL, 0);
    } else if (evb_redis_send(redis, words, on_read, record)) {
        record->asked_ms = stamp_ms;
    }
}

static void look(struct evbus *bus)
{
    struct record *all = *records_of(bus);
    for (int i = 0; all && i < bus->partition->count; i++)
        look_at(&all[i]);
}

static void on_link_up(struct evb_partition *part, int64_t away_us)
{
    (void)away_us;
    look(part->bus);
}

static int open_records(struct evbus *bus)
{
    if (!bus->keeps_history)
        return 0;
    struct record *all = *records_of(bus) = evb_calloc((size_t)bus->partition->count, sizeof *all);
    if (!all)
        return evb_fail_memory();
    EVB_PARTITIONS(bus, part)
        all[part->number].part = part;
    return 0;
}

static void free_records(struct evbus *bus)
{
    struct record *all = *records_of(bus);
    for (int i = 0; all && i < bus->partition->count; i++)
        evb_free(all[i].lines);
    evb_free(all);
}

const struct evb_feature evb_feature_history_gaps = {.state = sizeof(struct record *),
                                                     .open = open_records,
                                                     .free = free_records,
                                                     .link_up = on_link_up,
                                                     .heartbeat = look};
