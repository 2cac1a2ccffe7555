/*
 * publisher.h - publishes the events of requests, and answers them. Those that find no room wait
 * here, oldest first, while the loop serves other clients. Loop only.
 */
#ifndef GATEWAY_PUBLISHER_H
#define GATEWAY_PUBLISHER_H
#include "../http/request.h"

/* Takes over the setting publish.wait, before the bus is opened. False: see evbus_last_error(). */
bool publisher_init(struct gateway *gateway);
void publisher_fini(void); /* discards waiting events, before the bus is freed */
/* `target`: EVBUS_LOCAL_ONLY, EVBUS_REDIS_ONLY or 0. `confirm`: answer from the delivery report. */
void publisher_submit(struct request *request, evbus_event *event, int target, bool confirm);
int publisher_waiting(void);     /* the number of requests that wait */
int publisher_waiting_max(void); /* its upper bound */

#endif
