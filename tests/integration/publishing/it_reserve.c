/* it_reserve.c - local events that a full backlog cannot take wait in the bus's reserve. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { THREADS = 3, EACH = 1000, SIZE = 12 };
enum { SPAN = 1000000 }; /* an event's number is its series times this, plus its index */
enum { KIB = 1024 };

static struct server *server;
static evbus *bus, *remote;
static evbus_queue *queue;
static evbus_sub *pulled, *stalled;
static atomic_int handled, neighbour, is_held, permits;
static atomic_int published[THREADS], next[THREADS];

static void tear_down()
{
    is_held = 0;
    if (pulled)
        evbus_unsubscribe(pulled);
    evbus_queue_free(queue);
    bus_end(bus);
    if (remote)
        bus_end(remote);
    if (server)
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

static int check_order(evbus_sub *, evbus_event *event, void *)
{
    EXPECT_SOON(!is_held || permits > handled);
    int number = (int)strtol(evbus_event_data(event, NULL), NULL, 10);
    if (number % SPAN != next[number / SPAN]++)
        ck_abort_msg("event %d came instead of %d", number, next[number / SPAN] - 1);
    if (number / SPAN == 0)
        ck_assert_int_eq(evbus_event_origin(event), EVBUS_ORIGIN_LOCAL);
    handled++;
    return 0;
}

static const struct {
    const char *limits, *options; /* limits NULL: a handler */
} setups[] = {
    {NULL, "size=12 deliver=workers"},
    {"size=12", NULL},
    {"size=12", "ack=explicit"},
    {NULL, "size=12 deliver=workers claim=c"},
    {NULL, "size=12"},
    {NULL, "size=1 deliver=workers"},
    {"size=1", NULL},
};
enum { WORKERS, QUEUE, EXPLICIT, CLAIM, LOOP, TINY_WORKERS, TINY_QUEUE, SETUPS };

static void open_stalled(int setup)
{
    server = server_start(NULL);
    bus = server_bus(server, NULL);
    is_held = 1;
    if (setups[setup].limits) {
        queue = evbus_queue_open(bus, setups[setup].limits);
        stalled = pulled =
            must_confirm(evbus_queue_subscribe(queue, "t.x", setups[setup].options, 0));
    } else {
        stalled = must_subscribe(bus, "t.x", setups[setup].options, check_order, NULL);
    }
    must(evbus_publish(bus, "other", NULL) > 0 && evbus_flush(bus, SOON) == 0);
}

static void handle_until(int count)
{
    permits = count;
    while (queue && handled < count) {
        evbus_event *event = must_take(queue);
        check_order(NULL, event, NULL);
        evbus_event_ack(event);
        evbus_event_unref(event);
    }
    expect_count(&handled, count, SOON);
}

static void catch_up()
{
    is_held = 0;
    handle_until(published[0] + published[1] + published[2]);
}

static int64_t stat_of_backlog(const char *name)
{
    bool is_shared = queue && evbus_queue_stat(queue, "peak") > 0;
    return is_shared ? evbus_queue_stat(queue, name) : evbus_sub_stat(stalled, name);
}

/* ---- nothing is lost or reordered ---- */

START_TEST(stalled_subscription_gets_every_event_later)
{
    open_stalled(_i);
    must_subscribe(bus, "t.*", "deliver=inline", handle_count, &neighbour);
    publish(EACH, _i == WORKERS ? 0 : EVBUS_NO_WAIT);
    publish(EACH, EVBUS_NO_WAIT | EVBUS_NO_HISTORY);
    ck_assert_int_eq(neighbour, 2 * EACH);
    ck_assert_int_gt(stat_of_backlog("queued"), EACH);
    ck_assert_int_gt(stat_of_backlog("peak"), EACH);
    ck_assert_int_eq(stat_of_backlog("slow"), 1);

    handle_until(EACH);
    ck_assert_int_eq(stat_of_backlog("slow"), 1);
    catch_up();
    EXPECT_SOON(!stat_of_backlog("slow"));
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 0);
}
END_TEST

static void *publish_series(void *counter)
{
    int series = (int)((atomic_int *)counter - published);
    for (int i = 0; i < 5 * EACH; i++) {
        must(publish_on(series == 1 ? remote : bus, series, series ? 0 : EVBUS_NO_WAIT) > 0);
        if (i % 50 == 0)
            nap_us(2000);
    }
    return NULL;
}

