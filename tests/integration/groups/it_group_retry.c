/* it_group_retry.c - failed jobs on a real redis-server: retries, reasons and timeouts. */
#include "fixtures/job_timeout.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { SOON = 15000, HOUR = 3600000 };

#define STREAM "evbus:group:{0}:g:evbus:events:job"
#define DUE    "evbus:retry:{0}:g:evbus:events:job"

struct worker {
    evbus *bus;
    evbus_queue *queue;
    evbus_sub *sub;
};

static struct server *server;
static struct worker one, two;
static const char *heartbeat;
static atomic_int released, begun;

static void open_bus(struct worker *worker)
{
    worker->bus = server_bus(server, "redis.ping.interval", heartbeat, "group.retry.delay", "20ms",
                             "workers", "2", NULL);
    expect_connected(worker->bus, SOON);
}

static void join(struct worker *worker, const char *type, const char *options)
{
    if (!worker->bus)
        open_bus(worker);
    worker->queue = evbus_queue_open(worker->bus, "size=4");
    worker->sub = evbus_queue_subscribe(worker->queue, type, options, 0);
    must(worker->sub && evbus_sub_wait(worker->sub, suite_patience(SOON)) == 0);
}

static void leave(struct worker *worker)
{
    if (!worker->bus)
        return;
    ck_assert_int_eq(evbus_close(worker->bus, suite_patience(SOON)), 0);
    if (worker->sub)
        evbus_unsubscribe(worker->sub);
    evbus_queue_free(worker->queue);
    bus_end(worker->bus);
    *worker = (struct worker){0};
}

/* By default no heartbeat comes during a test, so none can make up for a missed timer. */
static void setup(void)
{
    heartbeat = "10m";
    atomic_store(&released, 0);
    atomic_store(&begun, 0);
    server = server_start(NULL);
}

static void teardown(void)
{
    leave(&one);
    leave(&two);
    server_free(server);
}

static evbus_event *pull(struct worker *worker, int number, int attempt)
{
    evbus_event *event = NULL;
    ck_assert_int_eq(evbus_queue_next(worker->queue, suite_patience(SOON), &event, NULL), 1);
    ck_assert_int_eq(event_number(event), number);
    ck_assert_int_eq(evbus_event_attempt(event), attempt);
    return event;
}

static void nack(evbus_event *event, int delay_ms)
{
    ck_assert_int_eq(evbus_event_nack(event, delay_ms), 0);
    evbus_event_unref(event);
}

static void expect_number(const char *command, long long number)
{
    for (struct wait w = wait_for(SOON);
         server_command(server, command) != number && wait_more(&w);)
        continue;
    ck_assert_int_eq(server_command(server, command), number);
}

START_TEST(retries_take_no_slot_and_survive_a_restart)
{
    join(&one, "job", "group=g ack=call");
    for (int n = 1; n <= 10; n++) {
        publish_numbered(one.bus, "job", 0, n);
        nack(pull(&one, n, 1), HOUR);
    }
    leave(&one);
    join(&two, "job", "group=g ack=call");
    publish_numbered(two.bus, "job", 0, 11);
    must_ack(pull(&two, 11, 1));
    expect_number("XLEN " STREAM, 10);
    expect_number("ZCARD " DUE, 10);
    ck_assert_int_gt(server_command(server, "PTTL " DUE), 0);
}
END_TEST

/* The other member is blocked in its read (0), or joins later (1). */
START_TEST(another_member_promotes_on_time)
{
    join(&one, "job", "group=g ack=call");
    publish_numbered(one.bus, "job", 0, 1);
    evbus_event *event = pull(&one, 1, 1);
    if (_i == 0)
        join(&two, "job", "group=g ack=call");
    int64_t failed_us = now_us();
    nack(event, 300);
    leave(&one);
    if (_i == 1)
        join(&two, "job", "group=g ack=call");
    event = pull(&two, 1, 2);
    ck_assert_int_ge(now_us() - failed_us, 298000);
    nack(event, -1);
    must_ack(pull(&two, 1, 3));
    expect_number("EXISTS " DUE, 0);
    expect_number("XLEN " STREAM, 0);
}
END_TEST

START_TEST(key_stays_blocked)
{
    join(&one, "*", "group=g ack=call key=all");
    publish_numbered(one.bus, "job", 0, 1);
    publish_numbered(one.bus, "job", 0, 2);
    nack(pull(&one, 1, 1), 100);
    must_ack(pull(&one, 1, 2));
    must_ack(pull(&one, 2, 1));
}
END_TEST

