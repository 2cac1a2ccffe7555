/* it_cause.c - correlation.inherit: which events get the ids of the event being handled. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <stdio.h>
#include <string.h>

#define TRACE "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"

static struct server *server;
static evbus *bus;
static evbus_queue *outputs, *inputs;
static evbus_sub *subs[2]; /* of the queues */
static int sub_count;

static evbus_queue *queue_of(const char *pattern, const char *options)
{
    evbus_queue *queue = evbus_queue_open(bus, NULL);
    evbus_sub *sub = evbus_queue_subscribe(queue, pattern, options, 0);
    must(sub && evbus_sub_wait(sub, SOON) == 0);
    subs[sub_count++] = sub;
    return queue;
}

/* `inherit` NULL: the default. */
static void start(const char *inherit)
{
    server = server_start(NULL);
    bus = server_bus(server, "lease.ttl", "1m", inherit ? "correlation.inherit" : NULL, inherit,
                     NULL);
    outputs = queue_of("out", NULL);
    inputs = NULL;
}

static void tear_down(void)
{
    while (sub_count > 0)
        evbus_unsubscribe(subs[--sub_count]);
    evbus_queue_free(inputs);
    evbus_queue_free(outputs);
    bus_end(bus);
    server_free(server);
}

static void publish(evbus_event *event)
{
    ck_assert_int_gt(evbus_publish_event(bus, event, 0), 0);
    evbus_event_unref(event);
}

static const char *input_id(const char *correlation)
{
    static char id[64];
    snprintf(id, sizeof id, "in-%s", correlation);
    return id;
}

static void send_input(const char *correlation)
{
    evbus_event *event = evbus_event_new("in");
    ck_assert_int_eq(evbus_event_set_id(event, input_id(correlation)), 0);
    ck_assert_int_eq(evbus_event_set_correlation(event, correlation), 0);
    ck_assert_int_eq(evbus_event_set_attr(event, "traceparent", TRACE), 0);
    publish(event);
}

/* `correlation` NULL: the event starts a new flow. Without a trace, it has no cause. */
static void expect_output(const char *correlation, const char *trace)
{
    evbus_event *event = must_take(outputs);
    ck_assert_str_eq(evbus_event_correlation(event),
                     correlation ? correlation : evbus_event_id(event));
    ck_assert_pstr_eq(evbus_event_attr(event, "traceparent"), trace);
    ck_assert_pstr_eq(evbus_event_cause_id(event), trace ? input_id(correlation) : NULL);
    evbus_event_unref(event);
}

static void expect_cause(const char *id)
{
    evbus_event *event = must_take(outputs);
    ck_assert_pstr_eq(evbus_event_cause_id(event), id);
    evbus_event_unref(event);
}

static void expect_inherited(const char *correlation)
{
    bus_publish(bus, "out", NULL);
    expect_output(correlation, correlation ? TRACE : NULL);
}

static void on_reply(evbus_event *reply, int error, void *user)
{
    (void)error, (void)reply, (void)user;
}

static int publish_and_request(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    evbus_event *request = evbus_event_new("out");
    evbus_publish(bus, "out", NULL);
    evbus_request_async(bus, request, "timeout=1m", on_reply, NULL);
    evbus_event_unref(request);
    return 0;
}

static void handle(const char *pattern, const char *options)
{
    must_subscribe(bus, pattern, options, publish_and_request, NULL);
}

static const char *const kinds[] = {"",
                                    "group=g",
                                    "claim=c",
                                    "durable=d from=all",
                                    "leader=l from=all",
                                    "deliver=inline",
                                    "deliver=workers"};
enum { QUEUE_KINDS = 2, KINDS = sizeof kinds / sizeof *kinds };

START_TEST(handlers_pass_on_the_ids)
{
    start(NULL);
    handle("in", kinds[_i]);
    send_input("flow");
    expect_output("flow", TRACE);
    expect_output("flow", TRACE);
    expect_inherited(NULL);
}
END_TEST

START_TEST(nothing_is_inherited_without_the_setting)
{
    start("no");
    handle("in", "group=g");
    send_input("flow");
    expect_output(NULL, NULL);
    expect_output(NULL, NULL);
}
END_TEST

START_TEST(polls_are_no_causes)
{
    start(NULL);
    handle("in", "poll=100ms when=always");
    expect_output(NULL, NULL);
}
END_TEST

static evbus_event *take_in_loop(evbus_queue *queue)
{
    evbus_event *event = must_take(queue);
    must(evbus_queue_set_cause(queue, event) == 0);
    return event;
}

START_TEST(kept_event_marks_no_later_work)
{
    start(NULL);
    inputs = queue_of("in", NULL);
    send_input("once");
    send_input("loop");
    evbus_event *once = must_take(inputs);
    expect_inherited(NULL);

    evbus_event *last = take_in_loop(inputs);
    expect_inherited("loop");
    must(evbus_queue_set_cause(inputs, NULL) == 0);
    expect_inherited(NULL);
    evbus_event_unref(once);
    evbus_event_unref(last);
}
END_TEST

