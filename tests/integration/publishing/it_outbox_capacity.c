/* it_outbox_capacity.c - with the default settings, the outbox holds what the README says. A burst
 * and the failover window use only a part of it. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { SOON = 60000, BURST = 64000, SMALL = 128 };

static int figure_in_readme(void)
{
    static char text[65536];
    int thousands = 0;
    FILE *page = fopen("README.md", "re");
    ck_assert(page && fread(text, 1, sizeof text - 1, page) > 0 && fclose(page) == 0);
    const char *at = strstr(text, "64 MiB (about ");
    ck_assert(at && sscanf(at, "64 MiB (about %d,000 small events", &thousands) == 1);
    return thousands * 1000;
}

START_TEST(small_events_outlast_an_outage)
{
    int count = figure_in_readme();
    struct server *server = server_plan(false, NULL);
    evbus *bus = server_bus(server, "bus.name", "shop", "outbox.age", "1h", NULL);
    char data[SMALL + 1];
    snprintf(data, sizeof data, "\"%*s\"", SMALL - 2, "");
    for (int i = 0; i < count; i++)
        bus_publish(bus, "order.created", data);
    server_run(server);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), count);
    ck_assert_int_eq(server_command(server, "XLEN evbus:history:{0}"), count);
    ck_assert_int_le(evbus_stat(bus, "failover_events"), BURST);
    bus_end(bus);
    server_free(server);
}
END_TEST

static int publish(evbus *bus, int flags)
{
    evbus_event *event = evbus_event_new("t");
    must(evbus_event_set_json(event, "1", 1) == 0);
    int rc = evbus_publish_event(bus, event, flags | EVBUS_NO_HISTORY);
    evbus_event_unref(event);
    return rc;
}

/* The held loop sends nothing. Coalescing makes the events cheap for Redis afterwards. */
static void publish_burst(evbus *bus, atomic_int *is_held)
{
    bus_hold_loop(bus, is_held);
    must(publish(bus, EVBUS_TRY) > 0);
    for (int i = 1; i < BURST; i++)
        must(publish(bus, EVBUS_NO_WAIT) > 0);
}

static const struct {
    const char *key, *value;
    bool waits;
    int window;
} limits[] = {
    {NULL, NULL, true, BURST},
    {"publish.wait", "1ms", true, BURST},
    {"outbox.bytes", "1GiB", true, 100000},
    {"outbox.events", "1000000", false, 100000},
};

START_TEST(burst_waits_and_window_is_bounded)
{
    static atomic_int is_held;
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "redis.ping.timeout", "60s", "publish.coalesce", "yes",
                            limits[_i].key, limits[_i].value, NULL);
    expect_connected(bus, SOON);
    publish_burst(bus, &is_held);
    ck_assert_int_eq(publish(bus, EVBUS_TRY) == EVBUS_EFULL, limits[_i].waits);
    ck_assert_int_gt(publish(bus, EVBUS_NO_WAIT), 0);
    ck_assert_int_gt(publish(bus, 0), 0); /* the wait ends, and there is room */

    for (int i = BURST; i < limits[_i].window; i++)
        must(publish(bus, EVBUS_NO_WAIT) > 0);
    is_held = 0;
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    ck_assert_int_le(evbus_stat(bus, "failover_events"), limits[_i].window);
    ck_assert_int_gt(evbus_stat(bus, "failover_events"), limits[_i].window - 1000);

    publish_burst(bus, &is_held); /* the stall is over */
    ck_assert_int_eq(publish(bus, EVBUS_TRY) == EVBUS_EFULL, limits[_i].waits);
    is_held = 0;
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

/* Closing has to send a burst within its timeout, so one of larger events is shorter. */
static const struct {
    int size, fewest, most;
} bursts[] = {{SMALL, BURST, BURST}, {800, 38000, 42000}, {16000, 3900, 4100}};

static int publish_text(evbus *bus, const char *text, int flags)
{
    evbus_event *event = evbus_event_new("import.row");
    must(evbus_event_set_json(event, text, strlen(text)) == 0);
    int rc = evbus_publish_event(bus, event, flags);
    evbus_event_unref(event);
    return rc;
}

START_TEST(burst_of_larger_events_waits_earlier)
{
    static atomic_int is_held;
    static char data[16001];
    snprintf(data, sizeof data, "\"%*s\"", bursts[_i].size - 2, "");
    struct server *server = server_start(NULL);
    evbus *bus = server_bus(server, "redis.ping.timeout", "60s", NULL);
    expect_connected(bus, SOON);
    bus_hold_loop(bus, &is_held);
    int count = 0;
    while (publish_text(bus, data, EVBUS_TRY) > 0)
        count++;
    ck_assert_int_ge(count, bursts[_i].fewest);
    ck_assert_int_le(count, bursts[_i].most);

    ck_assert_int_gt(publish_text(bus, data, 0), 0); /* a stall may use the whole outbox */
    ck_assert_int_gt(publish_text(bus, data, EVBUS_TRY), 0);
    server_free(server);
    is_held = 0;
    ck_assert_int_lt(evbus_close(bus, 1), 0);
    evbus_free(bus);
}
END_TEST

/* The outage has ended, and Redis refuses the events. */
START_TEST(backlog_of_an_outage_delays_no_call)
{
    struct server *server = server_plan(false, "min-replicas-to-write 1\n");
    evbus *bus = server_bus(server, NULL);
    expect_stat(bus, "connect_errors", 2, SOON);
    for (int i = 0; i < BURST + 1; i++)
        bus_publish(bus, "t", NULL);
    server_run(server);
    expect_stat(bus, "connects", 1, SOON);
    ck_assert_int_gt(publish(bus, EVBUS_TRY), 0);
    ck_assert_int_gt(evbus_stat(bus, "outbox_events"), BURST);
    ck_assert_int_lt(evbus_close(bus, 1), 0);
    evbus_free(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("outbox capacity");
    suite_add(suite, "small_events_outlast_an_outage", small_events_outlast_an_outage, 100);
    suite_add_loop(suite, NULL, burst_waits_and_window_is_bounded, 100, 4);
    suite_add_loop(suite, NULL, burst_of_larger_events_waits_earlier, 100, 3);
    suite_add(suite, NULL, backlog_of_an_outage_delays_no_call, 100);
    return suite_run(suite, argc, argv);
}