static void postpone(evbus_event *event, int delay_ms)
{
    ck_assert_int_eq(evbus_event_postpone(event, -1), EVBUS_EINVAL);
    ck_assert_int_eq(evbus_event_postpone(event, delay_ms), 0);
    ck_assert_int_eq(evbus_event_postpone(event, delay_ms), EVBUS_ENOENT);
    ck_assert_int_eq(evbus_event_is_last_attempt(event), 0);
    evbus_event_unref(event);
}

START_TEST(postponed_job_keeps_its_attempt_and_key)
{
    join(&one, "*", _i ? "group=g retries=1 key=all ack=explicit" : "group=g retries=1 key=all");
    publish_numbered(one.bus, "job", 0, 1);
    publish_numbered(one.bus, "job", 0, 2);
    postpone(pull(&one, 1, 1), 0);
    nack(pull(&one, 1, 1), 0);
    int64_t before_us = now_us();
    postpone(pull(&one, 1, 2), 100);
    must_ack(pull(&one, 1, 2));
    ck_assert_int_ge(now_us() - before_us, 98000);
    must_ack(pull(&one, 2, 1));
    ck_assert_int_eq(evbus_stat(one.bus, "failed"), 1);
}
END_TEST

START_TEST(postponement_outlasts_its_member)
{
    join(&one, "job", "group=g ack=call");
    publish_numbered(one.bus, "job", 0, 1);
    postpone(pull(&one, 1, 1), HOUR);
    leave(&one);
    ck_assert_int_eq(server_command(server, "ZCARD " DUE), 1);
}
END_TEST

START_TEST(ending_member_returns_a_job_without_delay_to_its_place)
{
    join(&one, "job", "group=g ack=explicit concurrency=2 key=none");
    publish_numbered(one.bus, "job", 0, 1);
    publish_numbered(one.bus, "job", 0, 2);
    evbus_event *first = pull(&one, 1, 1), *second = pull(&one, 2, 1);
    evbus_unsubscribe(one.sub);
    one.sub = NULL;
    postpone(first, 0);
    postpone(second, HOUR);
    leave(&one);
    ck_assert_int_eq(server_command(server, "ZCARD " DUE), 1);
    join(&two, "job", "group=g ack=call");
    must_ack(pull(&two, 1, 1));
}
END_TEST

static void note_end(void *unused)
{
    (void)unused;
    released++;
}

/* The jobs arrive in two parts, and with ack=call the program holds them all. */
START_TEST(queue_yields_as_many_jobs_as_its_limit)
{
    evbus_event *jobs[4];
    join(&one, "job", _i ? "group=g limit=4 ack=call" : "group=g limit=4");
    evbus_sub_on_free(one.sub, note_end);
    for (int n = 1; n <= 2; n++) {
        publish_numbered(one.bus, "job", 0, n);
        jobs[n - 1] = pull(&one, n, 1);
    }
    for (int n = 3; n <= 6; n++)
        publish_numbered(one.bus, "job", 0, n);
    expect_stat(one.bus, "group_deliveries", 4, SOON);
    for (int n = 3; n <= 4; n++)
        jobs[n - 1] = pull(&one, n, 1);
    evbus_events_finish(jobs, 4);
    expect_count(&released, 1, SOON);
    ck_assert_int_eq(evbus_queue_next(one.queue, 0, jobs, NULL), 0);
    expect_number("XLEN " STREAM, 2);
    ck_assert_int_eq(evbus_stat(one.bus, "group_deliveries"), 4);
}
END_TEST

/* What older versions do with such a job: take it over (0), or settle it (1). */
START_TEST(job_taken_meanwhile_is_not_duplicated)
{
    heartbeat = "100ms";
    join(&one, "job", "group=g ack=call");
    publish_numbered(one.bus, "job", 0, 1);
    nack(pull(&one, 1, 1), HOUR);
    expect_number("ZCARD " DUE, 1);
    char *id = server_text(server, "ZRANGE " DUE " 0 0");
    id[strcspn(id, "\n")] = '\0';
    if (_i == 0) {
        server_command(server, "XCLAIM " STREAM " evbus old 0 %s RETRYCOUNT 2 JUSTID", id);
    } else {
        server_command(server, "XACK " STREAM " evbus %s", id);
        server_command(server, "XDEL " STREAM " %s", id);
    }
    server_command(server, "ZADD " DUE " 1 %s", id);
    free(id);
    publish_numbered(one.bus, "job", 0, 2);
    nack(pull(&one, 2, 1), 1);
    must_ack(pull(&one, 2, 2));
    expect_number("EXISTS " DUE, 0);
    expect_number("XLEN " STREAM, _i == 0);
}
END_TEST

