/* it_metrics.c - what Prometheus reads after real failures: each one under its cause. */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/http.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;
static int port;
static evbus *bus, *other;
static atomic_int handled;
static char large[3000]; /* JSON beyond event.max.bytes of `bus` */

static void setup(void)
{
    char listen_at[32];
    memset(large, '1', sizeof large - 1);
    server = server_start(NULL);
    port = server_free_port();
    snprintf(listen_at, sizeof listen_at, "127.0.0.1:%d", port);
    bus = server_bus(server, "http.listen", listen_at, "bus.name", "shop", "event.max.bytes",
                     "1KiB", "reconnect.backoff", "1ms", "reconnect.backoff.max", "50ms",
                     "redis.ping.interval", "100ms", NULL);
    other = server_bus(server, "reconnect.backoff.max", "50ms", NULL);
    atomic_store(&handled, 0);
    bus_subscribe(bus, "task.*", "scope=redis", handle_count, &handled);
    expect_connected(bus, SOON);
    expect_connected(other, SOON);
}

static void teardown(void)
{
    bus_end(other);
    bus_end(bus);
    server_free(server);
}

static void expect_value(const char *metric, const char *label, int value)
{
    char begin[200], *text = http_ask(port, "GET /metrics");
    snprintf(begin, sizeof begin, "\nevbus_%s{bus=\"shop\"%s%s} ", metric, label[0] ? "," : "",
             label);
    const char *line = strstr(text, begin);
    ck_assert_msg(line != NULL, "no%s", begin);
    ck_assert_msg(atoi(line + strlen(begin)) == value, "%.*s, not %d", (int)strcspn(line + 1, "\n"),
                  line + 1, value);
    free(text);
}

START_TEST(gap)
{
    expect_value("gaps_by_cause_total", "cause=\"too-large\"", 0);
    bus_publish(other, "task.large", large);
    bus_publish(other, "task.small", NULL);
    expect_count(&handled, 1, SOON);
    expect_value("gaps_total", "", 1);
    expect_value("gaps_by_cause_total", "cause=\"too-large\"", 1);
    expect_value("gaps_by_cause_total", "cause=\"trimmed\"", 0);
    expect_value("missed_events_total", "cause=\"too-large\"", 1);
    expect_value("decode_errors_total", "reason=\"too_big\"", 1);
}
END_TEST

/* The server hangs up, or is there and answers no more. */
START_TEST(disconnect)
{
    if (_i)
        server_stop(server);
    else
        server_kill(server);
    for (struct wait wait = wait_for(SOON);
         _i && evbus_mode(bus) != EVBUS_MODE_DEGRADED && wait_more(&wait);)
        ck_assert_int_ge(evbus_clock_advance(5000, NULL, NULL),
                         0); /* until redis.ping.timeout has passed */
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    expect_value("disconnects_total", "", 1);
    expect_value("disconnects_by_reason_total", "reason=\"io\"", !_i);
    expect_value("disconnects_by_reason_total", "reason=\"timeout\"", _i);
}
END_TEST

/* Several connections break with a master. They are one break of the bus. */
START_TEST(disconnect_in_a_cluster)
{
    static struct cluster cluster;
    char listen_at[32];
    cluster_start(&cluster, 3, false);
    port = server_free_port();
    snprintf(listen_at, sizeof listen_at, "127.0.0.1:%d", port);
    evbus *sharded =
        bus_with("redis.url", cluster.url, "http.listen", listen_at, "bus.name", "shop", NULL);
    expect_connected(sharded, SOON);
    server_kill(cluster.node[0]);
    expect_mode(sharded, EVBUS_MODE_DEGRADED, SOON);
    expect_value("disconnects_total", "", 1);
    expect_value("disconnects_by_reason_total", "reason=\"io\"", 1);
    bus_end(sharded);
    cluster_free(&cluster);
}
END_TEST

START_TEST(refused_publish)
{
    ck_assert_int_eq(evbus_publish(bus, "task.large", large), EVBUS_ETOOBIG);
    ck_assert_int_eq(evbus_publish(bus, "task.broken", "{"), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_publish(bus, "task.broken", "}"), EVBUS_EINVAL);
    expect_value("publish_errors_total", "", 3);
    expect_value("publish_errors_by_reason_total", "reason=\"too_big\"", 1);
    expect_value("publish_errors_by_reason_total", "reason=\"invalid\"", 2);
    expect_value("publish_errors_by_reason_total", "reason=\"full\"", 0);
}
END_TEST

START_TEST(group_labels_are_escaped)
{
    must_subscribe(bus, "glob:job[\\-_]*", "group=g", handle_count, &handled);
    expect_value("group_dead_total", "group=\"g\",type=\"glob:job[\\\\-_]*\"", 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("metrics of failures");
    TCase *tests = tcase_create("metrics of failures");
    tcase_add_checked_fixture(tests, setup, teardown);
    suite_set_timeout(tests, 60);
    tcase_add_test(tests, gap);
    tcase_add_loop_test(tests, disconnect, 0, 2);
    tcase_add_test(tests, refused_publish);
    tcase_add_test(tests, group_labels_are_escaped);
    suite_add_tcase(suite, tests);
    TCase *sharded = tcase_create("in a cluster");
    suite_set_timeout(sharded, 120);
    tcase_add_test(sharded, disconnect_in_a_cluster);
    suite_add_tcase(suite, sharded);
    return suite_run(suite, argc, argv);
}
