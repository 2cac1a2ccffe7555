/* it_pace.c - without publish.wait, a call waits for a full receiver that drains, and reports one
 * that misses the event. it_reserve.c has the events that wait in the reserve. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/no_reserve.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BURST = 3000, SIZE = 10 };

static struct server *server;
static evbus *bus, *other;
static evbus_queue *queue;
static evbus_sub *pulled;
static atomic_int handled, counted, reports, result;

static void tear_down(void)
{
    if (pulled)
        evbus_unsubscribe(pulled);
    evbus_queue_free(queue);
    if (bus)
        bus_end(bus);
    if (other)
        bus_end(other);
    if (server)
        server_free(server);
}

static void subscribe_queue(const char *pattern, const char *limits, const char *options)
{
    queue = evbus_queue_open(bus, limits);
    pulled = evbus_queue_subscribe(queue, pattern, options, 0);
    must(pulled != NULL);
}

static void on_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event, (void)error, (void)receivers, (void)user;
    ck_assert(outcome == EVBUS_ACKED || outcome == EVBUS_LOCAL_DONE);
    atomic_fetch_add(&reports, 1);
}

enum { REPORTED = 1 << 20 }; /* besides the publish flags */

static int publish(int number, int flags)
{
    char json[16];
    evbus_event *event = evbus_event_new("t");
    must(evbus_event_set_json(event, json, (size_t)snprintf(json, sizeof json, "%d", number)) == 0);
    int rc = flags & REPORTED ? evbus_publish_report(bus, event, flags & ~REPORTED, on_report, NULL)
                              : evbus_publish_event(bus, event, flags);
    evbus_event_unref(event);
    return rc;
}

static void fill(int count, int flags)
{
    for (int i = 0; i < count; i++)
        must(publish(i, flags) > 0);
}

static void expect_partial(int rc, const char *part)
{
    ck_assert_int_eq(rc, EVBUS_EPARTIAL);
    ck_assert_msg(strstr(evbus_last_error(), part) != NULL, "%s", evbus_last_error());
}

/* A batch counts as its members. */
static int count_events(evbus_sub *sub, evbus_event *event, void *count)
{
    (void)sub;
    const char *members = evbus_event_field(event, "count");
    atomic_fetch_add((atomic_int *)count, members ? (int)strtol(members, NULL, 10) : 1);
    return 0;
}

static int check_order(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    int number = (int)strtol(evbus_event_data(event, NULL), NULL, 10);
    if (number != atomic_fetch_add(&handled, 1))
        ck_abort_msg("event %d is out of order", number);
    return 0;
}

static void take(int until)
{
    while (atomic_load(&handled) < until) {
        evbus_event *event = must_take(queue);
        check_order(NULL, event, NULL);
        evbus_event_ack(event);
        evbus_event_unref(event);
    }
}

/* ---- a receiver that drains ---- */

static void *publish_burst(void *unused)
{
    fill(BURST, 0);
    return unused;
}

static const struct {
    const char *limits, *options; /* limits NULL: a handler */
} backlogs[] = {
    {NULL, "size=50"}, {NULL, "bytes=20KiB"},       {NULL, "size=50 deliver=workers"},
    {"size=50", NULL}, {"size=50", "ack=explicit"},
};

START_TEST(local_burst_arrives_whole)
{
    pthread_t thread;
    bus = bus_with(NULL);
    if (backlogs[_i].limits)
        subscribe_queue("t", backlogs[_i].limits, backlogs[_i].options);
    evbus_sub *sub =
        queue ? pulled : bus_subscribe(bus, "t", backlogs[_i].options, check_order, NULL);

    ck_assert_int_eq(pthread_create(&thread, NULL, publish_burst, NULL), 0);
    if (queue)
        take(BURST);
    pthread_join(thread, NULL);
    expect_count(&handled, BURST, SOON);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 0);
    ck_assert_int_le(evbus_sub_stat(sub, "peak"), _i == 1 ? 500 : 50);
}
END_TEST

