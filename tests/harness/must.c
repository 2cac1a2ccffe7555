/* must.c - calls of the library that must succeed. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"

evbus_sub *must_confirm(evbus_sub *sub)
{
    ck_assert_msg(evbus_sub_wait(sub, suite_patience(SOON)) == 0, "%s", evbus_last_error());
    return sub;
}

evbus_sub *must_subscribe(evbus *bus, const char *pattern, const char *options, evbus_event_fn fn,
                          void *user)
{
    return must_confirm(bus_subscribe(bus, pattern, options, fn, user));
}

evbus_event *must_take(evbus_queue *queue)
{
    evbus_event *event = NULL;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    return event;
}

void must_ack(evbus_event *event)
{
    ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
}

void must_close(evbus *bus)
{
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
}
