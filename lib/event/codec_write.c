/* codec_write.c - the envelope's writer and the look at its first bytes; codec_cloud.c writes
 * CloudEvents. Written on the publisher's thread; echoes are looked for on the loop. */
#include "event/codec_write.h"
#include "base/err.h"
#include "base/json.h"
#include "base/list.h"
#include "base/map.h"
#include "event/codec_cloud.h"
#include "event/codec_scan.h"
#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#define NODE_KEY    "{\"node\":\""
#define CLOUD_SEQ   EVB_OWN_KEY "seq\":"
#define TIME_LENGTH (EVB_TIME_TEXT - 1)
#define ID_LENGTH   (EVB_ID_TEXT - 1)
#define TTL_MOST    999999999 /* that a bundle's reader takes */

/* With room reserved before, this is a comparison and a copy. */
static inline void put(struct evb_buf *out, const char *bytes, size_t length)
{
    if (length < out->room - out->length) {
        memcpy(out->data + out->length, bytes, length);
        out->length += length;
    } else {
        evb_buf_add(out, bytes, length);
    }
}

static inline void put_text(struct evb_buf *out, const char *text)
{
    put(out, text, strlen(text));
}

static void put_number(struct evb_buf *out, uint64_t value)
{
    char text[20];
    const char *first = evb_digits_before(text + sizeof text, value);
    put(out, first, (size_t)(text + sizeof text - first));
}

static void put_deadline(struct evb_buf *out, const struct evb_exchange *exchange)
{
    int64_t server_deadline_ms = exchange->server_deadline_ms;
    put_text(out, ",\"deadline\":");
    put_number(out, (uint64_t)(exchange->deadline_ms + exchange->elsewhere_ms));
    if (exchange->timeout_ms > 0) {
        put_text(out, ",\"" EVB_OWN_KEY "timeout\":");
        put_number(out, (uint64_t)exchange->timeout_ms);
    }
    if (server_deadline_ms > 0) {
        put_text(out, ",\"" EVB_OWN_KEY "deadline\":");
        put_number(out, (uint64_t)server_deadline_ms);
    }
}

static void put_exchange(struct evb_buf *out, const struct evb_exchange *exchange)
{
    const struct {
        const char *key;
        const struct evb_text *text;
    } texts[] = {{",\"replyTo\":", &exchange->reply_to},
                 {",\"inReplyTo\":", &exchange->in_reply_to},
                 {",\"error\":", &exchange->error}};
    for (size_t i = 0; i < EVB_COUNT(texts); i++) {
        if (!texts[i].text->ptr)
            continue;
        put_text(out, texts[i].key);
        evb_json_quote(out, texts[i].text->ptr, texts[i].text->length);
    }
    if (exchange->reply_to.ptr && exchange->deadline_ms != INT64_MAX)
        put_deadline(out, exchange);
}

static void put_attr(struct evb_buf *out, const struct evb_attr *attr)
{
    evb_json_quote(out, attr->name.ptr, attr->name.length);
    put(out, ":", 1);
    if (attr->is_json)
        put(out, attr->value.ptr, attr->value.length);
    else
        evb_json_quote(out, attr->value.ptr, attr->value.length);
}

static bool is_body_type(const struct evb_attr *attr)
{
    return !attr->is_json && attr->name.length == 4 && !memcmp(attr->name.ptr, "type", 4);
}

/* Those named like keys of the envelope stay in attrs. */
static void put_attrs(struct evb_buf *out, const evbus_event *event, bool beside)
{
    const char *before = ",\"attrs\":{";
    for (uint32_t i = 0; i < event->attr_count; i++) {
        const struct evb_attr *attr = &event->attrs[i];
        if (beside && (is_body_type(attr) || !evb_scan_is_known(attr->name)))
            continue;
        put_text(out, before);
        put_attr(out, attr);
        before = ",";
    }
    if (*before == ',' && !before[1])
        put(out, "}", 1);
    for (uint32_t i = 0; i < event->attr_count && beside; i++)
        if (!evb_scan_is_known(event->attrs[i].name)) {
            put(out, ",", 1);
            put_attr(out, &event->attrs[i]);
        }
}

static void put_data(struct evb_buf *out, const evbus_event *event, struct evb_form form)
{
    static const char *const keys[] = {[EVB_DATA_DATA] = ",\"data\":",
                                       [EVB_DATA_PAYLOAD] = ",\"payload\":",
                                       [EVB_DATA_METADATA] = ",\"metadata\":"};
    if (!event->data.ptr)
        return;
    if (event->is_json) {
        put_text(out, keys[form.data]);
        put(out, event->data.ptr, event->data.length);
        return;
    }
    put_text(out, ",\"dataBase64\":\"");
    evb_base64_write(out, event->data.ptr, event->data.length);
    put(out, "\"", 1);
}

