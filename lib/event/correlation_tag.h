/* correlation_tag.h - the correlation id at the end of a log line about an event. Any thread. */
#ifndef EVB_CORRELATION_TAG_H
#define EVB_CORRELATION_TAG_H
#include "event/event.h"

#define EVB_CORRELATION_TAG (sizeof " correlation=\"\"" + 2 * (size_t)EVB_TEXT_MAX)

/* Writes " correlation=ID", or "" if the event's correlation id is `own_id`, or that is NULL. An id
 * that could be read as several words is quoted. Returns `tag`. */
const char *evb_correlation_tag(const evbus_event *event, const char *own_id,
                                char tag[EVB_CORRELATION_TAG]);

#endif
