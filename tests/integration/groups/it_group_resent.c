/* it_group_resent.c - which jobs run again when Redis has lost them and publishers resend them. */
#include "fixtures/crash.h"
#include "harness/clock.h"
#include "harness/middle.h"
#include "harness/program.h"
#include "harness/recorder.h"
#include <stdio.h>

#define HASH   "evbus:group:{0}@finished"
#define STREAM "evbus:group:{0}:g:evbus:events:job.run"

enum { JOBS = 20, MEMBERS_BACK_MS = 3000 };

static struct recorder seen;
static evbus *publisher;
static evbus_event *_Atomic kept;

static void begin(void)
{
    crash_begin();
    recorder_init(&seen);
}

static void end(void)
{
    crash_end();
    recorder_fini(&seen);
}

static evbus *start_worker(const char *pattern)
{
    evbus *bus = open_bus(NULL, NULL);
    must_subscribe(bus, pattern, "group=g", recorder_handle, &seen);
    return bus;
}

static void publish_jobs(int first, int last)
{
    for (int n = first; n <= last; n++)
        publish_numbered(publisher, "job.run", 0, n);
    flush(publisher);
}

static void expect_finished(const char *stream, int jobs)
{
    EXPECT_SOON(recorder_lost(&seen, 0, jobs) == 0 &&
                server_command(server, "XLEN %s", stream) == 0);
}

/* Returns when the worker has listed its jobs, and no longer waits for other members. */
static void reconnect_worker(evbus *worker)
{
    reconnect(worker);
    for (int i = 0; i < 3; i++)
        ck_assert(clock_await_replies(worker));
    ck_assert(clock_advance(MEMBERS_BACK_MS, NULL));
}

/* Returns how many jobs have run twice once the resent ones, and a new one, have left the group. */
static long resend(const char *stream, int jobs)
{
    reconnect(publisher);
    publish_jobs(jobs + 1, jobs + 1);
    expect_finished(stream, jobs + 1);
    return seen.doubled;
}

static const struct {
    const char *pattern, *key, *value;
    int delay_ms;
} kinds[] = {{"job.run", NULL, NULL, 0},
             {"job.*", NULL, NULL, 0},
             {"job.run", "publish.coalesce", "yes", 0},
             {"job.run", "wire.format", "cloudevents", 0},
             {"job.run", NULL, NULL, 1},
             {"job.run", "wire.format", "cloudevents", 1}};

static void publish_kind(int kind, int first, int last)
{
    for (int n = first; n <= last; n++) {
        evbus_event *event = event_numbered("job.run", 0, n, 0);
        must(evbus_event_set_delay(event, kinds[kind].delay_ms) == 0);
        must(evbus_publish_event(publisher, event, 0) > 0);
        evbus_event_unref(event);
    }
    flush(publisher);
}

START_TEST(only_unfinished_jobs_run)
{
    char stream[100];
    snprintf(stream, sizeof stream, "evbus:group:{0}:g:evbus:events:%s", kinds[_i].pattern);
    evbus *workers[] = {start_worker(kinds[_i].pattern), start_worker(kinds[_i].pattern)};
    publisher = open_bus(kinds[_i].key, kinds[_i].value);
    publish_kind(_i, 1, JOBS);
    expect_finished(stream, JOBS);
    must(evbus_group_pause(publisher, kinds[_i].pattern, "g", suite_patience(SOON)) >= 0);
    publish_kind(_i, JOBS + 1, 2 * JOBS);

    for (int jobs = 2 * JOBS; jobs < 2 * JOBS + 2; jobs++) {
        crash();
        reconnect_worker(workers[0]);
        reconnect_worker(workers[1]);
        ck_assert_int_eq(resend(stream, jobs), 0);
    }
    ck_assert_int_gt(server_command(server, "PTTL " HASH), 0);
}
END_TEST

