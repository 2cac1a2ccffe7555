/* admin_groups.c - what the groups of all types, or of some, look like. In each partition it reads
 * the registry of groups, looks at each group, and counts the dead letters. Loop only, except the
 * functions of evbus.h. */
#include "base/alloc.h"
#include "base/err.h"
#include "base/json.h"
#include "base/map.h"
#include "event/match.h"
#include "features/admin/admin.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct row {
    int64_t waiting, in_hand, again, retrying, dead, dead_dropped, limit;
    bool paused;
    struct evb_buf members; /* owned: JSON objects */
    bool exists;            /* in the registry */
    const char *group;      /* in `name` */
    char name[];            /* "<type> <group>" */
};

enum stage { REGISTRY, GROUPS, LETTERS };

struct groups {
    struct evb_admin base;
    char *pattern; /* owned; NULL: all types */
    struct evb_partition *last;
    enum stage stage;
    char cursor[EVB_POSITION_TEXT + 40]; /* of the registry, or of tally.lua */
    struct evb_map map;                  /* name -> row, owned */
    struct row **rows;                   /* owned array of the same */
    size_t count, room;
    size_t looked; /* rows that are complete except for their dead letters */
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
    evb_map_fini(&all->map, row_free);
    evb_free(all->rows);
    evb_free(all->pattern);
}

/* ---- rows ---- */

static bool make_room(struct groups *all)
{
    struct row **rows = evb_grow(all->rows, all->count, &all->room, sizeof *rows);
    if (rows)
        all->rows = rows;
    return rows != NULL;
}

/* The row of a group, made if there is none. NULL: no memory. */
static struct row *row_of(struct groups *all, const char *type, size_t type_length,
                          const char *group, size_t group_length)
{
    size_t length = type_length + 1 + group_length;
    struct row *row = make_room(all) ? evb_calloc(1, sizeof *row + length + 1) : NULL;
    if (!row)
        return NULL;
    memcpy(row->name, type, type_length);
    row->name[type_length] = ' ';
    memcpy(row->name + type_length + 1, group, group_length);
    row->group = row->name + type_length + 1;
    struct row *known = evb_map_get(&all->map, row->name, length);
    if (known || evb_map_put(&all->map, row->name, length, row) != 0) {
        evb_free(row);
        return known;
    }
    evb_buf_init(&row->members);
    all->rows[all->count++] = row;
    return row;
}

/* The type of a channel, if it is asked for; NULL: it is not. */
static const char *type_of(const struct groups *all, const struct evb_reply *channel,
                           size_t *length)
{
    const struct evb_partition *part = all->base.part;
    if (channel->length <= part->prefix_length ||
        strncmp(channel->text, part->prefix, part->prefix_length) != 0)
        return NULL;
    const char *type = channel->text + part->prefix_length;
    *length = channel->length - part->prefix_length;
    bool wanted =
        !all->pattern || evb_pattern_matches(all->pattern, strlen(all->pattern), type, *length);
    return wanted ? type : NULL;
}

/* ---- the result ---- */

static int by_name(const void *a, const void *b)
{
    return strcmp((*(struct row *const *)a)->name, (*(struct row *const *)b)->name);
}

static void put_row(struct evb_buf *out, const struct row *row)
{
    evb_buf_text(out, "{\"type\":");
    evb_json_quote(out, row->name, (size_t)(row->group - row->name) - 1);
    evb_buf_text(out, ",\"group\":");
    evb_json_quote(out, row->group, strlen(row->group));
    evb_buf_printf(out,
                   ",\"waiting\":%" PRId64 ",\"in_hand\":%" PRId64 ",\"again\":%" PRId64
                   ",\"dead\":%" PRId64 ",\"retrying\":%" PRId64 ",\"dead_dropped\":%" PRId64
                   ",\"paused\":%s,\"limit\":%" PRId64 ",\"members\":[%s]}",
                   row->waiting, row->in_hand, row->again, row->dead > 0 ? row->dead : 0,
                   row->retrying, row->dead_dropped, row->paused ? "true" : "false", row->limit,
                   row->members.length ? row->members.data : "");
    out->failed = out->failed || row->members.failed;
}

static void end(struct groups *all)
{
    struct evb_buf out;
    evb_buf_init(&out);
    if (all->count)
        qsort(all->rows, all->count, sizeof(struct row *), by_name);
    evb_buf_char(&out, '[');
    for (size_t i = 0; i < all->count; i++) {
        if (!all->rows[i]->exists && all->rows[i]->dead <= 0)
            continue;
        evb_buf_text(&out, out.length > 1 ? "," : "");
        put_row(&out, all->rows[i]);
    }
    evb_buf_char(&out, ']');
    char *text = evb_buf_take(&out);
    evb_admin_end(&all->base, text ? 0 : evb_fail_memory(), text);
}

/* ---- stages ---- */

