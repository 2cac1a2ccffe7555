/* digest.c - see digest.h. The hash is FNV-1a. */
#include "event/digest.h"
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define OFFSET_BASIS UINT64_C(0xcbf29ce484222325)
#define PRIME        UINT64_C(0x100000001b3)

static uint64_t add_bytes(uint64_t hash, const char *bytes, size_t length)
{
    for (size_t i = 0; i < length; i++)
        hash = (hash ^ (unsigned char)bytes[i]) * PRIME;
    return hash;
}

static uint64_t add_field(uint64_t hash, struct evb_text field)
{
    return add_bytes(add_bytes(hash, field.ptr, field.length), "", 1);
}

static void write_hash(uint64_t hash, char out[EVB_DIGEST_TEXT])
{
    snprintf(out, EVB_DIGEST_TEXT, "%016" PRIx64, hash);
}

void evb_digest_message(const char *text, size_t length, char out[EVB_DIGEST_TEXT])
{
    write_hash(add_bytes(OFFSET_BASIS, text, length), out);
}

/* A timestamp is an attribute in a CloudEvent, or if it cannot be parsed. */
static bool describes_attempt(const struct evb_attr *attr)
{
    const char *name = attr->name.ptr;
    return !strcmp(name, "timestamp") || !strcmp(name, "traceparent") ||
           !strcmp(name, "tracestate");
}

uint64_t evb_digest_content(const evbus_event *event)
{
    uint64_t hash = event->data.ptr ? add_field(OFFSET_BASIS, event->data) : OFFSET_BASIS;

    for (uint32_t i = 0; i < event->attr_count; i++)
        if (!describes_attempt(&event->attrs[i]))
            hash = add_field(add_field(hash, event->attrs[i].name), event->attrs[i].value);
    return hash;
}

const char *evb_digest_of(const evbus_event *event, char room[EVB_DIGEST_TEXT])
{
    if (event->has_digest || event->node.ptr || !event->id.ptr)
        return evb_event_digest(event);
    write_hash(evb_digest_content(event), room);
    return room;
}
