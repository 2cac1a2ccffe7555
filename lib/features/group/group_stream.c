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
    wire->stream = stream;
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
    struct evb_buf key = {0};
    evb_buf_printf(&key, "%s:%s:%s", wire->stream->keys[EVB_KEY_GROUPS], group, channel);
    name->channel = evb_strdup(channel);
    name->group = evb_strdup(group);
    name->key = evb_buf_take(&key);
    name->retry = name->channel && name->group ? evb_group_key(wire, name, "retry", NULL) : NULL;
    if (name->key && name->retry)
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

char *evb_group_key(const struct evb_group_wire *wire, const struct evb_group_name *name,
                    const char *kind, const char *suffix)
{
    struct evb_buf key = {0};
    evb_stream_key(wire->stream, &key, kind, name->group);
    evb_buf_printf(&key, ":%s%s%s", name->channel, suffix ? ":" : "", suffix ? suffix : "");
    return evb_buf_take(&key);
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
