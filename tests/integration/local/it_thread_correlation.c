/* it_thread_correlation.c - evbus_set_thread_correlation(): which events get the id, and for how
 * long. */
#include "harness/must.h"
#include "harness/bus.h"
#include "harness/failing.h"
#include "harness/process.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_libevent.h>
#include <event2/event.h>
#include <pthread.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

static evbus *bus;
static evbus_queue *outputs; /* has the events "out" and "out.batch" */
static evbus_sub *output_sub;
static atomic_int calls;

static void start(evbus *opened)
{
    bus = opened;
    outputs = evbus_queue_open(bus, NULL);
    output_sub = evbus_queue_subscribe(outputs, "glob:out*", NULL, 0);
    must(output_sub && evbus_sub_wait(output_sub, SOON) == 0);
}

static void start_local(const char *inherit)
{
    start(bus_with("correlation.inherit", inherit, NULL));
}

static void stop(void)
{
    evbus_unsubscribe(output_sub);
    evbus_queue_free(outputs);
    bus_end(bus);
}

static void set(const char *id)
{
    ck_assert_int_eq(evbus_set_thread_correlation(id), 0);
}

static void publish(evbus_event *event, int flags)
{
    must(evbus_publish_event(bus, event, flags) > 0);
    evbus_event_unref(event);
}

static void publish_input(void)
{
    evbus_event *event = evbus_event_new("in");
    evbus_event_set_id(event, "input");
    evbus_event_set_correlation(event, "flow");
    publish(event, 0);
}

/* `correlation` NULL: the next output starts a flow of its own. */
static void expect_output(const char *correlation, const char *cause_id)
{
    evbus_event *event = must_take(outputs);
    ck_assert_str_eq(evbus_event_correlation(event),
                     correlation ? correlation : evbus_event_id(event));
    ck_assert_pstr_eq(evbus_event_cause_id(event), cause_id);
    evbus_event_unref(event);
}

static void ignore_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event, (void)outcome, (void)error, (void)receivers, (void)user;
}

static void ignore_reply(evbus_event *reply, int error, void *user)
{
    (void)reply, (void)error, (void)user;
}

START_TEST(every_publish_call_uses_the_id_until_it_is_ended)
{
    char id[] = "request";
    ck_assert_ptr_null(evbus_thread_correlation());
    set(id); /* before any bus exists */
    id[0] = '?';
    start_local(_i ? "yes" : "no");
    evbus_event *reported = evbus_event_new("out"), *request = evbus_event_new("out");
    bus_publish(bus, "out", NULL);
    publish(evbus_event_new("out"), 0);
    ck_assert_int_gt(evbus_publish_correlated(bus, "out", NULL, NULL), 0);
    ck_assert_int_gt(evbus_publish_report(bus, reported, 0, ignore_report, NULL), 0);
    ck_assert_int_eq(evbus_request_async(bus, request, "timeout=1m", ignore_reply, NULL), 0);
    for (int i = 0; i < 5; i++)
        expect_output("request", NULL);
    ck_assert_str_eq(evbus_thread_correlation(), "request"); /* pulling has not ended it */

    set(NULL);
    ck_assert_ptr_null(evbus_thread_correlation());
    bus_publish(bus, "out", NULL);
    expect_output(NULL, NULL);
    evbus_event_unref(reported);
    evbus_event_unref(request);
    stop();
}
END_TEST

START_TEST(batched_and_scheduled_events_keep_the_id_of_their_call)
{
    struct server *server = server_start(NULL);
    start(server_bus(server, "batch.events", "2", "batch.interval", "1m", NULL));
    set("first");
    publish(evbus_event_new("out"), EVBUS_BATCH);
    set("second");
    publish(evbus_event_new("out"), EVBUS_BATCH);
    evbus_event *batch = must_take(outputs);
    const char *members = evbus_event_data(batch, NULL);
    ck_assert_msg(strstr(members, "\"first\"") && strstr(members, "\"second\""), "%s", members);
    evbus_event_unref(batch);

    evbus_event *scheduled = evbus_event_new("out");
    evbus_event_set_delay(scheduled, 10);
    publish(scheduled, 0);
    set("third");
    expect_output("second", NULL);
    stop();
    server_free(server);
}
END_TEST

