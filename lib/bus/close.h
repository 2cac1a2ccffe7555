/* close.h - the end of a bus, where opening needs it. */
#ifndef EVB_CLOSE_H
#define EVB_CLOSE_H
#include "bus/bus.h"

int evb_closing_init(struct evbus *bus); /* at open: 0, or EVBUS_ENOMEM */
/* Frees what the loop's thread used, and the loop; nobody else is there any more. */
void evb_bus_teardown(struct evbus *bus);
/* evbus_free(), but for the process's bus being forgotten. */
void evb_bus_free(struct evbus *bus);
/* Closes the bus at process exit, and drops and reports what is left after the timeout. */
void evb_bus_exit(struct evbus *bus, int timeout_ms);

/* For close_free.c. The first four need the loop's thread, or a loop that has ended. */
void evb_closing_seal_at_once(struct evbus *bus); /* unless closing has begun */
void evb_closing_finish(struct evbus *bus);
void evb_closing_abandon_outboxes(struct evbus *bus);
void evb_closing_await_results(struct evbus *bus); /* the steps then post `free_job` */
bool evb_closing_has_connection(const struct evbus *bus);
int evb_closing_wait_handlers(struct evbus *bus, int64_t deadline_ms);

#endif
