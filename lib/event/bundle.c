/* bundle.c - coalesces envelopes of codec_write.c into one message, and splits such a message. */
#include "event/bundle.h"
#include "base/json.h"
#include "base/map.h"
#include "event/codec.h"
#include "event/codec_own.h"
#include "event/system.h"
#include <string.h>

enum {
    TIME = 24,   /* characters of a timestamp */
    MINUTE = 17, /* its characters up to the colon after the minute */
    ID_MAX = 6 * EVB_TEXT_MAX,
    COMMON_MAX = 4096 /* limit of the shared part, which each split event repeats */
};

#define SEQ_MAX UINT64_C(9999999999999999) /* EVB_SEQ_WIDTH digits */

static const char list[] = "\"eventId\":[";
static const char correlation[] = "\"correlationId\":";

/* ---- parsers; each returns NULL on a mismatch, or if it is given NULL ---- */

static const char *lead(const char *p, const char *end, const char *text)
{
    size_t length = strlen(text);
    return p && (size_t)(end - p) >= length && !memcmp(p, text, length) ? p + length : NULL;
}

/* Skips the rest of a string without escapes, including its closing quote. */
static const char *plain(const char *p, const char *end)
{
    const char *quote = p ? memchr(p, '"', (size_t)(end - p)) : NULL;
    return quote && !memchr(p, '\\', (size_t)(quote - p)) ? quote + 1 : NULL;
}

/* Parses a number of at most 9 digits, which must not end the input. */
static const char *number(const char *p, const char *end, uint32_t *value)
{
    uint32_t sum = 0;
    if (!p)
        return NULL;
    const char *first = p, *most = end - p > 10 ? p + 10 : end;
    while (p < most && (unsigned)(*p - '0') < 10)
        sum = sum * 10 + (uint32_t)(*p++ - '0');
    *value = sum;
    return p > first && p < most ? p : NULL;
}

/* Skips the shared members, which follow eventId's value. Sets `*time` to the timestamp. */
static const char *skip_common(const char *p, const char *end, const char **time)
{
    uint32_t ttl;
    p = plain(lead(p, end, ",\"type\":\""), end);
    p = plain(lead(p, end, ",\"version\":\""), end);
    *time = p = lead(p, end, ",\"timestamp\":\"");
    if (!p || end - p <= TIME || p[TIME] != '"')
        return NULL;
    p += TIME + 1;
    const char *with_ttl = number(lead(p, end, ",\"ttl\":"), end, &ttl);
    p = with_ttl ? with_ttl : p;
    const char *with_source = lead(p, end, ",\"source\":\"");
    return with_source ? plain(with_source, end) : p;
}

/* ---- coalescing ---- */

static bool same(const struct evb_bundled *a, uint32_t a_from, const struct evb_bundled *b,
                 uint32_t b_from, uint32_t length)
{
    return memcmp(a->text + a_from, b->text + b_from, length) == 0;
}

bool evb_bundled_joins(const struct evb_bundled *first, const struct evb_bundled *next)
{
    const struct evb_layout *a = &first->at, *b = &next->at;
    uint32_t type = a->time - a->id_end, source = a->shared - a->time;
    return a->id_end && b->id_end && a->body == b->body && b->time - b->id_end == type &&
           b->shared - b->time == source &&
           same(first, a->id_end, next, b->id_end, type + MINUTE) &&
           same(first, a->time + TIME, next, b->time + TIME, source - TIME);
}

void evb_bundle_begin(struct evb_buf *out, const struct evb_bundled *first)
{
    evb_buf_add(out, first->text, first->at.body);
    evb_buf_add(out, list, sizeof list - 1);
}

static uint32_t digits(const char *text, int count)
{
    uint32_t value = 0;
    for (int i = 0; i < count; i++)
        value = value * 10 + (uint32_t)(text[i] - '0');
    return value;
}

static char *put_number(char *end, uint32_t value)
{
    *--end = ',';
    return evb_digits_before(end, value);
}

