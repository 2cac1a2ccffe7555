/* query.c - the options of a query, its filter, and the list that answers it. Any thread. */
#include "features/query/query.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/map.h"
#include "base/plural.h"
#include "bus/bus.h"
#include "config/option.h"
#include "event/digest.h"
#include "event/match.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SOURCES "both|redis|local"
#define ORDERS  "time|position"

enum { SPARE = 64 }; /* so many more than the limit are kept before the oldest are let go */
enum { LIMIT = 50, LIMIT_MAX = 100000, KEY_MAX = EVB_NODE_LENGTH + EVB_DIGEST_TEXT + EVB_TEXT_MAX };

struct evb_found_item {
    evbus_event *event;     /* ref */
    struct evb_position at; /* none: it is ordered by its timestamp */
    size_t number;          /* in the order of being found */
};

struct evbus_list {
    int count, omitted;
    evbus_event *events[]; /* refs */
};

/* ---- what is asked for ---- */

static int bound_read(const char *name, const char *text, struct evb_moment *bound, bool *age)
{
    char label[40];
    int64_t now_ms = evb_clock_us() / 1000;
    struct evb_moment moment;
    snprintf(label, sizeof label, "history query %s", name);
    const char *formats =
        *name == 'u' ? "now, " EVB_MOMENT_FORMATS : "now, all, " EVB_MOMENT_FORMATS;
    int rc = evb_moment_read_advising(label, text, formats, &moment);
    if (rc != 0)
        return rc;
    if (moment.kind == EVB_MOMENT_LAST || (moment.kind == EVB_MOMENT_ALL && *name == 'u'))
        return evb_fail(EVBUS_EINVAL, "%s: \"%s\" is not a limit: write an age (10m) or a time",
                        label, text);
    if (moment.kind == EVB_MOMENT_NOW)
        moment = (struct evb_moment){.kind = EVB_MOMENT_TIME, .ms = now_ms};
    *age = moment.kind == EVB_MOMENT_AGE;
    if (*age)
        moment = (struct evb_moment){.kind = EVB_MOMENT_TIME,
                                     .ms = now_ms > moment.ms ? now_ms - moment.ms : 0};
    *bound = moment;
    return 0;
}

static int after_read(struct evb_query *query, const char *text)
{
    int rc =
        evb_moment_read_advising("history query after", text, "a timestamp, or all", &query->after);
    if (rc != 0)
        return rc;
    if (query->after.kind != EVB_MOMENT_ALL && query->after.kind != EVB_MOMENT_TIME)
        return evb_fail(EVBUS_EINVAL, "history query after=%s: write a timestamp, or all", text);
    if (!query->dead)
        return evb_fail(EVBUS_EINVAL, "history query after: it applies only to dead letters: add "
                                      "dead=yes, or use since");
    return 0;
}

/* Redis alone knows which letters are settled, and what waits. */
static int check_place(struct evb_query *query)
{
    if (query->waiting && (query->dead || query->group))
        return evb_fail(EVBUS_EINVAL, "history query waiting=yes: dead letters are never "
                                      "scheduled: leave out dead and group");
    if (query->waiting && query->source == EVB_SOURCE_LOCAL)
        return evb_fail(EVBUS_EINVAL, "history query waiting=yes: events wait in Redis: leave out "
                                      "source=local");
    if (query->group && !query->dead)
        return evb_fail(EVBUS_EINVAL,
                        "history query group=%s: only dead letters have a group: "
                        "add dead=yes",
                        query->group);
    if (query->dead && query->source == EVB_SOURCE_LOCAL)
        return evb_fail(EVBUS_EINVAL, "history query dead=yes: dead letters are in Redis: leave "
                                      "out source=local");
    if (query->order == EVB_QUERY_BY_POSITION &&
        (query->dead || query->waiting || query->source == EVB_SOURCE_LOCAL))
        return evb_fail(EVBUS_EINVAL, "history query order=position: it applies to the history in "
                                      "Redis: leave out dead, waiting and source=local");
    if (query->dead || query->waiting)
        query->source = EVB_SOURCE_REDIS;
    return 0;
}

