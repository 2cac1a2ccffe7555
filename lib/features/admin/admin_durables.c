/*
 * admin_durables.c - lists the durable subscriptions and leaders that Redis stores. Loop only,
 * except the functions of evbus.h. Each stage is a series of short commands in each partition,
 * pipelined unless they follow a cursor:
 *
 *   INDEX    a quick listing reads the index of keys (witness.lua), which older versions omit
 *   KEYS     SCAN finds the keys, once on each master. In a large database, a quick listing leaves
 *            that to a background call, and uses the keys that the last one found
 *   HOLDERS  reads each key
 *   LAGS     reads the first history entry after each checkpoint
 *   KEPT     measures the history after each checkpoint that has no holder
 *   TYPES    reads the latest position of each type. A checkpoint also lags behind events of other
 *            types, which is no lag if none of its own follows it
 */
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/json_write.h"
#include "features/admin/admin_holder.h"
#include "features/admin/admin_rows.h"
#include "redis/history/page.h"
#include "redis/shard/access.h"
#include <stdio.h>
#include <string.h>

#define SCAN_COUNT "2000" /* keys per command: a few milliseconds */
#define INDEX_MARK "index "

enum { QUICK_SCANS = 2 /* commands per master */, SCAN_INTERVAL_MS = 600000 };

static const char *const kinds[] = {"durable", "leader"};

struct row {                    /* one checkpoint; a leader has one for each subscription */
    const char *kind;           /* in `kinds` */
    struct evb_partition *part; /* borrowed: of its key until that is read, then of its types */
    bool read;                  /* its key exists and has been read */
    char holder[EVB_NODE_LENGTH + 1];
    int64_t now_ms, idle_ms, fence, crashes;
    char pattern[EVB_TYPE_MAX + sizeof "glob:"]; /* "": unknown */
    char epoch[EVB_EPOCH_TEXT];
    struct evb_position at;
    bool placed, trimmed;
    bool in_doubt;    /* entries follow `at`, but none is known to match the pattern */
    bool types_known; /* the index of types has one of those entries */
    int64_t lag_events, lag_ms, kept_bytes;
    uint64_t next_number; /* of the first entry after `at` */
    char name[];
};

enum mode { COMPLETE, QUICK, BACKGROUND };
enum stage { INDEX, KEYS, HOLDERS, LAGS, KEPT, TYPES, DONE };

struct durables {
    struct evb_admin base;
    enum mode mode;
    enum stage stage;
    int scans;            /* replies to SCAN in this partition */
    struct evb_buf keys;  /* that a background call has found */
    size_t next, asked;   /* the row of the next reply, and of the next command */
    bool scanned;         /* the cursor has reached its end in this partition */
    char cursor[24];      /* of SCAN or HSCAN */
    struct evb_rows rows; /* the first row of each key is in the map: SCAN can return it twice */
};

static struct durables *durables_of(struct evb_admin *base)
{
    return evb_container(base, struct durables, base);
}

static void fini(struct evb_admin *base)
{
    evb_rows_fini(&durables_of(base)->rows, evb_free);
    evb_buf_fini(&durables_of(base)->keys);
}

static struct evb_admin *durables_new(evbus *bus, enum mode mode);

/* `key` may be NULL. Returns NULL without memory. */
static struct row *add_row(struct durables *all, const char *key, const char *kind,
                           const char *name, struct evb_partition *part)
{
    size_t size = strlen(name) + 1;
    struct row *row = evb_rows_add(&all->rows, key, key ? strlen(key) : 0, sizeof *row + size);
    if (!row)
        return NULL;
    row->kind = kind;
    row->part = part;
    memcpy(row->name, name, size);
    return row;
}

/* Returns whether the reply has this shape, which begins with a cursor, and if so saves the
 * cursor. */
static bool take_cursor(struct durables *all, const struct evb_reply *reply, const char *shape)
{
    if (!evb_reply_fits(reply, shape) || reply->item[0]->length >= sizeof all->cursor)
        return false;
    snprintf(all->cursor, sizeof all->cursor, "%s", reply->item[0]->text);
    all->scanned = strcmp(all->cursor, "0") == 0;
    return true;
}

/* ---- KEYS ---- */

