/* group_index.c - the registry of groups, read by publishers. Loop only. */
#include "redis/group_index.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "config/config.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Clocks differ; and members that were cut off come first. */
enum { CHANNELS_MOST = 65536, BYTES_MOST = 16 << 20, LATE_MS = 60000, FORGOTTEN_MOST = 256 };

struct groups {           /* of a type */
    uint64_t call;        /* the last one that they were declared for */
    size_t count, length; /* of their streams' keys, which are words of a command */
    char words[];
};

static void on_page(const struct evb_reply *reply, void *user);

static const char *key_of(const struct evb_grouped *grouped)
{
    return grouped->stream->keys[EVB_KEY_GROUPS];
}

int evb_grouped_init(struct evb_grouped *grouped, struct evb_stream *stream, struct evb_asks *asks,
                     struct evb_log *log, const struct evb_grouped_hooks *hooks)
{
    *grouped = (struct evb_grouped){.asks = asks, .log = log, .hooks = *hooks};
    grouped->types.soonest_ms = INT64_MAX;
    if (!stream->keys[EVB_KEY_GROUPS])
        return 0;
    struct evb_buf name;
    evb_buf_init(&name);
    if (stream->set.sharded)
        evb_buf_printf(&name, "%sinbox:{%s}:groups", stream->set.key_prefix, stream->set.tag);
    else
        evb_buf_printf(&name, "%sinbox:groups", stream->set.key_prefix);
    grouped->control = evb_buf_take(&name);
    grouped->stream = stream;
    return grouped->control ? 0 : evb_fail_memory();
}

static void forget_types(struct evb_group_types *types)
{
    evb_map_fini(&types->map, evb_free);
    *types = (struct evb_group_types){.soonest_ms = INT64_MAX};
}

void evb_grouped_fini(struct evb_grouped *grouped)
{
    forget_types(&grouped->types);
    forget_types(&grouped->next);
    evb_free(grouped->control);
    grouped->control = NULL;
}

void evb_grouped_lost(struct evb_grouped *grouped)
{
    grouped->known = grouped->anew = false;
}

bool evb_grouped_is_known(const struct evb_grouped *grouped)
{
    return !grouped->stream || grouped->known;
}

/* ---- what is known ---- */

static struct groups *groups_of(const struct evb_grouped *grouped, const struct evb_item *item)
{
    return grouped->types.map.count
               ? evb_map_get(&grouped->types.map, item->channel.ptr, item->channel.length)
               : NULL;
}

size_t evb_grouped_count(const struct evb_item *item, void *user)
{
    const struct evb_grouped *grouped = user;
    const struct groups *groups = groups_of(grouped, item);
    return groups ? groups->count : grouped->types.all;
}

void evb_grouped_declare(struct evb_grouped *grouped, struct evb_item *const items[], size_t count,
                         struct evb_keys *keys)
{
    const struct evb_group_types *types = &grouped->types;
    grouped->calls++;
    for (size_t i = 0; (types->map.count || types->all) && i < count; i++) {
        struct groups *groups = groups_of(grouped, items[i]);
        items[i]->grouped = groups || types->all;
        if (!groups || groups->call == grouped->calls)
            continue;
        groups->call = grouped->calls;
        keys->count += groups->count;
        evb_buf_add(&keys->words, groups->words, groups->length);
    }
}

/* False: there is no room for them. `words` is the caller's. */
static bool put(struct evb_group_types *types, struct evb_text channel, const struct evb_buf *words,
                size_t count)
{
    struct groups *old = evb_map_get(&types->map, channel.ptr, channel.length);
    size_t bytes = types->bytes - (old ? old->length : 0) + words->length;
    if (words->failed || bytes > BYTES_MOST || (!old && types->map.count >= CHANNELS_MOST))
        return false;
    struct groups *groups = evb_alloc(sizeof *groups + words->length);
    if (!groups || evb_map_put(&types->map, channel.ptr, channel.length, groups) != 0) {
        evb_free(groups);
        return false;
    }
    groups->call = 0;
    groups->count = count;
    groups->length = words->length;
    memcpy(groups->words, words->data, words->length);
    types->bytes = bytes;
    evb_free(old);
    return true;
}

static void add_stream(const struct evb_grouped *grouped, struct evb_buf *words,
                       struct evb_text group, struct evb_text channel)
{
    const char *registry = key_of(grouped);
    size_t length = strlen(registry) + group.length + channel.length + 2;
    evb_buf_printf(words, "$%zu\r\n%s:", length, registry);
    evb_buf_add(words, group.ptr, group.length);
    evb_buf_char(words, ':');
    evb_buf_add(words, channel.ptr, channel.length);
    evb_buf_text(words, "\r\n");
}

