/* it_explicit.c - ack=explicit with every kind of subscription, on a real redis-server. */
#include "base/clock.h"
#include "bus/bus.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 40000 };

struct worker {
    evbus *bus;
    evbus_queue *queue;
    evbus_sub *sub;
};

static const char *const kinds[] = {"durable=d", "leader=l", "group=g", "durable=d claim=c"};
enum { DURABLE, LEADER, GROUP, CLAIM, KINDS };

static struct server *server;
static evbus *publisher;
static struct worker one, two;

static void join(struct worker *worker, const char *kind, const char *more)
{
    char options[200];
    snprintf(options, sizeof options, "ack=explicit %s %s", kind, more);
    worker->bus = server_bus(server, "group.retry.delay", "10ms", "lease.ttl", "1m", NULL);
    worker->queue = evbus_queue_open(worker->bus, NULL);
    worker->sub = evbus_queue_subscribe(worker->queue, "job", options, 0);
    must(worker->sub && evbus_sub_wait(worker->sub, SOON) == 0);
}

static void unsubscribe(struct worker *worker)
{
    if (worker->sub)
        evbus_unsubscribe(worker->sub);
    worker->sub = NULL;
}

static void leave(struct worker *worker)
{
    if (!worker->bus)
        return;
    ck_assert_int_eq(evbus_close(worker->bus, SOON), 0);
    unsubscribe(worker);
    evbus_queue_free(worker->queue);
    bus_end(worker->bus);
    *worker = (struct worker){0};
}

static void setup(void)
{
    server = server_start(NULL);
    publisher = server_bus(server, NULL);
    expect_connected(publisher, SOON);
}

static void teardown(void)
{
    leave(&one);
    leave(&two);
    bus_end(publisher);
    server_free(server);
}

static void publish(int first, int last)
{
    for (int number = first; number <= last; number++) {
        char data[20];
        snprintf(data, sizeof data, "%d", number);
        bus_publish(publisher, "job", data);
    }
    ck_assert_int_eq(evbus_flush(publisher, SOON), 0);
}

static evbus_event *take_any(struct worker *worker)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(worker->queue, SOON, &event, NULL), 1);
    return event;
}

static evbus_event *take(struct worker *worker, int number)
{
    evbus_event *event = take_any(worker);
    ck_assert_str_eq(evbus_event_type(event), "job");
    ck_assert_int_eq(strtol(evbus_event_data(event, NULL), NULL, 10), number);
    return event;
}

static void give_back(evbus_event *event)
{
    ck_assert_int_eq(evbus_event_attempt(event), 1);
    ck_assert_int_eq(evbus_event_return(event), 0);
    evbus_event_unref(event);
}

static void expect_end(struct worker *worker)
{
    evbus_event *answer = take_any(worker);
    ck_assert_int_eq(evbus_answer_error(answer), 0);
    evbus_event_unref(answer);
}

START_TEST(returned_event_comes_again_without_an_attempt)
{
    join(&one, kinds[_i], _i == GROUP ? "retries=0" : "");
    publish(1, 1);
    for (int round = 0; round < 5; round++)
        give_back(take(&one, 1));
    must_ack(take(&one, 1));
    publish(2, 2);
    must_ack(take(&one, 2));
    ck_assert_int_eq(evbus_sub_stat(one.sub, "delivered"), 2);
    ck_assert_int_eq(evbus_sub_stat(one.sub, "failed"), 0);
}
END_TEST

/* The history may have been trimmed meanwhile. */
START_TEST(returned_event_does_not_need_redis)
{
    join(&one, kinds[_i], "");
    publish(1, 1);
    evbus_event *event = take(&one, 1);
    server_stop(server);
    give_back(event);
    event = take(&one, 1);
    server_continue(server);
    must_ack(event);
}
END_TEST

static atomic_int stalled, released;
static atomic_llong skipped_us;

static int64_t skipping_clock(void)
{
    return now_us() + skipped_us;
}

/* Blocks the loop, and then fires the timers whose time has been skipped. */
static void stall(struct evb_job *job)
{
    (void)job;
    stalled = 1;
    expect_count(&released, 1, SOON);
    evb_timer_follow(&one.bus->loop);
}

static void stall_until_the_lease_has_expired(void)
{
    static struct evb_job job = {.run = stall};
    ck_assert(evb_bus_post(one.bus, &job));
    expect_count(&stalled, 1, SOON);
    skipped_us = 61 * INT64_C(1000000);
    ck_assert_int_eq(server_command(server, "HSET evbus:leader:{0}:l until 0"), 0);
}

static void expect_token_above(struct worker *worker, int64_t token)
{
    EXPECT_SOON(evbus_sub_stat(worker->sub, "leading") > token);
}