/* The backlog overflows and recovers many times. One series waits, and one is remote. */
START_TEST(each_publisher_keeps_its_order)
{
    pthread_t threads[THREADS];
    open_stalled(_i ? LOOP : WORKERS);
    remote = server_bus(server, NULL);
    is_held = 0;
    for (int i = 0; i < THREADS; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, publish_series, &published[i]), 0);
    for (int i = 0; i < THREADS; i++)
        pthread_join(threads[i], NULL);
    catch_up();
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(handled, (int64_t)THREADS * 5 * EACH);
}
END_TEST

static int publish_burst(evbus_sub *, evbus_event *, void *)
{
    publish(EACH, 0);
    return 0;
}

/* With deliver=inline, local delivery follows the handler's return. */
START_TEST(burst_from_a_handler_arrives_whole)
{
    bus = bus_with(NULL);
    bus_subscribe(bus, "t.x", "size=12", check_order, NULL);
    bus_subscribe(bus, "go", _i ? "deliver=inline" : NULL, publish_burst, NULL);
    bus_publish(bus, "go", NULL);
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(handled, EACH);
}
END_TEST

START_TEST(local_delivery_continues_in_an_outage_after_an_overflow)
{
    open_stalled(WORKERS);
    publish(EACH, EVBUS_NO_WAIT);
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    publish(EACH, EVBUS_NO_WAIT);
    catch_up();
    publish(EACH, 0);
    catch_up();
}
END_TEST

START_TEST(closing_waits_for_reserved_events)
{
    open_stalled(_i ? CLAIM : WORKERS);
    publish(EACH, EVBUS_NO_WAIT);
    ck_assert_int_eq(evbus_close(bus, 0), EVBUS_ETIMEDOUT);
    is_held = 0;
    must(evbus_close(bus, SOON) == 0);
    ck_assert_int_eq(handled, EACH);
}
END_TEST

START_TEST(closed_queue_keeps_its_reserved_events)
{
    open_stalled(QUEUE);
    publish(EACH, EVBUS_NO_WAIT);
    must(evbus_close(bus, SOON) == 0);
    catch_up();
    ck_assert_int_eq(evbus_queue_next(queue, 0, &(evbus_event *){NULL}, NULL), EVBUS_ECLOSED);
}
END_TEST

START_TEST(reserved_events_that_nobody_takes_are_counted)
{
    open_stalled(QUEUE + _i);
    publish(EACH, EVBUS_NO_WAIT);
    evbus_queue_free(queue);
    queue = NULL;
    EXPECT_SOON(evbus_sub_stat(pulled, "dropped") == EACH);
}
END_TEST

static int count_members(evbus_sub *, evbus_event *event, void *)
{
    EXPECT_SOON(!is_held);
    handled += (int)strtol(evbus_event_field(event, "count"), NULL, 10);
    return 0;
}

START_TEST(batches_are_reserved)
{
    bus = bus_with("batch.events", "3", NULL);
    is_held = 1;
    bus_subscribe(bus, "t.x.batch", "size=2 deliver=workers", count_members, NULL);
    for (int i = 0; i < 10; i++) {
        publish(100, EVBUS_BATCH | EVBUS_NO_WAIT);
        must(evbus_flush(bus, SOON) == 0);
    }
    catch_up();
}
END_TEST

/* ---- its size ---- */

static int publish_large(const char *type, int flags)
{
    static const char bytes[30 * KIB];
    evbus_event *event = evbus_event_new(type);
    must(evbus_event_set_bytes(event, bytes, sizeof bytes) == 0);
    int rc = evbus_publish_event(bus, event, flags);
    evbus_event_unref(event);
    return rc;
}

static int count_accepted(const char *type)
{
    int accepted = 0;
    while (publish_large(type, EVBUS_NO_WAIT) > 0)
        ck_assert_int_lt(++accepted, EACH);
    ck_assert_int_eq(evbus_last_code(), EVBUS_EPARTIAL);
    ck_assert_msg(strstr(evbus_last_error(), "the reserve is used up"), "%s", evbus_last_error());
    return accepted;
}

