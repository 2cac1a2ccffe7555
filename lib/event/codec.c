/* codec.c - from JSON to an event; codec_write.c goes the other way. Called on the loop for every
 * message, and by whoever has an envelope as text.
 *
 * The text is copied into the event and scanned there once. Only when the object proves to be an
 * envelope, its strings lose their escapes and get their NUL, in place. */
#include "event/codec.h"
#include "base/err.h"
#include "base/json.h"
#include "base/list.h"
#include "event/codec_own.h"
#include "event/codec_scan.h"
#include "event/digest.h"
#include "event/match.h"
#include <string.h>

/* Which kinds a slot takes; null stands for absent everywhere but in data. */
static const unsigned char slot_kinds[EVB_SLOT_COUNT] = {
    [EVB_SLOT_NODE] = EVB_KIND_STRING,
    [EVB_SLOT_LOCAL] = EVB_KIND_BOOL,
    [EVB_SLOT_SEQ] = EVB_KIND_NUMBER | EVB_KIND_STRING,
    [EVB_SLOT_EVENT_ID] = EVB_KIND_STRING | EVB_KIND_NUMBER,
    [EVB_SLOT_TYPE] = EVB_KIND_STRING,
    [EVB_SLOT_VERSION] = EVB_KIND_STRING | EVB_KIND_NUMBER,
    [EVB_SLOT_TIME] = EVB_KIND_STRING | EVB_KIND_NUMBER,
    [EVB_SLOT_TTL] = EVB_KIND_NUMBER | EVB_KIND_STRING,
    [EVB_SLOT_SOURCE] = EVB_KIND_STRING,
    [EVB_SLOT_CORRELATION] = EVB_KIND_STRING | EVB_KIND_NUMBER,
    [EVB_SLOT_ATTRS] = EVB_KIND_OBJECT,
    [EVB_SLOT_DATA] = EVB_KIND_ANY,
    [EVB_SLOT_BYTES] = EVB_KIND_STRING,
    [EVB_SLOT_PAYLOAD] = EVB_KIND_ANY,
    [EVB_SLOT_METADATA] = EVB_KIND_ANY,
    [EVB_SLOT_SIGNATURE] = EVB_KIND_STRING,
    [EVB_SLOT_POSITION] = EVB_KIND_STRING,
    [EVB_SLOT_ID] = EVB_KIND_STRING | EVB_KIND_NUMBER,
    [EVB_SLOT_SPEC] = EVB_KIND_STRING,
    [EVB_SLOT_REPLY_TO] = EVB_KIND_ANY, /* others have such keys, too */
    [EVB_SLOT_DEADLINE] = EVB_KIND_ANY,
    [EVB_SLOT_IN_REPLY_TO] = EVB_KIND_ANY,
    [EVB_SLOT_ERROR] = EVB_KIND_ANY,
    [EVB_SLOT_EXACT_TIME] = EVB_KIND_NUMBER,
    [EVB_SLOT_EXACT_SOURCE] = EVB_KIND_STRING,
    [EVB_SLOT_PACKED_ATTRS] = EVB_KIND_STRING,
    [EVB_SLOT_CAUSE] = EVB_KIND_STRING,
    [EVB_SLOT_TIMEOUT] = EVB_KIND_NUMBER,
    [EVB_SLOT_SERVER_DEADLINE] = EVB_KIND_NUMBER,
    [EVB_SLOT_RESENT] = EVB_KIND_STRING,
};

/* A bus's id: this library has written the envelope. */
static bool is_node(const struct evb_scan_value *value)
{
    return value->kind == EVB_KIND_STRING && value->length == EVB_NODE_LENGTH &&
           evb_is_node(value->ptr);
}

