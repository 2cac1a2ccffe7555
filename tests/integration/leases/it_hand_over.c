/* it_hand_over.c - what a durable subscription or leader leaves to its successor when it closes. */
#include "base/clock.h"
#include "features/replay/replay_state.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { HOUR = 3600000 };

static struct server *server;
static evbus *bus, *peer, *successor;
static evbus_queue *queue;
static pthread_t consumer;
static atomic_int started, allowed, inherited, inherited_own, finished;

static evbus *open_bus(const char *interval)
{
    evbus *opened = server_bus(server, "lease.ttl", "1h", "workers", "2", "redis.ping.interval",
                               interval, NULL);
    expect_connected(opened, SOON);
    return opened;
}

static void begin(const char *interval)
{
    server = server_start(NULL);
    bus = open_bus(interval);
    peer = open_bus("30s");
}

static void end(void)
{
    if (queue) {
        pthread_join(consumer, NULL);
        evbus_queue_free(queue);
    }
    bus_end(bus);
    bus_end(peer);
    bus_end(successor);
    server_free(server);
}

static void publish(evbus *from, const char *data, int count)
{
    for (int i = 0; i < count; i++)
        bus_publish(from, "job", data);
    ck_assert_int_eq(evbus_flush(from, suite_patience(SOON)), 0);
}

/* The n-th call returns when `allowed` reaches n. With `user`, it publishes its own type. */
static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event;
    until_count(&allowed, ++started, 4 * SOON);
    return user && evbus_publish(bus, "job", "\"own\"") < 0 ? -1 : 0;
}

static int inherit(evbus_sub *sub, evbus_event *event, void *user)
{
    const char *data = evbus_event_data(event, NULL);
    (void)sub, (void)user;
    ++*(strstr(data, "last") ? &finished : strstr(data, "own") ? &inherited_own : &inherited);
    return 0;
}

static void close_bus(void)
{
    must(evbus_close(bus, 4 * suite_patience(SOON)) == 0);
}

static void run_successor(const char *options)
{
    successor = open_bus("30s");
    must_confirm(bus_subscribe(
        successor, "job", strstr(options, "leader") ? "leader=n" : "durable=n", inherit, NULL));
    publish(peer, "\"last\"", 1);
    expect_count(&finished, 1, SOON);
}

static void begin_closing(void)
{
    ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
    bus->consumers_until_ms = INT64_MAX;
    EXPECT_SOON(evb_bus_is_draining(bus));
}

/* ---- own events ---- */

static const char *const without_echo[] = {
    "durable=n echo=no deliver=workers",
    "leader=n echo=no deliver=workers",
    "durable=n scope=redis deliver=workers",
};

START_TEST(final_checkpoint_passes_own_events)
{
    begin("30s");
    must_confirm(bus_subscribe(bus, "job", without_echo[_i], handle, bus));
    publish(peer, "1", 9);
    expect_count(&started, 1, SOON);
    expect_stat(bus, "queued", 8, SOON);
    publish(bus, "\"own\"", 3);
    begin_closing();
    allowed = INT_MAX;
    close_bus();
    run_successor(without_echo[_i]);
    ck_assert_int_eq(started, 9);
    ck_assert_int_eq(inherited + inherited_own, 0);
    end();
}
END_TEST

/* Reading pauses while the backlog is more than half full. */
START_TEST(final_checkpoint_passes_unread_own_events)
{
    begin("30s");
    publish(peer, "1", 120);
    publish(bus, "\"own\"", 2000);
    bus_subscribe(bus, "job", "durable=n from=all echo=no deliver=workers size=200", handle, NULL);
    expect_count(&started, 1, SOON);
    expect_stat(bus, "queued", 119, SOON);
    begin_closing();
    allowed = INT_MAX;
    close_bus();
    run_successor("durable=n");
    ck_assert_int_eq(inherited + inherited_own, 0);
    end();
}
END_TEST