/* The reserve holds about 100 of these events, and the backlogs have room for one. */
START_TEST(backlogs_share_three_times_queue_bytes)
{
    static const char *const limits[] = {"size=1", "bytes=1KiB", "size=1 bytes=1GiB"};
    bus = bus_with("queue.bytes", "1MiB", NULL);
    bus_subscribe(bus, "*", "deliver=inline", handle_count, &neighbour);
    evbus_queue *first = evbus_queue_open(bus, limits[_i % 3]);
    evbus_sub *hoarder = evbus_queue_subscribe(first, "a", _i < 3 ? NULL : "ack=explicit", 0);
    queue = evbus_queue_open(bus, "size=1");
    pulled = evbus_queue_subscribe(queue, "b", NULL, 0);

    int accepted = count_accepted("a");
    ck_assert_msg(accepted > 90 && accepted < 110, "%d events", accepted);
    ck_assert_int_eq(neighbour, accepted + 1);
    int rest = count_accepted("b"); /* a sixteenth */
    ck_assert_msg(rest >= 5 && rest <= 9, "%d events", rest);

    for (int i = 0; i < 10; i++) {
        evbus_event *event = must_take(first);
        evbus_event_ack(event);
        evbus_event_unref(event);
    }
    int freed = count_accepted("b");
    ck_assert_msg(freed >= 8 && freed <= 11, "%d events", freed);

    evbus_unsubscribe(hoarder);
    evbus_queue_free(first);
    ck_assert_int_gt(count_accepted("b"), 70);
}
END_TEST

/* The second round shows that the charge has returned to zero. */
START_TEST(event_in_several_backlogs_counts_once)
{
    enum { QUEUES = 4 };
    bus = bus_with("queue.bytes", "1MiB", NULL);
    for (int round = 0; round < 2; round++) {
        evbus_queue *queues[QUEUES];
        evbus_sub *subs[QUEUES];
        for (int i = 0; i < QUEUES; i++) {
            queues[i] = evbus_queue_open(bus, "size=1");
            subs[i] = evbus_queue_subscribe(queues[i], "a", i % 2 ? "ack=explicit" : NULL, 0);
        }
        int accepted = count_accepted("a");
        ck_assert_msg(accepted > 90 && accepted < 110, "%d events", accepted);

        for (int i = 0; i < QUEUES; i++) {
            evbus_unsubscribe(subs[i]);
            evbus_queue_free(queues[i]);
        }
    }
}
END_TEST

/* Its prefetch is 1,000 events. */
START_TEST(prefetching_backlog_has_the_ordinary_limits_for_local_events)
{
    server = server_start(NULL);
    bus = server_bus(server, NULL);
    queue = evbus_queue_open(bus, NULL);
    pulled = must_confirm(
        evbus_queue_subscribe(queue, "t.x", _i ? "durable=d ack=explicit" : "durable=d", 0));
    publish(3 * EACH, EVBUS_LOCAL_ONLY | EVBUS_TRY);
    catch_up();
}
END_TEST

/* ---- calls that can wait ---- */

/* Tries until the backlog has stalled or has room, and returns how often it has tried. */
static int publish_trying()
{
    int tries = 1;
    for (struct wait wait = wait_for(SOON); publish_on(bus, 0, EVBUS_TRY) < 0; tries++)
        ck_assert(evbus_last_code() == EVBUS_EFULL && wait_more(&wait));
    return tries;
}

static void expect_one_event_for_each_finished()
{
    ck_assert_int_eq(publish_on(bus, 0, EVBUS_TRY), EVBUS_EFULL);
    for (int round = 1; round <= 2 * SIZE; round++) {
        handle_until(handled + round);
        publish(round, EVBUS_TRY);
        ck_assert_int_eq(publish_on(bus, 0, EVBUS_TRY), EVBUS_EFULL);
    }
    catch_up();
    publish(SIZE, EVBUS_TRY);
    ck_assert_int_eq(publish_on(bus, 0, EVBUS_TRY), EVBUS_EFULL);
}

START_TEST(backlog_admits_one_event_for_each_that_it_finishes)
{
    open_stalled(QUEUE + _i);
    publish(EACH, EVBUS_NO_WAIT);
    expect_one_event_for_each_finished();
}
END_TEST

/* The handler's events are delivered when it has returned, so its calls saw an empty backlog. */
START_TEST(burst_of_a_handler_on_the_loop_blocks_no_later_call)
{
    open_stalled(QUEUE + _i);
    must_subscribe(bus, "go", NULL, publish_burst, NULL);
    remote = server_bus(server, NULL);
    bus_publish(remote, "go", NULL);
    EXPECT_SOON(stat_of_backlog("queued") == EACH);
    expect_one_event_for_each_finished();
}
END_TEST

START_TEST(time_without_calls_does_not_count_towards_a_stall)
{
    open_stalled(QUEUE);
    publish(SIZE, 0);
    ck_assert_int_eq(publish_on(bus, 0, EVBUS_TRY), EVBUS_EFULL);
    nap_us(2500000); /* the program's loop is busy, so its consumer cannot run */
    ck_assert_int_gt(publish_trying(), 1);
    ck_assert_int_eq(publish_trying(), 1);
}
END_TEST

