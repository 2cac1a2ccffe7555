/*
 * it_herd.c - many buses that have lost the same server do not come back in the same moment: after
 * an outage, and after a failover, of which all hear at once.
 */
#include "harness/bus.h"
#include "harness/sentinel.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>

enum {
    BUSES = 200,
    SOON = 60000,
    BUCKET_US = 50000,
    BUCKETS = 400,
    MOST = BUSES * 15 / 100, /* in one bucket */
    TRIES = 6                /* then the waits are as long as they get */
};

static evbus *bus[BUSES];
static _Atomic int64_t dialed_us[BUSES]; /* its last attempt to connect began then */

static void on_line(int level, const char *line, void *user)
{
    (void)level;
    if (strstr(line, " -> dialing"))
        atomic_store((_Atomic int64_t *)user, now_us());
}

/* Each has a thread, and a few descriptors. */
static void open_all(const char *key, const char *value)
{
    struct rlimit limit;
    getrlimit(RLIMIT_NOFILE, &limit);
    limit.rlim_cur = limit.rlim_max;
    setrlimit(RLIMIT_NOFILE, &limit);
    for (int i = 0; i < BUSES; i++) {
        bus[i] = bus_with(key, value, NULL);
        ck_assert_int_eq(evbus_set_log(bus[i], EVBUS_LOG_DEBUG, on_line, &dialed_us[i]), 0);
    }
    for (int i = 0; i < BUSES; i++)
        expect_connected(bus[i], SOON);
}

static void close_all(void)
{
    for (int i = 0; i < BUSES; i++)
        bus_end(bus[i]);
}

/* All come back, for the first time. */
static void expect_spread(const char *what)
{
    int buckets[BUCKETS] = {0}, most = 0;
    int64_t first_us = INT64_MAX, last_us = 0;
    for (int i = 0; i < BUSES; i++) {
        expect_stat(bus[i], "connects", 2, SOON);
        int64_t at_us = atomic_load(&dialed_us[i]);
        first_us = at_us < first_us ? at_us : first_us;
        last_us = at_us > last_us ? at_us : last_us;
    }
    for (int i = 0; i < BUSES; i++) {
        int64_t bucket = (atomic_load(&dialed_us[i]) - first_us) / BUCKET_US;
        ck_assert_int_lt(bucket, BUCKETS);
        most = ++buckets[bucket] > most ? buckets[bucket] : most;
    }
    printf("figure: %s: %d buses connect within %lld ms, at most %d of them within 50 ms\n", what,
           BUSES, (long long)(last_us - first_us) / 1000, most);
    /* Where the processors are busy, many threads run late, and then together. */
    ck_assert_int_le(most, suite_promise(100) > 200 ? MOST * 3 / 2 : MOST);
}

START_TEST(after_an_outage)
{
    struct server *server = server_start(NULL);
    open_all("redis.path", server->socket);
    server_kill(server);
    for (int i = 0; i < BUSES; i++)
        expect_stat(bus[i], "connect_errors", TRIES, SOON);
    server_run(server);
    expect_spread("after an outage");
    close_all();
    server_free(server);
}
END_TEST

START_TEST(all_follow_a_failover)
{
    struct sentinels all;
    sentinels_start(&all, NULL);
    open_all("sentinel.hosts", all.hosts);
    sentinels_fail_over(&all);
    for (int i = 0; i < BUSES; i++)
        expect_stat(bus[i], "connects", 2, SOON);
    close_all();
    sentinels_end(&all);
}
END_TEST

START_TEST(after_a_failover)
{
    struct sentinels all;
    sentinels_start(&all, NULL);
    open_all("sentinel.hosts", all.hosts);
    sentinels_fail_over(&all);
    expect_spread("after a failover");
    close_all();
    sentinels_end(&all);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("herd");
    suite_add(suite, NULL, all_follow_a_failover, 120);
    suite_add_realtime(suite, "after_an_outage", after_an_outage, 120);
    suite_add_realtime(suite, "after_a_failover", after_a_failover, 120);
    return suite_run(suite, argc, argv);
}