static bool is_first_on_its_master(const struct evb_partition *part)
{
    for (const struct evb_partition *other = part->bus->partition; other < part; other++)
        if (evb_partition_is_ready(part) && evb_partition_is_ready(other) &&
            evb_redis_is_same_server(&other->redis, &part->redis))
            return false;
    return true;
}

static bool ask_keys(struct durables *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    const char *prefix = evb_redis_settings(redis)->stream.key_prefix;
    struct evb_buf glob = {0};
    evb_glob_escape(&glob, prefix, strlen(prefix));
    evb_buf_text(&glob, "[dl][ue][ra]*:{*}:*"); /* both kinds in one pass */
    const char *words[] = {"SCAN", all->cursor, "MATCH", glob.data, "COUNT", SCAN_COUNT, NULL};
    bool sent = !glob.failed && evb_redis_send(redis, words, evb_admin_reply, &all->base);
    evb_buf_fini(&glob);
    return sent;
}

/* False: no memory. */
static bool take_key(struct durables *all, const char *key)
{
    bool good = true;
    EVB_PARTITIONS(all->base.op.bus, part)
        for (size_t i = 0; good && i < EVB_COUNT(kinds); i++) {
            struct evb_buf head = {0};
            evb_stream_key(evb_redis_stream(&part->redis), &head, kinds[i], "");
            good = !head.failed;
            if (good && strncmp(key, head.data, head.length) == 0 &&
                !evb_map_get(&all->rows.map, key, strlen(key)))
                good = add_row(all, key, kinds[i], key + head.length, part) != NULL;
            evb_buf_fini(&head);
        }
    return good;
}

/* After a failure, the next quick listing scans again, and so reports a lasting error. */
static void on_scanned(int result, void *user)
{
    struct evb_admin_scan *scan = user;
    scan->next_ms = result < 0 ? 0 : evb_clock_mono_ms() + SCAN_INTERVAL_MS;
}

static bool may_scan(const struct durables *all)
{
    return all->mode != QUICK || evb_clock_mono_ms() >= evb_admin_scan_of(&all->base)->next_ms;
}

static int scan_in_background(struct durables *all)
{
    struct evb_admin_scan *scan = evb_admin_scan_of(&all->base);
    int rc = evb_admin_post(durables_new(all->base.op.bus, BACKGROUND), __func__, on_scanned, scan);
    if (rc == 0)
        scan->next_ms = INT64_MAX;
    return rc;
}

static void end_scan(struct durables *all)
{
    struct evb_admin_scan *scan = evb_admin_scan_of(&all->base);
    evb_buf_fini(&scan->keys);
    scan->keys = all->keys;
    all->keys = (struct evb_buf){0};
    evb_admin_end(&all->base, 0);
}

static int take_keys(struct durables *all, const struct evb_reply *reply)
{
    if (!take_cursor(all, reply, "[$[*$]]"))
        return evb_admin_malformed("durable subscriptions");
    for (size_t i = 0; i < reply->item[1]->count; i++) {
        const char *key = reply->item[1]->item[i]->text;
        if (all->mode == BACKGROUND)
            evb_buf_add(&all->keys, key, strlen(key) + 1);
        if (all->mode == BACKGROUND ? all->keys.failed : !take_key(all, key))
            return evb_fail_memory();
    }
    bool is_large = !all->scanned && ++all->scans >= QUICK_SCANS;
    return all->mode == QUICK && is_large && may_scan(all) ? scan_in_background(all) : 0;
}

/* ---- INDEX ---- */

static bool ask_index(struct durables *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    const char *words[] = {
        "HSCAN", evb_redis_key(redis, EVB_KEY_CHECKPOINTS), all->cursor, "COUNT", "512", NULL};
    return evb_redis_send(redis, words, evb_admin_reply, &all->base);
}

static int take_index(struct durables *all, const struct evb_reply *reply)
{
    const struct evb_buf *keys = &evb_admin_scan_of(&all->base)->keys;
    if (!take_cursor(all, reply, "[$[*$$]]"))
        return evb_admin_malformed("durable subscriptions");
    for (size_t i = 0; i < reply->item[1]->count; i += 2) {
        const char *field = reply->item[1]->item[i]->text;
        if (strncmp(field, INDEX_MARK, strlen(INDEX_MARK)) == 0 &&
            !take_key(all, field + strlen(INDEX_MARK)))
            return evb_fail_memory();
    }
    if (!all->scanned || all->base.part->number > 0)
        return 0;
    for (size_t at = 0; at < keys->length; at += strlen(keys->data + at) + 1)
        if (!take_key(all, keys->data + at))
            return evb_fail_memory();
    return 0;
}