static atomic_int pool_threads;

static void *serve_pool(void *)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 0);
    pool_threads++;
    while (evbus_queue_next(queue, -1, &event, NULL) > 0) {
        if (strcmp(evbus_event_type(event), "job") == 0)
            publish(EACH, 0);
        else if (strcmp(evbus_event_type(event), "t.x") == 0)
            check_order(NULL, event, NULL);
        evbus_event_ack(event);
        evbus_event_unref(event);
    }
    return NULL;
}

START_TEST(job_waits_for_the_other_threads_of_its_pool)
{
    pthread_t threads[2];
    open_stalled(EXPLICIT);
    is_held = 0;
    evbus_sub *jobs = must_confirm(evbus_queue_subscribe(queue, "job", "group=g ack=call", 0));
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(pthread_create(&threads[i], NULL, serve_pool, NULL), 0);
    expect_count(&pool_threads, 2, SOON);
    bus_publish(bus, "job", NULL);
    expect_count(&handled, EACH, SOON);
    ck_assert_int_le(evbus_sub_stat(stalled, "peak"), SIZE);

    must(evbus_close(bus, SOON) == 0);
    for (int i = 0; i < 2; i++)
        pthread_join(threads[i], NULL);
    evbus_unsubscribe(jobs);
}
END_TEST

/* ---- remote events ---- */

/* They are unstored, so nothing would bring them again. */
START_TEST(remote_events_are_admitted_by_the_backlogs_own_fill)
{
    open_stalled(_i);
    remote = server_bus(server, NULL);
    must_subscribe(bus, "t.x", "deliver=inline scope=redis echo=no", handle_count, &neighbour);
    publish(EACH, EVBUS_NO_WAIT);
    for (int round = 1; round <= 5; round++) {
        handle_until(100 * round);
        must(publish_on(remote, 1, EVBUS_NO_HISTORY) > 0);
        expect_count(&neighbour, round, SOON);
    }
    handle_until(EACH * 3 / 4);
    ck_assert_int_eq(next[1], 5);
    catch_up();
}
END_TEST

/* The handler takes one event for each round trip, so the reader has time to fill the backlog. */
START_TEST(history_and_reserve_take_turns)
{
    open_stalled((int[]){WORKERS, QUEUE, EXPLICIT, TINY_WORKERS, TINY_QUEUE}[_i]);
    remote = server_bus(server, NULL);
    publish(EACH, EVBUS_NO_WAIT);
    for (int i = 0; i < EACH; i++)
        must(publish_on(remote, 1, 0) > 0);
    must(evbus_flush(remote, SOON) == 0);

    while (next[0] < 5 * SIZE || next[1] < 5 * SIZE) {
        ck_assert_int_lt(next[0], EACH);
        ck_assert_int_lt(next[1], EACH);
        handle_until(handled + 1);
        must(evbus_publish(bus, "other", NULL) > 0 && evbus_flush(bus, SOON) == 0);
    }
    catch_up();
}
END_TEST

/* ---- jobs in its last quarter ---- */

enum { JOBS = 100, PAGES = 5 };

static atomic_int runs;

static int upload(evbus_sub *, evbus_event *, void *)
{
    nap_us(2000);
    handled++;
    return 0;
}

/* Publishes to `type`, and ignores refusals. Those events themselves cause nothing. */
static int render(evbus_sub *, evbus_event *event, void *type)
{
    if (evbus_event_origin(event) == EVBUS_ORIGIN_LOCAL)
        return upload(NULL, event, NULL);
    for (int i = 0; i < PAGES; i++)
        publish_large(type, EVBUS_LOCAL_ONLY | EVBUS_NO_WAIT);
    runs++;
    return 0;
}

static void open_for_jobs()
{
    server = server_start(NULL);
    bus = server_bus(server, "queue.bytes", "1MiB", "workers", "2", NULL);
    remote = server_bus(server, NULL);
}

static void send_jobs(const char *type, int count)
{
    for (int i = 0; i < count; i++)
        bus_publish(remote, type, NULL);
}

static const char *const producers[] = {"group=g", "claim=c", "durable=d deliver=workers",
                                        "leader=l from=all deliver=workers"};

