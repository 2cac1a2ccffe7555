/*
 * it_chain.c - an input is acknowledged only when the events that its handler published are safe,
 * and a subscription starts events no faster than Redis accepts those.
 *
 * Most tests publish the follow-ups on a second bus, whose server is down. The input's own Redis
 * then works, so nothing but the guarantee keeps the input from being acknowledged.
 */
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>

enum { INPUTS_MAX = 256, PULL_MOST = 4 };

static const struct worker {
    const char *options;
    int pull; /* events that one call takes from a queue; 0: it has a handler */
} workers[] = {
    {"group=g", 0},
    {"group=g deliver=workers key=none timeout=10s", 0},
    {"group=g", 1},
    {"group=g ack=call", PULL_MOST},
    {"group=g ack=explicit concurrency=4 key=none", 1},
    {"claim=c from=all", 0},
    {"claim=c durable=d deliver=workers key=none", 0},
    {"claim=c from=all ack=explicit", 1},
    {"durable=d", 0},
    {"durable=d deliver=inline", 0},
    {"durable=d deliver=workers", 0},
    {"durable=d", PULL_MOST},
    {"durable=d ack=explicit batch=2", 1},
    {"leader=l", 0},
    {"leader=l ack=explicit", 1},
};
enum { WORKERS = sizeof workers / sizeof *workers };

static const char *const kinds[] = {"group=g", "claim=c from=all", "durable=d", "leader=l"};
enum { KINDS = sizeof kinds / sizeof *kinds };

static const struct refusal {
    const char *options, *key, *value;
    int result; /* of the handler whose follow-up the outbox refuses */
    int calls;
} refusals[] = {
    {"durable=d", "outbox.full", "reject", -1, 2},
    {"durable=d deliver=workers", "publish.wait", "1ms", -1, 2},
    {"leader=l", "outbox.full", "reject", -1, 2},
    {"durable=d", NULL, NULL, -1, 2},
    {"group=g retries=0 deliver=workers", NULL, NULL, -1, 2},
    {"durable=d", "outbox.full", "reject", 0, 1}, /* it has dealt with the refusal */
};
enum { REFUSALS = sizeof refusals / sizeof *refusals };

static const struct refusal *refusal; /* NULL: the handler ignores EVBUS_EPARTIAL */
static struct server *server, *far;
static evbus *bus, *target; /* `target` gets the follow-ups, and may be `bus` */
static evbus_sub *sub;
static evbus_queue *queue;
static pthread_t consumer;
static const struct worker *worker;
static atomic_int fan_out;
static int (*publish)(evbus_event *input);
static atomic_int calls, calls_of[INPUTS_MAX];
static const char *warning; /* part of the expected line */

static int publish_plain(evbus_event *input)
{
    (void)input;
    return evbus_publish(target, "next", "{}");
}

static int publish_with(evbus_event *input, int flags, int ttl_ms)
{
    evbus_event *next = evbus_event_new("next");
    ck_assert_int_eq(evbus_event_set_input(next, input), 0);
    ck_assert_int_eq(evbus_event_set_ttl(next, ttl_ms), 0);
    int rc = evbus_publish_event(target, next, flags);
    evbus_event_unref(next);
    return rc;
}

static int publish_for(evbus_event *input)
{
    return publish_with(input, 0, 0);
}

static int handle(evbus_sub *of, evbus_event *input, void *user)
{
    (void)of, (void)user;
    int rc = 0;
    for (int i = 0; i < fan_out && (rc >= 0 || (rc == EVBUS_EPARTIAL && !refusal)); i++)
        rc = publish(input);
    must(rc >= 0 || rc == EVBUS_EPARTIAL || (rc == EVBUS_EFULL && refusal));
    atomic_fetch_add(&calls_of[strtol(evbus_event_data(input, NULL), NULL, 10)], 1);
    atomic_fetch_add(&calls, 1);
    return rc < 0 && refusal ? refusal->result : 0;
}

