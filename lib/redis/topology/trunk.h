/*
 * trunk.h - connections that several shards share: to each master of a Cluster one for publishing
 * and one for subscribing. Each shard has links of its own, which ride on them: what they send goes
 * out in the order in which it was sent, and each gets the replies to its own commands. Loop only.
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
    uint8_t rider_of[EVB_TAGS]; /* hash tag, a number, -> rider; EVB_RIDERS: none */

    struct evb_node list;
    bool corked;               /* what is sent goes out with evb_trunks_uncork() */
    char told[EVB_FAULT_TEXT]; /* the log's last warning of why a shard is away; "": all is well */
};

void evb_trunks_init(struct evb_trunks *all, struct evb_client *client, size_t max_frame);
void evb_trunks_fini(struct evb_trunks *all); /* after the last link has left */
/* As evb_link_open(), on a shared connection, signed in. Servers at one address differ
 * by the address's TLS names. The channels of `rider` have the hash tag `tag`. */
int evb_trunks_ride(struct evb_trunks *all, struct evb_link *link, bool subscribes, int rider,
                    const char *tag, const struct evb_address *address);
/* What the server of a link that is up has said of itself. */
const struct evb_server *evb_trunk_server(const struct evb_link *link);
/* Those that share a connection take turns: is it this one's in this period? */
bool evb_trunk_is_turn(const struct evb_link *link, int64_t period_ms);
/* Sets `links` to all that share the link's connection, itself included. Returns how many. */
size_t evb_trunk_links(const struct evb_link *link, struct evb_link *links[EVB_RIDERS]);
/* The server is at fault, for all that share the connection. */
void evb_trunk_fail(struct evb_link *link, int error, const char *why);
/* Around a round of writing: all that is sent in between goes out at its end. */
void evb_trunks_cork(struct evb_trunks *all);
void evb_trunks_uncork(struct evb_trunks *all);

#endif