static char *put(char *at, const void *bytes, size_t length)
{
    return (char *)memcpy(at, bytes, length) + length;
}

/* Writes a row up to its opening brace. The caller adds `length` bytes at the returned pointer, and
 * calls end_row(). NULL: no memory. */
static char *begin_row(struct evb_buf *out, struct evb_text id, uint32_t ms, uint32_t length)
{
    char numbers[24], *end = numbers + sizeof numbers;
    char *first = put_number(put_number(end, length + 2), ms);
    if (!evb_buf_reserve(out, id.length + sizeof numbers + length + 6))
        return NULL;
    char *at = out->data + out->length;
    if (out->length == 0 || at[-1] != '[')
        *at++ = ',';
    *at++ = '"';
    at = put(at, id.ptr, id.length);
    *at++ = '"';
    *at++ = ',';
    at = put(at, first, (size_t)(end - first));
    *at++ = '{';
    return at;
}

static void end_row(struct evb_buf *out, char *at)
{
    *at++ = '}';
    *at = '\0';
    out->length = (size_t)(at - out->data);
}

/* The members that are specific to an event, without a comma before them. */
static inline struct evb_text own_members(const struct evb_bundled *member)
{
    uint32_t length = member->at.end - member->at.own, comma = length > 0;
    return (struct evb_text){member->text + member->at.own + comma, length - comma};
}

static inline char *begin_row_of(struct evb_buf *out, const struct evb_bundled *member,
                                 uint32_t length)
{
    const struct evb_layout *at_of = &member->at;
    const char *id = member->text + at_of->body + sizeof list - 1;
    const char *time = member->text + at_of->time + MINUTE;
    return begin_row(out, (struct evb_text){id, (uint32_t)(member->text + at_of->id_end - id) - 1},
                     digits(time, 2) * 1000 + digits(time + 3, 3), length);
}

void evb_bundle_add(struct evb_buf *out, const struct evb_bundled *member)
{
    struct evb_text own = own_members(member);
    char *at = begin_row_of(out, member, own.length);
    if (at)
        end_row(out, put(at, own.ptr, own.length));
}

/* Readers look for a correlation id only at the start, so the name follows it. */
void evb_bundle_add_named(struct evb_buf *out, const struct evb_bundled *member, const char *system)
{
    if (!system[0]) {
        evb_bundle_add(out, member);
        return;
    }
    struct evb_text own = own_members(member);
    size_t before = evb_system_skip_correlation(own.ptr, own.length);
    char *at = begin_row_of(out, member, own.length + EVB_SYSTEM_MEMBER + (own.length > 0));
    if (!at)
        return;

    at = put(put(at, own.ptr, before), ",", before > 0);
    at = put(put(at, system, EVB_SYSTEM_MEMBER), ",", before == 0 && own.length > 0);
    end_row(out, put(at, own.ptr + before, own.length - before));
}

/* ---- events that have no envelope ---- */

static const char data_key[] = "\"data\":";

bool evb_bundle_is_plain(const evbus_event *event)
{
    const struct evb_text *version = &event->version;
    return !event->id.ptr && !event->correlation.ptr && !event->exchange && !event->attr_count &&
           event->ttl_ms == 0 && event->is_json && event->data.ptr &&
           (event->bus_source || !event->source.ptr) &&
           version->length == sizeof EVB_VERSION_DEFAULT - 1 &&
           !memcmp(version->ptr, EVB_VERSION_DEFAULT, version->length);
}

bool evb_bundled_leads(const struct evb_bundled *first, const evbus_event *event)
{
    return first->at.id_end && evb_bundle_is_plain(event) && event->time_us >= 0 &&
           first->at.end - first->at.own == sizeof data_key + event->data.length;
}

