/* correlation_tag.c - formats an event's correlation id for the log. Any thread. */
#include "event/correlation_tag.h"
#include <stdio.h>
#include <string.h>

const char *evb_correlation_tag(const evbus_event *event, const char *own_id,
                                char tag[EVB_CORRELATION_TAG])
{
    const char *id = evb_event_correlation(event).ptr;
    tag[0] = '\0';
    if (!own_id || !id[0] || strcmp(id, own_id) == 0)
        return tag;

    const char *quote = strpbrk(id, " \"") ? "\"" : "";
    char *end = tag + snprintf(tag, EVB_CORRELATION_TAG, " correlation=%s", quote);
    for (size_t i = 0; id[i] && i < EVB_TEXT_MAX; i++) {
        if (quote[0] && (id[i] == '"' || id[i] == '\\'))
            *end++ = '\\';
        *end++ = id[i];
    }
    memcpy(end, quote, strlen(quote) + 1);
    return tag;
}