static void *consume(void *unused)
{
    evbus_event *events[PULL_MOST];
    bool acks = strstr(worker->options, "ack=") != NULL;
    for (int n; (n = evbus_queue_next_many(queue, -1, events, NULL, worker->pull)) > 0;)
        for (int i = 0; i < n; i++) {
            if (!strcmp(evbus_event_type(events[i]), "job"))
                handle(NULL, events[i], NULL);
            if (acks)
                evbus_event_ack(events[i]);
            evbus_event_unref(events[i]);
        }
    return unused;
}

static void start(const struct worker *which, evbus *on)
{
    worker = which;
    bus = on;
    log_watch(bus);
    queue = worker->pull ? evbus_queue_open(bus, NULL) : NULL;
    sub = queue ? evbus_queue_subscribe(queue, "job", worker->options, 0)
                : evbus_subscribe(bus, "job", worker->options, handle, NULL);
    must_confirm(sub);
    if (queue)
        ck_assert_int_eq(pthread_create(&consumer, NULL, consume, NULL), 0);
}

static void stop(void)
{
    must(evbus_close(bus, suite_patience(SOON)) == 0);
    if (queue)
        pthread_join(consumer, NULL);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}

static evbus *open_bus(const char *key, const char *value)
{
    return server_bus(server, "bus.mode", "hybrid", "workers", "4", "lease.ttl", "1m", key, value,
                      NULL);
}

static evbus *open_unreachable(const char *key, const char *value)
{
    far = server_plan(false, "");
    return server_bus(far, "bus.mode", "hybrid", "reconnect.backoff.max", "100ms", key, value,
                      NULL);
}

static void send_inputs(int from, int to)
{
    evbus *sender = server_bus(server, NULL);
    for (int i = from; i < to; i++) {
        char number[16];
        snprintf(number, sizeof number, "%d", i);
        bus_publish(sender, "job", number);
    }
    ck_assert_int_eq(evbus_flush(sender, suite_patience(SOON)), 0);
    bus_end(sender);
}

/* A new process handles what is unacknowledged, and then one more input, which is not counted. */
static void restart(const struct worker *which, int inputs)
{
    struct worker serial = {which->options, which->pull};
    fan_out = 0;
    start(&serial, open_bus("workers", "1"));
    send_inputs(inputs, inputs + 1);
    expect_count(&calls_of[inputs], 1, SOON);
    stop();
}

static void expect_each(int inputs, int times)
{
    for (int i = 0; i < inputs; i++)
        ck_assert_msg(calls_of[i] == times, "input %d ran %d times, not %d", i, calls_of[i], times);
}

static bool health_says(void *text)
{
    char *json = evbus_health_json(bus);
    bool says = strstr(json, text) != NULL;
    evbus_string_free(json);
    return says;
}

static void set_up(void)
{
    server = server_start("");
    far = NULL;
    fan_out = 1;
    publish = publish_for;
    warning = NULL;
    refusal = NULL;
    calls = 0;
    log_clear();
    for (int i = 0; i < INPUTS_MAX; i++)
        calls_of[i] = 0;
}

static void tear_down(void)
{
    if (far) {
        bus_end(target);
        server_free(far);
    }
    server_free(server);
}

/* ---- the guarantee ---- */

START_TEST(input_with_unsent_follow_ups_is_redelivered)
{
    target = open_unreachable(NULL, NULL);
    start(&(struct worker){kinds[_i], 0}, open_bus(NULL, NULL));
    send_inputs(0, 3);
    expect_count(&calls, 3, SOON);
    stop();
    restart(&(struct worker){kinds[_i], 0}, 3);
    expect_each(3, 2);
}
END_TEST

/* Also without the input being named: the thread identifies it. */
START_TEST(handler_and_consumer_need_not_name_the_input)
{
    if (strstr(workers[_i].options, "explicit") == NULL)
        publish = publish_plain;
    /* Calls start until it is half full, so the other half must hold the output of four inputs. */
    start(&workers[_i], target = open_bus("outbox.events", "32"));
    fan_out = 3;
    send_inputs(0, 200);
    expect_count(&calls, 200, SOON);
    expect_stat(bus, "acked", 600, SOON);
    ck_assert_int_eq(evbus_stat(bus, "evicted"), 0);
    stop();
    restart(&workers[_i], 200);
    expect_each(200, 1);
}
END_TEST

