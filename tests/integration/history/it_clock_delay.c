/* it_clock_delay.c - scheduled events, retries and takeovers when clocks disagree or step. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/clock.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>

enum { STEP_S = 1800, DELAY_MS = 600000, MARGIN_MS = 2, JOBS = 50 };

static struct server *server;
static _Atomic int64_t wall_ahead_s, passed_s; /* of this process; both clocks count `passed_s` */
static _Thread_local int64_t lag_s;            /* of this thread's monotonic clocks */
static int64_t called_ms;                      /* the machine's time before the publish call */

static int64_t wall_us(void)
{
    return now_wall_us() + (wall_ahead_s + passed_s) * 1000000;
}

static int64_t mono_us(void)
{
    return now_us() + (passed_s - lag_s) * 1000000;
}

static void begin(int64_t ahead_s)
{
    wall_ahead_s = ahead_s;
    passed_s = 0;
    evb_clock_set(wall_us, mono_us);
    server = clock_server_start(0);
}

static void publish_delayed(evbus *bus, int number, int64_t delay_ms)
{
    evbus_event *event = event_numbered("t.n", 0, number, 0);
    ck_assert_int_eq(evbus_event_set_delay(event, delay_ms), 0);
    called_ms = now_wall_us() / 1000;
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
}

/* It may be late by the time in transit. */
static void expect_due(evbus *bus, int64_t after_ms)
{
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    char *text = server_text(server, "EVAL %s 1 evbus:later:{0}",
                             "return redis.call('ZRANGE', KEYS[1], 0, 0, 'WITHSCORES')[2]");
    int64_t due_ms = atoll(text);
    free(text);
    ck_assert_int_ge(due_ms, called_ms + after_ms - MARGIN_MS);
    ck_assert_int_le(due_ms, now_wall_us() / 1000 + after_ms + MARGIN_MS);
}

static void end(evbus *bus)
{
    bus_end(bus);
    server_free(server);
    evb_clock_set(NULL, NULL);
}

static int64_t skew_s(int i)
{
    return i % 2 ? STEP_S : -STEP_S;
}

START_TEST(a_delay_ignores_the_publishers_clock)
{
    begin(skew_s(_i));
    evbus *bus = server_bus(server, "history.enabled", _i / 2 ? "no" : "yes", NULL);
    publish_delayed(bus, 1, DELAY_MS);
    expect_due(bus, DELAY_MS);
    end(bus);
}
END_TEST

/* No heartbeat lies between the step and the call. */
START_TEST(a_delay_ignores_a_recent_step)
{
    begin(0);
    evbus *bus = server_bus(server, "redis.ping.interval", "1h", NULL);
    expect_connected(bus, SOON);
    if (_i / 2)
        clock_server_set(server, skew_s(_i));
    else
        wall_ahead_s = skew_s(_i);
    publish_delayed(bus, 1, DELAY_MS);
    expect_due(bus, DELAY_MS + (_i / 2 ? skew_s(_i) * 1000 : 0));
    end(bus);
}
END_TEST

/* The server's clock omits the 200 s of the outage, so less of the delay is left there. */
START_TEST(a_delay_runs_during_an_outage)
{
    char path[200];
    bool restarts = _i / 2;
    snprintf(path, sizeof path, "%s/outbox.%d", suite_folder(), _i);
    begin(skew_s(_i));
    server_kill(server);
    evbus *bus = server_bus(server, "outbox.file", path, "outbox.bytes", "4MiB", "outbox.age", "1h",
                            "reconnect.backoff.max", "100ms", NULL);
    publish_delayed(bus, 1, DELAY_MS);
    if (restarts) {
        evbus_close(bus, 0);
        bus_end(bus);
    }
    wall_ahead_s = -wall_ahead_s;
    passed_s = 200;
    if (restarts)
        bus = server_bus(server, "outbox.file", path, "outbox.bytes", "4MiB",
                         "reconnect.backoff.max", "100ms", NULL);
    server_run(server);
    expect_connected(bus, SOON);
    expect_due(bus, DELAY_MS - 200000);
    end(bus);
}
END_TEST

static void listen_on(evbus *bus, struct recorder *seen)
{
    recorder_init(seen);
    must_subscribe(bus, "t.n", NULL, recorder_handle, seen);
}