/* Readers tell seconds from milliseconds by the number's size, and whole seconds lose something:
 * buses then find the milliseconds beside it. */
static void put_unix_time(struct evb_buf *out, int64_t time_us, unsigned char form)
{
    const int64_t since = INT64_C(100000000000), until = since * 1000; /* 1973, 5138 */
    char text[64];
    int64_t ms = time_us / 1000 - (time_us % 1000 < 0), s = ms / 1000 - (ms % 1000 < 0);
    size_t length =
        form == EVB_TIME_UNIX_MS ? (size_t)snprintf(text, sizeof text, "%" PRId64, ms)
        : form == EVB_TIME_UNIX || ms < 0
            ? (size_t)snprintf(text, sizeof text, "%" PRId64, s)
            : (size_t)snprintf(text, sizeof text, "%" PRId64 ".%03d", s, (int)(ms % 1000));
    put_text(out, ",\"timestamp\":");
    put(out, text, length);
    if (form != EVB_TIME_UNIX && ms >= since && ms < until)
        return;
    length = (size_t)snprintf(text, sizeof text, ",\"" EVB_OWN_KEY "time\":%" PRId64, ms);
    put(out, text, length);
}

/* One that was drawn has nothing to escape, and no type has. False: there was something. */
static inline bool put_string(struct evb_buf *out, struct evb_text text, bool plain)
{
    size_t before = out->length, length = (size_t)text.length + 2;
    if (!plain || length >= out->room - before) {
        evb_json_quote(out, text.ptr, text.length);
        return out->length - before == length;
    }
    out->data[before] = out->data[before + length - 1] = '"';
    memcpy(out->data + before + 1, text.ptr, text.length);
    out->length += length;
    return true;
}

static inline bool is_default(struct evb_text version)
{
    const size_t length = sizeof EVB_VERSION_DEFAULT - 1;
    return version.length == length && !memcmp(version.ptr, EVB_VERSION_DEFAULT, length);
}

/* What old programs take for the event's type, if that is not the channel's. */
static struct evb_text body_type(const evbus_event *event, bool beside)
{
    for (uint32_t i = 0; i < event->attr_count && beside; i++)
        if (is_body_type(&event->attrs[i]))
            return event->attrs[i].value;
    return event->type;
}

/* From eventId on, which is always there: with type and version it makes the object an envelope.
 * Without its end. */
static void put_body(struct evb_buf *out, const evbus_event *event, struct evb_form form,
                     struct evb_layout *layout)
{
    const char *timestamp = evbus_event_timestamp(event);
    struct evb_text correlation = evb_event_correlation(event), id = evb_event_id(event),
                    type = body_type(event, form.beside);
    size_t begin = out->length - layout->body;
    put_text(out, "\"eventId\":");
    bool plain = put_string(out, id, !event->id.ptr);
    layout->id_end = (uint32_t)(out->length - begin);
    put_text(out, ",\"type\":");
    plain &= put_string(out, type, type.ptr == event->type.ptr);
    put_text(out, ",\"version\":");
    plain &= put_string(out, event->version, is_default(event->version));
    if (*timestamp && form.time) {
        put_unix_time(out, event->time_us, form.time);
    } else if (*timestamp) {
        put_text(out, ",\"timestamp\":\"");
        layout->time = (uint32_t)(out->length - begin);
        put(out, timestamp, TIME_LENGTH);
        put(out, "\"", 1);
    }
    if (event->ttl_ms > 0) {
        put_text(out, ",\"ttl\":");
        put_number(out, (uint64_t)event->ttl_ms);
    }
    if (event->source.length) {
        put_text(out, ",\"source\":");
        plain &= put_string(out, event->source, false);
    }
    layout->shared = layout->own = (uint32_t)(out->length - begin);
    if (correlation.length) {
        put_text(out, ",\"correlationId\":");
        put_string(out, correlation, !event->correlation.ptr && !event->id.ptr);
        if (correlation.length == id.length &&
            (correlation.ptr == id.ptr || !memcmp(correlation.ptr, id.ptr, id.length)))
            layout->own = (uint32_t)(out->length - begin);
    }
    if (!plain || !layout->time || !correlation.length || event->ttl_ms > TTL_MOST)
        layout->id_end = 0;
    if (event->exchange)
        put_exchange(out, event->exchange);
    if (event->attr_count)
        put_attrs(out, event, form.beside);
    if (event->has_cause) { /* last, so that the keys before it stay where scripts expect them */
        const char *cause_id = evb_event_cause_id(event);
        put_text(out, ",\"" EVB_CAUSE_KEY "\":");
        evb_json_quote(out, cause_id, strlen(cause_id));
    }
    put_data(out, event, form);
}

