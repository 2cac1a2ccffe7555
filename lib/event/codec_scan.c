/* codec_scan.c - an envelope's members, by a table of the known keys. Called by codec.c. */
#include "event/codec_scan.h"
#include "base/ascii.h"
#include "base/json.h"
#include "base/list.h"
#include <string.h>

#define NAMED(text) text, sizeof text - 1

/* In the order of evbus's own writer, so that the search for the next key mostly ends where it
 * begins. */
static const struct key {
    const char *name;
    unsigned char length;
    unsigned char slot;
} keys[] = {
    {NAMED("node"), EVB_SLOT_NODE},
    {NAMED("local"), EVB_SLOT_LOCAL},
    {NAMED("seq"), EVB_SLOT_SEQ},
    {NAMED("eventId"), EVB_SLOT_EVENT_ID},
    {NAMED("type"), EVB_SLOT_TYPE},
    {NAMED("version"), EVB_SLOT_VERSION},
    {NAMED("timestamp"), EVB_SLOT_TIME},
    {NAMED("source"), EVB_SLOT_SOURCE},
    {NAMED("correlationId"), EVB_SLOT_CORRELATION},
    {NAMED("data"), EVB_SLOT_DATA},
    {NAMED("sig"), EVB_SLOT_SIGNATURE},
    {NAMED("position"), EVB_SLOT_POSITION},
    {NAMED("ttl"), EVB_SLOT_TTL},
    {NAMED("attrs"), EVB_SLOT_ATTRS},
    {NAMED("dataBase64"), EVB_SLOT_BYTES},
    {NAMED("payload"), EVB_SLOT_PAYLOAD},
    {NAMED("metadata"), EVB_SLOT_METADATA},
    {NAMED("id"), EVB_SLOT_ID},
    {NAMED("specversion"), EVB_SLOT_SPEC},
    {NAMED("replyTo"), EVB_SLOT_REPLY_TO},
    {NAMED("deadline"), EVB_SLOT_DEADLINE},
    {NAMED("inReplyTo"), EVB_SLOT_IN_REPLY_TO},
    {NAMED("error"), EVB_SLOT_ERROR},
    {NAMED("event_id"), EVB_SLOT_EVENT_ID},
    {NAMED("time"), EVB_SLOT_TIME},
    {NAMED("correlation_id"), EVB_SLOT_CORRELATION},
    {NAMED("correlationid"), EVB_SLOT_CORRELATION},
    {NAMED("data_base64"), EVB_SLOT_BYTES},
    {NAMED("Type"), EVB_SLOT_TYPE},
    {NAMED("Timestamp"), EVB_SLOT_TIME},
    {NAMED("Data"), EVB_SLOT_DATA},
    /* What other forms of the envelope have beside what other programs read. */
    {NAMED(EVB_OWN_KEY "time"), EVB_SLOT_EXACT_TIME},
    {NAMED(EVB_OWN_KEY "seq"), EVB_SLOT_SEQ},
    {NAMED(EVB_OWN_KEY "ttl"), EVB_SLOT_TTL},
    {NAMED(EVB_OWN_KEY "source"), EVB_SLOT_EXACT_SOURCE},
    {NAMED(EVB_OWN_KEY "attrs"), EVB_SLOT_PACKED_ATTRS},
    {NAMED(EVB_CAUSE_KEY), EVB_SLOT_CAUSE},
    {NAMED(EVB_OWN_KEY "timeout"), EVB_SLOT_TIMEOUT},
    {NAMED(EVB_OWN_KEY "deadline"), EVB_SLOT_SERVER_DEADLINE},
    {NAMED(EVB_RESENT_KEY), EVB_SLOT_RESENT},
};

struct evb_text evb_scan_key(const struct evb_scan *scan, enum evb_scan_slot slot)
{
    size_t i = scan->slots[slot].key;
    return (struct evb_text){keys[i].name, keys[i].length};
}