/* A row of the registry: "group=until group=until". Takes for a group what append.lua does. */
static bool take_row(const struct evb_grouped *grouped, struct evb_group_types *types,
                     const struct evb_reply *channel, const struct evb_reply *row)
{
    struct evb_text type = {channel->text, (uint32_t)channel->length};
    struct evb_buf words;
    size_t count = 0;
    const char *name = row->text, *end = row->text + row->length;
    evb_buf_init(&words);
    for (const char *at = name; at < end; at++) {
        if (*at != ' ' && *at != '=')
            continue;
        if (*at == '=' && at > name) {
            int64_t until_ms = strtoll(at + 1, NULL, 10);
            if (until_ms < types->soonest_ms)
                types->soonest_ms = until_ms;
            add_stream(grouped, &words, (struct evb_text){name, (uint32_t)(at - name)}, type);
            count++;
        }
        name = at + 1;
    }
    bool taken = count == 0 || put(types, type, &words, count);
    evb_buf_fini(&words);
    return taken;
}

static void add_group(const struct evb_grouped *grouped, struct evb_group_types *types,
                      const char *channel, const char *group)
{
    struct evb_text type = {channel, (uint32_t)strlen(channel)};
    const struct groups *old = evb_map_get(&types->map, channel, type.length);
    struct evb_buf words;
    evb_buf_init(&words);
    add_stream(grouped, &words, (struct evb_text){group, (uint32_t)strlen(group)}, type);
    bool there = old && !words.failed && memmem(old->words, old->length, words.data, words.length);
    if (old)
        evb_buf_add(&words, old->words, old->length);
    if (!there && !put(types, type, &words, old ? old->count + 1 : 1))
        types->all = true;
    evb_buf_fini(&words);
}

/* Pages that are being read may be from before it. */
void evb_grouped_add(struct evb_grouped *grouped, const char *channel, const char *group)
{
    add_group(grouped, &grouped->types, channel, group);
    if (grouped->reading)
        add_group(grouped, &grouped->next, channel, group);
}

/* {"GROUPS", channel, row, channel, row} */
static bool tells_groups(const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY || reply->count < 3 || reply->count % 2 == 0)
        return false;
    for (size_t i = 0; i < reply->count; i++)
        if (reply->item[i]->kind != EVB_REPLY_STRING)
            return false;
    return strcmp(reply->item[0]->text, "GROUPS") == 0;
}

/* Where there are too many to know, all others make room. They are learned again when they are
 * needed. */
static void learn(const struct evb_grouped *grouped, struct evb_group_types *types,
                  struct evb_reply *const row[2])
{
    int64_t soonest_ms = types->soonest_ms;
    if (take_row(grouped, types, row[0], row[1]))
        return;
    forget_types(types);
    types->all = true;
    types->soonest_ms = soonest_ms;
    take_row(grouped, types, row[0], row[1]);
}

bool evb_grouped_learn(struct evb_grouped *grouped, const struct evb_reply *reply)
{
    if (!tells_groups(reply))
        return false;
    for (size_t i = 1; i < reply->count; i += 2) {
        learn(grouped, &grouped->types, reply->item + i);
        if (grouped->reading)
            learn(grouped, &grouped->next, reply->item + i);
    }
    return true;
}

/* ---- reading ---- */

static void ask_page(struct evb_grouped *grouped, const char *cursor)
{
    const char *words[] = {"HSCAN", key_of(grouped), cursor, "COUNT", "500", NULL};
    grouped->reading = evb_asks_send(grouped->asks, words, on_page, grouped);
    evb_link_flush(grouped->asks->link); /* nobody else does before it is READY */
}

static void begin(struct evb_grouped *grouped)
{
    forget_types(&grouped->next);
    grouped->anew = false;
    ask_page(grouped, "0");
}

void evb_grouped_read(struct evb_grouped *grouped)
{
    if (grouped->reading)
        grouped->anew = true;
    else if (grouped->stream)
        begin(grouped);
}

static void finish(struct evb_grouped *grouped)
{
    bool first = !grouped->known;
    forget_types(&grouped->types);
    grouped->types = grouped->next;
    grouped->next = (struct evb_group_types){.soonest_ms = INT64_MAX};
    grouped->known = true;
    if (first)
        grouped->hooks.known(grouped->hooks.user);
}

/* {next cursor, {channel, groups, channel, groups}} */
static bool is_page(const struct evb_reply *reply)
{
    if (reply->kind != EVB_REPLY_ARRAY || reply->count != 2 ||
        reply->item[0]->kind != EVB_REPLY_STRING || reply->item[1]->kind != EVB_REPLY_ARRAY ||
        reply->item[1]->count % 2 != 0)
        return false;
    for (size_t i = 0; i < reply->item[1]->count; i++)
        if (reply->item[1]->item[i]->kind != EVB_REPLY_STRING)
            return false;
    return true;
}

