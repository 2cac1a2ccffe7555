/*
 * it_room.c - a passing shortage of room, in the outbox or a local backlog, costs no input, and a
 * lasting one does not repeat an input for ever. Groups have retries=0, so a job that uses an
 * attempt becomes a dead letter.
 */
#include "base/list.h"
#include "harness/bus.h"
#include "harness/callbacks.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { INPUTS = 4, ROOM = 10, OTHER = INPUTS };

static const char *const workers[] = {
    "group=g retries=0",
    "claim=c from=all",
    "durable=d",
    "leader=l",
    "group=g retries=0 deliver=workers key=none",
    "group=g retries=0 ack=explicit concurrency=4 key=none",
    "claim=c durable=d deliver=workers key=none",
    "claim=c from=all ack=explicit",
    "durable=d deliver=workers key=none",
    "durable=d ack=explicit",
    "leader=l deliver=workers",
    "leader=l ack=explicit",
    "group=g retries=0 ack=call",
    "durable=d deliver=inline",
};
enum { KINDS = 4, WORKERS = sizeof workers / sizeof *workers };

static struct server *server, *far;
static evbus *bus, *target; /* `target` gets the output, and may be `bus` */
static evbus_sub *sub, *audit;
static evbus_queue *queue, *backlog;
static pthread_t consumer, drainer, feeder;
static pthread_mutex_t drain_lock = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool is_drained;
static const char *pattern;
static int flags, fan_out, drain_us;
static int refusal; /* the error of a call that finds no room */
static int (*publish)(evbus *to, evbus_event *event, int how);
static int (*work)(evbus_event *input); /* negative: the handler fails */
static atomic_int calls, failures, done, done_of[INPUTS + 1], order[INPUTS];
static atomic_bool is_fed; /* no more inputs are needed */
static int64_t began_us;
static const char *warning; /* part of the expected line */

static int number_of(const evbus_event *input)
{
    return (int)strtol(evbus_event_data(input, NULL), NULL, 10);
}

static int publish_some(evbus_event *input, int count)
{
    int rc = 0;
    for (int i = 0; i < count && rc >= 0; i++) {
        evbus_event *next = evbus_event_new("next");
        ck_assert_int_eq(input ? evbus_event_set_input(next, input) : 0, 0);
        rc = publish(target, next, flags);
        evbus_event_unref(next);
    }
    must(rc >= 0 || rc == refusal);
    return rc;
}

static int publish_all(evbus_event *input)
{
    return publish_some(input, fan_out);
}

static int handle(evbus_sub *of, evbus_event *input, void *user)
{
    (void)of, (void)user;
    int rc = work(input), number = number_of(input);
    if (rc >= 0 && number != OTHER) {
        order[done % INPUTS] = number;
        done_of[number]++;
        done++;
    }
    failures += rc < 0;
    calls++;
    return rc < 0 ? -1 : 0;
}

static void *consume(void *unused)
{
    for (evbus_event *event; evbus_queue_next(queue, -1, &event, NULL) > 0;) {
        if (strcmp(evbus_event_type(event), "job.run") != 0 || handle(NULL, event, NULL) == 0)
            evbus_event_ack(event);
        else
            evbus_event_nack(event, -1);
        evbus_event_unref(event);
    }
    return unused;
}

static evbus *open_bus(struct server *at, const char *key, const char *value)
{
    return server_bus(at, "bus.mode", "hybrid", "workers", "4", "lease.ttl", "1m", "outbox.events",
                      "20", "reconnect.backoff.max", "100ms", key, value, NULL);
}

static void start(const char *options, evbus *on)
{
    bus = on;
    log_watch(bus);
    queue = strstr(options, "ack=") ? evbus_queue_open(bus, NULL) : NULL;
    sub = queue ? evbus_queue_subscribe(queue, pattern, options, 0)
                : evbus_subscribe(bus, pattern, options, handle, NULL);
    must_confirm(sub);
    if (queue)
        ck_assert_int_eq(pthread_create(&consumer, NULL, consume, NULL), 0);
}

static void stop(void)
{
    must(evbus_close(bus, suite_patience(SOON)) == 0);
    if (queue)
        pthread_join(consumer, NULL);
    if (is_drained)
        pthread_join(drainer, NULL);
    evbus_unsubscribe(sub);
    evbus_unsubscribe(audit);
    evbus_queue_free(queue);
    evbus_queue_free(backlog);
    audit = NULL, backlog = NULL, is_drained = false;
    bus_end(bus);
}

