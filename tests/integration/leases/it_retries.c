/* it_retries.c - durable subscriptions and leaders that retry failed events. */
#include "base/clock.h"
#include "bus/feature.h"
#include "harness/bus.h"
#include "harness/cluster.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/suite.h"
#include "harness/until.h"
#include "local/sub.h"
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 20000, CALLS_MOST = 64 };

struct kind {
    const char *options;
    bool pulls;
};

static const struct kind kinds[] = {
    {"durable=p", false},
    {"leader=p", false},
    {"durable=p deliver=workers", false},
    {"leader=p deliver=workers", false},
    {"durable=p ack=explicit batch=16", true},
    {"leader=p ack=explicit concurrency=4", true},
};
enum { KINDS = sizeof kinds / sizeof *kinds };

struct process {
    evbus *bus;
    evbus_sub *sub;
    evbus_queue *queue;
    pthread_t consumer;
    atomic_int calls, skip_warnings, schedule_warnings, requested_skips;
};

static struct server *server;
static const char *url, *sharding;
static evbus *publisher;
static int (*work)(evbus_event *event);
static atomic_int failures, written, duplicates, out_of_order, failing_number;

static int number_of(const evbus_event *event)
{
    return (int)strtol(evbus_event_data(event, NULL), NULL, 10);
}

/* A projection of the events 1, 2, 3 and so on. Its database fails at `failing_number`. */
static int project(evbus_event *event)
{
    if (number_of(event) == failing_number) {
        failures++;
        return -1;
    }
    out_of_order += number_of(event) > written + 1;
    ++*(number_of(event) <= written ? &duplicates : &written);
    return 0;
}

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    struct process *process = user;
    (void)sub;
    process->calls++;
    return work(event);
}

static void *consume(void *user)
{
    struct process *process = user;
    for (evbus_event *event; evbus_queue_next(process->queue, -1, &event, NULL) == 1;) {
        if (!strcmp(evbus_event_type(event), "row") && handle(NULL, event, process) != 0)
            evbus_event_fail(event, -1, "no database");
        evbus_events_finish(&event, 1);
    }
    return NULL;
}

static void on_log(int level, const char *line, void *user)
{
    struct process *process = user;
    process->skip_warnings += level == EVBUS_LOG_WARNING && strstr(line, "skipped after a failure");
    process->requested_skips += strstr(line, "event 3 of type row is skipped at an") != NULL;
    process->schedule_warnings += strstr(line, "retries=11, or set history.ttl above") != NULL;
}