static const int kinds[] = {0, REPORTED, EVBUS_BATCH, EVBUS_BATCH | REPORTED};

/* The burst begins before the first connection. */
START_TEST(burst_reaches_redis_and_handlers_whole)
{
    server = server_start(NULL);
    other = server_bus(server, NULL);
    must_subscribe(other, ">", NULL, count_events, &counted);
    bus = server_bus(server, "outbox.events", "100", "batch.events", "7", NULL);
    bus_subscribe(bus, ">", "size=3 scope=local", count_events, &handled);

    fill(BURST, kinds[_i]);
    must(evbus_flush(bus, SOON) == 0);
    expect_count(&counted, BURST, SOON);
    expect_count(&handled, BURST, SOON);
    expect_count(&reports, kinds[_i] & REPORTED ? BURST : 0, SOON);
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), 0);
    expect_accounts(bus);
}
END_TEST

/* The default backoff would grow to almost the two seconds after which the outbox has stalled. */
START_TEST(burst_outlasts_a_broken_connection)
{
    server = server_start(NULL);
    bus = server_bus(server, "outbox.events", "10", "reconnect.backoff", "20ms",
                     "reconnect.backoff.max", "20ms", NULL);
    for (int i = 0; i < 5; i++) {
        fill(100, 0);
        ck_assert_int_ge(server_command(server, "CLIENT KILL TYPE normal"), 1);
        fill(100, 0);
    }
    must(evbus_flush(bus, SOON) == 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), 1000);
}
END_TEST

static void *publish_one(void *unused)
{
    atomic_store(&result, publish(SIZE, 0));
    return unused;
}

/* If closing takes over two seconds, the backlog stalls first. */
START_TEST(closing_ends_the_wait)
{
    pthread_t thread;
    bus = bus_with(NULL);
    subscribe_queue("t", "size=10", NULL);
    fill(SIZE, 0);
    ck_assert_int_eq(pthread_create(&thread, NULL, publish_one, NULL), 0);
    must(evbus_close(bus, SOON) == 0);
    pthread_join(thread, NULL);
    ck_assert(result == EVBUS_ECLOSED || result == EVBUS_SENT_LOCAL);
}
END_TEST

/* ---- a stalled backlog, and no reserve ---- */

/* The other subscription's backlog is as small, so it shows that calls still wait for it. */
START_TEST(stalled_backlog_is_waited_for_once)
{
    atomic_int is_held = 0;
    bus = without_reserve(bus_with("workers", "2", NULL));
    evbus_sub *stalled = bus_subscribe(bus, "*", "size=10 deliver=workers", handle_hold, &is_held);
    bus_subscribe(bus, "t", "size=10", count_events, &counted);
    fill(1, 0);
    expect_count(&is_held, 1, SOON);
    fill(SIZE, 0);

    int64_t began_us = now_us();
    expect_partial(publish(0, kinds[_i]), "missed by the subscription to * (a full backlog");
    ck_assert_int_ge(now_us() - began_us, 1900000);
    for (int i = 1; i < BURST; i++) /* two seconds for each would exceed the test's time */
        expect_partial(publish(0, kinds[_i]), "the subscription to *");

    expect_count(&counted, 1 + SIZE + BURST, SOON);
    ck_assert_int_eq(evbus_sub_stat(stalled, "dropped"), BURST);
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), BURST);
    ck_assert_int_eq(atomic_load(&reports), 0);
    for (struct wait wait = wait_for(SOON); evbus_sub_stat(stalled, "delivered") <= SIZE;) {
        atomic_store(&is_held, 0);
        ck_assert(wait_more(&wait));
    }
}
END_TEST

/* Until the result is another one than the request to try again. */
static int publish_trying(int number)
{
    int rc;
    EXPECT_SOON((rc = publish(number, EVBUS_TRY)) != EVBUS_EFULL);
    return rc;
}

