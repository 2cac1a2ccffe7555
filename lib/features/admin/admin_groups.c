/* admin_groups.c - reports the statistics of all groups, or of those whose type matches a pattern.
 * In each partition it reads the registry of groups, queries the groups in a pipeline, and counts
 * the dead letters. While Redis is full, a brief run finds the largest group without members for
 * the log. Loop only, except the functions of evbus.h. */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "event/match.h"
#include "features/admin/admin_registry.h"
#include "features/admin/admin_rows.h"
#include "redis/shard/access.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SEARCH_AGAIN_MS = 60000, WARN_AGAIN_MS = 600000 };
#define BRIEF_ENTRIES "8"

struct row {
    int64_t waiting, in_hand, again, retrying, oldest_ms, lost_at_ms, dead, dead_dropped, limit;
    int64_t uncopied, bytes;
    char copy[2 * EVB_POSITION_TEXT]; /* begins with the range of a paced copy; "": none */
    bool paused;
    bool has_member;        /* that is alive */
    struct evb_buf members; /* owned: a JSON array; empty until the group is read */
    bool exists;            /* in the registry */
    const char *group;      /* follows `type` and its NUL */
    char type[];
};

enum stage { REGISTRY, GROUPS, LETTERS };

struct groups {
    struct evb_admin base;
    char *pattern; /* owned; NULL: all types */
    struct evb_partition *last;
    bool is_brief; /* its only result is a warning */
    enum stage stage;
    char cursor[EVB_POSITION_TEXT + 40]; /* of count_letters.lua */
    struct evb_group_scan registry;
    struct evb_rows rows; /* by "TYPE\0GROUP" */
    size_t asked;         /* rows that are complete or requested */
    size_t looked;        /* rows that are complete except for their dead letters */
};

static struct groups *groups_of(struct evb_admin *base)
{
    return evb_container(base, struct groups, base);
}

static void row_free(void *memory)
{
    struct row *row = memory;
    evb_buf_fini(&row->members);
    evb_free(row);
}

static void fini(struct evb_admin *base)
{
    struct groups *all = groups_of(base);
    evb_rows_fini(&all->rows, row_free);
    evb_free(all->pattern);
}

/* ---- rows ---- */

/* Finds the row of a group, or adds it. *row is NULL if the type is NULL or not asked for.
 * False: no memory. */
static bool find_row(struct groups *all, const char *type, const char *group, size_t group_length,
                     struct row **row)
{
    size_t length = type ? strlen(type) : 0;
    *row = NULL;
    if (!length ||
        (all->pattern && !evb_pattern_matches(all->pattern, strlen(all->pattern), type, length)))
        return true;
    struct evb_buf key = {0};
    evb_buf_add(&key, type, length + 1);
    evb_buf_add(&key, group, group_length);
    if (!key.failed && !(*row = evb_map_get(&all->rows.map, key.data, key.length)) &&
        (*row = evb_rows_add(&all->rows, key.data, key.length, sizeof **row + key.length + 1))) {
        memcpy((*row)->type, key.data, key.length);
        (*row)->group = (*row)->type + length + 1;
    }
    evb_buf_fini(&key);
    return *row != NULL;
}

/* ---- the result ---- */

static int by_name(const void *left, const void *right)
{
    const struct row *a = *(void *const *)left, *b = *(void *const *)right;
    int order = strcmp(a->type, b->type);
    return order ? order : strcmp(a->group, b->group);
}

static void write_row(struct evb_buf *out, const void *memory)
{
    const struct row *row = memory;
    if (!row->exists && row->dead <= 0)
        return;
    evb_json_begin(out, NULL, '{');
    evb_json_text(out, "type", row->type);
    evb_json_text(out, "group", row->group);
    evb_json_integer(out, "waiting", row->waiting);
    evb_json_integer(out, "in_hand", row->in_hand);
    evb_json_integer(out, "again", row->again);
    evb_json_integer(out, "dead", row->dead);
    evb_json_integer(out, "retrying", row->retrying);
    evb_json_integer(out, "dead_dropped", row->dead_dropped);
    evb_json_integer(out, "oldest_ms", row->oldest_ms);
    evb_json_integer(out, "lost_at_ms", row->lost_at_ms);
    evb_json_bool(out, "paused", row->paused);
    evb_json_integer(out, "limit", row->limit);
    evb_json_bool(out, "copying", row->copy[0] != '\0');
    evb_json_integer(out, "uncopied", row->uncopied);
    evb_json_integer(out, "bytes", row->bytes);
    evb_json_raw(out, "members", row->members.length ? row->members.data : "[]");
    evb_buf_char(out, '}');
}

