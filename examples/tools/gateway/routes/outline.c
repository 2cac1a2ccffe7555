/* outline.c - see outline.h. */
#include "outline.h"
#include "../base/member.h"
#include <evbus.h>
#include <stdlib.h>
#include <string.h>

enum { BODY_FLAGS = JSON_REJECT_DUPLICATES | JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL };

/* jansson refuses numbers beyond the range of a double. Their values are not needed, so this parses
 * a copy with the first two of each run of digits, which is valid if and only if the text is. */
static json_t *load_with_short_numbers(const char *text, size_t length, json_error_t *error)
{
    char *copy = malloc(length);
    size_t used = 0;
    for (const char *at = text; copy && at < text + length;) {
        size_t digits = strspn(at, "0123456789");
        size_t kept = digits > 1 ? 2 : 1;
        if (*at == '"')
            kept = (size_t)(member_skip_string(at) - at);
        memcpy(copy + used, at, kept);
        used += kept;
        at += digits ? digits : kept;
    }
    json_t *json = copy ? json_loadb(copy, used, BODY_FLAGS, error) : NULL;
    free(copy);
    return json;
}

/* A string in "data" or "metadata" may become an attribute, which needs it decoded. */
static bool is_passed_as_text(const struct member *member)
{
    bool is_container = *member->value == '{' || *member->value == '[';
    if (member_has_name(member, "payload"))
        return is_container || *member->value == '"';
    return is_container && (member_has_name(member, "data") || member_has_name(member, "metadata"));
}

/* Publishing validates data only as event.check says, but looking for a field always does. False
 * can also mean that memory ran out, or that the field exists. */
static bool is_surely_json(const struct member *member)
{
    int64_t unused;
    evbus_event *event = evbus_event_new("outline");
    bool is_valid = event &&
                    evbus_event_set_json(event, member->value, (size_t)member->value_length) == 0 &&
                    evbus_event_field_int(event, "evbus.absent", &unused) == EVBUS_ENOENT;
    evbus_event_unref(event);
    return is_valid;
}

/* Parses a copy with "" in place of each valid value that is passed as text. No such value is
 * shorter than that. */
static json_t *load_without_data(const char *text, size_t length)
{
    char *copy = length > 0 ? malloc(length) : NULL;
    if (!copy)
        return NULL;

    size_t used = 0;
    const char *rest = text;
    struct member member;
    for (const char *at = text; member_next(&at, &member);) {
        if (!is_passed_as_text(&member) || !is_surely_json(&member))
            continue;
        memcpy(copy + used, rest, (size_t)(member.value - rest));
        used += (size_t)(member.value - rest);
        copy[used++] = '"';
        copy[used++] = '"';
        rest = at;
    }

    size_t rest_length = (size_t)(text + length - rest);
    memcpy(copy + used, rest, rest_length);
    json_t *json = json_loadb(copy, used + rest_length, BODY_FLAGS, NULL);
    free(copy);
    return json;
}

/* An error must give its line and column in the client's own text. */
json_t *outline_load(const char *text, size_t length, json_error_t *error)
{
    json_t *json = load_without_data(text, length);
    if (!json)
        json = json_loadb(text, length, BODY_FLAGS, error);
    if (!json && json_error_code(error) == json_error_numeric_overflow)
        json = load_with_short_numbers(text, length, error);
    return json;
}
