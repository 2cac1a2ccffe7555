/* it_diversion.c - a stalled subscription reads its own bus's stored events from the history. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS = 3, EACH = 1000, SIZE = 10 };
enum { SPAN = 1000000 }; /* an event's number is its series times this, plus its index */

static struct server *server;
static evbus *bus;
static evbus_queue *queue;
static evbus_sub *pulled, *stalled;
static atomic_int handled, neighbour, is_held, last_origin;
static int published[THREADS], next[THREADS];

static void tear_down(void)
{
    atomic_store(&is_held, 0);
    if (pulled)
        evbus_unsubscribe(pulled);
    evbus_queue_free(queue);
    bus_end(bus);
    server_free(server);
}

static int publish_on(evbus *on, int series, int flags)
{
    char json[16];
    int length = snprintf(json, sizeof json, "%d", series * SPAN + published[series]);
    evbus_event *event = evbus_event_new("t.x");
    must(evbus_event_set_json(event, json, (size_t)length) == 0);
    int rc = evbus_publish_event(on, event, flags);
    evbus_event_unref(event);
    published[series] += rc > 0;
    return rc;
}

static void publish(int count, int flags)
{
    for (int i = 0; i < count; i++)
        must(publish_on(bus, 0, flags) > 0);
}

static int check_order(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    EXPECT_SOON(!atomic_load(&is_held));
    int number = (int)strtol(evbus_event_data(event, NULL), NULL, 10);
    if (number % SPAN != next[number / SPAN]++)
        ck_abort_msg("event %d came instead of %d", number, next[number / SPAN] - 1);
    atomic_store(&last_origin, evbus_event_origin(event));
    atomic_fetch_add(&handled, 1);
    return 0;
}

static int count_local(evbus_sub *sub, evbus_event *event, void *user)
{
    ck_assert_int_eq(evbus_event_origin(event), EVBUS_ORIGIN_LOCAL);
    return handle_count(sub, event, user);
}

static const struct {
    const char *limits, *options; /* limits NULL: a handler */
    const char *key, *value;
} setups[] = {
    {NULL, "size=10 deliver=workers", NULL, NULL},
    {"size=10", NULL, NULL, NULL},
    {"size=10", "ack=explicit", NULL, NULL},
    {NULL, "size=10 deliver=workers claim=c", NULL, NULL},
    {NULL, "size=10 deliver=workers", "publish.coalesce", "yes"},
    {NULL, "size=10 deliver=workers", "outbox.file", NULL},
    {"size=10", NULL, "history.max.bytes", "256KiB"},
    {"size=10", NULL, "history.max.events", "300"},
};

static void open_stalled(int setup)
{
    char path[200];
    server = server_start(NULL);
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    bus = server_bus(server, setups[setup].key, setups[setup].value ? setups[setup].value : path,
                     NULL);
    atomic_store(&is_held, 1);
    if (setups[setup].limits) {
        queue = evbus_queue_open(bus, setups[setup].limits);
        stalled = pulled =
            must_confirm(evbus_queue_subscribe(queue, "t.x", setups[setup].options, 0));
    } else {
        stalled = must_subscribe(bus, "t.x", setups[setup].options, check_order, NULL);
    }
    must(evbus_publish(bus, "other", NULL) > 0 &&
         evbus_flush(bus, SOON) == 0); /* it has a history */
}

/* Lets the subscription run until it has handled all that was published. */
static void catch_up(void)
{
    int all = published[0] + published[1] + published[2];
    atomic_store(&is_held, 0);
    while (queue && atomic_load(&handled) < all) {
        evbus_event *event = must_take(queue);
        check_order(NULL, event, NULL);
        evbus_event_ack(event);
        evbus_event_unref(event);
    }
    expect_count(&handled, all, SOON);
}

static void expect_local_delivery_again(void)
{
    for (struct wait wait = wait_for(SOON); last_origin != EVBUS_ORIGIN_LOCAL; catch_up()) {
        ck_assert(wait_more(&wait));
        publish(1, 0);
    }
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 0);
}