START_TEST(members_wait_for_one_that_returns_later)
{
    evbus *late = start_worker("job.run");
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, JOBS);
    expect_finished(STREAM, JOBS);
    evbus *early = start_worker("job.run");

    crash();
    reconnect(publisher);
    reconnect(early);
    EXPECT_SOON(server_command(server, "EVAL %s 1 " STREAM,
                               "return redis.call('XPENDING', KEYS[1], 'evbus')[1]") > 0);
    reconnect(late);
    ck_assert_int_eq(resend(STREAM, JOBS), 0);
}
END_TEST

START_TEST(job_that_redis_never_acknowledged_is_not_repeated)
{
    char url[40];
    struct middle *middle = middle_start();
    middle_become(middle, &(struct middle_act){.path = server->socket}, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *worker = start_worker("job.run");
    publisher = add_bus(bus_with("redis.url", url, "reconnect.max.retries", "0", NULL));
    publish_jobs(1, 1);
    middle_mute(middle);
    publish_numbered(publisher, "job.run", 0, 2);
    expect_finished(STREAM, 2);

    crash();
    reconnect_worker(worker);
    ck_assert_int_eq(resend(STREAM, 2), 0);
    end_bus(publisher, bus_end);
    middle_free(middle);
}
END_TEST

static int keep(evbus_sub *, evbus_event *event, void *)
{
    kept = evbus_event_ref(event);
    return EVBUS_LATER;
}

START_TEST(copy_of_a_running_job_awaits_its_result)
{
    bool fails = _i;
    evbus *busy = open_bus(NULL, NULL);
    evbus_sub *member = must_subscribe(busy, "job.run", "group=g size=1", keep, NULL);
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, 1);
    EXPECT_SOON(kept);
    evbus *idle = start_worker("job.run");

    crash();
    reconnect_worker(busy);
    reconnect_worker(idle);
    reconnect(publisher);
    EXPECT_SOON(server_command(server, "ZCARD evbus:retry:{0}:g:evbus:events:job.run") == 1);
    bus_unsubscribe(member);
    must((fails ? evbus_event_nack(kept, 0) : evbus_event_ack(kept)) == 0);
    evbus_event_unref(kept);
    kept = NULL;
    EXPECT_SOON(server_command(server, "XLEN " STREAM) == 0);
    ck_assert_int_eq(seen.received, fails);
}
END_TEST

START_TEST(job_that_is_taken_over_is_looked_up)
{
    evbus *worker = open_bus("group.reclaim", "1s");
    must_subscribe(worker, "job.run", "group=g", recorder_handle, &seen);
    publisher = open_bus(NULL, NULL);
    take_snapshot();
    publish_jobs(1, JOBS);
    expect_finished(STREAM, JOBS);

    crash();
    reconnect(publisher);
    server_command(server, "XREADGROUP GROUP evbus dead STREAMS " STREAM " >");
    reconnect_worker(worker);
    ck_assert(clock_advance(10000, NULL));
    ck_assert_int_eq(resend(STREAM, JOBS), 0);
    ck_assert_int_gt(evbus_stat(worker, "group_takeovers"), 0);
}
END_TEST

/* ---- jobs that must run again ---- */

enum deed {
    NOTHING,
    PUBLISHES,
    FORGETS,
    CANCELS,
    CLAIMS,
    REPLACES,
    ENDS_BUS,
    HAS_NO_WINDOW,
    IS_IN_SNAPSHOT,
    DEEDS
};

static evbus *doer;
static atomic_int is_held;

static void schedule_poll(evbus *bus, int delay_ms)
{
    evbus_event *event = evbus_event_new("feed.poll");
    evbus_event_set_id(event, "poll");
    evbus_event_set_delay(event, delay_ms);
    evbus_publish_event(bus, event, 0);
    evbus_event_unref(event);
}

static void ignore(int, void *)
{
}

static int do_deed(evbus_sub *sub, evbus_event *event, void *user)
{
    enum deed deed = *(const int *)user;
    if (event_number(event) == 1 && (deed == PUBLISHES || deed == FORGETS))
        evbus_publish(doer, "follow.up", "1");
    if (event_number(event) == 1 && (deed == PUBLISHES || deed == REPLACES))
        schedule_poll(doer, 3600000);
    if (event_number(event) == 1 && deed == CANCELS)
        evbus_cancel_async(doer, "order.expired", "7", ignore, NULL);
    if (event_number(event) == 1 && deed == CLAIMS)
        evbus_claim_async(doer, "order-7", 0, ignore, NULL);
    if (event_number(event) == 1 && deed == ENDS_BUS && seen.received == 0)
        handle_hold(sub, event, &is_held);
    return recorder_handle(sub, event, &seen);
}

