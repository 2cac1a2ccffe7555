/* it_output_limit.c - Redis closes connections whose replies exceed client-output-buffer-limit. */
#include "harness/bus.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"

enum { SOON = 10000, EVENTS = 40, SIZE = 40000 };

static struct server *server;
static struct recorder seen;
static evbus *bus;

static void begin(void)
{
    server = server_start("client-output-buffer-limit normal 400kb 0 0");
    recorder_init(&seen);
    bus = server_bus(server, "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms", NULL);
    expect_connected(bus, SOON);
}

static void publish(int from, int to, int size)
{
    evbus *publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
    for (int n = from; n <= to; n++) {
        evbus_event *event = event_numbered("t", 0, n, size);
        ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    bus_end(publisher);
}

static void expect_received(int count)
{
    for (struct wait w = wait_for(SOON); recorder_lost(&seen, 0, count) > 0 && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_lost(&seen, 0, count), 0);
}

static void end(void)
{
    bus_end(bus);
    recorder_fini(&seen);
    server_free(server);
}

START_TEST(replay_reads_smaller_pages)
{
    begin();
    publish(1, EVENTS, SIZE);
    bus_subscribe(bus, "t", "from=0-0", recorder_handle, &seen);
    expect_received(EVENTS);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){EVENTS});
    ck_assert_int_gt(evbus_stat(bus, "disconnects"), 0);
    end();
}
END_TEST

/* Publishes while the subscriber's bus cannot reconnect. */
static void miss(int count, int size)
{
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub on >secret ~* &* +@all"), 0);
    bus_end(bus);
    bus = server_bus(server, "redis.username", "sub", "redis.password", "secret",
                     "reconnect.backoff", "5ms", "reconnect.backoff.max", "20ms", NULL);
    evbus_sub *sub = bus_subscribe(bus, "t", NULL, recorder_handle, &seen);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub off"), 0);
    ck_assert_int_gt(server_command(server, "CLIENT KILL USER sub"), 0);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    publish(1, count, size);
    ck_assert_int_eq(server_command(server, "ACL SETUSER sub on"), 0);
    for (struct wait w = wait_for(SOON); evbus_stat(bus, "connects") < 2 && wait_more(&w);)
        evbus_reconnect(bus); /* a refused password pauses the attempts */
}

START_TEST(recovery_reads_smaller_pages)
{
    begin();
    miss(EVENTS, SIZE);
    expect_received(EVENTS);
    recorder_expect_perfect(&seen, "the subscriber", 1, (int[]){EVENTS});
    ck_assert_int_eq(evbus_stat(bus, "gaps"), 0);
    end();
}
END_TEST

START_TEST(event_above_the_limit_is_a_gap)
{
    begin();
    miss(1, 600000);
    expect_stat(bus, "gaps", 1, SOON);
    publish(2, 2, 0);
    for (struct wait w = wait_for(SOON); !recorder_has(&seen, 0, 2) && wait_more(&w);)
        continue;
    ck_assert(recorder_has(&seen, 0, 2));
    end();
}
END_TEST

START_TEST(group_reads_fewer_entries)
{
    begin();
    evbus_sub *sub = bus_subscribe(bus, "t", "group=g retries=0", recorder_handle, &seen);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
    ck_assert_int_ge(evbus_group_pause(bus, "t", "g", suite_patience(SOON)), 0);
    publish(1, EVENTS, SIZE);
    ck_assert_int_ge(evbus_group_resume(bus, "t", "g", suite_patience(SOON)), 0);
    expect_received(EVENTS);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("output limit");
    suite_add(suite, "replay_reads_smaller_pages", replay_reads_smaller_pages, 90);
    suite_add(suite, "recovery_reads_smaller_pages", recovery_reads_smaller_pages, 90);
    suite_add(suite, "event_above_the_limit_is_a_gap", event_above_the_limit_is_a_gap, 90);
    suite_add(suite, "group_reads_fewer_entries", group_reads_fewer_entries, 90);
    return suite_run(suite, argc, argv);
}