/* Go's decoder takes keys in any case. */
bool evb_scan_is_known(struct evb_text name)
{
    const size_t own = sizeof EVB_OWN_KEY - 1;
    if (name.length >= own && evb_ascii_equal_n(name.ptr, EVB_OWN_KEY, own))
        return true;
    for (size_t i = 0; i < EVB_COUNT(keys); i++)
        if (keys[i].length == name.length && evb_ascii_equal_n(keys[i].name, name.ptr, name.length))
            return true;
    return false;
}

int evb_scan_fail(struct evb_scan *scan, const char *why)
{
    scan->why = why;
    return EVBUS_EPARSE;
}

static int read_string(struct evb_scan *scan, struct evb_scan_value *value)
{
    value->ptr = scan->p + 1;
    value->kind = EVB_KIND_STRING;
    const char *quote = evb_json_string(value->ptr, scan->end, &value->escaped, &scan->why);
    if (!quote)
        return EVBUS_EPARSE;
    value->length = (uint32_t)(quote - value->ptr);
    scan->p = value->ptr + value->length + 1;
    return 0;
}

static enum evb_scan_kind kind_of(char first)
{
    switch (first) {
    case '{':
        return EVB_KIND_OBJECT;
    case '[':
        return EVB_KIND_ARRAY;
    case 't':
    case 'f':
        return EVB_KIND_BOOL;
    case 'n':
        return EVB_KIND_NULL;
    default:
        return EVB_KIND_NUMBER;
    }
}

int evb_scan_value(struct evb_scan *scan, struct evb_scan_value *value)
{
    if (*scan->p == '"')
        return read_string(scan, value);
    *value = (struct evb_scan_value){.ptr = scan->p, .kind = (unsigned char)kind_of(*scan->p)};
    const char *end = evb_json_skip(scan->p, scan->end, &scan->why);
    if (!end)
        return EVBUS_EPARSE;
    value->length = (uint32_t)(end - value->ptr);
    scan->p += value->length;
    return 0;
}

static char *skip_space(const struct evb_scan *scan, char *p)
{
    return p + (evb_json_space(p, scan->end) - p);
}

int evb_scan_name(struct evb_scan *scan, struct evb_scan_value *name)
{
    char *p = skip_space(scan, scan->p);
    if (*p == '}' && p < scan->end) {
        scan->p = p + 1;
        return 0;
    }
    if (!scan->first) {
        if (*p != ',')
            return evb_scan_fail(scan, "',' or '}' is missing");
        p = skip_space(scan, p + 1);
    }
    scan->first = false;
    scan->p = p;
    if (*p != '"')
        return evb_scan_fail(scan, "a key in quotes is missing");
    int error = read_string(scan, name);
    if (error)
        return error;
    p = skip_space(scan, scan->p);
    if (*p != ':')
        return evb_scan_fail(scan, "':' is missing after a key");
    scan->p = skip_space(scan, p + 1);
    return 1;
}

/* The index in keys[], or EVB_COUNT(keys). Names are taken as they stand: an escaped one is
 * unknown. */
static size_t find_key(struct evb_scan *scan, const struct evb_scan_value *name)
{
    size_t at = name->escaped ? EVB_COUNT(keys) : scan->next_key;
    for (size_t i = 0; i < EVB_COUNT(keys) && !name->escaped; i++) {
        size_t next = at + 1 < EVB_COUNT(keys) ? at + 1 : 0;
        if (keys[at].length == name->length && !memcmp(keys[at].name, name->ptr, name->length)) {
            scan->next_key = next;
            return at;
        }
        at = next;
    }
    return EVB_COUNT(keys);
}

/* In a CloudEvent, is it a mere extension attribute? No extension is an object or an array. */
static bool is_extension(size_t key, const struct evb_scan_value *value)
{
    static const char *const names[] = {"timestamp", "ttl",     "payload",
                                        "metadata",  "eventId", "event_id"};
    for (size_t i = 0; i < EVB_COUNT(names); i++)
        if (strcmp(keys[key].name, names[i]) == 0)
            return !(value->kind & (EVB_KIND_OBJECT | EVB_KIND_ARRAY));
    return false;
}