/* The second job does nothing, so it depends on none of the first one's writes. */
START_TEST(job_runs_again_if_skipping_would_lose_its_writes)
{
    static int deed;
    deed = _i;
    doer = open_bus(deed == HAS_NO_WINDOW ? "failover.window"
                    : deed == FORGETS     ? "outbox.events"
                                          : NULL,
                    deed == FORGETS ? "10" : "0");
    must_subscribe(doer, "job.run", "group=g deliver=workers", do_deed, &deed);
    publisher = open_bus(NULL, NULL);
    if (deed == REPLACES)
        schedule_poll(publisher, 3600000);
    if (deed == IS_IN_SNAPSHOT)
        must(evbus_group_pause(publisher, "job.run", "g", suite_patience(SOON)) >= 0);
    publish_jobs(1, 1);
    if (deed == IS_IN_SNAPSHOT) {
        take_snapshot();
        must(evbus_group_resume(publisher, "job.run", "g", suite_patience(SOON)) >= 0);
    }
    if (deed == ENDS_BUS) {
        expect_count(&is_held, 1, SOON);
        evbus *brief = open_bus(NULL, NULL);
        send_event(brief, "other", "1");
        end_bus(brief, must_close);
        is_held = 0;
    }
    expect_finished(STREAM, 1);
    publish_jobs(2, 2);
    expect_finished(STREAM, 2);
    for (int i = 0; deed == FORGETS && i < 12; i++)
        send_event(doer, "filler", "1");

    crash();
    reconnect_worker(doer);
    if (deed == IS_IN_SNAPSHOT)
        must(evbus_group_resume(doer, "job.run", "g", suite_patience(SOON)) >= 0);
    ck_assert_int_eq(resend(STREAM, 2), deed == HAS_NO_WINDOW ? 2 : deed > PUBLISHES);
    flush(doer);
    ck_assert_int_eq(
        server_command(server, "HEXISTS evbus:history:{0}:latest %s", "evbus:events:follow.up"),
        deed == PUBLISHES || deed == FORGETS);
}
END_TEST

/* The first job runs again because a snapshot has it, or because its worker has ended. */
START_TEST(newest_job_of_a_key_still_comes_last)
{
    const char *stream = "evbus:group:{0}:g:evbus:events:job.*";
    evbus *worker = open_bus(NULL, NULL);
    must_subscribe(worker, "job.*", "group=g key=type", recorder_handle, &seen);
    publisher = open_bus(NULL, NULL);
    must(evbus_group_pause(publisher, "job.*", "g", suite_patience(SOON)) >= 0);
    publish_jobs(1, 1);
    if (_i)
        take_snapshot();
    must(evbus_group_resume(publisher, "job.*", "g", suite_patience(SOON)) >= 0);
    expect_finished(stream, 1);
    if (!_i) {
        end_bus(worker, must_close);
        worker = open_bus(NULL, NULL);
        must_subscribe(worker, "job.*", "group=g key=type", recorder_handle, &seen);
    }
    publish_jobs(2, 2);
    publish_numbered(publisher, "job.other", 1, 1);
    expect_finished(stream, 2);
    EXPECT_SOON(recorder_has(&seen, 1, 1) && server_command(server, "XLEN %s", stream) == 0);
    pass_time();

    crash();
    reconnect_worker(worker);
    must(evbus_group_resume(worker, "job.*", "g", suite_patience(SOON)) >= 0);
    ck_assert_int_eq(resend(stream, 2), 2); /* but not the job of the other key */
}
END_TEST

static atomic_int polls;

static int poll_feed(evbus_sub *, evbus_event *, void *bus)
{
    schedule_poll(bus, 3600000);
    polls++;
    return 0;
}

