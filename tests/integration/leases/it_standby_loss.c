/* it_standby_loss.c - what a durable subscription's standby does when Redis loses the lease. */
#include "base/list.h"
#include "fixtures/crash.h"
#include <string.h>

#define KEY "evbus:durable:{0}:d"

static atomic_int handled, lost_checkpoints;
static evbus *holder, *standby;
static evbus_sub *waiting;

static int note_gap(evbus_sub *, evbus_event *event, void *)
{
    lost_checkpoints += strstr(evbus_event_data(event, NULL), "previous holder") != NULL;
    return 0;
}

static void start_both(const char *lease_of_standby)
{
    holder = open_bus("lease.ttl", "1h");
    must_subscribe(holder, "t", "durable=d", handle_count, &handled);
    standby = open_bus("lease.ttl", lease_of_standby);
    bus_subscribe(standby, "evbus.gap", NULL, note_gap, NULL);
    waiting = bus_subscribe(standby, "t", "durable=d", handle_count, &handled);
    ck_assert_int_eq(evbus_sub_wait(waiting, suite_patience(SOON)), EVBUS_EDENIED);
}

/* The event follows any gap. */
static void expect_takeover(int gaps)
{
    EXPECT_SOON(evbus_sub_wait(waiting, 0) == 0);
    send_event(standby, "t", "1");
    expect_count(&handled, 1, SOON);
    end_bus(standby, must_close);
    ck_assert_int_eq(lost_checkpoints, gaps);
}

static void restart_empty(void)
{
    crash();
    reconnect(standby);
}

/* The standby is disconnected first, so that it cannot see the lease expire. */
static void restart_with_expired_lease(void)
{
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_mode(standby, EVBUS_MODE_DEGRADED, SOON);
    server_command(server, "HSET " KEY " until 1");
    take_snapshot();
    restart_empty();
}

static void flush_database(void)
{
    server_command(server, "FLUSHDB");
}

static const struct {
    void (*lose)(void);
    const char *lease;
    int wait_ms, gaps;
} losses[] = {{restart_empty, "1h", 5000, 1},
              {restart_with_expired_lease, "1s", 1000, 0},
              {flush_database, "2s", 2000, 1}};

START_TEST(standby_waits_before_it_replaces_a_dead_holder)
{
    start_both(losses[_i].lease);
    end_bus(holder, bus_end);
    int64_t lost_us = now_us();
    losses[_i].lose();
    expect_takeover(losses[_i].gaps);
    ck_assert_int_ge((now_us() - lost_us) / 1000, losses[_i].wait_ms - 1);
}
END_TEST

START_TEST(holder_that_returns_keeps_the_name)
{
    start_both("1h");
    restart_empty();
    reconnect(holder);
    EXPECT_SOON(evbus_sub_wait(waiting, 0) < 0 && strstr(evbus_last_error(), "is in use"));
    end_bus(holder, must_close);
    expect_takeover(0);
}
END_TEST

START_TEST(holder_that_dies_before_its_first_checkpoint_causes_no_gap)
{
    start_both("1h");
    end_bus(holder, bus_end);
    server_command(server, "HDEL " KEY " place");
    server_command(server, "HSET " KEY " until 1");
    expect_takeover(0);
}
END_TEST

START_TEST(reconnecting_to_a_running_server_delays_no_takeover)
{
    start_both("1h");
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_mode(standby, EVBUS_MODE_DEGRADED, SOON);
    end_bus(holder, bus_end);
    server_command(server, "HDEL " KEY " owner");
    evbus_reconnect(standby);
    expect_connected(standby, SOON);
    must(evbus_sub_wait(waiting, suite_patience(SOON)) == 0);
    expect_takeover(0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("a standby after a loss");
    suite_use_fixture(crash_begin, crash_end);
    suite_add_loop(suite, NULL, standby_waits_before_it_replaces_a_dead_holder, 120,
                   EVB_COUNT(losses));
    suite_add_realtime(suite, NULL, holder_that_returns_keeps_the_name, 120);
    suite_add(suite, NULL, holder_that_dies_before_its_first_checkpoint_causes_no_gap, 120);
    suite_add(suite, NULL, reconnecting_to_a_running_server_delays_no_takeover, 120);
    return suite_run(suite, argc, argv);
}