static void expect_in_order(struct recorder *seen, int count)
{
    for (struct wait wait = wait_for(SOON); recorder_received(seen) < count && wait_more(&wait);)
        continue;
    recorder_expect_perfect(seen, "delayed", 1, &count);
}

/* To Redis, each event seems to have spent a second less in transit than the one before. */
START_TEST(equal_delays_keep_their_order)
{
    struct recorder seen;
    begin(STEP_S);
    evbus *bus = server_bus(server, "history.enabled", _i ? "no" : "yes", "redis.ping.interval",
                            "200ms", NULL);
    listen_on(bus, &seen);
    for (int n = 1; n <= 20; n++) {
        lag_s = n;
        publish_delayed(bus, n, DELAY_MS);
        lag_s = 0;
    }
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
    clock_server_set(server, STEP_S);
    expect_in_order(&seen, 20);
    end(bus);
    recorder_fini(&seen);
}
END_TEST

/* There is no regular heartbeat: a position ahead of its estimate makes the bus read the time. */
START_TEST(a_step_forward_makes_an_event_due)
{
    atomic_int due = 0, others = 0;
    begin(0);
    evbus *bus = server_bus(server, "redis.ping.interval", "1h", "lease.ttl", "1h", NULL);
    evbus *other = server_bus(server, "bus.role", "guest", "redis.ping.interval", "1h", NULL);
    bus_subscribe(bus, "t.n", NULL, handle_count, &due);
    must_subscribe(bus, "other", "durable=d", handle_count, &others);
    publish_delayed(bus, 1, DELAY_MS);
    expect_due(bus, DELAY_MS);
    for (int n = 1; n <= 3; n++) {
        if (n == 3)
            clock_server_set(server, STEP_S);
        ck_assert_int_gt(evbus_publish(other, "other", "1"), 0);
        expect_count(&others, n, SOON);
    }
    expect_count(&due, 1, SOON);
    bus_end(other);
    end(bus);
}
END_TEST

static evbus *open_with_file(const char *path)
{
    return server_bus(server, "outbox.file", path, "outbox.bytes", "1MiB", NULL);
}

static void copy_file(const char *from, const char *to)
{
    char bytes[4096];
    FILE *in = fopen(from, "re"), *out = fopen(to, "we");
    ck_assert(in && out);
    for (size_t length; (length = fread(bytes, 1, sizeof bytes, in)) > 0;)
        ck_assert_uint_eq(fwrite(bytes, 1, length, out), length);
    ck_assert_int_eq(fclose(in) | fclose(out), 0);
}

/* A master that lacks the publisher's mark stores and publishes the event again, at another time. */
START_TEST(a_resent_event_is_delivered_once)
{
    struct recorder seen;
    char path[200], copy[200];
    snprintf(path, sizeof path, "%s/resent", suite_folder());
    snprintf(copy, sizeof copy, "%s/copy", suite_folder());
    begin(0);
    server_kill(server);
    evbus *bus = open_with_file(path);
    publish_delayed(bus, 1, 1);
    evbus_close(bus, 0);
    bus_end(bus);
    copy_file(path, copy);
    server_run(server);
    evbus *listener = server_bus(server, NULL);
    listen_on(listener, &seen);
    bus = open_with_file(path);
    expect_in_order(&seen, 1);
    bus_end(bus);
    server_command(server, "EVAL %s 0",
                   "return redis.call('DEL', unpack(redis.call('KEYS', '*:mark:*')))");
    passed_s = 2;
    bus = open_with_file(copy);
    EXPECT_SOON(server_command(server, "XLEN evbus:history:{0}") == 2);
    publish_delayed(bus, 2, 1);
    expect_in_order(&seen, 2);
    bus_end(bus);
    end(listener);
    recorder_fini(&seen);
}
END_TEST

