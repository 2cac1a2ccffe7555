/*
 * json_write.h - writes the JSON of reports. Each function adds one value, with the comma before it
 * if it needs one. `name` is the member's name in an object, and NULL in an array or at the top
 * level. An allocation failure marks the buffer as failed. Pure; any thread.
 */
#ifndef EVB_JSON_WRITE_H
#define EVB_JSON_WRITE_H
#include "base/buf.h"

/* `bracket` is '{' or '['. The caller ends it with evb_buf_char(). */
void evb_json_begin(struct evb_buf *out, const char *name, char bracket);
void evb_json_text(struct evb_buf *out, const char *name, const char *text); /* NULL: null */
/* NULL or "": null */
void evb_json_text_or_null(struct evb_buf *out, const char *name, const char *text);
void evb_json_bytes(struct evb_buf *out, const char *name, const char *text, size_t length);
void evb_json_integer(struct evb_buf *out, const char *name, int64_t number);
void evb_json_bool(struct evb_buf *out, const char *name, bool value);
/* `json` must be valid; or "", and the caller adds the value. */
void evb_json_raw(struct evb_buf *out, const char *name, const char *json);

#endif