static evbus *open_bus(const char *delay, const char *ttl)
{
    evbus *bus = bus_with("redis.url", url, "cluster.sharding", sharding, "group.retry.delay",
                          delay, "lease.ttl", ttl, "workers", "2", NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void begin_at(const char *address, const char *shards)
{
    url = address;
    sharding = shards;
    work = project;
    publisher = open_bus("1s", "1h");
}

static void begin(void)
{
    server = server_start(NULL);
    begin_at(server->url, server_sharding());
}

static void end(void)
{
    bus_end(publisher);
    if (server)
        server_free(server);
}

static void subscribe(struct process *process, const struct kind *kind, const char *more)
{
    char options[200];
    snprintf(options, sizeof options, "%s from=all %s", kind->options, more);
    evbus_set_log(process->bus, EVBUS_LOG_WARNING, on_log, process);
    if (kind->pulls) {
        process->queue = evbus_queue_open(process->bus, NULL);
        ck_assert_int_eq(pthread_create(&process->consumer, NULL, consume, process), 0);
    }
    process->sub = kind->pulls ? evbus_queue_subscribe(process->queue, "row", options, 0)
                               : evbus_subscribe(process->bus, "row", options, handle, process);
    must(process->sub);
}

static void start(struct process *process, const struct kind *kind, const char *more,
                  const char *delay)
{
    *process = (struct process){.bus = open_bus(delay, "1h")};
    subscribe(process, kind, more);
}

static void stop(struct process *process)
{
    must(evbus_close(process->bus, suite_patience(SOON)) == 0);
    if (process->queue)
        pthread_join(process->consumer, NULL);
    if (process->sub)
        evbus_unsubscribe(process->sub);
    evbus_queue_free(process->queue);
    bus_end(process->bus);
}

static void publish_on(evbus *bus, int number, const char *key, int flags)
{
    char text[16];
    snprintf(text, sizeof text, "%d", number);
    evbus_event *event = evbus_event_new("row");
    evbus_event_set_json(event, text, strlen(text));
    evbus_event_set_id(event, text);
    evbus_event_set_attr(event, "key", key);
    ck_assert_int_ge(evbus_publish_event(bus, event, flags), 0);
    evbus_event_unref(event);
}

static void publish(int first, int last, const char *key)
{
    for (int number = first; number <= last; number++)
        publish_on(publisher, number, key, 0);
    ck_assert_int_eq(evbus_flush(publisher, suite_patience(SOON)), 0);
}

static bool names_event_3(void *bus)
{
    char *health = evbus_health_json(bus);
    bool names = strstr(health, "\"degraded\"") && strstr(health, "event 3 of type row has failed");
    evbus_string_free(health);
    return names;
}

/* ---- a projection ---- */

static void redeploy_during_failure(const struct kind *kind)
{
    struct process old, new;
    failing_number = 3;
    start(&old, kind, "", "1h");
    publish(1, 20, "a");
    ck_assert(until(names_event_3, old.bus, SOON));
    must_confirm(old.sub);
    start(&new, kind, "", "1ms");
    stop(&old);
    ck_assert_int_eq(old.calls, 3);
    publish(21, 40, "a");
    expect_count(&failures, 5, SOON);
    ck_assert_int_eq(written, 2);
    failing_number = 0;
    expect_count(&written, 40, SOON);
    expect_stat(new.bus, "healthy", 1, SOON);
    ck_assert_int_eq(evbus_sub_stat(new.sub, "failed"), failures - 1);
    stop(&new);
    ck_assert_int_eq(out_of_order + duplicates, 0);
}

START_TEST(redeployed_projection_ends_complete_and_in_order)
{
    begin();
    redeploy_during_failure(&kinds[_i]);
    end();
}
END_TEST

START_TEST(projection_in_a_cluster)
{
    struct cluster cluster;
    cluster_start(&cluster, 3, false);
    begin_at(cluster.url, "yes");
    redeploy_during_failure(&kinds[_i]);
    end();
    cluster_free(&cluster);
}
END_TEST

/* ---- attempts ---- */

static char story[CALLS_MOST * 8];

/* Event 1 always fails, event 2 is rejected, and event 3 is returned once. */
static int narrate(evbus_event *event)
{
    static bool has_returned;
    int number = number_of(event);
    snprintf(story + strlen(story), 8, "%d.%d%s ", number, evbus_event_attempt(event),
             evbus_event_is_last_attempt(event) ? "!" : "");
    if (number == 2)
        ck_assert_int_eq(evbus_event_reject(event, "invalid"), 0);
    if (number == 3 && !has_returned)
        has_returned = evbus_event_return(event) == 0;
    written += number == 4;
    return number == 1 ? -1 : 0;
}

START_TEST(event_is_skipped_after_its_last_retry_or_a_rejection)
{
    struct process process;
    begin();
    work = narrate;
    start(&process, &kinds[_i], "retries=2", "1ms");
    publish(1, 4, "a");
    expect_count(&written, 1, SOON);
    expect_count(&process.skip_warnings, 1, SOON);
    expect_stat(process.bus, "healthy", 1, SOON);
    ck_assert_int_eq(evbus_stat(process.bus, "failed"), 4);
    stop(&process);
    start(&process, &kinds[_i], "retries=0", "1ms");
    publish(4, 4, "a");
    expect_count(&written, 2, SOON);
    stop(&process);
    ck_assert_str_eq(story, "1.1 1.2 1.3! 2.1 3.1 3.1 4.1 4.1! ");
    end();
}
END_TEST

static int fail_at_number(evbus_event *event)
{
    bool fails = number_of(event) == failing_number;
    ++*(fails ? &failures : &written);
    return fails ? -1 : 0;
}

static int return_publish_result(evbus_event *event)
{
    project(event);
    return evbus_event_attempt(event) == 1 ? evbus_publish(publisher, "booked", NULL) : 0;
}

START_TEST(publish_result_is_retried_only_with_the_option)
{
    struct process process;
    bool has_option = _i % 2;
    begin();
    work = return_publish_result;
    start(&process, &kinds[_i / 2], has_option ? "retries=forever" : "", "1ms");
    publish(1, 3, "a");
    expect_count(&process.calls, has_option ? 6 : 3, SOON);
    stop(&process);
    ck_assert_int_eq(written, 3);
    ck_assert_int_eq(duplicates, has_option ? 3 : 0);
    end();
}
END_TEST

/* The code is also the result of the previous call's publishing, which does not count. */
static int return_error_code(evbus_event *event)
{
    static int code = 1;
    if (evbus_event_attempt(event) == 1)
        return code;
    code = evbus_publish(publisher, "booked", NULL);
    return project(event);
}

START_TEST(positive_error_code_is_retried)
{
    struct process process;
    begin();
    work = return_error_code;
    start(&process, &kinds[_i], "", "1ms");
    publish(1, 3, "a");
    expect_count(&written, 3, SOON);
    stop(&process);
    ck_assert_int_eq(process.calls, 6);
    end();
}
END_TEST

static int fail_first_attempt(evbus_event *event)
{
    if (evbus_event_attempt(event) == 1 && number_of(event) == 1)
        return evbus_event_fail(event, 1, NULL);
    return project(event);
}

START_TEST(handler_chooses_the_delay)
{
    struct process process;
    begin();
    work = fail_first_attempt;
    start(&process, &kinds[_i], "retries=1", "1h");
    publish(1, 2, "a");
    expect_count(&written, 2, SOON);
    stop(&process);
    ck_assert_int_eq(out_of_order, 0);
    end();
}
END_TEST

static const struct {
    const char *retries, *first_delay, *history_ttl;
    int chosen_ms, delay_s, warnings; /* after the eleventh failure */
} schedules[] = {
    {"retries=forever", "1s", "1h", -1, 30, 0},
    {"retries=forever", "1s", "200s", -1, 20, 0},
    {"retries=forever", "5m", "1h", -1, 300, 0},
    {"retries=forever", "1s", "1h", 90000, 90, 0},
    {"retries=11", "1s", "1h", -1, 1024, 0},
    {"retries=12", "1s", "1h", -1, 1024, 1},
    {"", "1s", "1h", -1, 30, 0},
};
static int chosen_ms;

static int fail_ten_times_quickly(evbus_event *event)
{
    return evbus_event_fail(event, evbus_event_attempt(event) <= 10 ? 0 : chosen_ms, "Währung\n€");
}

/* The seconds until the twelfth attempt, according to the health report; 0: it does not say. */
static long due_in_s(evbus *bus)
{
    static const char words[] = "has failed 11 times: Währung?€; the next attempt is due in ";
    char *health = evbus_health_json(bus), *at = strstr(health, words);
    long seconds = at ? strtol(at + strlen(words), NULL, 10) : 0;
    evbus_string_free(health);
    return seconds;
}

START_TEST(only_endless_retries_have_a_short_delay)
{
    begin();
    work = fail_ten_times_quickly;
    chosen_ms = schedules[_i].chosen_ms;
    struct process process = {
        .bus = server_bus(server, "group.retry.delay", schedules[_i].first_delay, "history.ttl",
                          schedules[_i].history_ttl, "lease.ttl", "1h", NULL)};
    subscribe(&process, kinds, schedules[_i].retries);
    int64_t began_ms = evb_clock_mono_ms();
    publish(1, 1, "a");
    EXPECT_SOON(due_in_s(process.bus) > 0);
    long seconds = due_in_s(process.bus);
    ck_assert_int_le(seconds, schedules[_i].delay_s);
    ck_assert_int_ge(seconds, schedules[_i].delay_s - (evb_clock_mono_ms() - began_ms) / 1000);
    stop(&process);
    ck_assert_int_eq(process.schedule_warnings, schedules[_i].warnings);
    end();
}
END_TEST

START_TEST(passing_failure_is_no_stall)
{
    struct process process;
    begin();
    failing_number = 3;
    start(&process, kinds, "retries=forever", "1ms");
    int64_t began_ms = evb_clock_mono_ms();
    publish(1, 3, "a");
    ck_assert(until(names_event_3, process.bus, SOON));
    ck_assert_int_ge(evb_clock_mono_ms() - began_ms, 4000); /* the delay about doubles that */
    stop(&process);
    end();
}
END_TEST

static evbus *target;

/* The follow-ups of event 2 do not fit the outbox beside those of event 1. */
static int publish_follow_ups(evbus_event *event)
{
    int rc = 0;
    for (int i = 0; rc >= 0 && i < (number_of(event) == 2 ? 15 : 9); i++) {
        evbus_event *follow_up = evbus_event_new("follow.up");
        evbus_event_set_input(follow_up, event);
        rc = evbus_publish_event(target, follow_up, 0);
        evbus_event_unref(follow_up);
    }
    failures += rc < 0;
    return rc < 0 ? rc : project(event);
}

START_TEST(lack_of_room_uses_no_retry)
{
    struct process process;
    struct server *far = server_plan(false, "");
    begin();
    work = publish_follow_ups;
    target = server_bus(far, "bus.mode", "hybrid", "reconnect.backoff.max", "100ms",
                        "outbox.events", "20", "outbox.full", "reject", NULL);
    start(&process, &kinds[_i], "retries=0", "1h");
    publish(1, 3, "a");
    expect_count(&failures, 1, SOON);
    server_run(far);
    expect_count(&written, 3, SOON);
    stop(&process);
    ck_assert_int_eq(out_of_order + duplicates, 0);
    ck_assert_int_eq(process.skip_warnings, 0);
    bus_end(target);
    server_free(far);
    end();
}
END_TEST

START_TEST(other_keys_continue_for_a_bounded_number_of_events)
{
    static const struct kind keyed[] = {{"durable=p deliver=workers key=attr:key", false},
                                        {"leader=p ack=explicit concurrency=2 key=attr:key", true}};
    enum { LEAD = 10000, EVENTS = LEAD + 500 };
    struct process process;
    begin();
    work = fail_at_number;
    failing_number = 1;
    start(&process, &keyed[_i], "retries=forever", "1ms");
    publish(1, 2, "held");
    publish(3, EVENTS, "free");
    expect_count(&written, LEAD - 2, 3 * SOON);
    ck_assert(!watch_count(&written, LEAD - 1, 100));
    failing_number = 0;
    expect_count(&written, EVENTS, 3 * SOON);
    stop(&process);
    ck_assert_int_eq(written, EVENTS);
    end();
}
END_TEST

static int fail_always(evbus_event *event)
{
    (void)event;
    failures++;
    return -1;
}

static void ignore_reply(evbus_event *reply, int error, void *user)
{
    (void)reply, (void)error, (void)user;
}

START_TEST(polls_and_requests_are_not_retried)
{
    struct process process;
    begin();
    work = fail_always;
    start(&process, &kinds[1], _i ? "retries=forever poll=10ms when=always" : "retries=forever",
          "1h");
    must_confirm(process.sub);
    for (int i = 0; !_i && i < 2; i++) {
        evbus_event *request = evbus_event_new("row");
        ck_assert_int_ge(evbus_request_async(publisher, request, NULL, ignore_reply, NULL), 0);
        evbus_event_unref(request);
    }
    expect_count(&failures, 2, SOON);
    bus_end(publisher); /* which ends its requests */
    publisher = NULL;
    stop(&process);
    end();
}
END_TEST

static atomic_int polls;

static int count_polls(evbus_event *event)
{
    if (strcmp(evbus_event_type(event), "evbus.poll") != 0)
        return project(event);
    polls += failures > 0;
    return 0;
}

START_TEST(polls_continue_while_an_event_waits_for_a_retry)
{
    struct process process;
    begin();
    work = count_polls;
    failing_number = 3;
    start(&process, &kinds[_i], "poll=10ms when=always", "1h");
    publish(1, 5, "a");
    expect_count(&polls, 3, SOON);
    stop(&process);
    ck_assert_int_eq(failures, 1);
    ck_assert_int_eq(written, 2);
    end();
}
END_TEST

/* ---- dead letters of groups ---- */

static int fail_job(evbus_sub *, evbus_event *, void *)
{
    return -1;
}

static int count_letters(evbus_sub *, evbus_event *event, void *counts)
{
    atomic_fetch_add((atomic_int *)counts + !!evbus_event_attr(event, "dead.group"), 1);
    return 0;
}

/* The first dead letter is in the history, and the second arrives live. */
START_TEST(dead_letters_reach_only_patterns_that_ask_for_them)
{
    static const struct {
        const char *pattern;
        int events, letters;
    } rows[] = {{"order.>", 3, 0}, {"*.*.dead", 1, 2}, {">", 3, 2}};
    static atomic_int counts[EVB_COUNT(rows)][2];
    if (server_skip_in_cluster("durable patterns"))
        return;
    begin();
    must_subscribe(publisher, "order.paid", "group=mail retries=0", fail_job, NULL);
    must(evbus_publish(publisher, "order.paid", NULL) > 0);
    expect_stat(publisher, "group_dead", 1, SOON);

    evbus *bus = open_bus("1s", "1h");
    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        char options[40];
        snprintf(options, sizeof options, "%s=p%zu from=all", _i ? "leader" : "durable", i);
        must_subscribe(bus, rows[i].pattern, options, count_letters, counts[i]);
    }
    expect_count(&counts[0][0], 1, SOON);
    must(evbus_publish(publisher, "order.paid", NULL) > 0);
    expect_stat(publisher, "group_dead", 2, SOON);
    must(evbus_publish(publisher, "order.line.dead", NULL) > 0); /* no dead letter */

    for (size_t i = 0; i < EVB_COUNT(rows); i++) {
        expect_count(&counts[i][0], rows[i].events, SOON);
        ck_assert_int_eq(counts[i][1], rows[i].letters);
    }
    bus_end(bus);
    end();
}
END_TEST

/* ---- what the default retries leave as it is ---- */

static atomic_int skip_result;

static void on_skipped(int result, void *unused)
{
    (void)unused;
    skip_result = result;
}

static bool has_queued_ten(void *sub)
{
    return evbus_sub_stat(sub, "queued") == 10;
}

START_TEST(batch_stays_whole_and_later_events_wait_for_its_retry)
{
    evbus_event *events[4];
    int64_t tags[4];
    struct process process = {0};
    begin();
    evbus *bus = open_bus("1h", "30s");
    evbus_set_log(bus, EVBUS_LOG_WARNING, on_log, &process);
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub =
        evbus_queue_subscribe(queue, "row", "durable=p from=all ack=explicit batch=4", 0);
    publish(1, 10, "a");
    ck_assert(until(has_queued_ten, sub, SOON));
    ck_assert_int_eq(evbus_queue_next_many(queue, SOON, events, tags, 4), 4);
    must(evbus_event_fail(events[1], -1, "no database") == 0);
    must(evbus_event_return(events[2]) == 0 && evbus_event_return(events[3]) == 0);
    evbus_events_finish(events, 4);
    ck_assert_int_eq(evbus_queue_next_many(queue, 0, events, tags, 4), 0);

    must(evbus_durable_skip_async(publisher, "p", "2", -1, on_skipped, NULL) == 0);
    EXPECT_SOON((evb_bus_progress(bus), evbus_queue_next_many(queue, 0, events, tags, 4) == 4));
    for (int i = 0; i < 4; i++)
        ck_assert_int_eq(number_of(events[i]), 3 + i);
    evbus_events_finish(events, 4);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    end();
}
END_TEST

START_TEST(slow_event_does_not_limit_other_keys)
{
    enum { EVENTS = 10500 };
    evbus_event *slow, *event;
    begin();
    evbus *bus = open_bus("1h", "1h");
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(
        queue, "row", "durable=p from=all ack=explicit concurrency=2 key=none", 0);
    publish(1, EVENTS, "a");
    ck_assert_int_eq(evbus_queue_next(queue, SOON, &slow, NULL), 1);
    for (int i = 1; i < EVENTS; i++) {
        must(evbus_queue_next(queue, SOON, &event, NULL) == 1);
        evbus_events_finish(&event, 1);
    }
    evbus_events_finish(&slow, 1);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(bus);
    end();
}
END_TEST

START_TEST(event_too_large_for_the_backlog_is_handled_and_retried)
{
    struct process process;
    begin();
    failing_number = 1;
    start(&process, kinds, "bytes=1", "1ms");
    publish(1, 1, "a");
    expect_count(&failures, 2, SOON);
    failing_number = 0;
    expect_count(&written, 1, SOON);
    stop(&process);
    end();
}
END_TEST

/* ---- the end of the lease and of the subscription ---- */

static atomic_int blocked, released;

static int block_loop(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    blocked = 1;
    until_count(&released, 1, 4 * SOON);
    return 0;
}

static void lose_lease_during_backoff(struct process *process, const struct kind *kind)
{
    failing_number = 3;
    *process = (struct process){.bus = open_bus("1h", "1s")};
    subscribe(process, kind, "retries=forever");
    publish(1, 10, "a");
    ck_assert(until(names_event_3, process->bus, SOON));
    bus_subscribe(process->bus, "block", "scope=local", block_loop, NULL);
    bus_publish(process->bus, "block", NULL);
    expect_count(&blocked, 1, SOON);
    failing_number = 0;
}

START_TEST(former_holder_does_not_retry)
{
    struct process old, new;
    begin();
    lose_lease_during_backoff(&old, &kinds[_i]);
    start(&new, &kinds[_i], "retries=forever", "1h");
    expect_count(&written, 10, SOON);
    int calls = old.calls;
    if (_i < KINDS / 2) /* the former holder finds the lease either free or taken */
        stop(&new);
    released = 1;
    expect_stat(old.bus, "healthy", 1, SOON);
    if (_i >= KINDS / 2)
        stop(&new);
    publish(11, 11, "a");
    expect_count(&written, 11, SOON);
    stop(&old);
    ck_assert_int_eq(old.calls, calls + 1);
    ck_assert_int_eq(out_of_order, 0);
    end();
}
END_TEST

START_TEST(holder_resumes_in_order_after_its_lease_has_expired)
{
    struct process process;
    begin();
    lose_lease_during_backoff(&process, &kinds[_i]);
    for (int64_t expiry_us = now_us() + 1100000; now_us() < expiry_us;)
        nap_us(10000);
    /* A leader that renews its lease before it notices the expiry keeps the hour's delay. */
    server_stop(server);
    released = 1;
    EXPECT_SOON(evbus_sub_stat(process.sub, "leading") <= 0);
    server_continue(server);
    expect_count(&written, 10, SOON);
    stop(&process);
    ck_assert_int_eq(out_of_order + duplicates, 0);
    end();
}
END_TEST

START_TEST(unsubscribing_leaves_the_event_to_the_successor)
{
    struct process old, new;
    begin();
    failing_number = 3;
    start(&old, &kinds[_i], "retries=forever", "1h");
    publish(1, 10, "a");
    ck_assert(until(names_event_3, old.bus, SOON));
    evbus_unsubscribe(old.sub);
    old.sub = NULL;
    failing_number = 0;
    start(&new, &kinds[_i], "", "1h");
    expect_count(&written, 10, SOON);
    stop(&old);
    stop(&new);
    ck_assert_int_eq(out_of_order, 0);
    end();
}
END_TEST

static bool has_one_reference(void *sub)
{
    return ((evbus_sub *)sub)->refs == 1;
}

START_TEST(bus_can_be_freed_during_a_backoff)
{
    struct process process;
    begin();
    failing_number = 3;
    start(&process, &kinds[_i], "retries=forever", "1h");
    publish(1, 10, "a");
    ck_assert(until(names_event_3, process.bus, SOON));
    bus_end(process.bus);
    if (process.queue)
        pthread_join(process.consumer, NULL);
    evbus_queue_free(process.queue);
    ck_assert(until(has_one_reference, process.sub, SOON));
    evbus_unsubscribe(process.sub);
    end();
}
END_TEST

START_TEST(unstored_event_gets_a_last_attempt_at_close)
{
    struct process process;
    begin();
    work = fail_at_number;
    failing_number = 3;
    start(&process, &kinds[_i], "retries=forever", "1h");
    must_confirm(process.sub);
    publish_on(process.bus, 3, "a", EVBUS_LOCAL_ONLY);
    publish_on(process.bus, 4, "a", EVBUS_LOCAL_ONLY);
    ck_assert(until(names_event_3, process.bus, SOON));
    stop(&process);
    ck_assert_int_eq(failures, 2);
    ck_assert_int_eq(written, 1);
    ck_assert_int_eq(process.skip_warnings, 1);
    end();
}
END_TEST

/* ---- skipping on request ---- */

/* The holder reads a request when it renews its lease, so this brings that forward. */
static bool has_skip_result(void *holder)
{
    evb_bus_progress(holder);
    return skip_result != 0;
}

static int skip(evbus *holder, const char *name, const char *id)
{
    skip_result = 0;
    int rc = evbus_durable_skip_async(publisher, name, id, -1, on_skipped, NULL);
    ck_assert(rc != 0 || until(has_skip_result, holder, SOON));
    return rc != 0 ? rc : skip_result;
}

static void hold_event_3(struct process *process, const struct kind *kind)
{
    failing_number = 3;
    *process = (struct process){.bus = open_bus("1h", "30s")};
    subscribe(process, kind, "retries=forever");
    publish(1, 20, "a");
    ck_assert(until(names_event_3, process->bus, SOON));
}

static void skip_event_3(const struct kind *kind)
{
    struct process process;
    work = fail_at_number;
    hold_event_3(&process, kind);
    ck_assert_int_eq(skip(process.bus, "p", "4"), EVBUS_ENOENT);
    ck_assert_int_eq(written, 2);
    ck_assert_int_eq(skip(process.bus, "p", "3"), 1);
    expect_count(&written, 19, SOON);
    expect_stat(process.bus, "healthy", 1, SOON);
    stop(&process);
    ck_assert_int_eq(process.requested_skips, 1);
    ck_assert_int_eq(skip(publisher, "p", "3"), EVBUS_EREMOTE);
    start(&process, kind, "retries=forever", "1h");
    publish(21, 21, "a");
    expect_count(&written, 20, SOON);
    stop(&process);
    ck_assert_int_eq(process.calls, 1);
    ck_assert_int_eq(failures, 1);
}

START_TEST(operator_skips_only_a_failing_event)
{
    begin();
    skip_event_3(&kinds[_i]);
    ck_assert_int_eq(skip(publisher, "other", "3"), EVBUS_ENOENT);
    ck_assert_int_eq(skip(publisher, "p", NULL), EVBUS_EINVAL);
    end();
}
END_TEST

START_TEST(skipped_event_does_not_count_towards_the_limit)
{
    struct process process;
    begin();
    work = fail_at_number;
    hold_event_3(&process, &(struct kind){.options = "durable=p limit=20"});
    ck_assert_int_eq(skip(process.bus, "p", "3"), 1);
    publish(21, 25, "a");
    expect_count(&written, 20, SOON);
    stop(&process);
    ck_assert_int_eq(written, 20);
    end();
}
END_TEST

START_TEST(operator_skips_in_a_cluster)
{
    struct cluster cluster;
    cluster_start(&cluster, 3, false);
    begin_at(cluster.url, "yes");
    skip_event_3(&kinds[_i]);
    end();
    cluster_free(&cluster);
}
END_TEST

static atomic_int is_blocked;

static int block_in_second_attempt(evbus_event *event)
{
    if (number_of(event) == 3 && evbus_event_attempt(event) == 1)
        return evbus_event_fail(event, 0, NULL);
    if (number_of(event) == 3)
        handle_hold(NULL, event, &is_blocked);
    return fail_at_number(event);
}

START_TEST(skip_is_not_confirmed_during_an_attempt)
{
    struct process process;
    begin();
    work = block_in_second_attempt;
    hold_event_3(&process, &kinds[2]);
    expect_count(&is_blocked, 1, SOON);
    ck_assert_int_eq(evbus_durable_skip(publisher, "p", "3", 1500), EVBUS_ETIMEDOUT);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "has not confirmed"));
    is_blocked = 0;
    ck_assert_int_eq(skip(process.bus, "p", "3"), 1);
    expect_count(&written, 19, SOON);
    stop(&process);
    end();
}
END_TEST

