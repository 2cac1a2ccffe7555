/* pack.c - a batch of events as one block of bytes, so that a binding crosses into C once per batch
 * and not once per field. The layout is in evbus_events_pack(3). Any thread. */
#include "base/buf.h"
#include "base/err.h"
#include "base/json.h"
#include "event/event.h"

/* Counts every byte, and stores those that fit. */
struct writer {
    char *buffer;
    size_t room, length;
    struct evb_buf quoted; /* scratch space for text that needs escapes */
};

static inline void put(struct writer *out, const void *bytes, size_t length)
{
    if (out->length + length <= out->room)
        memcpy(out->buffer + out->length, bytes, length);
    out->length += length;
}

#define PUT(out, literal) put(out, literal, sizeof(literal) - 1)

static void put_number(struct writer *out, int64_t value)
{
    char text[21], *end = text + sizeof text;
    char *first = evb_digits_before(end, value < 0 ? -(uint64_t)value : (uint64_t)value);
    if (value < 0)
        *--first = '-';
    put(out, first, (size_t)(end - first));
}

static void put_string(struct writer *out, struct evb_text text)
{
    const char *end = text.ptr + text.length;
    if (evb_json_plain(text.ptr, end) == end) {
        PUT(out, "\"");
        put(out, text.ptr, text.length);
        PUT(out, "\"");
        return;
    }
    out->quoted.length = 0;
    evb_json_quote(&out->quoted, text.ptr, text.length);
    if (!out->quoted.failed)
        put(out, out->quoted.data, out->quoted.length);
}

/* `key` includes the comma, the quotes and the colon. */
static inline void put_member(struct writer *out, const char *key, struct evb_text text)
{
    if (text.length == 0)
        return;
    put(out, key, strlen(key));
    put_string(out, text);
}

static struct evb_text text_of(const char *text)
{
    return (struct evb_text){text, text ? (uint32_t)strlen(text) : 0};
}

static void put_attrs(struct writer *out, const evbus_event *event)
{
    bool typed = false;
    PUT(out, ",\"attrs\":{");
    for (uint32_t i = 0; i < event->attr_count; i++) {
        if (i > 0)
            PUT(out, ",");
        put_string(out, event->attrs[i].name);
        PUT(out, ":");
        put_string(out, event->attrs[i].value);
    }
    PUT(out, "}");
    for (uint32_t i = 0; i < event->attr_count; i++) {
        if (!event->attrs[i].is_json)
            continue;
        if (typed)
            PUT(out, ",");
        else
            PUT(out, ",\"typed\":[");
        put_string(out, event->attrs[i].name);
        typed = true;
    }
    if (typed)
        PUT(out, "]");
}

static void put_fields(struct writer *out, const evbus_event *event)
{
    PUT(out, "{\"time_us\":");
    put_number(out, event->time_us);
    PUT(out, ",\"ttl_ms\":");
    put_number(out, event->ttl_ms);
    PUT(out, ",\"attempt\":");
    put_number(out, event->delivery ? event->delivery->attempt : 1);
    PUT(out, ",\"origin\":");
    put_number(out, event->origin);
    if (evb_event_is_request(event)) {
        int64_t deadline_ms = event->exchange->deadline_ms;
        PUT(out, ",\"deadline_ms\":");
        put_number(out, deadline_ms == INT64_MAX ? -1 : deadline_ms);
    }
    put_member(out, ",\"id\":", evb_event_id(event));
    put_member(out, ",\"source\":", event->source);
    put_member(out, ",\"version\":", event->version);
    put_member(out, ",\"node\":", event->node);
    put_member(out, ",\"correlation\":", evb_event_correlation(event));
    put_member(out, ",\"position\":", text_of(evbus_event_position(event)));
    put_member(out, ",\"timestamp\":", text_of(evbus_event_timestamp(event)));
    put_attrs(out, event);
    if (event->has_cause)
        put_member(out, ",\"cause_id\":", text_of(evb_event_cause_id(event)));
    PUT(out, "}");
}

static uint32_t flags_of(const evbus_event *event)
{
    bool answer = event->delivery && strcmp(event->type.ptr, EVB_TYPE_ANSWER) == 0;
    return (event->data.ptr ? EVBUS_PACKED_DATA : 0) |
           (event->data.ptr && event->is_json ? EVBUS_PACKED_JSON : 0) |
           (evb_event_is_request(event) ? EVBUS_PACKED_REQUEST : 0) |
           (answer ? EVBUS_PACKED_ANSWER : 0);
}

static void put_event(struct writer *out, const evbus_event *event)
{
    uint32_t header[4] = {event->type.length, 0, event->data.length, flags_of(event)};
    size_t start = out->length;
    out->length += sizeof header;
    put(out, event->type.ptr, event->type.length);
    size_t fields = out->length;
    put_fields(out, event);
    header[1] = (uint32_t)(out->length - fields);
    if (event->data.ptr)
        put(out, event->data.ptr, event->data.length);
    if (out->length <= out->room)
        memcpy(out->buffer + start, header, sizeof header);
}

int64_t evbus_events_pack(evbus_event *const *events, int count, void *buffer, size_t room)
{
    if (count < 0 || (!events && count > 0))
        return evb_fail(EVBUS_EINVAL, "evbus_events_pack: needs an array of events and count >= 0");
    for (int i = 0; i < count; i++)
        if (!events[i])
            return evb_fail(EVBUS_EINVAL, "evbus_events_pack: event %d is NULL", i);
    char none; /* nothing fits into a NULL buffer */
    struct writer out = {.buffer = buffer ? buffer : &none, .room = buffer ? room : 0};
    for (int i = 0; i < count; i++)
        put_event(&out, events[i]);
    bool failed = out.quoted.failed;
    evb_buf_fini(&out.quoted);
    return failed ? evb_fail_memory() : (int64_t)out.length;
}