int evb_query_read(struct evb_query *query, const struct evbus *bus, const char *text)
{
    char *since = NULL, *until = NULL, *after = NULL;
    *query = (struct evb_query){
        .since.kind = EVB_MOMENT_ALL, .until.kind = EVB_MOMENT_NOW, .after.kind = EVB_MOMENT_NOW};
    const struct evb_option table[] = {
        {"type", EVB_VALUE_TEXT, NULL, 1, 4096, &query->pattern},
        {"limit", EVB_VALUE_INT, NULL, 1, LIMIT_MAX, &query->limit},
        {"since", EVB_VALUE_TEXT, NULL, 1, 64, &since},
        {"until", EVB_VALUE_TEXT, NULL, 1, 64, &until},
        {"after", EVB_VALUE_TEXT, NULL, 1, 64, &after},
        {"correlation", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &query->correlation},
        {"id", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &query->id},
        {"dead", EVB_VALUE_BOOL, NULL, 0, 0, &query->dead},
        {"group", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &query->group},
        {"waiting", EVB_VALUE_BOOL, NULL, 0, 0, &query->waiting},
        {"order", EVB_VALUE_CHOICE, ORDERS, 0, 0, &query->order},
        {"source", EVB_VALUE_CHOICE, SOURCES, 0, 0, &query->source},
        {NULL, EVB_VALUE_TEXT, NULL, 0, 0, NULL}};
    int rc = evb_bus_parse_options(bus, "history query", text, table);
    if (rc == 0 && query->pattern &&
        (rc = evb_pattern_check(query->pattern, strlen(query->pattern))) > 0)
        rc = 0;
    if (rc == 0 && since)
        rc = bound_read("since", since, &query->since, &query->since_age);
    if (rc == 0 && until)
        rc = bound_read("until", until, &query->until, &query->until_age);
    if (rc == 0 && after)
        rc = after_read(query, after);
    if (rc == 0)
        rc = check_place(query);
    if (!query->limit) /* one more than the maximum shows that the result is incomplete */
        query->limit = since && !after ? LIMIT_MAX + 1 : LIMIT;
    evb_free(since);
    evb_free(until);
    evb_free(after);
    if (rc != 0)
        evb_query_fini(query);
    return rc;
}

void evb_query_fini(struct evb_query *query)
{
    evb_free(query->pattern);
    evb_free(query->correlation);
    evb_free(query->id);
    evb_free(query->group);
    query->pattern = query->correlation = query->id = query->group = NULL;
}

static int compare(int64_t a_ms, uint64_t a_n, int64_t b_ms, uint64_t b_n)
{
    return a_ms != b_ms ? (a_ms > b_ms) - (a_ms < b_ms) : (a_n > b_n) - (a_n < b_n);
}

static int64_t time_ms(const evbus_event *event)
{
    return event->time_us / 1000 - (event->time_us % 1000 < 0);
}

/* Below 0: the event is older than the bound; above: newer. Ages are those of positions, not of
 * whoever published it. */
static int beside(const struct evb_query *query, const evbus_event *event,
                  const struct evb_moment *at, const struct evb_moment *bound)
{
    const char *text = at ? NULL : evbus_event_position(event);
    struct evb_position own;
    if (bound->kind == EVB_MOMENT_POSITION && at)
        return compare(at->ms, at->n, bound->ms, bound->n);
    if (bound->kind == EVB_MOMENT_POSITION && text && evb_position_read(text, strlen(text), &own))
        return compare((int64_t)own.ms, own.n, bound->ms, bound->n);
    if (at && (bound == &query->since ? query->since_age : query->until_age))
        return compare(at->ms + query->ahead_ms, 0, bound->ms, 0);
    return compare(time_ms(event), 0, bound->ms, 0);
}

