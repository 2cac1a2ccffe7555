/* it_shutdown.c - graceful shutdown: work that has started can finish, and nothing else starts. */
#include "base/clock.h"
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_libevent.h>
#include <event2/event.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 40000, EVENTS = 300, LENGTH = 5 };

#define open_bus(...) server_bus(server, "lease.ttl", "1m", __VA_ARGS__)

static struct server *server;
static evbus *bus;  /* the one that closes */
static evbus *peer; /* publishes its input and receives its output */
static evbus_queue *queue;
static evbus_sub *queue_sub;
static atomic_int started, refused, done, results, result_of[EVENTS];

static evbus *open_connected(void)
{
    evbus *opened = open_bus("workers", "2", NULL);
    expect_connected(opened, SOON);
    return opened;
}

static int on_result(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    atomic_fetch_add(&result_of[atoi(evbus_event_data(event, NULL))], 1);
    atomic_fetch_add(&results, 1);
    return 0;
}

static void start_peer(void)
{
    server = server_start(NULL);
    peer = open_connected();
    ck_assert_int_eq(evbus_sub_wait(bus_subscribe(peer, "result", NULL, on_result, NULL), SOON), 0);
}

static void stop_peer(void)
{
    bus_end(peer);
    server_free(server);
}

static void publish_input(evbus *from, const char *type, int count)
{
    for (int n = 0; n < count; n++) {
        char data[16];
        snprintf(data, sizeof data, "%d", n);
        bus_publish(from, type, data);
    }
}

static void *ask_if_closing(void *result)
{
    *(bool *)result = evbus_flush(bus, 0) == EVBUS_ECLOSED;
    return NULL;
}

/* Asks from a new thread, which has no work in progress. */
static bool is_closing(void *unused)
{
    pthread_t thread;
    bool closing = false;
    (void)unused;
    ck_assert_int_eq(pthread_create(&thread, NULL, ask_if_closing, &closing), 0);
    pthread_join(thread, NULL);
    return closing;
}

/* Returns when evbus_close() would have finished, unless it waits for the caller. */
static void work_into_close(void)
{
    atomic_fetch_add(&started, 1);
    ck_assert(until(is_closing, NULL, SOON));
    for (struct wait wait = watch_for(100); evbus_mode(bus) != EVBUS_MODE_CLOSED;)
        if (!wait_more(&wait))
            return;
}

static void close_when_started(int count)
{
    expect_count(&started, count, SOON);
    must(evbus_close(bus, SOON) == 0);
}

static int forward(evbus_sub *sub, evbus_event *event, void *type)
{
    static atomic_bool waited;
    (void)sub;
    if (!atomic_exchange(&waited, true))
        work_into_close();
    int rc = evbus_publish(bus, type, evbus_event_data(event, NULL));
    atomic_fetch_add(&refused, rc < 0);
    return rc < 0;
}

static void *forward_from_queue(void *unused)
{
    evbus_event *event;
    (void)unused;
    while (evbus_mode(bus) != EVBUS_MODE_CLOSED && evbus_queue_next(queue, -1, &event, NULL) > 0) {
        forward(NULL, event, "result");
        evbus_event_unref(event);
    }
    return NULL;
}

static void expect_each_result_once(void)
{
    expect_count(&results, EVENTS, SOON);
    for (int n = 0; n < EVENTS; n++)
        ck_assert_msg(result_of[n] == 1, "event %d has %d results", n, (int)result_of[n]);
}

static const struct stage {
    const char *pattern, *options;
    bool from_queue;
} stages[] = {
    {"input", "durable=d", false},
    {"input", "durable=d deliver=workers", false},
    {"input", "durable=d deliver=workers size=20", false},
    {"input", "durable=d claim=c deliver=workers", false},
    {"input", "leader=l", false},
    {"input", "leader=l deliver=workers", false},
    {"input", "group=g retries=0", false},
    {"glob:in*", "group=g retries=0 deliver=workers key=none", false},
    {"input", "durable=d", true},
    {"input", "group=g retries=0", true},
};

static void start_stage(const struct stage *stage, pthread_t *thread)
{
    bus = open_connected();
    if (stage->from_queue) {
        queue = evbus_queue_open(bus, NULL);
        queue_sub = evbus_queue_subscribe(queue, stage->pattern, stage->options, 0);
        must(queue_sub);
        ck_assert_int_eq(pthread_create(thread, NULL, forward_from_queue, NULL), 0);
    } else {
        bus_subscribe(bus, stage->pattern, stage->options, forward, "result");
    }
    expect_connected(bus, SOON);
}