static void enter(struct groups *all, enum stage stage)
{
    all->stage = stage;
    snprintf(all->cursor, sizeof all->cursor, "%s", stage == LETTERS ? "" : "0");
}

/* The registry's fields "(paused) GROUP:CHANNEL" and "(limit) GROUP:CHANNEL". False: no memory. */
static bool take_setting(struct groups *all, const char *field, const char *value)
{
    bool pauses = strncmp(field, "(paused) ", 9) == 0;
    const char *colon = strchr(field, ':');
    if (!colon || (!pauses && strncmp(field, "(limit) ", 8) != 0))
        return true;
    const struct evb_reply channel = {.text = colon + 1, .length = strlen(colon + 1)};
    size_t length;
    const char *group = strchr(field, ' ') + 1, *type = type_of(all, &channel, &length);
    struct row *row = type ? row_of(all, type, length, group, (size_t)(colon - group)) : NULL;
    if (row && pauses)
        row->paused = true;
    else if (row)
        row->limit = strtoll(value, NULL, 10);
    return row || !type;
}

/* {cursor, {channel, "group=until group=until", ...}} */
static bool take_registry(struct groups *all, const struct evb_reply *reply)
{
    const struct evb_reply *rows = reply->item[1];
    for (size_t i = 0; i + 1 < rows->count; i += 2) {
        size_t length, name;
        const char *type = type_of(all, rows->item[i], &length);
        const char *at = rows->item[i + 1]->text;
        if (!take_setting(all, rows->item[i]->text, at))
            return false;
        for (; type && (name = strcspn(at, "=")) && at[name]; at += strspn(at, " ")) {
            struct row *row = row_of(all, type, length, at, name);
            if (!row)
                return false;
            row->exists = true;
            at += strcspn(at, " ");
        }
    }
    snprintf(all->cursor, sizeof all->cursor, "%s", reply->item[0]->text);
    if (!strcmp(all->cursor, "0"))
        enter(all, GROUPS);
    return true;
}

/* {waiting, in hand, again, retrying, member, its entries, silent, ...} */
static bool take_group(struct groups *all, const struct evb_reply *reply)
{
    struct row *row = all->rows[all->looked++];
    row->waiting = reply->item[0]->integer;
    row->in_hand = reply->item[1]->integer;
    row->again = reply->item[2]->integer;
    row->retrying = reply->item[3]->integer;
    for (size_t i = 4; i + 2 < reply->count; i += 3) {
        evb_buf_text(&row->members, i > 4 ? ",{\"name\":" : "{\"name\":");
        evb_json_quote(&row->members, reply->item[i]->text, reply->item[i]->length);
        evb_buf_printf(&row->members, ",\"in_hand\":%lld,\"silent_ms\":%lld}",
                       reply->item[i + 1]->integer, reply->item[i + 2]->integer);
    }
    return !row->members.failed;
}

/* {cursor, {channel, group, dead, dropped}...} */
static bool take_letters(struct groups *all, const struct evb_reply *reply)
{
    for (size_t i = 1; i < reply->count; i++) {
        struct evb_reply *const *item = reply->item[i]->item;
        size_t length;
        const char *type = type_of(all, item[0], &length);
        struct row *row = type ? row_of(all, type, length, item[1]->text, item[1]->length) : NULL;
        if (type && !row)
            return false;
        if (row) {
            row->dead += item[2]->integer;
            row->dead_dropped += item[3]->integer;
        }
    }
    if (reply->item[0]->length) {
        snprintf(all->cursor, sizeof all->cursor, "%s", reply->item[0]->text);
        return true;
    }
    all->looked = all->count; /* groups with nothing but dead letters */
    enter(all, REGISTRY);
    all->base.part++;
    return true;
}

static bool is_tally(const struct evb_reply *reply)
{
    for (size_t i = 1; i < reply->count; i++) {
        const struct evb_reply *row = reply->item[i];
        if (row->kind != EVB_REPLY_ARRAY || row->count != 4)
            return false;
        for (size_t j = 0; j < 4; j++)
            if (row->item[j]->kind != (j < 2 ? EVB_REPLY_STRING : EVB_REPLY_INTEGER))
                return false;
    }
    return reply->count > 0 && reply->item[0]->kind == EVB_REPLY_STRING;
}

static bool is_good(const struct groups *all, const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY)
        return false;
    if (all->stage == LETTERS)
        return is_tally(reply);
    if (all->stage == REGISTRY)
        return reply->count == 2 && reply->item[0]->kind == EVB_REPLY_STRING &&
               reply->item[1]->kind == EVB_REPLY_ARRAY;
    for (size_t i = 0; i < reply->count; i++)
        if (reply->item[i]->kind != (i < 4 || i % 3 != 1 ? EVB_REPLY_INTEGER : EVB_REPLY_STRING))
            return false;
    return reply->count >= 4;
}