static bool is_envelope(const struct evb_scan *scan)
{
    const struct evb_scan_value *slots = scan->slots;
    if (scan->many && !scan->ours)
        return false;
    bool names_event = (slots[EVB_SLOT_TYPE].kind | slots[EVB_SLOT_EVENT_ID].kind) & ~EVB_KIND_NULL;
    return (scan->reply && slots[EVB_SLOT_IN_REPLY_TO].kind) || slots[EVB_SLOT_DATA].kind ||
           slots[EVB_SLOT_BYTES].kind || slots[EVB_SLOT_PAYLOAD].kind ||
           (slots[EVB_SLOT_METADATA].kind && names_event) || slots[EVB_SLOT_SPEC].kind ||
           (slots[EVB_SLOT_EVENT_ID].kind && slots[EVB_SLOT_TYPE].kind &&
            slots[EVB_SLOT_VERSION].kind);
}

/* ---- attributes ---- */

/* Does a string have a NUL, which no C string can have? */
static inline bool has_nul(const struct evb_scan_value *value)
{
    const char *p = value->ptr, *end = p + value->length;
    while (value->escaped && (p = memchr(p, '\\', (size_t)(end - p)))) {
        if (end - p >= 6 && !memcmp(p, "\\u0000", 6))
            return true;
        p += 2;
    }
    return false;
}

/* Undoes escapes and ends the text; false if it has control characters, unless `lines`
 * allows them. The caller has looked for a NUL. */
static inline bool finish_text(struct evb_scan_value *value, struct evb_text *text, bool lines)
{
    bool escaped = value->escaped;
    if (escaped)
        value->length = (uint32_t)evb_json_unescape(value->ptr, value->length);
    value->escaped = false;
    value->ptr[value->length] = '\0';
    *text = (struct evb_text){value->ptr, value->length};
    return !escaped || evb_text_good(text->ptr, text->length, lines);
}

static int out_of_memory(struct evb_scan *scan)
{
    scan->why = "out of memory";
    return EVBUS_ENOMEM;
}

/* What is no text is copied, for its end may be the comma before the next member. */
static int take_attr(struct evb_scan *scan, struct evb_text name, struct evb_scan_value *value)
{
    struct evb_attr attr = {.name = name};
    if (!(value->kind & ~EVB_KIND_NULL))
        return 0;
    attr.is_json = value->kind != EVB_KIND_STRING || has_nul(value);
    if (attr.is_json) {
        uint32_t quote = value->kind == EVB_KIND_STRING;
        attr.value.length = value->length + 2 * quote;
        attr.value.ptr = evb_event_keep(scan->event, value->ptr - quote, attr.value.length);
    } else {
        finish_text(value, &attr.value, true);
    }
    return attr.value.ptr && !evb_event_add_attr(scan->event, attr) ? 0 : out_of_memory(scan);
}

/* What a known key does not say here is an attribute, as what stands under an unknown one. */
static int take_other(struct evb_scan *scan, enum evb_scan_slot slot)
{
    struct evb_scan_value *value = &scan->slots[slot];
    return value->kind & ~EVB_KIND_NULL ? take_attr(scan, evb_scan_key(scan, slot), value) : 0;
}

static int take_members(struct evb_scan *scan, struct evb_scan_member *members, size_t count)
{
    struct evb_text name;
    int error = 0;
    for (size_t i = 0; i < count && !error; i++)
        if (!has_nul(&members[i].name)) {
            finish_text(&members[i].name, &name, true);
            error = take_attr(scan, name, &members[i].value);
        }
    return error;
}

/* The members of an object that was checked; -1 if they are more than EVB_ATTR_READ_MAX. */
static int read_members(struct evb_scan *scan, char *object, struct evb_scan_member *members)
{
    struct evb_scan_member member;
    int count = 0;
    scan->p = object + 1;
    scan->first = true;
    while (evb_scan_name(scan, &member.name) > 0 && evb_scan_value(scan, &member.value) == 0) {
        if (count == EVB_ATTR_READ_MAX)
            return -1;
        members[count++] = member;
    }
    return count;
}