static void stop_stage(const struct stage *stage, const pthread_t *thread)
{
    if (stage->from_queue) {
        pthread_join(*thread, NULL);
        evbus_unsubscribe(queue_sub);
        evbus_queue_free(queue);
    }
    bus_end(bus);
}

START_TEST(pipeline_survives_a_restart)
{
    pthread_t thread;
    start_peer();
    start_stage(&stages[_i], &thread);
    publish_input(peer, "input", EVENTS);
    ck_assert_int_eq(evbus_flush(peer, SOON), 0);
    close_when_started(1);
    stop_stage(&stages[_i], &thread);
    ck_assert_int_eq(refused, 0);
    start_stage(&stages[_i], &thread);
    expect_count(&results, EVENTS, SOON);
    close_when_started(1);
    stop_stage(&stages[_i], &thread);
    expect_each_result_once();
    stop_peer();
}
END_TEST

static const char *const deliveries[] = {"deliver=loop", "deliver=workers"};

START_TEST(local_pipeline_drains)
{
    static const char *const types[LENGTH] = {"a", "b", "c", "d", "result"};
    bus = bus_with("workers", "2", NULL);
    for (int i = 0; i + 1 < LENGTH; i++)
        bus_subscribe(bus, types[i], deliveries[(i + _i) % 2], forward, (void *)types[i + 1]);
    bus_subscribe(bus, "result", NULL, on_result, NULL);
    publish_input(bus, "a", EVENTS);
    close_when_started(1);
    ck_assert_int_eq(results, EVENTS);
    bus_end(bus);
}
END_TEST

static int forward_in_batch(evbus_sub *sub, evbus_event *event, void *user)
{
    evbus_event *next = evbus_event_new("middle");
    (void)sub, (void)event, (void)user;
    work_into_close();
    atomic_fetch_add(&refused, evbus_publish_event(bus, next, EVBUS_BATCH) < 0);
    evbus_event_unref(next);
    return 0;
}

static int publish_result(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    atomic_fetch_add(&refused, evbus_publish(bus, "result", "0") < 0);
    return 0;
}

static void *poll_now_and_then(void *unused)
{
    evbus_event *event;
    (void)unused;
    for (int rc = 0; rc >= 0; nap_us(20000)) {
        while ((rc = evbus_queue_next(queue, 0, &event, NULL)) == 1) {
            publish_result(NULL, event, NULL);
            evbus_event_unref(event);
        }
        atomic_fetch_add(&done, 1);
    }
    return NULL;
}

static const struct second_stage {
    const char *mode, *pattern, *options; /* no options: a queue */
} second_stages[] = {
    {"redis-only", "middle", "deliver=loop"},
    {"hybrid", "middle", "claim=c"},
    {"hybrid", "middle", "from=1m"},
    {"hybrid", "middle", NULL},
    {"hybrid", "middle.batch", "deliver=loop"},
};

START_TEST(event_published_during_close_reaches_a_local_stage)
{
    const struct second_stage *stage = &second_stages[_i];
    atomic_int caught_up = 0;
    pthread_t thread;
    start_peer();
    bus = open_bus("bus.mode", stage->mode, NULL);
    queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub =
        stage->options ? evbus_subscribe(bus, stage->pattern, stage->options, publish_result, NULL)
                       : evbus_queue_subscribe(queue, stage->pattern, NULL, 0);
    bus_subscribe(bus, "input", "durable=d deliver=workers",
                  strstr(stage->pattern, "batch") ? forward_in_batch : forward, "middle");
    bus_subscribe(bus, "marker", "from=1m", handle_count, &caught_up);
    ck_assert_int_eq(pthread_create(&thread, NULL, poll_now_and_then, NULL), 0);
    expect_connected(bus, SOON);
    bus_publish(peer, "marker", NULL);
    expect_count(&caught_up, 1, SOON);
    expect_count(&done, 1, SOON);
    bus_publish(peer, "input", "0");
    close_when_started(1);
    pthread_join(thread, NULL);
    ck_assert_int_eq(refused, 0);
    expect_count(&results, 1, SOON);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    stop_peer();
}
END_TEST

