/* scheduled.c - adds the mark to an envelope, and removes it. It edits the text, so that numbers and
 * escapes stay as they were written. Main thread. */
#include "scheduled.h"
#include "output.h"
#include "print.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#define KEY   "\"evbusscheduled\""
#define SPACE " \t\r\n"

void scheduled_print_json(FILE *out, evbus_event *event)
{
    static const char ending[] = "," KEY ":true}";
    char *json = evbus_event_to_json(event);
    size_t length = json ? strlen(json) - strlen("}") : 0;
    char *marked = json ? malloc(length + sizeof ending) : NULL;
    if (marked) {
        memcpy(marked, json, length);
        memcpy(marked + length, ending, sizeof ending);
        print_json_text(out, marked);
    } else {
        output_fail(ENOMEM);
    }
    free(marked);
    evbus_string_free(json);
}

/* Returns what follows `token` and the white space around it, or NULL if the text differs. */
static char *after(char *text, const char *token)
{
    if (!text)
        return NULL;
    text += strspn(text, SPACE);
    if (strncmp(text, token, strlen(token)) != 0)
        return NULL;
    text += strlen(token);
    return text + strspn(text, SPACE);
}

/* `separator` is the brace or comma before a member. If that is the mark, it is overwritten with
 * spaces, together with one comma. */
static bool erase_if_mark(char *separator)
{
    char *end = after(after(after(separator + 1, KEY), ":"), "true");
    if (!end || (*end != ',' && *end != '}'))
        return false;
    char *begin = separator;
    if (*separator == '{') {
        begin++;
        end += *end == ',';
    }
    memset(begin, ' ', (size_t)(end - begin));
    return true;
}

static bool erase_mark(char *object)
{
    bool is_quoted = false;
    size_t depth = 0;
    for (char *at = object; *at; at++) {
        if (is_quoted && *at == '\\' && at[1])
            at++;
        else if (*at == '"')
            is_quoted = !is_quoted;
        if (is_quoted)
            continue;
        depth += (size_t)((*at == '{') - (*at == '}'));
        if (depth == 1 && (*at == '{' || *at == ',') && erase_if_mark(at))
            return true;
    }
    return false;
}

evbus_event *scheduled_parse(const char *text, size_t length, bool *is_marked)
{
    *is_marked = false;
    if (!memmem(text, length, KEY, strlen(KEY)))
        return evbus_event_from_json(text, length);
    char *copy = malloc(length + 1);
    if (!copy) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        return NULL;
    }
    memcpy(copy, text, length);
    copy[length] = '\0';

    *is_marked = erase_mark(copy);
    evbus_event *event = evbus_event_from_json(copy, length);
    free(copy);
    return event;
}
