/*
 * trunk.h - connections that several shards share: one for publishing and one for subscribing to
 * each master of a Cluster. Each shard attaches its own links (riders) to them. Commands are
 * written in the order in which they were sent, and each link gets the replies to its own commands.
 * Loop only.
 */
#ifndef EVB_REDIS_TRUNK_H
#define EVB_REDIS_TRUNK_H
#include "base/list.h"
#include "config/hosts.h"
#include "redis/conn/conn.h"

enum { EVB_RIDERS = 12, EVB_TAGS = 1000 };

struct evb_trunks {
    /* fixed after init */
    struct evb_client *client; /* borrowed */
    size_t max_frame;
    uint8_t rider_of[EVB_TAGS]; /* maps a numeric hash tag to its rider; EVB_RIDERS: none */

    struct evb_node list;
    bool corked;               /* output is held until evb_trunks_uncork() */
    char told[EVB_FAULT_TEXT]; /* the last logged reason for a disconnection; "": none */
};

void evb_trunks_init(struct evb_trunks *all, struct evb_client *client, size_t max_frame);
void evb_trunks_fini(struct evb_trunks *all); /* after the last link has left */
/* Like evb_link_open(), but on a shared, authenticated connection. Servers at the same address are
 * distinguished by their TLS names. The channels of `rider` have the hash tag `tag`. */
int evb_trunks_ride(struct evb_trunks *all, struct evb_link *link, bool subscribes, int rider,
                    const char *tag, const struct evb_address *address);
/* The server's details from the handshake. The link must be up. */
const struct evb_server *evb_trunk_server(const struct evb_link *link);
/* Links that share a connection take turns, one period each. True if it is this link's turn. */
bool evb_trunk_is_turn(const struct evb_link *link, int64_t period_ms);
/* Sets `links` to all links on the same connection, including `link`. Returns how many. */
size_t evb_trunk_links(const struct evb_link *link, struct evb_link *links[EVB_RIDERS]);
/* Fails the shared connection, and with it all of its links. */
void evb_trunk_fail(struct evb_link *link, int error, const char *why);
/* Commands sent between these two calls are buffered, and written by the second. */
void evb_trunks_cork(struct evb_trunks *all);
void evb_trunks_uncork(struct evb_trunks *all);

#endif