START_TEST(failed_call_keeps_the_previous_id)
{
    char longest[257] = {0};
    memset(longest, 'x', 256);
    const char *const invalid[] = {"", "two\nlines", "\xff", longest};
    failing_install();
    set("request");
    for (size_t i = 0; i < sizeof invalid / sizeof *invalid; i++) {
        ck_assert_int_eq(evbus_set_thread_correlation(invalid[i]), EVBUS_EINVAL);
        ck_assert_ptr_nonnull(strstr(evbus_last_error(), "correlation id"));
    }
    failing_at(0, true);
    ck_assert_int_eq(evbus_set_thread_correlation("other"), EVBUS_ENOMEM);
    failing_off();
    set(evbus_thread_correlation());
    ck_assert_str_eq(evbus_thread_correlation(), "request");
    set(longest + 1);
}
END_TEST

static int publish_with_each_source(evbus_sub *sub, evbus_event *input, void *user)
{
    (void)sub, (void)user;
    evbus_event *caused = evbus_event_new("out"), *named = evbus_event_new("out");
    evbus_event *unnamed = evbus_event_new("out");
    evbus_event_set_cause(caused, input);
    evbus_event_set_input(named, input);
    evbus_event_set_input(unnamed, NULL);
    set("thread");
    evbus_publish_correlated(bus, "out", NULL, "own");
    publish(caused, 0);
    publish(named, 0);
    publish(unnamed, 0);
    bus_publish(bus, "out", NULL);
    set("flow");
    bus_publish(bus, "out", NULL);
    set(NULL);
    bus_publish(bus, "out", NULL);
    return 0;
}

START_TEST(id_ranks_between_own_and_inherited_ones)
{
    const char *inherited = _i ? "flow" : NULL, *cause_id = _i ? "input" : NULL;
    start_local(_i ? "yes" : "no");
    bus_subscribe(bus, "in", NULL, publish_with_each_source, NULL);
    publish_input();
    expect_output("own", NULL);
    expect_output("flow", cause_id);
    expect_output(inherited, cause_id);
    expect_output("thread", NULL);
    expect_output("thread", NULL);
    expect_output("flow", cause_id);
    expect_output(inherited, cause_id);
    stop();
}
END_TEST

static int publish_and_set(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    ck_assert_pstr_eq(evbus_thread_correlation(), "flow");
    bus_publish(bus, "out", NULL);
    set("handler");
    ck_assert_pstr_eq(evbus_thread_correlation(), "handler");
    return 0;
}

static const char *const deliveries[] = {"deliver=inline", "deliver=loop", "deliver=workers"};

START_TEST(each_handler_call_starts_without_an_id)
{
    /* An inherited id would look like the thread's. */
    start(bus_with("workers", "1", "correlation.inherit", "no", NULL));
    bus_subscribe(bus, "in", deliveries[_i], publish_and_set, NULL);
    bus_subscribe(bus, "in", deliveries[_i], publish_and_set, NULL);
    set("request");
    const char *before = evbus_thread_correlation();
    publish_input();
    publish_input();
    for (int i = 0; i < 4; i++)
        expect_output(NULL, NULL);
    ck_assert_ptr_eq(evbus_thread_correlation(), before);
    ck_assert_str_eq(before, "request");
    stop();
}
END_TEST

static void report_and_set(evbus_event *event, int outcome, int error, int64_t receivers,
                           void *user)
{
    (void)event, (void)outcome, (void)error, (void)receivers, (void)user;
    ck_assert_ptr_null(evbus_thread_correlation());
    set("callback");
    calls++;
}

START_TEST(id_of_a_callback_ends_with_it)
{
    start_local("no");
    for (int i = 1; i <= 2; i++) {
        evbus_event *event = evbus_event_new("out");
        ck_assert_int_gt(evbus_publish_report(bus, event, 0, report_and_set, NULL), 0);
        evbus_event_unref(event);
        expect_count(&calls, i, SOON);
    }
    stop();
}
END_TEST

static int set_and_reply(evbus_sub *sub, evbus_event *request, void *user)
{
    (void)sub, (void)user;
    evbus_event *reply = evbus_event_new("reply");
    set("responder");
    int rc = evbus_reply(bus, request, reply);
    evbus_event_unref(reply);
    return rc;
}

