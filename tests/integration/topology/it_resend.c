/*
 * it_resend.c - refused, unreplicated and restored events survive a rollback, once and in order.
 * The rollback is a restart from a snapshot, which a publisher cannot tell from a failover to a
 * lagging replica.
 */
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/commandstats.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { SOON = 15000 };

static struct server *master, *sentinel;
static char file[200], hosts[40];

static void begin(void)
{
    char lines[100];
    snprintf(file, sizeof file, "%s/outbox-%d", suite_folder(), (int)getpid());
    master = server_plan(true, "repl-diskless-sync-delay 0");
    server_run(master);
    snprintf(lines, sizeof lines, "sentinel monitor mymaster 127.0.0.1 %d 1", master->port);
    sentinel = server_plan(true, lines);
    sentinel->sentinel = true;
    server_run(sentinel);
    snprintf(hosts, sizeof hosts, "127.0.0.1:%d", sentinel->port);
}

static void end(void)
{
    server_free(sentinel);
    server_free(master);
    unlink(file);
}

static evbus *open_with_file(const char *window)
{
    return bus_with("sentinel.hosts", hosts, "outbox.file", file, "outbox.bytes", "1MiB",
                    "outbox.sync", "none", "failover.window", window, "redis.ping.interval",
                    "100ms", "reconnect.backoff.max", "100ms", NULL);
}

static void publish(evbus *bus, int from, int to)
{
    for (int n = from; n <= to; n++)
        ck_assert_int_gt(publish_numbered(bus, "t", 0, n), 0);
}

static void flush(evbus *bus)
{
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static void snapshot(void)
{
    ck_assert_int_eq(server_command(master, "SAVE"), 0);
}

static void roll_back(void)
{
    server_kill(master);
    server_run(master);
}

/* The history has the events 1 to `last`, once and in order. */
static void expect_history(int last)
{
    struct recorder seen;
    ck_assert_int_eq(server_command(master, "XLEN evbus:history:{0}"), last);
    recorder_init(&seen);
    evbus *bus = server_bus(master, NULL);
    bus_subscribe(bus, "t", "from=all", recorder_handle, &seen);
    for (struct wait w = wait_for(SOON); recorder_received(&seen) < last && wait_more(&w);)
        continue;
    recorder_expect_perfect(&seen, "the history", 1, &last);
    bus_end(bus);
    recorder_fini(&seen);
}

static void await_length(int length)
{
    struct wait w = wait_for(SOON);
    while (server_command(master, "XLEN evbus:history:{0}") < length)
        ck_assert(wait_more(&w));
}

static atomic_int refusals;

static void kill_at_refusal(int level, const char *line, void *pid)
{
    (void)level;
    if (strstr(line, "history refused: NOREPLICAS") && atomic_fetch_add(&refusals, 1) == 0)
        kill(*(pid_t *)pid, SIGKILL);
}

START_TEST(refused_events_stay_behind_unreplicated_ones)
{
    char lines[80];
    pid_t pid = master->pid;
    evbus *bus =
        server_bus(master, "publish.replicas", "1", "reconnect.backoff.max", "100ms", NULL);
    evbus_set_log(bus, EVBUS_LOG_WARNING, kill_at_refusal, &pid);
    publish(bus, 1, 10);
    await_length(10);
    ck_assert_int_eq(server_command(master, "CONFIG SET min-replicas-to-write 1"), 0);
    publish(bus, 11, 20);
    expect_count(&refusals, 1, SOON);
    roll_back();
    snprintf(lines, sizeof lines, "replicaof 127.0.0.1 %d", master->port);
    struct server *replica = server_start(lines);
    flush(bus);
    expect_history(20);
    bus_end(bus);
    server_free(replica);
}
END_TEST

START_TEST(restored_events_get_the_window)
{
    server_kill(master);
    evbus *bus = open_with_file("60s");
    publish(bus, 1, 10);
    bus_end(bus);
    server_run(master);
    bus = open_with_file("60s");
    publish(bus, 11, 20);
    flush(bus);
    roll_back();
    publish(bus, 21, 21);
    flush(bus);
    expect_history(21);
    expect_accounts(bus);
    bus_end(bus);
}
END_TEST

static bool is_refused(void *bus)
{
    char *health = evbus_health_json(bus);
    bool refused = strstr(health, "NOREPLICAS") != NULL;
    evbus_string_free(health);
    return refused;
}

/* A master without replicas refuses writes, and still answers heartbeats for 45 seconds. */
START_TEST(window_stands_still_while_the_master_refuses)
{
    evbus *bus = open_with_file("30s");
    publish(bus, 1, 10);
    flush(bus);
    ck_assert_int_eq(server_command(master, "CONFIG SET min-replicas-to-write 1"), 0);
    publish(bus, 11, 11);
    ck_assert(until(is_refused, bus, SOON));
    for (int step = 0; step < 90; step++) {
        long long beats = server_calls(master, "hello");
        ck_assert_int_ge(evbus_clock_advance(500, NULL, NULL), 0);
        EXPECT_SOON(server_calls(master, "hello") != beats);
    }
    roll_back();
    flush(bus);
    expect_history(11);
    bus_end(bus);
}
END_TEST

/* Runs a process that has its events acknowledged, and then closes its bus or is killed. */
static void run_publisher(int from, int to, bool killed)
{
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        evbus *bus = open_with_file("60s");
        expect_connected(bus, SOON);
        publish(bus, from, to);
        flush(bus);
        if (killed)
            raise(SIGKILL);
        bus_end(bus);
        _exit(0);
    }
    ck_assert_int_eq(waitpid(pid, &status, 0), pid);
    ck_assert_int_eq(status, killed ? SIGKILL : 0);
}

