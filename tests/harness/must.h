/* must.h - calls of the library that end the test if they fail, with the deadline of soon.h. */
#ifndef HARNESS_MUST_H
#define HARNESS_MUST_H
#include "harness/check.h"
#include <evbus.h>

/* Fails with the library's last error unless the condition, usually a call's result, holds. */
#define must(condition) ck_assert_msg(condition, "%s: %s", #condition, evbus_last_error())

/* Waits until Redis has the subscription, and returns it. */
evbus_sub *must_confirm(evbus_sub *sub);
/* bus_subscribe(), then must_confirm(). */
evbus_sub *must_subscribe(evbus *bus, const char *pattern, const char *options, evbus_event_fn fn,
                          void *user);
/* The next event of the queue. The caller releases it. */
evbus_event *must_take(evbus_queue *queue);
/* Also releases the event. */
void must_ack(evbus_event *event);
/* Also calls bus_end(). */
void must_close(evbus *bus);

#endif
