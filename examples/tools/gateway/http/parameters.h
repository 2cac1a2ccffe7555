/* parameters.h - warnings about URL parameters that have no effect. Loop only. */
#ifndef GATEWAY_PARAMETERS_H
#define GATEWAY_PARAMETERS_H
#include "../transport/transport.h"

#define SEVERAL_TYPES_ADVICE "use a wildcard such as order.*, or send one request for each type"
#define EVENT_ID_ADVICE      "only ?eventId= in a publish URL sets the id"

/* Logs each repeated or ignored parameter once. The path must be that of a route or a WebSocket. */
void parameters_warn(const struct head *head);

#endif