/* The master keeps all of the first process, part of the second and nothing of the third. */
START_TEST(next_process_resends_the_window)
{
    run_publisher(1, 5, _i);
    evbus *bus = open_with_file("60s");
    publish(bus, 6, 10);
    flush(bus);
    snapshot();
    publish(bus, 11, 15);
    flush(bus);
    bus_end(bus);
    run_publisher(16, 20, _i);
    roll_back();
    bus = open_with_file("60s");
    publish(bus, 21, 21);
    flush(bus);
    expect_history(21);
    ck_assert_int_eq(evbus_stat(bus, "resent"), 10);
    roll_back();
    publish(bus, 22, 22);
    flush(bus);
    expect_history(22);
    expect_accounts(bus);
    bus_end(bus);
}
END_TEST

START_TEST(window_in_the_file_is_no_backlog)
{
    run_publisher(1, 10, false);
    server_stop(master);
    evbus *bus = open_with_file("60s");
    ck_assert_int_eq(evbus_stat(bus, "outbox_events"), 0);
    flush(bus);
    ck_assert_int_eq(evbus_stat(bus, "failover_events"), 10);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
    server_continue(master);
    bus = open_with_file("1s");
    expect_connected(bus, SOON);
    EXPECT_SOON(evbus_stat(bus, "failover_events") <= 0);
    ck_assert_int_eq(evbus_stat(bus, "resent") + evbus_stat(bus, "published_redis"), 0);
    bus_end(bus);
    expect_history(10);
    bus = open_with_file("60s");
    flush(bus);
    ck_assert_int_eq(evbus_stat(bus, "failover_events"), 0);
    bus_end(bus);
}
END_TEST

static atomic_int claimed;
static long waits_at_claim;

/* On the loop, which sends no further WAIT meanwhile. */
static void on_claim(int result, void *node)
{
    ck_assert_int_ge(result, 0);
    waits_at_claim = server_calls(node, "wait");
    claimed = 1;
}

/* Each WAIT blocks the connection for half a second while the replica is missing, so a command
 * must not queue behind one for each partition. */
START_TEST(partitions_share_one_wait)
{
    struct cluster cluster;
    char type[16];
    cluster_start(&cluster, 1, false);
    evbus *bus = bus_with("redis.url", cluster.url, "publish.replicas", "1", NULL);
    expect_connected(bus, SOON);
    for (int i = 0; i < 60; i++) {
        snprintf(type, sizeof type, "t%d", i);
        bus_publish(bus, type, "1");
    }
    ck_assert_int_eq(evbus_flush(bus, 200), EVBUS_ETIMEDOUT);
    ck_assert_int_eq(evbus_claim_async(bus, "key", 60000, on_claim, cluster.node[0]), 0);
    long long waits = server_calls(cluster.node[0], "wait");
    expect_count(&claimed, 1, SOON);
    ck_assert_int_le(waits_at_claim - waits, 5);
    evbus_close(bus, 0);
    bus_end(bus);
    cluster_free(&cluster);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("resend");
    TCase *tests = tcase_create("rollback");
    tcase_add_checked_fixture(tests, begin, end);
    tcase_set_timeout(tests, 120);
    tcase_add_test(tests, refused_events_stay_behind_unreplicated_ones);
    tcase_add_test(tests, restored_events_get_the_window);
    tcase_add_test(tests, window_stands_still_while_the_master_refuses);
    tcase_add_loop_test(tests, next_process_resends_the_window, 0, 2);
    tcase_add_test(tests, window_in_the_file_is_no_backlog);
    suite_add_tcase(suite, tests);
    suite_add(suite, "partitions_share_one_wait", partitions_share_one_wait, 120);
    return suite_run(suite, argc, argv);
}
