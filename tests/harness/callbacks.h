/* callbacks.h - trivial handlers, report callbacks and conditions for until(). */
#ifndef HARNESS_CALLBACKS_H
#define HARNESS_CALLBACKS_H
#include <evbus.h>
#include <stdbool.h>

int handle_ok(evbus_sub *sub, evbus_event *event, void *user);
int handle_fail(evbus_sub *sub, evbus_event *event, void *user);
/* Replies with an event of type "pong". */
int handle_ping(evbus_sub *sub, evbus_event *event, void *bus);
void report_ignore(evbus_event *event, int outcome, int error, int64_t receivers, void *user);
bool sub_is_leading(void *sub);

#endif