START_TEST(pulled_job_is_the_cause_until_it_is_completed)
{
    start(NULL);
    inputs = queue_of("in", "group=g ack=call");
    send_input("job");
    evbus_event *job = must_take(inputs);
    expect_inherited("job");
    must(evbus_event_ack(job) == 0);
    expect_inherited(NULL);
    evbus_event_unref(job);
}
END_TEST

START_TEST(event_of_a_loop_is_the_cause_until_it_is_finished)
{
    start(NULL);
    inputs = queue_of("in", kinds[_i]);
    send_input("first");
    send_input("second");
    evbus_event *first = take_in_loop(inputs), *none;
    expect_inherited("first");
    expect_inherited("first"); /* after an event of another queue */
    evbus_event *second = take_in_loop(inputs);
    expect_inherited("second");
    evbus_event_unref(second);
    expect_inherited(_i ? "second" : NULL); /* the next pull completes a job */
    ck_assert_int_eq(evbus_queue_next(inputs, 0, &none, NULL), 0);
    expect_inherited(NULL);
    evbus_event_unref(first);
}
END_TEST

/* With ack=explicit, and after a pull of several events. */
START_TEST(input_names_one_of_several_events)
{
    evbus_event *taken[2], *event = evbus_event_new("out");
    start(NULL);
    inputs = queue_of("in", _i ? "ack=explicit concurrency=2 key=none" : "");
    send_input("first");
    send_input("second");
    ck_assert_int_eq(evbus_queue_next_many(inputs, SOON, taken, NULL, 2), 2);
    expect_inherited(NULL);
    ck_assert_int_eq(evbus_event_set_input(event, taken[0]), 0);
    publish(event);
    expect_output("first", TRACE);
    evbus_events_finish(taken, 2);
}
END_TEST

START_TEST(program_takes_precedence)
{
    start(NULL);
    inputs = queue_of("in", NULL);
    send_input("flow");
    evbus_event *input = take_in_loop(inputs), *cause = evbus_event_new("other"), *event;
    ck_assert_int_eq(evbus_event_set_correlation(event = evbus_event_new("out"), "own"), 0);
    publish(event);
    expect_output("own", NULL);
    ck_assert_int_eq(evbus_event_set_id(cause, "other"), 0);
    ck_assert_int_eq(evbus_event_set_cause(event = evbus_event_new("out"), cause), 0);
    publish(event);
    expect_output("other", NULL);
    ck_assert_int_eq(evbus_event_set_input(event = evbus_event_new("out"), NULL), 0);
    publish(event);
    expect_output(NULL, NULL);
    ck_assert_int_eq(evbus_event_set_attr(event = evbus_event_new("out"), "traceparent", "own"), 0);
    publish(event);
    expect_output("flow", "own");
    evbus_event_unref(cause);
    evbus_event_unref(input);
}
END_TEST

START_TEST(event_without_room_for_the_trace_is_published)
{
    start(NULL);
    inputs = queue_of("in", NULL);
    send_input("flow");
    evbus_event *input = take_in_loop(inputs), *event = evbus_event_new("out");
    char name[16] = "a";
    for (int i = 0; evbus_event_set_attr(event, name, "") == 0; i++)
        snprintf(name, sizeof name, "a%d", i);
    publish(event);
    expect_cause("in-flow");
    evbus_event_unref(input);
}
END_TEST

START_TEST(event_of_the_same_flow_records_its_cause)
{
    start(_i ? "yes" : "no");
    inputs = queue_of("in", NULL);
    send_input("flow");
    evbus_event *input = take_in_loop(inputs), *first = evbus_event_new("out"), *event;
    ck_assert_int_eq(evbus_event_set_correlation(first, "flow"), 0);
    publish(evbus_event_ref(first));
    expect_output("flow", _i ? TRACE : NULL);
    ck_assert_int_eq(evbus_event_set_cause(event = evbus_event_new("out"), first), 0);
    publish(event);
    expect_cause(_i ? evbus_event_id(first) : NULL);
    ck_assert_int_eq(evbus_event_set_cause(event = evbus_event_new("out"), input), 0);
    ck_assert_int_eq(evbus_event_set_correlation(event, "new"), 0);
    publish(event);
    expect_cause(NULL);
    event = evbus_event_copy(first);
    ck_assert_ptr_null(evbus_event_cause_id(event));
    ck_assert_int_eq(evbus_event_set_id(event, "in-flow"), 0); /* forwarded */
    publish(event);
    expect_cause(NULL);
    evbus_event_unref(first);
    evbus_event_unref(input);
}
END_TEST

static evbus_event *effect_of(const char *cause_id, int attributes)
{
    evbus_event *event = evbus_event_new("out");
    char name[16];
    ck_assert_int_eq(evbus_event_set_cause_id(event, cause_id), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_set_correlation(event, "flow"), 0);
    ck_assert_int_eq(evbus_event_set_cause_id(event, cause_id), 0);
    ck_assert_int_eq(evbus_event_set_json(event, "1", 1), 0);
    for (int i = 0; i < attributes; i++) {
        snprintf(name, sizeof name, "a%d", i);
        ck_assert_int_eq(evbus_event_set_attr(event, name, "v"), 0);
    }
    return event;
}

