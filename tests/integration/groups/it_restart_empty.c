/* it_restart_empty.c - Redis loses its data, and a publisher reconnects before the members. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>

enum { JOBS = 60 };

static struct server *server;
static struct recorder seen;
static evbus *workers[2], *publisher;

/* Heartbeats are too rare to help, and the worker reconnects only on evbus_reconnect(). */
static evbus *start_worker(const char *pattern)
{
    evbus *bus =
        server_bus(server, "reconnect.max.retries", "0", "redis.ping.interval", "10m", NULL);
    must_subscribe(bus, pattern, "group=g", recorder_handle, &seen);
    return bus;
}

static void begin(const char *pattern, const char *coalesce)
{
    server = server_start(NULL);
    recorder_init(&seen);
    for (int i = 0; i < 2; i++)
        workers[i] = start_worker(pattern);
    publisher =
        server_bus(server, "publish.coalesce", coalesce, "reconnect.max.retries", "0", NULL);
    expect_connected(publisher, SOON);
}

static void disconnect_all(void)
{
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_mode(workers[0], EVBUS_MODE_DEGRADED, SOON);
    expect_mode(workers[1], EVBUS_MODE_DEGRADED, SOON);
    expect_mode(publisher, EVBUS_MODE_DEGRADED, SOON);
}

static void publish(const char *type, int from, int n, int padding)
{
    evbus_event *event = event_numbered(type, from, n, padding);
    ck_assert_int_gt(evbus_publish_event(publisher, event, 0), 0);
    evbus_event_unref(event);
}

static void expect_received(long count)
{
    for (struct wait w = wait_for(SOON); recorder_received(&seen) < count && wait_more(&w);)
        continue;
    ck_assert_int_eq(recorder_received(&seen), count);
}

static bool is_drained(void *key)
{
    return server_command(server, "XLEN %s", key) == 0;
}

static void end(long count, const char *pattern)
{
    char key[100];
    snprintf(key, sizeof key, "evbus:group:{0}:g:evbus:events:%s", pattern);
    expect_received(count);
    ck_assert(until(is_drained, key, SOON));
    bus_end(publisher);
    bus_end(workers[0]);
    bus_end(workers[1]);
    ck_assert_int_eq(seen.received, count);
    ck_assert_int_eq(seen.doubled, 0);
    recorder_fini(&seen);
    server_free(server);
}

static const struct {
    const char *pattern, *coalesce;
    int padding;
} cases[] = {{"job.run", "no", 0},
             {"job.run", "yes", 0},
             {"job.run", "no", 50000}, /* more than one script call copies */
             {"job.*", "no", 0},
             {"job.*", "yes", 0}};

START_TEST(jobs_from_the_outbox_reach_the_group)
{
    begin(cases[_i].pattern, cases[_i].coalesce);
    disconnect_all();
    ck_assert_int_eq(server_command(server, "FLUSHALL"), 0);
    publish("other", 1, 1, 0);
    for (int n = 1; n <= JOBS; n++)
        publish("job.run", 0, n, cases[_i].padding);
    evbus_reconnect(publisher);
    expect_connected(publisher, SOON);
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    evbus_reconnect(workers[0]);
    evbus_reconnect(workers[1]);
    expect_received(JOBS);
    publish("job.run", 0, JOBS + 1, 0);
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    end(JOBS + 1, cases[_i].pattern);
}
END_TEST

START_TEST(surviving_history_is_not_repeated)
{
    const char *key = "evbus:group:{0}:g:evbus:events:job.run";
    begin("job.run", "no");
    publish("job.run", 0, 1, 0);
    expect_received(1);
    ck_assert(until(is_drained, (void *)(uintptr_t)key, SOON));
    disconnect_all();
    ck_assert_int_eq(server_command(server, "DEL evbus:group:{0} %s", key), 2);
    evbus_reconnect(workers[0]);
    for (struct wait w = wait_for(SOON);
         server_command(server, "EXISTS %s", key) != 1 && wait_more(&w);)
        continue;
    evbus_reconnect(publisher);
    expect_connected(publisher, SOON);
    publish("job.run", 0, 2, 0);
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
    end(2, "job.run");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("restart empty");
    suite_add_loop(suite, NULL, jobs_from_the_outbox_reach_the_group, 90,
                   sizeof cases / sizeof cases[0]);
    suite_add(suite, "surviving_history_is_not_repeated", surviving_history_is_not_repeated, 90);
    return suite_run(suite, argc, argv);
}
