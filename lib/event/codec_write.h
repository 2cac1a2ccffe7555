/* codec_write.h - writes the envelope that codec.h describes, and recognizes a node's own. */
#ifndef EVB_CODEC_WRITE_H
#define EVB_CODEC_WRITE_H
#include "base/buf.h"
#include "event/event.h"

#define EVB_SEQ_WIDTH 16 /* digits, padded with spaces: JSON knows no leading zeros */

enum evb_form_time {
    EVB_TIME_TEXT_FORM, /* "2026-01-02T03:04:05.678Z" */
    EVB_TIME_UNIX,      /* 1767323045 */
    EVB_TIME_UNIX_MS,   /* 1767323045678 */
    EVB_TIME_UNIX_FLOAT /* 1767323045.678 */
};

enum evb_form_data { EVB_DATA_DATA, EVB_DATA_PAYLOAD, EVB_DATA_METADATA };

/* How an envelope is written; all zeros: as this library has it. Readers understand all forms. */
struct evb_form {
    unsigned char time; /* enum evb_form_time */
    unsigned char data; /* enum evb_form_data: the key that data stands under */
    bool beside;        /* attributes stand in the envelope itself, not in attrs */
    bool cloud;         /* a CloudEvent, unless it is a request; the rest does not count */
    bool plain_batch;   /* the members of a batch are their data, not envelopes */
};

/* Where the parts of a written envelope are, counted from its first brace. */
struct evb_layout {
    uint32_t seq;    /* the slot of its number */
    uint32_t body;   /* where it goes on behind that */
    uint32_t id_end; /* behind eventId's value; 0: no bundle takes it (bundle.h) */
    uint32_t time;   /* of timestamp's value */
    uint32_t shared; /* where the part with the source ends */
    uint32_t own;    /* where that begins which is the event's own */
    uint32_t end;    /* its last brace */
};

/* Appends the envelope of a frozen event; the seq slot is left blank (all spaces but a 0 at its
 * end; in a CloudEvent all zeros). `local`: its node has delivered it to its own subscribers. */
void evb_codec_write(struct evb_buf *out, evbus_event *event, struct evb_form form, bool local,
                     struct evb_layout *layout);
/* The same as one that goes not to Redis by itself: without node, local and seq. */
void evb_codec_write_plain(struct evb_buf *out, evbus_event *event);
void evb_codec_write_seq(char *slot, uint64_t seq); /* fills up with what the slot begins with */
size_t evb_codec_size(const evbus_event *event); /* upper guess of what evb_codec_write() appends */

/* Is this an envelope that `node` (EVB_NODE_LENGTH bytes) wrote and delivered itself? Looks at the
 * first bytes only. 1 and its seq, or 0. */
int evb_codec_is_echo(const char *text, size_t length, const char *node, uint64_t *seq);

#endif