static const char *const formats[][2] = {{"wire.attributes", "attrs"},
                                         {"wire.attributes", "beside"},
                                         {"wire.format", "cloudevents"},
                                         {"wire.data", "payload"},
                                         {"publish.coalesce", "yes"}};

START_TEST(every_format_carries_the_cause)
{
    static const struct {
        const char *id;
        int attributes;
    } all[] = {
        {"c", 0}, {"a \"quoted\" id", 0}, {"c", 64}, {"an id that is longer than its key", 0}};
    start("no");
    evbus *other = server_bus(server, formats[_i][0], formats[_i][1], NULL);
    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        evbus_event *event = effect_of(all[i].id, all[i].attributes);
        ck_assert_int_gt(evbus_publish_event(other, event, 0), 0);
        evbus_event_unref(event);
    }
    for (size_t i = 0; i < sizeof all / sizeof *all; i++) {
        evbus_event *event = must_take(outputs);
        ck_assert_pstr_eq(evbus_event_cause_id(event), all[i].id);
        ck_assert_str_eq(evbus_event_correlation(event), "flow");
        ck_assert_str_eq(evbus_event_data(event, NULL), "1");
        ck_assert_int_eq(evbus_event_attr_count(event), all[i].attributes);
        evbus_event_unref(event);
    }
    bus_end(other);
}
END_TEST

/* An older bus reads the key as an attribute, and publishes it as such. */
START_TEST(forwarded_attribute_is_no_cause)
{
    start("no");
    evbus *other = server_bus(server, formats[_i][0], formats[_i][1], NULL);
    evbus_event *event = evbus_event_new("out");
    ck_assert_int_eq(evbus_event_set_attr(event, "evbuscause", "stale"), 0);
    ck_assert_int_gt(evbus_publish_event(other, event, 0), 0);
    evbus_event_unref(event);
    expect_cause(NULL);
    bus_end(other);
}
END_TEST

START_TEST(retried_dead_letter_keeps_the_cause)
{
    start(NULL);
    inputs = queue_of("out", "group=g");
    publish(effect_of("c", 0));
    evbus_event *job = must_take(inputs);
    ck_assert_int_eq(evbus_event_reject(job, "invalid"), 0);
    evbus_event_unref(job);
    expect_stat(bus, "group_dead", 1, SOON);
    evbus_list *letters = evbus_history(bus, "type=out.dead source=redis", SOON);
    ck_assert_int_eq(evbus_dead_retry(bus, evbus_list_at(letters, 0), SOON), 1);
    evbus_list_free(letters);
    job = must_take(inputs);
    ck_assert_pstr_eq(evbus_event_cause_id(job), "c");
    evbus_event_unref(job);
}
END_TEST

static void *take_input(void *unused)
{
    (void)unused;
    return must_take(inputs);
}

static void *publish_output(void *unused)
{
    evbus_publish(bus, "out", NULL);
    return unused;
}

/* The second thread reuses the library's record of the first. */
START_TEST(other_threads_inherit_nothing)
{
    pthread_t thread;
    void *job;
    start(NULL);
    inputs = queue_of("in", "group=g");
    send_input("flow");
    ck_assert_int_eq(pthread_create(&thread, NULL, take_input, NULL), 0);
    pthread_join(thread, &job);
    ck_assert_int_eq(pthread_create(&thread, NULL, publish_output, NULL), 0);
    pthread_join(thread, NULL);
    expect_output(NULL, NULL);
    evbus_event_unref(job);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("cause");
    TCase *tests = tcase_create("inherit");
    tcase_add_checked_fixture(tests, NULL, tear_down);
    suite_set_timeout(tests, 60);
    tcase_add_loop_test(tests, handlers_pass_on_the_ids, 0, KINDS);
    tcase_add_test(tests, nothing_is_inherited_without_the_setting);
    tcase_add_test(tests, polls_are_no_causes);
    tcase_add_test(tests, kept_event_marks_no_later_work);
    tcase_add_test(tests, pulled_job_is_the_cause_until_it_is_completed);
    tcase_add_loop_test(tests, event_of_a_loop_is_the_cause_until_it_is_finished, 0, QUEUE_KINDS);
    tcase_add_loop_test(tests, input_names_one_of_several_events, 0, 2);
    tcase_add_test(tests, program_takes_precedence);
    tcase_add_test(tests, event_without_room_for_the_trace_is_published);
    tcase_add_loop_test(tests, event_of_the_same_flow_records_its_cause, 0, 2);
    tcase_add_loop_test(tests, every_format_carries_the_cause, 0, sizeof formats / sizeof *formats);
    tcase_add_loop_test(tests, forwarded_attribute_is_no_cause, 0, 3);
    tcase_add_test(tests, retried_dead_letter_keeps_the_cause);
    tcase_add_test(tests, other_threads_inherit_nothing);
    suite_add_tcase(suite, tests);
    return suite_run(suite, argc, argv);
}