/* The first run is resent last, and replaces the next one: at once, when it is stored, or through
 * an earlier version of itself. */
START_TEST(recurring_job_continues)
{
    const char *stream = "evbus:group:{0}:g:evbus:events:feed.poll";
    evbus *worker = open_bus(NULL, NULL);
    polls = 0;
    must_subscribe(worker, "feed.poll", "group=g", poll_feed, worker);
    publisher = open_bus("wire.format", _i == 2 ? "cloudevents" : "evbus");
    if (_i == 3)
        schedule_poll(publisher, 3600000);
    schedule_poll(publisher, _i > 0);
    EXPECT_SOON(polls == 1 && server_command(server, "XLEN %s", stream) == 0);
    flush(publisher);

    crash();
    reconnect_worker(worker);
    reconnect(publisher);
    EXPECT_SOON(polls == 2 && server_command(server, "XLEN %s", stream) == 0);
    ck_assert_int_eq(server_command(server, "ZCARD evbus:later:{0}"), 1);
}
END_TEST

START_TEST(job_of_a_command_runs_again)
{
    program_set_patience();
    struct program *tool =
        program_start_tool(NULL, (char *[]){(char *)program_built("evbus"), "sub", "-u",
                                            server->url, "--set", "failover.window=30s", "--group",
                                            "g", "--exec", "echo ran", "job.run", NULL});
    publisher = open_bus(NULL, NULL);
    EXPECT_SOON(server_command(server, "EXISTS " STREAM) == 1);
    publish_jobs(1, 1);
    EXPECT_SOON(server_command(server, "XLEN " STREAM) == 0);

    crash();
    EXPECT_SOON(server_command(server, "EXISTS " STREAM) == 1);
    reconnect(publisher);
    program_expect_out(tool, "ran\nran\n");
    program_free(tool);
}
END_TEST

START_TEST(jobs_run_again_if_the_list_is_full_or_unreadable)
{
    evbus *worker = start_worker("job.run");
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, JOBS);
    expect_finished(STREAM, JOBS);

    crash();
    server_command(server, _i ? "SET " HASH " text" : "HSET " HASH " size 262144");
    reconnect_worker(worker);
    ck_assert_int_eq(resend(STREAM, JOBS), JOBS);
}
END_TEST

START_TEST(deleted_group_runs_everything_again)
{
    evbus *worker = start_worker("job.run");
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, JOBS);
    expect_finished(STREAM, JOBS);
    crash();
    reconnect_worker(worker);
    ck_assert_int_eq(resend(STREAM, JOBS), 0);

    end_bus(worker, must_close);
    must(evbus_group_delete(publisher, "job.run", "g", suite_patience(SOON)) >= 0);
    ck_assert(clock_await_replies(publisher));
    must_subscribe(open_bus(NULL, NULL), "job.run", "group=g from=all", recorder_handle, &seen);
    EXPECT_SOON(seen.doubled == JOBS + 1);
}
END_TEST

/* ---- the cost ---- */

START_TEST(reconnecting_to_a_running_server_lists_nothing)
{
    evbus *worker = start_worker("job.run");
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, JOBS);
    expect_finished(STREAM, JOBS);
    server_command(server, "CLIENT KILL TYPE pubsub");
    expect_mode(worker, EVBUS_MODE_DEGRADED, SOON);
    expect_mode(publisher, EVBUS_MODE_DEGRADED, SOON);

    reconnect_worker(worker);
    ck_assert_int_eq(resend(STREAM, JOBS), 0);
    ck_assert_int_eq(server_command(server, "EXISTS " HASH), 0);
}
END_TEST

START_TEST(restart_that_loses_nothing_lists_only_the_last_jobs)
{
    enum { MANY = 3000 };
    evbus *worker = start_worker("job.run");
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, MANY);
    expect_finished(STREAM, MANY);
    ck_assert(clock_await_replies(worker));
    take_snapshot();

    crash();
    reconnect_worker(worker);
    ck_assert_int_le(server_command(server, "HLEN " HASH), 1024);
}
END_TEST