/* ---- HOLDERS ---- */

static bool ask_holder(struct durables *all)
{
    const struct row *row = all->rows.row[all->asked++];
    return evb_holder_ask(&all->base, row->kind, row->name, "list");
}

static void take_checkpoint(struct row *row, const struct evb_reply *pattern, const char *place)
{
    size_t length = strcspn(place, " ");
    row->placed = evb_position_read(place, length, &row->at);
    snprintf(row->epoch, sizeof row->epoch, "%s", place[length] ? place + length + 1 : "");
    if (pattern->length == 0 || evb_pattern_check(pattern->text, pattern->length) < 0)
        return;
    snprintf(row->pattern, sizeof row->pattern, "%s", pattern->text);
    struct evb_partition *part =
        evb_partition_of_pattern(row->part->bus->partition, pattern->text, pattern->length);
    row->part = part ? part : row->part;
}

static int take_holder(struct durables *all, const struct evb_reply *reply)
{
    struct row *first = all->rows.row[all->next++];
    struct evb_holder holder;
    int rc = evb_holder_read(reply, &holder);
    for (size_t i = 0; rc == 0 && i < holder.count; i++) {
        struct row *row = i ? add_row(all, NULL, first->kind, first->name, all->base.part) : first;
        if (!row)
            return evb_fail_memory();
        row->read = true;
        memcpy(row->holder, holder.node, sizeof row->holder);
        row->now_ms = holder.now_ms;
        row->idle_ms = holder.idle_ms;
        row->fence = holder.fence;
        row->crashes = holder.checkpoints[i]->item[2]->integer;
        take_checkpoint(row, holder.checkpoints[i]->item[0], holder.checkpoints[i]->item[1]->text);
    }
    return rc;
}

/* ---- LAGS ---- */

static bool ask_lag(struct durables *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    char from[EVB_POSITION_TEXT + 1] = "(";
    const struct row *row = all->rows.row[all->asked++];
    const struct evb_filter no_envelope = {.longest = 1};
    evb_position_write(row->at, from + 1);
    return evb_stream_read(evb_redis_stream(redis), evb_redis_commands(redis), from, "+", false, 1,
                           &no_envelope, evb_admin_reply, &all->base);
}

/* `next`: the number of the first entry after the checkpoint, or of the next one to be stored. */
static bool is_trimmed(const struct row *row, const char *epoch, uint64_t next)
{
    if (row->epoch[0] && strcmp(row->epoch, epoch) != 0)
        return true;
    if (row->at.n == 0 && row->at.ms > 0) /* a time */
        return next > 1 && evb_loss_since(row->at, &evb_redis_stream(&row->part->redis)->facts) !=
                               EVB_LOSS_NONE;
    return next > row->at.n + 1;
}

static int take_lag(struct durables *all, const struct evb_reply *reply)
{
    struct row *row = all->rows.row[all->next++];
    struct evb_position last, first;
    if (!evb_stream_is_page(reply) || !evb_position_read(reply->item[EVB_PAGE_LAST]->text,
                                                         reply->item[EVB_PAGE_LAST]->length, &last))
        return evb_admin_malformed("durable subscriptions");
    const struct evb_reply *entry =
        evb_page_row_count(reply) > 0 ? evb_page_row(reply, 0).last : NULL;
    if (entry && !evb_position_read(entry->text, entry->length, &first))
        return evb_admin_malformed("durable subscriptions");
    row->trimmed = is_trimmed(row, reply->item[EVB_PAGE_EPOCH]->text, entry ? first.n : last.n + 1);
    if (!entry)
        return 0;
    row->next_number = first.n;
    row->lag_events = last.n > first.n ? (int64_t)(last.n - first.n + 1) : 1;
    row->lag_ms =
        row->now_ms > 0 && (uint64_t)row->now_ms > first.ms ? row->now_ms - (int64_t)first.ms : 0;
    row->in_doubt = row->pattern[0] && !row->trimmed;
    return 0;
}

/* ---- KEPT ---- */

