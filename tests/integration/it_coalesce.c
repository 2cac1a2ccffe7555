/* it_coalesce.c - publish.coalesce: events that wait together go as one message, and arrive as if each
 * had come alone. tests/variants/coalesce.sh runs other programs with that setting. */
#include "harness/bus.h"
#include "harness/recorder.h"
#include "harness/stream.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 20000 };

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

/* Runs of 10 events of one type. */
static void publish_many(int first, int last)
{
    for (int n = first; n <= last; n++)
        while (publish_numbered(from, n / 10 % 2 ? "t.odd" : "t.even", 0, n) < 0)
            nap_us(1000);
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
    char *stats = server_text(server, "INFO commandstats");
    const char *at = strstr(stats, "cmdstat_publish:calls=");
    long calls = at ? strtol(strchr(at, '=') + 1, NULL, 10) : 0;
    free(stats);
    return calls;
}

static const char *const histories[] = {"yes", "no"};

START_TEST(as_if_each_had_come_alone)
{
    int many = suite_scaled(20000);
    open_two(histories[_i]);
    bus_subscribe(to, "t.*", NULL, recorder_handle, &seen);
    expect_connected(to, SOON);
    long before = messages();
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

/* Groups get their events one by one. */
START_TEST(types_with_groups)
{
    int many = suite_scaled(2000);
    open_two("yes");
    evbus_sub *member =
        bus_subscribe(to, "t.even", "group=crew deliver=loop", recorder_handle, &seen);
    ck_assert_int_eq(evbus_sub_wait(member, suite_patience(SOON)), 0);
    for (int n = 1; n <= many; n++)
        while (publish_numbered(from, "t.even", 0, n) < 0)
            nap_us(1000);
    expect_all(many);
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
    TCase *both = tcase_create("as_if_each_had_come_alone");
    tcase_set_timeout(both, suite_patience(60));
    tcase_add_loop_test(both, as_if_each_had_come_alone, 0, 2);
    suite_add_tcase(suite, both);
    TCase *threads = tcase_create("threads_beside_each_other");
    tcase_set_timeout(threads, suite_patience(60));
    tcase_add_loop_test(threads, threads_beside_each_other, 0, 2);
    suite_add_tcase(suite, threads);
    suite_add(suite, "own_events", own_events, 60);
    suite_add(suite, "a_report_each", a_report_each, 60);
    suite_add(suite, "types_with_groups", types_with_groups, 60);
    return suite_run(suite, argc, argv);
}