static void send_inputs(int from, int to)
{
    evbus *sender = server_bus(server, NULL);
    for (int i = from; i < to; i++) {
        char number[16];
        snprintf(number, sizeof number, "%d", i);
        bus_publish(sender, "job.run", number);
    }
    ck_assert_int_eq(evbus_flush(sender, suite_patience(SOON)), 0);
    bus_end(sender);
}

/* A bus with publish.wait, and a local subscriber to the output that takes nothing yet. */
static evbus *open_with_backlog(void)
{
    target = server_bus(server, "bus.mode", "hybrid", "workers", "4", "lease.ttl", "1m",
                        "publish.wait", "1ms", NULL);
    backlog = evbus_queue_open(target, "size=10");
    audit = evbus_queue_subscribe(backlog, "next", NULL, 0);
    must(audit);
    return target;
}

/* The same with default settings, except for a small reserve. It is used up already. */
static evbus *open_with_full_reserve(void)
{
    target = server_bus(server, "workers", "4", "lease.ttl", "1m", "queue.bytes", "16KiB", NULL);
    backlog = evbus_queue_open(target, "size=10");
    audit = evbus_queue_subscribe(backlog, "next", NULL, 0);
    must(audit);
    refusal = EVBUS_EPARTIAL;
    flags = EVBUS_NO_WAIT | EVBUS_LOCAL_ONLY;
    ck_assert_int_eq(publish_some(NULL, INT32_MAX), refusal);
    return target;
}

static void *drain(void *unused)
{
    for (evbus_event *event; evbus_queue_next(backlog, -1, &event, NULL) > 0;) {
        pthread_mutex_lock(&drain_lock);
        evbus_event_unref(event);
        pthread_mutex_unlock(&drain_lock);
        if (drain_us)
            nap_us(drain_us);
    }
    return unused;
}

static void start_draining(void)
{
    ck_assert_int_eq(pthread_create(&drainer, NULL, drain, NULL), 0);
    is_drained = true;
}

static void expect_each_done_once(int inputs)
{
    expect_count(&done, inputs, SOON);
    for (int i = 0; i < inputs; i++)
        ck_assert_msg(done_of[i] == 1, "input %d succeeded %d times", i, done_of[i]);
    ck_assert_int_eq(evbus_stat(bus, "group_dead"), 0);
}

/* Each input may have started before the first failure. Without room, a round of them follows at
 * most every 250 ms. */
static void expect_pause(void)
{
    expect_count(&failures, 1, SOON);
    watch_count(&calls, 20 * INPUTS, 200);
    int seen = calls;
    ck_assert_int_le(seen, INPUTS * (1 + (now_us() - began_us) / 250000));
}

static void set_up(void)
{
    server = server_start("");
    began_us = now_us();
    far = NULL;
    pattern = "job.run";
    flags = drain_us = 0;
    refusal = EVBUS_EFULL;
    fan_out = 1;
    work = publish_all;
    publish = evbus_publish_event;
    warning = NULL;
    calls = failures = done = 0;
    log_clear();
    is_fed = false;
    for (int i = 0; i < INPUTS; i++)
        done_of[i] = 0;
}

static void tear_down(void)
{
    if (far) {
        bus_end(target);
        server_free(far);
    }
    server_free(server);
}

/* ---- a passing shortage ---- */

static void run_with_full_backlog(const char *options)
{
    warning = "will be redelivered when there is room";
    start(options, open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, INPUTS);
    expect_pause();
    start_draining();
    expect_each_done_once(INPUTS);
    ck_assert_int_ge(log_count(warning), 1);
    stop();
}

START_TEST(full_backlog_costs_no_input)
{
    run_with_full_backlog(workers[_i]);
}
END_TEST

START_TEST(full_reserve_costs_no_input)
{
    start(workers[_i], open_with_full_reserve());
    send_inputs(0, INPUTS);
    expect_pause();
    start_draining();
    expect_each_done_once(INPUTS);
    stop();
}
END_TEST

static atomic_int running, permits;

static int publish_when_permitted(evbus_event *input)
{
    if (!is_drained)
        return publish_all(input);
    int number = ++running;
    EXPECT_SOON(permits >= number);
    return 0;
}

/* A turn lasts twice as long as the refused call has worked. */
static int work_long_until_refused(evbus_event *input)
{
    if (failures == 0)
        nap_us(2000000);
    return publish_when_permitted(input);
}

