/* system.c - see system.h. */
#include "event/system.h"
#include "base/json.h"
#include "base/sha1.h"
#include "event/codec_write.h"
#include <stdio.h>
#include <string.h>

void evb_system_init(struct evb_system *system, int database, const char *key_prefix)
{
    char number[16], digest[EVB_SHA1_TEXT];
    struct evb_sha1 sha;
    evb_sha1_init(&sha);
    evb_sha1_add(&sha, number, (size_t)snprintf(number, sizeof number, "%d ", database));
    evb_sha1_add(&sha, key_prefix, strlen(key_prefix));
    evb_sha1_end(&sha, digest);

    snprintf(system->name, sizeof system->name, "%.*s", EVB_SYSTEM_LENGTH, digest);
    snprintf(system->member, sizeof system->member, EVB_SYSTEM_KEY "%s\"", system->name);
}

/* Skips `text`, and then `more` bytes. NULL on a mismatch, or if `p` is NULL. */
static inline const char *skip(const char *p, const char *end, const char *text, size_t more)
{
    size_t length = strlen(text);
    if (!p || (size_t)(end - p) < length + more || memcmp(p, text, length) != 0)
        return NULL;
    return p + length + more;
}

size_t evb_system_offset(const char *message, size_t length)
{
    const char *end = message + length;
    const char *node_end = skip(message, end, "{\"node\":\"", EVB_NODE_LENGTH);
    const char *key = skip(node_end, end, "\",\"local\":true,", 0);
    if (!key)
        key = skip(node_end, end, "\",\"local\":false,", 0);

    const char *next = skip(key, end, "\"seq\":", EVB_SEQ_WIDTH + 1);
    if (!next)
        next = skip(key, end, "\"evbusseq\":\"", EVB_SEQ_WIDTH + 2);
    return next ? (size_t)(next - message) : 0;
}

size_t evb_system_skip_correlation(const char *members, size_t length)
{
    const char *why, *end = members + length;
    const char *value = skip(members, end, "\"correlationId\":", 0);
    const char *next = value ? evb_json_skip(value, end, &why) : NULL;
    return next ? (size_t)(next - members) : 0;
}

/* `id` follows the first quote of a bundle's list. Returns where the name would be, or NULL. */
static const char *enter_bundle(const char *id, const char *end)
{
    const char *quote = memchr(id, '"', (size_t)(end - id));
    const char *brace = quote ? memchr(quote, '{', (size_t)(end - quote)) : NULL;
    if (!brace)
        return NULL;
    const char *members = brace + 1;
    size_t before = evb_system_skip_correlation(members, (size_t)(end - members));
    return before ? skip(members + before, end, ",", 0) : members;
}

const char *evb_system_find(const char *message, size_t length)
{
    size_t offset = evb_system_offset(message, length);
    if (!offset)
        return NULL;
    const char *end = message + length, *member = message + offset;
    const char *id = skip(member, end, "\"eventId\":[\"", 0);
    if (id)
        member = enter_bundle(id, end);

    const char *next = skip(member, end, EVB_SYSTEM_KEY, EVB_SYSTEM_LENGTH + 1);
    return next ? next - EVB_SYSTEM_LENGTH - 1 : NULL;
}