static int take_object(struct evb_scan *scan)
{
    struct evb_scan_member members[EVB_ATTR_READ_MAX];
    int count = read_members(scan, scan->slots[EVB_SLOT_ATTRS].ptr, members);
    return count < 0 ? take_other(scan, EVB_SLOT_ATTRS)
                     : take_members(scan, members, (size_t)count);
}

/* The same inside a string: see codec_cloud.c. */
static int take_packed(struct evb_scan *scan)
{
    struct evb_scan_member members[EVB_ATTR_READ_MAX];
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_PACKED_ATTRS];
    struct evb_text text;
    if (has_nul(value))
        return take_other(scan, EVB_SLOT_PACKED_ATTRS);
    finish_text(value, &text, true);
    if (*text.ptr != '{' || evb_json_check(text.ptr, text.length, NULL))
        return take_other(scan, EVB_SLOT_PACKED_ATTRS);
    char *end = scan->end;
    scan->end = value->ptr + value->length;
    int count = read_members(scan, value->ptr, members);
    scan->end = end;
    return count < 0 ? take_other(scan, EVB_SLOT_PACKED_ATTRS)
                     : take_members(scan, members, (size_t)count);
}

/* A bus says of bytes in a CloudEvent what they are: see codec_cloud.c. */
static bool is_said(const struct evb_scan *scan, const struct evb_scan_member *member)
{
    static const char name[] = EVB_CONTENT_TYPE, value[] = EVB_CONTENT_BYTES;
    return scan->ours && scan->slots[EVB_SLOT_BYTES].kind && scan->slots[EVB_SLOT_SPEC].kind &&
           member->name.length == sizeof name - 1 && member->value.length == sizeof value - 1 &&
           !memcmp(member->name.ptr, name, sizeof name - 1) &&
           !memcmp(member->value.ptr, value, sizeof value - 1);
}

static int take_attrs(struct evb_scan *scan)
{
    int error = scan->slots[EVB_SLOT_ATTRS].kind ? take_object(scan) : 0;
    if (!error && scan->slots[EVB_SLOT_PACKED_ATTRS].kind)
        error = take_packed(scan);
    for (size_t i = 0; i < scan->foreign_count && !error; i++)
        if (!is_said(scan, &scan->foreign[i]))
            error = take_members(scan, &scan->foreign[i], 1);
    return error;
}

/* ---- what the envelope says ---- */

/* A value of a kind that its key never has: another program's is an attribute. */
static int check_kinds(struct evb_scan *scan)
{
    int error = 0;
    if (scan->twice)
        return evb_scan_fail(scan, "an envelope has a duplicate key");
    for (size_t i = 0; i < EVB_SLOT_COUNT && !error; i++) {
        struct evb_scan_value *value = &scan->slots[i];
        if (value->kind == EVB_KIND_NULL && !(slot_kinds[i] & EVB_KIND_NULL))
            value->kind = EVB_KIND_ABSENT;
        if (!(value->kind & ~slot_kinds[i]))
            continue;
        if (scan->ours)
            return evb_scan_fail(scan, "an envelope's key has a value of the wrong kind");
        error = take_other(scan, (enum evb_scan_slot)i);
        value->kind = EVB_KIND_ABSENT;
    }
    if (!error && scan->slots[EVB_SLOT_DATA].kind && scan->slots[EVB_SLOT_BYTES].kind)
        return evb_scan_fail(scan, "data and dataBase64 together");
    return error;
}

static int take_text(struct evb_scan *scan, enum evb_scan_slot slot, struct evb_text *field)
{
    struct evb_scan_value *value = &scan->slots[slot];
    struct evb_text text;
    if (!value->kind)
        return 0;
    bool good = !has_nul(value) && finish_text(value, &text, false);
    if (good && value->length <= EVB_TEXT_MAX) {
        if (text.length)
            *field = text;
        return 0;
    }
    if (!scan->ours)
        return take_other(scan, slot);
    return evb_scan_fail(scan, good ? "an envelope's text is too long"
                                    : "control characters in an envelope's text");
}