static void put_end(struct evb_buf *out)
{
    put(out, "}", 1);
    evb_buf_add(out, "", 0);
}

size_t evb_codec_size(const evbus_event *event)
{
    size_t size = 256 + (event->ttl_ms > 0 ? 32 : 0) + (size_t)event->type.length +
                  event->version.length + event->source.length + event->id.length +
                  event->correlation.length;
    for (uint32_t i = 0; i < event->attr_count; i++)
        size += (size_t)event->attrs[i].name.length + event->attrs[i].value.length + 6;
    if (event->exchange)
        size += (size_t)event->exchange->reply_to.length + event->exchange->in_reply_to.length +
                event->exchange->error.length + 160;
    if (event->has_cause)
        size += sizeof ",\"" EVB_CAUSE_KEY "\":\"\"" + strlen(evb_event_cause_id(event));
    size_t data = event->data.length;
    return size + (event->is_json ? data : data / 3 * 4 + 4);
}

/* ---- like the one before ---- */

/* Most events differ from the one that their thread wrote before in number, id, time and data
 * alone. All else is copied from it. */
static _Thread_local struct {
    char text[384]; /* up to the data's first byte */
    size_t length;  /* 0: none */
    struct evb_layout at;
    bool local;
    uint32_t type_length, source_length;
} last;

static inline bool is_usual(const evbus_event *event, struct evb_form form)
{
    return !(form.time || form.data || form.beside || form.cloud) && !event->id.ptr &&
           !event->correlation.ptr && !event->exchange && !event->attr_count &&
           event->ttl_ms <= 0 && event->is_json && event->data.ptr && is_default(event->version);
}

static inline bool is_at(const char *at, struct evb_text text)
{
    return text.length == 0 || evb_same(at, text.ptr, text.length);
}

static inline bool is_like_last(const evbus_event *event, bool local)
{
    return last.length && local == last.local && event->type.length == last.type_length &&
           event->source.length == last.source_length &&
           is_at(last.text + sizeof NODE_KEY - 1, event->node) &&
           is_at(last.text + last.at.id_end + sizeof ",\"type\":", event->type) &&
           is_at(last.text + last.at.shared - 1 - last.source_length, event->source);
}

/* False: there is too little room. */
static bool put_like_last(struct evb_buf *out, const evbus_event *event, struct evb_layout *layout)
{
    const char *id = evb_event_id(event).ptr, *timestamp = evbus_event_timestamp(event);
    char *at = out->data + out->length;
    if (out->room - out->length < last.length + event->data.length + sizeof "}")
        return false;
    memcpy(at, last.text, last.length);
    memcpy(at + last.at.id_end - 1 - ID_LENGTH, id, ID_LENGTH);
    memcpy(at + last.at.time, timestamp, TIME_LENGTH);
    memcpy(at + last.at.own - 1 - ID_LENGTH, id, ID_LENGTH); /* correlationId */
    memcpy(at + last.length, event->data.ptr, event->data.length);
    memcpy(at + last.length + event->data.length, "}", sizeof "}");
    *layout = last.at;
    layout->end = (uint32_t)(last.length + event->data.length);
    out->length += layout->end + 1;
    return true;
}

/* One with something to escape has no id_end. */
static void keep_last(const char *text, const evbus_event *event, bool local,
                      const struct evb_layout *layout)
{
    size_t length = layout->end - event->data.length;
    if (!layout->id_end || length > sizeof last.text)
        return;
    memcpy(last.text, text, length);
    last.length = length;
    last.at = *layout;
    last.local = local;
    last.type_length = event->type.length;
    last.source_length = event->source.length;
}

