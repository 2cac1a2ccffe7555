/* it_faults.c - a server that starts late, dies, stops, cuts connections: local subscribers notice
 * nothing, both processes talk again soon, all accounts are even; with history the other process
 * misses nothing, without it what may be missing is announced.
 */
#include "harness/bus.h"
#include "harness/process.h"
#include "harness/suite.h"
#include "harness/traffic.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 10000, PACE_US = 2000 };

static struct server *server;
static evbus *bus;
static struct peer *peer;
static struct talk talk;
static struct traffic *traffic;
static int pace_us = PACE_US;
static bool kept;  /* with history */
static bool often; /* breaks follow each other within seconds: by default the waits would grow */

/* Two processes under traffic; the server runs if `up`. The promised times hold for the
 * default timeouts. */
static void open_all(bool up, bool with_history)
{
    const char *longest = often ? "200ms" : "2s";
    char settings[160];
    kept = with_history;
    snprintf(
        settings, sizeof settings,
        "bus.name=peer redis.ping.timeout=2s redis.connect.timeout=5s reconnect.backoff.max=%s%s",
        longest, kept ? "" : " history.enabled=no");
    server = server_plan(false, NULL);
    if (up)
        server_run(server);
    bus = server_bus(server, "outbox.events", "1000000", "history.enabled", kept ? "yes" : "no",
                     "reconnect.backoff.max", longest, "redis.ping.timeout", "2s",
                     "redis.connect.timeout", "5s", NULL);
    peer = peer_start(server, settings);
    peer_ask(peer, "gaps");
    peer_ask(peer, "record traffic.* size=10000000 bytes=4GiB");
    talk_start(&talk, bus, peer);
    if (up) {
        expect_connected(bus, SOON);
        peer_ask(peer, "connected %d", suite_patience(SOON));
        talk_again(&talk, now_us());
    }
    traffic = traffic_start(bus, pace_us);
}

static void close_all(enum traffic_promise promise, const char *what)
{
    traffic_close(traffic, &talk, peer, kept ? promise : TRAFFIC_UNKEPT, what);
    server_free(server);
}

static double *times_of(int rounds) /* the caller frees */
{
    double *times = calloc((size_t)rounds, sizeof *times);
    ck_assert_ptr_nonnull(times);
    return times;
}

/* The promise: p95 within 2 s, all within 3 s. */
static void expect_soon(const char *what, double *values, size_t count)
{
    double p95 = figures_print(what, "ms", values, count);
    ck_assert_msg(p95 <= suite_promise(2000), "%s: p95 %.0f ms", what, p95);
    ck_assert_msg(values[count - 1] <= suite_promise(3000), "%s: max %.0f ms", what,
                  values[count - 1]);
}

static bool some_traffic(void *user)
{
    return evbus_stat(bus, "published_local") >= *(int64_t *)user;
}

static void let_pass(int events)
{
    int64_t wanted = evbus_stat(bus, "published_local") + events;
    ck_assert(until(some_traffic, &wanted, SOON));
}

START_TEST(started_late)
{
    open_all(false, !_i);
    let_pass(2000);
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_DEGRADED);
    ck_assert_int_ge(evbus_stat(bus, "outbox_events"), 2000);
    expect_stat(bus, "connect_errors", 3, SOON);
    server_run(server);
    double ms = talk_again(&talk, now_us());
    if (!kept) /* no gap tells of the time before the first link */
        traffic->judged_from_us = now_wall_us();
    expect_soon("server started late, processes talk after", &ms, 1);
    close_all(TRAFFIC_KEPT, "started late");
}
END_TEST

START_TEST(killed)
{
    int rounds = suite_scaled(4);
    double *after = times_of(rounds);
    open_all(true, !_i);
    for (int i = 0; i < rounds; i++) {
        let_pass(200);
        server_kill(server);
        expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
        expect_stat(bus, "connect_errors", evbus_stat(bus, "connect_errors") + 4, SOON);
        server_run(server);
        after[i] = talk_again(&talk, now_us());
    }
    expect_soon("killed and away for four tries, processes talk after", after, (size_t)rounds);
    free(after);
    close_all(TRAFFIC_FLUSHED, "killed");
}
END_TEST

/* After each restart, the bus resends all earlier events. At the full rate, each round on a slow
 * machine would add more events than the one before, and the test would time that backlog. */
START_TEST(restarted_often)
{
    int rounds = suite_scaled(_i ? 50 : 100);
    double *after = times_of(rounds);
    often = true;
    pace_us = 10 * PACE_US;
    open_all(true, !_i);
    for (int i = 0; i < rounds; i++) {
        let_pass(10);
        server_kill(server);
        server_run(server);
        after[i] = talk_again(&talk, now_us());
    }
    ck_assert_int_ge(evbus_stat(bus, "connects"), rounds + 1);
    expect_soon("restarted under traffic, processes talk after", after, (size_t)rounds);
    free(after);
    close_all(TRAFFIC_FLUSHED, "restarted");
}
END_TEST

