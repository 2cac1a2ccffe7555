/* test_states.c - when the states of subscriptions begin and end. */
#include "bus/recover.h"
#include "fixtures/bus.h"

enum { MINUTE = 60000 };

static int result; /* of the handler */

static int on_job(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    return result;
}

static void begin(void)
{
    setup();
    bus = open_on(0, "bus.name", "b", NULL);
}

static void publish(int count, int handler_result)
{
    result = handler_result;
    for (int i = 0; i < count; i++)
        ck_assert_int_gt(evbus_publish(bus, "job", NULL), 0);
}

static void expect_in_take(char *report, const char *text)
{
    ck_assert_msg(strstr(report, text), "no %s in %.1500s", text, report);
    evbus_string_free(report);
}

/* None of these states makes the bus unhealthy. */
static void expect_states(const char *states)
{
    char text[100];
    snprintf(text, sizeof text, "\"states\":[%s],\"status\":\"healthy\"", states);
    expect_in_take(evbus_health_json(bus), text);
    ck_assert_int_eq(evbus_stat(bus, "healthy"), 1);
}

START_TEST(consecutive_failures_count_after_many_successes)
{
    evbus_sub *sub = evbus_subscribe(bus, "job", "deliver=inline", on_job, NULL);
    publish(1000, 0);
    publish(4, -1);
    expect_states("");
    publish(1, -1);
    expect_states("\"failing\"");
    expect_in_take(evbus_metrics_text(bus), "evbus_subscription_state{bus=\"b\",state=\"failing\","
                                            "kind=\"plain\",name=\"\",pattern=\"job\"} 1\n");
    publish(1, 0);
    expect_states("");
    evbus_unsubscribe(sub);
}
END_TEST

START_TEST(rare_events_that_all_fail_count_until_they_stop)
{
    evbus_sub *sub = evbus_subscribe(bus, "job", "deliver=inline", on_job, NULL);
    for (int i = 1; i <= 6; i++) {
        publish(1, -1);
        expect_states(i < 5 ? "" : "\"failing\"");
        simtime_pass_ms(4 * MINUTE);
        expect_states(i < 5 ? "" : "\"failing\"");
    }
    simtime_pass_ms(MINUTE);
    expect_states("");
    evbus_unsubscribe(sub);
}
END_TEST

START_TEST(most_recent_events_must_fail)
{
    evbus_sub *sub = evbus_subscribe(bus, "job", "deliver=inline", on_job, NULL);
    publish(1000, 0);
    for (int minute = 0; minute < 9; minute++) {
        bool is_bad = minute >= 3 && minute < 6;
        for (int i = 0; i < 10; i++) {
            publish(is_bad ? 3 : 1, -1);
            publish(is_bad ? 1 : 3, 0);
        }
        simtime_pass_ms(MINUTE);
        evbus_stat(bus, "healthy"); /* takes a sample */
        if (minute % 3 > 0)
            expect_states(is_bad ? "\"failing\"" : "");
    }
    evbus_unsubscribe(sub);
}
END_TEST

START_TEST(loss_expires_and_unsubscribing_is_none)
{
    evbus_event *event;
    evbus_queue *queue = evbus_queue_open(bus, "size=2 full=drop-oldest");
    evbus_sub *sub = evbus_queue_subscribe(queue, "job", NULL, 0);
    publish(5, 0);
    expect_states("\"slow\",\"loss\"");
    simtime_pass_ms(5 * MINUTE);
    expect_states("\"slow\"");
    ck_assert_int_eq(evbus_queue_next(queue, 0, &event, NULL), 1);
    evbus_event_unref(event);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    expect_states("");
    ck_assert_int_eq(evbus_stat(bus, "dropped"), 4);
    expect_in_take(evbus_metrics_text(bus), "where=\"subscription\",reason=\"full\"} 3\n");
    expect_in_take(evbus_metrics_text(bus), "evbus_events_discarded_total{bus=\"b\"} 1\n");
}
END_TEST

#define IMPAIRED(pattern) "{\"kind\":\"plain\",\"pattern\":\"" pattern "\",\"states\":[\"gap\"]}"

static const struct {
    struct evb_gap gap;
    const char *impaired;
} gaps[] = {{{EVB_LOSS_TRIMMED, "", .pattern = "a.*"}, "\"impaired\":[" IMPAIRED("a.*") "]"},
            {{EVB_LOSS_DROPPED, "", .pattern = "a.b"}, "\"impaired\":[" IMPAIRED("a.*") "]"},
            {{EVB_LOSS_TRIMMED, "", .pattern = "a.b"}, "\"impaired\":[]"},
            {{EVB_LOSS_FLUSHED, "", .pattern = NULL}, "\"impaired\":[" IMPAIRED("a.*") "]"}};

START_TEST(gap_concerns_existing_remote_subscriptions)
{
    evbus_sub *subs[] = {subscribe("a.*", NULL, NULL), subscribe("a.*", "scope=local", NULL),
                         subscribe("evbus.mode", NULL, NULL), NULL};
    evb_recover_gap(bus, &gaps[_i].gap);
    simtime_pass_ms(1000);
    subs[3] = subscribe("a.*", NULL, NULL);
    expect_states("\"gap\"");
    expect_in_take(evbus_health_json(bus), gaps[_i].impaired);
    simtime_pass_ms(5 * MINUTE);
    expect_states("");
    for (size_t i = 0; i < EVB_COUNT(subs); i++)
        evbus_unsubscribe(subs[i]);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("states");
    TCase *tests = tcase_create("states");
    tcase_add_checked_fixture(tests, begin, teardown);
    tcase_set_timeout(tests, 60);
    tcase_add_test(tests, consecutive_failures_count_after_many_successes);
    tcase_add_test(tests, rare_events_that_all_fail_count_until_they_stop);
    tcase_add_test(tests, most_recent_events_must_fail);
    tcase_add_test(tests, loss_expires_and_unsubscribing_is_none);
    tcase_add_loop_test(tests, gap_concerns_existing_remote_subscriptions, 0, EVB_COUNT(gaps));
    suite_add_tcase(suite, tests);
    return run(suite);
}
