/* must.h - calls of the library that end the test if they fail, with the deadline of soon.h. */
#ifndef HARNESS_MUST_H
#define HARNESS_MUST_H
#include <evbus.h>

/* Waits until Redis has the subscription, and returns it. */
evbus_sub *must_confirm(evbus_sub *sub);
/* bus_subscribe(), then must_confirm(). */
evbus_sub *must_subscribe(evbus *bus, const char *pattern, const char *options, evbus_event_fn fn,
                          void *user);
/* Also releases the event. */
void must_ack(evbus_event *event);
/* Also calls bus_end(). */
void must_close(evbus *bus);

#endif
