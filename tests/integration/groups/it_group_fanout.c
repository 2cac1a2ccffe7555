/* it_group_fanout.c - publishers give pattern groups their jobs, and a group that lacks some
 * catches up from the history. No heartbeat comes unless a test asks for one. */
#include "harness/bus.h"
#include "harness/commandstats.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define STATE   "evbus:feed:{0}:g:evbus:events:order.*"
#define HISTORY "evbus:history:{0}"
#define ORDERED "group=g key=all"

static struct server *server;
static atomic_int handled, gaps;

static evbus *open_as(const char *user, const char *setting, const char *value)
{
    evbus *bus =
        server_bus(server, "redis.ping.interval", "5m", "reconnect.backoff.max", "100ms",
                   "redis.username", user, "redis.password", "secret", setting, value, nullptr);
    bus_subscribe(bus, "evbus.gap", nullptr, handle_count, &gaps);
    expect_connected(bus, SOON);
    return bus;
}

/* `app` has the ACL of evbus_acl(7), and `limited` may not access the keys of pattern groups. */
static void begin()
{
    handled = gaps = 0;
    server = server_start(
        "user app on >secret resetchannels ~evbus:* &evbus:events:* &evbus:inbox:* -@all +@string "
        "+@hash +@stream +@sortedset +@pubsub +client +memory -@dangerous +del +unlink +pexpire "
        "+pttl +persist +eval +evalsha +hello +ping +select +time +wait +info +cluster|slots "
        "+asking +client|setname +client|tracking\n"
        "user limited on >secret &* +@all ~evbus:history:* ~evbus:group:{0}");
}

static void publish_range(evbus *bus, const char *type, int from, int to)
{
    for (int n = from; n <= to; n++)
        must(publish_numbered(bus, type, 0, n) > 0);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
}

static int reject_first(evbus_sub *, evbus_event *event, void *)
{
    return ++handled == 1 ? evbus_event_reject(event, "the first") : 0;
}

START_TEST(no_job_waits_for_a_heartbeat)
{
    begin();
    evbus *worker = open_as("app", nullptr, nullptr);
    evbus *bus = open_as("app", "publish.coalesce", "yes");
    evbus_queue *letters = evbus_queue_open(worker, nullptr);
    evbus_sub *sub = must_confirm(evbus_queue_subscribe(letters, "order.new.dead", nullptr, 0));
    must_subscribe(worker, "order.*", ORDERED, reject_first, nullptr);

    publish_range(bus, "order.new", 1, 1);
    evbus_event *letter = must_take(letters);
    must(evbus_dead_retry(bus, letter, suite_patience(SOON)) >= 0);
    expect_count(&handled, 2, SOON);

    publish_range(bus, "order.new", 1, 200);
    expect_count(&handled, 202, SOON);

    evbus_event *later = evbus_event_new("order.due");
    must(evbus_event_set_delay(later, 20) == 0 && evbus_publish_event(bus, later, 0) > 0);
    expect_count(&handled, 203, SOON);

    evbus_event_unref(later);
    evbus_event_unref(letter);
    evbus_unsubscribe(sub);
    evbus_queue_free(letters);
    must_close(bus);
    must_close(worker);
    server_free(server);
}
END_TEST

START_TEST(a_job_brings_those_that_a_limited_publisher_left_out)
{
    struct recorder got;
    const int count = 6;
    recorder_init(&got);
    begin();
    evbus *worker = open_as("app", nullptr, nullptr);
    must_subscribe(worker, "order.*", ORDERED, recorder_handle, &got);
    evbus *limited = open_as("limited", nullptr, nullptr), *bus = open_as("app", nullptr, nullptr);
    publish_range(bus, "order.new", 1, 1);
    publish_range(limited, "order.new", 2, count - 1);
    publish_range(bus, "order.new", count, count);
    EXPECT_SOON(recorder_received(&got) == count);

    must_close(limited);
    must_close(bus);
    must_close(worker);
    recorder_expect_perfect(&got, "the group", 1, &count);
    recorder_fini(&got);
    server_free(server);
}
END_TEST

static bool is_redis_idle()
{
    long long before = server_calls(server, "evalsha");
    for (struct wait watch = watch_for(300); wait_more(&watch);)
        continue;
    return server_calls(server, "evalsha") == before;
}

START_TEST(many_groups_get_their_jobs_and_leave_redis_idle)
{
    enum { GROUPS = 300 };
    evbus_sub *subs[GROUPS];
    char name[20];
    begin();
    evbus *worker = open_as("app", nullptr, nullptr);
    for (int i = 0; i < GROUPS; i++) {
        snprintf(name, sizeof name, "t%d.*", i);
        subs[i] = evbus_subscribe(worker, name, ORDERED, handle_count, &handled);
    }
    for (int i = 0; i < GROUPS; i++)
        must_confirm(subs[i]);
    evbus *bus = open_as("app", nullptr, nullptr);
    EXPECT_SOON(is_redis_idle());

    for (int i = 0; i < GROUPS; i++) {
        snprintf(name, sizeof name, "t%d.new", i);
        bus_publish(bus, name, "1");
    }
    expect_count(&handled, GROUPS, SOON);
    must_close(bus);
    must_close(worker);
    for (int i = 0; i < GROUPS; i++)
        evbus_unsubscribe(subs[i]);
    server_free(server);
}
END_TEST