START_TEST(unsubscribing_keeps_the_lease_until_follow_ups_are_safe)
{
    struct worker kind = {kinds[_i], 0};
    target = open_unreachable(NULL, NULL);
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 3);
    expect_count(&calls, 3, SOON);
    evbus_unsubscribe(sub);
    sub = NULL;
    server_run(far);
    expect_stat(target, "acked", 3, SOON);
    stop();
    restart(&kind, 3);
    expect_each(3, 1);
}
END_TEST

START_TEST(successor_in_the_same_process_waits_for_the_checkpoint)
{
    static const char *const holders[] = {"durable=d", "leader=l"};
    target = open_unreachable(NULL, NULL);
    start(&(struct worker){holders[_i], 0}, open_bus("lease.ttl", "10m"));
    send_inputs(0, 3);
    expect_count(&calls, 3, SOON);
    evbus_unsubscribe(sub);
    sub = evbus_subscribe(bus, "job", holders[_i], handle, NULL);
    send_inputs(3, 4);
    ck_assert(!watch_count(&calls, 4, 100));
    server_run(far);
    must_confirm(sub);
    expect_count(&calls_of[3], 1, SOON);
    stop();
    expect_each(4, 1);
}
END_TEST

/* Far more inputs than the first window. */
START_TEST(waiting_inputs_leave_the_window)
{
    target = open_unreachable(NULL, NULL);
    start(&(struct worker){kinds[_i], 0}, open_bus(NULL, NULL));
    for (int i = 0; i < 250; i += 10) { /* slowly, so that the window does not grow */
        send_inputs(i, i + 10);
        expect_count(&calls, i + 10, SOON);
    }
    server_run(far);
    expect_stat(target, "acked", 250, SOON);
    stop();
}
END_TEST

START_TEST(waiting_job_neither_times_out_nor_is_taken_over)
{
    target = open_unreachable("outbox.age", "50ms");
    start(&(struct worker){"group=g timeout=1s", 0}, open_bus("group.reclaim", "1s"));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    evbus *peer = open_bus("group.reclaim", "1s");
    bus_subscribe(peer, "job", "group=g", handle, NULL);
    ck_assert(!watch_count(&calls, 2, 2500));
    ck_assert_int_eq(evbus_stat(bus, "group_acks"), 0);
    server_run(far);
    expect_stat(bus, "group_acks", 1, SOON);
    ck_assert_int_eq(evbus_stat(target, "acked"), 1);
    ck_assert_int_eq(evbus_stat(bus, "failed"), 0);
    bus_end(peer);
    stop();
}
END_TEST

static int publish_for_first(evbus_event *input)
{
    return strcmp(evbus_event_data(input, NULL), "0") ? 0 : publish_for(input);
}

START_TEST(job_waits_only_for_its_own_follow_ups)
{
    target = open_unreachable(NULL, NULL);
    publish = publish_for_first;
    start(workers, open_bus(NULL, NULL));
    send_inputs(0, 5);
    expect_stat(bus, "group_acks", 4, SOON);
    ck_assert(until(health_says, "job: 1 handled event stays unacknowledged", SOON));
    server_run(far);
    expect_stat(bus, "group_acks", 5, SOON);
    stop();
}
END_TEST

/* Health reports the wait after five seconds, in which no other job may start. */
START_TEST(waiting_jobs_count_towards_size)
{
    target = open_unreachable(NULL, NULL);
    struct worker kind = {"group=g size=3", 0};
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 10);
    ck_assert(until(health_says, "handled events stay unacknowledged", SOON));
    ck_assert_int_eq(calls, 3);
    server_run(far);
    expect_stat(bus, "group_acks", 10, SOON);
    stop();
    expect_each(10, 1);
}
END_TEST

