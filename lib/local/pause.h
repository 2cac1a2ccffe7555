/*
 * pause.h - keeps a subscription from starting inputs until its obstacle (flow.h) has room. Any
 * thread, with no lock held. Lock: the subscription's.
 */
#ifndef EVB_PAUSE_H
#define EVB_PAUSE_H
#include "local/flow.h"

/* Sets what a pause would wait for. An empty obstacle ends one. */
void evb_pause_set_obstacle(struct evb_flow *flow, struct evb_obstacle obstacle);
struct evb_obstacle evb_pause_obstacle(const struct evb_flow *flow); /* a reference */
void evb_pause_release(const struct evb_flow *flow, struct evb_obstacle obstacle);

/* Pauses for the obstacle. False: it can drain only when this subscription continues. */
bool evb_pause_begin(struct evb_flow *flow);
/* A run has used the reserve's last quarter. Pauses for `obstacle`, which has `until`. */
void evb_pause_for_excess(struct evb_flow *flow, struct evb_obstacle obstacle);
/* Ends the pause if there is room, or to try another input. False: it goes on. Loop only. */
bool evb_pause_may_end(struct evb_flow *flow);
void evb_pause_note_success(struct evb_flow *flow); /* of a run */

#endif
