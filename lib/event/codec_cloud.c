/*
 * codec_cloud.c - an event as a CloudEvent 1.0: the CloudEvents specification, and its JSON format.
 * Publisher's thread; codec.c reads them.
 *
 * Fields that the specification does not define become extension attributes. Their names have
 * lower-case letters and digits alone, and their values are texts without control characters,
 * booleans and 32-bit integers. Other attributes of an event go together into one, evbusattrs, as
 * an object inside a string. So do a subject, dataschema or datacontenttype that the specification
 * does not allow. A source that is not a URI reference is kept verbatim in evbussource.
 */
#include "event/codec_cloud.h"
#include "base/ascii.h"
#include "base/json.h"
#include "event/codec_scan.h"
#include <ctype.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

static void put_pair(struct evb_buf *out, const char *key, struct evb_text value)
{
    evb_buf_text(out, ",\"");
    evb_buf_text(out, key);
    evb_buf_text(out, "\":");
    evb_json_quote(out, value.ptr, value.length);
}

/* ---- the source ---- */

static bool is_digit(char c)
{
    return c >= '0' && c <= '9';
}

/* A colon in the first part of a path would end a scheme (RFC 3986 section 4.2). */
static bool has_good_scheme(const char *text)
{
    size_t end = strcspn(text, ":/?#");
    bool good = text[end] != ':' || evb_ascii_is_letter(*text);
    for (size_t i = 1; i < end && text[end] == ':' && good; i++)
        good = evb_ascii_is_letter(text[i]) || is_digit(text[i]) || strchr("+-.", text[i]);
    return good;
}

static bool is_uri_reference(const char *text)
{
    const char *fragment = strchr(text, '#');
    if (!*text || !has_good_scheme(text) || (fragment && strchr(fragment + 1, '#')))
        return false;
    for (const char *p = text; *p; p++)
        if (*p == '%'
                ? !isxdigit((unsigned char)p[1]) || !isxdigit((unsigned char)p[2])
                : !evb_ascii_is_letter(*p) && !is_digit(*p) && !strchr("-._~:/?#@!$&'()*+,;=", *p))
            return false;
    return true;
}

static void put_encoded(struct evb_buf *out, const char *text)
{
    for (; *text; text++)
        if (evb_ascii_is_letter(*text) || is_digit(*text) || strchr("-._~/", *text))
            evb_buf_char(out, *text);
        else
            evb_buf_printf(out, "%%%02X", (unsigned char)*text);
}

static void put_source(struct evb_buf *out, struct evb_text source)
{
    const char *text = source.ptr ? source.ptr : "";
    if (is_uri_reference(text)) {
        put_pair(out, "source", source);
        return;
    }
    evb_buf_text(out, ",\"source\":\"");
    if (*text)
        put_encoded(out, text);
    else
        evb_buf_char(out, '/'); /* the source must not be empty */
    evb_buf_char(out, '"');
    put_pair(out, EVB_OWN_KEY "source", (struct evb_text){text, (uint32_t)strlen(text)});
}

/* ---- attributes ---- */

static bool is_extension_name(struct evb_text name)
{
    for (uint32_t i = 0; i < name.length; i++)
        if (!is_digit(name.ptr[i]) && !(name.ptr[i] >= 'a' && name.ptr[i] <= 'z'))
            return false;
    return name.length && !evb_scan_is_known(name);
}

static bool is_int32(const char *text)
{
    size_t digits = strspn(text + (*text == '-'), "0123456789");
    return digits && digits <= 10 && !text[(*text == '-') + digits] && atoll(text) >= INT32_MIN &&
           atoll(text) <= INT32_MAX;
}

/* C1 controls are two bytes of UTF-8, the first of them 0xc2. */
static bool is_printable(struct evb_text text)
{
    for (const char *p = text.ptr; *p; p++)
        if ((unsigned char)*p < 0x20 || *p == 0x7f ||
            ((unsigned char)*p == 0xc2 && (unsigned char)p[1] < 0xa0))
            return false;
    return text.length > 0;
}

static bool is_absolute_uri(const char *text)
{
    return is_uri_reference(text) && text[strcspn(text, ":/?#")] == ':';
}

/* RFC 2045 section 5.1. */
static size_t token_length(const char *text)
{
    size_t n = 0;
    while (text[n] > ' ' && text[n] < 0x7f && !strchr("()<>@,;:\\\"/[]?=", text[n]))
        n++;
    return n;
}