START_TEST(trimming_spares_the_jobs_of_a_group_that_lags)
{
    enum { JOBS = 1000 };
    begin();
    evbus *worker = open_as("app", "history.max.events", "100");
    must_subscribe(worker, "order.*", ORDERED, handle_count, &handled);
    evbus *limited = open_as("limited", "history.max.events", "100");
    publish_range(limited, "order.new", 1, JOBS);
    must_close(limited);

    evbus *bus = open_as("app", "history.max.events", "100"); /* it catches the group up */
    expect_count(&handled, JOBS, SOON);
    EXPECT_SOON(server_command(server, "HEXISTS " HISTORY ":state %s", "hold group (patterns)") ==
                0);
    publish_range(bus, "chat.said", 1, JOBS);
    ck_assert_int_lt(server_command(server, "XLEN " HISTORY), JOBS);
    must_close(bus);
    must_close(worker);
    ck_assert_int_eq(gaps, 0);
    server_free(server);
}
END_TEST

START_TEST(a_stray_member_leaves_the_key)
{
    begin();
    evbus *worker = open_as("app", nullptr, nullptr), *stray = open_as("app", nullptr, nullptr);
    must_subscribe(worker, "order.*", ORDERED, handle_count, &handled);
    must_subscribe(stray, "order.*", "group=g", handle_count, &handled);
    char *key = server_text(server, "HGET " STATE " key");
    ck_assert_str_eq(key, "all");
    free(key);
    must_close(stray);
    must_close(worker);
    server_free(server);
}
END_TEST

START_TEST(a_member_names_its_missing_permission)
{
    begin();
    server_command(server, "ACL SETUSER app -zadd");
    evbus *bus = open_as("app", "redis.ping.interval", "100ms");
    log_watch(bus);
    must_subscribe(bus, "order.*", ORDERED, handle_count, &handled);
    publish_range(bus, "order.new", 1, 5);
    EXPECT_SOON(log_count("+zadd") > 0);
    server_command(server, "ACL SETUSER app +zadd");
    expect_count(&handled, 5, SOON);
    must_close(bus);
    server_free(server);
}
END_TEST

static void restart_from_snapshot()
{
    server_kill(server);
    server_run(server);
}

static int fail_job(evbus_sub *, evbus_event *, void *)
{
    handled++;
    return -1;
}

static int count_group_gap(evbus_sub *, evbus_event *gap, void *count)
{
    *(atomic_int *)count += strstr(evbus_event_data(gap, nullptr), "order.*") != nullptr;
    return 0;
}

/* The member is at a job that awaits its retry, and has seen none of the lost ones. With _i & 1,
 * new events move the group past them before the member returns. With _i & 2, it has just replaced
 * another member. */
START_TEST(a_rollback_of_waiting_jobs_is_reported)
{
    atomic_int is_held = 0, pings = 0, group_gaps = 0;
    begin();
    evbus *worker = open_as("app", "group.retry.delay", "1h");
    bus_subscribe(worker, "evbus.gap", nullptr, count_group_gap, &group_gaps);
    must_subscribe(worker, "ping", nullptr, handle_count, &pings);
    evbus *predecessor = open_as("app", nullptr, nullptr);
    if (_i & 2)
        must_subscribe(predecessor, "order.*", ORDERED, fail_job, nullptr);
    must_subscribe(worker, "order.*", ORDERED, fail_job, nullptr);
    must_close(predecessor);
    EXPECT_SOON(server_command(server, "HEXISTS " STATE " by") == 1);
    evbus *bus = open_as("app", nullptr, nullptr);
    publish_range(bus, "order.new", 1, 1);
    EXPECT_SOON(server_command(server, "ZCARD evbus:retry:{0}:g:evbus:events:order.*") == 1);
    server_command(server, "SAVE");
    publish_range(bus, "order.new", 2, 5);
    must_close(bus);
    server_command(server, "PUBLISH evbus:events:ping {}");
    expect_count(&pings, 1, SOON); /* the worker has read all that Redis sent before */

    bus_hold_loop(worker, &is_held);
    restart_from_snapshot();
    bus = server_bus(server, nullptr);
    expect_connected(bus, SOON);
    publish_range(bus, "order.new", 6, _i & 1 ? 11 : 5);
    must_close(bus);
    is_held = 0;
    expect_count(&group_gaps, 1, SOON);
    bus_end(worker);
    server_free(server);
}
END_TEST

/* The snapshot has a history, but no group. Jobs arrive before the member returns. */
START_TEST(a_group_that_a_rollback_removed_gets_the_later_jobs)
{
    atomic_int is_held = 0;
    begin();
    evbus *worker = open_as("app", nullptr, nullptr);
    publish_range(worker, "chat.said", 1, 1);
    server_command(server, "SAVE");
    must_subscribe(worker, "order.*", ORDERED " from=now", handle_count, &handled);

    bus_hold_loop(worker, &is_held);
    restart_from_snapshot();
    evbus *bus = open_as("app", nullptr, nullptr);
    publish_range(bus, "order.new", 1, 5);
    must_close(bus);
    is_held = 0;
    expect_count(&handled, 5, SOON);
    must_close(worker);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("fan-out to pattern groups");
    suite_add(suite, nullptr, no_job_waits_for_a_heartbeat, 120);
    suite_add(suite, nullptr, a_job_brings_those_that_a_limited_publisher_left_out, 120);
    suite_add(suite, nullptr, many_groups_get_their_jobs_and_leave_redis_idle, 120);
    suite_add(suite, nullptr, trimming_spares_the_jobs_of_a_group_that_lags, 120);
    suite_add(suite, nullptr, a_stray_member_leaves_the_key, 120);
    suite_add(suite, nullptr, a_member_names_its_missing_permission, 120);
    suite_add_loop(suite, nullptr, a_rollback_of_waiting_jobs_is_reported, 120, 4);
    suite_add(suite, nullptr, a_group_that_a_rollback_removed_gets_the_later_jobs, 120);
    return suite_run(suite, argc, argv);
}