START_TEST(a_due_time_waits_for_the_servers_clock)
{
    begin(STEP_S);
    evbus *bus = server_bus(server, NULL);
    expect_connected(bus, SOON);
    evbus_event *event = evbus_event_new("t.n");
    called_ms = now_wall_us() / 1000;
    ck_assert_int_eq(evbus_event_set_due_us(event, (called_ms + DELAY_MS) * 1000), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
    expect_due(bus, DELAY_MS);
    end(bus);
}
END_TEST

/* ---- before the server's clock is known ---- */

static void publish_due(evbus *bus, int number, int64_t due_ms, int sent)
{
    evbus_event *event = event_numbered("t.n", 0, number, 0);
    ck_assert_int_eq(evbus_event_set_due_us(event, due_ms * 1000), 0);
    ck_assert_int_eq(evbus_publish_event(bus, event, 0), sent);
    evbus_event_unref(event);
}

static evbus *open_unconnected(int variant)
{
    char path[200];
    snprintf(path, sizeof path, "%s/unconnected", server->folder);
    server_stop(server);
    return server_bus(server, "outbox.file", variant == 1 ? path : "", "outbox.bytes", "1MiB",
                      "wire.format", variant == 2 ? "cloudevents" : "evbus", "outbox.age", "1h",
                      NULL);
}

/* Both due times have passed for the publisher, but only the second for the server. */
START_TEST(a_due_time_before_connecting_waits_for_the_servers_clock)
{
    struct recorder seen;
    begin(STEP_S);
    evbus *listener = server_bus(server, "redis.ping.interval", "200ms", NULL);
    listen_on(listener, &seen);
    evbus *bus = open_unconnected(_i);
    called_ms = now_wall_us() / 1000;
    publish_due(bus, 3, called_ms + DELAY_MS, EVBUS_SENT_LOCAL | EVBUS_SENT_OUTBOX);
    publish_due(bus, 1, called_ms - DELAY_MS, EVBUS_SENT_LOCAL | EVBUS_SENT_OUTBOX);
    ck_assert_int_gt(publish_numbered(bus, "t.n", 0, 2), 0);
    server_continue(server);
    expect_due(bus, DELAY_MS);
    expect_in_order(&seen, 2);
    clock_server_set(server, STEP_S);
    expect_in_order(&seen, 3);
    expect_accounts(bus);
    bus_end(bus);
    end(listener);
    recorder_fini(&seen);
}
END_TEST

START_TEST(a_due_time_before_connecting_can_be_cancelled)
{
    begin(STEP_S);
    evbus *bus = open_unconnected(_i);
    evbus_event *event = evbus_event_new("t.n");
    ck_assert_int_eq(evbus_event_set_id(event, "early"), 0);
    ck_assert_int_eq(evbus_event_set_due_us(event, now_wall_us() + DELAY_MS * INT64_C(1000)), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
    server_continue(server);
    expect_connected(bus, SOON);
    ck_assert_int_eq(evbus_cancel(bus, "t.n", "early", suite_patience(SOON)), 1);
    expect_accounts(bus);
    end(bus);
}
END_TEST

static int reply_to_request(evbus_sub *sub, evbus_event *request, void *bus)
{
    (void)sub;
    return evbus_reply_error(bus, request, "received");
}

static _Atomic int64_t deadline_ms;

static int note_deadline(evbus_sub *sub, evbus_event *request, void *bus)
{
    deadline_ms = evbus_event_deadline_ms(request);
    return reply_to_request(sub, request, bus);
}

static void count_refusal(evbus_event *reply, int error, void *count)
{
    (void)reply;
    atomic_fetch_add((atomic_int *)count, error == EVBUS_EREMOTE);
}

/* The server is ahead, so the deadline on the wire must be later than the requester's own. A
 * responder without history shows it unchanged. */
START_TEST(a_request_before_connecting_gets_the_servers_deadline)
{
    atomic_int replies = 0;
    begin(-STEP_S);
    evbus *responder = server_bus(server, "history.enabled", "no", NULL);
    must_subscribe(responder, "t.n", NULL, note_deadline, responder);
    evbus *bus = open_unconnected(_i);
    evbus_event *request = evbus_event_new("t.n");
    called_ms = now_wall_us() / 1000;
    ck_assert_int_eq(evbus_request_async(bus, request, "timeout=10m", count_refusal, &replies), 0);
    evbus_event_unref(request);
    server_continue(server);
    expect_count(&replies, 1, SOON);
    ck_assert_int_ge(deadline_ms, called_ms + DELAY_MS - MARGIN_MS);
    ck_assert_int_le(deadline_ms, now_wall_us() / 1000 + DELAY_MS + MARGIN_MS);
    bus_end(bus);
    end(responder);
}
END_TEST

START_TEST(a_local_request_does_not_wait_for_the_servers_clock)
{
    begin(-STEP_S);
    evbus *bus = open_unconnected(0);
    bus_subscribe(bus, "t.n", NULL, reply_to_request, bus);
    evbus_event *request = evbus_event_new("t.n");
    ck_assert_ptr_null(evbus_request(bus, request, suite_patience(SOON)));
    ck_assert_str_eq(evbus_last_error(), "received");
    evbus_event_unref(request);
    end(bus);
}
END_TEST

/* ---- retries and takeovers ---- */

static void publish_jobs(evbus *bus, int count)
{
    for (int n = 1; n <= count; n++)
        ck_assert_int_gt(publish_numbered(bus, "t.n", 0, n), 0);
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), 0);
}