START_TEST(unsubscribing_passes_own_events)
{
    begin("30s");
    evbus_sub *sub = must_confirm(bus_subscribe(bus, "job", without_echo[_i], handle, bus));
    allowed = INT_MAX;
    publish(peer, "1", 5);
    expect_count(&started, 5, SOON);
    bus_unsubscribe(sub);
    close_bus();
    run_successor(without_echo[_i]);
    ck_assert_int_eq(inherited + inherited_own, 0);
    end();
}
END_TEST

START_TEST(final_checkpoint_stops_before_an_unhandled_event)
{
    begin("30s");
    must_confirm(bus_subscribe(bus, "job", without_echo[_i], handle, bus));
    publish(peer, "1", 1);
    expect_count(&started, 1, SOON);
    publish(bus, "\"own\"", 3);
    begin_closing();
    publish(peer, "1", 1);
    allowed = INT_MAX;
    close_bus();
    run_successor(without_echo[_i]);
    ck_assert_int_eq(inherited, 1);
    ck_assert_int_eq(inherited_own, 1); /* it follows the unhandled event */
    end();
}
END_TEST

/* ---- a slow handler ---- */

static void *consume(void *unused)
{
    for (evbus_event *event; evbus_queue_next(queue, -1, &event, NULL) == 1;) {
        handle(NULL, event, NULL);
        evbus_event_unref(event);
    }
    return unused;
}

static const char *const slow[] = {"durable=n deliver=workers", "leader=n deliver=workers",
                                   "durable=n deliver=workers size=500", "durable=n"};
enum { PULLS = 3, EVENTS = 100 };

static evbus_sub *begin_with_backlog(int kind, const char *interval)
{
    begin(interval);
    if (kind == PULLS) {
        queue = evbus_queue_open(bus, NULL);
        ck_assert_int_eq(pthread_create(&consumer, NULL, consume, NULL), 0);
    }
    evbus_sub *sub = must_confirm(queue ? evbus_queue_subscribe(queue, "job", slow[kind], 0)
                                        : bus_subscribe(bus, "job", slow[kind], handle, NULL));
    publish(peer, "1", EVENTS);
    expect_count(&started, 1, SOON);
    expect_stat(bus, "queued", EVENTS - 1, SOON);
    return sub;
}

/* As if evbus_close() had been called some minutes ago with a timeout of an hour. */
static void set_time_used(int minutes)
{
    bus->close_called_ms = evb_clock_mono_ms() - minutes * INT64_C(60000);
    bus->close_timeout_ms = HOUR;
}

static void finish_closing(void)
{
    allowed = INT_MAX;
    EXPECT_SOON(evbus_close(bus, 0) == 0);
}

START_TEST(slow_backlog_is_left_at_half_of_the_timeout)
{
    evbus_sub *sub = begin_with_backlog(_i, "30s");
    begin_closing();
    set_time_used(30);
    EXPECT_SOON(!queue || evbus_queue_stat(queue, "queued") == 0);
    finish_closing();
    run_successor(slow[_i]);
    ck_assert_int_eq(started, 1);
    ck_assert_int_eq(inherited, EVENTS - 1);
    if (queue)
        evbus_unsubscribe(sub);
    end();
}
END_TEST

START_TEST(backlog_that_fits_the_timeout_is_finished)
{
    begin_with_backlog(_i, "30s");
    begin_closing();
    set_time_used(20);
    allowed = EVENTS / 2;
    expect_count(&started, EVENTS / 2 + 1, SOON);
    set_time_used(40);
    finish_closing();
    run_successor(slow[_i]);
    ck_assert_int_eq(started, EVENTS);
    ck_assert_int_eq(inherited, 0);
    end();
}
END_TEST

static bool knows_of_trimming(void *sub)
{
    struct evb_progress *progress = &evb_replay_of(sub)->progress;
    pthread_mutex_lock(&progress->lock);
    bool knows = progress->oldest.n > 1;
    pthread_mutex_unlock(&progress->lock);
    return knows;
}

