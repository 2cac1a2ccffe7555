/*
 * json_path.h - finds a value in JSON text by a path such as "items.0.name": keys and array
 * indexes, separated by dots; a backslash escapes the next character. Pure; any thread.
 */
#ifndef EVB_JSON_PATH_H
#define EVB_JSON_PATH_H
#include <stddef.h>

/* Returns the start of the value and sets its length; NULL: not found. The text must have passed
 * evb_json_check(). The last of duplicate keys wins. Scans the text once, and each nested container
 * on the path again. */
const char *evb_json_find(const char *text, size_t length, const char *path, size_t *value_length);

#endif
