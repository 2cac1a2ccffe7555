/* exit.h - the buses that are still open when the process exits. */
#ifndef EVB_EXIT_H
#define EVB_EXIT_H
#include "bus/bus.h"

void evb_exit_watch(struct evbus *bus); /* the last step of opening */
/* Sends as the exit does, for a process that ends otherwise. Calls `on_wait` every millisecond
 * meanwhile. Returns the number of events that may be lost. */
long long evb_exit_send(void (*on_wait)(void));
/* The exit has waited for the bus of evbus_default(), which uses up the others' close.timeout. */
void evb_exit_count_wait(int64_t ms);

#endif
