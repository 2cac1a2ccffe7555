/* it_failure_log.c - the log line of a failed handler names the event and the cause. */
#include "harness/bus.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <string.h>

#define HINT  "a handler returns 0 for success"
#define ERROR "no statistic called bogus"

static const char *const kinds[] = {"deliver=loop",
                                    "deliver=inline",
                                    "deliver=workers",
                                    "limit=9",
                                    "claim=c",
                                    "durable=d",
                                    "durable=d retries=1",
                                    "leader=l retries=1",
                                    "group=g",
                                    "group=g retries=0 deliver=workers"};
enum { KINDS = sizeof kinds / sizeof *kinds };

static struct server *server;
static evbus *bus;
static char first_line[1024];
static atomic_int lines;

static void on_log(int level, const char *line, void *user)
{
    (void)level, (void)user;
    if (!strstr(line, "failure in the handler of ") || atomic_load(&lines))
        return;
    snprintf(first_line, sizeof first_line, "%s", line);
    atomic_store(&lines, 1);
}

static void set_up(void)
{
    atomic_store(&lines, 0);
    server = server_start(NULL);
    bus = server_bus(server, "workers", "1", "lease.ttl", "1m", NULL);
    ck_assert_int_eq(evbus_set_log(bus, EVBUS_LOG_INFO, on_log, NULL), 0);
}

static void tear_down(void)
{
    bus_end(bus);
    server_free(server);
}

static void subscribe(const char *type, const char *options, evbus_event_fn handler)
{
    evbus_sub *sub = bus_subscribe(bus, type, options, handler, NULL);
    ck_assert_int_eq(evbus_sub_wait(sub, suite_patience(SOON)), 0);
}

static void publish(const char *id)
{
    evbus_event *event = evbus_event_new("order");
    ck_assert_int_eq(evbus_event_set_id(event, id), 0);
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
}

static void expect_line(const char *with, const char *without)
{
    expect_count(&lines, 1, SOON);
    ck_assert_msg(strstr(first_line, "order-7") && strstr(first_line, with) &&
                      !strstr(first_line, without),
                  "%s", first_line);
}

static int ignore_an_error(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)event, (void)user;
    evbus_sub_stat(sub, "bogus");
    return 0;
}

/* The library uses the value 2 internally too. */
static int return_two(evbus_sub *sub, evbus_event *event, void *user)
{
    return strcmp(evbus_event_id(event), "order-7") == 0 ? 2 : ignore_an_error(sub, event, user);
}

START_TEST(positive_value_gets_a_hint_and_no_earlier_error)
{
    subscribe("order", kinds[_i], return_two);
    publish("order-6");
    publish("order-7");
    expect_line("which returned 2 (" HINT, ERROR);
}
END_TEST

static int fail_after_an_error(evbus_sub *sub, evbus_event *event, void *user)
{
    ignore_an_error(sub, event, user);
    evbus_publish(bus, "audit", NULL);
    return -42;
}

/* The earlier call has the same error, and an inline handler runs within the failing one. */
START_TEST(error_of_the_call_is_shown)
{
    static atomic_int audits;
    bus_subscribe(bus, "audit", "deliver=inline", handle_count, &audits);
    subscribe("order", "deliver=inline", ignore_an_error);
    subscribe("order", kinds[_i], fail_after_an_error);
    publish("order-7");
    expect_line("which returned -42", HINT);
    expect_line(ERROR, HINT);
}
END_TEST

START_TEST(error_of_another_subscriber_is_not_shown)
{
    subscribe("order", "deliver=inline", ignore_an_error);
    subscribe("order", "deliver=inline", return_two);
    publish("order-7");
    expect_line("which returned 2", ERROR);
}
END_TEST

static int reject_after_an_error(evbus_sub *sub, evbus_event *event, void *user)
{
    ignore_an_error(sub, event, user);
    return evbus_event_reject(event, "invalid");
}

START_TEST(rejection_has_no_return_value)
{
    subscribe("order", _i ? "group=g" : "durable=d retries=1", reject_after_an_error);
    publish("order-7");
    expect_line("invalid", "returned");
    expect_line(ERROR, "returned");
}
END_TEST

static int give_error_as_reason(evbus_sub *sub, evbus_event *event, void *user)
{
    ignore_an_error(sub, event, user);
    return evbus_event_fail(event, -1, evbus_last_error());
}

START_TEST(reason_appears_once)
{
    subscribe("order", kinds[_i], give_error_as_reason);
    publish("order-7");
    expect_line(ERROR, "after the error");
}
END_TEST

static int give_reason_and_succeed(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    ck_assert_int_eq(evbus_event_fail(event, -1, "out of paper"), EVBUS_EINVAL);
    return 0;
}

static int give_reason_before_an_error(evbus_sub *sub, evbus_event *event, void *user)
{
    give_reason_and_succeed(sub, event, user);
    return fail_after_an_error(sub, event, user);
}

START_TEST(reason_outlives_a_later_error)
{
    subscribe("order", NULL, give_reason_before_an_error);
    publish("order-7");
    expect_line("with the reason \"out of paper\"", "evbus_event_fail");
}
END_TEST

START_TEST(reason_of_a_successful_call_is_not_shown)
{
    subscribe("order", "deliver=inline", give_reason_and_succeed);
    subscribe("order", "deliver=inline", _i ? fail_after_an_error : return_two);
    publish("order-7");
    expect_line("which returned", "paper");
}
END_TEST

static int require_field(evbus_sub *sub, evbus_event *event, void *user)
{
    int64_t discount;
    (void)sub, (void)user;
    return evbus_event_field_int(event, "discount", &discount);
}

static int fail_after_optional_field(evbus_sub *sub, evbus_event *event, void *user)
{
    require_field(sub, event, user);
    return -1;
}

START_TEST(absent_field_is_blamed_only_if_its_error_is_returned)
{
    subscribe("order", NULL, _i ? require_field : fail_after_optional_field);
    publish("order-7");
    if (_i)
        expect_line("no field discount", HINT);
    else
        expect_line("which returned -1", "discount");
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("failure log");
    TCase *tests = tcase_create("lines");
    suite_set_timeout(tests, 120);
    tcase_add_checked_fixture(tests, set_up, tear_down);
    tcase_add_loop_test(tests, positive_value_gets_a_hint_and_no_earlier_error, 0, KINDS);
    tcase_add_loop_test(tests, error_of_the_call_is_shown, 0, KINDS);
    tcase_add_test(tests, error_of_another_subscriber_is_not_shown);
    tcase_add_loop_test(tests, rejection_has_no_return_value, 0, 2);
    tcase_add_loop_test(tests, reason_appears_once, 0, KINDS);
    tcase_add_test(tests, reason_outlives_a_later_error);
    tcase_add_loop_test(tests, reason_of_a_successful_call_is_not_shown, 0, 2);
    tcase_add_loop_test(tests, absent_field_is_blamed_only_if_its_error_is_returned, 0, 2);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