static void expect_tool(const char *text, char *command, char *first, char *second, char *third)
{
    char *argv[] = {
        (char *)program_built("evbus"), "-u", (char *)url, command, first, second, third, NULL};
    struct program *tool = program_start_tool(NULL, argv);
    ck_assert_msg(program_end(tool) == 0 && strstr(tool->out, text), "%s%s", tool->out, tool->err);
    program_free(tool);
}

START_TEST(tool_finds_and_skips_a_held_event_on_a_full_redis)
{
    struct process process;
    begin();
    program_set_patience();
    work = fail_at_number;
    hold_event_3(&process, kinds);
    must_confirm(process.sub);
    expect_tool("have not passed it:\n  durable p\n", "jobs", "--id", "3", NULL);
    server_command(server, "CONFIG SET maxmemory 1");
    expect_tool("p has skipped the event 3", "durables", "skip", "p", "3");
    server_command(server, "CONFIG SET maxmemory 0");
    expect_count(&written, 19, SOON);
    stop(&process);
    expect_tool("no checkpoint is known to be before it", "jobs", "--id", "3", NULL);
    end();
}
END_TEST

/* ---- options ---- */

static const struct {
    const char *options, *error;
    bool pulls;
} refused[] = {
    {"retries=1", "needs group=NAME, durable=NAME or leader=NAME", false},
    {"durable=p claim=c retries=1", "retries with claim", false},
    {"group=g retries=forever", "retries=forever with group", false},
    {"durable=p retries=1 deliver=inline", "retries with deliver=inline", false},
    {"durable=p retries=-1", "or forever", false},
    {"durable=p retries=always", "or forever", false},
    {"durable=p retries=1", "needs ack=explicit", true},
};

