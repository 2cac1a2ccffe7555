/* codec_own.c - parses the envelopes of codec_write.c in one pass. Called by codec.c, which parses
 * all other envelopes; both must give the same result. */
#include "event/codec_own.h"
#include "base/json.h"
#include "event/codec_scan.h"
#include "event/codec_write.h"
#include "event/system.h"
#include <string.h>

enum { TIME = EVB_TIME_TEXT - 1 };

bool evb_is_node(const char *text)
{
    unsigned char other = 0;
    for (int i = 0; i < EVB_NODE_LENGTH; i++) { /* no early exit, so that it vectorizes */
        unsigned char c = (unsigned char)text[i];
        other |= (unsigned char)(c - '0') > 9 && (unsigned char)(c - 'a') > 5;
    }
    return !other;
}

struct envelope {
    const char *p, *end;
    struct evb_text node, id, version, source, correlation, cause, data, at;
    uint64_t seq;
    struct evb_position position;
    int64_t time_us;
};

static inline bool lead(struct envelope *in, const char *text)
{
    size_t length = strlen(text);
    bool here = (size_t)(in->end - in->p) >= length && !memcmp(in->p, text, length);
    in->p += here ? length : 0;
    return here;
}

/* `lead_in` ends with the opening quote of a string. */
static inline bool take_text(struct envelope *in, const char *lead_in, struct evb_text *text)
{
    if (!lead(in, lead_in))
        return false;
    size_t length = (size_t)(evb_json_plain(in->p, in->end) - in->p);
    *text = (struct evb_text){in->p, (uint32_t)length};
    in->p += length + 1;
    return length > 0 && length <= EVB_TEXT_MAX && in->p[-1] == '"';
}

static bool take_node(struct envelope *in)
{
    if (!lead(in, "{\"node\":\"") || in->end - in->p < EVB_NODE_LENGTH || !evb_is_node(in->p))
        return false;
    in->node = (struct evb_text){in->p, EVB_NODE_LENGTH};
    in->p += EVB_NODE_LENGTH;
    return lead(in, "\",\"local\":true,\"seq\":") || lead(in, "\",\"local\":false,\"seq\":");
}

/* The number is padded with leading spaces. 0 and other formats are left to the general reader. */
static bool take_seq(struct envelope *in)
{
    static const char blank[] = "                ";
    const char *begin = in->p, *p = begin + EVB_SEQ_WIDTH;
    if (in->end < p)
        return false;
    in->p = p;
    for (uint64_t unit = 1; p > begin && p[-1] >= '0' && p[-1] <= '9'; unit *= 10)
        in->seq += unit * (uint64_t)(*--p - '0');
    return in->seq > 0 && *p != '0' && !memcmp(begin, blank, (size_t)(p - begin));
}

static bool skip_system(struct envelope *in)
{
    struct evb_text name = {NULL, 0};
    return take_text(in, "," EVB_SYSTEM_KEY, &name) || !name.ptr;
}

static bool take_type(struct envelope *in, struct evb_text type)
{
    if (!lead(in, ",\"type\":\"") || (size_t)(in->end - in->p) <= type.length ||
        memcmp(in->p, type.ptr, type.length) != 0 || in->p[type.length] != '"')
        return false;
    in->p += type.length + 1;
    return true;
}

static bool take_time(struct envelope *in)
{
    if (!lead(in, ",\"timestamp\":\"") || in->end - in->p <= TIME || in->p[TIME] != '"' ||
        evb_time_read(in->p, TIME, &in->time_us) != 0)
        return false;
    in->p += TIME + 1;
    return true;
}

static bool take_cause(struct envelope *in)
{
    return in->correlation.ptr && take_text(in, ",\"" EVB_CAUSE_KEY "\":\"", &in->cause) &&
           lead(in, ",\"data\":");
}

/* The data extends to the last brace, or to the position member before it. */
static bool take_data(struct envelope *in, bool check)
{
    static const char key[] = ",\"position\":\"";
    const char *why;
    if (in->end[-1] != '}' || evb_json_space(in->p, in->end) != in->p)
        return false;
    const char *end = in->end - 1;
    size_t at = evb_scan_position(in->p, (size_t)(in->end - in->p), &in->position);
    if (at) {
        in->at.ptr = in->p + at + sizeof key - 1;
        in->at.length = (uint32_t)(end - 1 - in->at.ptr);
        end = in->p + at;
    }
    in->data = (struct evb_text){in->p, (uint32_t)(end - in->p)};
    return end > in->p && (!check || evb_json_skip(in->p, end, &why) == end);
}

/* Terminates the text in place, by overwriting the byte after it. */
static struct evb_text finish(struct evb_text text)
{
    if (text.ptr)
        ((char *)text.ptr)[text.length] = '\0';
    return text;
}

bool evb_codec_read_own(evbus_event *event, char *begin, char *end, bool check)
{
    struct envelope in = {.p = begin, .end = end};
    if (!take_node(&in) || !take_seq(&in) || !skip_system(&in) ||
        !take_text(&in, ",\"eventId\":\"", &in.id) || !take_type(&in, event->type) ||
        !take_text(&in, ",\"version\":\"", &in.version) || !take_time(&in))
        return false;
    if (!take_text(&in, ",\"source\":\"", &in.source) && in.source.ptr)
        return false;
    if (!take_text(&in, ",\"correlationId\":\"", &in.correlation) && in.correlation.ptr)
        return false;
    if (!(lead(&in, ",\"data\":") || take_cause(&in)) || !take_data(&in, check))
        return false;
    event->node = finish(in.node);
    event->id = finish(in.id);
    event->version = finish(in.version);
    event->source = finish(in.source);
    event->correlation = finish(in.correlation);
    if (in.cause.ptr) { /* over its key: see evb_event_cause_id() */
        event->has_cause = true;
        memmove((char *)evb_event_cause_id(event), finish(in.cause).ptr, in.cause.length + 1);
    }
    event->data = finish(in.data);
    event->is_json = event->has_time = true;
    event->time_us = in.time_us;
    event->seq = in.seq;
    event->position = in.position;
    atomic_store_explicit(&event->position_text, finish(in.at).ptr, memory_order_relaxed);
    return true;
}
