/* it_request_group.c - requests whose responder is a member of a group, and fails. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <pthread.h>
#include <stdio.h>
#include <string.h>

/* A request reaches its deadline only if the test advances the clock. */
enum { DEADLINE_MS = 600000 };

static struct server *server;
/* An error message of the library would be masked after "password=". */
#define REASON "see https://example.com/bob@example.com?must_change_password=true"

static evbus *service, *caller;
static atomic_int runs;

struct result {
    atomic_int ends;
    int error;
    char message[200];
};

static void on_result(evbus_event *reply, int error, void *user)
{
    struct result *result = user;
    result->error = error;
    snprintf(result->message, sizeof result->message, "%s", reply ? "" : evbus_last_error());
    atomic_fetch_add(&result->ends, 1);
}

static void ask(const char *type, struct result *result)
{
    char options[40];
    snprintf(options, sizeof options, "timeout=%dms", DEADLINE_MS);
    evbus_event *request = evbus_event_new(type);
    ck_assert_int_eq(evbus_request_async(caller, request, options, on_result, result), 0);
    evbus_event_unref(request);
}

static void ask_and_wait(const char *type, int timeout_ms, struct result *result)
{
    evbus_event *request = evbus_event_new(type);
    ck_assert_ptr_null(evbus_request(caller, request, timeout_ms));
    on_result(NULL, evbus_last_code(), result);
    evbus_event_unref(request);
}

static void *ask_on_thread(void *result)
{
    ask_and_wait("blocking", DEADLINE_MS, result);
    return NULL;
}

static void expect_result(struct result *result, int error, const char *message)
{
    expect_count(&result->ends, 1, 2 * SOON);
    ck_assert_msg(result->error == error, "%d: %s", result->error, result->message);
    ck_assert_str_eq(result->message, message);
}

static int reply_to(evbus_event *request)
{
    evbus_event *reply = evbus_event_new("answer");
    int rc = evbus_reply(service, request, reply);
    evbus_event_unref(reply);
    return rc;
}

/* The usual retry is too late for every request. */
static void begin(void)
{
    server = server_start(NULL);
    service = server_bus(server, "group.retry.delay", "1h", NULL);
    runs = 0;
}

static void join(const char *type, const char *options, evbus_event_fn fn, void *user)
{
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(service, type, options, fn, user), suite_patience(SOON)), 0);
}

/* After the groups exist, so that it knows them. */
static void connect_caller(void)
{
    caller = server_bus(server, "redis.ping.timeout", "1h", NULL); /* outlasts DEADLINE_MS */
    expect_connected(caller, SOON);
}

static void end(void)
{
    bus_end(caller);
    bus_end(service);
    server_free(server);
}

static void expect_removed(const char *type)
{
    for (struct wait wait = wait_for(SOON);
         server_command(server, "XLEN evbus:group:{0}:g:evbus:events:%s", type) > 0;)
        ck_assert_msg(wait_more(&wait), "%s is still in its group", type);
}

static int fail_silently(evbus_sub *sub, evbus_event *request, void *user)
{
    (void)sub, (void)request, (void)user;
    atomic_fetch_add(&runs, 1);
    return -1;
}

static int fail_with_reason(evbus_sub *sub, evbus_event *request, void *user)
{
    evbus_event_fail(request, -1, REASON);
    return fail_silently(sub, request, user);
}

static int keep(evbus_sub *sub, evbus_event *request, void *kept)
{
    (void)sub;
    atomic_store((evbus_event * _Atomic *)kept, evbus_event_ref(request));
    return EVBUS_LATER;
}

