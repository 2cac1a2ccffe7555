/* it_systems.c - systems that share their channels are isolated by database and key.prefix. */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/log.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <string.h>

#define TYPE "order.paid"

enum { BURST = 20, EVENTS = 4 * BURST + 1 };

static const char *const differences[][2] = {{"redis.db", "1"}, {"key.prefix", "staging:"}};
static const char *const settings[][2] = {
    {"publish.coalesce", "no"}, {"publish.coalesce", "yes"}, {"wire.format", "cloudevents"},
    {"wire.format", "rishi"},   {"event.check", "never"},    {"history.enabled", "no"}};

static struct server *server;

static evbus *open_bus(const char *const setting[2], const char *const difference[2])
{
    evbus *bus =
        server_bus(server, "channel.prefix", "shared:", setting[0], setting[1],
                   difference ? difference[0] : NULL, difference ? difference[1] : NULL, NULL);
    expect_connected(bus, SOON);
    return bus;
}

static int count_whole(evbus_sub *sub, evbus_event *event, void *user)
{
    ck_assert_str_eq(evbus_event_data(event, NULL), "7");
    ck_assert_uint_eq(evbus_event_attr_count(event), 0);
    return handle_count(sub, event, user);
}

static void publish(evbus *bus, int flags, const char *correlation, int delay_ms)
{
    evbus_event *event = evbus_event_new(TYPE);
    ck_assert_int_eq(evbus_event_set_json(event, "7", 1), 0);
    if (correlation)
        ck_assert_int_eq(evbus_event_set_correlation(event, correlation), 0);
    if (delay_ms)
        ck_assert_int_eq(evbus_event_set_delay(event, delay_ms), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, flags), 0);
    evbus_event_unref(event);
}

/* The loop is held, so that publish.coalesce joins each burst. */
static void publish_all_kinds(evbus *bus)
{
    for (int kind = 0; kind < 4; kind++) {
        atomic_int is_held = 0;
        bus_hold_loop(bus, &is_held);
        for (int i = 0; i < BURST; i++)
            publish(bus, kind % 2 ? EVBUS_NO_HISTORY : 0, kind / 2 ? "a\",{b" : NULL, 0);
        atomic_store(&is_held, 0);
        ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    }
    publish(bus, 0, NULL, 1);
}

static bool lacks_databases(void)
{
    return server_skip_in_cluster("a Cluster has one database");
}

START_TEST(each_system_gets_only_its_own_events)
{
    const char *const *setting = settings[_i / 2], *const *difference = differences[_i % 2];
    if (_i % 2 == 0 && lacks_databases())
        return;
    server = server_start(NULL);
    evbus *production = open_bus(setting, NULL), *staging = open_bus(setting, difference);
    evbus *publisher = open_bus(setting, difference);
    atomic_int exact = 0, pattern = 0, staged = 0;
    log_watch(production);
    must_subscribe(production, TYPE, NULL, count_whole, &exact);
    must_subscribe(production, "order.*", NULL, count_whole, &pattern);
    must_subscribe(staging, TYPE, NULL, count_whole, &staged);

    publish_all_kinds(publisher);
    expect_count(&staged, EVENTS, SOON);

    /* It names no system, and follows all of the above. */
    const char plain[] = "{\"eventId\":\"1\",\"data\":7}";
    server_publish(server, "shared:" TYPE, plain, sizeof plain - 1);
    expect_count(&staged, EVENTS + 1, SOON);
    expect_stat(production, "duplicates", 1, SOON);
    expect_count(&exact, 1, SOON);
    expect_count(&pattern, 1, SOON);
    ck_assert_int_eq(evbus_stat(production, "received"), 1);
    ck_assert_int_eq(log_warnings("another redis.db or key.prefix"), 1);

    bus_end(publisher);
    bus_end(staging);
    bus_end(production);
    server_free(server);
}
END_TEST

static int refuse(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    return -1;
}

START_TEST(dead_letters_and_requests_stay_in_their_system)
{
    server = server_start(NULL);
    evbus *production = open_bus(settings[0], NULL);
    evbus *staging = open_bus(settings[0], differences[1]);
    atomic_int leaked = 0, letters = 0, ends = 0;
    must_subscribe(production, TYPE ".dead", NULL, handle_count, &leaked);
    must_subscribe(production, "refund", NULL, handle_count, &leaked);
    must_subscribe(production, "end", NULL, handle_count, &ends);
    must_subscribe(staging, TYPE ".dead", NULL, handle_count, &letters);
    must_subscribe(staging, TYPE, "group=g retries=0", refuse, NULL);

    publish(staging, 0, NULL, 0);
    expect_count(&letters, 1, SOON);
    evbus_event *request = evbus_event_new("refund");
    ck_assert_ptr_null(evbus_request(staging, request, 200));
    evbus_event_unref(request);
    ck_assert_int_eq(evbus_flush(staging, suite_patience(SOON)), 0);

    server_publish(server, "shared:end", "1", 1);
    expect_count(&ends, 1, SOON);
    ck_assert_int_eq(evbus_stat(production, "received"), 1);
    ck_assert_int_eq(evbus_stat(production, "late_requests"), 0);

    bus_end(staging);
    bus_end(production);
    server_free(server);
}
END_TEST

static void expect_listed(evbus *lister, evbus *own, evbus *other)
{
    char *list = evbus_services_json(lister, suite_patience(SOON));
    must(list);
    ck_assert_msg(strstr(list, evbus_node(own)), "%s", list);
    ck_assert_msg(!strstr(list, evbus_node(other)), "%s", list);
    evbus_string_free(list);
}

/* The other system's bus answers, has no status, or answers a user who may not list channels. */
START_TEST(services_of_another_database_are_not_listed)
{
    const char *const status[] = {"status.enabled", _i == 1 ? "no" : "yes"};
    if (lacks_databases())
        return;
    server = server_start(NULL);
    if (_i == 2)
        ck_assert_int_ge(server_command(server, "ACL SETUSER default -pubsub"), 0);
    evbus *production = open_bus(status, NULL), *staging = open_bus(status, differences[0]);
    evbus *tool = open_bus(settings[0], NULL),
          *staging_tool = open_bus(settings[0], differences[0]);

    expect_listed(tool, production, staging);
    expect_listed(staging_tool, staging, production);

    bus_end(staging_tool);
    bus_end(tool);
    bus_end(staging);
    bus_end(production);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("systems");
    suite_add_loop(suite, "events", each_system_gets_only_its_own_events, 120,
                   2 * (int)EVB_COUNT(settings));
    suite_add(suite, "letters", dead_letters_and_requests_stay_in_their_system, 120);
    suite_add_loop(suite, "services", services_of_another_database_are_not_listed, 120, 3);
    return suite_run(suite, argc, argv);
}
