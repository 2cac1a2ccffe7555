/* sigterm.h - evbus_send_at_sigterm(): the one signal handler, which a program has to ask for. */
#ifndef EVB_SIGTERM_H
#define EVB_SIGTERM_H
#include "bus/bus.h"

/* At teardown. The last bus that has asked for the handler removes it, and ends its thread. */
void evb_sigterm_forget(struct evbus *bus);
/* For a publish call after the signal. It returns only on a bus's loop, which has to send. */
void evb_sigterm_halt(void);

#endif
