/*
 * recover.h - what an outage cost this bus's subscribers: read from the history, or announced as
 * evbus.gap. Loop only.
 */
#ifndef EVB_RECOVER_H
#define EVB_RECOVER_H
#include "bus/bus.h"

extern const struct evb_recovery_hooks evb_recover_hooks; /* for the shard; user: the partition */

void evb_recover_gap(struct evbus *bus, const struct evb_gap *gap); /* announces it */
/* The two halves of that, for a gap that only one subscription is to receive. */
void evb_recover_count_gap(struct evbus *bus, const struct evb_gap *gap); /* and logs it */
void evb_recover_write_gap(const struct evb_gap *gap, struct evb_buf *json);
/* Logs once per bus what Redis may evict under this maxmemory-policy. */
void evb_recover_warn_of_eviction(struct evbus *bus, const char *policy);
void evb_recover_retry(struct evbus *bus); /* what there was no memory to announce */
void evb_recover_lost(struct evb_partition *part, const char *why); /* the link went down */
void evb_recover_away(struct evb_partition *part, const char *why); /* an attempt failed */
/* It dials after a lookup or another address. If a silent address may have delayed the first
 * connection, the stored events since opening are recovered. That delay is no outage. */
void evb_recover_dialing(struct evb_partition *part);
void evb_recover_ready(struct evb_partition *part); /* the link is up */
/* After a fence: announces events that a publisher has newly reported as not stored, if a
 * subscription reads the history. */
void evb_recover_unstored(struct evb_partition *part);
/* Is the bus ready, and has Redis answered every subscription? One that it refuses at maxmemory
 * counts only if its events will be read or recovered. */
bool evb_recover_is_connected(const struct evbus *bus);

#endif