START_TEST(events_that_the_history_lacks_are_handled)
{
    enum { KEPT = 60 };
    evbus_sub *sub = begin_with_backlog(_i, "100ms");
    server_command(server, "XTRIM evbus:history:{0} MAXLEN %d", KEPT);
    ck_assert(until(knows_of_trimming, sub, SOON));
    evbus_event *unstored = evbus_event_new("job");
    ck_assert_int_ge(evbus_publish_event(bus, unstored, EVBUS_LOCAL_ONLY), 0);
    evbus_event_unref(unstored);
    begin_closing();
    set_time_used(30);
    finish_closing();
    run_successor(slow[_i]);
    ck_assert_int_eq(started, EVENTS - KEPT + 1);
    ck_assert_int_eq(inherited, KEPT);
    end();
}
END_TEST

static int handle_by_key(evbus_sub *sub, evbus_event *event, void *fast)
{
    return evbus_event_attr(event, "key") ? handle_count(sub, event, fast)
                                          : handle(sub, event, NULL);
}

/* Five events of a slow key precede one of another key that has finished, and five follow it. */
static void begin_closing_with_holes(const char *options)
{
    static atomic_int fast;
    begin("30s");
    must_confirm(bus_subscribe(bus, "job", options, handle_by_key, &fast));
    publish(peer, "1", 5);
    evbus_event *keyed = evbus_event_new("job");
    evbus_event_set_attr(keyed, "key", "fast");
    evbus_event_set_json(keyed, "1", 1);
    ck_assert_int_ge(evbus_publish_event(peer, keyed, 0), 0);
    evbus_event_unref(keyed);
    publish(peer, "1", 5);
    expect_count(&fast, 1, SOON);
    expect_stat(bus, "queued", 9, SOON);
    begin_closing();
}

static const char *const by_key[] = {"durable=n deliver=workers key=attr:key size=500",
                                     "leader=n deliver=workers key=attr:key"};

static void ignore_result(int result, void *user)
{
    (void)result, (void)user;
}

/* A further call without a timeout, as Python makes, does not lift the deadline. */
START_TEST(holes_are_left_if_time_runs_out)
{
    begin_closing_with_holes(by_key[_i]);
    set_time_used(45);
    ck_assert_int_eq(evbus_close_async(bus, -1, ignore_result, NULL), 0);
    finish_closing();
    run_successor(by_key[_i]);
    ck_assert_int_eq(started, 1);
    ck_assert_int_eq(inherited, 10);
    end();
}
END_TEST

START_TEST(holes_are_filled)
{
    begin_closing_with_holes(by_key[0]);
    set_time_used(30);
    finish_closing();
    run_successor("durable=n");
    ck_assert_int_eq(started, 5);
    ck_assert_int_eq(inherited, 5);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("hand_over");
    TCase *own = tcase_create("own_events"), *late = tcase_create("slow_handler");
    suite_set_timeout(own, 120);
    tcase_add_loop_test(own, final_checkpoint_passes_own_events, 0, 3);
    tcase_add_test(own, final_checkpoint_passes_unread_own_events);
    tcase_add_loop_test(own, unsubscribing_passes_own_events, 0, 3);
    tcase_add_loop_test(own, final_checkpoint_stops_before_an_unhandled_event, 0, 3);
    suite_add_tcase(suite, own);
    suite_set_timeout(late, 120);
    tcase_add_loop_test(late, slow_backlog_is_left_at_half_of_the_timeout, 0, PULLS + 1);
    tcase_add_loop_test(late, backlog_that_fits_the_timeout_is_finished, 0, PULLS);
    tcase_add_loop_test(late, events_that_the_history_lacks_are_handled, 0, PULLS);
    tcase_add_test(late, holes_are_filled);
    tcase_add_loop_test(late, holes_are_left_if_time_runs_out, 0, 2);
    suite_add_tcase(suite, late);
    return suite_run(suite, argc, argv);
}