START_TEST(only_the_stalled_subscription_is_diverted)
{
    open_stalled(_i);
    must_subscribe(bus, "t.*", NULL, count_local, &neighbour);
    publish(EACH, _i == 0 ? 0 : EVBUS_NO_WAIT);
    expect_count(&neighbour, EACH, SOON);
    catch_up();
    ck_assert_int_ne(last_origin, EVBUS_ORIGIN_LOCAL);

    expect_local_delivery_again();
    EXPECT_SOON(!evbus_sub_stat(stalled, "slow"));
    log_watch(bus);
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(log_count("was behind the history"), 0);
    ck_assert_int_eq(atomic_load(&neighbour), published[0]);
    ck_assert_int_eq(atomic_load(&handled), published[0]);
}
END_TEST

static void *publish_series(void *series)
{
    int number = (int)((int *)series - published);
    evbus *on = number == 0 ? server_bus(server, NULL) : bus;
    for (int i = 0; i < 5 * EACH; i++) {
        must(publish_on(on, number, EVBUS_NO_WAIT) > 0);
        if (i % 50 == 0)
            nap_us(2000);
    }
    if (on != bus)
        must_close(on);
    return NULL;
}

/* The backlog overflows and recovers many times. One series comes from another bus. */
START_TEST(each_publisher_keeps_its_order)
{
    pthread_t threads[THREADS];
    open_stalled(0);
    atomic_store(&is_held, 0);
    for (int i = 1; i < THREADS; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, publish_series, &published[i]), 0);
    publish_series(&published[0]);
    for (int i = 1; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    catch_up();
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(atomic_load(&handled), (int64_t)THREADS * 5 * EACH);
}
END_TEST

static int publish_burst(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    publish(EACH, 0);
    return 0;
}

/* With deliver=inline, local delivery follows the handler's return. */
START_TEST(burst_from_a_handler_arrives_whole)
{
    server = server_start(NULL);
    bus = server_bus(server, NULL);
    must_subscribe(bus, "t.x", "size=10", check_order, NULL);
    must_subscribe(bus, "go", _i ? "deliver=inline" : NULL, publish_burst, NULL);
    must(evbus_publish(bus, "other", NULL) > 0 && evbus_flush(bus, SOON) == 0);
    bus_publish(bus, "go", NULL);
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(atomic_load(&handled), EACH);
}
END_TEST

static void divert_and_kill_redis(void)
{
    open_stalled(0);
    publish(EACH, EVBUS_NO_WAIT);
    must(evbus_flush(bus, SOON) == 0);
    server_command(server, "SAVE");
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
}

START_TEST(diversion_outlasts_an_outage)
{
    divert_and_kill_redis();
    atomic_store(&is_held, 0);
    expect_count(&handled, SIZE, SOON);
    publish(EACH, EVBUS_NO_WAIT);

    server_run(server);
    catch_up();
    expect_local_delivery_again();
}
END_TEST

START_TEST(closing_waits_for_diverted_events)
{
    open_stalled(0);
    publish(5 * EACH, EVBUS_NO_WAIT);
    ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
    atomic_store(&is_held, 0);
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(atomic_load(&handled), (int64_t)5 * EACH);
}
END_TEST

START_TEST(closing_counts_what_no_consumer_takes)
{
    open_stalled(1);
    publish(EACH, EVBUS_NO_WAIT);
    EXPECT_SOON(evbus_stat(bus, "echoes") >= EACH); /* a closing bus would still queue them */
    ck_assert_int_ne(evbus_close(bus, -1), EVBUS_ETIMEDOUT);
    ck_assert_int_eq(evbus_sub_stat(pulled, "dropped"), EACH - SIZE);
}
END_TEST

START_TEST(closing_names_redis_for_diverted_events_that_it_has_lost)
{
    open_stalled(0);
    publish(EACH, EVBUS_NO_WAIT);
    must(evbus_flush(bus, SOON) == 0);
    EXPECT_SOON(evbus_stat(bus, "echoes") >= EACH); /* the full backlog has refused them again */
    log_watch(bus);
    server_command(server, "FLUSHALL");
    atomic_store(&is_held, 0);
    ck_assert_int_ne(evbus_close(bus, SOON), EVBUS_ETIMEDOUT);

    ck_assert_int_eq(log_count("was behind the history"), 0);
    ck_assert_int_eq(log_count("wait for the events"), 0);
    ck_assert_int_eq(log_count("Redis has not returned them"), 1);
    ck_assert_int_eq(evbus_stat(bus, "dropped"), EACH - atomic_load(&handled));
}
END_TEST

static bool close_times_out_with(const char *text)
{
    return evbus_close(bus, 0) == EVBUS_ETIMEDOUT && strstr(evbus_last_error(), text);
}