START_TEST(failure_replaces_the_timeout)
{
    struct result late = {0}, last = {0}, hung = {0}, blocking = {0}, observed = {0};
    pthread_t thread;
    evbus_event *_Atomic abandoned = NULL, *_Atomic slow = NULL;
    begin();
    join("late", "group=g", fail_with_reason, NULL);
    join("last", "group=g retries=0", fail_with_reason, NULL);
    join("hung", "group=g timeout=10ms", keep, &abandoned);
    join("blocking", "group=g", fail_silently, NULL);
    join("observed", "group=g", fail_silently, NULL);
    join("observed", NULL, keep, &slow);
    connect_caller();

    ask("observed", &observed);
    ask("late", &late);
    ask("last", &last);
    ask("hung", &hung);
    ck_assert_int_eq(pthread_create(&thread, NULL, ask_on_thread, &blocking), 0);
    expect_stat(service, "late_requests", 4, SOON);
    expect_stat(service, "group_dead", 1, SOON);
    ck_assert_int_eq(evbus_flush(service, suite_patience(SOON)), 0);

    /* A group that only observes the request does not displace a slower responder's reply. That
     * reply also shows that the caller has received all failure notices. */
    expect_removed("observed");
    EXPECT_SOON(atomic_load(&slow));
    ck_assert_int_eq(reply_to(slow), 0);
    expect_result(&observed, 0, "");

    evbus_clock_advance(DEADLINE_MS + 1, NULL, NULL);
    expect_result(&blocking, EVBUS_EREMOTE, "group g gave up after attempt 1: its handler failed");
    pthread_join(thread, NULL);
    expect_result(&late, EVBUS_EREMOTE, "group g gave up after attempt 1: " REASON);
    expect_result(&last, EVBUS_EREMOTE, "group g gave up after attempt 1: " REASON);
    expect_result(&hung, EVBUS_EREMOTE,
                  "group g gave up after attempt 1: its handler timed out after 10 ms (option "
                  "timeout)");

    expect_removed("late");
    expect_removed("hung");
    ck_assert_int_eq(evbus_stat(service, "group_dead"), 1);
    ck_assert_int_eq(evbus_stat(service, "late_requests"), 4);
    ck_assert_int_eq(evbus_stat(caller, "late_replies"), 0);
    ck_assert_int_eq(runs, 4);
    evbus_event_unref(abandoned);
    evbus_event_unref(slow);
    end();
}
END_TEST

/* In real time the calling thread's own wait ends first, and no clock advance can cause that. */
START_TEST(failure_replaces_the_timeout_of_a_waiting_thread)
{
    struct result result = {0};
    begin();
    join("blocking", "group=g", fail_silently, NULL);
    connect_caller();
    ask_and_wait("blocking", suite_stretched(2000), &result);
    expect_result(&result, EVBUS_EREMOTE, "group g gave up after attempt 1: its handler failed");
    end();
}
END_TEST

static evbus_event *next(evbus_queue *queue, int attempt)
{
    evbus_event *request;
    ck_assert_int_eq(evbus_queue_next(queue, suite_patience(SOON), &request, NULL), 1);
    ck_assert_int_eq(evbus_event_attempt(request), attempt);
    return request;
}

START_TEST(last_attempt_follows_the_deadline)
{
    struct result result = {0};
    begin();
    evbus_queue *queue = evbus_queue_open(service, NULL);
    evbus_sub *sub =
        evbus_queue_subscribe(queue, "ask", _i ? "group=g ack=explicit" : "group=g ack=call", 0);
    must_confirm(sub);
    connect_caller();
    ask("ask", &result);

    evbus_event *request = next(queue, 1); /* a delay that fits */
    ck_assert_int_eq(evbus_event_nack(request, 1), 0);
    ck_assert_int_eq(evbus_event_is_last_attempt(request), 0);
    evbus_event_unref(request);

    request = next(queue, 2);
    ck_assert_int_eq(evbus_event_is_last_attempt(request), 1);
    ck_assert_int_eq(evbus_event_return(request), 0);
    ck_assert_int_eq(evbus_event_is_last_attempt(request), 0);
    evbus_event_unref(request);

    request = next(queue, 2); /* after this answer, no delay fits */
    ck_assert_int_eq(evbus_event_is_last_attempt(request), 1);
    ck_assert_int_eq(evbus_reply_error(service, request, "sold out"), 0);
    ck_assert_int_eq(evbus_event_nack(request, 0), 0);
    evbus_event_unref(request);
    expect_result(&result, EVBUS_EREMOTE, "sold out");
    expect_removed("ask");
    ck_assert_int_eq(evbus_stat(service, "group_deliveries"), 3);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    end();
}
END_TEST

static int answer(evbus_sub *sub, evbus_event *request, void *user)
{
    (void)sub, (void)user;
    atomic_fetch_add(&runs, 1);
    return reply_to(request);
}