static int forward_at_once(evbus_sub *sub, evbus_event *event, void *type)
{
    (void)sub;
    atomic_fetch_add(&started, 1);
    nap_us(500);
    atomic_fetch_add(&refused, evbus_publish(bus, type, evbus_event_data(event, NULL)) < 0);
    return 0;
}

static int count_in_order(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    ck_assert_int_eq(atoi(evbus_event_data(event, NULL)), atomic_fetch_add(&results, 1));
    return 0;
}

/* The later stages receive their own bus's events through Redis, so some are always in transit. */
START_TEST(own_events_in_transit_arrive_in_order)
{
    const char *options = _i % 2 ? "from=1m" : "deliver=loop";
    char first[64];
    snprintf(first, sizeof first, "durable=d %s", deliveries[_i / 2]);
    server = server_start(NULL);
    peer = open_connected();
    bus = open_bus("bus.mode", _i % 2 ? "hybrid" : "redis-only", NULL);
    bus_subscribe(bus, "input", first, forward_at_once, "middle");
    bus_subscribe(bus, "middle", options, forward_at_once, "last");
    bus_subscribe(bus, "last", options, count_in_order, NULL);
    expect_connected(bus, SOON);
    bus_publish(peer, "input", "0");
    expect_count(&results, 1, SOON);
    for (int n = 1; n < EVENTS; n++) {
        char data[16];
        snprintf(data, sizeof data, "%d", n);
        bus_publish(peer, "input", data);
    }
    close_when_started(20);
    ck_assert_int_eq(refused, 0);
    ck_assert_int_eq(2 * results, started);
    bus_end(bus);
    stop_peer();
}
END_TEST

static int batch_and_stay(evbus_sub *sub, evbus_event *event, void *batches)
{
    forward_in_batch(sub, event, NULL);
    expect_count(batches, 1, SOON);
    return 0;
}

/* Positions are still saved meanwhile, and closing may be cut short by evbus_free(). */
START_TEST(batch_is_sent_while_handlers_still_run)
{
    atomic_int batches = 0;
    start_peer();
    bus_subscribe(peer, "middle.batch", NULL, handle_count, &batches);
    expect_connected(peer, SOON);
    bus = open_bus("batch.interval", "1h", NULL);
    bus_subscribe(bus, "input", "deliver=workers", batch_and_stay, &batches);
    bus_publish(bus, "input", NULL);
    close_when_started(1);
    bus_end(bus);
    stop_peer();
}
END_TEST

static void *use_two_queues(void *second)
{
    evbus_event *event, *other;
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &event, NULL), 1);
    while (evbus_queue_next(second, 0, &other, NULL) == 1)
        evbus_event_unref(other);
    forward(NULL, event, "result");
    evbus_event_unref(event);
    return NULL;
}

START_TEST(consumer_of_two_queues_can_publish)
{
    pthread_t thread;
    bus = bus_with(NULL);
    queue = evbus_queue_open(bus, NULL);
    evbus_queue *second = evbus_queue_open(bus, NULL);
    evbus_sub *subs[] = {evbus_queue_subscribe(queue, "input", NULL, 0),
                         evbus_queue_subscribe(second, "other", NULL, 0)};
    bus_subscribe(bus, "result", NULL, on_result, NULL);
    bus_publish(bus, "other", NULL);
    bus_publish(bus, "input", "0");
    ck_assert_int_eq(pthread_create(&thread, NULL, use_two_queues, second), 0);
    close_when_started(1);
    pthread_join(thread, NULL);
    ck_assert_int_eq(results, 1);
    evbus_unsubscribe(subs[0]);
    evbus_unsubscribe(subs[1]);
    evbus_queue_free(second);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

static void *publish_one(void *unused)
{
    (void)unused;
    bus_publish(bus, "input", "0");
    return NULL;
}

START_TEST(inline_handler_on_another_thread_can_publish)
{
    pthread_t thread;
    start_peer();
    bus = open_connected();
    bus_subscribe(bus, "input", "deliver=inline", forward, "result");
    ck_assert_int_eq(pthread_create(&thread, NULL, publish_one, NULL), 0);
    close_when_started(1);
    pthread_join(thread, NULL);
    ck_assert_int_eq(refused, 0);
    expect_count(&results, 1, SOON);
    bus_end(bus);
    stop_peer();
}
END_TEST

static int answer(evbus_sub *sub, evbus_event *request, void *slow)
{
    evbus_event *reply = evbus_event_new("answer");
    (void)sub;
    if (slow)
        work_into_close();
    int rc = evbus_reply(bus, request, reply);
    evbus_event_unref(reply);
    return rc;
}

static void *answer_from_queue(void *unused)
{
    evbus_event *request;
    (void)unused;
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &request, NULL), 1);
    evbus_event_unref(evbus_event_ref(request)); /* not the last reference */
    answer(NULL, request, "slow");
    evbus_event_unref(request);
    return NULL;
}