void evb_codec_write(struct evb_buf *out, evbus_event *event, struct evb_form form, bool local,
                     struct evb_layout *layout)
{
    static const char blank[] = "               0,", zeros[] = "\"0000000000000000\",";
    assert(event->node.ptr && sizeof blank == EVB_SEQ_WIDTH + 2);
    form.cloud = form.cloud && !event->exchange; /* others are to find replyTo */
    size_t begin = out->length;
    if (!out->fixed)
        evb_buf_reserve(out, evb_codec_size(event));
    bool usual = is_usual(event, form);
    if (usual && is_like_last(event, local) && put_like_last(out, event, layout))
        return;
    *layout = (struct evb_layout){0};
    put_text(out, NODE_KEY);
    put(out, event->node.ptr, EVB_NODE_LENGTH);
    put_text(out, local ? "\",\"local\":true,\"" : "\",\"local\":false,\"");
    put_text(out, form.cloud ? CLOUD_SEQ : "seq\":");
    layout->seq = (uint32_t)(out->length - begin) + form.cloud;
    if (form.cloud) {
        put(out, zeros, sizeof zeros - 1);
        evb_cloud_put_body(out, event);
    } else {
        put(out, blank, sizeof blank - 1);
        layout->body = (uint32_t)(out->length - begin);
        put_body(out, event, form, layout);
    }
    layout->end = (uint32_t)(out->length - begin);
    put_end(out);
    if (usual && !out->failed)
        keep_last(out->data + begin, event, local, layout);
}

void evb_codec_write_plain(struct evb_buf *out, evbus_event *event)
{
    struct evb_layout layout = {0};
    put(out, "{", 1);
    put_body(out, event, (struct evb_form){0}, &layout);
    put_end(out);
}

void evb_codec_write_seq(char *slot, uint64_t seq)
{
    char text[20];
    memset(text, *slot == '0' ? '0' : ' ', sizeof text);
    evb_digits_before(text + sizeof text, seq);
    memcpy(slot, text + sizeof text - EVB_SEQ_WIDTH, EVB_SEQ_WIDTH);
}

/* The slot's number; -1 when a writer of ours would not have written it so. */
static int slot_read(const char *slot, char fill, uint64_t *seq)
{
    int at = 0;
    while (at < EVB_SEQ_WIDTH - 1 && slot[at] == fill)
        at++;
    if (slot[at] == '0' && at < EVB_SEQ_WIDTH - 1)
        return -1;
    for (*seq = 0; at < EVB_SEQ_WIDTH; at++) {
        if (slot[at] < '0' || slot[at] > '9')
            return -1;
        *seq = *seq * 10 + (uint64_t)(slot[at] - '0');
    }
    return 0;
}

/* The slot may stand behind `key`, followed by `next`. */
static bool has_slot(const char *text, size_t length, const char *key, const char *next, char fill,
                     uint64_t *seq)
{
    size_t before = strlen(key), behind = strlen(next);
    return length >= before + EVB_SEQ_WIDTH + behind && !memcmp(text, key, before) &&
           !memcmp(text + before + EVB_SEQ_WIDTH, next, behind) &&
           slot_read(text + before, fill, seq) == 0;
}

int evb_codec_is_echo(const char *text, size_t length, const char *node, uint64_t *seq)
{
    static const char mark[] = "\",\"local\":true,\"";
    const size_t key = sizeof NODE_KEY - 1, slot = key + EVB_NODE_LENGTH + sizeof mark - 1;
    if (length <= slot || memcmp(text, NODE_KEY, key) != 0 ||
        memcmp(text + key, node, EVB_NODE_LENGTH) != 0 ||
        memcmp(text + key + EVB_NODE_LENGTH, mark, sizeof mark - 1) != 0)
        return 0;
    return has_slot(text + slot, length - slot, "seq\":", ",", ' ', seq) ||
           has_slot(text + slot, length - slot, CLOUD_SEQ "\"", "\",", '0', seq);
}

char *evbus_event_to_json(const evbus_event *event)
{
    struct evb_buf out;
    struct evb_layout layout = {0};
    if (!event) {
        evb_fail_null(EVB_NO_EVENT, "the event is NULL");
        return NULL;
    }
    evb_buf_init(&out);
    evb_buf_reserve(&out, evb_codec_size(event));
    put(&out, "{", 1);
    /* Without local and seq: sent into Redis again, no other node takes it for old. */
    if (event->origin != EVBUS_ORIGIN_LOCAL && event->node.ptr) {
        put_text(&out, "\"node\":\"");
        put(&out, event->node.ptr, event->node.length);
        put_text(&out, "\",");
    }
    put_body(&out, event, (struct evb_form){0}, &layout);
    const char *position = evbus_event_position(event);
    if (position) {
        put_text(&out, ",\"position\":\"");
        put_text(&out, position);
        put(&out, "\"", 1);
    }
    put_end(&out);
    char *json = evb_buf_take(&out);
    if (!json)
        evb_fail_memory();
    return json;
}
