/* simulate_bus.h - a bus's part in simulated time: what it reports to the thread of a test, and
 * what it does on request (simulate.c). */
#ifndef EVB_SIMULATE_BUS_H
#define EVB_SIMULATE_BUS_H
#include "bus/bus.h"

/* A request runs on the loop, at the start of its next turn. */
enum evb_request {
    EVB_REQUEST_NONE,
    EVB_REQUEST_RECONNECT, /* without the backoff, unless the store has an outage */
    EVB_REQUEST_END_PAUSES,
    EVB_REQUEST_RENEW,        /* leases and groups */
    EVB_REQUEST_FIND_BLOCKED, /* handlers that time out by `horizon_ms` */
    EVB_REQUEST_CLEAR,        /* disconnect, and discard pending events */
    EVB_REQUEST_START,        /* connect again after that */
    EVB_REQUEST_END_CLEAR
};

void evb_simulate_init(struct evbus *bus); /* before evb_ahead_join() */
/* The URL of its store; NULL: it uses a real server, or none. Any thread. */
const char *evb_simulated_store(const struct evbus *bus);

#endif
