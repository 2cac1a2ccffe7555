/*
 * claim_sub.h - claim=NAME: a subscription's events are claimed in Redis by type and id, and only
 * the winner's handler runs. Its owner holds an event under a lease while it is in progress. The
 * key says "done" when it is handled, and is free again when its handler fails or its holder dies.
 */
#ifndef EVB_CLAIM_SUB_H
#define EVB_CLAIM_SUB_H
#include "bus/feature.h"

/* The feature's hooks for subscriptions. Any thread. */
int evb_claim_sub_attach(evbus_sub *sub, const struct evb_sub_options *options,
                         const char *pattern);
void evb_claim_sub_ended(evbus_sub *sub);
void evb_claim_sub_detach(evbus_sub *sub);

/* Loop only. `node` is in the bus's list, which holds a reference to the subscription. */
void evb_claim_sub_look(struct evb_node *node);  /* does what is due; may free the subscription */
void evb_claim_sub_clear(struct evb_node *node); /* discards its events; no reply is pending */
bool evb_claim_sub_busy(const struct evb_node *node, enum evb_close_phase phase);

#endif
