/* open.h - opening a bus for the library's own use. Any thread. */
#ifndef EVB_OPEN_H
#define EVB_OPEN_H
#include "bus/bus.h"

/* Like evbus_open(), but the new bus uses the password that the program sets for `owner`, and its
 * warnings and errors go to that bus's log. It must be freed before `owner`. */
evbus *evb_bus_open_private(struct evbus *owner, const evbus_config *config);

#endif
