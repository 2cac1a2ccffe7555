/* event_number.c - reads a field of JSON data as a number, whatever the locale. Any thread. */
#include "base/ascii.h"
#include "base/err.h"
#include "base/json.h"
#include "base/json_path.h"
#include "event/event.h"
#include <errno.h>
#include <math.h>
#include <stdckdint.h>
#include <stdio.h>
#include <stdlib.h>

enum { LENGTH_MAX = 1100, EXPONENT_MAX = 100000 }; /* any double can be written in full */

struct decimal {                 /* digits times ten to the power of exponent */
    char digits[LENGTH_MAX + 1]; /* with the sign */
    long exponent;
};

static bool is_number(struct evb_text text)
{
    const char *why, *end = text.ptr + text.length;
    return text.length > 0 && (*text.ptr == '-' || (*text.ptr >= '0' && *text.ptr <= '9')) &&
           evb_json_skip(text.ptr, end, &why) == end;
}

/* Finds the text of a JSON number, which may stand in quotes. */
static int find(const evbus_event *event, const char *path, struct evb_text *number)
{
    struct evb_text data = event->data;
    size_t length = 0, at;
    bool has_json = event->is_json && data.ptr;
    const char *why = has_json ? evb_json_check(data.ptr, data.length, &at) : NULL;
    if (why)
        return evb_fail(EVBUS_EPARSE, "data is not JSON: %s at byte %zu", why, at);
    const char *value = has_json ? evb_json_find(data.ptr, data.length, path, &length) : NULL;
    if (!value || *value == 'n') { /* null */
        evb_fail(EVBUS_ENOENT, "the event has no field %.200s", path);
        evb_none(EVB_NO_FIELD);
        return EVBUS_ENOENT;
    }
    size_t quote = *value == '"';
    *number = (struct evb_text){value + quote, (uint32_t)(length - 2 * quote)};
    if (!is_number(*number))
        return evb_fail(EVBUS_EPARSE, "the field %.200s is not a number", path);
    if (number->length > LENGTH_MAX)
        return evb_fail(EVBUS_ETOOBIG, "the field %.200s has too many digits", path);
    return 0;
}

/* Takes the decimal point out, so that an integer can be read without rounding. */
static void split(struct evb_text number, struct decimal *out)
{
    memcpy(out->digits, number.ptr, number.length);
    out->digits[number.length] = '\0';
    char *end = out->digits + strcspn(out->digits, "eE"), *point = strchr(out->digits, '.');
    long exponent = *end ? strtol(end + 1, NULL, 10) : 0;
    if (exponent < -EXPONENT_MAX || exponent > EXPONENT_MAX)
        exponent = exponent < 0 ? -EXPONENT_MAX : EXPONENT_MAX;
    out->exponent = exponent - (point ? end - point - 1 : 0);
    *end = '\0';
    if (point)
        memmove(point, point + 1, (size_t)(end - point));
}

static int read_field(const evbus_event *event, const char *path, const void *value,
                      struct decimal *out)
{
    struct evb_text number = {"", 0};
    if (!event)
        return evb_fail_null(EVB_NO_EVENT, "an argument is NULL");
    if (!path || !value)
        return evb_fail(EVBUS_EINVAL, "an argument is NULL");
    if (!*path)
        return evb_fail(EVBUS_EINVAL, "a field's path is empty");
    while (event->base)
        event = event->base;
    int rc = find(event, path, &number);
    if (rc == 0)
        split(number, out);
    return rc;
}

int evbus_event_field_int(const evbus_event *event, const char *path, int64_t *value)
{
    struct decimal number = {.exponent = 0};
    int rc = read_field(event, path, value, &number);
    if (rc != 0)
        return rc;
    size_t length = strlen(number.digits);
    for (; number.exponent < 0 && length > 0 && number.digits[length - 1] == '0'; number.exponent++)
        number.digits[--length] = '\0';
    errno = 0;
    int64_t whole = strtoll(number.digits, NULL, 10);
    if (whole != 0 && number.exponent < 0)
        return evb_fail(EVBUS_EPARSE, "the field %.200s has a fraction: use %s", path,
                        "evbus_event_field_double()");
    bool overflows = errno == ERANGE;
    for (; !overflows && whole != 0 && number.exponent > 0; number.exponent--)
        overflows = ckd_mul(&whole, whole, 10);
    if (overflows)
        return evb_fail(EVBUS_ETOOBIG, "the field %.200s does not fit 64 bits", path);
    *value = whole;
    return 0;
}

int evbus_event_field_double(const evbus_event *event, const char *path, double *value)
{
    struct decimal number = {.exponent = 0};
    char text[LENGTH_MAX + 32];
    int rc = read_field(event, path, value, &number);
    if (rc != 0)
        return rc;
    snprintf(text, sizeof text, "%se%ld", number.digits, number.exponent);
    double real = evb_ascii_to_double(text);
    if (isinf(real))
        return evb_fail(EVBUS_ETOOBIG, "the field %.200s does not fit a double", path);
    *value = real;
    return 0;
}
