/* json_write.c - writes the JSON of reports. Pure; any thread. */
#include "base/json_write.h"
#include "base/json.h"

void evb_json_raw(struct evb_buf *out, const char *name, const char *json)
{
    if (out->length && !strchr("{[:", out->data[out->length - 1]))
        evb_buf_char(out, ',');
    if (name) {
        evb_json_quote(out, name, strlen(name));
        evb_buf_char(out, ':');
    }
    evb_buf_text(out, json);
}

void evb_json_begin(struct evb_buf *out, const char *name, char bracket)
{
    evb_json_raw(out, name, bracket == '{' ? "{" : "[");
}

void evb_json_bytes(struct evb_buf *out, const char *name, const char *text, size_t length)
{
    evb_json_raw(out, name, "");
    evb_json_quote(out, text, length);
}

void evb_json_text(struct evb_buf *out, const char *name, const char *text)
{
    if (text)
        evb_json_bytes(out, name, text, strlen(text));
    else
        evb_json_raw(out, name, "null");
}

void evb_json_text_or_null(struct evb_buf *out, const char *name, const char *text)
{
    evb_json_text(out, name, text && text[0] ? text : NULL);
}

void evb_json_integer(struct evb_buf *out, const char *name, int64_t number)
{
    evb_json_raw(out, name, "");
    evb_buf_printf(out, "%lld", (long long)number);
}

void evb_json_bool(struct evb_buf *out, const char *name, bool value)
{
    evb_json_raw(out, name, value ? "true" : "false");
}
