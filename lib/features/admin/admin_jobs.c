/*
 * admin_jobs.c - lists one page of jobs. In each partition it reads the registry of groups, the
 * scheduled events, each group, and the dead letters; jobs move in that order. The first page of a
 * search begins with a pass that only counts. Loop only, except the functions of evbus.h.
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/minmax.h"
#include "config/option.h"
#include "features/admin/admin_job_row.h"
#include "features/admin/admin_registry.h"
#include "features/admin/admin_rows.h"
#include "features/query/query.h"
#include "redis/history/page.h"
#include "redis/shard/access.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    LIMIT = 100,
    LIMIT_MAX = 1000,
    PAGE_MS = 250,        /* a page ends with the first reply after this time */
    PAGE_BYTES = 1 << 20, /* or after this size */
    CALL_MAX = 256,       /* jobs that one script call returns */
    COUNTED_MAX = 256,    /* groups that one script call counts */
    PLACE_ROOM = 48
};

enum stage { REGISTRY, SIZES, SCHEDULED, GROUPS, OLD_LETTERS, LETTERS, DONE };

struct group {
    uint32_t hash; /* the same in every process */
    bool is_pattern;
    const char *name; /* follows `type` and its NUL */
    char type[];
};

struct jobs {
    struct evb_admin base;

    /* fixed after init */
    struct evb_query query; /* its pattern, group, id, correlation and limit */
    struct evb_query_hints hints;
    int64_t state; /* enum evb_job_state */
    int64_t with_data, only_counts;
    struct evb_partition *first, *last;

    /* loop only; a cursor has the partition and the members up to `total` */
    enum stage stage;
    size_t index;           /* of the current group */
    uint32_t hash;          /* of that group, when a cursor names it */
    char place[PLACE_ROOM]; /* where the stage continues; "": at its beginning */
    int64_t scanned, total; /* total -1: not counted */
    enum stage resumed;     /* the stage that follows REGISTRY */
    int64_t end_ms;         /* monotonic; 0: the page has not begun */
    struct evb_group_scan registry;
    struct evb_rows groups; /* of this partition, by "TYPE\0GROUP" */
    struct evb_buf out;
    int64_t count; /* of jobs in `out` */
};

static struct jobs *jobs_of(struct evb_admin *base)
{
    return evb_container(base, struct jobs, base);
}

static void forget_groups(struct jobs *all)
{
    evb_rows_fini(&all->groups, evb_free);
    all->groups = (struct evb_rows){0};
}

static void fini(struct evb_admin *base)
{
    struct jobs *all = jobs_of(base);
    forget_groups(all);
    evb_query_fini(&all->query);
    evb_buf_fini(&all->out);
}

/* ---- the order of the stages ---- */

static bool selects(const struct jobs *all, enum stage stage)
{
    if (stage == SCHEDULED)
        return !all->query.group && (all->state == EVB_JOB_ANY || all->state == EVB_JOB_SCHEDULED);
    if (stage == GROUPS)
        return all->state == EVB_JOB_ANY || all->state < EVB_JOB_DEAD;
    return stage == SIZES || all->state == EVB_JOB_ANY || all->state == EVB_JOB_DEAD;
}

static bool has_work(const struct jobs *all)
{
    return selects(all, all->stage) && (all->stage != GROUPS || all->index < all->groups.count);
}

/* Goes to the beginning of a partition; `stage` is SIZES or SCHEDULED. */
static void enter(struct jobs *all, struct evb_partition *part, enum stage stage)
{
    forget_groups(all);
    all->base.part = part;
    all->stage = selects(all, GROUPS) ? REGISTRY : stage;
    all->resumed = stage;
    all->index = 0;
    all->place[0] = '\0';
}

/* Leaves the current group or stage. */
static void advance(struct jobs *all)
{
    all->place[0] = '\0';
    if (all->stage == GROUPS && ++all->index < all->groups.count)
        return;
    if (all->stage != LETTERS)
        all->stage++;
    else if (all->base.part < all->last)
        enter(all, all->base.part + 1, SCHEDULED);
    else
        all->stage = DONE;
}

static void skip_unselected(struct jobs *all)
{
    while (all->stage != DONE && all->stage != REGISTRY && !has_work(all))
        advance(all);
}

/* 0, or EVBUS_EPARSE. */
static int set_place(struct jobs *all, const char *text)
{
    size_t length = strlen(text);
    if (length >= sizeof all->place || strspn(text, "0123456789abcdef-LPS") != length)
        return evb_admin_malformed("jobs");
    memcpy(all->place, text, length + 1);
    return 0;
}