/* Returns 1 if there is such a group. */
static int warn_of_largest(const struct groups *all)
{
    const struct row *largest = nullptr;
    for (size_t i = 0; i < all->rows.count; i++) {
        const struct row *row = all->rows.row[i];
        if (!row->has_member && row->bytes > (largest ? largest->bytes : 0))
            largest = row;
    }
    if (!largest)
        return 0;
    evb_log(&all->base.op.bus->log, EVB_LOG_STATE,
            "redis: the largest group without members is %s, with %lld jobs (about %.1f MB): start "
            "a worker, or discard them with `evbus groups delete '%s' %s`",
            largest->group, (long long)(largest->waiting + largest->in_hand),
            (double)largest->bytes / 1e6, largest->type, largest->group);
    return 1;
}

static void end(struct groups *all)
{
    if (all->is_brief) {
        evb_admin_end(&all->base, warn_of_largest(all));
        return;
    }
    struct evb_buf out = {0};
    evb_rows_write(&all->rows, &out, NULL, by_name, write_row);
    evb_admin_end_text(&all->base, &out);
}

/* ---- stages ---- */

static bool take_record(struct evb_admin *base, const struct evb_group_record *record)
{
    struct row *row;
    bool good = find_row(groups_of(base), record->type, record->name, record->name_length, &row);
    if (!row)
        return good;
    row->exists |= record->kind == EVB_GROUP_RECORD_EXISTS;
    row->paused |= record->kind == EVB_GROUP_RECORD_PAUSED;
    if (record->kind == EVB_GROUP_RECORD_LIMIT)
        row->limit = strtoll(record->value, NULL, 10);
    if (record->kind == EVB_GROUP_RECORD_LOST)
        row->lost_at_ms = strtoll(record->value, NULL, 10);
    if (record->kind == EVB_GROUP_RECORD_COPYING)
        snprintf(row->copy, sizeof row->copy, "%s", record->value);
    return true;
}

static bool ask_registry(struct groups *all)
{
    return evb_group_scan_ask(&all->registry, &all->base);
}

static bool take_registry(struct groups *all, const struct evb_reply *reply)
{
    if (!evb_group_scan_take(&all->registry, &all->base, reply, take_record))
        return false;
    if (!all->registry.cursor[0])
        all->stage = GROUPS;
    return true;
}

static bool ask_group(struct groups *all)
{
    struct evb_partition *part = all->base.part;
    const struct evb_grouped *groups = evb_redis_groups(&part->redis);
    if (!all->base.pending) /* replies may have been lost */
        all->asked = all->looked;
    const struct row *row = all->rows.row[all->asked++];
    struct evb_args args = {0};
    evb_grouped_add_key(groups, &args.keys, "group", row->group, part->prefix, row->type);
    if (evb_pattern_check(row->type, strlen(row->type)) != EVB_PATTERN_EXACT)
        evb_grouped_add_key(groups, &args.keys, "line", row->group, part->prefix, row->type);
    EVB_WORDS(&args.values, EVB_NUMBER(evb_admin_silence_ms(&all->base)));
    if (all->is_brief) {
        EVB_WORDS(&args.values, "", BRIEF_ENTRIES);
    } else if (row->copy[0]) {
        EVB_WORDS(&args.keys, evb_redis_key(&part->redis, EVB_KEY_STATE),
                  evb_redis_key(&part->redis, EVB_KEY_STREAM));
        EVB_WORDS(&args.values, row->copy);
    }
    return evb_redis_run(&part->redis, EVB_SCRIPT_GROUP, &args, evb_admin_reply, &all->base);
}

/* {waiting, in flight, redelivered, retrying, age, uncopied, bytes, member, its entries, idle ms,
 * ...} */
static bool take_group(struct groups *all, const struct evb_reply *reply)
{
    struct row *row = all->rows.row[all->looked++];
    row->waiting = reply->item[0]->integer;
    row->in_hand = reply->item[1]->integer;
    row->again = reply->item[2]->integer;
    row->retrying = reply->item[3]->integer;
    row->oldest_ms = reply->item[4]->integer;
    row->uncopied = reply->item[5]->integer;
    row->bytes = reply->item[6]->integer;
    evb_json_begin(&row->members, NULL, '[');
    for (size_t i = 7; i < reply->count; i += 3) {
        row->has_member |= reply->item[i + 2]->integer < evb_admin_silence_ms(&all->base);
        evb_json_begin(&row->members, NULL, '{');
        evb_json_bytes(&row->members, "name", reply->item[i]->text, reply->item[i]->length);
        evb_json_integer(&row->members, "in_hand", reply->item[i + 1]->integer);
        evb_json_integer(&row->members, "silent_ms", reply->item[i + 2]->integer);
        evb_buf_char(&row->members, '}');
    }
    evb_buf_char(&row->members, ']');
    return !row->members.failed;
}

static void end_partition(struct groups *all)
{
    all->looked = all->rows.count; /* groups with nothing but dead letters */
    all->stage = REGISTRY;
    all->base.part++;
}

static bool ask_letters(struct groups *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    struct evb_args args = {0};
    evb_stream_dead_keys(evb_redis_stream(redis), &args.keys);
    EVB_WORDS(&args.values, all->base.part->prefix, all->cursor);
    return evb_redis_run(redis, EVB_SCRIPT_TALLY, &args, evb_admin_reply, &all->base);
}

