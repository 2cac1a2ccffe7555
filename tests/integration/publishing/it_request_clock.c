/* it_request_clock.c - the deadlines of requests in a process whose clock is not the server's. */
#include "base/clock.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* A bus measures the skew to within a round trip, which takes less than SLACK_MS. */
enum { SKEW_MS = 3600000, TIMEOUT_MS = 600000, SLACK_MS = 60000 };

static struct server *server;
static _Atomic int64_t ahead_ms; /* of this process */
static evbus *responder;
static evbus_queue *queue;
static evbus_sub *sub;

static int64_t wall_us(void)
{
    return now_wall_us() + ahead_ms * 1000;
}

static void begin(bool is_ahead, const char *history, const char *options)
{
    ahead_ms = is_ahead ? SKEW_MS : -SKEW_MS;
    evb_clock_set(wall_us, NULL);
    server = server_start(NULL);
    responder = server_bus(server, "history.enabled", history, NULL);
    expect_connected(responder, SOON);
    queue = evbus_queue_open(responder, NULL);
    sub = must_confirm(evbus_queue_subscribe(queue, "price.get", options, 0));
}

static void end(void)
{
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    bus_end(responder);
    server_free(server);
    evb_clock_set(NULL, NULL);
}

static evbus_event *next_request(void)
{
    evbus_event *request;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &request, NULL), 1);
    ck_assert_int_eq(evbus_event_attr_count(request), 0);
    return request;
}

static void expect_near(int64_t actual_ms, int64_t expected_ms)
{
    ck_assert_int_lt(llabs(actual_ms - expected_ms), SLACK_MS);
}

static int64_t number_at(const evbus_event *request, const char *key)
{
    char *json = evbus_event_to_json(request);
    const char *at = strstr(json, key);
    ck_assert_msg(at, "%s lacks %s", json, key);
    int64_t number = strtoll(at + strlen(key), NULL, 10);
    evbus_string_free(json);
    return number;
}

static void count_end(evbus_event *reply, int error, void *count)
{
    (void)reply, (void)error;
    atomic_fetch_add((atomic_int *)count, 1);
}

/* The request waits for the requester's first connection if `is_early`. */
static evbus_event *send_request(bool is_early)
{
    atomic_int ends = 0;
    if (is_early)
        server_stop(server);
    evbus *requester = server_bus(server, NULL);
    if (!is_early)
        expect_connected(requester, SOON);
    evbus_event *request = evbus_event_new("price.get");
    must(evbus_request_async(requester, request, "timeout=10m", count_end, &ends) == 0);
    evbus_event_unref(request);
    if (is_early)
        server_continue(server);

    request = next_request();
    must(evbus_reply_error(responder, request, "received") == 0);
    expect_count(&ends, 1, SOON);
    bus_end(requester);
    return request;
}

/* A responder without history converts nothing. */
START_TEST(request_states_both_deadlines_and_its_timeout)
{
    begin(_i % 2, "no", NULL);
    int64_t deadline_ms = now_wall_us() / 1000 + TIMEOUT_MS;
    evbus_event *request = send_request(_i / 2);
    expect_near(evbus_event_deadline_ms(request), deadline_ms + (_i % 2 ? SKEW_MS : 0));
    expect_near(number_at(request, "\"evbusdeadline\":"), deadline_ms);
    ck_assert_int_eq(number_at(request, "\"evbustimeout\":"), TIMEOUT_MS);
    evbus_event_unref(request);
    end();
}
END_TEST

START_TEST(responder_gets_the_deadline_by_its_own_clock)
{
    begin(_i % 2, "yes", _i / 2 ? "group=g" : NULL);
    int64_t deadline_ms = wall_us() / 1000 + TIMEOUT_MS;
    evbus_event *request = send_request(false);
    expect_near(evbus_event_deadline_ms(request), deadline_ms);
    if (_i / 2)
        must(evbus_event_ack(request) == 0);
    evbus_event_unref(request);
    end();
}
END_TEST

static void publish_request(const char *id, const char *members)
{
    char text[256];
    snprintf(text, sizeof text, "{\"eventId\":\"%s\",\"replyTo\":\"evbus:inbox:me\",%s,\"data\":0}",
             id, members);
    server_command(server, "PUBLISH evbus:events:price.get %s", text);
}

/* The first requester's clock is far ahead. The second request is a retried dead letter. */
START_TEST(servers_deadline_expires_a_request_that_has_a_deadline)
{
    char members[128];
    begin(_i, "yes", NULL);
    long long expired_ms = now_wall_us() / 1000 - SLACK_MS;
    snprintf(members, sizeof members, "\"deadline\":%lld,\"evbusdeadline\":%lld",
             expired_ms + 2LL * SKEW_MS, expired_ms);
    publish_request("expired", members);
    publish_request("retried", strchr(members, ',') + 1);

    evbus_event *request = next_request();
    ck_assert_str_eq(evbus_event_id(request), "retried");
    ck_assert_int_eq(evbus_event_deadline_ms(request), INT64_MAX);
    ck_assert_int_eq(evbus_stat(responder, "late_requests"), 1);
    evbus_event_unref(request);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("request_clock");
    suite_add_loop(suite, NULL, request_states_both_deadlines_and_its_timeout, 90, 4);
    suite_add_loop(suite, NULL, responder_gets_the_deadline_by_its_own_clock, 90, 4);
    suite_add_loop(suite, NULL, servers_deadline_expires_a_request_that_has_a_deadline, 90, 2);
    return suite_run(suite, argc, argv);
}