START_TEST(option_is_refused)
{
    begin();
    evbus_queue *queue = evbus_queue_open(publisher, NULL);
    const char *options = refused[_i].options;
    ck_assert_ptr_null(refused[_i].pulls
                           ? evbus_queue_subscribe(queue, "row", options, 0)
                           : evbus_subscribe(publisher, "row", options, handle, NULL));
    ck_assert_msg(strstr(evbus_last_error(), refused[_i].error), "%s", evbus_last_error());
    evbus_queue_free(queue);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("retries");
    suite_add_loop(suite, "redeploy", redeployed_projection_ends_complete_and_in_order, 120, KINDS);
    suite_add_loop(suite, "cluster", projection_in_a_cluster, 120, 2);
    suite_add_loop(suite, "skip", event_is_skipped_after_its_last_retry_or_a_rejection, 120, KINDS);
    suite_add_loop(suite, "delay", handler_chooses_the_delay, 120, 2);
    suite_add_loop(suite, "schedule", only_endless_retries_have_a_short_delay, 120,
                   EVB_COUNT(schedules));
    suite_add(suite, "passing", passing_failure_is_no_stall, 120);
    suite_add_loop(suite, "no_room", lack_of_room_uses_no_retry, 120, KINDS);
    suite_add_loop(suite, "lead", other_keys_continue_for_a_bounded_number_of_events, 120, 2);
    suite_add_loop(suite, "not_retried", polls_and_requests_are_not_retried, 120, 2);
    suite_add_loop(suite, "positive", publish_result_is_retried_only_with_the_option, 120, 8);
    suite_add_loop(suite, "letters", dead_letters_reach_only_patterns_that_ask_for_them, 120, 2);
    suite_add_loop(suite, "error_code", positive_error_code_is_retried, 120, 4);
    suite_add_loop(suite, "polls", polls_continue_while_an_event_waits_for_a_retry, 120, 4);
    suite_add(suite, "batch", batch_stays_whole_and_later_events_wait_for_its_retry, 120);
    suite_add(suite, "slow_key", slow_event_does_not_limit_other_keys, 120);
    suite_add(suite, "large", event_too_large_for_the_backlog_is_handled_and_retried, 120);
    suite_add_loop(suite, "takeover", former_holder_does_not_retry, 120, KINDS);
    suite_add_loop(suite, "expiry", holder_resumes_in_order_after_its_lease_has_expired, 120,
                   KINDS);
    suite_add_loop(suite, "unsubscribe", unsubscribing_leaves_the_event_to_the_successor, 120,
                   KINDS);
    suite_add_loop(suite, "free", bus_can_be_freed_during_a_backoff, 120, KINDS);
    suite_add_loop(suite, "unstored", unstored_event_gets_a_last_attempt_at_close, 120, KINDS);
    suite_add_loop(suite, "operator", operator_skips_only_a_failing_event, 120, KINDS);
    suite_add(suite, "operator_limit", skipped_event_does_not_count_towards_the_limit, 120);
    suite_add_loop(suite, "operator_cluster", operator_skips_in_a_cluster, 120, 2);
    suite_add(suite, "operator_running", skip_is_not_confirmed_during_an_attempt, 120);
    suite_add(suite, "operator_tool", tool_finds_and_skips_a_held_event_on_a_full_redis, 120);
    suite_add_loop(suite, "options", option_is_refused, 120, sizeof refused / sizeof *refused);
    return suite_run(suite, argc, argv);
}
