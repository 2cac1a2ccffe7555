/* events.h - reading, writing and comparing events, for the fuzz targets of the wire formats. */
#ifndef FUZZ_EVENTS_H
#define FUZZ_EVENTS_H
#include "base/json.h"
#include "base/list.h"
#include "event/codec.h"
#include "fuzz/fuzz.h"

#define FUZZ_TYPE "task.created"
#define FUZZ_NODE "0123456789abcdef"

static inline void require_well_formed(const evbus_event *event, unsigned flags)
{
    const struct evb_text texts[] = {event->type, event->version,     event->source,
                                     event->node, event->correlation, event->id};
    for (size_t i = 0; i < EVB_COUNT(texts); i++)
        REQUIRE(!texts[i].ptr || (strlen(texts[i].ptr) == texts[i].length &&
                                  evb_text_good(texts[i].ptr, texts[i].length, false)));
    for (uint32_t i = 0; i < event->attr_count; i++) {
        const struct evb_attr *attr = &event->attrs[i];
        REQUIRE(evb_text_good(attr->name.ptr, attr->name.length, true));
        REQUIRE(strlen(attr->value.ptr) == attr->value.length);
    }
    REQUIRE(!event->data.ptr || event->data.ptr[event->data.length] == '\0');
    if (event->is_json && flags & EVB_READ_CHECK)
        REQUIRE(!evb_json_check(event->data.ptr, event->data.length, NULL));
}

/* As a message on the channel of FUZZ_TYPE. NULL: it is rejected. */
static inline evbus_event *fuzz_read(const char *text, size_t length, unsigned flags)
{
    evbus_event *event = NULL;
    const char *why = NULL;
    int rc =
        evb_codec_read(text, length, FUZZ_TYPE, strlen(FUZZ_TYPE), SIZE_MAX, flags, &event, &why);
    REQUIRE(rc == 0 ? event && !why : rc == EVBUS_EPARSE && why);
    if (event)
        require_well_formed(event, flags);
    return event;
}

static inline bool same_text(struct evb_text a, struct evb_text b)
{
    return a.length == b.length && (!a.length || memcmp(a.ptr, b.ptr, a.length) == 0);
}

static inline bool has_attr(const evbus_event *event, const struct evb_attr *attr)
{
    for (uint32_t i = 0; i < event->attr_count; i++)
        if (same_text(event->attrs[i].name, attr->name))
            return event->attrs[i].is_json == attr->is_json &&
                   same_text(event->attrs[i].value, attr->value);
    return false;
}

/* Everything that a publisher sets. */
static inline void require_same_content(const evbus_event *a, const evbus_event *b)
{
    REQUIRE(same_text(a->type, b->type));
    REQUIRE(same_text(evb_event_id(a), evb_event_id(b)));
    REQUIRE(same_text(a->version, b->version));
    REQUIRE(same_text(a->source, b->source));
    REQUIRE(same_text(evb_event_correlation(a), evb_event_correlation(b)));
    REQUIRE(fuzz_same_string(evbus_event_timestamp(a), evbus_event_timestamp(b)));
    REQUIRE(a->ttl_ms == b->ttl_ms);
    REQUIRE(a->is_json == b->is_json && !a->data.ptr == !b->data.ptr);
    REQUIRE(same_text(a->data, b->data));
    REQUIRE(!a->exchange == !b->exchange);
    REQUIRE(a->attr_count == b->attr_count);
    for (uint32_t i = 0; i < a->attr_count; i++)
        REQUIRE(has_attr(b, &a->attrs[i]));
}

/* Two readers' results for one message. */
static inline void require_same_event(const evbus_event *a, const evbus_event *b)
{
    require_same_content(a, b);
    REQUIRE(same_text(a->node, b->node));
    REQUIRE(a->seq == b->seq);
    REQUIRE(a->time_us == b->time_us);
    REQUIRE(evb_position_compare(a->position, b->position) == 0);
    REQUIRE(fuzz_same_string(evbus_event_position(a), evbus_event_position(b)));
}

/* What a program publishes if it passes the fields of `from` to the public setters; it leaves out
 * those that they reject. */
static inline evbus_event *fuzz_republish(const evbus_event *from)
{
    evbus_event *event = evbus_event_new(FUZZ_TYPE);
    REQUIRE(event);
    if (from->id.ptr)
        evbus_event_set_id(event, from->id.ptr);
    if (from->source.ptr)
        evbus_event_set_source(event, from->source.ptr);
    if (from->correlation.ptr)
        evbus_event_set_correlation(event, from->correlation.ptr);
    if (from->has_cause)
        evbus_event_set_cause_id(event, evbus_event_cause_id(from));
    evbus_event_set_version(event, from->version.ptr);
    evbus_event_set_time_us(event, from->time_us);
    evbus_event_set_ttl(event, from->ttl_ms);
    for (uint32_t i = 0; i < from->attr_count; i++)
        (from->attrs[i].is_json ? evbus_event_set_attr_json : evbus_event_set_attr)(
            event, from->attrs[i].name.ptr, from->attrs[i].value.ptr);
    if (from->is_json)
        evbus_event_set_json(event, from->data.ptr, from->data.length);
    else if (from->data.ptr)
        evbus_event_set_bytes(event, from->data.ptr, from->data.length);
    REQUIRE(evb_event_freeze(event, FUZZ_NODE, NULL) == 0);
    return event;
}

/* Initializes `out` with the message for `event`, and requires that a reader gets the event back. */
static inline void require_round_trip(struct evb_buf *out, evbus_event *event, struct evb_form form)
{
    struct evb_layout layout;
    uint64_t seq = 0;
    evb_buf_init(out);
    evb_codec_write(out, event, form, true, &layout);
    REQUIRE(!out->failed);
    evb_codec_write_seq(out->data + layout.seq, 7);
    REQUIRE(evb_codec_is_echo(out->data, out->length, FUZZ_NODE, &seq) && seq == 7);
    evbus_event *back = fuzz_read(out->data, out->length, EVB_READ_CHECK);
    REQUIRE(back && back->seq == 7);
    require_same_content(event, back);
    evbus_event_unref(back);
}

#endif
