/* it_expired.c - requests whose deadline passes before a handler starts: groups and claims settle
 * them once and count them. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

enum { TIMEOUT_MS = 100 };

#define STREAM "evbus:group:{0}:g:evbus:events:price"

static struct server *server;
static evbus *bus, *requester;
static atomic_int handled, released, late_calls;

static void setup(void)
{
    server = server_start(NULL);
    bus = server_bus(server, "workers", "1", "lease.ttl", "10m", NULL);
    requester = server_bus(server, NULL);
    expect_connected(bus, SOON);
    expect_connected(requester, SOON);
    handled = released = late_calls = 0;
}

static void teardown(void)
{
    bus_end(bus);
    bus_end(requester);
    server_free(server);
}

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    atomic_fetch_add(strcmp(evbus_event_data(event, NULL), "0") ? &handled : &late_calls, 1);
    until_count(&released, 1, SOON);
    return 0;
}

/* A request reaches only the groups that its publisher knows, and a stored event reveals them. */
static void publish_first_job(void)
{
    bus_publish(requester, "price", "1");
    ck_assert_int_eq(evbus_flush(requester, suite_patience(SOON)), 0);
}

/* With a deadline in Unix milliseconds. */
static void publish_request(int64_t deadline_ms)
{
    char json[200];
    snprintf(json, sizeof json,
             "{\"eventId\":\"late\",\"type\":\"price\",\"replyTo\":\"evbus:inbox:0\","
             "\"deadline\":%lld,\"data\":0}",
             (long long)deadline_ms);
    evbus_event *request = evbus_event_from_json(json, strlen(json));
    ck_assert_int_gt(evbus_publish_event(requester, request, 0), 0);
    evbus_event_unref(request);
}

static bool has_passed(void *deadline_ms)
{
    return now_wall_us() / 1000 > *(int64_t *)deadline_ms;
}

static void expect_dropped_once(void)
{
    expect_stat(bus, "late_requests", 1, SOON);
    EXPECT_SOON(
        server_command(server, "XLEN " STREAM) == 0 &&
        server_command(server, "EVAL %s 0", "return #redis.call('KEYS', '*claim*c:*late*')") == 0);
    ck_assert_int_eq(evbus_stat(bus, "late_requests"), 1);
    ck_assert_int_eq(late_calls, 0);
}

static const char *const members[] = {"group=g", "group=g deliver=workers"};

START_TEST(expired_in_redis)
{
    must_subscribe(bus, "price", members[_i], handle, NULL);
    released = 1;
    ck_assert_int_eq(evbus_group_pause(bus, "price", "g", suite_patience(SOON)), 1);
    publish_first_job();
    publish_request(now_wall_us() / 1000 - 1);
    ck_assert_int_eq(evbus_flush(requester, suite_patience(SOON)), 0);
    ck_assert_int_eq(evbus_group_resume(bus, "price", "g", suite_patience(SOON)), 1);
    expect_dropped_once();
}
END_TEST

static const char *const busy[] = {"group=g deliver=workers", "group=g deliver=workers limit=2",
                                   "claim=c deliver=workers"};

START_TEST(expired_behind_a_handler)
{
    must_subscribe(bus, "price", busy[_i], handle, NULL);
    publish_first_job();
    expect_count(&handled, 1, SOON);
    int64_t deadline_ms = now_wall_us() / 1000 + TIMEOUT_MS;
    publish_request(deadline_ms);
    ck_assert(until(has_passed, &deadline_ms, SOON));
    released = 1;
    expect_dropped_once();
    bus_publish(requester, "price", "2");
    expect_count(&handled, 2, SOON);
}
END_TEST

static const char *const pulled[] = {"group=g ack=explicit", "claim=c ack=explicit"};

static void complete_next(evbus_queue *queue, const char *data)
{
    evbus_event *event;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &event, NULL), 1);
    ck_assert_str_eq(evbus_event_data(event, NULL), data);
    ck_assert_int_eq(evbus_event_ack(event), 0);
    evbus_event_unref(event);
}

START_TEST(expired_in_a_queue)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, "price", pulled[_i], 0);
    must_confirm(sub);
    publish_first_job();
    complete_next(queue, "1");
    int64_t deadline_ms = now_wall_us() / 1000 + TIMEOUT_MS;
    publish_request(deadline_ms);
    bus_publish(requester, "price", "2");
    ck_assert(until(has_passed, &deadline_ms, SOON));
    complete_next(queue, "2");
    expect_dropped_once();
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
}
END_TEST

START_TEST(entry_without_an_event)
{
    must_subscribe(bus, "price", "group=g", handle, NULL);
    server_command(server, "XADD " STREAM " * other field");
    EXPECT_SOON(
        server_command(server, "XLEN " STREAM) == 0 &&
        server_command(server, "EVAL %s 0", "return #redis.call('KEYS', '*claim*c:*late*')") == 0);
    ck_assert_int_eq(evbus_stat(bus, "decode_errors"), 1);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("expired");
    TCase *tests = tcase_create("expired");
    suite_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, setup, teardown);
    tcase_add_loop_test(tests, expired_in_redis, 0, 2);
    tcase_add_loop_test(tests, expired_behind_a_handler, 0, 3);
    tcase_add_loop_test(tests, expired_in_a_queue, 0, 2);
    tcase_add_test(tests, entry_without_an_event);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
