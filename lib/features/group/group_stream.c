/* group_stream.c - a group's names and commands. Loop only. */
#include "features/group/group_stream.h"
#include "base/alloc.h"
#include "base/err.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BEATS = 4 }; /* of a member, before it is taken for gone */

int evb_group_wire_init(struct evb_group_wire *wire, struct evb_stream *stream,
                        struct evb_asks *asks, const char *node)
{
    struct evb_buf bell;
    evb_buf_init(&bell);
    evb_buf_printf(&bell, "%s@%s", stream->keys[EVB_KEY_GROUPS], node);
    wire->stream = stream;
    wire->asks = asks;
    wire->bell = evb_buf_take(&bell);
    return wire->bell ? 0 : evb_fail_memory();
}

void evb_group_wire_fini(struct evb_group_wire *wire)
{
    evb_free(wire->bell);
    wire->bell = NULL;
}

int evb_group_name_init(struct evb_group_name *name, const struct evb_group_wire *wire,
                        const char *channel, const char *group)
{
    struct evb_buf key;
    evb_buf_init(&key);
    evb_buf_printf(&key, "%s:%s:%s", wire->stream->keys[EVB_KEY_GROUPS], group, channel);
    name->channel = evb_strdup(channel);
    name->group = evb_strdup(group);
    name->key = evb_buf_take(&key);
    evb_buf_init(&key);
    evb_stream_key(wire->stream, &key, "retry", group);
    evb_buf_printf(&key, ":%s", channel);
    name->retry = evb_buf_take(&key);
    if (name->channel && name->group && name->key && name->retry)
        return 0;
    evb_group_name_fini(name);
    return evb_fail_memory();
}

void evb_group_name_fini(struct evb_group_name *name)
{
    evb_free(name->channel);
    evb_free(name->group);
    evb_free(name->key);
    evb_free(name->retry);
    *name = (struct evb_group_name){0};
}

bool evb_group_announce(const struct evb_group_wire *wire, const struct evb_group_name *name,
                        const char *feed, evb_ask_fn fn, void *user)
{
    int64_t beats_ms = wire->beat_ms * BEATS;
    char *const *keys = wire->stream->keys;
    bool backfills = name->epoch[0] && evb_stream_is_on(wire->stream);
    const char *arguments[] = {name->channel,
                               name->group,
                               EVB_NUMBER(wire->ttl_ms > beats_ms ? wire->ttl_ms : beats_ms),
                               wire->control,
                               EVB_NUMBER(beats_ms + 60000),
                               wire->consumer,
                               name->epoch,
                               feed ? "pattern" : ""};
    const char *words[6 + EVB_COUNT(arguments)] = {backfills ? "5" : "3",
                                                   keys[EVB_KEY_GROUPS],
                                                   name->key,
                                                   wire->bell,
                                                   keys[EVB_KEY_STATE],
                                                   feed ? feed : keys[EVB_KEY_STREAM]};
    size_t head = backfills ? 6 : 4, count = EVB_COUNT(arguments) - (backfills ? 0 : 2);
    memcpy(words + head, arguments, count * sizeof *arguments);
    return evb_asks_call(wire->asks, EVB_SCRIPT_MEMBER, words, head + count, fn, user);
}

bool evb_group_settle(const struct evb_group_wire *wire, const char *key, const char *const entry[],
                      size_t count, evb_ask_fn fn, void *user)
{
    const char *words[EVB_GROUP_BATCH + 2] = {"1", key};
    memcpy(words + 2, entry, count * sizeof *entry);
    return evb_asks_call(wire->asks, EVB_SCRIPT_SETTLE, words, count + 2, fn, user);
}

bool evb_group_free(const struct evb_group_wire *wire, const char *key, const char *line,
                    const struct evb_group_hand *const hand[], size_t count, evb_ask_fn fn,
                    void *user)
{
    const char *words[2 * EVB_GROUP_BATCH + 4] = {"2", key, line, wire->consumer};
    for (size_t i = 0; i < count; i++) {
        words[4 + 2 * i] = hand[i]->id;
        words[5 + 2 * i] = hand[i]->key;
    }
    return evb_asks_call(wire->asks, EVB_SCRIPT_FREED, words, 2 * count + 4, fn, user);
}