START_TEST(calls_wait_again_once_the_backlog_drains)
{
    int64_t id;
    bus = without_reserve(bus_with(NULL));
    subscribe_queue("t", "size=10", NULL);
    fill(SIZE, 0);
    ck_assert_int_eq(publish(SIZE, EVBUS_TRY), EVBUS_EFULL);
    ck_assert_int_eq(evbus_last_obstacle(&id), EVBUS_OBSTACLE_PASSING);
    ck_assert_int_ne(id, 0);
    expect_partial(publish_trying(SIZE), "the subscription to t");
    expect_partial(publish(SIZE, EVBUS_TRY), "the subscription to t");
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), 2);
    ck_assert_int_eq(evbus_queue_stat(queue, "dropped"), 2);

    take(SIZE);
    for (int i = 0; i < SIZE; i++)
        must(publish(SIZE + i, 0) > 0);
    ck_assert_int_eq(publish(0, EVBUS_TRY), EVBUS_EFULL);
    ck_assert_int_eq(evbus_last_obstacle(NULL), EVBUS_OBSTACLE_OWN);
    take(2 * SIZE);
}
END_TEST

/* Each round would wait two seconds, because the backlog has drained in between. */
enum { ROUNDS = 100 };

static int overflow(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    int rc;
    for (int next = atomic_load(&handled); (rc = publish(next, 0)) > 0;)
        next++;
    expect_partial(rc, "the subscription to t");
    atomic_fetch_add(&counted, 1);
    return 0;
}

START_TEST(call_does_not_wait_where_it_must_not)
{
    enum { OWN_LOOP, OTHER_LOOP, ONLY_WORKER, CONSUMER, WAIT_0, FLAG };
    bus =
        without_reserve(bus_with("workers", "1", _i == WAIT_0 ? "publish.wait" : NULL, "0", NULL));
    other = bus_with(NULL);
    evbus *runner = _i == OTHER_LOOP ? other : bus;
    if (_i == ONLY_WORKER)
        bus_subscribe(bus, "t", "size=10 deliver=workers", check_order, NULL);
    else
        subscribe_queue("t", "size=10", _i == CONSUMER ? NULL : "ack=explicit");
    bus_subscribe(runner, "go", _i == ONLY_WORKER ? "deliver=workers" : NULL, overflow, NULL);
    if (_i == CONSUMER) {
        fill(1, 0);
        take(1);
    }

    for (int round = 1, first = atomic_load(&handled); round <= ROUNDS; round++) {
        if (_i == FLAG) {
            for (int i = 0; i < SIZE; i++)
                must(publish(first + (round - 1) * SIZE + i, EVBUS_NO_WAIT) > 0);
            expect_partial(publish(0, EVBUS_NO_WAIT), "the subscription to t");
        } else if (_i == CONSUMER || _i == WAIT_0) {
            overflow(NULL, NULL, NULL);
        } else {
            bus_publish(runner, "go", NULL);
            expect_count(&counted, round, SOON);
        }
        if (queue)
            take(first + round * SIZE);
        expect_count(&handled, first + round * SIZE, SOON);
    }
}
END_TEST

START_TEST(chosen_policy_neither_waits_nor_fails)
{
    bus = bus_with("queue.full", _i ? "drop-newest" : "lag", NULL);
    subscribe_queue("t", _i ? "size=2" : "size=2 full=drop-oldest", NULL);
    fill(SIZE, 0);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), SIZE - 2);
}
END_TEST

