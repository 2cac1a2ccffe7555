/* it_later_no_history.c - scheduled events where the connected buses have history.enabled=no. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"

static struct server *server;
static atomic_int calls;

/* Heartbeats are too rare to help. */
static evbus *open_bus(const char *history, const char *role)
{
    evbus *bus = server_bus(server, "history.enabled", history, "bus.role", role,
                            "redis.ping.interval", "10m", NULL);
    expect_connected(bus, SOON);
    return bus;
}

static evbus *start_worker(void)
{
    evbus *bus = server_bus(server, "history.enabled", "no", "history.max.events", "1",
                            "redis.ping.interval", "10m", NULL);
    must_subscribe(bus, "job", "group=g", handle_count, &calls);
    return bus;
}

/* An observer stores scheduled events, but does not publish them when they are due. */
static void schedule(evbus *bus)
{
    evbus_event *event = evbus_event_new("job");
    ck_assert_int_eq(evbus_event_set_delay(event, 200), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static void begin(void)
{
    server = server_start("stream-node-max-entries 1");
    calls = 0;
}

static void end(evbus *worker)
{
    expect_count(&calls, 1, SOON);
    bus_end(worker);
    ck_assert_int_eq(calls, 1);
    ck_assert_int_eq(server_command(server, "HDEL evbus:group:{0} (scheduled)"), 0);
    server_free(server);
}

START_TEST(own_event_is_published)
{
    begin();
    evbus *worker = start_worker();
    schedule(worker);
    expect_count(&calls, 1, SOON);
    ck_assert_int_eq(server_command(server, "EXISTS evbus:history:{0}"), 0);
    end(worker);
}
END_TEST

START_TEST(connected_bus_publishes_for_another)
{
    begin();
    evbus *worker = start_worker(), *publisher = open_bus("no", "observer");
    schedule(publisher);
    bus_end(publisher);
    end(worker);
}
END_TEST

START_TEST(bus_that_starts_later_publishes)
{
    begin();
    evbus *first = start_worker();
    ck_assert_int_eq(evbus_close(first, suite_patience(SOON)), 0);
    bus_end(first);
    evbus *publisher = open_bus("no", "observer");
    schedule(publisher);
    bus_end(publisher);
    end(start_worker());
}
END_TEST

START_TEST(history_of_others_keeps_its_limits)
{
    enum { STORED = 15 }; /* the next event makes the script trim */
    begin();
    evbus *service = open_bus("yes", "service");
    for (int i = 0; i < STORED; i++) {
        bus_publish(service, "other", NULL);
        ck_assert_int_eq(evbus_flush(service, suite_patience(SOON)), 0);
    }
    bus_end(service);
    evbus *worker = start_worker(), *publisher = open_bus("yes", "observer");
    schedule(publisher);
    bus_end(publisher);
    expect_count(&calls, 1, SOON);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), STORED + 1);
    end(worker);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("later without history");
    suite_add(suite, "own_event_is_published", own_event_is_published, 60);
    suite_add(suite, "connected_bus_publishes_for_another", connected_bus_publishes_for_another,
              60);
    suite_add(suite, "bus_that_starts_later_publishes", bus_that_starts_later_publishes, 60);
    suite_add(suite, "history_of_others_keeps_its_limits", history_of_others_keeps_its_limits, 60);
    return suite_run(suite, argc, argv);
}