bool evb_group_requeue(const struct evb_group_wire *wire, const struct evb_group_name *name,
                       const struct evb_group_hand *const hand[], const enum evb_group_back how[],
                       size_t count, evb_ask_fn fn, void *user)
{
    char number[EVB_GROUP_BATCH][3][28];
    bool delays = false;
    for (size_t i = 0; i < count; i++)
        delays = delays || evb_back_is_delayed(how[i]);
    const char *words[4 * EVB_GROUP_BATCH + 4] = {delays ? "2" : "1", name->key, name->retry};
    size_t at = delays ? 3 : 2;
    for (size_t i = 0; i < count; i++) {
        int64_t idle_ms = hand[i]->idle_ms ? hand[i]->idle_ms : wire->idle_ms;
        if (how[i] == EVB_BACK_TOO_BIG)
            snprintf(number[i][0], sizeof number[i][0], "(>%zu)", wire->max_data);
        else
            snprintf(number[i][0], sizeof number[i][0], "%d", (int)how[i]);
        snprintf(number[i][1], sizeof number[i][1], "%d", hand[i]->times);
        snprintf(number[i][2], sizeof number[i][2], "%" PRId64, idle_ms);
        words[at++] = hand[i]->id;
        for (size_t n = 0; n < 3; n++)
            words[at++] = number[i][n];
    }
    if (delays)
        words[at++] = wire->control;
    return evb_asks_call(wire->asks, EVB_SCRIPT_REQUEUE, words, at, fn, user);
}

static bool take_over(const struct evb_group_wire *wire, const char *key, const char *from,
                      const char *taker, const char *leaver, int64_t grace_ms, evb_ask_fn fn,
                      void *user)
{
    const char *words[] = {
        "1",   key,    EVB_NUMBER(wire->idle_ms), from,
        taker, leaver, EVB_NUMBER(grace_ms),      EVB_NUMBER((int64_t)wire->max_data)};
    return evb_asks_call(wire->asks, EVB_SCRIPT_TAKEOVER, words, EVB_COUNT(words), fn, user);
}

bool evb_group_takeover(const struct evb_group_wire *wire, const char *key, const char *from,
                        bool room, int64_t grace_ms, evb_ask_fn fn, void *user)
{
    return take_over(wire, key, from, room ? wire->consumer : "", "", grace_ms, fn, user);
}

bool evb_group_leave(const struct evb_group_wire *wire, const char *key, evb_ask_fn fn, void *user)
{
    return take_over(wire, key, "", "", wire->consumer, 0, fn, user);
}

bool evb_group_found_read(struct evb_group_found *found, const struct evb_reply *reply)
{
    static const enum evb_reply_kind kinds[] = {
        EVB_REPLY_INTEGER, EVB_REPLY_INTEGER, EVB_REPLY_STRING, EVB_REPLY_INTEGER,
        EVB_REPLY_STRING,  EVB_REPLY_INTEGER, EVB_REPLY_INTEGER};
    *found = (struct evb_group_found){0};
    if (reply->kind != EVB_REPLY_ARRAY || (reply->count != 4 && reply->count != 7))
        return false;
    for (size_t i = 0; i < reply->count; i++)
        if (reply->item[i]->kind != kinds[i])
            return false;
    found->moved = reply->item[0]->integer;
    found->next = reply->item[2]->text;
    found->waits = reply->item[3]->integer != 0;
    if (reply->count == 4)
        return true;
    snprintf(found->hand.id, sizeof found->hand.id, "%s", reply->item[4]->text);
    found->hand.times = (int)reply->item[5]->integer;
    found->hand.idle_ms = reply->item[6]->integer;
    return true;
}

bool evb_group_fetch(const struct evb_group_wire *wire, const char *key, const char *entry,
                     evb_ask_fn fn, void *user)
{
    const char *words[] = {"XRANGE", key, entry, entry, NULL};
    return evb_asks_send(wire->asks, words, fn, user);
}