static bool ask_kept(struct durables *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    const struct row *row = all->rows.row[all->asked++];
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_STREAM),
              evb_redis_key(redis, EVB_KEY_STATE));
    EVB_WORDS(&args.values, EVB_NUMBER((int64_t)(row->next_number - 1)));
    return evb_redis_run(redis, EVB_SCRIPT_REST, &args, evb_admin_reply, &all->base);
}

static int take_kept(struct durables *all, const struct evb_reply *reply)
{
    struct row *row = all->rows.row[all->next++];
    if (!evb_reply_fits(reply, ":"))
        return evb_admin_malformed("durable subscriptions");
    row->kept_bytes = reply->integer;
    return 0;
}

/* ---- TYPES ---- */

static bool has_doubts(const struct durables *all, const struct evb_partition *part)
{
    for (size_t i = 0; i < all->rows.count; i++) {
        const struct row *row = all->rows.row[i];
        if (row->in_doubt && row->part == part)
            return true;
    }
    return false;
}

static bool ask_types(struct durables *all)
{
    struct evb_redis *redis = &all->base.part->redis;
    struct evb_args args = {0};
    EVB_WORDS(&args.keys, evb_redis_key(redis, EVB_KEY_LATEST));
    EVB_WORDS(&args.values, all->cursor, "*");
    return evb_redis_run(redis, EVB_SCRIPT_LATEST, &args, evb_admin_reply, &all->base);
}

static void take_type(struct durables *all, const struct evb_reply *channel,
                      const struct evb_reply *position)
{
    const struct evb_partition *part = all->base.part;
    struct evb_position latest;
    if (!evb_position_read(position->text, position->length, &latest) ||
        strncmp(channel->text, part->prefix, part->prefix_length) != 0)
        return;
    for (size_t i = 0; i < all->rows.count; i++) {
        struct row *row = all->rows.row[i];
        if (!row->in_doubt || row->part != part || evb_position_compare(latest, row->at) <= 0)
            continue;
        row->types_known = true;
        row->in_doubt = !evb_pattern_matches(row->pattern, strlen(row->pattern),
                                             channel->text + part->prefix_length,
                                             channel->length - part->prefix_length);
    }
}

static int take_types(struct durables *all, const struct evb_reply *reply)
{
    if (!take_cursor(all, reply, "[$*[*$$]]"))
        return evb_admin_malformed("durable subscriptions");
    for (size_t i = 1; i < reply->count; i++)
        for (size_t j = 0; j < reply->item[i]->count; j += 2)
            take_type(all, reply->item[i]->item[j], reply->item[i]->item[j + 1]);
    return 0;
}

/* ---- the result ---- */

static int by_name(const void *left, const void *right)
{
    const struct row *a = *(void *const *)left, *b = *(void *const *)right;
    int order = strcmp(a->kind, b->kind);
    order = order ? order : strcmp(a->name, b->name);
    return order ? order : strcmp(a->pattern, b->pattern);
}

static void write_row(struct evb_buf *out, const void *memory)
{
    const struct row *row = memory;
    char position[EVB_POSITION_TEXT] = "";
    bool only_others = row->in_doubt && row->types_known;
    if (!row->read)
        return;
    if (row->placed)
        evb_position_write(row->at, position);
    evb_json_begin(out, NULL, '{');
    evb_json_text(out, "kind", row->kind);
    evb_json_text_or_null(out, "name", row->name);
    evb_json_text_or_null(out, "pattern", row->pattern);
    evb_json_text_or_null(out, "holder", row->holder);
    evb_json_integer(out, "idle_ms", row->idle_ms);
    evb_json_text_or_null(out, "position", position);
    evb_json_integer(out, "lag_events", only_others ? 0 : row->lag_events);
    evb_json_integer(out, "lag_ms", only_others ? 0 : row->lag_ms);
    evb_json_bool(out, "trimmed", row->trimmed);
    if (row->kept_bytes > 0)
        evb_json_integer(out, "kept_bytes", row->kept_bytes);
    if (row->crashes > 1)
        evb_json_integer(out, "crashes", row->crashes);
    if (strcmp(row->kind, "leader") == 0)
        evb_json_integer(out, "fence", row->fence);
    evb_buf_char(out, '}');
}

