/*
 * publish.h - publishes an event to Redis and to the subscribers in this process. Any thread,
 * except where a function says otherwise.
 */
#ifndef EVB_PUBLISH_H
#define EVB_PUBLISH_H
#include "bus/post.h"

/* A flag of a batch: the calls of its members have reported that a receiver misses them. A batch
 * keeps one byte of flags, and none of those that concern waiting. */
enum { EVB_BATCH_IS_PARTIAL = EVBUS_TRY };

/* Checks size and JSON; `serialised`: the data will leave the process. 0, EVBUS_ETOOBIG or
 * EVBUS_EINVAL. */
int evb_publish_check_data(const struct evbus *bus, const evbus_event *event, bool serialised);
/* The part between the checks and the local delivery: reserves room, freezes the event and hands it
 * to the loop. `targets` are EVB_FROM_LOCAL | EVB_FROM_REDIS. The caller holds bus->state, or is on
 * the loop. 0, or EVBUS_EFULL, EVBUS_EAWAY, EVBUS_ENOMEM, EVBUS_EINVAL: nothing happened. */
int evb_publish_post(struct evbus *bus, evbus_event *event, int targets, int flags,
                     struct evb_publish *publish);
/* Applies the thread's correlation id and then correlation.inherit, for a caller that freezes the
 * event itself. 0, or EVBUS_ENOMEM. */
int evb_publish_correlate(const struct evbus *bus, const struct evb_thread *thread,
                          evbus_event *event);
/* Publishes; counts a refusal. Returns what evbus_publish_event() does. */
int evb_publish(struct evbus *bus, evbus_event *event, int flags, struct evb_publish *publish);
/* The same for a batch, whose events were checked: the bus may be closing. `flags` are those of its
 * events without EVBUS_BATCH. Loop only. */
int evb_publish_batch(struct evbus *bus, evbus_event *event, int flags,
                      struct evb_publish *publish);

#endif
