/* position.c - places in the history. Pure. */
#include "event/position.h"
#include "base/buf.h"
#include <string.h>

enum { SAFE_DIGITS = 19 }; /* cannot overflow */

/* Behind the digits, or NULL: none, or more than 64 bits take. */
static inline const char *read_number(const char *p, const char *end, uint64_t *out)
{
    const char *first = p, *safe_end = end - p > SAFE_DIGITS ? p + SAFE_DIGITS : end;
    uint64_t value = 0, digit;
    for (; p < safe_end && (digit = (unsigned char)*p - (uint64_t)'0') < 10; p++)
        value = value * 10 + digit;
    for (; p < end && (digit = (unsigned char)*p - (uint64_t)'0') < 10; p++) {
        if (value > (UINT64_MAX - digit) / 10)
            return NULL;
        value = value * 10 + digit;
    }
    *out = value;
    return p > first ? p : NULL;
}

bool evb_position_read(const char *text, size_t length, struct evb_position *out)
{
    const char *end = text + length, *p;
    struct evb_position position;
    p = read_number(text, end, &position.ms);
    if (!p || p == end || *p != '-')
        return false;
    p = read_number(p + 1, end, &position.n);
    if (p != end)
        return false;
    *out = position;
    return true;
}

size_t evb_position_write(struct evb_position position, char out[EVB_POSITION_TEXT])
{
    char text[EVB_POSITION_TEXT], *end = text + sizeof text;
    char *at = evb_digits_before(end, position.n);
    *--at = '-';
    at = evb_digits_before(at, position.ms);
    memcpy(out, at, (size_t)(end - at));
    out[end - at] = '\0';
    return (size_t)(end - at);
}

int evb_position_compare(struct evb_position a, struct evb_position b)
{
    if (a.ms != b.ms)
        return a.ms < b.ms ? -1 : 1;
    return a.n < b.n ? -1 : a.n > b.n;
}

bool evb_position_is_none(struct evb_position position)
{
    return position.ms == 0 && position.n == 0;
}
