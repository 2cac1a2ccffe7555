/* digest.h - hashes that distinguish another program's messages with the same id. Any thread.
 * Claims store them in Redis, so they must be the same in all processes and versions. */
#ifndef EVB_DIGEST_H
#define EVB_DIGEST_H
#include "event/event.h"

/* Of a whole message. */
void evb_digest_message(const char *text, size_t length, char out[EVB_DIGEST_TEXT]);
/* Of an event's data and attributes, except its time and trace context, which resending a message
 * may change. */
uint64_t evb_digest_content(const evbus_event *event);
/* What identifies an event beside its type and id: "" for a bus's event, evb_event_digest() for a
 * bare id, and otherwise the digest of its content. The result is borrowed, or is `room`. */
const char *evb_digest_of(const evbus_event *event, char room[EVB_DIGEST_TEXT]);

#endif
