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

/* Whether the response follows the delivery report. */
enum confirm { CONFIRM_NO, CONFIRM_IF_PROMPT, CONFIRM_YES };

/* `target`: EVBUS_LOCAL_ONLY, EVBUS_REDIS_ONLY or 0. */
void publisher_submit(struct request *request, evbus_event *event, int target,
                      enum confirm confirm);
int publisher_waiting(void);     /* the number of requests that wait */
int publisher_waiting_max(void); /* its upper bound */

#endif