/* ---- the registry ---- */

static bool ask_registry(struct jobs *all)
{
    return evb_group_scan_ask(&all->registry, &all->base);
}

static bool add_group(struct evb_admin *base, const struct evb_group_record *record)
{
    if (record->kind != EVB_GROUP_RECORD_EXISTS)
        return true;
    struct jobs *all = jobs_of(base);
    const char *wanted = all->query.group, *type = record->type, *name = record->name;
    size_t length = strlen(type), name_length = record->name_length;
    bool is_pattern = evb_pattern_check(type, length) != EVB_PATTERN_EXACT;
    if ((wanted && (strlen(wanted) != name_length || memcmp(wanted, name, name_length) != 0)) ||
        (!is_pattern && !evb_query_wants_type(&all->query, type, length)))
        return true;
    struct evb_buf key = {0};
    struct group *group = NULL;
    evb_buf_add(&key, type, length + 1);
    evb_buf_add(&key, name, name_length);
    if (!key.failed && !(group = evb_map_get(&all->groups.map, key.data, key.length)) &&
        (group =
             evb_rows_add(&all->groups, key.data, key.length, sizeof *group + key.length + 1))) {
        memcpy(group->type, key.data, key.length);
        group->name = group->type + length + 1;
        group->is_pattern = is_pattern;
        for (size_t i = 0; i < key.length; i++)
            group->hash = (uint32_t)(group->hash * UINT64_C(65599) + (unsigned char)key.data[i]);
    }
    evb_buf_fini(&key);
    return group != NULL;
}

static int by_name(const void *left, const void *right)
{
    const struct group *a = *(void *const *)left, *b = *(void *const *)right;
    int order = strcmp(a->type, b->type);
    return order ? order : strcmp(a->name, b->name);
}

static const struct group *group_at(const struct jobs *all, size_t index)
{
    return all->groups.row[index];
}

/* Groups may have come or gone since the cursor was written. If its own group has gone, the one
 * that has taken its index follows. */
static void find_resumed_group(struct jobs *all)
{
    if (all->index < all->groups.count && group_at(all, all->index)->hash == all->hash)
        return;
    for (size_t i = 0; i < all->groups.count; i++) {
        if (group_at(all, i)->hash == all->hash) {
            all->index = i;
            return;
        }
    }
    all->place[0] = '\0';
}

static int take_registry(struct jobs *all, const struct evb_reply *reply)
{
    if (!evb_group_scan_take(&all->registry, &all->base, reply, add_group))
        return evb_fail_memory();
    if (all->registry.cursor[0])
        return 0;
    if (all->groups.count)
        qsort(all->groups.row, all->groups.count, sizeof *all->groups.row, by_name);
    all->stage = all->resumed;
    if (all->stage == GROUPS)
        find_resumed_group(all);
    return 0;
}

static void add_key(const struct jobs *all, struct evb_args *args, const struct group *group,
                    const char *kind)
{
    struct evb_partition *part = all->base.part;
    evb_grouped_add_key(evb_redis_groups(&part->redis), &args->keys, kind, group->name,
                        part->prefix, group->type);
}

/* ---- counting ---- */

static bool ask_sizes(struct jobs *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_DEAD_ORDER),
              evb_redis_key(redis, EVB_KEY_LATER));
    EVB_WORDS(&args.values, all->index == 0 && selects(all, LETTERS) ? "stream" : "",
              all->index == 0 && selects(all, SCHEDULED) ? "set" : "");
    for (size_t i = all->index; i < all->groups.count && i < all->index + COUNTED_MAX; i++) {
        add_key(all, &args, group_at(all, i), "group");
        add_key(all, &args, group_at(all, i), "line");
        EVB_WORDS(&args.values, "stream", group_at(all, i)->is_pattern ? "set" : "");
    }
    return evb_redis_run(redis, EVB_SCRIPT_SIZES, &args, evb_admin_reply, &all->base);
}

static int take_sizes(struct jobs *all, const struct evb_reply *reply)
{
    if (reply->integer < 0 || reply->integer > INT64_MAX / 2 - all->total)
        return evb_admin_malformed("jobs");
    all->total += reply->integer;
    all->index += COUNTED_MAX;
    if (all->index < all->groups.count)
        return 0;
    if (all->base.part < all->last)
        enter(all, all->base.part + 1, SIZES);
    else if (all->only_counts)
        all->stage = DONE;
    else
        enter(all, all->first, SCHEDULED);
    return 0;
}