START_TEST(each_success_allows_one_more_call)
{
    work = work_long_until_refused;
    start(workers[KINDS + 4 * _i], open_with_full_reserve());
    send_inputs(OTHER, OTHER + 1);
    expect_count(&failures, 1, SOON);
    start_draining();
    for (int i = 0; i < 10; i++)
        send_inputs(OTHER, OTHER + 1);

    for (int limit = 1; limit < 4; limit++, permits++) {
        expect_count(&running, permits + limit, SOON);
        ck_assert(!watch_count(&running, permits + limit + 1, 200));
    }
    permits = INT32_MAX;
    stop();
}
END_TEST

/* The first call fills the backlog and the reserve with its own events, because nothing drains. */
START_TEST(stall_during_a_large_call_costs_no_input)
{
    start(workers[KINDS], open_with_full_reserve());
    flags = EVBUS_LOCAL_ONLY;
    fan_out = 2 * (int)evbus_queue_stat(backlog, "queued");
    start_draining();
    for (int round = 1; round <= 2; round++) {
        EXPECT_SOON(evbus_queue_stat(backlog, "queued") == 0);
        int before = failures;
        pthread_mutex_lock(&drain_lock);
        send_inputs(round - 1, round);
        expect_count(&failures, before + 1, SOON);
        pthread_mutex_unlock(&drain_lock);
        expect_each_done_once(round);
    }
    stop();
}
END_TEST

START_TEST(ordered_group_keeps_its_order)
{
    pattern = "job.*";
    run_with_full_backlog("group=g retries=0 key=type deliver=workers");
    for (int i = 0; i < INPUTS; i++)
        ck_assert_int_eq(order[i], i);
}
END_TEST

static void run_with_full_outbox(const char *options, evbus *full)
{
    target = full;
    fan_out = 9;
    start(options, open_bus(server, NULL, NULL));
    send_inputs(0, 1);
    expect_count(&done, 1, SOON);
    fan_out = 15;
    send_inputs(1, INPUTS);
    expect_pause();
    server_run(far);
    expect_each_done_once(INPUTS);
    stop();
}

START_TEST(full_outbox_costs_no_input)
{
    far = server_plan(false, "");
    run_with_full_outbox(workers[_i], open_bus(far, "outbox.full", "reject"));
}
END_TEST

START_TEST(output_that_inputs_do_not_wait_for_costs_no_input)
{
    flags = EVBUS_NO_HISTORY;
    far = server_plan(false, "");
    run_with_full_outbox(workers[_i], open_bus(far, "outbox.full", "reject"));
}
END_TEST

START_TEST(full_outbox_with_a_file_costs_no_input)
{
    char path[200];
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    far = server_plan(false, "");
    run_with_full_outbox(workers[_i], server_bus(far, "bus.mode", "hybrid", "outbox.events", "20",
                                                 "reconnect.backoff.max", "100ms", "outbox.full",
                                                 "reject", "outbox.file", path, NULL));
}
END_TEST

/* More than the outbox holds, but no faster than a working Redis accepts it. */
static int publish_paced(evbus_event *input)
{
    int rc = 0;
    for (int i = 0; i < 5 && rc >= 0; i++)
        if ((rc = publish_some(input, 10)) >= 0 && calls > 0)
            evbus_flush(target, suite_patience(SOON));
    return rc;
}

/* The first rounds drop follow-ups, and the others refuse them. */
START_TEST(overflow_in_an_outage_redelivers_the_input)
{
    bool rejects = _i >= KINDS;
    far = server_plan(false, "");
    target = open_bus(far, "outbox.full", rejects ? "reject" : "drop-oldest");
    work = publish_paced;
    start(workers[_i % KINDS], open_bus(server, NULL, NULL));
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    ck_assert(!watch_count(&calls, 2, 200));
    server_run(far);
    expect_count(&calls, 2, SOON);
    expect_stat(target, "acked", 20 + 50, SOON);
    stop();
    ck_assert_int_eq(calls, 2);
}
END_TEST

static bool health_says(void *text)
{
    char *json = evbus_health_json(bus);
    bool says = strstr(json, text) != NULL;
    evbus_string_free(json);
    return says;
}

START_TEST(closing_leaves_the_inputs_to_the_next_process)
{
    start(workers[_i], open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, INPUTS);
    expect_pause();
    if (_i == 0)
        ck_assert(until(health_says, "job.run starts no events until there is room", SOON));
    stop();
    start(workers[_i], target = open_bus(server, NULL, NULL));
    expect_each_done_once(INPUTS);
    stop();
}
END_TEST

/* ---- what ends as any other result ---- */