/* A batch keeps what its members' calls have promised, however full the backlog is by then. */
START_TEST(stalled_backlog_gets_every_accepted_batch)
{
    int accepted = 0, rc;
    bus = without_reserve(bus_with("batch.events", "3", NULL));
    subscribe_queue("t.batch", "size=2", NULL);
    bus_subscribe(bus, "t.batch", NULL, count_events, &counted);
    while ((rc = publish(0, EVBUS_BATCH | EVBUS_NO_WAIT)) > 0)
        accepted++;
    ck_assert(rc == EVBUS_EPARTIAL || rc == EVBUS_EFULL); /* the loop may be far behind */
    int rest = rc == EVBUS_EPARTIAL;
    must(evbus_flush(bus, SOON) == 0);

    expect_partial(publish(0, EVBUS_BATCH | EVBUS_NO_WAIT), "the subscription to t.batch");
    must(evbus_flush(bus, SOON) == 0);
    expect_count(&counted, accepted + rest + 1, SOON);
    for (evbus_event *event; evbus_queue_next(queue, 0, &event, NULL) == 1;
         evbus_event_unref(event))
        count_events(NULL, event, &handled);
    ck_assert_int_eq(atomic_load(&handled), accepted);
}
END_TEST

/* ---- a stalled outbox ---- */

static void open_in_outage(const char *key, const char *value)
{
    server = server_start(NULL);
    bus = server_bus(server, "batch.events", "3", key, value, NULL);
    expect_connected(bus, SOON);
    server_kill(server);
    expect_stat(bus, "connect_errors", 2, SOON);
}

START_TEST(full_outbox_keeps_its_events_and_local_delivery_continues)
{
    int accepted = 0;
    open_in_outage("outbox.events", "10");
    bus_subscribe(bus, ">", "scope=local", count_events, &handled);
    for (int i = 0; i < ROUNDS; i++) {
        int rc = publish(0, kinds[_i]);
        accepted += rc > 0;
        if (rc < 0)
            expect_partial(rc, "missed by Redis (it is unreachable, and the outbox is full");
    }
    ck_assert_int_ge(accepted, 10);
    ck_assert_int_le(accepted, kinds[_i] & EVBUS_BATCH ? 3 * 10 : 10);
    expect_count(&handled, ROUNDS, SOON);

    server_run(server);
    must(evbus_flush(bus, SOON) == 0); /* the calls have reported the losses */
    other = server_bus(server, NULL);
    evbus_sub *reader = must_subscribe(other, ">", "from=all", count_events, &counted);
    EXPECT_SOON(evbus_sub_stat(reader, "caught_up") == 1);
    ck_assert_int_eq(atomic_load(&counted), accepted);
    ck_assert_int_eq(atomic_load(&reports), kinds[_i] & REPORTED ? accepted : 0);
    expect_accounts(bus);
}
END_TEST

static int fill_with_large(int flags)
{
    static const char bytes[512 * 1024];
    for (int accepted = 0;; accepted++) {
        evbus_event *event = evbus_event_new("t");
        must(evbus_event_set_bytes(event, bytes, sizeof bytes) == 0);
        int rc = evbus_publish_event(bus, event, flags);
        evbus_event_unref(event);
        if (rc < 0) {
            expect_partial(rc, "missed by Redis");
            return accepted;
        }
    }
}

START_TEST(call_that_cannot_wait_overdraws_only_default_limits_while_connected)
{
    enum { CONNECTED, OUTAGE, LIMIT_SET, MIB = 1 << 20 };
    if (_i == OUTAGE) {
        open_in_outage(NULL, NULL);
    } else {
        server = server_start(NULL);
        bus = server_bus(server, _i == LIMIT_SET ? "outbox.bytes" : NULL, "64MiB", NULL);
        expect_connected(bus, SOON);
        server_stop(server);
    }
    ck_assert_int_gt(fill_with_large(EVBUS_NO_WAIT), 0);
    int64_t limit = (_i == CONNECTED ? 128 : 64) * (int64_t)MIB;
    ck_assert_int_le(evbus_stat(bus, "outbox_bytes"), limit);
    ck_assert_int_gt(evbus_stat(bus, "outbox_bytes"), limit - 2 * (int64_t)MIB);
    ck_assert_int_gt(publish(0, EVBUS_LOCAL_ONLY | REPORTED), 0);
    expect_count(&reports, 1, SOON);
    ck_assert_int_eq(evbus_close(bus, 1), EVBUS_ETIMEDOUT);
}
END_TEST