START_TEST(completed_cause_does_not_replace_the_input)
{
    evbus_event *jobs[2], *next = evbus_event_new("next");
    target = open_unreachable(NULL, NULL);
    bus = open_bus(NULL, NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job", "group=g ack=call", 0);
    must_confirm(sub);
    send_inputs(0, 2);
    for (int i = 0; i < 2; i++)
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &jobs[i], NULL), 1);
    ck_assert_int_eq(evbus_event_ack(jobs[0]), 0);
    ck_assert_int_eq(evbus_event_set_input(next, jobs[1]), 0);
    ck_assert_int_eq(evbus_event_set_cause(next, jobs[0]), 0);
    ck_assert_int_ge(evbus_publish_event(target, next, 0), 0);
    evbus_event_unref(next);
    ck_assert_int_eq(evbus_events_finish(jobs, 2), 0);
    server_kill(server);
    ck_assert(until(health_says, "1 handled event stays unacknowledged", SOON));
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

/* The second call does not fit beside the follow-ups of the first. */
START_TEST(input_is_redelivered_after_an_overflow)
{
    struct worker kind = {kinds[_i], 0};
    target = open_unreachable("outbox.events", "20");
    fan_out = 9;
    warning = "together overflowed the outbox";
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    fan_out = 15;
    send_inputs(1, 2);
    expect_count(&calls, 2, SOON);
    expect_stat(target, "evicted", 4, SOON);
    server_run(far);
    expect_count(&calls_of[1], 2, SOON);
    expect_stat(target, "acked", 20 + 15, SOON);
    stop();
    ck_assert_int_eq(log_count(warning), 1);
    restart(&kind, 2);
    ck_assert_int_eq(calls_of[0], 1);
    ck_assert_int_eq(calls_of[1], 2);
}
END_TEST

/* The same with an outbox that refuses events. */
START_TEST(input_is_redelivered_if_a_refusal_fails_its_handler)
{
    refusal = &refusals[_i];
    struct worker kind = {refusal->options, 0};
    far = server_plan(false, "");
    target = server_bus(far, "bus.mode", "hybrid", "reconnect.backoff.max", "100ms",
                        "outbox.events", "20", refusal->key, refusal->value, NULL);
    fan_out = 9;
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    fan_out = 15;
    send_inputs(1, 2);
    expect_count(&calls, 2, SOON);
    server_run(far);
    expect_stat(target, "acked", 20 + 15 * (refusal->calls - 1), SOON);
    stop();
    restart(&kind, 2);
    ck_assert_int_eq(calls_of[0], 1);
    ck_assert_int_eq(calls_of[1], refusal->calls);
}
END_TEST

START_TEST(refused_call_that_alone_overflows_is_not_repeated)
{
    refusal = refusals;
    struct worker kind = {"durable=d retries=0", 0}; /* it is an ordinary failure */
    fan_out = 50;
    target = server_bus(server, "outbox.events", "20", refusal->key, refusal->value, NULL);
    start(&kind, target);
    send_inputs(0, 1);
    expect_stat(bus, "failed", 1, SOON);
    stop();
    restart(&kind, 1);
    expect_each(1, 1);
}
END_TEST

START_TEST(follow_ups_expire_during_close_and_the_input_stays)
{
    struct worker kind = {"group=g", 0};
    target = open_unreachable("outbox.age", "50ms");
    warning = "will be redelivered, because Redis has not confirmed";
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    fan_out = 0;
    ck_assert_int_eq(evbus_close(target, suite_patience(SOON)), EVBUS_EFULL);
    ck_assert_int_eq(evbus_stat(target, "expired"), 1);
    expect_count(&calls, 2, SOON);
    ck_assert_int_eq(log_count(warning), 1);
    stop();
}
END_TEST

/* ---- flow control ---- */

static int settle_calls(void)
{
    for (int before = -1;; before = calls)
        if (!watch_count(&calls, calls + 1, 100) && before == calls)
            return before;
}