static evbus *open_member(const char *reclaim, evbus_event_fn handler, atomic_int *count)
{
    evbus *bus = server_bus(server, "group.retry.delay", "300ms", "group.reclaim", reclaim,
                            "reconnect.backoff", "10ms", "reconnect.backoff.max", "10ms", NULL);
    must_subscribe(bus, "t.n", "group=g", handler, count);
    return bus;
}

static int fail_first_attempt(evbus_sub *sub, evbus_event *event, void *count)
{
    return evbus_event_attempt(event) == 1 ? -1 : handle_count(sub, event, count);
}

static bool have_all_failed(void *retried)
{
    long long parked = server_command(server, "ZCARD evbus:retry:{0}:g:evbus:events:t.n");
    return parked + atomic_load((atomic_int *)retried) >= JOBS;
}

START_TEST(a_step_back_does_not_hold_up_retries)
{
    atomic_int retried = 0;
    begin(0);
    evbus *member = open_member("10m", fail_first_attempt, &retried);
    publish_jobs(member, JOBS);
    ck_assert(until(have_all_failed, &retried, SOON));
    clock_server_set(server, -STEP_S);
    expect_count(&retried, JOBS, SOON);
    end(member);
}
END_TEST

START_TEST(a_step_back_does_not_hold_up_takeovers)
{
    atomic_int handled = 0;
    begin(0);
    evbus *bus = open_member("1s", handle_count, &handled);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
    bus = server_bus(server, NULL);
    publish_jobs(bus, 3);
    bus_end(bus);
    server_command(server, "XREADGROUP GROUP evbus dead STREAMS %s >",
                   "evbus:group:{0}:g:evbus:events:t.n");
    clock_server_set(server, -STEP_S);
    bus = open_member("1s", handle_count, &handled);
    expect_count(&handled, 3, SOON);
    end(bus);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("clock_delay");
    suite_add_loop(suite, "skew", a_delay_ignores_the_publishers_clock, 60, 4);
    suite_add_loop(suite, "recent_step", a_delay_ignores_a_recent_step, 60, 4);
    suite_add_loop(suite, "outage", a_delay_runs_during_an_outage, 60, 4);
    suite_add_loop(suite, "order", equal_delays_keep_their_order, 60, 2);
    suite_add(suite, "step", a_step_forward_makes_an_event_due, 60);
    suite_add(suite, "resend", a_resent_event_is_delivered_once, 60);
    suite_add(suite, "due_time", a_due_time_waits_for_the_servers_clock, 60);
    suite_add_loop(suite, "first_due_time",
                   a_due_time_before_connecting_waits_for_the_servers_clock, 60, 3);
    suite_add_loop(suite, "first_cancel", a_due_time_before_connecting_can_be_cancelled, 60, 3);
    suite_add_loop(suite, "first_request", a_request_before_connecting_gets_the_servers_deadline,
                   60, 3);
    suite_add(suite, "local_request", a_local_request_does_not_wait_for_the_servers_clock, 60);
    suite_add(suite, "retries", a_step_back_does_not_hold_up_retries, 60);
    suite_add(suite, "takeovers", a_step_back_does_not_hold_up_takeovers, 60);
    return suite_run(suite, argc, argv);
}
