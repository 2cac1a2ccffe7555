/*
 * bundle.h - several events of one type in one message. It is the envelope of the first of them,
 * with a list under eventId: the shared members appear only once. With line breaks added:
 *
 *   {"node":"3706bb33b2ff67da","local":true,"seq":              17,
 *    "eventId":["<id>",34309,15,{"data":{"n":1}},"<id>",34310,15,{"data":{"n":2}}],
 *    "type":"task.created","version":"1.0","timestamp":"2026-11-21T02:42:34.309Z","source":"shop",
 *    "position":"1763712345678-42"}
 *
 * For each event the list has its id, the milliseconds of its time since the full minute, the
 * length of what follows, and an object with its own members. A correlationId is present only if it
 * differs from the id. Numbers (seq) and positions increase by one from event to event; the
 * position is the last event's. Pure; any thread.
 */
#ifndef EVB_BUNDLE_H
#define EVB_BUNDLE_H
#include "base/buf.h"
#include "event/codec.h"
#include "event/event.h"
#include <stdint.h>

/* An envelope written by evb_codec_write(), as input for a bundle. */
struct evb_bundled {
    const char *text; /* borrowed */
    struct evb_layout at;
};

/* True if `next`, the bus's next event on the same channel, can share a bundle with `first`. */
bool evb_bundled_joins(const struct evb_bundled *first, const struct evb_bundled *next);

/* A plain event has JSON data, and defaults for everything else. It can join a bundle of the same
 * bus and channel without an envelope of its own. */
bool evb_bundle_is_plain(const evbus_event *event);
/* True if plain events of the same minute can join a bundle that begins with `first`, the envelope
 * of `event`. */
bool evb_bundled_leads(const struct evb_bundled *first, const evbus_event *event);

/* These functions write a bundle without its last brace, so that a script can append the
 * position. */
void evb_bundle_begin(struct evb_buf *out, const struct evb_bundled *first);
void evb_bundle_add(struct evb_buf *out, const struct evb_bundled *member);
/* Like evb_bundle_add(), with the member that names the system (system.h), unless that is "". */
void evb_bundle_add_named(struct evb_buf *out, const struct evb_bundled *member,
                          const char *system);
/* Like evb_bundle_add(), without an envelope. `ms` counts from the start of the minute. */
void evb_bundle_add_plain(struct evb_buf *out, const evbus_event *event, uint32_t ms);
void evb_bundle_end(struct evb_buf *out, const struct evb_bundled *first);

#define EVB_BUNDLE_MAX 256 /* events that a reader accepts; writers put in at most 64 */

struct evb_bundle_row { /* one event of the list, as offsets into the text */
    uint32_t id, own;   /* with quotes; with braces */
    uint32_t own_length;
    uint16_t id_length, ms; /* `ms` counts from the start of the minute */
};

struct evb_bundle {   /* a bundle that is being read */
    const char *text; /* borrowed, like the pointers below */
    uint32_t body;
    const char *common, *time, *shared; /* after the list; the timestamp; end of shared part */
    uint64_t seq;                       /* of the next event */
    struct evb_position position;       /* of the next event; none: it has none */
    uint32_t next, left;                /* of the rows */
    struct evb_bundle_row row[EVB_BUNDLE_MAX];
};

/* Returns 1 for a bundle, 0 for any other message, and -1 for a malformed bundle. */
int evb_bundle_read(struct evb_bundle *bundle, const char *text, size_t length);
/* The fields that all events of a bundle share, for evb_bundle_take(). */
struct evb_bundle_common {
    char text[3 * (EVB_TEXT_MAX + 1)]; /* type, version and source, each NUL-terminated */
    uint32_t type, version, source;    /* their lengths; 0: it has no source */
    uint32_t type_hash;
    int64_t minute_us; /* Unix time */
    bool plain;        /* false: the events must be read from full envelopes */
};

void evb_bundle_common(const struct evb_bundle *bundle, struct evb_text type,
                       struct evb_bundle_common *common);
/* Builds the next event directly, with the same result as evb_codec_read() on its envelope. This
 * works in the common case: the event has only JSON data, of at most `max_data` bytes. NULL: use
 * evb_bundle_next() instead, or no memory. */
evbus_event *evb_bundle_take(struct evb_bundle *bundle, const struct evb_bundle_common *common,
                             size_t max_data, bool check);
/* Writes the next event's envelope, as if it had come alone. False: there is none left. */
bool evb_bundle_next(struct evb_bundle *bundle, struct evb_buf *out);

#endif
