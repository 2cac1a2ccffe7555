/* server.h - serves a store (store.h) over sockets on its own thread, with faults. Any thread. */
#ifndef EVB_TESTING_SERVER_H
#define EVB_TESTING_SERVER_H
#include "redis/conn/memory_module.h"

struct evb_store_server;

struct evb_activity {
    unsigned count; /* of accepts, reads, writes and closes so far */
    int due_ms;     /* until the next delayed reply, or timeout of a blocked request */
};

/* Borrows `host` and `listener`, which may be -1. NULL: see errno. */
struct evb_store_server *evb_store_server_start(const struct evb_memory_host *host, int listener);
void evb_store_server_stop(struct evb_store_server *server);
/* The client's end of a new socket pair, or -1 with errno. */
int evb_store_server_connect(struct evb_store_server *server);
void evb_store_server_inject(struct evb_store_server *server, enum evb_memory_fault fault,
                             int64_t value);
bool evb_store_server_has_fault(struct evb_store_server *server, enum evb_memory_fault fault);
struct evb_activity evb_store_server_wait_idle(struct evb_store_server *server);

#endif