/* The jobs publish five times the reserve. */
START_TEST(slow_receiver_sets_the_pace_of_jobs)
{
    open_for_jobs();
    bus_subscribe(bus, "page", "deliver=workers scope=local", upload, NULL);
    must_subscribe(bus, "job", producers[_i], render, "page");
    send_jobs("job", JOBS);
    expect_count(&runs, JOBS, SOON);
    ck_assert_int_eq(evbus_stat(bus, "publish_errors"), 0);
    expect_count(&handled, JOBS * PAGES, SOON);
}
END_TEST

/* Below the last quarter, a pause would last as long as the receiver takes an event now and then. */
START_TEST(jobs_do_not_pause_before_the_last_quarter)
{
    open_for_jobs();
    queue = evbus_queue_open(bus, "size=1");
    pulled = evbus_queue_subscribe(queue, "page", NULL, 0);
    must_subscribe(bus, "job", producers[0], render, "page");
    send_jobs("job", 14);
    int taken = 0;
    for (; !watch_count(&runs, 14, 500); taken++)
        evbus_event_unref(must_take(queue));
    ck_assert_int_lt(taken, 40);
}
END_TEST

/* Two seconds for each job would exceed the test's time. */
START_TEST(abandoned_queue_pauses_jobs_once)
{
    open_for_jobs();
    queue = evbus_queue_open(bus, NULL);
    pulled = evbus_queue_subscribe(queue, "page", NULL, 0);
    must_subscribe(bus, "job", producers[0], render, "page");
    send_jobs("job", 3 * JOBS);
    expect_count(&runs, 3 * JOBS, SOON);
}
END_TEST

/* An abandoned queue has three quarters of the reserve, so each run would pause its stage. */
START_TEST(stages_do_not_pause_for_each_other)
{
    open_for_jobs();
    queue = evbus_queue_open(bus, "size=1");
    pulled = evbus_queue_subscribe(queue, "page", NULL, 0);
    for (int i = 0; i < 78; i++)
        must(publish_large("page", EVBUS_LOCAL_ONLY | EVBUS_NO_WAIT) > 0);
    must_subscribe(bus, "a", "durable=a size=2 deliver=workers", render, "b");
    must_subscribe(bus, "b", "durable=b size=2 deliver=workers", render, "a");
    for (int i = 0; i < 2 * JOBS; i++) {
        send_jobs("a", 1);
        send_jobs("b", 1);
    }
    expect_count(&runs, 4 * JOBS, SOON);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("reserve");
    suite_use_fixture(NULL, tear_down);
    suite_add_loop(suite, NULL, stalled_subscription_gets_every_event_later, 120, SETUPS);
    suite_add_loop(suite, NULL, each_publisher_keeps_its_order, 120, 2);
    suite_add_loop(suite, NULL, burst_from_a_handler_arrives_whole, 120, 2);
    suite_add(suite, NULL, local_delivery_continues_in_an_outage_after_an_overflow, 120);
    suite_add_loop(suite, NULL, closing_waits_for_reserved_events, 120, 2);
    suite_add(suite, NULL, closed_queue_keeps_its_reserved_events, 120);
    suite_add_loop(suite, NULL, reserved_events_that_nobody_takes_are_counted, 120, 2);
    suite_add(suite, NULL, batches_are_reserved, 120);
    suite_add_loop(suite, NULL, backlogs_share_three_times_queue_bytes, 120, 4);
    suite_add(suite, NULL, event_in_several_backlogs_counts_once, 120);
    suite_add_loop(suite, NULL, prefetching_backlog_has_the_ordinary_limits_for_local_events, 120,
                   2);
    suite_add_loop(suite, NULL, backlog_admits_one_event_for_each_that_it_finishes, 120, 2);
    suite_add_loop(suite, NULL, burst_of_a_handler_on_the_loop_blocks_no_later_call, 120, 2);
    suite_add(suite, NULL, time_without_calls_does_not_count_towards_a_stall, 120);
    suite_add(suite, NULL, job_waits_for_the_other_threads_of_its_pool, 120);
    suite_add_loop(suite, NULL, remote_events_are_admitted_by_the_backlogs_own_fill, 120, LOOP);
    suite_add_loop(suite, NULL, history_and_reserve_take_turns, 120, 5);
    suite_add_loop(suite, NULL, slow_receiver_sets_the_pace_of_jobs, 120, 4);
    suite_add(suite, NULL, jobs_do_not_pause_before_the_last_quarter, 120);
    suite_add(suite, NULL, abandoned_queue_pauses_jobs_once, 120);
    suite_add(suite, NULL, stages_do_not_pause_for_each_other, 120);
    return suite_run(suite, argc, argv);
}