START_TEST(subscription_stops_while_its_output_waits)
{
    target = open_unreachable("outbox.events", "100");
    fan_out = 10;
    start(&workers[_i], open_bus(NULL, NULL));
    send_inputs(0, 100);
    expect_count(&calls, 5, SOON);
    ck_assert_int_le(settle_calls(), 5 + 4);
    server_run(far);
    expect_count(&calls, 100, SOON);
    expect_stat(target, "acked", 1000, SOON);
    ck_assert_int_eq(evbus_stat(target, "evicted"), 0);
    stop();
    expect_each(100, 1);
}
END_TEST

START_TEST(blocked_subscription_is_degraded_and_does_not_hold_up_closing)
{
    struct worker kind = {"durable=d", 0};
    target = open_unreachable("outbox.events", "8");
    fan_out = 5;
    warning = "to other processes, because Redis is not accepting";
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 3);
    ck_assert(until(health_says, "job starts no events until Redis accepts", SOON));
    stop();
    ck_assert_int_eq(log_count(warning), 1);
    restart(&kind, 3);
    ck_assert_int_eq(calls, 1 + 3 + 1);
}
END_TEST

START_TEST(blocked_subscription_does_not_block_its_queue)
{
    evbus_event *event;
    target = open_unreachable("outbox.events", "2");
    bus = open_bus(NULL, NULL);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job", "group=g", 0);
    evbus_sub *other = evbus_queue_subscribe(queue, "other", NULL, 0);
    must_confirm(sub);
    send_inputs(0, 3);
    expect_stat(bus, "group_deliveries", 3, SOON);
    bus_publish(bus, "other", NULL);
    static const char *const types[] = {"job", "other"};
    for (int i = 0; i < 2; i++) {
        ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
        ck_assert_str_eq(evbus_event_type(event), types[i]);
        ck_assert_int_ge(publish_for(event), 0);
        evbus_event_unref(event);
    }
    evbus_unsubscribe(other);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

static void *pull_once(void *unused)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    evbus_event_unref(event);
    return unused;
}