START_TEST(members_wait_while_another_has_more_to_list)
{
    evbus *worker = start_worker("job.run");
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, 1);
    expect_finished(STREAM, 1);
    evbus *other = start_worker("job.run");

    crash();
    server_command(server, "HSET " HASH " wait 99999999999999");
    reconnect_worker(other);
    reconnect(publisher);
    EXPECT_SOON(server_command(server, "EVAL %s 1 " STREAM,
                               "return redis.call('XPENDING', KEYS[1], 'evbus')[1]") > 0);
    for (int i = 0; i < 3; i++)
        ck_assert(clock_await_replies(other));
    reconnect_worker(worker);
    server_command(server, "HDEL " HASH " wait");
    ck_assert_int_eq(resend(STREAM, 1), 0);
}
END_TEST

/* Its list of finished jobs follows its own events, which need about six seconds. */
START_TEST(members_wait_for_one_that_resends_on_a_slow_link)
{
    enum { OWN_EVENTS = 100, OWN_BYTES = 10000 };
    char url[40];
    struct middle *middle = middle_start();
    const struct middle_act fast = {.path = server->socket, .forget = true};
    const struct middle_act slow = {.path = server->socket, .forget = true, .pause_us = 100000};
    middle_become(middle, &fast, NULL);
    snprintf(url, sizeof url, "redis://127.0.0.1:%d", middle_port(middle));
    evbus *worker = add_bus(bus_with("redis.url", url, "reconnect.max.retries", "0", NULL));
    must_subscribe(worker, "job.run", "group=g", recorder_handle, &seen);
    publisher = open_bus(NULL, NULL);
    publish_jobs(1, JOBS);
    expect_finished(STREAM, JOBS);
    for (int n = 1; n <= OWN_EVENTS; n++) {
        evbus_event *event = event_numbered("report.made", 1, n, OWN_BYTES);
        must(evbus_publish_event(worker, event, 0) > 0);
        evbus_event_unref(event);
    }
    flush(worker);
    evbus *other = start_worker("job.run");

    crash();
    middle_become(middle, &slow, NULL);
    evbus_reconnect(worker);
    expect_connected(worker, SOON);
    reconnect(other);
    ck_assert_int_eq(resend(STREAM, JOBS), 0);
    ck_assert_int_eq(server_command(server, "EVAL %s 1 " HASH,
                                    "return redis.call('HGET', KEYS[1], 'wait') == '0 0'"),
                     1);
    end_bus(worker, bus_end);
    middle_free(middle);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_resent");
    suite_use_fixture(begin, end);
    suite_add_loop(suite, NULL, only_unfinished_jobs_run, 120, sizeof kinds / sizeof *kinds);
    suite_add_realtime(suite, NULL, members_wait_for_one_that_returns_later, 120);
    suite_add(suite, NULL, job_that_redis_never_acknowledged_is_not_repeated, 120);
    suite_add_loop(suite, NULL, copy_of_a_running_job_awaits_its_result, 120, 2);
    suite_add(suite, NULL, job_that_is_taken_over_is_looked_up, 120);
    suite_add_loop(suite, NULL, job_runs_again_if_skipping_would_lose_its_writes, 120, DEEDS);
    suite_add_loop(suite, NULL, newest_job_of_a_key_still_comes_last, 120, 2);
    suite_add_loop(suite, NULL, recurring_job_continues, 120, 4);
    suite_add(suite, NULL, job_of_a_command_runs_again, 120);
    suite_add_loop(suite, NULL, jobs_run_again_if_the_list_is_full_or_unreadable, 120, 2);
    suite_add(suite, NULL, deleted_group_runs_everything_again, 120);
    suite_add(suite, NULL, reconnecting_to_a_running_server_lists_nothing, 120);
    suite_add(suite, NULL, restart_that_loses_nothing_lists_only_the_last_jobs, 120);
    suite_add_realtime(suite, NULL, members_wait_while_another_has_more_to_list, 120);
    suite_add_realtime(suite, NULL, members_wait_for_one_that_resends_on_a_slow_link, 120);
    return suite_run(suite, argc, argv);
}
