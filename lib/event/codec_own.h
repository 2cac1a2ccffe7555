/*
 * codec_own.h - a fast parser for the most common envelopes: strings without escapes and JSON data,
 * byte for byte as evb_codec_write() writes them.
 */
#ifndef EVB_CODEC_OWN_H
#define EVB_CODEC_OWN_H
#include "event/event.h"

bool evb_is_node(const char *text); /* true if it begins with EVB_NODE_LENGTH hex digits */
/* Fills an event, whose type is already set, from the envelope at begin..end. The envelope must be
 * NUL-terminated and live as long as the event. `check`: validate the data. False: the envelope has
 * another format, and nothing has changed. */
bool evb_codec_read_own(evbus_event *event, char *begin, char *end, bool check);

#endif
