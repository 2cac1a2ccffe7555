/* denial.c - derives the missing rule from the call's keys, or from the script's failing line. */
#include "redis/conn/denial.h"
#include "base/ascii.h"
#include "redis/conn/error.h"
#include <stdlib.h>
#include <string.h>

enum { LISTED_BYTES = 90 }; /* of keys; messages quote only the beginning of an error */

/* Reads a RESP bulk string, and moves `*at` past it. */
static const char *next_word(const char **at, size_t *length)
{
    char *end;
    *length = strtoul(*at + 1, &end, 10);
    *at = end + 2 + *length + 2;
    return end + 2;
}

/* A rule for each key, or one for their common prefix if that list would be long. False: the call
 * has no keys. */
static bool add_keys(struct evb_buf *out, const char *words)
{
    size_t length, start = out->length, common = SIZE_MAX;
    const char *first = NULL;
    for (long left = strtol(next_word(&words, &length), NULL, 10); left > 0; left--) {
        const char *key = next_word(&words, &length);
        size_t same = 0;
        first = first ? first : key;
        while (same < common && same < length && key[same] == first[same])
            same++;
        common = same;
        evb_buf_printf(out, " ~%.*s", (int)length, key);
    }
    if (!out->failed && out->length - start <= LISTED_BYTES)
        return first != NULL;
    out->length = start;
    out->failed = false;
    evb_buf_printf(out, " ~%.*s*", common < LISTED_BYTES ? (int)common : LISTED_BYTES, first);
    return true;
}

/* The first line of a script is the head of script.c. "": there is no such line. */
static const char *line_of(enum evb_script script, long number)
{
    const char *part;
    for (size_t i = 0; (part = evb_script_part(script, i)); i++) {
        for (const char *line = part; *line; line += strcspn(line, "\n") + 1) {
            if (number-- == 2)
                return line;
        }
    }
    return "";
}

static const char *add_lower_case(struct evb_buf *out, const char *name)
{
    for (; evb_ascii_is_letter(*name); name++)
        evb_buf_char(out, evb_ascii_lower(*name));
    return name;
}

static bool has_subcommands(const char *name)
{
    return !strncmp(name, "XINFO'", 6) || !strncmp(name, "XGROUP'", 7) ||
           !strncmp(name, "MEMORY'", 7) || !strncmp(name, "PUBSUB'", 7);
}

/* A rule for each command that the line calls by name. False: there is none. */
static bool add_commands(struct evb_buf *out, const char *line)
{
    static const char call[] = "call('"; /* or pcall */
    const char *end = line + strcspn(line, "\n");
    size_t start = out->length;
    for (const char *name = line; (name = strstr(name, call)) && name < end;) {
        name += sizeof call - 1;
        evb_buf_text(out, out->length > start ? " and +" : " +");
        const char *rest = add_lower_case(out, name);
        if (has_subcommands(name) && !strncmp(rest, "','", 3)) {
            evb_buf_char(out, '|');
            add_lower_case(out, rest + 3);
        }
    }
    return out->length > start;
}

static const char *name_command(const char *error, enum evb_script script, struct evb_buf *out)
{
    long line = evb_error_denied_line(error);
    if (line == 0)
        return error;
    evb_buf_printf(out, "%s: the user needs", evb_command_denied);
    return add_commands(out, line_of(script, line)) ? out->data : error;
}

/* For any refusal but that of a key. */
static const char *name_other_rule(const char *error, enum evb_script script, struct evb_buf *out)
{
    if (!evb_error_is(error, EVB_ERROR_DATABASE))
        return name_command(error, script, out);
    evb_buf_printf(out, "%s: %s", evb_database_denied, EVB_REMEDY(error, NULL));
    return out->data;
}

const char *evb_denial_of_call(const char *error, enum evb_script script, const char *words,
                               char out[EVB_DENIAL_TEXT])
{
    struct evb_buf text = {.data = out, .room = EVB_DENIAL_TEXT, .fixed = true};
    if (!evb_error_is(error, EVB_ERROR_KEY))
        return name_other_rule(error, script, &text);
    evb_buf_printf(&text, "%s: the user needs", evb_key_denied);
    return add_keys(&text, words) ? out : error;
}

const char *evb_denial_of_script(const char *error, enum evb_script script, const char *key_prefix,
                                 char out[EVB_DENIAL_TEXT])
{
    struct evb_buf text = {.data = out, .room = EVB_DENIAL_TEXT, .fixed = true};
    if (!evb_error_is(error, EVB_ERROR_KEY))
        return name_other_rule(error, script, &text);
    evb_buf_printf(&text, "%s: the user needs ~%.*s*", evb_key_denied, LISTED_BYTES, key_prefix);
    return out;
}
