/* group_stream.c - a group's names and commands. Loop only. */
#include "features/group/group_stream.h"
#include "base/alloc.h"
#include "base/err.h"
#include <stdlib.h>
#include <string.h>

int evb_group_wire_init(struct evb_group_wire *wire, struct evb_stream *stream, const char *node)
{
    struct evb_buf bell = {0};
    evb_buf_printf(&bell, "%s@%s", stream->keys[EVB_KEY_GROUPS], node);
    struct evb_buf finished = {0}, count = {0};
    evb_buf_printf(&finished, "%s" EVB_FINISHED_SUFFIX, stream->keys[EVB_KEY_GROUPS]);
    evb_buf_printf(&count, "%s" EVB_FINISHED_SUFFIX ":%s", stream->keys[EVB_KEY_GROUPS], node);
    wire->stream = stream;
    wire->bell = evb_buf_take(&bell);
    wire->finished = evb_buf_take(&finished);
    wire->finished_count = evb_buf_take(&count);
    return wire->bell && wire->finished && wire->finished_count ? 0 : evb_fail_memory();
}

void evb_group_wire_fini(struct evb_group_wire *wire)
{
    evb_free(wire->bell);
    evb_free(wire->finished);
    evb_free(wire->finished_count);
    wire->bell = wire->finished = wire->finished_count = NULL;
}

int evb_group_name_init(struct evb_group_name *name, const struct evb_group_wire *wire,
                        const char *channel, const char *group)
{
    struct evb_buf key = {0};
    evb_buf_printf(&key, "%s:%s:%s", wire->stream->keys[EVB_KEY_GROUPS], group, channel);
    name->channel = evb_strdup(channel);
    name->group = evb_strdup(group);
    name->key = evb_buf_take(&key);
    name->retry = name->channel && name->group ? evb_group_key(wire, name, "retry", NULL) : NULL;
    name->reasons = name->retry ? evb_group_key(wire, name, "reason", NULL) : NULL;
    name->returns = name->reasons ? evb_group_key(wire, name, "retry:returns", NULL) : NULL;
    if (name->key && name->returns)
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
    evb_free(name->reasons);
    evb_free(name->returns);
    *name = (struct evb_group_name){0};
}

char *evb_group_key(const struct evb_group_wire *wire, const struct evb_group_name *name,
                    const char *kind, const char *suffix)
{
    struct evb_buf key = {0};
    evb_stream_key(wire->stream, &key, kind, name->group);
    evb_buf_printf(&key, ":%s%s%s", name->channel, suffix ? ":" : "", suffix ? suffix : "");
    return evb_buf_take(&key);
}

void evb_group_read(const struct evb_group_wire *wire, struct evb_buf *out, const char *const key[],
                    size_t count, int64_t most, int64_t block_ms)
{
    struct evb_words words = {0};
    EVB_WORDS(&words, "XREADGROUP", "GROUP", EVB_GROUP, wire->consumer, "COUNT", EVB_NUMBER(most));
    if (block_ms > 0)
        EVB_WORDS(&words, "BLOCK", EVB_NUMBER(block_ms));
    EVB_WORDS(&words, "STREAMS");
    evb_words_list(&words, key, count);
    if (block_ms > 0 && !wire->bell_retry_ms)
        EVB_WORDS(&words, wire->bell, ">");
    for (size_t i = 0; i < count; i++)
        EVB_WORDS(&words, ">");
    evb_buf_printf(out, "*%zu\r\n", words.count);
    evb_buf_add(out, words.encoded.data, words.encoded.length);
    out->failed |= words.encoded.failed;
    evb_buf_fini(&words.encoded);
}

static const char *field_at(const struct evb_reply *fields, size_t at) /* NULL: there is none */
{
    return fields->count > at && evb_reply_fits(fields->item[at], "$") ? fields->item[at]->text
                                                                       : NULL;
}

static int number_of(const char *text)
{
    int number = text ? atoi(text) : 0;
    return number < 0 || number > INT32_MAX - 1 ? 0 : number;
}

bool evb_group_entry_read(struct evb_group_entry *entry, const struct evb_reply *reply)
{
    *entry = (struct evb_group_entry){0};
    if (!evb_reply_fits(reply, "[$.]"))
        return false;
    const struct evb_reply *fields = reply->item[1];
    entry->id = reply->item[0]->text;
    entry->key = field_at(fields, 7);
    if (!evb_reply_fits(fields, "[$$*.]") || strcmp(fields->item[0]->text, "e") != 0)
        return false;
    entry->envelope = fields->item[1];
    entry->attempts = number_of(field_at(fields, 3));
    entry->doubt = number_of(field_at(fields, 5));
    return true;
}
