/*
 * race.h - overlapping connection attempts (RFC 8305, section 5). While a link waits for its TCP
 * connection, the other addresses of the name are tried, one more every EVB_DIAL_STEP_MS. These
 * attempts send nothing and are closed again: the owner dials the winner, because all its
 * connections must reach the same server. Loop only.
 */
#ifndef EVB_REDIS_RACE_H
#define EVB_REDIS_RACE_H
#include "redis/conn/dns.h"

enum { EVB_DIAL_STEP_MS = 250 }; /* without a reply for this long, the next server is tried too */

struct evb_race;

/* others[index] has connected before the link. The race has already been stopped. */
typedef void (*evb_race_fn)(int index, const struct evb_address *winner, void *user);

/* Replaces *handle, which becomes NULL when the race ends. The link is borrowed until then, and the
 * addresses are copied. Without addresses or memory, there is no race. */
void evb_race_start(struct evb_race **handle, const struct evb_link *link,
                    const struct evb_address *others, int count, evb_race_fn won, void *user);
void evb_race_stop(struct evb_race **handle); /* *handle may be NULL */

#endif
