/* refusal_log.c - each reason has its own interval, so that a flood of one cannot hide another. */
#include "refusal_log.h"
#include "../base/text.h"
#include "../transport/transport.h"
#include <stdio.h>
#include <string.h>

enum { INTERVAL_MS = 60000, SHOWN_ORIGIN_ROOM = 128 };
enum { REASONS_MAX = 64 }; /* more than the gateway has */

struct entry {
    char reason[REFUSAL_ROOM]; /* "": unused */
    int64_t next_ms;
};

/* NULL: the table is full. */
static struct entry *entry_for(const char *reason)
{
    static struct entry entries[REASONS_MAX];
    for (struct entry *entry = entries; entry < entries + REASONS_MAX; entry++) {
        if (!entry->reason[0])
            snprintf(entry->reason, sizeof entry->reason, "%s", reason);
        if (strcmp(entry->reason, reason) == 0)
            return entry;
    }
    return NULL;
}

void refusal_log(const struct settings *settings, const char *reason, const char *origin,
                 bool is_routine)
{
    if (is_routine && !settings_log_debug(settings))
        return;
    struct entry *entry = entry_for(reason);
    if (!entry || now_ms() < entry->next_ms)
        return;
    entry->next_ms = now_ms() + INTERVAL_MS;

    char shown[SHOWN_ORIGIN_ROOM];
    text_copy_printable(shown, sizeof shown, origin ? origin : "");
    fprintf(stderr, "evbus-gateway: refused a request%s%s: %s\n",
            shown[0] ? " with the origin " : "", shown, reason);
}