static void on_reply(evbus_event *reply, int error, void *user)
{
    (void)reply, (void)user;
    atomic_fetch_add(&results, error == 0);
}

START_TEST(request_in_progress_is_answered)
{
    pthread_t thread;
    bool from_queue = _i == 2;
    start_peer();
    bus = open_connected();
    queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = from_queue ? evbus_queue_subscribe(queue, "ask", NULL, 0)
                                : evbus_subscribe(bus, "ask", deliveries[_i], answer, "slow");
    ck_assert_int_eq(evbus_sub_wait(sub, SOON), 0);
    if (from_queue)
        ck_assert_int_eq(pthread_create(&thread, NULL, answer_from_queue, NULL), 0);
    evbus_event *request = evbus_event_new("ask");
    ck_assert_int_eq(evbus_request_async(peer, request, "timeout=1m", on_reply, NULL), 0);
    close_when_started(1);
    expect_count(&results, 1, SOON);
    if (from_queue)
        pthread_join(thread, NULL);
    evbus_event_unref(request);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    stop_peer();
}
END_TEST

static int use_the_bus(evbus_sub *sub, evbus_event *event, void *user)
{
    evbus_event *request = evbus_event_new("ask"), *batched = evbus_event_new("note");
    evbus_event *scheduled = evbus_event_new("result");
    (void)sub, (void)event, (void)user;
    work_into_close();
    evbus_event *reply = evbus_request(bus, request, SOON);
    must(reply);
    ck_assert_int_eq(evbus_claim(bus, "key", 0, SOON), 1);
    ck_assert_int_eq(evbus_flush(bus, SOON), 0);
    ck_assert_int_eq(evbus_publish_event(bus, batched, EVBUS_BATCH), EVBUS_SENT_BATCH);
    ck_assert_int_eq(evbus_event_set_json(scheduled, "0", 1), 0);
    ck_assert_int_eq(evbus_event_set_delay(scheduled, 50), 0);
    ck_assert_int_gt(evbus_publish_event(bus, scheduled, 0), 0);
    ck_assert_ptr_null(evbus_subscribe(bus, "late", NULL, on_result, NULL));
    ck_assert_int_eq(evbus_last_code(), EVBUS_ECLOSED);
    evbus_event_unref(scheduled);
    evbus_event_unref(batched);
    evbus_event_unref(reply);
    evbus_event_unref(request);
    return 0;
}

START_TEST(handler_can_request_claim_batch_and_schedule)
{
    atomic_int batches = 0;
    start_peer();
    bus_subscribe(peer, "note.batch", NULL, handle_count, &batches);
    expect_connected(peer, SOON);
    bus = open_connected();
    bus_subscribe(bus, "ask", NULL, answer, NULL);
    bus_subscribe(bus, "input", "deliver=workers", use_the_bus, NULL);
    bus_publish(bus, "input", NULL);
    close_when_started(1);
    expect_count(&batches, 1, SOON);
    bus_end(bus);
    bus = open_connected(); /* a bus looks for scheduled events when it connects */
    expect_count(&results, 1, SOON);
    bus_end(bus);
    stop_peer();
}
END_TEST

static int publish_again(evbus_sub *sub, evbus_event *event, void *flags)
{
    char type[32];
    int n = atomic_fetch_add(&started, 1);
    (void)sub;
    snprintf(type, sizeof type, "tick.%d",
             strcmp(evbus_event_type(event), "tick.0") ? n % 9 + 1 : 0);
    evbus_event *next = evbus_event_new(type);
    evbus_publish_event(bus, next, *(int *)flags);
    evbus_event_unref(next);
    nap_us(1000);
    return 0;
}

static int no_flags;

static void *publish_again_from_queue(void *unused)
{
    evbus_event *event;
    (void)unused;
    while (evbus_queue_next(queue, -1, &event, NULL) > 0) {
        publish_again(NULL, event, &no_flags);
        evbus_event_unref(event);
    }
    return NULL;
}