void evb_bundle_add_plain(struct evb_buf *out, const evbus_event *event, uint32_t ms)
{
    uint32_t length = (uint32_t)sizeof data_key - 1 + event->data.length;
    char *at = begin_row(out, evb_event_id(event), ms, length);
    if (at)
        end_row(out,
                put(put(at, data_key, sizeof data_key - 1), event->data.ptr, event->data.length));
}

void evb_bundle_end(struct evb_buf *out, const struct evb_bundled *first)
{
    evb_buf_add(out, "]", 1);
    evb_buf_add(out, first->text + first->at.id_end, first->at.shared - first->at.id_end);
}

/* ---- splitting ---- */

/* Parses one row and returns its end, or NULL if it is malformed. */
static const char *read_row(const char *text, const char *p, const char *end,
                            struct evb_bundle_row *row)
{
    uint32_t length, ms;
    const char *id_end = plain(lead(p, end, "\""), end);
    const char *ms_end = number(lead(id_end, end, ","), end, &ms);
    const char *own = lead(number(lead(ms_end, end, ","), end, &length), end, ",");
    if (!own || id_end - p > ID_MAX || ms >= 60000 || length < 2 || (size_t)(end - own) < length ||
        *own != '{' || own[length - 1] != '}')
        return NULL;
    *row = (struct evb_bundle_row){.id = (uint32_t)(p - text),
                                   .own = (uint32_t)(own - text),
                                   .own_length = length,
                                   .id_length = (uint16_t)(id_end - p),
                                   .ms = (uint16_t)ms};
    return own + length;
}

/* The offset of the member after seq; 0: the text is not a bundle. */
static uint32_t find_body(const char *text, size_t length)
{
    static const uint32_t places[] = {
        sizeof "{\"node\":\"\",\"local\":true,\"seq\":," - 1 + EVB_NODE_LENGTH + EVB_SEQ_WIDTH,
        sizeof "{\"node\":\"\",\"local\":false,\"seq\":," - 1 + EVB_NODE_LENGTH + EVB_SEQ_WIDTH};
    for (size_t i = 0; i < 2; i++)
        if (length > places[i] + sizeof list && text[places[i] + sizeof list - 2] == '[' &&
            lead(text + places[i], text + length, list) &&
            lead(text, text + length, "{\"node\":\""))
            return places[i];
    return 0;
}

static bool read_seq(const char *slot, uint64_t *seq)
{
    int at = 0;
    while (at < EVB_SEQ_WIDTH - 1 && slot[at] == ' ')
        at++;
    for (*seq = 0; at < EVB_SEQ_WIDTH && slot[at] >= '0' && slot[at] <= '9'; at++)
        *seq = *seq * 10 + (uint64_t)(slot[at] - '0');
    return at == EVB_SEQ_WIDTH && *seq > 0;
}

int evb_bundle_read(struct evb_bundle *bundle, const char *text, size_t length)
{
    const char *end = text + length, *p;
    uint32_t body = find_body(text, length);
    if (!body)
        return 0;
    memset(bundle, 0, offsetof(struct evb_bundle, row));
    bundle->text = text;
    bundle->body = body;
    for (p = text + body + sizeof list - 1; p && !bundle->common && bundle->left < EVB_BUNDLE_MAX;
         p = lead(p, end, ",")) {
        p = read_row(text, p, end, &bundle->row[bundle->left]);
        bundle->common = lead(p, end, "]");
        bundle->left++;
    }
    bundle->shared = skip_common(bundle->common, end, &bundle->time);
    if (!bundle->shared || bundle->shared - bundle->common > COMMON_MAX ||
        !read_seq(text + body - 1 - EVB_SEQ_WIDTH, &bundle->seq))
        return -1;
    if (!evb_codec_position(text, length, &bundle->position))
        return bundle->shared + 1 == end && *bundle->shared == '}' ? 1 : -1;
    if (bundle->position.n < bundle->left || !lead(bundle->shared, end, ",\"position\":\""))
        return -1;
    bundle->position.n -= bundle->left - 1;
    return 1;
}

