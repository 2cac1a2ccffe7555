/* group_simulation.h - the groups' hooks for tests on memory://; see bus/feature.h. Loop only. */
#ifndef EVB_GROUP_SIMULATION_H
#define EVB_GROUP_SIMULATION_H
#include "bus/bus.h"

int64_t evb_group_idle_till_ms(struct evbus *bus);
bool evb_group_find_blocked(struct evbus *bus, int64_t horizon_ms);
void evb_group_unblock(evbus_sub *sub); /* any thread: a blocked or hung handler has returned */
bool evb_group_reconnect(struct evbus *bus);
void evb_group_beat_now(struct evbus *bus);
void evb_group_clear(struct evbus *bus);

#endif
