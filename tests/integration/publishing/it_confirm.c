/* it_confirm.c - with EVBUS_CONFIRM, a successful delivery report means that Redis has stored the
 * event or passed it on. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

struct report {
    int outcome, error;
    char message[512];
    atomic_int count;
};

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct report *report = user;
    (void)event, (void)receivers;
    report->outcome = outcome;
    report->error = error;
    snprintf(report->message, sizeof report->message, "%s", error ? evbus_last_error() : "");
    atomic_fetch_add(&report->count, 1);
}

static void expect_report(evbus *bus, const char *type, int flags, int outcome, const char *message)
{
    struct report report = {0};
    evbus_event *event = evbus_event_new(type);
    must(evbus_publish_report(bus, event, flags, on_report, &report) >= 0);
    evbus_event_unref(event);
    expect_count(&report.count, 1, SOON);
    ck_assert_msg(report.outcome == outcome, "outcome %d: %s", report.outcome, report.message);
    ck_assert_int_eq(report.error, message ? EVBUS_EREMOTE : 0);
    ck_assert_msg(!message || strstr(report.message, message), "%s", report.message);
}

START_TEST(bus_without_server_refuses_the_event)
{
    atomic_int handled = 0;
    evbus *bus = bus_with("bus.mode", "auto", NULL);
    evbus_event *event = evbus_event_new("order.paid");
    bus_subscribe(bus, "order.paid", "deliver=inline", handle_count, &handled);

    ck_assert_int_eq(evbus_publish_report(bus, event, EVBUS_CONFIRM, on_report, NULL), EVBUS_EAWAY);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "bus.mode=local-only"));
    ck_assert_int_eq(handled, 0);

    evbus_event_unref(event);
    bus_end(bus);
}
END_TEST

START_TEST(local_event_is_confirmed_on_request)
{
    evbus *bus = bus_with("bus.mode", _i ? "local-only" : "auto", NULL);
    expect_report(bus, "a", EVBUS_CONFIRM | (_i ? 0 : EVBUS_LOCAL_ONLY), EVBUS_LOCAL_DONE, NULL);
    bus_end(bus);
}
END_TEST

static struct server *server_without_history(void)
{
    struct server *server = server_start(NULL);
    ck_assert_int_eq(server_command(server, "ACL SETUSER default resetkeys ~app:*"), 0);
    return server;
}

START_TEST(event_that_reaches_nobody_fails)
{
    struct server *server = server_without_history();
    evbus *bus = server_bus(server, "batch.interval", "1ms", NULL);
    expect_report(bus, "a", EVBUS_CONFIRM | (_i ? EVBUS_BATCH : 0), EVBUS_FAILED,
                  "history.enabled=no");
    expect_report(bus, "a", _i ? EVBUS_BATCH : 0, EVBUS_ACKED, NULL);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(received_event_is_confirmed)
{
    atomic_int handled = 0;
    struct server *server = server_without_history();
    evbus *bus = server_bus(server, NULL), *peer = server_bus(server, NULL);
    must_subscribe(peer, "a", NULL, handle_count, &handled);
    expect_report(bus, "a", EVBUS_CONFIRM, EVBUS_ACKED, NULL);
    bus_end(peer);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(stored_event_is_confirmed)
{
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, NULL);
    expect_report(bus, "a", EVBUS_CONFIRM, EVBUS_ACKED, NULL);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(unstored_event_is_confirmed_on_request)
{
    struct server *server = server_without_history();
    evbus *bus = server_bus(server, "history.exclude", "noise", NULL);
    evbus *forgetful = server_bus(server, "history.enabled", "no", NULL);
    expect_report(bus, "a", EVBUS_CONFIRM | EVBUS_NO_HISTORY, EVBUS_ACKED, NULL);
    expect_report(bus, "noise", EVBUS_CONFIRM, EVBUS_ACKED, NULL);
    expect_report(forgetful, "a", EVBUS_CONFIRM, EVBUS_ACKED, NULL);
    bus_end(forgetful);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* The script then publishes the event, but does not return the number of receivers. */
START_TEST(event_that_the_script_cannot_store_is_in_doubt)
{
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "redis.ping.interval", "10m", NULL);
    expect_report(bus, "a", EVBUS_CONFIRM, EVBUS_ACKED, NULL);
    ck_assert_int_eq(server_command(server, "SET evbus:history:{0} text"), 0);
    expect_report(bus, "a", EVBUS_CONFIRM, EVBUS_UNKNOWN, "history.enabled=no");
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("confirm");
    suite_add(suite, "no_server", bus_without_server_refuses_the_event, 120);
    suite_add_loop(suite, "local", local_event_is_confirmed_on_request, 120, 2);
    suite_add_loop(suite, "nobody", event_that_reaches_nobody_fails, 120, 2);
    suite_add(suite, "received", received_event_is_confirmed, 120);
    suite_add(suite, "stored", stored_event_is_confirmed, 120);
    suite_add(suite, "unstored", unstored_event_is_confirmed_on_request, 120);
    suite_add(suite, "in_doubt", event_that_the_script_cannot_store_is_in_doubt, 120);
    return suite_run(suite, argc, argv);
}
