/* it_coalesce.c - publish.coalesce: events that wait together go as one message, and arrive as if each
 * had come alone. tests/variants/coalesce.sh runs other programs with that setting. */
#include "harness/bus.h"
#include "harness/commandstats.h"
#include "harness/middle.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct server *server;
static evbus *from, *to;
static struct recorder seen;

static void open_two(const char *history)
{
    server = server_start(NULL);
    from = server_bus(server, "publish.coalesce", "yes", "outbox.full", "reject", "history.enabled",
                      history, NULL);
    to = server_bus(server, "history.enabled", history, NULL);
    expect_connected(from, SOON);
    recorder_init(&seen);
}

static void close_two(void)
{
    bus_end(from);
    bus_end(to);
    server_free(server);
    recorder_fini(&seen);
}

static atomic_int holding, released;

static int on_hold(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    holding = 1;
    expect_count(&released, 1, SOON);
    return 0;
}

/* Until `released` is set, events wait together, however slowly they are published. */
static void hold_loop(void)
{
    evbus_event *event = evbus_event_new("hold");
    bus_subscribe(from, "hold", "scope=local deliver=loop", on_hold, NULL);
    ck_assert_int_gt(evbus_publish_event(from, event, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(event);
    expect_count(&holding, 1, SOON);
}

/* Runs of 10 events of one type. */
static void publish_many(int first, int last)
{
    for (int n = first; n <= last; n++)
        while (publish_numbered(from, n / 10 % 2 ? "t.odd" : "t.even", 0, n) < 0)
            nap_us(1000);
    released = 1;
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

static void expect_all(int last)
{
    for (struct wait w = wait_for(SOON); recorder_received(&seen) < last && wait_more(&w);)
        continue;
    recorder_expect_perfect(&seen, "the reader", 1, &last);
}

static long messages(void)
{
    return (long)server_calls(server, "publish");
}

static const char *const histories[] = {"yes", "no"};

START_TEST(as_if_each_had_come_alone)
{
    int many = suite_scaled(20000);
    open_two(histories[_i]);
    bus_subscribe(to, "t.*", NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    long before = messages();
    hold_loop();
    publish_many(1, many);
    expect_all(many);
    ck_assert_int_lt(messages() - before, many / 2);
    ck_assert_int_eq(evbus_stat(to, "duplicates"), 0);
    ck_assert_int_eq(evbus_stat(from, "echoes"), 0);
    if (!_i) {
        ck_assert_int_lt(server_command(server, "XLEN " STREAM_KEY), many / 2);
        ck_assert_int_eq(stream_expect_sound(server, NULL).last, many);
    }
    close_two();
}
END_TEST

/* What a subscription that began in the past gets of its own bus comes by the echo. */
START_TEST(own_events)
{
    open_two("yes");
    publish_many(1, 1000);
    bus_subscribe(from, "t.*", "from=all", recorder_handle, &seen);
    publish_many(1001, 2000);
    expect_all(2000);
    close_two();
}
END_TEST

struct report {
    char position[64];
    int outcome;
};

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct report *report = user;
    const char *position = evbus_event_position(event);
    (void)error, (void)receivers;
    snprintf(report->position, sizeof report->position, "%s", position ? position : "");
    report->outcome = outcome;
}

START_TEST(a_report_each)
{
    enum { MANY = 300 };
    static struct report reports[MANY];
    open_two("yes");
    for (int i = 0; i < MANY; i++) {
        evbus_event *event = event_numbered("t.a", 0, i + 1, 0);
        ck_assert_int_gt(evbus_publish_report(from, event, 0, on_report, &reports[i]), 0);
        evbus_event_unref(event);
    }
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
    for (int i = 0; i < MANY; i++) {
        ck_assert_int_eq(reports[i].outcome, EVBUS_ACKED);
        ck_assert_int_eq(atoi(strchr(reports[i].position, '-') + 1), i + 1);
    }
    close_two();
}
END_TEST

/* ---- groups ---- */

static const struct {
    const char *pattern, *options;
} groups[] = {{"t.job", "group=g"}, {"t.*", "group=g"}, {"t.*", "group=g key=type"}};

static void join(int kind, evbus_event_fn fn, void *user)
{
    must_subscribe(to, groups[kind].pattern, groups[kind].options, fn, user);
}

static void publish_jobs(int first, int last)
{
    for (int n = first; n <= last; n++)
        ck_assert_int_gt(publish_numbered(from, "t.job", 0, n), 0);
}

enum { JOBS = 400 };

struct descriptions {
    char text[JOBS][300];
    atomic_int count;
};

static int describe(evbus_sub *sub, evbus_event *event, void *user)
{
    struct descriptions *all = user;
    const char *attribute = evbus_event_attr(event, "a"), *data = evbus_event_data(event, NULL);
    (void)sub;
    ck_assert_int_lt(all->count, JOBS);
    snprintf(all->text[all->count], sizeof *all->text, "%s %s %s %s %s %s %s",
             evbus_event_type(event), evbus_event_id(event), evbus_event_correlation(event),
             evbus_event_timestamp(event), evbus_event_position(event), attribute ? attribute : "-",
             data ? data : "-");
    all->count++;
    return 0;
}

START_TEST(a_job_for_each_event)
{
    static struct descriptions jobs, events;
    jobs.count = events.count = 0;
    open_two("yes");
    bus_subscribe(to, "t.job", NULL, describe, &events);
    join(_i, describe, &jobs);
    hold_loop();
    for (int n = 0; n < JOBS; n++) {
        evbus_event *event = n % 11 ? event_numbered("t.job", 0, n, 0) : evbus_event_new("t.job");
        if (n % 7 == 0)
            ck_assert_int_eq(evbus_event_set_correlation(event, "order \"7\""), 0);
        if (n % 5 == 0)
            ck_assert_int_eq(evbus_event_set_attr(event, "a", "}],"), 0);
        ck_assert_int_gt(evbus_publish_event(from, event, 0), 0);
        evbus_event_unref(event);
    }
    released = 1;
    expect_count(&events.count, JOBS, SOON);
    expect_count(&jobs.count, JOBS, SOON);
    for (int n = 0; n < JOBS; n++)
        ck_assert_str_eq(jobs.text[n], events.text[n]);
    ck_assert_int_lt(server_command(server, "XLEN " STREAM_KEY), JOBS);
    close_two();
}
END_TEST

/* The group has room for a part of a message, and gets exactly that part. */
START_TEST(a_limit_counts_single_events)
{
    enum { LIMIT = 5 };
    open_two("yes");
    join(_i, recorder_handle, &seen);
    ck_assert_int_eq(evbus_close(to, suite_patience(SOON)), 0);
    bus_end(to); /* without a member, the backlog only grows */
    to = server_bus(server, NULL);
    expect_connected(to, SOON);
    for (int round = 1; round <= 3; round++) {
        ck_assert_int_eq(
            evbus_group_limit(to, groups[_i].pattern, "g", round * LIMIT, suite_patience(SOON)), 1);
        publish_jobs((round - 1) * LIMIT + 1, JOBS);
        ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), EVBUS_EFULL);
        ck_assert_int_eq(stream_expect_sound(server, NULL).last, round * LIMIT);
    }
    join(_i, recorder_handle, &seen);
    expect_all(3 * LIMIT);
    close_two();
}
END_TEST

/* Redis executes the calls, but their replies are lost. */
START_TEST(resent_jobs_are_stored_once)
{
    if (server_skip_in_cluster("a Cluster client would bypass the proxy"))
        return;
    open_two("yes");
    join(_i, recorder_handle, &seen);
    struct middle *middle = middle_start();
    const struct middle_act pass = {.path = server->socket};
    char url[40];
    middle_become(middle, &pass, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *direct = from;
    from = bus_with("redis.url", url, "publish.coalesce", "yes", NULL);
    expect_connected(from, SOON);
    publish_jobs(1, 1);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
    middle_mute(middle);
    publish_jobs(2, JOBS);
    EXPECT_SOON(recorder_received(&seen) >= 2);
    middle_cut(middle);
    publish_jobs(JOBS + 1, 2 * JOBS);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
    ck_assert_int_gt(evbus_stat(from, "resent"), 0);
    expect_all(2 * JOBS);
    bus_end(direct);
    close_two();
    middle_free(middle);
}
END_TEST

/* After the first message that the history refuses, the others have no position. */
START_TEST(jobs_that_the_history_refuses)
{
    open_two("yes");
    join(0, recorder_handle, &seen);
    publish_jobs(1, 1);
    expect_all(1);
    ck_assert_int_eq(server_command(server, "SET " STREAM_KEY " text"), 0);
    for (int n = 2; n < JOBS; n += 4) {
        bus_publish(from, "t.other", NULL);
        publish_jobs(n, n + 3);
    }
    expect_all(JOBS + 1);
    close_two();
}
END_TEST

/* ---- several threads ---- */

enum { THREADS = 3 };

struct publisher {
    pthread_t thread;
    int number, last;
};

static void *publish_all(void *user)
{
    const struct publisher *publisher = user;
    for (int n = 1; n <= publisher->last; n++) {
        while (publish_numbered(from, n / 100 % 5 ? "t.often" : "t.seldom", publisher->number, n) <
               0)
            nap_us(1000);
        if (n % 500 == 0)
            nap_us(2000);
    }
    return NULL;
}

/* Each thread's events once and in order; with history also if connections are killed. */
START_TEST(threads_beside_each_other)
{
    struct publisher publishers[THREADS];
    int last[THREADS], kills = _i ? 0 : suite_scaled(20);
    open_two(histories[_i]);
    bus_subscribe(to, "t.*", "size=1000000", recorder_handle, &seen);
    expect_connected(to, SOON);
    for (int i = 0; i < THREADS; i++) {
        publishers[i] = (struct publisher){.number = i, .last = last[i] = suite_scaled(20000)};
        ck_assert_int_eq(pthread_create(&publishers[i].thread, NULL, publish_all, &publishers[i]),
                         0);
    }
    for (int i = 0; i < kills; i++) {
        nap_us(10000);
        server_command(server, "CLIENT KILL TYPE normal");
    }
    for (int i = 0; i < THREADS; i++)
        pthread_join(publishers[i].thread, NULL);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
    for (struct wait w = wait_for(SOON);
         recorder_received(&seen) < THREADS * last[0] && wait_more(&w);)
        continue;
    recorder_expect_perfect(&seen, "the reader", THREADS, last);
    close_two();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("coalesce");
    suite_add_loop(suite, NULL, as_if_each_had_come_alone, 60, 2);
    suite_add_loop(suite, NULL, threads_beside_each_other, 60, 2);
    suite_add(suite, "own_events", own_events, 60);
    suite_add(suite, "a_report_each", a_report_each, 60);
    TCase *jobs = tcase_create("groups");
    suite_set_timeout(jobs, 60);
    tcase_add_loop_test(jobs, a_job_for_each_event, 0, 3);
    tcase_add_loop_test(jobs, a_limit_counts_single_events, 0, 3);
    tcase_add_loop_test(jobs, resent_jobs_are_stored_once, 0, 3);
    tcase_add_test(jobs, jobs_that_the_history_refuses);
    suite_add_tcase(suite, jobs);
    return suite_run(suite, argc, argv);
}
