/* it_group_figures.c - a group's figures are right, and its backlog never disappears silently. */
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 20000 };

#define REGISTRY "evbus:group:{0}"
#define STREAM   REGISTRY ":g:evbus:events:job"

static struct server *server;
static atomic_int handled, gaps;

static int count_gap(evbus_sub *sub, evbus_event *event, void *cause)
{
    (void)sub;
    const char *data = evbus_event_data(event, NULL);
    if (strstr(data, "\"pattern\":\"job\"") && strstr(data, cause))
        atomic_fetch_add(&gaps, 1);
    return 0;
}

/* It counts the gaps of the group that contain `cause`. */
static evbus *open_bus(const char *interval, const char *cause)
{
    evbus *bus = server_bus(server, "redis.ping.interval", interval, "group.retry.delay", "1h",
                            "reconnect.backoff.max", "100ms", "failover.window", "0", NULL);
    bus_subscribe(bus, "evbus.gap", NULL, count_gap, (void *)cause);
    expect_connected(bus, SOON);
    return bus;
}

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    atomic_fetch_add(&handled, 1);
    return strstr(evbus_event_data(event, NULL), "fail") ? -1 : 0;
}

static void join(evbus *bus, const char *pattern, const char *options)
{
    ck_assert_int_eq(evbus_sub_wait(bus_subscribe(bus, pattern, options, handle, NULL), SOON), 0);
}

static void publish(const char *type, const char *json, int count)
{
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    while (count--)
        ck_assert_int_gt(bus_publish(bus, type, json), 0);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    bus_end(bus);
}

static void begin(const char *lines)
{
    server = server_start(lines);
    handled = gaps = 0;
}

static void end(evbus *bus)
{
    bus_end(bus);
    server_free(server);
}

/* -1: there is no such metric. */
static long metric(evbus *bus, const char *name)
{
    char start[80];
    snprintf(start, sizeof start, "\nevbus_group_%s{", name);
    char *text = evbus_metrics_text(bus), *line = strstr(text, start);
    long value = line ? strtol(strchr(line, '}') + 1, NULL, 10) : -1;
    evbus_string_free(text);
    return value;
}

static void expect_metric(evbus *bus, const char *name, long value)
{
    for (struct wait wait = wait_for(SOON); metric(bus, name) != value;)
        ck_assert_msg(wait_more(&wait), "%s is %ld, not %ld", name, metric(bus, name), value);
}

/* A job that ends before an older one makes XINFO GROUPS lose its `lag`. */
START_TEST(metrics_count_retries_as_waiting)
{
    begin(NULL);
    evbus *bus = open_bus("50ms", "");
    join(bus, "job", "group=g");
    publish("job", "\"fail\"", 2);
    publish("job", "1", 1);
    expect_count(&handled, 3, SOON);
    expect_metric(bus, "waiting_events", 2);
    expect_metric(bus, "retrying_events", 2);
    expect_metric(bus, "in_hand_events", 0);
    char *groups = evbus_groups_json(bus, NULL, SOON);
    ck_assert_msg(groups && strstr(groups, "\"waiting\":2,\"in_hand\":0,"), "%s", groups);
    evbus_string_free(groups);
    end(bus);
}
END_TEST

START_TEST(age_is_that_of_the_oldest_job)
{
    begin(NULL);
    server_command(server, "XADD " STREAM " 1000-1 e %s", "{\"type\":\"job\",\"data\":\"fail\"}");
    evbus *bus = open_bus("50ms", "");
    join(bus, "job", "group=g");
    ck_assert_int_gt(metric(bus, "oldest_age_seconds"), 1000000000);
    end(bus);
}
END_TEST

/* No heartbeat falls between the jobs and the restart. Round 1 saves them, and loses nothing. */
START_TEST(only_a_rollback_is_reported)
{
    begin(NULL);
    evbus *bus = open_bus("1h", "rolled-back");
    join(bus, "job", "group=g");
    server_command(server, "SAVE");
    publish("job", "\"fail\"", 3);
    expect_count(&handled, 3, SOON);
    if (_i == 1)
        server_command(server, "SAVE");
    server_kill(server);
    server_run(server);
    for (struct wait wait = wait_for(SOON); _i == 0 && !gaps;)
        ck_assert(wait_more(&wait));
    publish("job", "1", 1);
    expect_count(&handled, 4, SOON);
    ck_assert_int_eq(gaps, _i == 0);
    end(bus);
}
END_TEST

static void add_twice(Suite *suite, const char *name, const TTest *test)
{
    TCase *both = tcase_create(name);
    tcase_set_timeout(both, 60);
    tcase_add_loop_test(both, test, 0, 2);
    suite_add_tcase(suite, both);
}

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group figures");
    suite_add(suite, "metrics_count_retries_as_waiting", metrics_count_retries_as_waiting, 60);
    suite_add(suite, "age_is_that_of_the_oldest_job", age_is_that_of_the_oldest_job, 60);
    add_twice(suite, "only_a_rollback_is_reported", only_a_rollback_is_reported);
    return suite_run(suite, argc, argv);
}