START_TEST(lost_due_times_strand_nothing)
{
    heartbeat = "100ms";
    join(&one, "job", "group=g ack=call");
    publish_numbered(one.bus, "job", 0, 1);
    nack(pull(&one, 1, 1), HOUR);
    expect_number("ZCARD " DUE, 1);
    server_command(server, "DEL " DUE);
    must_ack(pull(&one, 1, 2));
}
END_TEST

static const char *const obstacles[] = {"ACL SETUSER default -@sortedset",
                                        "ACL SETUSER default -zadd", "CONFIG SET maxmemory 1"};

START_TEST(delay_holds_without_sorted_sets_or_memory)
{
    join(&one, "job", "group=g ack=call");
    publish_numbered(one.bus, "job", 0, 1);
    evbus_event *event = pull(&one, 1, 1);
    ck_assert_int_eq(server_command(server, obstacles[_i]), 0);
    int64_t failed_us = now_us();
    nack(event, 100);
    must_ack(pull(&one, 1, 2));
    ck_assert_int_ge(now_us() - failed_us, 98000);
}
END_TEST

/* ---- reasons and timeouts ---- */

static evbus_queue *letters;
static evbus_sub *letters_sub;

static void watch_letters(void)
{
    open_bus(&two);
    letters = evbus_queue_open(two.bus, NULL);
    letters_sub = evbus_queue_subscribe(letters, "job.dead", NULL, 0);
    must_confirm(letters_sub);
}

static void expect_letter(const char *reason, const char *attempts)
{
    evbus_event *letter;
    ck_assert_int_eq(evbus_queue_next(letters, suite_patience(SOON), &letter, NULL), 1);
    ck_assert_str_eq(evbus_event_attr(letter, "dead.reason"), reason);
    ck_assert_str_eq(evbus_event_attr(letter, "dead.attempts"), attempts);
    ck_assert_ptr_nonnull(evbus_event_attr(letter, "dead.position"));
    ck_assert_int_eq(event_number(letter), 1);
    evbus_event_unref(letter);
    evbus_unsubscribe(letters_sub);
    evbus_queue_free(letters);
    expect_number("XLEN " STREAM, 0);
}

static void subscribe(const char *options, evbus_event_fn fn)
{
    open_bus(&one);
    ck_assert_int_eq(
        evbus_sub_wait(bus_subscribe(one.bus, "job", options, fn, NULL), suite_patience(SOON)), 0);
}

START_TEST(dead_letter_has_the_last_reason)
{
    char longest[501] = "", too_long[502], cut[501];
    memset(longest, 'x', 500);
    snprintf(too_long, sizeof too_long, "%.495s\xe2\x82\xac\xe2\x82\xac", longest);
    snprintf(cut, sizeof cut, "%.495s...", longest);
    const char *reasons[][2] = {{"100%s \"a\"\n\x1b\xff\xc3\xa4", "100%s \"a\" ??\xc3\xa4"},
                                {NULL, "its handler failed"},
                                {longest, longest},
                                {too_long, cut}};
    watch_letters();
    join(&one, "job", "group=g retries=1");
    publish_numbered(one.bus, "job", 0, 1);
    for (int attempt = 1; attempt <= 2; attempt++) {
        evbus_event *event = pull(&one, 1, attempt);
        ck_assert_int_eq(evbus_event_fail(event, -2, "x"), EVBUS_EINVAL);
        ck_assert_int_eq(evbus_event_fail(event, 1, attempt == 1 ? "first" : reasons[_i][0]), 0);
        ck_assert_int_eq(evbus_event_reject(event, "too late"), EVBUS_ENOENT);
        evbus_event_unref(event);
    }
    expect_letter(reasons[_i][1], "2");
}
END_TEST

/* The member's last failure reaches Redis after a takeover, as it does after a disconnection. A dead
 * letter would release the next job of the key while the new owner is handling this one. */
