/* cluster_slots.h - reads the reply to CLUSTER SLOTS (redis.io/commands/cluster-slots). Pure. */
#ifndef EVB_REDIS_CLUSTER_SLOTS_H
#define EVB_REDIS_CLUSTER_SLOTS_H
#include "redis/topology/dialer.h"

/* The functions below require a valid reply. `asked` is the numeric address and the TLS names of
 * the node that sent it. */
bool evb_slots_are_valid(const struct evb_reply *reply);
/* False: the slot has no master, or none with a known address. */
bool evb_slots_master(const struct evb_reply *reply, const struct evb_endpoint *asked, int slot,
                      struct evb_endpoint *out);
/* Calls `fn` for every master and replica with a known address, once for each of its ranges. */
void evb_slots_each_node(const struct evb_reply *reply, const struct evb_endpoint *asked,
                         void (*fn)(const struct evb_endpoint *node, void *user), void *user);

#endif
