/*
 * codec.h - the envelope: a writer of its own and a scanner of its own; one pass each.
 * Keys in this order: node local seq eventId type version timestamp ttl source correlationId
 * replyTo inReplyTo error deadline attrs evbuscause data|dataBase64. Written on the publisher's
 * thread, read on the loop. Other programs may want other forms of it: struct evb_form.
 *
 * What a reader takes for an envelope: an object with data, payload or dataBase64; or with metadata
 * beside a type or an eventId; or with specversion; or with eventId, type and version. The first of
 * data, payload and metadata that is there is the data. So an event without data has no data key on
 * the wire, and comes back without data. Any other object is itself the data, and nothing is read
 * out of it; so is one of another program that has more than EVB_ATTR_MAX keys which no envelope
 * has.
 */
#ifndef EVB_CODEC_H
#define EVB_CODEC_H
#include "event/codec_write.h"

/* The position at the very end of such an envelope, without a look at the rest. False: none. */
bool evb_codec_position(const char *text, size_t length, struct evb_position *position);

enum {
    EVB_READ_CHECK = 1,   /* check data's JSON; without it data of evbus's own envelopes is all that
                            stands between its key and the last brace, unseen */
    EVB_READ_TYPE = 2,    /* the type stands inside */
    EVB_READ_REPLY = 4,   /* an object with inReplyTo is an envelope, whatever it lacks */
    EVB_READ_FOREIGN = 8, /* a broken JSON object becomes bytes, unless it names a bus's node */
    EVB_READ_STORED = 16  /* from a group's stream: the position counts even without a node */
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
 * An event whose id comes from a bare id, without a seq, also gets evb_event_digest().
 *
 * In a CloudEvent (specversion, id and type) timestamp, ttl, payload, metadata and eventId are
 * extension attributes, unless they are objects or arrays.
 *
 * replyTo makes a request, inReplyTo a reply; deadline counts beside the one, error beside the
 * other. Elsewhere, or where they cannot be what they say, they are as unknown keys. So are
 * another program's replyTo that names no inbox, and its inReplyTo on an event's channel.
 */
int evb_codec_read(const char *text, size_t length, const char *type, size_t type_length,
                   size_t max_data, unsigned flags, evbus_event **out, const char **why);

#endif