/* Up to 18 digits. */
static bool read_whole(const struct evb_scan_value *value, int64_t *number)
{
    bool negative = value->length && *value->ptr == '-';
    uint32_t at = negative;
    int64_t whole = 0;
    for (; at < value->length && at < 18 && value->ptr[at] >= '0' && value->ptr[at] <= '9'; at++)
        whole = whole * 10 + (value->ptr[at] - '0');
    *number = negative ? -whole : whole;
    return at == value->length && at > negative;
}

/* Who sent it, as which number. `local` is for the sender alone: evb_codec_is_echo(). */
static int take_node(struct evb_scan *scan)
{
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_NODE], *seq = &scan->slots[EVB_SLOT_SEQ];
    int64_t number = 0;
    if (scan->ours) {
        finish_text(value, &scan->event->node, false);
        if (seq->kind && (!read_whole(seq, &number) || number < 0))
            return evb_scan_fail(scan, "seq is not a whole number");
        scan->event->seq = (uint64_t)number;
        return 0;
    }
    int error = take_other(scan, EVB_SLOT_NODE);
    error = error ? error : take_other(scan, EVB_SLOT_LOCAL);
    error = error ? error : take_other(scan, EVB_SLOT_SEQ);
    return error ? error : take_other(scan, EVB_SLOT_SIGNATURE);
}

/* Unix time in seconds, milliseconds, microseconds or nanoseconds: told by its size, which none of
 * them shares with another between 1973 and 5138. */
static bool read_unix_time(const struct evb_scan_value *value, int64_t *unix_us)
{
    const char *p = value->ptr, *end = p + value->length;
    bool negative = *p == '-';
    int64_t whole = 0, fraction = 0, unit = 100000;
    for (p += negative; p < end && *p >= '0' && *p <= '9'; p++) {
        if (whole > INT64_MAX / 10 - 1)
            return false;
        whole = whole * 10 + (*p - '0');
    }
    if (p < end && *p == '.')
        for (p++; p < end && *p >= '0' && *p <= '9'; p++, unit /= 10)
            fraction += (*p - '0') * unit;
    if (p < end)
        return false;
    if (whole < INT64_C(100000000000))
        *unix_us = whole * 1000000 + fraction;
    else if (whole < INT64_C(100000000000000))
        *unix_us = whole * 1000 + fraction / 1000;
    else
        *unix_us = whole < INT64_C(100000000000000000) ? whole : whole / 1000;
    *unix_us = negative ? -*unix_us : *unix_us;
    return true;
}

static int take_time(struct evb_scan *scan)
{
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_TIME],
                          *exact = &scan->slots[EVB_SLOT_EXACT_TIME];
    evbus_event *event = scan->event;
    int64_t unix_ms;
    if (exact->kind && read_whole(exact, &unix_ms) &&
        !__builtin_mul_overflow(unix_ms, 1000, &event->time_us))
        event->has_time = true;
    else if (value->kind == EVB_KIND_NUMBER)
        event->has_time = read_unix_time(value, &event->time_us);
    else if (value->kind)
        event->has_time = evb_time_read(value->ptr, value->length, &event->time_us) == 0;
    return event->has_time ? 0 : take_other(scan, EVB_SLOT_TIME);
}

static int take_ttl(struct evb_scan *scan)
{
    int64_t ttl_ms;
    if (!scan->slots[EVB_SLOT_TTL].kind)
        return 0;
    if (!read_whole(&scan->slots[EVB_SLOT_TTL], &ttl_ms) || ttl_ms < 0)
        return take_other(scan, EVB_SLOT_TTL);
    scan->event->ttl_ms = ttl_ms;
    return 0;
}