static const struct cycle {
    const char *first, *options;
    int flags;
} cycles[] = {
    {"tick.0", "deliver=loop", 0},
    {"tick.1", "deliver=loop", 0},
    {"tick.1", "deliver=workers", 0},
    {"tick.1", "deliver=workers", EVBUS_BATCH},
    {"tick.1", "deliver=workers", EVBUS_REDIS_ONLY},
    {"tick.1", "deliver=workers from=1m", 0},
    {"tick.1", "deliver=workers durable=d", 0},
    {"tick.1", "deliver=workers leader=l", 0},
    {"tick.1", "deliver=workers claim=c", 0},
    {"tick.1", "deliver=workers poll=10ms when=always", 0},
};

START_TEST(handler_that_publishes_to_itself_does_not_block_close)
{
    server = server_start(NULL);
    const struct cycle *cycle = &cycles[_i / 2];
    bus = open_bus("batch.events", "1", "bus.mode", _i % 2 ? "redis-only" : "hybrid", NULL);
    bus_subscribe(bus, "tick.>", cycle->options, publish_again, (void *)&cycle->flags);
    expect_connected(bus, SOON);
    bus_publish(bus, cycle->first, NULL);
    close_when_started(20);
    bus_end(bus);
    server_free(server);
}
END_TEST

static evbus_sub *open_queue(const char *pattern, const char *options)
{
    log_watch(bus);
    queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, pattern, options, 0);
    must(evbus_sub_wait(sub, SOON) == 0);
    return sub;
}

static void end_queue(evbus_sub *sub, pthread_t thread)
{
    atomic_store(&done, 1);
    pthread_join(thread, NULL);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}

START_TEST(consumer_that_publishes_to_itself_does_not_block_close)
{
    pthread_t thread;
    bus = bus_with(NULL);
    evbus_sub *sub = open_queue("tick.>", NULL);
    ck_assert_int_eq(pthread_create(&thread, NULL, publish_again_from_queue, NULL), 0);
    bus_publish(bus, "tick.0", NULL);
    close_when_started(20);
    ck_assert_int_eq(log_count("taken from a queue"), 0);
    end_queue(sub, thread);
}
END_TEST

static void *take_one_and_idle(void *keeps)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &event, NULL), 1);
    if (!keeps)
        evbus_event_unref(event);
    atomic_fetch_add(&started, 1);
    expect_count(&done, 1, 2 * SOON);
    ck_assert_int_eq(evbus_publish(bus, "late", NULL), EVBUS_ECLOSED);
    if (keeps)
        evbus_event_unref(event);
    return NULL;
}

enum { RELEASES_ITS_EVENT, KEEPS_ITS_EVENT, LEAVES_ONE_QUEUED, IDLE_CONSUMERS };

static evbus_sub *start_idle_consumer(int kind, pthread_t *thread)
{
    void *keeps = kind == KEEPS_ITS_EVENT ? "yes" : NULL;
    bus = bus_with(NULL);
    evbus_sub *sub = open_queue("input", NULL);
    ck_assert_int_eq(pthread_create(thread, NULL, take_one_and_idle, keeps), 0);
    publish_input(bus, "input", kind == LEAVES_ONE_QUEUED ? 2 : 1);
    expect_count(&started, 1, SOON);
    return sub;
}

START_TEST(idle_consumer_does_not_make_close_fail)
{
    pthread_t thread;
    bool keeps = _i == KEEPS_ITS_EVENT;
    evbus_sub *sub = start_idle_consumer(_i, &thread);
    if (keeps) {
        evbus_close(bus, 200); /* limits the wait for consumers */
        expect_mode(bus, EVBUS_MODE_CLOSED, SOON);
    }
    ck_assert_int_eq(evbus_close(bus, SOON), 0);
    ck_assert_int_eq(log_count("taken from a queue"), keeps);
    end_queue(sub, thread);
}
END_TEST

/* The wait for the consumer leaves enough of the timeout for the remaining steps. */
START_TEST(close_gives_up_an_idle_consumer_in_time)
{
    pthread_t thread;
    bool keeps = _i == KEEPS_ITS_EVENT;
    evbus_sub *sub = start_idle_consumer(_i, &thread);
    evbus_close(bus, 0);
    ck_assert_int_eq(evbus_close(bus, keeps ? 3000 : SOON), 0);
    ck_assert_int_eq(log_count("taken from a queue"), keeps);
    end_queue(sub, thread);
}
END_TEST

