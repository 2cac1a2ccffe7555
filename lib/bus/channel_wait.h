/*
 * channel_wait.h - lets a subscribe call wait briefly until Redis has confirmed its channel. No
 * clock can order the call and an event of the same millisecond. After a longer time, the
 * subscription reads the history instead (features/replay/replay_late.h). Any thread.
 */
#ifndef EVB_CHANNEL_WAIT_H
#define EVB_CHANNEL_WAIT_H
#include "bus/bus.h"

/* For a subscription that has just been registered. The caller has a reference to it. */
void evb_channel_wait(struct evbus *bus, evbus_sub *sub);

#endif