static void refuse(struct evb_grouped *grouped, const char *error)
{
    char text[EVB_RIGHT_TEXT];
    if (evb_error_is(error, EVB_ERROR_RETRY)) {
        snprintf(text, sizeof text, "who has groups cannot be read: %.200s", error);
        grouped->anew = true; /* with the next heartbeat */
        if (!grouped->known)
            grouped->hooks.failed(EVBUS_EAWAY, text, grouped->hooks.user);
        return;
    }
    bool first = !grouped->known;
    grouped->known = true;
    if (evb_error_is(error, EVB_ERROR_MISSING))
        snprintf(text, sizeof text, "the server has no HSCAN");
    else
        snprintf(text, sizeof text, "the user needs +hscan and ~%s", key_of(grouped));
    evb_lacks_tell(grouped->hooks.lacks, EVB_LACK_GROUPS, text);
    if (first)
        grouped->hooks.known(grouped->hooks.user);
}

static void on_page(const struct evb_reply *reply, void *user)
{
    struct evb_grouped *grouped = user;
    grouped->reading = false;
    if (!reply)
        return;
    if (reply->kind == EVB_REPLY_ERROR) {
        refuse(grouped, reply->text);
        return;
    }
    if (!is_page(reply)) {
        grouped->hooks.failed(EVBUS_EPARSE, "protocol error: not the answer to HSCAN",
                              grouped->hooks.user);
        return;
    }
    const struct evb_reply *rows = reply->item[1];
    for (size_t i = 0; i < rows->count;
         i += 2) /* that without a channel says that there are some */
        if (rows->item[i]->length &&
            !take_row(grouped, &grouped->next, rows->item[i], rows->item[i + 1]))
            grouped->next.all = true;
    if (strcmp(reply->item[0]->text, "0") != 0) {
        ask_page(grouped, reply->item[0]->text);
        return;
    }
    bool anew = grouped->anew;
    finish(grouped);
    if (anew)
        begin(grouped);
}

/* ---- groups without members ---- */

static bool is_triples(const struct evb_reply *reply, enum evb_reply_kind third)
{
    if (!reply || reply->kind != EVB_REPLY_ARRAY || reply->count % 3 != 0)
        return false;
    for (size_t i = 0; i < reply->count; i++)
        if (reply->item[i]->kind != (i % 3 == 2 ? third : EVB_REPLY_STRING))
            return false;
    return true;
}

static void on_forgotten(const struct evb_reply *reply, void *user)
{
    struct evb_grouped *grouped = user;
    grouped->forgetting = false;
    if (!is_triples(reply, EVB_REPLY_INTEGER))
        return; /* again with a heartbeat */
    for (size_t i = 0; i < reply->count; i += 3)
        grouped->hooks.gone(&(struct evb_lost_group){reply->item[i]->text, reply->item[i + 1]->text,
                                                     reply->item[i + 2]->integer},
                            grouped->hooks.user);
    evb_grouped_read(grouped);
}

static bool forget(struct evb_grouped *grouped, const struct evb_reply *due, evb_ask_fn fn)
{
    size_t count = due ? due->count / 3 : 0;
    const char *words[FORGOTTEN_MOST + 4] = {EVB_NUMBER((int64_t)count + 1), key_of(grouped)};
    for (size_t i = 0; i < count; i++)
        words[2 + i] = due->item[3 * i + 2]->text;
    words[2 + count] = grouped->control;
    words[3 + count] = EVB_NUMBER(LATE_MS);
    return evb_asks_call(grouped->asks, EVB_SCRIPT_FORGET, words, count + 4, fn, grouped);
}

/* Which groups are due: the next call declares their streams. */
static void on_due(const struct evb_reply *reply, void *user)
{
    struct evb_grouped *grouped = user;
    grouped->forgetting = false;
    if (!is_triples(reply, EVB_REPLY_STRING) || reply->count / 3 > FORGOTTEN_MOST)
        return;
    if (reply->count)
        grouped->forgetting = forget(grouped, reply, on_forgotten);
    else
        evb_grouped_read(grouped);
}

void evb_grouped_beat(struct evb_grouped *grouped)
{
    if (!grouped->stream || grouped->asks->barred[0])
        return;
    if (grouped->deaf || grouped->anew)
        evb_grouped_read(grouped);
    int64_t now_ms = evb_clock_us() / 1000;
    if (grouped->forgetting || now_ms - LATE_MS < grouped->types.soonest_ms ||
        grouped->stream->no_script || grouped->stream->set.role == EVB_ROLE_OBSERVER)
        return;
    grouped->forgetting = forget(grouped, NULL, on_due);
}