static atomic_llong clock_us;

static int64_t read_clock(void)
{
    return clock_us;
}

static void run_briefly(struct event_base *base)
{
    event_base_loopexit(base, &(struct timeval){.tv_usec = 50000});
    event_base_dispatch(base);
}

static void forward_next(bool explicit)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
    ck_assert_str_eq(evbus_event_type(event), "input");
    bus_publish(bus, "result", evbus_event_data(event, NULL));
    if (explicit)
        ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
}

static void on_closed(int result, void *user)
{
    (void)user;
    ck_assert_int_eq(result, 0);
    atomic_store(&done, 1);
}

/* The whole process is suspended for five seconds while its consumer is between two events. */
START_TEST(suspended_consumer_has_not_stopped)
{
    struct event_base *base = event_base_new();
    clock_us = now_us();
    evb_clock_set(NULL, read_clock);
    bus = evbus_open_on(base, NULL);
    queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "input", _i ? "ack=explicit" : NULL, 0);
    bus_subscribe(bus, "result", NULL, on_result, NULL);
    publish_input(bus, "input", 2);
    ck_assert_int_eq(evbus_close_async(bus, SOON, on_closed, NULL), 0);
    forward_next(_i);
    run_briefly(base);
    clock_us += 5000000;
    run_briefly(base);
    forward_next(_i);
    for (struct wait wait = wait_for(SOON); !done; run_briefly(base))
        ck_assert(wait_more(&wait));
    ck_assert_int_eq(results, 2);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    event_base_free(base);
}
END_TEST

static void *keep_one_and_publish(void *unused)
{
    evbus_event *event;
    (void)unused;
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &event, NULL), 1);
    atomic_fetch_add(&started, 1);
    while (evbus_publish(bus, "other", NULL) != EVBUS_ECLOSED)
        nap_us(50);
    evbus_event_unref(event);
    return NULL;
}

START_TEST(consumer_that_never_stops_publishing_is_refused)
{
    pthread_t thread;
    server = server_start(NULL);
    bus = open_bus("bus.mode", "redis-only", NULL);
    evbus_sub *sub = open_queue("input", NULL);
    ck_assert_int_eq(pthread_create(&thread, NULL, keep_one_and_publish, NULL), 0);
    bus_publish(bus, "input", NULL);
    expect_count(&started, 1, SOON);
    evbus_close(bus, 200);
    expect_mode(bus, EVBUS_MODE_CLOSED, SOON);
    ck_assert_int_eq(log_count("taken from a queue"), 1);
    end_queue(sub, thread);
    server_free(server);
}
END_TEST

static void *take_one_for_each_wakeup(void *unused)
{
    struct pollfd readable = {.fd = evbus_queue_fd(queue), .events = POLLIN};
    evbus_event *event;
    int rc;
    (void)unused;
    while (poll(&readable, 1, -1) == 1 && (rc = evbus_queue_next(queue, 0, &event, NULL)) >= 0)
        if (rc == 1) {
            evbus_event_unref(event);
            atomic_fetch_add(&started, 1);
        }
    return NULL;
}

START_TEST(polling_consumer_is_woken_to_finish)
{
    pthread_t thread;
    server = server_start(NULL);
    bus = open_connected();
    evbus_sub *sub = open_queue("input", "durable=d");
    ck_assert_int_eq(pthread_create(&thread, NULL, take_one_for_each_wakeup, NULL), 0);
    bus_publish(bus, "input", NULL);
    close_when_started(1);
    ck_assert_int_eq(log_count("taken from a queue"), 0);
    end_queue(sub, thread);
    server_free(server);
}
END_TEST

static int watch_other_bus(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    atomic_fetch_add(&refused, evbus_publish(bus, "result", "0") == EVBUS_ECLOSED);
    return 0;
}

static int let_others_try(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    work_into_close();
    bus_publish(peer, "try", NULL);
    expect_count(&refused, 1, SOON);
    return 0;
}

START_TEST(handler_of_another_bus_is_refused)
{
    peer = bus_with(NULL);
    bus = bus_with(NULL);
    bus_subscribe(peer, "try", NULL, watch_other_bus, NULL);
    bus_subscribe(bus, "input", "deliver=workers", let_others_try, NULL);
    bus_publish(bus, "input", NULL);
    close_when_started(1);
    ck_assert_int_eq(refused, 1);
    bus_end(peer);
    bus_end(bus);
}
END_TEST