/* ---- reading jobs ---- */

static void add_row(struct jobs *all, const struct evb_job_row *row)
{
    evb_job_row_write(&all->out, row, evb_redis_now_ms(&all->base.part->redis));
    all->count++;
}

static int64_t room_of(const struct jobs *all)
{
    return evb_min(all->query.limit - all->count, CALL_MAX);
}

/* The length at which Redis truncates envelopes. */
static int64_t longest_of(const struct jobs *all)
{
    return EVB_JOB_HEAD + (all->with_data ? (int64_t)all->base.op.bus->max_data : 0);
}

static bool is_search(const struct jobs *all)
{
    return all->query.id || all->query.correlation;
}

static void add_scanned(struct jobs *all, const struct evb_reply *count)
{
    all->scanned += count->integer > 0 && count->integer <= INT32_MAX ? count->integer : 0;
}

/* Completes the row from the envelope, and adds it if the query selects it. The scripts let some
 * other events through. `type` NULL: the envelope's. 0 or EVBUS_ENOMEM. */
static int add_event(struct jobs *all, struct evb_job_row *row, const struct evb_reply *envelope,
                     const char *type)
{
    evbus_event *event = NULL;
    bool is_whole = all->with_data && (int64_t)envelope->length < longest_of(all);
    int rc = is_whole ? evb_job_decode(envelope, type, true, &event) : 0;
    row->whole = event;
    if (rc == 0 && !event)
        rc = evb_job_decode(envelope, type, false, &event);
    row->correlation = event ? evbus_event_correlation(event) : NULL;
    if (event)
        row->type = evbus_event_type(event);
    else
        row->type = type ? type : row->group_type;
    row->id = event ? evbus_event_id(event) : NULL;
    row->time = event ? evbus_event_timestamp(event) : NULL;
    struct evb_query query = all->query;
    query.group = NULL; /* that would select dead letters */
    if (rc == 0 && (event ? evb_query_wants(&query, event, NULL) : !is_search(all)))
        add_row(all, row);
    evbus_event_unref(event);
    return rc;
}

static bool ask_scheduled(struct jobs *all)
{
    struct evb_partition *part = all->base.part;
    const struct evb_filter filter = {.prefix = part->prefix,
                                      .patterns = all->query.pattern,
                                      .id = all->hints.id,
                                      .correlation = all->hints.correlation,
                                      .longest = longest_of(all)};
    bool is_filtered = all->query.pattern || is_search(all);
    return evb_stream_waiting(evb_redis_stream(&part->redis), evb_redis_commands(&part->redis),
                              all->place[0] ? all->place : "-", "+",
                              is_filtered ? CALL_MAX : room_of(all), &filter, evb_admin_reply,
                              &all->base);
}

/* See list_scheduled.lua. */
static int take_scheduled(struct jobs *all, const struct evb_reply *reply)
{
    const struct evb_reply *last = reply->item[EVB_PAGE_LAST];
    bool has_more = evb_page_has_status(reply, "more");
    struct evb_position at;
    int rc = 0;
    add_scanned(all, reply->item[EVB_PAGE_COUNT]);
    for (size_t i = 0; i < evb_page_row_count(reply) && rc == 0; i++) {
        if (all->count == all->query.limit) {
            last = evb_page_row(reply, i - 1).last;
            has_more = true;
            break;
        }
        struct evb_page_row entry = evb_page_row(reply, i);
        const char *type = evb_admin_type_of(&all->base, entry.channel->text);
        struct evb_job_row row = {.state = EVB_JOB_SCHEDULED,
                                  .due_ms = strtoll(entry.last->text, NULL, 10)};
        rc = type ? add_event(all, &row, entry.envelope, type) : 0;
    }
    if (rc != 0 || !has_more) {
        advance(all);
        return rc;
    }
    if (!evb_position_read(last->text, last->length, &at) || at.n == 0)
        return evb_admin_malformed("jobs");
    evb_position_write((struct evb_position){at.ms, at.n - 1}, all->place);
    return 0;
}