/* The lease expires. Another process leads for a while, and completes nothing. */
START_TEST(event_returned_in_a_later_term_keeps_its_turn)
{
    evb_clock_set(NULL, skipping_clock);
    join(&one, "leader=l", "concurrency=2");
    publish(1, 2);
    evbus_event *event = take(&one, 1);
    stall_until_the_lease_has_expired();
    join(&two, "leader=l", "");
    evbus_event *again = take(&two, 1);
    int64_t token = evbus_sub_stat(two.sub, "leading");
    unsubscribe(&two);
    give_back(again);
    leave(&two);
    released = 1;
    expect_token_above(&one, token);
    give_back(event);
    must_ack(take(&one, 1));
    must_ack(take(&one, 2));
}
END_TEST

/* The work is cancelled by closing, by unsubscribing, or by freeing the queue. */
START_TEST(successor_gets_exactly_what_was_not_completed)
{
    int how = _i / KINDS;
    join(&one, kinds[_i % KINDS], "");
    publish(1, 3);
    must_ack(take(&one, 1));
    evbus_event *second = take(&one, 2);
    if (how == 0)
        ck_assert_int_eq(evbus_close(one.bus, 0), EVBUS_ETIMEDOUT);
    else
        unsubscribe(&one);
    if (how < 2) {
        give_back(second);
        expect_end(&one);
    } else {
        evbus_queue_free(one.queue);
        one.queue = NULL;
        ck_assert_int_eq(evbus_event_ack(second), EVBUS_ECLOSED);
        evbus_event_unref(second);
    }
    leave(&one);
    join(&two, kinds[_i % KINDS], "");
    int sum = 0; /* a group does not keep the order of returned jobs */
    for (int i = 0; i < 2; i++) {
        evbus_event *event = _i % KINDS == GROUP ? take_any(&two) : take(&two, 2 + i);
        ck_assert_int_eq(evbus_event_attempt(event), 1);
        sum += (int)strtol(evbus_event_data(event, NULL), NULL, 10);
        must_ack(event);
    }
    ck_assert_int_eq(sum, 5);
}
END_TEST

START_TEST(event_completed_after_unsubscribing_counts)
{
    join(&one, kinds[_i], "");
    publish(1, 2);
    evbus_event *first = take(&one, 1);
    unsubscribe(&one);
    ck_assert_int_eq(evbus_flush(one.bus, SOON), 0);
    must_ack(first);
    expect_end(&one);
    leave(&one);
    join(&two, kinds[_i], "");
    must_ack(take(&two, 2));
}
END_TEST

/* A failed event counts as completed; the one before it is still in flight. */
START_TEST(checkpoint_stops_at_the_first_event_in_flight)
{
    join(&one, kinds[_i], "concurrency=3 key=none");
    publish(1, 3);
    evbus_event *first = take(&one, 1), *second = take(&one, 2);
    must_ack(take(&one, 3));
    ck_assert_int_eq(evbus_event_reject(first, "no"), 0);
    evbus_event_unref(first);
    evbus_close(one.bus, 0);
    give_back(second);
    leave(&one);
    join(&two, kinds[_i], "");
    must_ack(take(&two, 2));
    must_ack(take(&two, 3));
}
END_TEST

START_TEST(leader_keeps_its_lease_while_an_event_is_in_flight)
{
    join(&one, "leader=l", "");
    join(&two, "leader=l", "");
    publish(1, 1);
    evbus_event *event = take(&one, 1);
    ck_assert_ptr_nonnull(evbus_event_attr(event, "evbus.fence"));
    evbus_close(one.bus, 0);
    ck_assert_int_gt(evbus_publish(one.bus, "job", "2"), 0);
    ck_assert_int_eq(evbus_sub_stat(two.sub, "leading"), 0);
    must_ack(event);
    must_ack(take(&two, 2));
    ck_assert_int_gt(evbus_sub_stat(two.sub, "leading"), 0);
}
END_TEST

START_TEST(reason_reaches_the_dead_letter)
{
    join(&one, "group=g", _i == 2 ? "retries=0 timeout=50ms" : "retries=1");
    publish(1, 1);
    evbus_event *event = take(&one, 1);
    if (_i == 0) {
        evbus_event_unref(event); /* counts as a failure */
        event = take(&one, 1);
        ck_assert_int_eq(evbus_event_attempt(event), 2);
        ck_assert_int_eq(evbus_event_fail(event, -1, "no stock"), 0);
    } else if (_i == 1) {
        ck_assert_int_eq(evbus_event_reject(event, "no stock"), 0);
    }
    expect_stat(one.bus, "group_dead", 1, SOON);
    ck_assert_int_eq(evbus_event_ack(event), EVBUS_ENOENT);
    evbus_event_unref(event);
    evbus_list *letters = evbus_history(publisher, "type=job dead=yes", SOON);
    ck_assert_int_eq(evbus_list_count(letters), 1);
    ck_assert(strstr(evbus_event_attr(evbus_list_at(letters, 0), "dead.reason"),
                     _i == 2 ? "timed out" : "no stock"));
    evbus_list_free(letters);
    ck_assert_int_eq(evbus_sub_stat(one.sub, "failed"), _i == 0 ? 2 : 1);
}
END_TEST