START_TEST(ordered_job_of_another_member_is_not_buried)
{
    join(&one, "job.*", "group=g ack=call retries=0 key=type");
    publish_numbered(one.bus, "job.a", 0, 1);
    publish_numbered(one.bus, "job.a", 0, 2);
    evbus_event *event = pull(&one, 1, 1);
    char *id = server_text(server, "XRANGE " STREAM ".* - +");
    id[strcspn(id, "\n")] = '\0';
    server_command(server, "XCLAIM " STREAM ".* evbus other 0 %s RETRYCOUNT 2 JUSTID", id);
    nack(event, 0);
    ck_assert_int_eq(evbus_close(one.bus, suite_patience(SOON)), 0);
    char *pending = server_text(server, "XPENDING " STREAM ".* evbus - + 9 other");
    ck_assert_ptr_nonnull(strstr(pending, id));
    ck_assert_int_eq(server_command(server, "XLEN " STREAM ".*"), 1);
    ck_assert_int_eq(evbus_stat(one.bus, "group_dead"), 0);
    free(pending);
    free(id);
}
END_TEST

/* Rejects its job only when the bus is closing. */
static int reject(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)user;
    atomic_fetch_add(&begun, 1);
    for (struct wait w = wait_for(SOON); evbus_sub_wait(sub, 0) == 0 && wait_more(&w);)
        continue;
    return evbus_event_reject(event, "no such customer");
}

START_TEST(rejected_job_is_not_retried_even_during_close)
{
    watch_letters();
    subscribe("group=g deliver=workers", reject);
    publish_numbered(one.bus, "job", 0, 1);
    expect_count(&begun, 1, SOON);
    leave(&one);
    expect_letter("no such customer", "1");
    ck_assert_int_eq(evbus_event_reject(NULL, "x"), EVBUS_EINVAL);
}
END_TEST

/* The first two jobs time out when both have started. */
static int hang(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)user;
    if (atomic_fetch_add(&begun, 1) < 2) {
        expect_count(&begun, 2, SOON);
        job_time_out(event);
    }
    until_count(&released, 1, 2 * SOON);
    return 0;
}

START_TEST(hung_worker_loses_its_jobs_and_recovers)
{
    int attempts[6] = {0};
    subscribe("group=g deliver=workers key=none timeout=1h", hang);
    for (int n = 1; n <= 5; n++)
        publish_numbered(one.bus, "job", 0, n);
    expect_count(&begun, 2, SOON);
    join(&two, "job", "group=g ack=call");
    for (int n = 1; n <= 5; n++) {
        evbus_event *event;
        ck_assert_int_eq(evbus_queue_next(two.queue, suite_patience(SOON), &event, NULL), 1);
        attempts[event_number(event)] += evbus_event_attempt(event);
        must_ack(event);
    }
    for (int n = 1; n <= 5; n++)
        ck_assert_int_eq(attempts[n], n <= 2 ? 2 : 1);
    leave(&two);
    atomic_store(&released, 1);
    publish_numbered(one.bus, "job", 0, 6);
    expect_count(&begun, 3, SOON);
}
END_TEST

static int block_briefly(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    nap_us(60000);
    return 0;
}

START_TEST(late_result_is_ignored)
{
    watch_letters();
    if (_i == 0)
        join(&one, "job", "group=g retries=0 timeout=50ms");
    else
        subscribe(_i == 1 ? "group=g retries=0 timeout=50ms"
                          : "group=g retries=0 timeout=50ms deliver=workers",
                  block_briefly);
    publish_numbered(one.bus, "job", 0, 1);
    evbus_event *event = _i == 0 ? pull(&one, 1, 1) : NULL;
    expect_letter("its handler timed out after 50 ms (option timeout)", "1");
    if (event)
        ck_assert_int_eq(evbus_event_ack(event), EVBUS_ENOENT);
    evbus_event_unref(event);
    ck_assert_ptr_null(evbus_subscribe(one.bus, "job", "timeout=1s", hang, NULL));
    ck_assert_str_eq(evbus_last_error(), "subscription option timeout: needs group=NAME");
}
END_TEST

