/* it_publish_wait.c - publish.wait: a publisher waits for room instead of losing events. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS = 3, EACH = 1000, ALL = THREADS * EACH };

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *pulled;
static atomic_int handled, result, finished;
static int next[THREADS];

static void tear_down(void)
{
    if (pulled)
        evbus_unsubscribe(pulled);
    evbus_queue_free(queue);
    if (bus)
        bus_end(bus);
    if (server)
        server_free(server);
}

static void subscribe_queue(const char *limits, const char *options)
{
    queue = evbus_queue_open(bus, limits);
    pulled = evbus_queue_subscribe(queue, "t", options, 0);
    must(pulled != NULL);
}

static void fill(int count)
{
    for (int i = 0; i < count; i++)
        bus_publish(bus, "t", "1");
}

static int publish_with(int flags)
{
    evbus_event *event = evbus_event_new("t");
    int rc = evbus_publish_event(bus, event, flags);
    evbus_event_unref(event);
    return rc;
}

static void expect_full(int rc, const char *part)
{
    ck_assert_int_eq(rc, EVBUS_EFULL);
    ck_assert_msg(strstr(evbus_last_error(), part) != NULL, "%s", evbus_last_error());
}

/* ---- nothing is lost ---- */

static void *publish_all(void *first)
{
    char json[16];
    for (int i = 0; i < EACH; i++) {
        snprintf(json, sizeof json, "%d", *(int *)first + i);
        if (evbus_publish(bus, "t", json) < 0)
            ck_abort_msg("%s", evbus_last_error());
    }
    return NULL;
}

static int check_order(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    int number = (int)strtol(evbus_event_data(event, NULL), NULL, 10);
    if (number % EACH != next[number / EACH]++)
        ck_abort_msg("event %d is out of order", number);
    atomic_fetch_add(&handled, 1);
    return 0;
}

static void take_all(void)
{
    for (evbus_event *event; atomic_load(&handled) < ALL; evbus_event_unref(event)) {
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
        check_order(NULL, event, NULL);
        evbus_event_ack(event);
    }
}

static void publish_from_threads(void)
{
    pthread_t threads[THREADS];
    int first[THREADS];
    for (int i = 0; i < THREADS; i++) {
        first[i] = i * EACH;
        ck_assert_int_eq(pthread_create(&threads[i], NULL, publish_all, &first[i]), 0);
    }
    if (queue)
        take_all();
    for (int i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    expect_count(&handled, ALL, SOON);
}

static const struct {
    const char *limits, *options; /* limits NULL: a handler */
} backlogs[] = {
    {NULL, "size=50"}, {NULL, "bytes=20KiB"},       {NULL, "size=50 deliver=workers"},
    {"size=50", NULL}, {"size=50", "ack=explicit"},
};

START_TEST(local_events_arrive_whole)
{
    bus = bus_with("publish.wait", "10m", NULL);
    if (backlogs[_i].limits)
        subscribe_queue(backlogs[_i].limits, backlogs[_i].options);
    evbus_sub *sub =
        queue ? pulled : bus_subscribe(bus, "t", backlogs[_i].options, check_order, NULL);
    publish_from_threads();
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 0);
    ck_assert_int_le(evbus_sub_stat(sub, "peak"), _i == 1 ? 500 : 50 + THREADS);
    ck_assert(!queue || evbus_queue_stat(queue, "peak") <= 50 + THREADS);
}
END_TEST

START_TEST(remote_events_arrive_whole)
{
    char path[200] = "";
    if (_i == 1)
        snprintf(path, sizeof path, "%s/outbox", suite_folder());
    server = server_start(NULL);
    evbus *receiver = server_bus(server, NULL);
    must_subscribe(receiver, "t", NULL, check_order, NULL);
    bus = server_bus(server, "publish.wait", "10m", "outbox.events", "100", "outbox.bytes", "1MiB",
                     "outbox.file", path, NULL);
    publish_from_threads();
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    expect_accounts(bus);
    bus_end(receiver);
}
END_TEST

/* ---- refusals ---- */

START_TEST(full_backlog_fails_after_the_wait)
{
    server = server_plan(false, NULL);
    bus = server_bus(server, "publish.wait", "100ms", NULL);
    subscribe_queue("size=2", NULL);
    bus_subscribe(bus, "t", "deliver=inline", handle_count, &handled);
    fill(2);
    int64_t began_us = now_us();
    expect_full(evbus_publish(bus, "t", "1"), "subscription to t");
    ck_assert_int_ge(now_us() - began_us, 90000);
    ck_assert_int_eq(atomic_load(&handled), 2);
    ck_assert_int_eq(evbus_stat(bus, "published_redis"), 2);
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), 1);
    ck_assert_int_gt(evbus_publish(bus, "other", "1"), 0);
}
END_TEST

START_TEST(full_outbox_fails_after_the_wait)
{
    server = server_plan(false, NULL);
    bus = server_bus(server, "publish.wait", "50ms", "outbox.events", "2", NULL);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    bus_subscribe(bus, "t", "deliver=inline", handle_count, &handled);
    fill(2);
    expect_full(evbus_publish(bus, "t", "1"), "Redis is unreachable");
    ck_assert_int_eq(atomic_load(&handled), 2);
    ck_assert_int_eq(evbus_stat(bus, "evicted"), 0);
    ck_assert_int_gt(publish_with(EVBUS_LOCAL_ONLY), 0);
}
END_TEST

START_TEST(explicit_policy_never_holds_up)
{
    bus = bus_with("publish.wait", "10m", "queue.full", _i ? "drop-newest" : "lag", NULL);
    subscribe_queue(_i ? "size=2" : "size=2 full=drop-oldest", NULL);
    fill(10);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 8);
}
END_TEST