static int take_source(struct evb_scan *scan)
{
    if (!scan->slots[EVB_SLOT_EXACT_SOURCE].kind)
        return take_text(scan, EVB_SLOT_SOURCE, &scan->event->source);
    return take_text(scan, EVB_SLOT_EXACT_SOURCE, &scan->event->source);
}

/* Only the top-level key counts. Older buses read it as an attribute, and write that into attrs
 * when they forward a copy. */
static int take_cause(struct evb_scan *scan)
{
    evbus_event *event = scan->event;
    struct evb_text id = {NULL, 0};
    if (!event->correlation.ptr)
        return take_other(scan, EVB_SLOT_CAUSE);
    int error = take_text(scan, EVB_SLOT_CAUSE, &id);
    if (id.ptr && evb_event_set_flow(event, event->correlation, id.ptr) != 0)
        return out_of_memory(scan);
    return error;
}

static int take_base64(struct evb_scan *scan)
{
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_BYTES];
    if (value->escaped)
        value->length = (uint32_t)evb_json_unescape(value->ptr, value->length);
    ptrdiff_t length = evb_base64_read(value->ptr, value->length);
    if (length < 0)
        return evb_scan_fail(scan, "dataBase64 is not valid base64");
    value->ptr[length] = '\0';
    scan->event->data = (struct evb_text){value->ptr, (uint32_t)length};
    return 0;
}

/* The first of them is the data, and the others stand beside it. */
static int take_data(struct evb_scan *scan)
{
    static const enum evb_scan_slot order[] = {EVB_SLOT_DATA, EVB_SLOT_PAYLOAD, EVB_SLOT_METADATA};
    struct evb_scan_value *data = NULL;
    int error = 0;
    for (size_t i = 0; i < EVB_COUNT(order) && !error; i++) {
        struct evb_scan_value *value = &scan->slots[order[i]];
        if (value->kind && !data && !scan->slots[EVB_SLOT_BYTES].kind)
            data = value;
        else if (value->kind)
            error = take_other(scan, order[i]);
    }
    if (error || !data)
        return error || !scan->slots[EVB_SLOT_BYTES].kind ? error : take_base64(scan);
    uint32_t quote = data->kind == EVB_KIND_STRING;
    data->ptr[data->length + quote] = '\0';
    scan->event->data = (struct evb_text){data->ptr - quote, data->length + 2 * quote};
    scan->event->is_json = true;
    return 0;
}

/* Where the script that keeps the history put the event. */
static int take_position(struct evb_scan *scan)
{
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_POSITION];
    evbus_event *event = scan->event;
    bool is_saved = scan->ours && !scan->typed && !scan->reply; /* by evbus_event_to_json() */
    if (!(event->seq || scan->stored || is_saved) || !value->kind ||
        !evb_position_read(value->ptr, value->length, &event->position))
        return take_other(scan, EVB_SLOT_POSITION);
    value->ptr[value->length] = '\0';
    atomic_store_explicit(&event->position_text, value->ptr, memory_order_relaxed);
    return 0;
}

/* Why there is no answer: a text, or what others write instead of one, as it stands. */
static void take_refusal(struct evb_scan_value *value, struct evb_text *error)
{
    if (value->kind == EVB_KIND_NULL || (value->kind == EVB_KIND_BOOL && *value->ptr == 'f'))
        value->kind = EVB_KIND_ABSENT;
    if (!value->kind)
        return;
    if (value->escaped)
        value->length = (uint32_t)evb_json_unescape(value->ptr, value->length);
    error->ptr = value->ptr;
    error->length = evb_refusal_clean(value->ptr, value->length);
    value->kind = EVB_KIND_ABSENT;
}

/* An id, or a channel. */
static bool take_address(struct evb_scan_value *value, struct evb_text *field)
{
    struct evb_text text;
    if (value->kind != EVB_KIND_STRING || value->length == 0 || value->length > EVB_TEXT_MAX ||
        has_nul(value) || !finish_text(value, &text, false))
        return false;
    value->kind = EVB_KIND_ABSENT;
    *field = text;
    return true;
}