START_TEST(second_consumer_of_a_durable_queue_gets_a_warning)
{
    evbus_event *event;
    bus = open_bus(NULL, NULL);
    warning = "on one thread, or use ack=explicit";
    log_watch(bus);
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job", "durable=d", 0);
    must_confirm(sub);
    send_inputs(0, 2);
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    ck_assert_int_eq(pthread_create(&consumer, NULL, pull_once, NULL), 0);
    pthread_join(consumer, NULL);
    EXPECT_SOON(log_count(warning) >= 1);
    evbus_event_unref(event);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

static const char *const policies[] = {"drop-oldest", "drop-newest", "reject"};

START_TEST(flood_neither_stops_jobs_nor_evicts_their_follow_ups)
{
    far = server_plan(false, "");
    target = server_bus(far, "bus.mode", "hybrid", "reconnect.backoff.max", "100ms",
                        "outbox.events", "100", "outbox.full", policies[_i], NULL);
    start(workers, open_bus(NULL, NULL));
    for (int round = 0; round < 4; round++) {
        for (int i = 0; i < 200; i++)
            evbus_publish(target, "flood", NULL);
        send_inputs(10 * round, 10 * round + 10);
        expect_count(&calls, 10 * round + 10, SOON);
    }
    server_run(far);
    expect_stat(bus, "group_acks", 40, SOON);
    stop();
    expect_each(40, 1);
}
END_TEST

/* With the claims of before the outage waiting for their follow-ups. */
START_TEST(outage_fallback_is_not_blocked)
{
    static const char *const fallbacks[] = {"claim=c", "leader=l away=last"};
    target = open_unreachable("outbox.events", "2");
    start(&(struct worker){fallbacks[_i], 0}, open_bus("outbox.age", "50ms"));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    server_kill(server);
    expect_mode(bus, EVBUS_MODE_DEGRADED, SOON);
    for (int i = 0; i < 100; i++)
        bus_publish(bus, "job", "1");
    expect_count(&calls, 101, SOON);
    evbus_unsubscribe(sub);
    bus_end(bus);
}
END_TEST

/* ---- limits of the guarantee ---- */

static int publish_unstored(evbus_event *input)
{
    return publish_with(input, EVBUS_NO_HISTORY, 0);
}

static int publish_batched(evbus_event *input)
{
    return publish_with(input, EVBUS_BATCH, 0);
}

static int publish_expiring(evbus_event *input)
{
    return publish_with(input, 0, 600000);
}

static int publish_reported(evbus_event *input)
{
    evbus_event *next = evbus_event_new("next");
    evbus_event_set_cause(next, input);
    int rc = evbus_publish_report(target, next, 0, report_ignore, NULL);
    evbus_event_unref(next);
    return rc;
}

START_TEST(job_does_not_wait_for_uncovered_events)
{
    static int (*const ways[])(evbus_event *) = {publish_unstored, publish_batched,
                                                 publish_expiring, publish_reported, publish_for};
    publish = ways[_i];
    target = open_unreachable("outbox.full", publish == publish_for ? "off" : "drop-oldest");
    start(workers, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_stat(bus, "group_acks", 1, SOON);
    stop();
}
END_TEST

START_TEST(job_does_not_wait_for_an_event_in_the_outbox_file)
{
    char path[200];
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    target = open_unreachable("outbox.file", path);
    start(workers, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_stat(bus, "group_acks", 1, SOON);
    stop();
}
END_TEST

enum { FILE_LIMIT = 300000 };
static size_t large_size = 6000;

static int publish_large(evbus_event *input)
{
    static const char bytes[FILE_LIMIT];
    evbus_event *next = evbus_event_new("next");
    ck_assert_int_eq(evbus_event_set_bytes(next, bytes, large_size), 0);
    ck_assert_int_eq(input ? evbus_event_set_input(next, input) : 0, 0);
    int rc = evbus_publish_event(target, next, 0);
    evbus_event_unref(next);
    return rc;
}

/* Other events fill the outbox, and the file has only an eighth more. Round 1: Redis stays down. */
START_TEST(input_waits_for_follow_ups_that_the_file_cannot_hold)
{
    struct worker kind = {"durable=d", 0};
    char path[200];
    int others = 0;
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    far = server_plan(false, "");
    target = server_bus(far, "bus.mode", "hybrid", "reconnect.backoff.max", "100ms", "outbox.file",
                        path, "outbox.bytes", "1MiB", "outbox.full", "reject", NULL);
    while (publish_large(NULL) >= 0)
        others++;
    publish = publish_large;
    fan_out = 80;
    start(&kind, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    if (_i == 0) {
        server_run(far);
        expect_stat(target, "acked", others + fan_out, SOON);
    }
    fan_out = 0;
    ck_assert_int_eq(evbus_close(target, suite_patience(SOON)), 0);
    expect_count(&calls, 1 + _i, SOON);
    stop();
    restart(&kind, 1);
    expect_each(1, 1 + _i);
}
END_TEST

/* Writes beyond the size limit fail, as on a broken disk. */
START_TEST(unwritable_file_loses_no_follow_up_and_is_reported)
{
    struct worker kind = {"durable=d", 0};
    struct rlimit usual;
    char path[200];
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    target =
        server_bus(server, "bus.mode", "hybrid", "outbox.file", path, "outbox.bytes", "4MiB", NULL);
    warning = "Check the disk";
    publish = publish_large;
    large_size = FILE_LIMIT;
    fan_out = 3;
    start(&kind, target);
    signal(SIGXFSZ, SIG_IGN);
    getrlimit(RLIMIT_FSIZE, &usual);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &(struct rlimit){FILE_LIMIT, usual.rlim_max}), 0);
    send_inputs(0, 1);
    expect_stat(target, "acked", fan_out, SOON);
    ck_assert_int_eq(publish_large(NULL), EVBUS_ESYS);
    ck_assert(health_says("degraded") && health_says("cannot write"));
    EXPECT_SOON(log_count(warning) >= 1);
    ck_assert_int_eq(setrlimit(RLIMIT_FSIZE, &usual), 0);
    ck_assert_int_gt(publish_large(NULL), 0);
    ck_assert(!health_says("cannot write"));
    stop();
}
END_TEST

START_TEST(job_is_not_repeated_when_redis_refuses_its_follow_up)
{
    target = open_unreachable(NULL, NULL);
    server_run(far);
    ck_assert_int_eq(server_command(far, "ACL SETUSER default resetchannels &evbus:inbox:*"), 0);
    start(workers, open_bus(NULL, NULL));
    send_inputs(0, 1);
    expect_stat(bus, "group_acks", 1, SOON);
    ck_assert_int_eq(evbus_stat(target, "failed_redis"), 1);
    stop();
    expect_each(1, 1);
}
END_TEST

START_TEST(call_that_alone_overflows_is_reported_and_not_repeated)
{
    struct worker kind = {kinds[_i], 0};
    publish = publish_plain;
    fan_out = 50;
    warning = "one call published more than the outbox holds";
    start(&kind, target = open_bus("outbox.events", "20"));
    send_inputs(0, 1);
    EXPECT_SOON(log_count(warning) >= 1);
    ck_assert_int_eq(evbus_stat(bus, "evicted"), 30);
    stop();
    restart(&kind, 1);
    expect_each(1, 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("chain");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, "unsent", input_with_unsent_follow_ups_is_redelivered, 60, KINDS);
    suite_add_loop(suite, "unnamed", handler_and_consumer_need_not_name_the_input, 60, WORKERS);
    suite_add_loop(suite, "unsubscribe", unsubscribing_keeps_the_lease_until_follow_ups_are_safe,
                   60, KINDS);
    suite_add_loop(suite, "successor", successor_in_the_same_process_waits_for_the_checkpoint, 60,
                   2);
    suite_add_loop(suite, "window", waiting_inputs_leave_the_window, 60, 2);
    suite_add_realtime(suite, "lease", waiting_job_neither_times_out_nor_is_taken_over, 60);
    suite_add(suite, "own", job_waits_only_for_its_own_follow_ups, 60);
    suite_add(suite, "cause", completed_cause_does_not_replace_the_input, 60);
    suite_add_loop(suite, "overflow", input_is_redelivered_after_an_overflow, 60, KINDS);
    suite_add_loop(suite, "refusal", input_is_redelivered_if_a_refusal_fails_its_handler, 60,
                   REFUSALS);
    suite_add(suite, "refusal_alone", refused_call_that_alone_overflows_is_not_repeated, 60);
    suite_add(suite, "close", follow_ups_expire_during_close_and_the_input_stays, 60);
    suite_add_loop(suite, "stops", subscription_stops_while_its_output_waits, 60, WORKERS);
    suite_add(suite, "stalled", blocked_subscription_is_degraded_and_does_not_hold_up_closing, 60);
    suite_add(suite, "queue", blocked_subscription_does_not_block_its_queue, 60);
    suite_add(suite, "threads", second_consumer_of_a_durable_queue_gets_a_warning, 60);
    suite_add_loop(suite, "flood", flood_neither_stops_jobs_nor_evicts_their_follow_ups, 60, 3);
    suite_add_loop(suite, "fallback", outage_fallback_is_not_blocked, 60, 2);
    suite_add_loop(suite, "uncovered", job_does_not_wait_for_uncovered_events, 60, 5);
    suite_add(suite, "file", job_does_not_wait_for_an_event_in_the_outbox_file, 60);
    suite_add_loop(suite, "full_file", input_waits_for_follow_ups_that_the_file_cannot_hold, 60, 2);
    suite_add(suite, "unwritable", unwritable_file_loses_no_follow_up_and_is_reported, 60);
    suite_add(suite, "size", waiting_jobs_count_towards_size, 60);
    suite_add(suite, "refused", job_is_not_repeated_when_redis_refuses_its_follow_up, 60);
    suite_add_loop(suite, "alone", call_that_alone_overflows_is_reported_and_not_repeated, 60,
                   KINDS);
    return suite_run(suite, argc, argv);
}
