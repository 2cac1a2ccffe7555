/* redact.c - passes on only what is known to be harmless, so that a new message cannot leak. */
#include "redact.h"
#include "../transport/transport.h"
#include <jansson.h>
#include <stdio.h>
#include <string.h>

enum { LOG_INTERVAL_MS = 10000 };

static void log_withheld(const char *message)
{
    static int64_t next_ms;
    if (now_ms() < next_ms)
        return;
    next_ms = now_ms() + LOG_INTERVAL_MS;
    fprintf(stderr, "evbus-gateway: cannot serve a client with a signed token: %s\n", message);
}

const char *redact_error(const struct access *access, int error, const char *message)
{
    if (!access_is_signed(access) || error == EVBUS_EINVAL) /* that describes the client's input */
        return message;

    log_withheld(message);
    if (error == EVBUS_ETOOBIG)
        return "the result is too large: lower the limit";
    return "these events are unavailable: try again later, or see the gateway's log";
}

char *redact_gap(const struct access *access, const char *json)
{
    json_t *gap = json_loads(json, 0, NULL);
    const char *pattern = json_string_value(json_object_get(gap, "pattern"));
    if (pattern && !access_covers(access, pattern))
        pattern = NULL;

    json_t *shown = json_pack(
        "{s:O*, s:O*, s:O*, s:O*, s:s, s:s*}", "from", json_object_get(gap, "from"), "to",
        json_object_get(gap, "to"), "count", json_object_get(gap, "count"), "cause",
        json_object_get(gap, "cause"), "reason", "events may be missing", "pattern", pattern);
    char *text = shown ? json_dumps(shown, JSON_COMPACT) : NULL;
    json_decref(shown);
    json_decref(gap);
    return text;
}
