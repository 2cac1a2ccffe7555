/* status_list.h - the open calls of evbus_services_json(). Loop only. */
#ifndef EVB_STATUS_LIST_H
#define EVB_STATUS_LIST_H
#include "features/features.h"

void evb_status_collect(struct evbus *bus, const char *report, size_t length);
void evb_status_fail_calls(struct evbus *bus); /* the connection was lost */

#endif
