/* resent.c - see resent.h. */
#include "event/resent.h"
#include "event/codec_scan.h"
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* Readers take everything after `data` for the data, and scripts expect the id after the sequence
 * number. No string contains an unescaped quote, so the first match is the member. */
void evb_resent_insert(struct evb_buf *buf, size_t offset, struct evb_resent mark)
{
    static const char key[] = ",\"type\":";
    char member[80];
    if (buf->failed)
        return;
    const char *type = memmem(buf->data + offset, buf->length - offset, key, sizeof key - 1);
    if (!type)
        return;

    size_t at = (size_t)(type - buf->data), rest = buf->length - at;
    size_t length = (size_t)snprintf(member, sizeof member,
                                     ",\"" EVB_RESENT_KEY "\":\"%" PRId64 " %" PRId64 "\"",
                                     mark.first_ms, mark.last_ms);
    evb_buf_add(buf, member, length);
    if (buf->failed)
        return;
    memmove(buf->data + at + length, buf->data + at, rest);
    memcpy(buf->data + at, member, length);
}

struct evb_resent evb_resent_of(const evbus_event *event)
{
    char *rest;
    int64_t first_ms = strtoll(event->resent, &rest, 10);
    return (struct evb_resent){first_ms, strtoll(rest, NULL, 10)};
}
