/* scheduled.h - the mark of a scheduled event in an export: the top-level member
 * "evbusscheduled":true, which says that the timestamp is the due time. Main thread. */
#ifndef SCHEDULED_H
#define SCHEDULED_H
#include <evbus.h>
#include <stdio.h>

/* As print_json(), with the mark. */
void scheduled_print_json(FILE *out, evbus_event *event);
/* As evbus_event_from_json(). The event does not keep the mark; `is_marked` says if it had one. */
evbus_event *scheduled_parse(const char *text, size_t length, bool *is_marked);

#endif