/* What is that old is told as 1: written down in milliseconds, it would be read as seconds. */
#define LONG_PAST_US INT64_C(100000000000000)

static void take_deadline(struct evb_scan_value *value, int64_t *deadline_ms)
{
    int64_t unix_us;
    if (value->kind != EVB_KIND_NUMBER || !read_unix_time(value, &unix_us))
        return;
    value->kind = EVB_KIND_ABSENT;
    *deadline_ms = unix_us < LONG_PAST_US ? 1 : unix_us / 1000;
}

/* 0: it is absent, or not a positive whole number. */
static int64_t read_positive(const struct evb_scan_value *value)
{
    int64_t number;
    return value->kind && read_whole(value, &number) && number > 0 ? number : 0;
}

/* An inbox is any key.prefix, "inbox:" and a name. */
static bool names_inbox(const struct evb_scan_value *value)
{
    static const char word[] = "inbox:";
    for (size_t at = 0; at + sizeof word <= value->length; at++)
        if (!memcmp(value->ptr + at, word, sizeof word - 1))
            return true;
    return false;
}

/* Other programs also use these keys for their own purposes, as in a message about an e-mail. */
static int take_exchange(struct evb_scan *scan)
{
    struct evb_exchange found = {.deadline_ms = INT64_MAX};
    struct evb_scan_value *reply_to = &scan->slots[EVB_SLOT_REPLY_TO];
    bool may_be_reply = scan->ours || scan->reply || !scan->typed;
    int error = 0;
    if ((scan->ours || names_inbox(reply_to)) && take_address(reply_to, &found.reply_to))
        take_deadline(&scan->slots[EVB_SLOT_DEADLINE], &found.deadline_ms);
    if (found.deadline_ms != INT64_MAX) { /* retrying a dead letter removes only `deadline` */
        found.timeout_ms = read_positive(&scan->slots[EVB_SLOT_TIMEOUT]);
        found.server_deadline_ms = read_positive(&scan->slots[EVB_SLOT_SERVER_DEADLINE]);
    }
    if (may_be_reply && take_address(&scan->slots[EVB_SLOT_IN_REPLY_TO], &found.in_reply_to))
        take_refusal(&scan->slots[EVB_SLOT_ERROR], &found.error);
    for (int slot = EVB_SLOT_REPLY_TO; slot <= EVB_SLOT_ERROR && !error; slot++)
        error = take_other(scan, (enum evb_scan_slot)slot);
    if (error || (!found.reply_to.ptr && !found.in_reply_to.ptr))
        return error;
    if (!(scan->event->exchange = evb_event_exchange(scan->event)))
        return out_of_memory(scan);
    *scan->event->exchange = found;
    return 0;
}

/* The channel has the event's type; the body may have another one. */
static int take_body_type(struct evb_scan *scan)
{
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_TYPE];
    struct evb_text type = scan->event->type, said;
    if (value->escaped && !has_nul(value))
        finish_text(value, &said, true);
    if (!value->kind ||
        (value->length == type.length && !memcmp(value->ptr, type.ptr, type.length)))
        return 0;
    return take_other(scan, EVB_SLOT_TYPE);
}

/* Only a bus resends, and its events have sequence numbers. */
static void take_resent(struct evb_scan *scan)
{
    struct evb_scan_value *value = &scan->slots[EVB_SLOT_RESENT];
    if (value->kind != EVB_KIND_STRING || !scan->event->seq || !scan->event->node.ptr)
        return;
    value->ptr[value->length] = '\0';
    scan->event->resent = value->ptr;
}