/* The JSON format, section 3.1: unless the media type is JSON, `data` must be a string. */
static bool is_content_type_of(const evbus_event *event, const char *text)
{
    size_t type = token_length(text);
    size_t subtype = type && text[type] == '/' ? token_length(text + type + 1) : 0;
    if (!subtype)
        return false;
    const char *end = text + type + 1 + subtype, *rest = end + strspn(end, " ");
    if (*rest && *rest != ';')
        return false;
    if (subtype >= 4 &&
        (evb_ascii_equal_n(end - 5, "/json", 5) || evb_ascii_equal_n(end - 5, "+json", 5)))
        return true;
    const char *data = event->data.ptr;
    return !data || !event->is_json || *evb_json_space(data, data + event->data.length) == '"';
}

/* True if `attr` is valid as a CloudEvent attribute. The specification restricts the values of
 * three names. */
static bool is_attribute(const evbus_event *event, const struct evb_attr *attr)
{
    const char *name = attr->name.ptr, *value = attr->value.ptr;
    if (!is_extension_name(attr->name))
        return false;
    bool is_string = !attr->is_json && is_printable(attr->value);
    if (!strcmp(name, "subject"))
        return is_string;
    if (!strcmp(name, "dataschema"))
        return is_string && is_absolute_uri(value);
    if (!strcmp(name, EVB_CONTENT_TYPE))
        return is_string && is_content_type_of(event, value);
    return attr->is_json ? !strcmp(value, "true") || !strcmp(value, "false") || is_int32(value)
                         : is_string;
}

static void put_attr(struct evb_buf *out, const struct evb_attr *attr)
{
    evb_json_quote(out, attr->name.ptr, attr->name.length);
    evb_buf_char(out, ':');
    if (attr->is_json)
        evb_buf_add(out, attr->value.ptr, attr->value.length);
    else
        evb_json_quote(out, attr->value.ptr, attr->value.length);
}

static void put_attrs(struct evb_buf *out, const evbus_event *event)
{
    struct evb_buf packed;
    evb_buf_init(&packed);
    for (uint32_t i = 0; i < event->attr_count; i++) {
        const struct evb_attr *attr = &event->attrs[i];
        bool extension = is_attribute(event, attr);
        struct evb_buf *to = extension ? out : &packed;
        evb_buf_char(to, extension || packed.length ? ',' : '{');
        put_attr(to, attr);
    }
    if (packed.length) {
        evb_buf_char(&packed, '}');
        if (!packed.failed)
            put_pair(out, EVB_OWN_KEY "attrs",
                     (struct evb_text){packed.data, (uint32_t)packed.length});
    }
    out->failed |= packed.failed;
    evb_buf_fini(&packed);
}

/* ---- the rest ---- */

static void put_data(struct evb_buf *out, const evbus_event *event)
{
    if (!event->data.ptr)
        return;
    if (event->is_json) {
        evb_buf_text(out, ",\"data\":");
        evb_buf_add(out, event->data.ptr, event->data.length);
        return;
    }
    if (!evbus_event_attr(event, EVB_CONTENT_TYPE))
        evb_buf_text(out, ",\"" EVB_CONTENT_TYPE "\":\"" EVB_CONTENT_BYTES "\"");
    evb_buf_text(out, ",\"data_base64\":\"");
    evb_base64_write(out, event->data.ptr, event->data.length);
    evb_buf_char(out, '"');
}

void evb_cloud_put_body(struct evb_buf *out, const evbus_event *event)
{
    const char *time = evbus_event_timestamp(event);
    evb_buf_text(out, "\"specversion\":\"1.0\"");
    put_pair(out, "id", evb_event_id(event));
    put_source(out, event->source);
    put_pair(out, "type", event->type);
    put_pair(out, "time", (struct evb_text){time, (uint32_t)strlen(time)});
    if (strcmp(event->version.ptr, EVB_VERSION_DEFAULT) != 0)
        put_pair(out, "version", event->version);
    put_pair(out, "correlationid", evb_event_correlation(event));
    if (event->ttl_ms > 0)
        evb_buf_printf(out, ",\"" EVB_OWN_KEY "ttl\":\"%" PRId64 "\"", event->ttl_ms);
    put_attrs(out, event);
    const char *cause_id = evb_event_cause_id(event);
    if (cause_id)
        put_pair(out, EVB_CAUSE_KEY, (struct evb_text){cause_id, (uint32_t)strlen(cause_id)});
    put_data(out, event);
}