static bool ask_group(struct jobs *all)
{
    const struct group *group = group_at(all, all->index);
    const char *pattern = group->is_pattern ? all->query.pattern : NULL;
    struct evb_args args = {0};
    add_key(all, &args, group, "group");
    add_key(all, &args, group, "retry");
    add_key(all, &args, group, "reason");
    if (group->is_pattern)
        add_key(all, &args, group, "line");
    EVB_WORDS(&args.values, evb_job_state_name((enum evb_job_state)all->state), all->place,
              EVB_NUMBER(room_of(all)), EVB_NUMBER(longest_of(all)), "", pattern ? pattern : "",
              all->hints.id, all->hints.correlation);
    return evb_redis_run(&all->base.part->redis, EVB_SCRIPT_JOBS, &args, evb_admin_reply,
                         &all->base);
}

/* See list_jobs.lua. */
static int take_group(struct jobs *all, const struct evb_reply *reply)
{
    const struct group *group = group_at(all, all->index);
    add_scanned(all, reply->item[1]);
    for (size_t i = 2; i < reply->count; i++) {
        struct evb_reply *const *item = reply->item[i]->item;
        int64_t state;
        if (evb_value_read(EVB_VALUE_CHOICE, EVB_JOB_STATES, item[1]->text, &state) != 0)
            return evb_admin_malformed("jobs");
        struct evb_job_row row = {.state = (enum evb_job_state)state,
                                  .group = group->name,
                                  .group_type = group->type,
                                  .place = item[0]->text,
                                  .holder = item[2]->text,
                                  .attempts = item[3]->integer,
                                  .reason = item[4]->text,
                                  .due_ms = item[5]->integer,
                                  .position = item[6]->text};
        if (strchr(row.place, '-'))
            row.queued_ms = strtoll(row.place, NULL, 10);
        int rc = add_event(all, &row, item[7], group->is_pattern ? NULL : group->type);
        if (rc != 0)
            return rc;
    }
    if (reply->item[0]->length)
        return set_place(all, reply->item[0]->text);
    advance(all);
    return 0;
}

static bool ask_letters(struct jobs *all)
{
    struct evb_partition *part = all->base.part;
    char from[PLACE_ROOM + 1];
    snprintf(from, sizeof from, "%s%s", all->place[0] ? "(" : "+", all->place);
    const struct evb_letters letters = {
        .stored = all->stage == LETTERS,
        .from = from,
        .till = "-",
        .group = all->query.group ? all->query.group : "",
        .id = all->query.id ? all->query.id : "",
        .filter = &(struct evb_filter){.prefix = part->prefix,
                                       .patterns = all->query.pattern,
                                       .correlation = all->hints.correlation},
        .most = room_of(all)};
    return evb_stream_letters(evb_redis_stream(&part->redis), evb_redis_commands(&part->redis),
                              &letters, evb_admin_reply, &all->base);
}

/* `letter` NULL: it is unreadable. */
static void add_letter(struct jobs *all, const evbus_event *letter, const char *letter_type)
{
    char type[EVB_TYPE_MAX + 1];
    struct evb_job_row row = {.state = EVB_JOB_DEAD, .type = type};
    struct evb_query query = all->query;
    query.dead = true;
    if (letter ? !evb_query_wants(&query, letter, NULL)
               : !evb_query_wants_type(&query, letter_type, strlen(letter_type)))
        return;
    snprintf(type, sizeof type, "%.*s", (int)(strlen(letter_type) - strlen(EVB_DEAD_SUFFIX)),
             letter_type);
    if (letter) {
        const char *attempts = evbus_event_attr(letter, "dead.attempts");
        const char *pattern = evbus_event_attr(letter, "dead.pattern");
        row.id = evbus_event_attr(letter, "dead.id");
        row.correlation = evbus_event_correlation(letter);
        row.whole = all->with_data ? letter : NULL;
        row.time = evbus_event_attr(letter, "dead.time");
        row.position = evbus_event_attr(letter, "dead.position");
        row.group = evbus_event_attr(letter, "dead.group");
        row.group_type = pattern ? pattern : type;
        row.place = evbus_event_id(letter);
        row.queued_ms = evbus_event_time_us(letter) / 1000;
        row.reason = evbus_event_attr(letter, "dead.reason");
        row.attempts = attempts ? strtoll(attempts, NULL, 10) : 0;
    }
    add_row(all, &row);
}