/* The longest part of `text` that no JSON writer escapes. */
static void put_plain_part(const char *text, char out[EVB_HINT_TEXT])
{
    static const char plain[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.:";
    size_t longest = 0;
    while (text && *text) {
        size_t length = strspn(text, plain);
        if (length > longest) {
            longest = length;
            snprintf(out, EVB_HINT_TEXT, "%.*s", (int)length, text);
        }
        text += length + (text[length] != '\0');
    }
}

static void put_time(const struct evb_moment *bound, bool is_age, char out[EVB_TIME_TEXT])
{
    if (bound->kind == EVB_MOMENT_TIME && !is_age) /* an age applies to the position */
        evb_time_write(bound->ms * 1000, out);
}

void evb_query_hints(const struct evb_query *query, struct evb_query_hints *hints)
{
    *hints = (struct evb_query_hints){0};
    put_plain_part(query->dead ? NULL : query->id, hints->id);
    put_plain_part(query->correlation, hints->correlation);
    put_time(&query->since, query->since_age, hints->earliest);
    put_time(&query->until, query->until_age, hints->latest);
}

bool evb_query_wants_type(const struct evb_query *query, const char *type, size_t length)
{
    const size_t suffix = sizeof EVB_DEAD_SUFFIX - 1;
    if (query->dead) {
        if (length <= suffix || memcmp(type + length - suffix, EVB_DEAD_SUFFIX, suffix) != 0)
            return false;
        length -= suffix;
    }
    return !query->pattern ||
           evb_pattern_matches(query->pattern, strlen(query->pattern), type, length);
}

static bool is_text(const char *text, const char *wanted)
{
    return text && !strcmp(text, wanted);
}

/* A dead letter is found by its own id and by that of its event. */
static bool has_names(const struct evb_query *query, const evbus_event *event)
{
    if (query->id && !is_text(evb_event_id(event).ptr, query->id) &&
        !(query->dead && is_text(evbus_event_attr(event, "dead.id"), query->id)))
        return false;
    if (query->group && !is_text(evbus_event_attr(event, "dead.group"), query->group))
        return false;
    return !query->correlation || is_text(evb_event_correlation(event).ptr, query->correlation);
}

bool evb_query_wants(const struct evb_query *query, const evbus_event *event,
                     const struct evb_moment *at)
{
    if (query->since.kind != EVB_MOMENT_ALL && beside(query, event, at, &query->since) < 0)
        return false;
    if (query->until.kind != EVB_MOMENT_NOW && beside(query, event, at, &query->until) > 0)
        return false;
    if (query->after.kind == EVB_MOMENT_TIME && time_ms(event) <= query->after.ms)
        return false;
    if (!evb_query_wants_type(query, event->type.ptr, event->type.length))
        return false;
    return has_names(query, event);
}

/* A UUIDv7 begins with 48 bits of Unix time (RFC 9562 section 5.7). */
int64_t evb_query_origin_ms(const struct evb_query *query, const evbus_event *event)
{
    static const char form[] = "xxxxxxxx-xxxx-7xxx-xxxx-xxxxxxxxxxxx";
    const char *id = query->id ? query->id : query->correlation;
    if (!id || query->dead || query->waiting || !is_text(evb_event_id(event).ptr, id) ||
        strlen(id) != strlen(form))
        return 0;
    for (size_t i = 0; form[i]; i++)
        if (form[i] == 'x' ? !strchr("0123456789abcdef", id[i]) : id[i] != form[i])
            return 0;
    int64_t ms = strtoll(id, NULL, 16) << 16 | strtoll(id + 9, NULL, 16);
    return ms == event->time_us / 1000 ? ms : 0; /* otherwise the id may have been reused */
}

/* ---- what was found ---- */

static int newest_first(const void *a, const void *b)
{
    const struct evb_found_item *x = a, *y = b;
    int order = evb_position_compare(y->at, x->at);
    return order ? order : compare(y->event->time_us, x->number, x->event->time_us, y->number);
}

/* Lets go what is beyond the newest `limit` of this source. */
static void cut(struct evb_found *found, size_t limit)
{
    size_t count = found->count - found->first;
    if (count > 1)
        qsort(found->items + found->first, count, sizeof *found->items, newest_first);
    for (; count > limit; count--) {
        evbus_event *event = found->items[--found->count].event;
        found->bytes -= event->size;
        evbus_event_unref(event);
    }
    found->full = count == limit;
    if (found->full)
        found->oldest_us = found->items[found->count - 1].event->time_us;
}

/* Keeps the oldest events until they reach `limit` or the size of a result. It keeps the rest of
 * that millisecond too, because the next slice begins after it. */
static void cut_slice(struct evb_found *found, size_t limit)
{
    size_t newer = found->count;
    if (found->count == 0)
        return;
    qsort(found->items, found->count, sizeof *found->items, newest_first);
    for (found->bytes = 0; newer > 0; newer--) {
        const evbus_event *event = found->items[newer - 1].event;
        if (found->has_end && time_ms(event) > found->end_ms)
            break;
        found->bytes += event->size;
        if (found->count - newer + 1 >= limit || found->bytes >= EVB_FOUND_BYTES) {
            found->has_end = true;
            found->end_ms = time_ms(event);
        }
    }
    for (size_t i = 0; i < newer; i++)
        evbus_event_unref(found->items[i].event);
    found->count -= newer;
    memmove(found->items, found->items + newer, found->count * sizeof *found->items);
}

static int shrink_slice(struct evb_found *found, size_t limit)
{
    cut_slice(found, limit);
    if (found->count == 1 || found->bytes <= 2 * (int64_t)EVB_FOUND_BYTES)
        return 0;
    return evb_fail(EVBUS_ETOOBIG,
                    "the dead letters of one millisecond hold more than %d MiB: select them by id",
                    EVB_FOUND_BYTES >> 20);
}

/* Twice the memory while it collects, so that the oldest are looked for now and then only. */
int evb_found_add(struct evb_found *found, evbus_event *event, int64_t limit)
{
    size_t most = (size_t)limit;
    struct evb_found_item *items =
        evb_grow(found->items, found->count, &found->room, sizeof *items);
    if (!items) {
        evbus_event_unref(event);
        return evb_fail_memory();
    }
    found->items = items;
    struct evb_position at = found->by_position ? event->position : (struct evb_position){0, 0};
    found->items[found->count++] = (struct evb_found_item){event, at, found->number++};
    found->bytes += event->size;
    bool heavy = found->bytes > 2 * (int64_t)EVB_FOUND_BYTES;
    if (found->is_slice)
        return heavy ? shrink_slice(found, most) : 0;
    if (heavy || found->count - found->first >= most + most / 2 + SPARE)
        cut(found, most);
    if (!heavy || found->bytes <= EVB_FOUND_BYTES)
        return 0;
    return evb_fail(EVBUS_ETOOBIG,
                    "the newest %zu events of the answer hold more than %d MiB: ask for fewer "
                    "(limit=, type=, since=)",
                    found->count, EVB_FOUND_BYTES >> 20);
}

void evb_found_next(struct evb_found *found)
{
    found->first = found->count;
    found->full = false;
}

bool evb_found_has(struct evb_found *found, int64_t limit, int64_t time_us)
{
    size_t most = (size_t)limit, count = found->count - found->first;
    if (found->is_slice) /* the oldest come last */
        return false;
    if (found->by_position) /* a source returns them in this order */
        return count >= most;
    if (count >= most && (!found->full || count > most + most / 8))
        cut(found, most);
    return found->full && found->oldest_us > time_us;
}

void evb_found_fini(struct evb_found *found)
{
    for (size_t i = 0; i < found->count; i++)
        evbus_event_unref(found->items[i].event);
    evb_free(found->items);
    *found = (struct evb_found){0};
}

/* An event is known by its node, digest and id. True: it has not been there before, or there is no
 * memory to tell. A copy that was is of use where it alone has the position. */
static bool is_first(struct evb_map *seen, evbus_event *event, bool *failed)
{
    char key[KEY_MAX + 1], digest[EVB_DIGEST_TEXT];
    if (event->has_digest && evb_position_is_none(event->position))
        return true; /* only the bus has it, so an equal one is a record's earlier state */
    int length = snprintf(key, sizeof key, "%s%s:%s", event->node.ptr ? event->node.ptr : "",
                          evb_digest_of(event, digest), evbus_event_id(event));
    evbus_event *other = evb_map_get(seen, key, (size_t)length);
    if (!other && evb_map_put(seen, key, (size_t)length, event) != 0)
        *failed = true;
    if (other && evb_position_is_none(other->position) && !evb_position_is_none(event->position))
        evb_event_set_position(other, event->position);
    return !other;
}

static void move(struct evb_found *found, evbus_list *list, int64_t limit, struct evb_map *seen,
                 bool *failed)
{
    for (size_t i = 0; i < found->count; i++) {
        evbus_event *event = found->items[i].event;
        if (list->count < limit && (!seen || is_first(seen, event, failed)))
            list->events[list->count++] = event;
        else
            evbus_event_unref(event);
    }
    found->count = 0;
}

evbus_list *evb_found_list(struct evb_found *found, int64_t limit, bool merge)
{
    bool is_slice = found->is_slice;
    if (is_slice) {
        cut_slice(found, (size_t)limit);
        limit = (int64_t)found->count;
    }
    size_t count = found->count < (size_t)limit ? found->count : (size_t)limit;
    evbus_list *list = evb_alloc(sizeof *list + count * sizeof list->events[0]);
    bool failed = !list;
    struct evb_map seen;
    evb_map_init(&seen);
    if (list) {
        list->count = 0;
        list->omitted = found->omitted;
        if (found->count)
            qsort(found->items, found->count, sizeof *found->items, newest_first);
        move(found, list, limit, merge ? &seen : NULL, &failed);
    }
    evb_map_fini(&seen, NULL);
    evb_found_fini(found);
    if (!failed && (is_slice || list->count <= LIMIT_MAX))
        return list;

    evbus_list_free(list);
    if (failed)
        evb_fail_memory();
    else
        evb_fail(EVBUS_ETOOBIG,
                 "more than %d events match the query: narrow it with since, until "
                 "or type, or give a limit to get the newest ones",
                 LIMIT_MAX);
    return NULL;
}

int evbus_list_count(const evbus_list *list)
{
    return list ? list->count : evb_fail_null(EVB_NO_LIST, "evbus_list_count: no list (NULL)");
}

int evbus_list_omitted(const evbus_list *list)
{
    return list ? list->omitted : evb_fail_null(EVB_NO_LIST, "evbus_list_omitted: no list (NULL)");
}

evbus_event *evbus_list_at(const evbus_list *list, int index)
{
    if (list && index >= 0 && index < list->count)
        return list->events[index];
    if (list)
        evb_fail(EVBUS_EINVAL, "the list has %d %s, none at %d", list->count,
                 evb_plural(list->count, "event", "events"), index);
    else
        evb_fail_null(EVB_NO_LIST, "evbus_list_at: no list (NULL)");
    return NULL;
}

void evbus_list_free(evbus_list *list)
{
    for (int i = 0; list && i < list->count; i++)
        evbus_event_unref(list->events[i]);
    evb_free(list);
}
