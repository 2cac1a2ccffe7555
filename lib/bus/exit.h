/* exit.h - the buses that are still open when the process exits. */
#ifndef EVB_EXIT_H
#define EVB_EXIT_H
#include "bus/bus.h"

void evb_exit_watch(struct evbus *bus); /* the last step of opening */
/* The exit has waited for the bus of evbus_default(), which uses up the others' close.timeout. */
void evb_exit_count_wait(int64_t ms);

#endif