/* See list_letters.lua. */
static int take_letters(struct jobs *all, const struct evb_reply *reply)
{
    add_scanned(all, reply->item[EVB_PAGE_COUNT]);
    for (size_t i = 0; i < evb_page_row_count(reply); i++) {
        struct evb_page_row entry = evb_page_row(reply, i);
        const char *type = evb_admin_type_of(&all->base, entry.channel->text);
        evbus_event *letter;
        if (!type)
            continue;
        if (evb_job_decode(entry.envelope, type, true, &letter) != 0)
            return EVBUS_ENOMEM;
        add_letter(all, letter, type);
        evbus_event_unref(letter);
    }
    if (evb_page_has_status(reply, "more"))
        return set_place(all, reply->item[EVB_PAGE_LAST]->text);
    advance(all);
    return 0;
}

/* ---- the call ---- */

static const struct {
    bool (*ask)(struct jobs *all);
    const char *shape;
    int (*take)(struct jobs *all, const struct evb_reply *reply); /* 0, or an error */
} stages[] = {[REGISTRY] = {ask_registry, EVB_GROUP_SCAN_SHAPE, take_registry},
              [SIZES] = {ask_sizes, ":", take_sizes},
              [SCHEDULED] = {ask_scheduled, "[$$$:*$$$]", take_scheduled},
              [GROUPS] = {ask_group, "[$:*[$$$:$:$$]]", take_group},
              [OLD_LETTERS] = {ask_letters, "[$$$:*$$$]", take_letters},
              [LETTERS] = {ask_letters, "[$$$:*$$$]", take_letters}};

/* A cursor names no type or group, because the gateway passes it to clients with limited tokens. */
static void end(struct jobs *all)
{
    char cursor[128 + PLACE_ROOM];
    enum stage stage = all->stage == REGISTRY ? all->resumed : all->stage;
    snprintf(cursor, sizeof cursor, "%d.%d.%zu.%" PRIu32 ".%" PRId64 ".%" PRId64 ".%s",
             all->base.part->number, (int)stage, stage == GROUPS ? all->index : 0,
             stage == GROUPS ? group_at(all, all->index)->hash : 0, all->scanned, all->total + 1,
             all->place);
    evb_buf_char(&all->out, ']');
    evb_json_text(&all->out, "cursor", stage == DONE ? NULL : cursor);
    evb_json_integer(&all->out, "scanned", all->scanned);
    evb_json_raw(&all->out, "total", all->total < 0 ? "null" : EVB_NUMBER(all->total));
    evb_buf_char(&all->out, '}');
    evb_admin_end_text(&all->base, &all->out);
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct jobs *all = jobs_of(base);
    bool has_read = all->stage >= SCHEDULED; /* each page must make progress */
    int rc = evb_reply_fits(reply, stages[all->stage].shape) ? stages[all->stage].take(all, reply)
                                                             : evb_admin_malformed("jobs");
    if (rc != 0 || evb_admin_is_given_up(base)) {
        evb_admin_end(base, rc != 0 ? rc : EVBUS_ETIMEDOUT);
        return;
    }
    skip_unselected(all);
    if (all->stage == DONE || all->count >= all->query.limit || all->out.length >= PAGE_BYTES ||
        (has_read && evb_clock_mono_ms() >= all->end_ms))
        end(all);
    else
        evb_admin_go(base);
}

static bool ask(struct evb_admin *base)
{
    struct jobs *all = jobs_of(base);
    if (!all->end_ms)
        all->end_ms = evb_clock_mono_ms() + PAGE_MS;
    return stages[all->stage].ask(all);
}

/* ---- any thread ---- */

static bool resume(struct jobs *all, const char *cursor)
{
    enum { PART, STAGE, INDEX, HASH, SCANNED, TOTAL, NUMBERS };
    int64_t number[NUMBERS];
    struct evb_position position;
    for (int i = 0; i < NUMBERS; i++) {
        size_t digits = strspn(cursor, "0123456789");
        if (digits < 1 || digits > 18 || cursor[digits] != '.')
            return false;
        number[i] = strtoll(cursor, NULL, 10);
        cursor += digits + 1;
    }
    if (number[PART] < all->first->number || number[PART] > all->last->number ||
        number[STAGE] < SCHEDULED || number[STAGE] > LETTERS || number[INDEX] > INT32_MAX)
        return false;
    enum stage stage = (enum stage)number[STAGE];
    /* In a group, a letter precedes the place; "L" is followed by digits only. */
    const char *place = cursor + (stage == GROUPS && *cursor);
    if ((place != cursor && !strchr("LPS", *cursor)) ||
        (*place && (place == cursor || *cursor != 'L') &&
         !evb_position_read(place, strlen(place), &position)))
        return false;
    enter(all, all->first + (number[PART] - all->first->number), stage);
    if (stage > GROUPS)
        all->stage = stage;
    all->index = stage == GROUPS ? (size_t)number[INDEX] : 0;
    all->hash = (uint32_t)number[HASH];
    all->scanned = number[SCANNED];
    all->total = number[TOTAL] - 1;
    return (stage == SCHEDULED || selects(all, stage)) && set_place(all, cursor) == 0;
}