START_TEST(hung_redis_is_waited_for_once)
{
    server = server_start(NULL);
    bus = server_bus(server, "outbox.events", "10", NULL);
    expect_connected(bus, SOON);
    server_stop(server);
    fill(SIZE, 0);
    int64_t began_us = now_us();
    for (int i = 0; i < BURST; i++)
        expect_partial(publish(0, 0), "missed by Redis (the outbox is full: outbox.events=10");
    ck_assert_int_ge(now_us() - began_us, 1900000);
    server_continue(server);
    must(evbus_flush(bus, SOON) == 0);
    ck_assert_int_eq(evbus_stat(bus, "acked"), SIZE);
}
END_TEST

START_TEST(error_names_a_blocked_loop)
{
    static atomic_int is_held;
    server = server_start(NULL);
    bus = server_bus(server, "outbox.events", "10", NULL);
    expect_connected(bus, SOON);
    bus_hold_loop(bus, &is_held);
    must(publish(0, 0) > 0);
    EXPECT_SOON(publish(0, 0) < 0);
    expect_partial(evbus_last_code(), "missed by Redis (a handler blocks the bus's loop");
    atomic_store(&is_held, 0);
}
END_TEST

START_TEST(event_larger_than_the_outbox_fails_at_once)
{
    server = server_start(NULL);
    bus = server_bus(server, "outbox.bytes", "64KiB", NULL);
    ck_assert_int_eq(fill_with_large(0), 0);
    expect_partial(evbus_last_code(), "the event is larger than the outbox");
}
END_TEST

/* Smaller events would otherwise always take the room first. */
START_TEST(any_room_in_the_outbox_admits_a_waiting_event)
{
    server = server_start(NULL);
    bus = server_bus(server, "outbox.bytes", "1MiB", NULL);
    expect_connected(bus, SOON);
    server_stop(server);
    ck_assert_int_eq(fill_with_large(_i ? EVBUS_NO_WAIT : 0), _i ? 1 : 2);
    server_continue(server);
    must(evbus_flush(bus, SOON) == 0);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("pace");
    suite_use_fixture(NULL, tear_down);
    suite_add_loop(suite, NULL, local_burst_arrives_whole, 120, 5);
    suite_add_loop(suite, NULL, burst_reaches_redis_and_handlers_whole, 120, 4);
    suite_add(suite, NULL, burst_outlasts_a_broken_connection, 120);
    suite_add(suite, NULL, closing_ends_the_wait, 120);
    suite_add_loop(suite, NULL, stalled_backlog_is_waited_for_once, 120, 2);
    suite_add(suite, NULL, calls_wait_again_once_the_backlog_drains, 120);
    suite_add_loop(suite, NULL, call_does_not_wait_where_it_must_not, 120, 6);
    suite_add_loop(suite, NULL, chosen_policy_neither_waits_nor_fails, 120, 2);
    suite_add(suite, NULL, stalled_backlog_gets_every_accepted_batch, 120);
    suite_add_loop(suite, NULL, full_outbox_keeps_its_events_and_local_delivery_continues, 120, 4);
    suite_add_loop(suite, NULL, call_that_cannot_wait_overdraws_only_default_limits_while_connected,
                   120, 3);
    suite_add(suite, NULL, hung_redis_is_waited_for_once, 120);
    suite_add(suite, NULL, error_names_a_blocked_loop, 120);
    suite_add(suite, NULL, event_larger_than_the_outbox_fails_at_once, 120);
    suite_add_loop(suite, NULL, any_room_in_the_outbox_admits_a_waiting_event, 120, 2);
    return suite_run(suite, argc, argv);
}