static int take_envelope(struct evb_scan *scan)
{
    struct evb_scan_value *slots = scan->slots;
    evbus_event *event = scan->event;
    int error = 0;
    event->cloud = scan->cloud;
    if (slots[EVB_SLOT_ID].kind && slots[EVB_SLOT_TYPE].kind && !slots[EVB_SLOT_EVENT_ID].kind)
        error = take_text(scan, EVB_SLOT_ID, &event->id);
    else
        error = take_other(scan, EVB_SLOT_ID);
    bool is_bare = event->id.ptr && !scan->cloud;
    error = error ? error : take_text(scan, EVB_SLOT_EVENT_ID, &event->id);
    error = error ? error : take_text(scan, EVB_SLOT_VERSION, &event->version);
    error = error ? error : take_source(scan);
    error = error ? error : take_text(scan, EVB_SLOT_CORRELATION, &event->correlation);
    if (!error && slots[EVB_SLOT_CAUSE].kind)
        error = take_cause(scan);
    error = error ? error : take_node(scan);
    event->has_digest = is_bare && !event->seq && scan->typed;
    take_resent(scan);
    error = error ? error : take_position(scan);
    error = error ? error : take_time(scan);
    error = error ? error : take_ttl(scan);
    if (!error && scan->typed)
        error = take_body_type(scan);
    if (slots[EVB_SLOT_REPLY_TO].kind | slots[EVB_SLOT_DEADLINE].kind |
        slots[EVB_SLOT_IN_REPLY_TO].kind | slots[EVB_SLOT_ERROR].kind)
        error = error ? error : take_exchange(scan);
    error = error ? error : take_attrs(scan);
    return error ? error : take_data(scan);
}

/* The body's own type, copied: the text may yet be the data as it stands. */
static int take_type(struct evb_scan *scan)
{
    const struct evb_scan_value *value = &scan->slots[EVB_SLOT_TYPE];
    if (value->kind != EVB_KIND_STRING || value->length > 6 * EVB_TYPE_MAX)
        return evb_scan_fail(scan, "no type");
    char *type = evb_event_keep(scan->event, value->ptr, value->length);
    if (!type)
        return out_of_memory(scan);
    size_t length = value->escaped ? evb_json_unescape(type, value->length) : value->length;
    type[length] = '\0';
    scan->event->type = (struct evb_text){type, (uint32_t)length};
    return evb_type_check(type, length) ? evb_scan_fail(scan, "the type is invalid") : 0;
}

static int too_big(struct evb_scan *scan)
{
    scan->why = "the data is above the limit";
    return EVBUS_ETOOBIG;
}

static void scan_start(struct evb_scan *scan)
{
    memset(scan->slots, 0, sizeof scan->slots);
    scan->p = scan->begin + 1;
    scan->first = true;
}

static int read_object(struct evb_scan *scan)
{
    scan->typed = scan->event->type.ptr != NULL;
    if (scan->typed && evb_codec_read_own(scan->event, scan->begin, scan->end, scan->check))
        return 0;
    scan_start(scan);
    int error = evb_scan_object(scan);
    error = error ? error : evb_scan_cloud(scan);
    scan->broken = error != 0;
    if (!error && !scan->typed)
        error = take_type(scan);
    if (error)
        return error;
    scan->ours = is_node(&scan->slots[EVB_SLOT_NODE]);
    if (is_envelope(scan)) {
        error = check_kinds(scan);
        return error ? error : take_envelope(scan);
    }
    struct evb_text data = {scan->begin, (uint32_t)(scan->p - scan->begin)};
    /* Its members were read one by one, each a level higher than it stands in the data. */
    if (scan->check && data.length >= 2 * EVB_JSON_DEPTH &&
        (scan->why = evb_json_check(data.ptr, data.length, NULL)) != NULL) {
        scan->broken = true;
        return EVBUS_EPARSE;
    }
    scan->event->data = data;
    scan->event->is_json = true;
    *scan->p = '\0';
    return 0;
}

/* No JSON object, and not written by a bus, which puts its node in front. The text is as it came:
 * only envelopes are changed in place. */
static bool is_foreign(const struct evb_scan *scan)
{
    return scan->broken && !is_node(&scan->slots[EVB_SLOT_NODE]);
}