static int start(struct jobs *all, const char *cursor)
{
    struct evb_partition *parts = all->base.op.bus->partition;
    const char *pattern = all->query.pattern;
    int rc = pattern ? evb_pattern_check(pattern, strlen(pattern)) : 0;
    if (rc < 0)
        return rc;
    if (all->query.group && all->state == EVB_JOB_SCHEDULED)
        return evb_fail(EVBUS_EINVAL, "job query state=scheduled: a scheduled event has no group "
                                      "until it is due: leave out group");
    if (all->only_counts &&
        (all->state != EVB_JOB_SCHEDULED || pattern || is_search(all) || cursor))
        return evb_fail(EVBUS_EINVAL,
                        "job query count=yes: it requires state=scheduled and no other filter; "
                        "evbus_groups_json() counts the jobs of groups");
    struct evb_partition *part =
        pattern ? evb_partition_of_pattern(parts, pattern, strlen(pattern)) : NULL;
    all->first = part ? part : parts;
    all->last = part ? part : parts + parts->count - 1;
    all->base.writes.first = cursor ? NULL : all->first; /* the first page has waited */
    all->base.writes.last = all->last;
    bool counts = is_search(all) || all->only_counts;
    all->total = counts ? 0 : -1;
    if (!cursor)
        enter(all, all->first, counts ? SIZES : SCHEDULED);
    else if (!resume(all, cursor))
        return evb_fail(EVBUS_EINVAL, "job query cursor: use the cursor of the previous page, with "
                                      "the same other options");
    skip_unselected(all);
    if (all->stage == DONE)
        return evb_fail(EVBUS_EINVAL, "job query cursor: it belongs to another query");
    return 0;
}

/* NULL: an error. */
static struct evb_admin *jobs_new(struct evbus *bus, const char *text)
{
    struct jobs *all = evb_admin_new(bus, sizeof *all, ask, take);
    if (!all)
        return NULL;
    all->base.fini = fini;
    all->base.what = "jobs cannot be listed";
    all->base.rights = "+time +hscan +hget +xlen +xrange +xrevrange +xpending +xinfo|groups +zcard "
                       "+zrange +zscore";
    all->query = (struct evb_query){
        .limit = LIMIT, .since.kind = EVB_MOMENT_ALL, .until.kind = EVB_MOMENT_NOW};
    all->state = EVB_JOB_ANY;
    char *cursor = NULL;
    const struct evb_option table[] = {
        {"type", EVB_VALUE_TEXT, NULL, 1, 4096, &all->query.pattern},
        {"group", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &all->query.group},
        {"state", EVB_VALUE_CHOICE, EVB_JOB_STATES, 0, 0, &all->state},
        {"id", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &all->query.id},
        {"correlation", EVB_VALUE_TEXT, NULL, 1, EVB_TEXT_MAX, &all->query.correlation},
        {"data", EVB_VALUE_BOOL, NULL, 0, 0, &all->with_data},
        {"count", EVB_VALUE_BOOL, NULL, 0, 0, &all->only_counts},
        {"limit", EVB_VALUE_INT, NULL, 1, LIMIT_MAX, &all->query.limit},
        {"cursor", EVB_VALUE_TEXT, NULL, 1, 256, &cursor},
        {NULL, EVB_VALUE_TEXT, NULL, 0, 0, NULL}};
    int rc = evb_bus_parse_options(bus, "job query", text, table);
    if (rc == 0)
        rc = start(all, cursor);
    evb_free(cursor);
    if (rc != 0)
        return evb_admin_reject(&all->base);
    evb_query_hints(&all->query, &all->hints);
    evb_json_begin(&all->out, NULL, '{');
    evb_json_begin(&all->out, "jobs", '[');
    return &all->base;
}

int evbus_jobs_json_async(evbus *bus, const char *query, evbus_text_fn fn, void *user)
{
    return evb_admin_post_text(jobs_new(bus, query), __func__, fn, user);
}

char *evbus_jobs_json(evbus *bus, const char *query, int timeout_ms)
{
    return evb_admin_wait_text(jobs_new(bus, query), __func__, timeout_ms);
}