/* A slot that another spelling of its name has taken stays as it is. */
static void note(struct evb_scan *scan, size_t key, const struct evb_scan_value *name,
                 const struct evb_scan_value *value)
{
    struct evb_scan_value *slot = key < EVB_COUNT(keys) ? &scan->slots[keys[key].slot] : NULL;
    if (slot && (!slot->kind || slot->key == key) && !(scan->cloud && is_extension(key, value))) {
        scan->twice = scan->twice || slot->kind;
        *slot = *value;
        slot->key = (unsigned char)key;
    } else if (scan->foreign_count < EVB_ATTR_READ_MAX) {
        scan->foreign[scan->foreign_count++] = (struct evb_scan_member){*name, *value};
        scan->many = scan->foreign_count > EVB_ATTR_MAX;
    }
}

size_t evb_scan_position(const char *text, size_t length, struct evb_position *position)
{
    static const char key[] = ",\"position\":\"";
    const size_t most = sizeof key + EVB_POSITION_TEXT + 1, before = sizeof key - 1;
    size_t at = length < 2 || text[length - 1] != '}' || text[length - 2] != '"' ? 0 : length - 2;
    size_t end = at, least = length > most ? length - most : 0;
    while (at > least && text[at - 1] != '"')
        at--;
    if (at < before || memcmp(text + at - before, key, before) != 0 ||
        !evb_position_read(text + at, end - at, position))
        return 0;
    return at - before;
}

/* Data that nobody is to look at: evbus's own writer puts it last, but for the position. */
static int take_rest(struct evb_scan *scan, struct evb_scan_value *value)
{
    struct evb_position position;
    char *last = scan->end;
    while (last > scan->p && *last != '}')
        last--;
    if (last == scan->p)
        return evb_scan_fail(scan, "unterminated object");
    size_t at = evb_scan_position(scan->p, (size_t)(last + 1 - scan->p), &position);
    if (at)
        last = scan->p + at;
    *value = (struct evb_scan_value){
        .ptr = scan->p, .length = (uint32_t)(last - scan->p), .kind = EVB_KIND_OBJECT};
    scan->p = last;
    return 0;
}

int evb_scan_object(struct evb_scan *scan)
{
    struct evb_scan_value name, value;
    int more, error = 0;
    while (!error && (more = evb_scan_name(scan, &name)) != 0) {
        if (more < 0)
            return more;
        size_t key = find_key(scan, &name);
        bool unseen = key < EVB_COUNT(keys) && keys[key].slot == EVB_SLOT_DATA && !scan->check &&
                      scan->slots[EVB_SLOT_NODE].kind;
        error = unseen ? take_rest(scan, &value) : evb_scan_value(scan, &value);
        if (!error)
            note(scan, key, &name, &value);
    }
    if (!error && skip_space(scan, scan->p) != scan->end)
        return evb_scan_fail(scan, "unexpected text after the object");
    return error;
}

/* specversion may be the last key, so the rare event with such an extension is scanned twice. */
int evb_scan_cloud(struct evb_scan *scan)
{
    static const enum evb_scan_slot shared[] = {EVB_SLOT_TIME, EVB_SLOT_TTL, EVB_SLOT_PAYLOAD,
                                                EVB_SLOT_METADATA, EVB_SLOT_EVENT_ID};
    bool again = false;
    scan->cloud = scan->slots[EVB_SLOT_SPEC].kind == EVB_KIND_STRING &&
                  scan->slots[EVB_SLOT_ID].kind && scan->slots[EVB_SLOT_TYPE].kind;
    for (size_t i = 0; i < EVB_COUNT(shared) && scan->cloud && !again; i++) {
        const struct evb_scan_value *value = &scan->slots[shared[i]];
        again = value->kind && is_extension(value->key, value);
    }
    if (!again)
        return 0;
    memset(scan->slots, 0, sizeof scan->slots);
    scan->p = scan->begin + 1;
    scan->first = true;
    scan->twice = scan->many = false;
    scan->foreign_count = 0;
    return evb_scan_object(scan);
}
