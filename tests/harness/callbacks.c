/* callbacks.c - trivial callbacks that several tests use. */
#include "harness/callbacks.h"
#include "harness/check.h"

int handle_ok(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    return 0;
}

int handle_fail(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    return -1;
}

int handle_ping(evbus_sub *sub, evbus_event *event, void *bus)
{
    evbus_event *reply = evbus_event_new("pong");
    (void)sub;
    ck_assert_int_eq(evbus_reply(bus, event, reply), 0);
    evbus_event_unref(reply);
    return 0;
}

void report_ignore(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event, (void)outcome, (void)error, (void)receivers, (void)user;
}

bool sub_is_leading(void *sub)
{
    return evbus_sub_stat(sub, "leading") > 0;
}