static void take(struct evb_admin *base, const struct evb_reply *reply)
{
    static bool (*const takes[])(struct groups *, const struct evb_reply *) = {
        [REGISTRY] = take_registry, [GROUPS] = take_group, [LETTERS] = take_letters};
    struct groups *all = groups_of(base);
    if (!is_good(all, reply)) {
        evb_admin_end(base, evb_fail(EVBUS_EPARSE, "protocol error: not the answer about groups"),
                      NULL);
        return;
    }
    if (!takes[all->stage](all, reply)) {
        evb_admin_end(base, evb_fail_memory(), NULL);
        return;
    }
    if (all->stage == GROUPS && all->looked == all->count)
        enter(all, LETTERS);
    if (base->part > all->last) {
        base->part = all->last;
        end(all);
    } else {
        evb_admin_go(base);
    }
}

static bool ask(struct evb_admin *base)
{
    struct groups *all = groups_of(base);
    struct evb_redis *redis = &base->part->redis;
    if (all->stage == REGISTRY) {
        if (base->interrupted)
            memcpy(all->cursor, "0", 2);
        const char *words[] = {
            "HSCAN", redis->stream.keys[EVB_KEY_GROUPS], all->cursor, "COUNT", "512", NULL};
        return evb_asks_send(&redis->asks, words, evb_admin_reply, base);
    }
    if (all->stage == LETTERS) {
        const char *words[] = {EVB_NUMBER(EVB_DEAD_KEYS), [EVB_DEAD_KEYS + 1] = base->part->prefix,
                               all->cursor};
        evb_stream_dead_keys(&redis->stream, words + 1);
        return evb_asks_call(&redis->asks, EVB_SCRIPT_TALLY, words, EVB_COUNT(words),
                             evb_admin_reply, base);
    }
    const struct row *row = all->rows[all->looked];
    int64_t idle_ms = evb_admin_silence_ms(base);
    size_t length = (size_t)(row->group - row->name) - 1;
    struct evb_buf name, key, line;
    evb_buf_init(&name);
    evb_buf_init(&key);
    evb_buf_init(&line);
    evb_buf_printf(&name, "%s:%s%.*s", row->group, base->part->prefix, (int)length, row->name);
    bool sent = !name.failed;
    if (sent) {
        evb_buf_printf(&key, "%s:%s", redis->stream.keys[EVB_KEY_GROUPS], name.data);
        evb_stream_key(&redis->stream, &line, "line", name.data);
        const char *exact[] = {"1", key.data, EVB_NUMBER(idle_ms)};
        const char *pattern[] = {"2", key.data, line.data, EVB_NUMBER(idle_ms)};
        bool is_exact = evb_pattern_check(row->name, length) == EVB_PATTERN_EXACT;
        sent =
            !key.failed && !line.failed &&
            evb_asks_call(&redis->asks, EVB_SCRIPT_GROUP, is_exact ? exact : pattern,
                          is_exact ? EVB_COUNT(exact) : EVB_COUNT(pattern), evb_admin_reply, base);
    }
    evb_buf_fini(&name);
    evb_buf_fini(&key);
    evb_buf_fini(&line);
    return sent;
}

/* ---- any thread ---- */

/* NULL: an error. */
static struct evb_admin *groups_new(struct evbus *bus, const char *pattern)
{
    struct groups *all = evb_admin_new(bus, sizeof *all);
    if (!all)
        return NULL;
    evb_map_init(&all->map);
    all->base.fini = fini;
    all->base.ask = ask;
    all->base.take = take;
    all->base.what = "groups cannot be looked at";
    all->base.rights = "+hscan +hget +xlen +xrange +xrevrange +xpending +xinfo|consumers";
    all->last = bus->partition + bus->partition->count - 1;
    enter(all, REGISTRY);
    int rc = pattern ? evb_pattern_check(pattern, strlen(pattern)) : 0;
    if (rc >= 0 && pattern && !(all->pattern = evb_strdup(pattern)))
        rc = evb_fail_memory();
    if (rc < 0) {
        evb_admin_free(&all->base);
        return NULL;
    }
    struct evb_partition *part =
        pattern ? evb_partition_of_pattern(bus->partition, pattern, strlen(pattern)) : NULL;
    if (part)
        all->base.part = all->last = part;
    return &all->base;
}

int evbus_groups_json_async(evbus *bus, const char *pattern, evbus_text_fn fn, void *user)
{
    if (bus && !fn)
        return evb_fail(EVBUS_EINVAL, "evbus_groups_json_async: no function to call (NULL)");
    struct evb_admin *call = groups_new(bus, pattern);
    if (!call)
        return evbus_last_code();
    call->show = fn;
    call->op.user = user;
    return evb_admin_post(call);
}

char *evbus_groups_json(evbus *bus, const char *pattern, int timeout_ms)
{
    char *text = NULL;
    struct evb_admin *call = groups_new(bus, pattern);
    if (call)
        evb_admin_wait(call, "evbus_groups_json", timeout_ms, &text);
    return text;
}