static void put_position(struct evb_buf *out, struct evb_position position)
{
    char text[EVB_POSITION_TEXT];
    evb_buf_text(out, ",\"position\":\"");
    evb_buf_add(out, text, evb_position_write(position, text));
    evb_buf_add(out, "\"", 1);
}

static void advance(struct evb_bundle *bundle)
{
    bundle->next++;
    bundle->seq++;
    bundle->position.n += !evb_position_is_none(bundle->position);
    bundle->left--;
}

bool evb_bundle_next(struct evb_bundle *bundle, struct evb_buf *out)
{
    char second[] = "00.000Z";
    if (bundle->left == 0)
        return false;
    const struct evb_bundle_row *row = &bundle->row[bundle->next];
    const char *id = bundle->text + row->id, *own = bundle->text + row->own;
    uint32_t ms = row->ms;
    for (int i = 5; i >= 0; i--)
        if (i != 2) {
            second[i] = (char)('0' + ms % 10);
            ms /= 10;
        }
    evb_buf_add(out, bundle->text, bundle->body);
    if (!out->failed)
        evb_codec_write_seq(out->data + out->length - 1 - EVB_SEQ_WIDTH, bundle->seq);
    evb_buf_add(out, list, sizeof list - 2);
    evb_buf_add(out, id, row->id_length);
    evb_buf_add(out, bundle->common, (size_t)(bundle->time + MINUTE - bundle->common));
    evb_buf_add(out, second, sizeof second - 1);
    evb_buf_add(out, bundle->time + TIME, (size_t)(bundle->shared - bundle->time - TIME));
    if (!lead(own + 1, bundle->common, correlation)) {
        evb_buf_text(out, ",\"correlationId\":");
        evb_buf_add(out, id, row->id_length);
    }
    if (row->own_length > 2) {
        evb_buf_add(out, ",", 1);
        evb_buf_add(out, own + 1, row->own_length - 2);
    }
    if (!evb_position_is_none(bundle->position))
        put_position(out, bundle->position);
    evb_buf_add(out, "}", 1);
    advance(bundle);
    return true;
}

/* ---- without envelopes ---- */

/* Parses `lead_in` and a string without escapes, and advances `*p` past the closing quote. False:
 * the string is missing, too long or not valid text. */
static bool take_string(const char **p, const char *end, const char *lead_in, struct evb_text *text)
{
    const char *begin = lead(*p, end, lead_in), *quote = plain(begin, end);
    if (!quote)
        return false;
    *p = quote;
    *text = (struct evb_text){begin, (uint32_t)(quote - 1 - begin)};
    return text->length <= EVB_TEXT_MAX && evb_text_good(text->ptr, text->length, false);
}

/* evb_bundle_read() only locates the part before the list. True if that part is exactly what a bus
 * would write in the envelope of each event. */
static bool has_plain_head(const struct evb_bundle *bundle)
{
    const char *node = bundle->text + sizeof "{\"node\":\"" - 1, *p = node + EVB_NODE_LENGTH;
    const char *slot = bundle->text + bundle->body - 1 - EVB_SEQ_WIDTH;
    return evb_is_node(node) &&
           (lead(p, slot, "\",\"local\":true,\"seq\":") == slot ||
            lead(p, slot, "\",\"local\":false,\"seq\":") == slot) &&
           *slot != '0' && slot[EVB_SEQ_WIDTH] == ',' && bundle->seq + bundle->left - 1 <= SEQ_MAX;
}

static uint32_t add_common(struct evb_bundle_common *common, uint32_t *length, struct evb_text text)
{
    memcpy(common->text + *length, text.ptr, text.length);
    common->text[*length + text.length] = '\0';
    *length += text.length + 1;
    return text.length;
}