static int ignore_refusal(evbus_event *input)
{
    ck_assert_int_eq(publish_some(input, 1), EVBUS_EFULL);
    return 0;
}

START_TEST(handler_that_ignores_the_refusal_is_not_paused)
{
    work = ignore_refusal;
    start(workers[_i], open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, INPUTS);
    expect_each_done_once(INPUTS);
    stop();
    ck_assert_int_eq(calls, INPUTS);
}
END_TEST

static int ignore_refusal_and_fail(evbus_event *input)
{
    publish_some(input, 1);
    return -1;
}

START_TEST(job_that_fails_for_its_own_reason_is_still_buried)
{
    work = ignore_refusal_and_fail;
    start(workers[0], open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    start_draining();
    expect_stat(bus, "group_dead", 1, SOON);
    stop();
    ck_assert_int_ge(calls, 2);
}
END_TEST

static int fail_the_first_input(evbus_event *input)
{
    ck_assert_int_eq(publish_some(input, 1), refusal);
    return number_of(input) == 0 ? -1 : 0;
}

/* The workers whose other inputs can pass one that fails. */
static const int overtaking[] = {0, 1, 4, 5, 6, 7, 8, 12};

/* The receiver stays full. The other inputs show that the handler does not depend on it. */
START_TEST(ignored_receiver_does_not_stop_the_subscription)
{
    const char *options = workers[overtaking[_i / 2]];
    work = fail_the_first_input;
    start(options, _i % 2 ? open_with_full_reserve() : open_with_backlog());
    publish_some(NULL, ROOM);
    send_inputs(0, INPUTS);
    expect_count(&done, INPUTS - 1, SOON);
    if (strstr(options, "group="))
        EXPECT_SOON(evbus_stat(bus, "group_dead") == 1);
    stop();
}
END_TEST

/* The other inputs arrive when the pauses are long enough to release their claims. */
START_TEST(failing_input_does_not_keep_later_ones_from_trying)
{
    work = fail_the_first_input;
    start(workers[overtaking[_i]], open_with_full_reserve());
    send_inputs(0, 1);
    expect_count(&failures, 3, SOON);
    send_inputs(1, INPUTS);
    expect_count(&done, INPUTS - 1, SOON);
    stop();
}
END_TEST

static int ignore_refusal_for_other(evbus_event *input)
{
    int rc = publish_some(input, 1);
    return number_of(input) == OTHER ? 0 : rc;
}

static int publish_and_ignore(evbus_sub *, evbus_event *input, void *)
{
    ck_assert_int_eq(publish_some(input, 1), refusal);
    return 0;
}

/* The refusal was ignored before the backlog had room, or by another subscription. */
START_TEST(ignored_refusal_costs_no_unrelated_input)
{
    work = ignore_refusal_for_other;
    start(workers[0], open_with_full_reserve());
    if (_i == 0) {
        send_inputs(OTHER, OTHER + 1);
        expect_stat(bus, "group_acks", 1, SOON);
        for (int i = 0; i < 2; i++)
            evbus_event_unref(must_take(backlog));
        ck_assert_int_eq(publish_some(NULL, ROOM), refusal);
    } else {
        must_subscribe(bus, "chore", "group=chores", publish_and_ignore, NULL);
        bus_publish(bus, "chore", NULL);
        expect_stat(bus, "group_acks", 1, SOON);
    }
    send_inputs(0, INPUTS);
    expect_count(&failures, 1, SOON);
    start_draining();
    expect_each_done_once(INPUTS);
    stop();
}
END_TEST

static void *fill_backlog(void *unused)
{
    publish_some(NULL, 2 * ROOM);
    return unused;
}

/* As if another publisher had filled the backlog during the call. */
static int publish_after_a_burst(evbus_event *input)
{
    if (calls == 1) {
        pthread_t other;
        pthread_mutex_lock(&drain_lock);
        ck_assert_int_eq(pthread_create(&other, NULL, fill_backlog, NULL), 0);
        pthread_join(other, NULL);
    }
    int rc = publish_some(input, 1);
    if (calls == 1)
        pthread_mutex_unlock(&drain_lock);
    return rc;
}

/* The first refusal makes the backlog known, so the second run begins with it empty. */
START_TEST(burst_of_another_publisher_costs_no_input)
{
    work = publish_after_a_burst;
    start("durable=d deliver=workers", open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, 1);
    expect_count(&calls, 1, SOON);
    start_draining();
    expect_each_done_once(1);
    stop();
}
END_TEST

/* Four jobs overflow the outbox, which is sent only between two pulls. */
START_TEST(pull_of_several_jobs_gets_smaller)
{
    evbus_event *events[INPUTS];
    int n;
    bus = target = open_bus(server, "outbox.full", "reject");
    queue = evbus_queue_open(bus, NULL);
    sub = evbus_queue_subscribe(queue, "job.run", "group=g retries=0 ack=call", 0);
    must_confirm(sub);
    send_inputs(0, INPUTS);
    fan_out = 8;
    EXPECT_SOON(evbus_queue_stat(queue, "queued") >= INPUTS);
    while (done < INPUTS && evbus_stat(bus, "group_dead") == 0) {
        ck_assert_int_ge(n = evbus_queue_next_many(queue, 100, events, NULL, INPUTS), 0);
        server_stop(server);
        int results[INPUTS];
        for (int i = 0; i < n; i++)
            results[i] = handle(NULL, events[i], NULL);
        server_continue(server);
        for (int i = 0; i < n; i++) {
            ck_assert_int_eq(
                results[i] ? evbus_event_nack(events[i], -1) : evbus_event_ack(events[i]), 0);
            evbus_event_unref(events[i]);
        }
    }
    ck_assert_int_ge(failures, 1);
    expect_each_done_once(INPUTS);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
}
END_TEST

static void *flood(void *unused)
{
    while (!is_fed)
        publish_some(NULL, 1);
    return unused;
}

static int consume_slowly(evbus_sub *of, evbus_event *event, void *user)
{
    (void)of, (void)event, (void)user;
    nap_us(3000);
    return 0;
}

/* The backlog never gets half empty. */
START_TEST(inputs_get_their_share_beside_a_bulk_publisher)
{
    target = server_bus(server, "bus.mode", "hybrid", "workers", "4", "lease.ttl", "1m",
                        "publish.wait", "10ms", NULL);
    audit = evbus_subscribe(target, "next", "size=100 deliver=workers", consume_slowly, NULL);
    flags = EVBUS_LOCAL_ONLY;
    start(workers[_i], target);
    ck_assert_int_eq(pthread_create(&feeder, NULL, flood, NULL), 0);
    expect_stat(bus, "published_local", 110, SOON);
    send_inputs(0, INPUTS);
    expect_each_done_once(INPUTS);
    is_fed = true;
    pthread_join(feeder, NULL);
    stop();
}
END_TEST

static bool is_healthy(void *unused)
{
    (void)unused;
    return evbus_stat(bus, "healthy") == 1;
}

/* Takes two events, and refills the backlog unless the handler has. */
static void contend(void)
{
    for (int i = 0; i < 2; i++) {
        evbus_event *event;
        if (evbus_queue_next(backlog, 0, &event, NULL) > 0)
            evbus_event_unref(event);
    }
    nap_us(20000);
    while (publish_some(NULL, 1) >= 0)
        continue;
    nap_us(20000);
}

/* On the loop, a durable subscription or leader does not starve: the output of a redelivered input
 * is delivered when its handler has returned, and may exceed the backlog's limit. */
static const char *const starving[] = {
    "group=g retries=0",
    "claim=c from=all",
    "durable=d deliver=workers",
    "leader=l deliver=workers",
};

/* Room keeps coming, and parts of the output reach Redis, but no input ever gets enough. */
START_TEST(starved_subscription_is_degraded)
{
    fan_out = ROOM - 1;
    start(starving[_i], open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, 1);
    for (struct wait wait = wait_for(SOON); !health_says("until there is room"); contend())
        ck_assert_msg(wait_more(&wait), "healthy after %d failures", failures);
    for (int enough = failures + 2; failures < enough; contend())
        ck_assert(!is_healthy(NULL));
    ck_assert_int_eq(done, 0);
    start_draining();
    expect_each_done_once(1);
    ck_assert(until(is_healthy, NULL, SOON));
    stop();
}
END_TEST

/* Input 0 waits for room as the bindings do, and leaves the backlog full. */
static int retry_or_fail(evbus_event *input)
{
    int rc = publish_some(input, 1);
    if (number_of(input) != 0)
        return rc;
    evbus_event *event;
    ck_assert_int_eq(rc, EVBUS_EFULL);
    ck_assert_int_eq(evbus_queue_next(backlog, 0, &event, NULL), 1);
    evbus_event_unref(event);
    return publish_some(input, 1);
}

START_TEST(refusal_that_the_handler_has_waited_out_is_not_ignored)
{
    work = retry_or_fail;
    start(workers[0], open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    flags = EVBUS_NO_WAIT | EVBUS_LOCAL_ONLY;
    send_inputs(0, INPUTS);
    expect_count(&failures, 1, SOON);
    start_draining();
    expect_each_done_once(INPUTS);
    stop();
}
END_TEST

START_TEST(call_that_alone_overflows_the_outbox_is_buried)
{
    warning = "outbox.bytes, or let the call wait: use deliver=workers";
    flags = _i ? EVBUS_NO_HISTORY : 0;
    fan_out = 50;
    start(workers[0], target = open_bus(server, "outbox.full", "reject"));
    send_inputs(0, 1);
    expect_stat(bus, "group_dead", 1, SOON);
    stop();
    ck_assert_int_le(calls, _i ? 4 : 1); /* only follow-ups are counted in every run */
    ck_assert_int_eq(log_count(warning), 1);
}
END_TEST

/* The backlog is not drained during the large call. */
static int publish_too_much(evbus_event *input)
{
    if (number_of(input) == OTHER)
        return publish_some(input, 1);
    pthread_mutex_lock(&drain_lock);
    int rc = publish_some(input, INT32_MAX);
    pthread_mutex_unlock(&drain_lock);
    return rc;
}

static void *feed(void *unused)
{
    evbus *sender = server_bus(server, NULL);
    while (!is_fed) {
        for (int i = 0; i < 5; i++)
            evbus_publish(sender, "job.run", "4");
        evbus_flush(sender, suite_patience(SOON));
        nap_us(5000);
    }
    evbus_free(sender);
    return unused;
}

/* Other inputs keep coming, so the call runs with an empty backlog only if the bus sees to it. */
START_TEST(call_that_alone_overflows_a_backlog_ends_in_busy_traffic)
{
    static const char *const threaded[KINDS] = {
        "group=g retries=0 deliver=workers key=none", "claim=c deliver=workers key=none",
        "durable=d deliver=workers key=none", "leader=l ack=explicit concurrency=4 key=none"};
    warning = "one call published more than a local backlog holds";
    work = publish_too_much;
    start(threaded[_i], open_with_backlog());
    start_draining();
    ck_assert_int_eq(pthread_create(&feeder, NULL, feed, NULL), 0);
    expect_count(&calls, 20, SOON);
    send_inputs(0, 1);
    EXPECT_SOON(log_count(warning) >= 1);
    is_fed = true;
    pthread_join(feeder, NULL);
    stop();
}
END_TEST

/* The jobs take turns. */
START_TEST(several_calls_that_alone_overflow_a_backlog_end)
{
    work = publish_too_much;
    drain_us = _i ? 1000 : 10000; /* so that the backlog is empty only if a job waits for that */
    start("group=g retries=0 size=1", _i ? open_with_full_reserve() : open_with_backlog());
    start_draining();
    send_inputs(0, INPUTS);
    expect_stat(bus, "group_dead", INPUTS, SOON);
    stop();
}
END_TEST

static int feed_itself(evbus_event *input)
{
    int rc = 0;
    for (int i = 0; i < 50 && rc >= 0 && number_of(input) != OTHER; i++)
        rc = evbus_publish(bus, "job.run", "4");
    return rc;
}

START_TEST(subscription_does_not_wait_for_its_own_backlog)
{
    work = feed_itself;
    start("claim=c size=10",
          server_bus(server, "bus.mode", "hybrid", "lease.ttl", "1m", "publish.wait", "1ms", NULL));
    send_inputs(0, 1);
    expect_count(&failures, 1, SOON);
    expect_count(&calls, 1 + ROOM / 2, SOON);
    stop();
}
END_TEST

/* ---- other inputs go on ---- */

static atomic_int long_calls;

static int run_one_long(evbus_event *input)
{
    if (number_of(input) != OTHER)
        return publish_all(input);
    long_calls++;
    expect_count(&done, INPUTS, SOON);
    return 0;
}

START_TEST(long_call_holds_up_no_other_input)
{
    long_calls = 0;
    work = run_one_long;
    start(workers[KINDS + 2 * _i], open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(OTHER, OTHER + 1);
    expect_count(&long_calls, 1, SOON);
    send_inputs(0, INPUTS);
    expect_count(&failures, INPUTS, SOON);
    start_draining();
    expect_each_done_once(INPUTS);
    stop();
}
END_TEST

static int count_done(evbus_sub *of, evbus_event *input, void *user)
{
    (void)of, (void)input, (void)user;
    done++;
    return 0;
}

/* The paused process tries one input at growing intervals, which would take minutes for all. */
START_TEST(paused_subscription_releases_its_claims)
{
    enum { CLAIMED = 40 };
    start(_i ? "claim=c from=all ack=explicit" : "claim=c from=all", open_with_backlog());
    ck_assert_int_ge(publish_some(NULL, ROOM), 0);
    send_inputs(0, CLAIMED);
    expect_count(&failures, 1, SOON);
    evbus *other = open_bus(server, NULL, NULL);
    evbus_sub *healthy = evbus_subscribe(other, "job.run", "claim=c from=all", count_done, NULL);
    expect_count(&done, CLAIMED, SOON);
    evbus_unsubscribe(healthy);
    bus_end(other);
    start_draining();
    stop();
    ck_assert_int_eq(done, CLAIMED);
}
END_TEST

/* ---- each way of publishing ---- */

static int publish_confirmed(evbus *to, evbus_event *event, int how)
{
    return evbus_publish_report(to, event, how, report_ignore, NULL);
}

static int publish_through_queue(evbus *to, evbus_event *event, int how)
{
    (void)to;
    return evbus_queue_publish(backlog, event, how, 0);
}

static const struct {
    int (*publish)(evbus *to, evbus_event *event, int how);
    int flags;
} ways[] = {{publish_confirmed, 0},
            {publish_through_queue, 0},
            {evbus_publish_event, EVBUS_BATCH},
            {evbus_publish_event, EVBUS_BATCH | EVBUS_LOCAL_ONLY},
            {publish_confirmed, EVBUS_BATCH}};
enum { WAYS = sizeof ways / sizeof *ways };

/* Runs on the loop, so nothing drains meanwhile. Input 0 fills the outbox only in its first run. */
static int publish_until_refused(evbus_event *input)
{
    return publish_some(input, calls == 0 || number_of(input) == OTHER ? INT32_MAX : 1);
}

START_TEST(each_way_of_publishing_is_redelivered_until_it_proves_too_large)
{
    publish = ways[_i % WAYS].publish;
    flags = ways[_i % WAYS].flags;
    work = publish_until_refused;
    target = server_bus(server, "bus.mode", "hybrid", "outbox.full", "reject", "publish.wait",
                        _i < WAYS ? "0" : "1ms", _i % 2 ? "outbox.events" : "outbox.bytes",
                        _i % 2 ? "20" : "64KiB", "event.max.bytes", "16KiB", "batch.interval",
                        "20ms", NULL);
    backlog = evbus_queue_open(target, NULL);
    start_draining();
    start(workers[0], target);
    send_inputs(0, 1);
    expect_each_done_once(1);
    send_inputs(OTHER, OTHER + 1);
    expect_stat(bus, "group_dead", 1, SOON);
    stop();
}
END_TEST

/* Each run leaves an open batch in the outbox. Pauses that waited for it would double each time. */
START_TEST(pause_does_not_wait_for_an_open_batch)
{
    enum { JOBS = 20 };
    flags = EVBUS_BATCH;
    fan_out = INT32_MAX;
    target = server_bus(server, "bus.mode", "hybrid", "outbox.full", "reject", "outbox.events",
                        "23", "batch.events", "10", "batch.interval", "1h", NULL);
    start(workers[0], target);
    send_inputs(0, JOBS);
    expect_stat(bus, "group_dead", JOBS, SOON);
    stop();
}
END_TEST

/* ---- handing over ---- */

enum { PREFETCHED = 60 };

static const char *const holders[] = {
    "durable=d from=all",
    "leader=l from=all",
    "durable=d from=all deliver=workers key=none",
};
enum { HOLDERS = sizeof holders / sizeof *holders };

static atomic_int runs_of[PREFETCHED], successes, refusals, refused;
static atomic_bool may_refuse;

/* One input is refused. The handler makes room again, so the pause ends at once. */
static int refuse_one(evbus_sub *of, evbus_event *input, void *user)
{
    (void)of, (void)user;
    int number = number_of(input);
    if (atomic_exchange(&may_refuse, false)) {
        ck_assert_int_eq(publish_some(input, ROOM + 1), EVBUS_EFULL);
        for (evbus_event *event; evbus_queue_next(backlog, 0, &event, NULL) > 0;)
            evbus_event_unref(event);
        refused = number;
        refusals++;
        return -1;
    }
    if (refusals == 0 || runs_of[refused] == 0) /* slower than the loop */
        nanosleep(&(struct timespec){0, 30 * 1000 * 1000}, NULL);
    runs_of[number]++;
    successes++;
    return 0;
}

static void start_holder(const char *options)
{
    bus = open_with_backlog();
    sub = evbus_subscribe(bus, "job.run", options, refuse_one, NULL);
    must(sub);
}

static bool has_run_all(void *unused)
{
    (void)unused;
    for (int i = 0; i < PREFETCHED; i++)
        if (runs_of[i] == 0)
            return false;
    return true;
}

/* The input is refused before closing (even _i) or as it begins. The lease lasts for a minute. */
START_TEST(successor_repeats_little_after_a_refusal)
{
    for (int i = 0; i < PREFETCHED; i++)
        runs_of[i] = 0;
    successes = refusals = 0;
    queue = NULL;
    send_inputs(0, PREFETCHED);
    start_holder(holders[_i / 2]);
    expect_count(&successes, 1, SOON);
    may_refuse = true;
    if (_i % 2 == 0) {
        expect_count(&successes, PREFETCHED * 2 / 3, SOON);
        ck_assert_msg(refusals == 0 || runs_of[refused] > 0, "it waits behind the prefetch");
    }
    stop();
    start_holder(holders[_i / 2]);
    ck_assert(until(has_run_all, NULL, SOON));
    stop();
    ck_assert_int_le(successes, PREFETCHED + PREFETCHED / 2);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("room");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, "backlog", full_backlog_costs_no_input, 60, WORKERS);
    suite_add_loop(suite, "reserve", full_reserve_costs_no_input, 60, KINDS + 2);
    suite_add_loop(suite, "singly", each_success_allows_one_more_call, 60, 2);
    suite_add(suite, "stall", stall_during_a_large_call_costs_no_input, 60);
    suite_add(suite, "ordered", ordered_group_keeps_its_order, 60);
    suite_add_loop(suite, "outbox", full_outbox_costs_no_input, 60, KINDS + 2);
    suite_add_loop(suite, "unawaited", output_that_inputs_do_not_wait_for_costs_no_input, 60,
                   KINDS + 2);
    suite_add_loop(suite, "file", full_outbox_with_a_file_costs_no_input, 60, KINDS);
    suite_add_loop(suite, "outage", overflow_in_an_outage_redelivers_the_input, 60, 2 * KINDS);
    suite_add_loop(suite, "close", closing_leaves_the_inputs_to_the_next_process, 60, KINDS);
    suite_add_loop(suite, "ignored", handler_that_ignores_the_refusal_is_not_paused, 60, KINDS);
    suite_add(suite, "poison", job_that_fails_for_its_own_reason_is_still_buried, 60);
    suite_add_loop(suite, "optional", ignored_receiver_does_not_stop_the_subscription, 60,
                   2 * EVB_COUNT(overtaking));
    suite_add_loop(suite, "later", failing_input_does_not_keep_later_ones_from_trying, 60,
                   EVB_COUNT(overtaking));
    suite_add_loop(suite, "unrelated", ignored_refusal_costs_no_unrelated_input, 60, 2);
    suite_add(suite, "burst", burst_of_another_publisher_costs_no_input, 60);
    suite_add(suite, "pull", pull_of_several_jobs_gets_smaller, 60);
    suite_add_loop(suite, "bulk", inputs_get_their_share_beside_a_bulk_publisher, 60, KINDS);
    suite_add_loop(suite, "starved", starved_subscription_is_degraded, 60, EVB_COUNT(starving));
    suite_add(suite, "retried", refusal_that_the_handler_has_waited_out_is_not_ignored, 60);
    suite_add_loop(suite, "alone", call_that_alone_overflows_the_outbox_is_buried, 60, 2);
    suite_add_loop(suite, "several", several_calls_that_alone_overflow_a_backlog_end, 60, 2);
    suite_add_loop(suite, "busy", call_that_alone_overflows_a_backlog_ends_in_busy_traffic, 60,
                   KINDS);
    suite_add(suite, "own", subscription_does_not_wait_for_its_own_backlog, 60);
    suite_add_loop(suite, "long", long_call_holds_up_no_other_input, 60, 3);
    suite_add_loop(suite, "claims", paused_subscription_releases_its_claims, 60, 2);
    suite_add(suite, "open_batch", pause_does_not_wait_for_an_open_batch, 60);
    suite_add_loop(suite, "ways", each_way_of_publishing_is_redelivered_until_it_proves_too_large,
                   60, 2 * WAYS);
    suite_add_loop(suite, "successor", successor_repeats_little_after_a_refusal, 60, 2 * HOLDERS);
    return suite_run(suite, argc, argv);
}
