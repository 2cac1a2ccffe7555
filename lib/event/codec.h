/*
 * codec.h - the envelope: a writer of its own and a scanner of its own; one pass each.
 * Keys in this order: node local seq eventId type version timestamp ttl source correlationId
 * replyTo inReplyTo error deadline attrs data|dataBase64. Written on the publisher's thread, read
 * on the loop. Other programs may want other forms of it: struct evb_form.
 *
 * What a reader takes for an envelope: an object with data, payload, metadata (the first of these
 * that is there is the data) or dataBase64; or with specversion; or with eventId, type and version.
 * So an event without data has no data key on the wire, and comes back without data. Any other
 * object is itself the data, and nothing is read out of it; so is one of another program that has
 * more than EVB_ATTR_MAX keys which no envelope has.
 */
#ifndef EVB_CODEC_H
#define EVB_CODEC_H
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

/* The position at the very end of such an envelope, without a look at the rest. False: none. */
bool evb_codec_position(const char *text, size_t length, struct evb_position *position);

enum {
    EVB_READ_CHECK = 1,  /* check data's JSON; without it data of evbus's own envelopes is all that
                           stands between its key and the last brace, unseen */
    EVB_READ_TYPE = 2,   /* the type stands inside */
    EVB_READ_REPLY = 4,  /* an object with inReplyTo is an envelope, whatever it lacks */
    EVB_READ_FOREIGN = 8 /* a broken JSON object becomes bytes, unless it names a bus's node */
};

/*
 * Reads what came on a channel. `type` is the channel's, which decides whatever the body says
 * (EVB_READ_TYPE: NULL, and the body's counts). *out is a frozen event (EVBUS_ORIGIN_REDIS).
 * What does not begin like a JSON object becomes bytes. EVBUS_EPARSE (broken JSON object, duplicate
 * envelope key, or a bus's envelope with a value of the wrong kind), EVBUS_ETOOBIG (data above
 * max_data) or EVBUS_ENOMEM, with *why a static text.
 *
 * Other names are understood: id (beside a type only: elsewhere it is the subject's, not the
 * event's) and event_id for eventId, time for timestamp, correlation_id and correlationid,
 * data_base64, and Go's Type, Timestamp, Data. A known key that is null is absent, but for data.
 * Whatever else stands in the envelope becomes an attribute with its kind of value: unknown keys,
 * and known ones that do not say here what they say in a bus's envelope, such as a node that is no
 * evbus node's, or a type that is not the channel's.
 *
 * In a CloudEvent (specversion, id and type) timestamp, ttl, payload, metadata and eventId are
 * extension attributes, unless they are objects or arrays.
 *
 * replyTo makes a request, inReplyTo a reply; deadline counts beside the one, error beside the
 * other. Elsewhere, or where they cannot be what they say, they are as unknown keys.
 */
int evb_codec_read(const char *text, size_t length, const char *type, size_t type_length,
                   size_t max_data, unsigned flags, evbus_event **out, const char **why);

#endif