START_TEST(timed_out_job_stays_first_of_its_key)
{
    join(&one, "*", "group=g ack=call key=all timeout=1h");
    publish_numbered(one.bus, "job", 0, 1);
    publish_numbered(one.bus, "job", 0, 2);
    evbus_event *late = pull(&one, 1, 1);
    job_time_out(late);
    evbus_event *again = pull(&one, 1, 2);
    ck_assert_int_eq(evbus_event_ack(late), EVBUS_ENOENT);
    evbus_event_unref(late);
    must_ack(again);
    must_ack(pull(&one, 2, 1));
}
END_TEST

static bool has_refused(void *unused)
{
    (void)unused;
    char *errors = server_text(server, "INFO errorstats");
    bool refused = strstr(errors, "WRONGTYPE") != NULL;
    free(errors);
    return refused;
}

START_TEST(rejection_outlasts_a_refused_letter)
{
    watch_letters();
    join(&one, "job", "group=g ack=call");
    publish_numbered(one.bus, "job", 0, 1);
    evbus_event *event = pull(&one, 1, 1);
    server_command(server, "SET evbus:dead:{0}:order obstacle");
    ck_assert_int_eq(evbus_event_reject(event, "no such customer"), 0);
    evbus_event_unref(event);
    ck_assert(until(has_refused, NULL, SOON));
    server_command(server, "DEL evbus:dead:{0}:order");
    expect_letter("no such customer", "1");
    ck_assert_int_eq(evbus_stat(one.bus, "group_deliveries"), 1);
}
END_TEST

static int hang_on_first(evbus_sub *sub, evbus_event *event, void *done)
{
    if (event_number(event) > 1)
        return handle_count(sub, event, done);
    atomic_fetch_add(&begun, 1);
    job_time_out(event);
    until_count(&released, 1, 2 * SOON);
    return 0;
}

static const char *const lanes[][2] = {{"*", "key=attr:k"}, {"*", "key=all"}, {"job", ""}};

START_TEST(hung_handler_does_not_block_its_key)
{
    static atomic_int done;
    char options[100];
    atomic_store(&done, 0);
    snprintf(options, sizeof options, "group=g deliver=workers retries=1 timeout=1h %s",
             lanes[_i][1]);
    watch_letters();
    one.bus = server_bus(server, "group.retry.delay", "20ms", "workers", "3", NULL);
    must_subscribe(one.bus, lanes[_i][0], options, hang_on_first, &done);
    publish_numbered(one.bus, "job", 0, 1);
    publish_numbered(one.bus, "job", 0, 2);
    expect_letter("its handler timed out after 3600000 ms (option timeout)", "2");
    expect_count(&done, 1, SOON);
    ck_assert_int_eq(atomic_load(&begun), 2);
    atomic_store(&released, 1);
    publish_numbered(one.bus, "job", 0, 3);
    expect_count(&done, 2, SOON);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group retry");
    TCase *all = tcase_create("retry");
    suite_set_timeout(all, 60);
    tcase_add_checked_fixture(all, setup, teardown);
    tcase_add_test(all, retries_take_no_slot_and_survive_a_restart);
    tcase_add_loop_test(all, another_member_promotes_on_time, 0, 2);
    tcase_add_test(all, key_stays_blocked);
    tcase_add_loop_test(all, queue_yields_as_many_jobs_as_its_limit, 0, 2);
    tcase_add_loop_test(all, postponed_job_keeps_its_attempt_and_key, 0, 2);
    tcase_add_test(all, postponement_outlasts_its_member);
    tcase_add_test(all, ending_member_returns_a_job_without_delay_to_its_place);
    tcase_add_loop_test(all, job_taken_meanwhile_is_not_duplicated, 0, 2);
    tcase_add_test(all, lost_due_times_strand_nothing);
    tcase_add_loop_test(all, delay_holds_without_sorted_sets_or_memory, 0, 3);
    tcase_add_loop_test(all, dead_letter_has_the_last_reason, 0, 4);
    tcase_add_test(all, ordered_job_of_another_member_is_not_buried);
    tcase_add_test(all, rejected_job_is_not_retried_even_during_close);
    tcase_add_test(all, hung_worker_loses_its_jobs_and_recovers);
    tcase_add_loop_test(all, late_result_is_ignored, 0, 3);
    tcase_add_test(all, timed_out_job_stays_first_of_its_key);
    tcase_add_test(all, rejection_outlasts_a_refused_letter);
    tcase_add_loop_test(all, hung_handler_does_not_block_its_key, 0, 3);
    suite_add_tcase(suite, all);
    return suite_run(suite, argc, argv);
}