static void end(struct durables *all)
{
    struct evb_buf out = {0};
    evb_rows_write(&all->rows, &out, NULL, by_name, write_row);
    evb_admin_end_text(&all->base, &out);
}

/* ---- stages ---- */

static const struct {
    bool by_row; /* else it follows a cursor */
    bool (*ask)(struct durables *all);
    int (*take)(struct durables *all, const struct evb_reply *reply);
} stages[] = {
    [INDEX] = {false, ask_index, take_index},    [KEYS] = {false, ask_keys, take_keys},
    [HOLDERS] = {true, ask_holder, take_holder}, [LAGS] = {true, ask_lag, take_lag},
    [KEPT] = {true, ask_kept, take_kept},        [TYPES] = {false, ask_types, take_types}};

static bool is_wanted(enum stage stage, const struct row *row)
{
    if (stage == KEPT)
        return !row->holder[0] && row->lag_events > 0;
    return stage == HOLDERS ? !row->read : row->placed;
}

/* Moves *at to the next row that this stage reads in this partition. False: there is none. */
static bool find_row(const struct durables *all, size_t *at)
{
    for (; *at < all->rows.count; ++*at) {
        const struct row *row = all->rows.row[*at];
        if (row->part == all->base.part && is_wanted(all->stage, row))
            return true;
    }
    return false;
}

static bool has_work(struct durables *all)
{
    if (stages[all->stage].by_row)
        return find_row(all, &all->next);
    if (all->scanned)
        return false;
    if (all->stage == KEYS)
        return may_scan(all) && is_first_on_its_master(all->base.part);
    return all->stage == INDEX || has_doubts(all, all->base.part);
}

static void advance(struct durables *all)
{
    struct evb_admin *base = &all->base;
    while (all->stage != DONE && !has_work(all)) {
        bool is_last = base->part->number == base->part->count - 1;
        base->part = is_last ? base->op.bus->partition : base->part + 1;
        all->stage += is_last;
        all->next = 0;
        all->scanned = false;
        all->scans = 0;
        memcpy(all->cursor, "0", 2);
    }
    if (all->stage == DONE && all->mode == BACKGROUND)
        end_scan(all);
    else if (all->stage == DONE)
        end(all);
    else
        evb_admin_go(base);
}

static bool ask(struct evb_admin *base)
{
    struct durables *all = durables_of(base);
    if (base->interrupted)
        memcpy(all->cursor, "0", 2);
    if (!base->pending)
        all->asked = all->next;
    return stages[all->stage].ask(all);
}

static bool has_more(struct evb_admin *base)
{
    struct durables *all = durables_of(base);
    return stages[all->stage].by_row && find_row(all, &all->asked);
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    struct durables *all = durables_of(base);
    int rc = evb_admin_is_given_up(base) ? EVBUS_ETIMEDOUT : stages[all->stage].take(all, reply);
    if (rc != 0)
        evb_admin_end(base, rc);
    else
        advance(all);
}

/* ---- any thread ---- */

/* NULL: an error. */
static struct evb_admin *durables_new(evbus *bus, enum mode mode)
{
    struct durables *all = evb_admin_new(bus, sizeof *all, ask, take);
    if (!all)
        return NULL;
    memcpy(all->cursor, "0", 2);
    all->mode = mode;
    all->stage = mode == QUICK ? INDEX : KEYS;
    all->base.fini = fini;
    all->base.has_more = has_more;
    all->base.what = "durable subscriptions and leaders cannot be listed";
    all->base.rights = "+scan +time +hscan +pttl +hmget +xrange";
    return &all->base;
}

int evbus_durables_json_async(evbus *bus, evbus_text_fn fn, void *user)
{
    return evb_admin_post_text(durables_new(bus, COMPLETE), __func__, fn, user);
}

char *evbus_durables_json(evbus *bus, int timeout_ms)
{
    return evb_admin_wait_text(durables_new(bus, COMPLETE), __func__, timeout_ms);
}

int evbus_durables_quick_json_async(evbus *bus, evbus_text_fn fn, void *user)
{
    return evb_admin_post_text(durables_new(bus, QUICK), __func__, fn, user);
}

char *evbus_durables_quick_json(evbus *bus, int timeout_ms)
{
    return evb_admin_wait_text(durables_new(bus, QUICK), __func__, timeout_ms);
}
