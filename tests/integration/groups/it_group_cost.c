/* it_group_cost.c - what groups cost Redis at ordinary rates, in commands and bytes received. */
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { EVENTS = 64, UNRELATED = 100, HEARTBEAT_MS = 600000 };

#define STREAM "evbus:group:{0}:g0:evbus:events:order.*"

static struct server *server;

struct cost {
    long long commands, bytes;
};

/* No heartbeat falls within a test. */
static evbus *open_quiet(void)
{
    evbus *bus = server_bus(server, "redis.ping.interval", "10m", "group.reclaim", "1h",
                            "failover.window", "0", NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void join(evbus *bus, const char *pattern, const char *options, struct recorder *jobs)
{
    must_subscribe(bus, pattern, options, recorder_handle, jobs);
}

static long long number_after(const char *text, const char *name)
{
    const char *at = strstr(text, name);
    ck_assert_ptr_nonnull(at);
    return atoll(at + strlen(name));
}

static struct cost cost_per(int count)
{
    char *stats = server_text(server, "INFO stats");
    struct cost cost = {number_after(stats, "total_commands_processed:") / count,
                        number_after(stats, "total_net_input_bytes:") / count};
    free(stats);
    return cost;
}

/* Publishes events one at a time, and waits for each job unless `jobs` is NULL. */
static struct cost cost_of_event(evbus *bus, struct recorder *jobs)
{
    for (int i = 0; i <= EVENTS; i++) {
        evbus_event *event = event_numbered("order.paid", 0, i + 1, 0);
        ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
        evbus_event_unref(event);
        ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
        for (struct wait wait = wait_for(SOON); jobs && recorder_received(jobs) <= i;)
            ck_assert(wait_more(&wait));
        if (i == 0) /* it has loaded the scripts */
            server_command(server, "CONFIG RESETSTAT");
    }
    return cost_per(EVENTS);
}

static const char *const unrelated[] = {"other.", "other.*.", "order.*.", "*.", "glob:*"};

START_TEST(unrelated_groups_cost_one_command)
{
    struct recorder none;
    recorder_init(&none);
    server = server_start(NULL);
    evbus *bus = open_quiet(), *creator = open_quiet();
    struct cost alone = cost_of_event(bus, NULL);
    bus_end(bus);
    for (int i = 0; i < UNRELATED; i++) {
        char pattern[40];
        snprintf(pattern, sizeof pattern, "%sx%d", unrelated[_i], i);
        join(creator, pattern, "group=g", &none);
    }
    bus_end(creator);
    bus = open_quiet();
    struct cost beside = cost_of_event(bus, NULL);
    ck_assert_int_le(beside.commands, alone.commands + 1);
    ck_assert_int_le(beside.bytes, alone.bytes + 100);
    bus_end(bus);
    server_free(server);
    recorder_fini(&none);
}
END_TEST

START_TEST(a_pattern_job_takes_few_commands)
{
    struct recorder jobs;
    recorder_init(&jobs);
    server = server_start(NULL);
    evbus *member = open_quiet();
    join(member, "order.*", "group=g", &jobs);
    evbus *bus = open_quiet();
    ck_assert_int_le(cost_of_event(bus, &jobs).commands, 26);
    bus_end(bus);
    bus_end(member);
    server_free(server);
    recorder_fini(&jobs);
}
END_TEST

static void create_groups(int count)
{
    struct recorder none;
    recorder_init(&none);
    evbus *creator = open_quiet();
    for (int i = 0; i < count; i++) {
        char options[20];
        snprintf(options, sizeof options, "group=g%d", i);
        join(creator, "order.*", options, &none);
    }
    bus_end(creator);
    recorder_fini(&none);
}

/* Redis's clock does not move, so the last pass over the groups stays recent. */
static void beat(evbus *bus)
{
    ck_assert(clock_advance(HEARTBEAT_MS, NULL));
    ck_assert(clock_await_replies(bus) && clock_await_replies(bus)); /* a reply can cause a call */
}

static evbus *open_idle(void)
{
    evbus *bus = server_bus(server, "redis.ping.interval", "10m", "redis.ping.timeout", "1h", NULL);
    expect_connected(bus, SOON);
    ck_assert(clock_await_replies(bus));
    return bus;
}

static struct cost cost_of_heartbeat(int groups)
{
    create_groups(groups);
    evbus *bus = open_idle();
    beat(bus); /* loads the scripts */
    server_command(server, "CONFIG RESETSTAT");
    beat(bus);
    struct cost cost = cost_per(1);
    bus_end(bus);
    return cost;
}

START_TEST(a_heartbeat_does_not_visit_pattern_groups)
{
    server = server_start(NULL);
    struct cost few = cost_of_heartbeat(1), many = cost_of_heartbeat(50);
    ck_assert_int_lt(many.commands, few.commands + 50);
    ck_assert_int_lt(many.bytes, few.bytes + 2500);
    server_free(server);
}
END_TEST

START_TEST(a_recent_pass_does_not_delay_events_without_fan_out)
{
    server = server_start(NULL);
    create_groups(1);
    evbus *bus = open_idle();
    server_command(server,
                   "ACL SETUSER limited on >secret &* +@all ~evbus:history:* ~evbus:group:*");
    evbus *limited =
        server_bus(server, "redis.username", "limited", "redis.password", "secret", NULL);
    expect_connected(limited, SOON);
    ck_assert_int_gt(publish_numbered(limited, "order.paid", 0, 1), 0);
    ck_assert_int_eq(evbus_flush(limited, suite_patience(SOON)), 0);
    bus_end(limited);
    ck_assert_int_eq(server_command(server, "XLEN " STREAM), 0);
    beat(bus);
    EXPECT_SOON(server_command(server, "XLEN " STREAM) == 1);
    bus_end(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("cost of groups");
    suite_add_loop(suite, "unrelated", unrelated_groups_cost_one_command, 120,
                   (int)(sizeof unrelated / sizeof *unrelated));
    suite_add(suite, "pattern_job", a_pattern_job_takes_few_commands, 120);
    suite_add(suite, "heartbeat", a_heartbeat_does_not_visit_pattern_groups, 120);
    suite_add(suite, "without_fan_out", a_recent_pass_does_not_delay_events_without_fan_out, 120);
    return suite_run(suite, argc, argv);
}