START_TEST(reply_ignores_the_id)
{
    start_local("no");
    bus_subscribe(bus, "ask", NULL, set_and_reply, NULL);
    set("requester");
    evbus_event *request = evbus_event_new("ask"), *reply = evbus_request(bus, request, SOON);
    ck_assert_pstr_eq(evbus_event_correlation(reply), "requester");
    evbus_event_unref(reply);
    evbus_event_unref(request);
    stop();
}
END_TEST

/* On the program's own loop, the thread that has the id also makes the batch. */
START_TEST(event_of_the_library_ignores_the_id)
{
    struct event_base *base = event_base_new();
    evbus_config *config = patient_config();
    ck_assert_int_eq(evbus_config_set(config, "batch.events", "1"), 0);
    bus = evbus_open_on(base, config);
    outputs = evbus_queue_open(bus, NULL);
    output_sub = evbus_queue_subscribe(outputs, "out.batch", NULL, 0);
    set("request");
    publish(evbus_event_new("out"), EVBUS_BATCH);
    struct wait wait = wait_for(SOON);
    evbus_event *batch = NULL;
    while (evbus_queue_next(outputs, 0, &batch, NULL) == 0 && wait_more(&wait))
        event_base_loop(base, EVLOOP_NONBLOCK);
    ck_assert_ptr_nonnull(batch);
    ck_assert_str_eq(evbus_event_correlation(batch), evbus_event_id(batch));
    evbus_event_unref(batch);
    stop();
    evbus_config_free(config);
    event_base_free(base);
}
END_TEST

static void *set_and_exit(void *unused)
{
    ck_assert_ptr_null(evbus_thread_correlation());
    set("other");
    return unused;
}

/* The second thread reuses the library's record of the first. */
START_TEST(id_belongs_to_one_thread_and_is_freed_with_it)
{
    failing_install();
    set("main");
    long before = failing_live();
    for (int i = 0; i < 2; i++) {
        pthread_t thread;
        ck_assert_int_eq(pthread_create(&thread, NULL, set_and_exit, NULL), 0);
        pthread_join(thread, NULL);
        ck_assert_int_eq(failing_live(), before + 1); /* the record */
    }
    ck_assert_str_eq(evbus_thread_correlation(), "main");
}
END_TEST

static void expect_in_child(const char *expected)
{
    int status;
    ck_assert(until(process_others_sleep, NULL, SOON));
    pid_t child = fork();
    if (child == 0) {
        const char *id = evbus_thread_correlation();
        _exit(!id || strcmp(id, expected) != 0);
    }
    ck_assert_int_eq(waitpid(child, &status, 0), child);
    ck_assert_int_eq(status, 0);
}

static int fork_twice(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    expect_in_child("flow");
    set("handler");
    expect_in_child("handler");
    calls++;
    return 0;
}

START_TEST(forked_child_keeps_the_id)
{
    start_local("no");
    bus_subscribe(bus, "in", "deliver=inline", fork_twice, NULL);
    set("request");
    expect_in_child("request");
    publish_input();
    ck_assert_int_eq(calls, 1);
    stop();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("thread_correlation");
    suite_add_loop(suite, NULL, every_publish_call_uses_the_id_until_it_is_ended, 60, 2);
    suite_add(suite, NULL, batched_and_scheduled_events_keep_the_id_of_their_call, 60);
    suite_add(suite, NULL, failed_call_keeps_the_previous_id, 60);
    suite_add_loop(suite, NULL, id_ranks_between_own_and_inherited_ones, 60, 2);
    suite_add_loop(suite, NULL, each_handler_call_starts_without_an_id, 60,
                   sizeof deliveries / sizeof *deliveries);
    suite_add(suite, NULL, id_of_a_callback_ends_with_it, 60);
    suite_add(suite, NULL, reply_ignores_the_id, 60);
    suite_add(suite, NULL, event_of_the_library_ignores_the_id, 60);
    suite_add(suite, NULL, id_belongs_to_one_thread_and_is_freed_with_it, 60);
    suite_add(suite, NULL, forked_child_keeps_the_id, 60);
    return suite_run(suite, argc, argv);
}