static int read_plain(struct evb_scan *scan, char *text, size_t length)
{
    if (!scan->event->type.ptr)
        return evb_scan_fail(scan, "no JSON object");
    scan->event->data = (struct evb_text){text, (uint32_t)length};
    return 0;
}

/* A time where none came, and no more changes. */
static void finish(evbus_event *event)
{
    if (!event->has_time)
        event->time_us = evb_clock_us();
    event->has_time = true;
    event->origin = EVBUS_ORIGIN_REDIS;
    atomic_store_explicit(&event->frozen, 1, memory_order_relaxed);
}

bool evb_codec_position(const char *text, size_t length, struct evb_position *position)
{
    return evb_scan_position(text, length, position) != 0;
}

int evb_codec_read(const char *text, size_t length, const char *type, size_t type_length,
                   size_t max_data, unsigned flags, evbus_event **out, const char **why)
{
    struct evb_scan scan;
    memset(&scan, 0, offsetof(struct evb_scan, slots));
    size_t texts = flags & EVB_READ_TYPE ? EVB_TYPE_MAX + EVB_ID_TEXT : type_length;
    if (length > EVB_EVENT_MOST) { /* or the sum below wraps */
        *why = "an event above 2 GiB";
        return EVBUS_ETOOBIG;
    }
    *why = "out of memory";
    evbus_event *event = evb_event_alloc(texts + length + 2);
    if (!event)
        return evbus_last_code();
    char *copy = evb_event_keep(event, text, length);
    if (type)
        event->type =
            (struct evb_text){evb_event_keep(event, type, type_length), (uint32_t)type_length};
    scan.event = event;
    scan.check = flags & EVB_READ_CHECK;
    scan.reply = flags & EVB_READ_REPLY;
    scan.stored = flags & EVB_READ_STORED;
    scan.begin = copy + (evb_json_space(copy, copy + length) - copy);
    scan.end = copy + length;
    int error = *scan.begin == '{' ? read_object(&scan) : read_plain(&scan, copy, length);
    if (error && flags & EVB_READ_FOREIGN && is_foreign(&scan))
        error = read_plain(&scan, copy, length);
    if (!error && event->data.length > max_data)
        error = too_big(&scan);
    if (error) {
        *why = scan.why;
        evbus_event_unref(event);
        return error;
    }
    if (event->has_digest)
        evb_digest_message(text, length, event->digest);
    finish(event);
    *out = event;
    *why = NULL;
    return 0;
}

evbus_event *evbus_event_from_json(const char *json, size_t length)
{
    evbus_event *event = NULL;
    const char *why = "the JSON is NULL";
    int error = EVBUS_EINVAL;
    if (json)
        error = evb_codec_read(json, length, NULL, 0, SIZE_MAX, EVB_READ_CHECK | EVB_READ_TYPE,
                               &event, &why);
    if (!error && evb_type_is_system(event->type.ptr, event->type.length)) {
        error = EVBUS_EINVAL;
        why = "types that begin with '" EVB_SYSTEM_PREFIX "' are reserved";
    }
    if (!error && !event->id.ptr) {
        event->id = (struct evb_text){evb_event_keep(event, evbus_event_id(event), EVB_ID_TEXT - 1),
                                      EVB_ID_TEXT - 1};
        error = event->id.ptr ? 0 : EVBUS_ENOMEM;
        why = "out of memory";
    }
    if (error) {
        evb_fail(error, "%s", why);
        evbus_event_unref(event);
        return evb_none(EVB_NO_EVENT);
    }
    event->origin = EVBUS_ORIGIN_LOCAL;
    event->seq = 0;
    event->delay_us = 0; /* shares its memory with `resent` */
    event->position = (struct evb_position){0, 0};
    atomic_store_explicit(&event->position_text, NULL, memory_order_relaxed);
    atomic_store_explicit(&event->frozen, 0, memory_order_relaxed);
    return event;
}