START_TEST(stopped_for_10_seconds)
{
    open_all(true, !_i);
    let_pass(500);
    int64_t start = now_us();
    server_stop(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    double seen = (double)(now_us() - start) / 1000.0;
    figures_print("a silent server is seen after", "ms", &seen, 1);
    ck_assert_msg(seen <= suite_promise(7500), "seen after %.0f ms", seen);
    nap_us(start + 10000000 - now_us()); /* the fault itself: ten seconds */
    server_continue(server);
    double after = talk_again(&talk, now_us());
    expect_soon("stopped for 10 s, processes talk after", &after, 1);
    close_all(TRAFFIC_KEPT, "stopped for 10 s");
}
END_TEST

static void cut(const char *what, const char *const *commands, bool with_history)
{
    char label[128];
    int rounds = suite_scaled(10);
    double *after = times_of(rounds);
    often = true;
    open_all(true, with_history);
    for (int i = 0; i < rounds; i++) {
        let_pass(100);
        int64_t breaks = evbus_stat(bus, "disconnects");
        int64_t start = now_us();
        for (int c = 0; commands[c]; c++)
            ck_assert_int_ge(server_command(server, commands[c]),
                             c == 0); /* one cut ends the pair */
        expect_stat(bus, "disconnects", breaks + 1, SOON);
        after[i] = talk_again(&talk, start);
    }
    snprintf(label, sizeof label, "%s, processes talk after", what);
    expect_soon(label, after, (size_t)rounds);
    free(after);
    close_all(TRAFFIC_KEPT, what);
}

START_TEST(publishers_cut)
{
    static const char *const commands[] = {"CLIENT KILL TYPE normal", NULL};
    cut("CLIENT KILL of publishers", commands, !_i);
}
END_TEST

START_TEST(subscribers_cut)
{
    static const char *const commands[] = {"CLIENT KILL TYPE pubsub", NULL};
    cut("CLIENT KILL of subscribers", commands, !_i);
}
END_TEST

START_TEST(both_cut)
{
    static const char *const commands[] = {"CLIENT KILL TYPE normal", "CLIENT KILL TYPE pubsub",
                                           NULL};
    cut("CLIENT KILL of both", commands, !_i);
}
END_TEST

/* By many messages of one moment: Valkey 9 counts large ones as a pointer each. */
START_TEST(output_buffer_overrun)
{
    static const char flood[] =
        "for _ = 1, 60 do redis.call('PUBLISH', ARGV[1], '{}' .. string.rep(' ', 5000)) end";
    open_all(true, !_i);
    ck_assert_int_eq(
        server_command(server, "CONFIG SET client-output-buffer-limit %s", "pubsub 131072 0 0"), 0);
    for (int i = 0; i < suite_scaled(3); i++) {
        let_pass(100);
        int64_t breaks = evbus_stat(bus, "disconnects");
        ck_assert_int_eq(server_command(server, "EVAL %s 0 evbus:events:talk.answer", flood), 0);
        expect_stat(bus, "disconnects", breaks + 1, SOON);
        talk_again(&talk, now_us());
    }
    close_all(TRAFFIC_KEPT, "output buffer overrun");
}
END_TEST

/* A second break while the link comes back, many times in a row. */
START_TEST(cut_while_coming_back)
{
    often = true;
    open_all(true, !_i);
    for (int i = 0; i < suite_scaled(100); i++) {
        let_pass(8);
        server_command(server, i % 2 ? "CLIENT KILL TYPE pubsub" : "CLIENT KILL TYPE normal");
    }
    double after = talk_again(&talk, now_us());
    expect_soon("cut 100 times in a row, processes talk after", &after, 1);
    close_all(TRAFFIC_KEPT, "cut while coming back");
}
END_TEST

/* With history, and without it. */
static void add_both(Suite *suite, const char *name, const TTest *test, int seconds)
{
    TCase *tcase = tcase_create(name);
    suite_set_timeout(tcase, seconds);
    tcase_add_loop_test(tcase, test, 0, 2);
    suite_add_tcase(suite, tcase);
}

int main(int argc, char **argv)
{
    Suite *suite = suite_create("faults");
    add_both(suite, "started_late", started_late, 40);
    add_both(suite, "killed", killed, 120);
    add_both(suite, "restarted_often", restarted_often, 200);
    add_both(suite, "stopped_for_10_seconds", stopped_for_10_seconds, 60);
    add_both(suite, "publishers_cut", publishers_cut, 90);
    add_both(suite, "subscribers_cut", subscribers_cut, 90);
    add_both(suite, "both_cut", both_cut, 90);
    add_both(suite, "output_buffer_overrun", output_buffer_overrun, 60);
    add_both(suite, "cut_while_coming_back", cut_while_coming_back, 90);
    return suite_run(suite, argc, argv);
}