START_TEST(event_larger_than_the_outbox_fails_at_once)
{
    static const char bytes[128 * 1024];
    server = server_plan(false, NULL);
    bus = server_bus(server, "publish.wait", "10m", "outbox.bytes", "64KiB", NULL);
    evbus_event *event = evbus_event_new("t");
    ck_assert_int_eq(evbus_event_set_bytes(event, bytes, sizeof bytes), 0);
    expect_full(evbus_publish_event(bus, event, _i ? EVBUS_NO_WAIT : 0), "the event is larger");
    evbus_event_unref(event);
}
END_TEST

START_TEST(batches_are_refused_before_any_is_dropped)
{
    int rc, accepted = 0;
    server = server_plan(false, NULL);
    bus = server_bus(server, "publish.wait", "10m", "outbox.events", "2", "batch.interval", "10m",
                     "batch.events", "10000", NULL);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    while ((rc = publish_with(EVBUS_BATCH | EVBUS_NO_WAIT)) == EVBUS_SENT_BATCH)
        ck_assert_int_lt(++accepted, 10000);
    expect_full(rc, "no room in the outbox");
    expect_full(rc, "; Redis is unreachable");
    ck_assert_int_ge(accepted, 2);
    ck_assert_int_eq(evbus_stat(bus, "batch_events"), accepted);
}
END_TEST

START_TEST(no_wait_fails_at_once)
{
    bus = bus_with("publish.wait", "10m", NULL);
    subscribe_queue("size=2", NULL);
    fill(1);
    ck_assert_int_gt(publish_with(EVBUS_NO_WAIT), 0);
    expect_full(publish_with(EVBUS_NO_WAIT), "no room");
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), 0);
}
END_TEST

static const struct {
    const char *workers, *options, *type, *why;
} deadlocks[] = {
    {"2", "size=2", "other", "the bus's loop"},
    {"2", "size=2 deliver=workers", "t", "its consumer"},
    {"1", "size=2 deliver=workers", "other", "no other worker"},
};

static int flood_once(evbus_sub *sub, evbus_event *event, void *row)
{
    (void)sub, (void)event;
    int rc = 0;
    if (atomic_load(&finished))
        return 0;
    for (int i = 0; i < 10 && rc >= 0; i++)
        rc = evbus_publish(bus, deadlocks[*(int *)row].type, "1");
    expect_full(rc, deadlocks[*(int *)row].why);
    atomic_store(&finished, 1);
    return 0;
}

START_TEST(handler_that_would_deadlock_fails_at_once)
{
    bus = bus_with("publish.wait", "10m", "workers", deadlocks[_i].workers, NULL);
    bus_subscribe(bus, "other", deadlocks[_i].options, handle_count, &handled);
    bus_subscribe(bus, "t", deadlocks[_i].options, flood_once, &_i);
    fill(1);
    expect_count(&finished, 1, SOON);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 0);
}
END_TEST

START_TEST(consumer_of_the_full_queue_fails_at_once)
{
    evbus_event *event;
    bus = bus_with("publish.wait", "10m", NULL);
    subscribe_queue("size=2", NULL);
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 0);
    fill(2);
    expect_full(evbus_publish(bus, "t", "1"), "its consumer");
}
END_TEST

/* ---- the end of a wait ---- */

static void note_start(int step, evbus_event *event, int outcome, void *user)
{
    (void)event, (void)outcome, (void)user;
    atomic_fetch_add(&handled, step == EVBUS_TRACE_PUBLISH);
}

static void *publish_one(void *unused)
{
    (void)unused;
    atomic_store(&result, evbus_publish(bus, "t", "1"));
    return NULL;
}

START_TEST(closing_or_unsubscribing_ends_the_wait)
{
    pthread_t thread;
    bus = bus_with("publish.wait", "10m", NULL);
    subscribe_queue("size=2", NULL);
    fill(2);
    evbus_set_trace(bus, note_start, NULL);
    ck_assert_int_eq(pthread_create(&thread, NULL, publish_one, NULL), 0);
    expect_count(&handled, 1, SOON);
    if (_i == 0) {
        ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    } else {
        evbus_unsubscribe(pulled);
        pulled = NULL;
    }
    pthread_join(thread, NULL);
    ck_assert_int_eq(atomic_load(&result), _i == 0 ? EVBUS_ECLOSED : EVBUS_SENT_LOCAL);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("publish_wait");
    suite_use_fixture(NULL, tear_down);
    suite_add_loop(suite, NULL, local_events_arrive_whole, 120, 5);
    suite_add_loop(suite, NULL, remote_events_arrive_whole, 120, 2);
    suite_add(suite, NULL, full_backlog_fails_after_the_wait, 120);
    suite_add(suite, NULL, full_outbox_fails_after_the_wait, 120);
    suite_add_loop(suite, NULL, explicit_policy_never_holds_up, 120, 2);
    suite_add_loop(suite, NULL, event_larger_than_the_outbox_fails_at_once, 120, 2);
    suite_add(suite, NULL, batches_are_refused_before_any_is_dropped, 120);
    suite_add(suite, NULL, no_wait_fails_at_once, 120);
    suite_add_loop(suite, NULL, handler_that_would_deadlock_fails_at_once, 120, 3);
    suite_add(suite, NULL, consumer_of_the_full_queue_fails_at_once, 120);
    suite_add_loop(suite, NULL, closing_or_unsubscribing_ends_the_wait, 120, 2);
    return suite_run(suite, argc, argv);
}
