/* fields.h - reads the fields of a JSON object, which may be NULL. A field of another type counts
 * as missing. Any thread. */
#ifndef FIELDS_H
#define FIELDS_H
#include <jansson.h>

/* The string, borrowed from the object, or else `missing`. */
static inline const char *field_text(const json_t *object, const char *key, const char *missing)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text ? text : missing;
}

/* The integer, or else 0. */
static inline long long field_number(const json_t *object, const char *key)
{
    return json_integer_value(json_object_get(object, key));
}

static inline bool field_is_true(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

#endif