void evb_bundle_common(const struct evb_bundle *bundle, struct evb_text type,
                       struct evb_bundle_common *common)
{
    const char *p = bundle->common, *end = bundle->shared;
    struct evb_text said, version, source = {"", 0};
    uint32_t length = 0;
    common->plain = false;
    if (!has_plain_head(bundle) || !take_string(&p, end, ",\"type\":\"", &said) ||
        said.length != type.length || memcmp(said.ptr, type.ptr, type.length) != 0 ||
        !take_string(&p, end, ",\"version\":\"", &version) || version.length == 0 ||
        evb_time_read(bundle->time, TIME, &common->minute_us) != 0)
        return;
    common->minute_us -= (int64_t)digits(bundle->time + MINUTE, 2) * 1000000 +
                         (int64_t)digits(bundle->time + MINUTE + 3, 3) * 1000;
    p = bundle->time + TIME + 1;
    if ((p != end && !take_string(&p, end, ",\"source\":\"", &source)) || p != end)
        return;
    common->type = add_common(common, &length, type);
    common->type_hash = (uint32_t)evb_hash(type.ptr, type.length);
    common->version = add_common(common, &length, version);
    common->source = add_common(common, &length, source);
    common->plain = true;
}

static struct evb_text keep(evbus_event *event, const char *text, size_t length)
{
    return (struct evb_text){evb_event_keep(event, text, length), (uint32_t)length};
}

static void keep_common(evbus_event *event, const struct evb_bundle_common *common)
{
    size_t length = (size_t)common->type + common->version + common->source + 2;
    const char *text = evb_event_keep(event, common->text, length);
    event->type = (struct evb_text){text, common->type};
    event->type_hash = common->type_hash;
    text += common->type + 1;
    event->version = (struct evb_text){text, common->version};
    text += common->version + 1;
    if (common->source)
        event->source = (struct evb_text){text, common->source};
}

/* The envelope reader would drop white space around the data. */
static bool is_trimmed(const char *data, size_t length)
{
    return (unsigned char)data[0] > ' ' && (unsigned char)data[length - 1] > ' ';
}

evbus_event *evb_bundle_take(struct evb_bundle *bundle, const struct evb_bundle_common *common,
                             size_t max_data, bool check)
{
    static const char lead_in[] = "{\"data\":";
    char position[EVB_POSITION_TEXT];
    const struct evb_bundle_row *row = &bundle->row[bundle->next];
    if (!common->plain || bundle->left == 0)
        return NULL;
    const char *id = bundle->text + row->id + 1, *own = bundle->text + row->own;
    const char *data = lead(own, own + row->own_length, lead_in);
    size_t id_length = row->id_length - 2, length = data ? row->own_length - sizeof lead_in : 0;
    if (length == 0 || length > max_data || !is_trimmed(data, length) || id_length == 0 ||
        id_length > EVB_TEXT_MAX || evb_json_plain(id, id + id_length) != id + id_length ||
        (check && evb_json_check(data, length, NULL)))
        return NULL;
    size_t at_length = evb_position_write(bundle->position, position);
    evbus_event *event = evb_event_alloc((size_t)common->type + common->version + common->source +
                                         id_length + length + at_length + 6);
    if (!event)
        return NULL;
    keep_common(event, common);
    event->id = keep(event, id, id_length);
    event->data = keep(event, data, length);
    event->is_json = event->has_time = true;
    event->time_us = common->minute_us + (int64_t)row->ms * 1000;
    event->seq = bundle->seq;
    memcpy(event->node_text, bundle->text + sizeof "{\"node\":\"" - 1, EVB_NODE_LENGTH);
    event->node_text[EVB_NODE_LENGTH] = '\0';
    event->node = (struct evb_text){event->node_text, EVB_NODE_LENGTH};
    if (!evb_position_is_none(bundle->position)) {
        event->position = bundle->position;
        atomic_store_explicit(&event->position_text, keep(event, position, at_length).ptr,
                              memory_order_relaxed);
    }
    event->origin = EVBUS_ORIGIN_REDIS;
    atomic_store_explicit(&event->frozen, 1, memory_order_relaxed);
    advance(bundle);
    return event;
}