/* {cursor, {channel, group, dead, dropped}...} */
static bool take_letters(struct groups *all, const struct evb_reply *reply)
{
    for (size_t i = 1; i < reply->count; i++) {
        struct evb_reply *const *item = reply->item[i]->item;
        struct row *row;
        if (!find_row(all, evb_admin_type_of(&all->base, item[0]->text), item[1]->text,
                      item[1]->length, &row))
            return false;
        if (row) {
            row->dead += item[2]->integer;
            row->dead_dropped += item[3]->integer;
        }
    }
    snprintf(all->cursor, sizeof all->cursor, "%s", reply->item[0]->text);
    if (reply->item[0]->length == 0)
        end_partition(all);
    return true;
}

static const struct {
    bool (*ask)(struct groups *all);
    const char *shape;
    bool (*take)(struct groups *all, const struct evb_reply *reply); /* false: no memory */
} stages[] = {[REGISTRY] = {ask_registry, EVB_GROUP_SCAN_SHAPE, take_registry},
              [GROUPS] = {ask_group, "[:::::::*$::]", take_group},
              [LETTERS] = {ask_letters, "[$*[$$::]]", take_letters}};

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct groups *all = groups_of(base);
    int rc = 0;
    if (evb_admin_is_given_up(base))
        rc = EVBUS_ETIMEDOUT;
    else if (!evb_reply_fits(reply, stages[all->stage].shape))
        rc = evb_admin_malformed("groups");
    else if (!stages[all->stage].take(all, reply))
        rc = evb_fail_memory();
    if (rc != 0) {
        evb_admin_end(base, rc);
        return;
    }
    if (all->stage == GROUPS && all->looked == all->rows.count)
        all->stage = LETTERS;
    if (all->stage == LETTERS && all->is_brief)
        end_partition(all);
    if (base->part > all->last) {
        base->part = all->last;
        end(all);
    } else {
        evb_admin_go(base);
    }
}

static bool ask(struct evb_admin *base)
{
    return stages[groups_of(base)->stage].ask(groups_of(base));
}

static bool has_more(struct evb_admin *base)
{
    const struct groups *all = groups_of(base);
    return all->stage == GROUPS && all->asked < all->rows.count;
}

/* ---- any thread ---- */

/* NULL: an error. */
static struct evb_admin *groups_new(struct evbus *bus, const char *pattern)
{
    struct groups *all = evb_admin_new(bus, sizeof *all, ask, take);
    if (!all)
        return NULL;
    all->base.fini = fini;
    all->base.has_more = has_more;
    all->base.what = "groups cannot be listed";
    all->base.rights = "+hscan +hget +xlen +xrange +xrevrange +xpending +xinfo|consumers";
    all->last = bus->partition + bus->partition->count - 1;
    int rc = pattern ? evb_pattern_check(pattern, strlen(pattern)) : 0;
    if (rc >= 0 && pattern && !(all->pattern = evb_strdup(pattern)))
        rc = evb_fail_memory();
    if (rc < 0)
        return evb_admin_reject(&all->base);
    struct evb_partition *part =
        pattern ? evb_partition_of_pattern(bus->partition, pattern, strlen(pattern)) : NULL;
    if (part)
        all->base.part = all->last = part;
    return &all->base;
}

int evbus_groups_json_async(evbus *bus, const char *pattern, evbus_text_fn fn, void *user)
{
    return evb_admin_post_text(groups_new(bus, pattern), __func__, fn, user);
}

char *evbus_groups_json(evbus *bus, const char *pattern, int timeout_ms)
{
    return evb_admin_wait_text(groups_new(bus, pattern), __func__, timeout_ms);
}

/* ---- a full Redis; loop only ---- */

static void on_searched(int result, void *user)
{
    int64_t *next_ms = user;
    *next_ms = evb_clock_mono_ms() + (result == 0 ? SEARCH_AGAIN_MS : WARN_AGAIN_MS);
}

static void on_heartbeat(struct evbus *bus)
{
    int64_t *next_ms = bus->part[EVB_PART_admin_groups];
    bool may_help = false;
    EVB_PARTITIONS(bus, part)
        may_help |= atomic_load(&evb_redis_stream(&part->redis)->full) &&
                    evb_redis_groups(&part->redis)->types.map.count > 0;
    if (!may_help || evb_clock_mono_ms() < *next_ms || !evb_bus_is_open(bus))
        return;
    struct evb_admin *call = groups_new(bus, nullptr);
    if (call)
        groups_of(call)->is_brief = true;
    if (evb_admin_post(call, __func__, on_searched, next_ms) == 0)
        *next_ms = INT64_MAX;
}

const struct evb_feature evb_feature_admin_groups = {.state = sizeof(int64_t),
                                                     .heartbeat = on_heartbeat};