START_TEST(closing_says_whether_diverted_events_wait_for_the_handler_or_redis)
{
    divert_and_kill_redis();
    EXPECT_SOON(close_times_out_with("waiting for a handler or queue consumer"));

    atomic_store(&is_held, 0);
    EXPECT_SOON(close_times_out_with("waiting for Redis"));
    server_run(server);
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(atomic_load(&handled), EACH);
}
END_TEST

/* Otherwise a publisher could outrun the subscription until the history drops its events. */
START_TEST(calls_wait_again_once_the_subscription_drains)
{
    open_stalled(1);
    publish(EACH, EVBUS_NO_WAIT);
    ck_assert_int_eq(publish_on(bus, 0, EVBUS_TRY), EVBUS_EFULL);
    evbus_event_unref(must_take(queue));
    must(publish_on(bus, 0, EVBUS_TRY) > 0);
    ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
}
END_TEST

START_TEST(event_that_the_history_cannot_bring_is_reported)
{
    enum { UNSTORED, LOCAL, OUTAGE };
    open_stalled(1);
    publish(SIZE, 0);
    if (_i == OUTAGE) {
        server_kill(server);
        expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    }
    int flags = _i == UNSTORED ? EVBUS_NO_HISTORY : _i == LOCAL ? EVBUS_LOCAL_ONLY : 0;
    ck_assert_int_eq(publish_on(bus, 0, flags | EVBUS_NO_WAIT), EVBUS_EPARTIAL);
    catch_up();
    if (_i == OUTAGE)
        server_run(server);
}
END_TEST

/* The second round shows that delivered events no longer count. */
START_TEST(calls_fail_before_the_history_would_trim_diverted_events)
{
    open_stalled(6 + _i);
    for (int round = 0; round < 2; round++) {
        int before = published[0], rc = 1;
        while (rc > 0 && published[0] - before < 2 * EACH)
            rc = publish_on(bus, 0, EVBUS_NO_WAIT);
        ck_assert_int_eq(rc, EVBUS_EPARTIAL);
        ck_assert_int_gt(published[0] - before, 10 * SIZE);
        must(evbus_flush(bus, SOON) == 0);
        catch_up();
    }
}
END_TEST

static int count_members(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    EXPECT_SOON(!atomic_load(&is_held));
    atomic_fetch_add(&handled, (int)strtol(evbus_event_field(event, "count"), NULL, 10));
    return 0;
}

START_TEST(batches_are_diverted)
{
    server = server_start(NULL);
    bus = server_bus(server, "batch.events", "3", NULL);
    atomic_store(&is_held, 1);
    evbus_sub *sub =
        must_subscribe(bus, "t.x.batch", "size=2 deliver=workers", count_members, NULL);
    for (int i = 0; i < 10; i++) {
        must(evbus_publish(bus, "other", NULL) > 0 && evbus_flush(bus, SOON) == 0);
        publish(100, EVBUS_BATCH | EVBUS_NO_WAIT);
    }
    catch_up();
    ck_assert_int_le(evbus_sub_stat(sub, "peak"), 2);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("diversion");
    suite_use_fixture(NULL, tear_down);
    suite_add_loop(suite, NULL, only_the_stalled_subscription_is_diverted, 120, 6);
    suite_add(suite, NULL, each_publisher_keeps_its_order, 120);
    suite_add_loop(suite, NULL, burst_from_a_handler_arrives_whole, 120, 2);
    suite_add(suite, NULL, diversion_outlasts_an_outage, 120);
    suite_add(suite, NULL, closing_waits_for_diverted_events, 120);
    suite_add(suite, NULL, closing_counts_what_no_consumer_takes, 120);
    suite_add(suite, NULL, closing_names_redis_for_diverted_events_that_it_has_lost, 120);
    suite_add(suite, NULL, closing_says_whether_diverted_events_wait_for_the_handler_or_redis, 120);
    suite_add(suite, NULL, calls_wait_again_once_the_subscription_drains, 120);
    suite_add_loop(suite, NULL, event_that_the_history_cannot_bring_is_reported, 120, 3);
    suite_add_loop(suite, NULL, calls_fail_before_the_history_would_trim_diverted_events, 120, 2);
    suite_add(suite, NULL, batches_are_diverted, 120);
    return suite_run(suite, argc, argv);
}