/* Redis fails after closing has begun: the follow-up event waits in the file. */
START_TEST(close_does_not_wait_for_redis_with_an_outbox_file)
{
    char path[200];
    start_peer();
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    bus = open_bus("outbox.file", path, NULL);
    bus_subscribe(bus, "input", "deliver=workers", forward, "result");
    expect_connected(bus, SOON);
    server_stop(server);
    bus_publish(bus, "input", "0");
    expect_count(&started, 1, SOON);
    ck_assert_int_eq(evbus_close(bus, 50), EVBUS_ETIMEDOUT);
    server_kill(server);
    expect_mode(peer, EVBUS_MODE_DEGRADED, SOON);
    close_when_started(1);
    bus_end(bus);
    server_run(server);
    expect_connected(peer, SOON);
    bus = open_bus("outbox.file", path, NULL);
    expect_count(&results, 1, SOON);
    bus_end(bus);
    stop_peer();
}
END_TEST

static const char *const stored[] = {"group=g", "durable=d", "leader=l"};

START_TEST(wait_connected_waits_until_redis_has_the_subscription)
{
    server = server_start(NULL);
    for (int round = 0; round < 20; round++) {
        char pattern[32], options[32];
        snprintf(pattern, sizeof pattern, "t%d.*", round);
        snprintf(options, sizeof options, "%s%d", stored[_i], round);
        bus = open_bus(NULL);
        evbus_sub *sub = bus_subscribe(bus, pattern, options, handle_count, &results);
        struct wait wait = wait_for(SOON);
        while (evbus_wait_connected(bus, round % 2 ? 0 : SOON) != 0)
            ck_assert(wait_more(&wait));
        must(evbus_sub_wait(sub, 0) == 0);
        pattern[strlen(pattern) - 1] = 'x';
        publish_input(bus, pattern, 10);
        expect_count(&results, 10 * (round + 1), SOON);
        bus_end(bus);
    }
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("shutdown");
    TCase *tests = tcase_create("shutdown");
    suite_add_tcase(suite, tests);
    suite_set_timeout(tests, 120);
    tcase_add_loop_test(tests, pipeline_survives_a_restart, 0, sizeof stages / sizeof *stages);
    tcase_add_loop_test(tests, local_pipeline_drains, 0, 2);
    tcase_add_loop_test(tests, event_published_during_close_reaches_a_local_stage, 0,
                        sizeof second_stages / sizeof *second_stages);
    tcase_add_loop_test(tests, own_events_in_transit_arrive_in_order, 0, 4);
    tcase_add_test(tests, batch_is_sent_while_handlers_still_run);
    tcase_add_test(tests, consumer_of_two_queues_can_publish);
    tcase_add_test(tests, inline_handler_on_another_thread_can_publish);
    tcase_add_loop_test(tests, request_in_progress_is_answered, 0, 3);
    tcase_add_test(tests, handler_can_request_claim_batch_and_schedule);
    tcase_add_loop_test(tests, handler_that_publishes_to_itself_does_not_block_close, 0,
                        2 * sizeof cycles / sizeof *cycles);
    tcase_add_test(tests, consumer_that_publishes_to_itself_does_not_block_close);
    tcase_add_loop_test(tests, idle_consumer_does_not_make_close_fail, 0, IDLE_CONSUMERS);
    tcase_add_loop_test(tests, suspended_consumer_has_not_stopped, 0, 2);
    tcase_add_test(tests, consumer_that_never_stops_publishing_is_refused);
    tcase_add_test(tests, polling_consumer_is_woken_to_finish);
    tcase_add_test(tests, handler_of_another_bus_is_refused);
    tcase_add_test(tests, close_does_not_wait_for_redis_with_an_outbox_file);
    tcase_add_loop_test(tests, wait_connected_waits_until_redis_has_the_subscription, 0, 3);
    TCase *realtime = suite_realtime(tcase_create("realtime"));
    suite_add_tcase(suite, realtime);
    suite_set_timeout(realtime, 120);
    tcase_add_loop_test(realtime, close_gives_up_an_idle_consumer_in_time, 0, IDLE_CONSUMERS);
    return suite_run(suite, argc, argv);
}
