/*
 * receive.h - delivers events from Redis to the subscribers in this process. Loop only.
 */
#ifndef EVB_RECEIVE_H
#define EVB_RECEIVE_H
#include "bus/bus.h"

/* EVB_FROM_SELF if this bus published the event, else 0. */
unsigned evb_receive_from_self(const struct evbus *bus, const evbus_event *event);
/* Writes the error message for a message that is too large to receive, with its size. */
enum { EVB_TOO_LARGE = 100 };
void evb_receive_too_large(const struct evbus *bus, const struct evb_reply *message,
                           char why[EVB_TOO_LARGE]);
/* Decodes the envelope from a channel, or from a group's stream. 0; or EVBUS_ENOMEM, EVBUS_EPARSE
 * or EVBUS_ETOOBIG, which count as decode errors: *event is NULL then. */
int evb_receive_decode(struct evb_partition *part, const struct evb_reply *channel,
                       const struct evb_reply *envelope, evbus_event **event);
/* At log level debug: a line about an event of another process, on its way to subscribers. */
void evb_receive_log(struct evbus *bus, const evbus_event *event);
/* A message on a channel; `pattern` NULL: the channel itself was subscribed. Has the signature of
 * struct evb_redis_hooks.message; `part` is the struct evb_partition. */
void evb_receive_message(const struct evb_reply *channel, const struct evb_reply *payload,
                         const struct evb_reply *pattern, void *part);
/* A live event that was held back while the history was read. EVB_TAKEN or EVB_NO_MEMORY. */
enum evb_taken evb_receive_held(struct evb_partition *part, evbus_event *event);
/* Decodes an entry of the history. 0, EVBUS_ENOMEM or EVBUS_ETOOBIG. *event is NULL on error, for
 * an invalid envelope, and for a channel that is not this bus's. */
int evb_receive_decode_entry(struct evb_partition *part, struct evb_position at,
                             const struct evb_reply *channel, const struct evb_reply *envelope,
                             evbus_event **event);
/* Does the bus read missed events of the partition for this subscription? Some subscriptions read
 * the history themselves, and others do not need it. */
bool evb_receive_reads_for(const struct evb_partition *part, const evbus_sub *sub);
/* An entry of the history that this bus had missed. EVB_TAKEN or EVB_NO_MEMORY. */
enum evb_taken evb_receive_entry(struct evb_partition *part, struct evb_position at,
                                 const struct evb_reply *channel, const struct evb_reply *envelope);
/* Decodes an entry for one subscription. *event is the caller's reference, or NULL if the
 * subscription does not get it. Adds EVB_FROM_SELF to *how for an own event. An event that is too
 * large is reported as a gap. EVB_TAKEN or EVB_NO_MEMORY. */
enum evb_taken evb_receive_entry_for(struct evb_partition *part, const evbus_sub *sub,
                                     struct evb_position at, const struct evb_reply *channel,
                                     const struct evb_reply *envelope, unsigned *how,
                                     evbus_event **event);

#endif
