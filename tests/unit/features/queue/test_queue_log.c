/* test_queue_log.c - the log as answers of a queue. */
#include "bus/bus.h"
#include "fixtures/bus.h"

enum { TAG = 9 };
static evbus_queue *queue;

static void setup_queue(void)
{
    setup();
    bus = open_on(0, "bus.name", "shop", NULL);
    turn();
    queue = evbus_queue_open(bus, NULL);
    ck_assert_ptr_nonnull(queue);
}

static void teardown_queue(void)
{
    evbus_queue_free(queue);
    teardown();
}

static void expect_line(int level, const char *part)
{
    evbus_event *answer;
    int64_t tag;
    ck_assert_int_eq(evbus_queue_next(queue, 0, &answer, &tag), 1);
    ck_assert_int_eq(tag, TAG);
    ck_assert_int_eq(evbus_answer_result(answer), level);
    ck_assert_msg(strstr(evbus_answer_text(answer), part), "%s", evbus_answer_text(answer));
    evbus_event_unref(answer);
}

static void expect_no_line(void)
{
    evbus_event *answer;
    ck_assert_int_le(evbus_queue_next(queue, 0, &answer, NULL), 0);
}

START_TEST(early_lines_are_delivered_once)
{
    for (int i = 0; i < 20; i++)
        evb_log(&bus->log, EVBUS_LOG_WARNING, "early %d", i);
    ck_assert_int_eq(evbus_queue_log(queue, EVBUS_LOG_WARNING, TAG), 0);
    ck_assert_int_eq(evbus_queue_log(queue, EVBUS_LOG_WARNING, TAG), 0);
    evb_log(&bus->log, EVBUS_LOG_INFO, "below the level");
    evb_log(&bus->log, EVBUS_LOG_ERROR, "late");
    expect_line(EVBUS_LOG_WARNING, "shop: early 0");
    for (int i = 1; i < EVB_LOG_EARLY; i++)
        expect_line(EVBUS_LOG_WARNING, "early");
    expect_line(EVBUS_LOG_ERROR, "shop: late");
    expect_no_line();
}
END_TEST

START_TEST(unread_lines_are_bounded_and_drops_are_reported)
{
    ck_assert_int_eq(evbus_queue_log(queue, -1, TAG), 0);
    for (int i = 0; i < 1007; i++)
        evb_log(&bus->log, EVBUS_LOG_ERROR, "flood");
    for (int i = 0; i < 1000; i++)
        expect_line(EVBUS_LOG_ERROR, "flood");
    expect_no_line();
    evb_log(&bus->log, EVBUS_LOG_ERROR, "next");
    expect_line(EVBUS_LOG_WARNING, "shop: 7 log lines were dropped");
    expect_line(EVBUS_LOG_ERROR, "next");
}
END_TEST

START_TEST(the_last_line_outlives_the_bus)
{
    ck_assert_int_eq(evbus_queue_log(queue, EVBUS_LOG_INFO, TAG), 0);
    evbus_free(bus);
    bus = NULL;
    expect_line(EVBUS_LOG_INFO, "closed");
    ck_assert_int_eq(evbus_queue_log(queue, -1, TAG), EVBUS_ECLOSED);
}
END_TEST

START_TEST(the_queue_may_be_freed_first)
{
    ck_assert_int_eq(evbus_queue_log(NULL, -1, TAG), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_queue_log(queue, EVBUS_LOG_DEBUG + 1, TAG), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_queue_log(queue, EVBUS_LOG_INFO, TAG), 0);
    evb_log(&bus->log, EVBUS_LOG_ERROR, "unread");
    evbus_queue_free(queue);
    queue = NULL;
    evb_log(&bus->log, EVBUS_LOG_ERROR, "discarded"); /* teardown() checks for leaks */
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("queue_log");
    TCase *tc = tcase_create("in this process");
    tcase_add_checked_fixture(tc, setup_queue, teardown_queue);
    tcase_set_timeout(tc, 60);
    tcase_add_test(tc, early_lines_are_delivered_once);
    tcase_add_test(tc, unread_lines_are_bounded_and_drops_are_reported);
    tcase_add_test(tc, the_last_line_outlives_the_bus);
    tcase_add_test(tc, the_queue_may_be_freed_first);
    suite_add_tcase(suite, tc);
    return run(suite);
}