/* The caller reads an empty registry, and gets no notice of the group. */
START_TEST(request_reaches_an_unknown_group)
{
    struct result found = {0}, missing = {0};
    begin();
    join("new", "group=g", answer, NULL);
    ck_assert_int_eq(server_command(server, "RENAME evbus:group:{0} evbus:hidden:{0}"), 0);
    connect_caller();
    ck_assert_int_eq(server_command(server, "RENAME evbus:hidden:{0} evbus:group:{0}"), 0);
    ask("new", &found);
    expect_result(&found, 0, "");
    ask("other", &missing);
    expect_result(&missing, EVBUS_ENORESPONDER, "no responder subscribes to other");
    expect_removed("new");
    ck_assert_int_eq(runs, 1);
    ck_assert_int_eq(evbus_stat(caller, "requests"), 2);
    end();
}
END_TEST

static evbus_event *find_letter(int deaths)
{
    expect_stat(service, "group_dead", deaths, SOON);
    evbus_list *letters = evbus_history(caller, "dead=yes", suite_patience(SOON));
    ck_assert_int_eq(evbus_list_count(letters), 1);
    evbus_event *letter = evbus_event_ref(evbus_list_at(letters, 0));
    evbus_list_free(letters);
    return letter;
}

/* The request fails twice. In the second case, an attribute makes Redis keep the original event
 * beside the letter, with its deadline. */
START_TEST(dead_request_returns_as_one_whose_reply_is_discarded)
{
    static const char data[] = "{\"n\":1,\"replyTo\":\"evbus:inbox:1\",\"deadline\":5}";
    struct result result = {0};
    begin();
    evbus_queue *queue = evbus_queue_open(service, NULL);
    evbus_sub *sub =
        must_confirm(evbus_queue_subscribe(queue, "charge", "group=g retries=0 ack=explicit", 0));
    connect_caller();
    evbus_event *request = evbus_event_new("charge");
    must(evbus_event_set_json(request, data, strlen(data)) == 0);
    must(evbus_event_set_attr(request, _i ? "dead.note" : "note", "kept") == 0);
    must(evbus_request_async(caller, request, "timeout=10m", on_result, &result) == 0);
    evbus_event_unref(request);

    request = next(queue, 1);
    for (int deaths = 1; deaths <= 2; deaths++) {
        must(evbus_event_fail(request, -1, "the bank is down") == 0);
        evbus_event_unref(request);
        evbus_event *letter = find_letter(deaths);
        ck_assert_str_eq(evbus_event_attr(letter, "dead.request"), "yes");
        if (deaths == 1) {
            evbus_clock_advance(DEADLINE_MS + 1, NULL, NULL);
            expect_count(&result.ends, 1, SOON);
        }
        must(evbus_dead_retry(service, letter, suite_patience(SOON)) == 1);
        evbus_event_unref(letter);

        request = next(queue, 1);
        ck_assert_int_eq(evbus_event_deadline_ms(request), INT64_MAX);
        ck_assert_str_eq(evbus_event_data(request, NULL), data);
        ck_assert_int_eq(evbus_event_attr_count(request), 1);
    }

    int64_t late_replies = evbus_stat(caller, "late_replies");
    ck_assert_int_eq(reply_to(request), 0);
    must_ack(request);
    expect_removed("charge");
    ck_assert_int_eq(evbus_flush(service, suite_patience(SOON)), 0);
    evbus_list *letters = evbus_history(caller, "dead=yes", suite_patience(SOON));
    ck_assert_int_eq(evbus_list_count(letters), 0);
    ck_assert_int_eq(evbus_stat(caller, "late_replies"), late_replies);
    evbus_list_free(letters);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    end();
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("requests in groups");
    suite_add(suite, "failure_replaces_the_timeout", failure_replaces_the_timeout, 90);
    suite_add(suite, "request_reaches_an_unknown_group", request_reaches_an_unknown_group, 90);
    suite_add_realtime(suite, "realtime", failure_replaces_the_timeout_of_a_waiting_thread, 90);
    suite_add_loop(suite, NULL, last_attempt_follows_the_deadline, 90, 2);
    suite_add_loop(suite, NULL, dead_request_returns_as_one_whose_reply_is_discarded, 90, 2);
    return suite_run(suite, argc, argv);
}
