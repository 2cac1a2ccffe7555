/*
 * outline.h - parses a posted event without its data. The data is passed on as text, and a tree of
 * it would cost several times as much as the rest of the request.
 */
#ifndef GATEWAY_OUTLINE_H
#define GATEWAY_OUTLINE_H
#include <jansson.h>

/* Validates all of `text`, which ends with a NUL. The result is owned. Its numbers, its "payload",
 * and an object or array in "data" or "metadata" may be placeholders, so read those from the text.
 * NULL: it is not JSON, and `error` says why. */
json_t *outline_load(const char *text, size_t length, json_error_t *error);

#endif