START_TEST(group_fills_its_concurrency)
{
    enum { WIDE = 100 };
    evbus_event *events[WIDE];
    join(&one, "group=g", "concurrency=100 key=none");
    publish(1, WIDE);
    for (int i = 0; i < WIDE; i++)
        events[i] = take(&one, i + 1);
    ck_assert_int_eq(evbus_events_finish(events, WIDE), 0);
    expect_stat(one.bus, "group_acks", WIDE, SOON);
}
END_TEST

START_TEST(poll_runs_alone)
{
    evbus_event *none;
    join(&one, "poll=10ms when=always", "concurrency=2 key=none");
    evbus_event *poll = take_any(&one);
    ck_assert_str_eq(evbus_event_type(poll), "evbus.poll");
    bus_publish(one.bus, "job", "1");
    ck_assert_int_eq(evbus_queue_next(one.queue, 0, &none, NULL), 0);
    give_back(poll);
    poll = take_any(&one);
    ck_assert_str_eq(evbus_event_type(poll), "evbus.poll");
    must_ack(poll);
    must_ack(take(&one, 1));
    ck_assert_int_eq(evbus_sub_stat(one.sub, "polled"), 1);
    ck_assert_int_eq(evbus_sub_stat(one.sub, "delivered"), 1);
}
END_TEST

START_TEST(slow_program_reads_the_rest_from_the_history)
{
    join(&one, _i ? "durable=d" : "full=lag", "size=8 batch=4");
    publish(1, 500);
    for (int number = 1; number <= 500; number++)
        must_ack(take(&one, number));
}
END_TEST

/* More events than a subscription claims in advance, and nobody takes them. */
START_TEST(closing_does_not_wait_for_a_program_that_has_stopped)
{
    join(&one, kinds[_i], "");
    publish(1, 200);
    must_ack(take(&one, 1));
    leave(&one);
    join(&two, kinds[_i], "");
    for (int number = 2; number <= 200; number++)
        must_ack(_i == GROUP ? take_any(&two) : take(&two, number));
}
END_TEST

/* The third event has another key. Once it is completed, the second must run as well, or the next
 * process would repeat the third. */
START_TEST(closing_leaves_the_backlog_in_redis)
{
    bool by_key = _i > LEADER;
    join(&one, kinds[_i % 2], by_key ? "concurrency=2 key=attr:k" : "");
    publish(1, 2);
    evbus_event *odd = evbus_event_new("job");
    evbus_event_set_json(odd, "3", 1);
    evbus_event_set_attr(odd, "k", "other");
    ck_assert_int_gt(evbus_publish_event(publisher, odd, 0), 0);
    evbus_event_unref(odd);
    publish(4, 9);
    evbus_event *first = take(&one, 1);
    if (by_key)
        must_ack(take(&one, 3));
    EXPECT_SOON(evbus_sub_stat(one.sub, "queued") >= 8 - by_key);
    evbus_close(one.bus, 0);
    must_ack(first);
    if (by_key)
        must_ack(take(&one, 2));
    expect_end(&one);
    leave(&one);
    join(&two, kinds[_i % 2], "");
    for (int number = by_key ? 4 : 2; number <= 9; number++)
        must_ack(take(&two, number));
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("explicit");
    TCase *all = tcase_create("explicit");
    tcase_add_checked_fixture(all, setup, teardown);
    suite_set_timeout(all, 60);
    tcase_add_loop_test(all, returned_event_comes_again_without_an_attempt, 0, KINDS);
    tcase_add_loop_test(all, returned_event_does_not_need_redis, DURABLE, LEADER + 1);
    tcase_add_test(all, event_returned_in_a_later_term_keeps_its_turn);
    tcase_add_loop_test(all, successor_gets_exactly_what_was_not_completed, 0, 3 * KINDS);
    tcase_add_loop_test(all, event_completed_after_unsubscribing_counts, 0, KINDS);
    tcase_add_loop_test(all, checkpoint_stops_at_the_first_event_in_flight, DURABLE, LEADER + 1);
    tcase_add_test(all, leader_keeps_its_lease_while_an_event_is_in_flight);
    tcase_add_loop_test(all, reason_reaches_the_dead_letter, 0, 3);
    tcase_add_test(all, group_fills_its_concurrency);
    tcase_add_test(all, poll_runs_alone);
    tcase_add_loop_test(all, slow_program_reads_the_rest_from_the_history, 0, 2);
    tcase_add_loop_test(all, closing_does_not_wait_for_a_program_that_has_stopped, 0, KINDS);
    tcase_add_loop_test(all, closing_leaves_the_backlog_in_redis, 0, 4);
    suite_add_tcase(suite, all);
    return suite_run(suite, argc, argv);
}
