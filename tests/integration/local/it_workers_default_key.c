/* it_workers_default_key.c - without key=, workers handle a subscription's events in order, and its
 * requests by type. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

static evbus *bus;
static atomic_int is_held, deleted, answered;

static void set_up(void)
{
    bus = bus_with("bus.mode", "local-only", "workers", "4", NULL);
}

static void tear_down(void)
{
    bus_end(bus);
}

static int handle_user(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)user;
    if (strcmp(evbus_event_type(event), "user.created") == 0)
        return handle_hold(sub, event, &is_held);
    deleted++;
    return 0;
}

START_TEST(later_type_waits_unless_a_key_is_given)
{
    bool has_key = _i == 1;
    bus_subscribe(bus, "user.*", has_key ? "deliver=workers key=type" : "deliver=workers",
                  handle_user, NULL);
    bus_publish(bus, "user.created", "1");
    bus_publish(bus, "user.deleted", "1");
    expect_count(&is_held, 1, SOON);
    if (has_key)
        expect_count(&deleted, 1, SOON);
    else
        ck_assert(!watch_count(&deleted, 1, 200));
    is_held = 0;
    expect_count(&deleted, 1, SOON);
}
END_TEST

static int ask(const char *type)
{
    evbus_event *request = evbus_event_new(type), *reply = evbus_request(bus, request, SOON);
    int rc = reply ? 0 : -1;
    evbus_event_unref(request);
    evbus_event_unref(reply);
    return rc;
}

/* The event api.start requests api.outer, whose handler requests api.inner. */
static int handle_api(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    const char *type = evbus_event_type(event);
    if (strcmp(type, "api.start") == 0) {
        answered += ask("api.outer") == 0;
        return 0;
    }
    if (strcmp(type, "api.outer") == 0 && ask("api.inner") != 0)
        return -1;

    evbus_event *reply = evbus_event_new("reply");
    int rc = evbus_reply(bus, event, reply);
    evbus_event_unref(reply);
    return rc < 0 ? rc : 0;
}

START_TEST(nested_requests_are_answered)
{
    bus_subscribe(bus, "api.*", "deliver=workers", handle_api, NULL);
    bus_publish(bus, "api.start", "1");
    expect_count(&answered, 1, SOON);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("workers_default_key");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, "order", later_type_waits_unless_a_key_is_given, 120, 2);
    suite_add(suite, "requests", nested_requests_are_answered, 120);
    return suite_run(suite, argc, argv);
}