bool evb_group_renew(const struct evb_group_wire *wire, const char *key, const char *const entry[],
                     size_t count, evb_ask_fn fn, void *user)
{
    const char *words[EVB_GROUP_BATCH + 7] = {"XCLAIM", key, EVB_GROUP, wire->consumer, "0"};
    memcpy(words + 5, entry, count * sizeof *entry);
    words[5 + count] = "JUSTID";
    return evb_asks_send(wire->asks, words, fn, user);
}

bool evb_group_hold(const struct evb_group_wire *wire, const char *key, const char *const entry[],
                    size_t count, evb_ask_fn fn, void *user)
{
    const char *words[EVB_GROUP_BATCH + 3] = {"1", key, wire->consumer};
    memcpy(words + 3, entry, count * sizeof *entry);
    return evb_asks_call(wire->asks, EVB_SCRIPT_HELD, words, count + 3, fn, user);
}

bool evb_group_own(const struct evb_group_wire *wire, const char *key, int64_t idle_ms,
                   evb_ask_fn fn, void *user)
{
    const char *words[] = {"XPENDING",          key, EVB_GROUP, "IDLE",
                           EVB_NUMBER(idle_ms), "-", "+",       EVB_NUMBER(EVB_GROUP_OWN),
                           wire->consumer,      NULL};
    return evb_asks_send(wire->asks, words, fn, user);
}

bool evb_group_ring(const struct evb_group_wire *wire, evb_ask_fn fn, void *user)
{
    const char *words[] = {"1", wire->bell};
    return evb_asks_call(wire->asks, EVB_SCRIPT_RING, words, EVB_COUNT(words), fn, user);
}

bool evb_group_unbell(const struct evb_group_wire *wire, evb_ask_fn fn, void *user)
{
    const char *words[] = {"PEXPIRE", wire->bell, "0", NULL};
    return evb_asks_send(wire->asks, words, fn, user);
}

static void put_word(struct evb_buf *out, const char *word)
{
    evb_script_word(out, word, strlen(word));
}

void evb_group_read(const struct evb_group_wire *wire, struct evb_buf *out, const char *const key[],
                    size_t count, int64_t most, int64_t block_ms)
{
    size_t streams = count + (block_ms > 0);
    evb_buf_printf(out, "*%zu\r\n", (block_ms > 0 ? 9 : 7) + 2 * streams);
    put_word(out, "XREADGROUP");
    put_word(out, "GROUP");
    put_word(out, EVB_GROUP);
    put_word(out, wire->consumer);
    put_word(out, "COUNT");
    evb_script_number(out, most);
    if (block_ms > 0) {
        put_word(out, "BLOCK");
        evb_script_number(out, block_ms);
    }
    put_word(out, "STREAMS");
    for (size_t i = 0; i < count; i++)
        put_word(out, key[i]);
    if (block_ms > 0)
        put_word(out, wire->bell);
    for (size_t i = 0; i < streams; i++)
        put_word(out, ">");
}

static int number_of(const struct evb_reply *fields, size_t at)
{
    bool there = fields->count > at && fields->item[at]->kind == EVB_REPLY_STRING;
    int number = there ? atoi(fields->item[at]->text) : 0;
    return number < 0 || number > INT32_MAX - 1 ? 0 : number;
}

bool evb_group_entry_read(struct evb_group_entry *entry, const struct evb_reply *reply)
{
    *entry = (struct evb_group_entry){0};
    if (reply->kind != EVB_REPLY_ARRAY || reply->count != 2 ||
        reply->item[0]->kind != EVB_REPLY_STRING)
        return false;
    const struct evb_reply *fields = reply->item[1];
    entry->id = reply->item[0]->text;
    if (fields->kind == EVB_REPLY_ARRAY && fields->count > 7 &&
        fields->item[7]->kind == EVB_REPLY_STRING)
        entry->key = fields->item[7]->text;
    if (fields->kind != EVB_REPLY_ARRAY || fields->count < 2 ||
        fields->item[1]->kind != EVB_REPLY_STRING || strcmp(fields->item[0]->text, "e") != 0)
        return false;
    entry->envelope = fields->item[1];
    entry->attempts = number_of(fields, 3);
    entry->doubt = number_of(fields, 5);
    return true;
}
