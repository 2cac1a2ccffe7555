/* sigterm.h - evbus_send_at_sigterm(): the one signal handler, which a program has to ask for. */
#ifndef EVB_SIGTERM_H
#define EVB_SIGTERM_H
#include "bus/bus.h"

/* At teardown. The last bus that has asked for the handler removes it, and ends its thread. */
void evb_sigterm_forget(struct evbus *bus);

#endif
