/* drop.c - counts dropped events, and passes them on for reporting. Any thread. */
#include "base/drop.h"
#include "base/minmax.h"
#include "base/way.h"
#include <evbus.h>
#include <string.h>

#define OUTGOING(cause, counter, outcome, flush, fate)                                             \
    {EVB_COUNT_##counter, EVBUS_##outcome, EVB_FLUSH_##flush, EVB_FATE_##fate},
#define INCOMING(cause, name) {.counter = EVB_COUNT_##name},
const struct evb_drop_rule evb_drop_rules[] = {EVB_OUTGOING_DROPS(OUTGOING)
                                                   EVB_INCOMING_DROPS(INCOMING)};

/* The length of the words, with their dots, with which both begin. */
static size_t common_head(const struct evb_lost_type *type, const char *pattern, size_t length)
{
    size_t head = 0;
    for (size_t i = 0; i < type->length && i < length && type->pattern[i] == pattern[i]; i++)
        if (pattern[i] == '.')
            head = i + 1;
    return head;
}

static bool covers(const struct evb_lost_type *type, const char *pattern, size_t length)
{
    if (evb_lost_type_is_pattern(type))
        return length >= type->length && memcmp(type->pattern, pattern, type->length - 1) == 0;
    return length == type->length && memcmp(type->pattern, pattern, length) == 0;
}

static struct evb_lost_type *entry_for(struct evb_lost_types *all, const char *pattern,
                                       size_t length)
{
    struct evb_lost_type *closest = all->type, *end = all->type + all->count;
    for (struct evb_lost_type *type = all->type; type < end; type++)
        if (covers(type, pattern, length))
            return type;
    if (all->count < EVB_LOST_TYPES_MAX) {
        *end = (struct evb_lost_type){.length = length, .first_ms = INT64_MAX, .local = true};
        memcpy(end->pattern, pattern, length);
        all->count++;
        return end;
    }
    for (struct evb_lost_type *type = all->type; type < end; type++)
        if (common_head(type, pattern, length) > common_head(closest, pattern, length))
            closest = type;
    closest->length = common_head(closest, pattern, length) + 1;
    memcpy(closest->pattern + closest->length - 1, ">", 2);
    return closest;
}

void evb_lost_types_add(struct evb_lost_types *all, const char *pattern, size_t length,
                        int64_t first_ms, int64_t last_ms, bool local)
{
    if (length == 0 || length >= EVB_LOST_TYPE_TEXT)
        return;
    struct evb_lost_type *type = entry_for(all, pattern, length);
    type->first_ms = evb_min(first_ms, type->first_ms);
    type->last_ms = evb_max(last_ms, type->last_ms);
    type->local = type->local && local;
    type->sent = false;
}

bool evb_lost_type_is_pattern(const struct evb_lost_type *type)
{
    const char *last = type->pattern + type->length - 1;
    return *last == '>' && (type->length == 1 || last[-1] == '.');
}

EVB_NOINLINE void evb_drop(struct evb_metrics *metrics, const struct evb_drop *drop)
{
    if (drop->events <= 0)
        return;
    if (!drop->counted)
        evb_count(metrics, evb_drop_rules[drop->cause].counter, drop->events);
    if (metrics->report_drop)
        metrics->report_drop(metrics, drop);
}

void evb_drop_confirm(struct evb_metrics *metrics, const struct evb_lost_types *types)
{
    if (metrics->report_drop)
        metrics->report_drop(metrics, &(struct evb_drop){EVB_DROP_OUTBOX_FULL, .types = types});
}

EVB_NOINLINE void evb_drop_local(struct evb_metrics *metrics, enum evb_drop_cause cause,
                                 const evbus_sub *sub, int64_t events)
{
    evb_drop(metrics, &(struct evb_drop){.cause = cause, .events = events, .sub = sub});
}

EVB_NOINLINE void evb_drop_overflow(struct evb_metrics *metrics, const evbus_sub *sub,
                                    int64_t events, int64_t size, int64_t max_bytes)
{
    enum evb_drop_cause cause = size > max_bytes ? EVB_DROP_TOO_LARGE : EVB_DROP_BACKLOG_FULL;
    struct evb_drop drop = {cause, events, .sub = sub, .size = size, .max_bytes = max_bytes};
    evb_drop(metrics, &drop);
}
