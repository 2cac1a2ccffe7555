/* test_group_lifetime.c - how long groups keep jobs and dead letters, and how far back a new group
 * starts, on memory:// and in simulated time. */
#include "base/list.h"
#include "fixtures/group_report.h"
#include "harness/bus.h"
#include "harness/log.h"
#include "harness/must.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_test.h>
#include <stdlib.h>
#include <string.h>

#define URL "memory://lifetime"

enum { MINUTE = 60000, HOUR = 60 * MINUTE, DAY = 24 * HOUR };

static const char *const patterns[] = {"job.a", "job.*"};

static evbus *publisher;
static atomic_int handled, gaps;

static evbus *open_bus(const char *setting, const char *value)
{
    evbus *bus = bus_with("redis.url", URL, "log.stderr", "no", setting, value, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, handle_count, &gaps);
    log_watch(bus);
    expect_connected(bus, SOON);
    return bus;
}

static void tear_down(void)
{
    bus_end(publisher);
    ck_assert_int_eq(evbus_memory_reset(URL), 0);
}

static void advance(int ms)
{
    must(evbus_memory_advance(ms) == 0);
}

static void publish(int count, int padding)
{
    for (int i = 1; i <= count; i++) {
        evbus_event *event = event_numbered("job.a", 0, i, padding);
        must(evbus_publish_event(publisher, event, 0) > 0);
        evbus_event_unref(event);
    }
    must(evbus_flush(publisher, suite_patience(SOON)) == 0);
}

/* Returns how many jobs it has run. `ttl` may be NULL. */
static int run_worker(const char *pattern, const char *ttl)
{
    evbus *worker = open_bus(ttl ? "group.ttl" : NULL, ttl);
    handled = 0;
    must_subscribe(worker, pattern, "group=g", handle_count, &handled);
    advance(1000);
    must_close(worker);
    return handled;
}

/* ---- groups without members ---- */

START_TEST(group_lasts_seven_days)
{
    publisher = open_bus(NULL, NULL);
    run_worker(patterns[_i], NULL);
    publish(10, 0);
    advance(7 * DAY - HOUR);
    ck_assert_int_eq(run_worker(patterns[_i], NULL), 10);

    publish(10, 0);
    advance(7 * DAY + HOUR);
    ck_assert(!report_has(publisher, "\"g\""));
    ck_assert_int_eq(gaps, 1);
}
END_TEST

static const struct {
    const char *pattern, *ttl, *later_ttl;
    int days;
} backlogs[] = {{"job.a", NULL, NULL, 7}, {"job.*", NULL, NULL, 7}, {"job.a", "3d", NULL, 3}};

START_TEST(small_history_ends_no_lifetime_early)
{
    publisher = open_bus("history.max.bytes", "64KiB");
    run_worker(backlogs[_i].pattern, backlogs[_i].ttl);
    run_worker(backlogs[_i].pattern, backlogs[_i].later_ttl);
    publish(20, 10000);
    advance(backlogs[_i].days * DAY - HOUR);
    advance(15 * MINUTE);
    ck_assert(report_has(publisher, "\"g\""));
}
END_TEST

/* ---- the start of a new group ---- */

START_TEST(new_group_starts_an_hour_back)
{
    publisher = open_bus("history.ttl", "1d");
    publish(3, 0);
    advance(2 * MINUTE);
    publish(5, 0);
    advance(HOUR - MINUTE);
    ck_assert_int_eq(run_worker(patterns[_i], NULL), 5);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

START_TEST(expired_group_reruns_nothing)
{
    publisher = open_bus(NULL, NULL);
    publish(3, 0);
    advance(1000);
    ck_assert_int_eq(run_worker(patterns[_i], "1m"), 3);
    advance(5 * MINUTE);
    advance(MINUTE);
    ck_assert(!report_has(publisher, "\"g\""));

    publish(5, 0);
    advance(30 * MINUTE);
    ck_assert_int_eq(run_worker(patterns[_i], NULL), 5);
    ck_assert_int_eq(log_count("group g is new, and skips the jobs"), 1);
}
END_TEST

enum { EARLIER = 1200, LATER = 10 };

/* The first worker ends before the group has copied its earlier jobs. */
static void leave_copy_unfinished(const char *pattern)
{
    publish(EARLIER, 16000);
    advance(1000);
    evbus *worker = open_bus(NULL, NULL);
    evbus_queue *queue = evbus_queue_open(worker, "size=4");
    evbus_unsubscribe(must_confirm(evbus_queue_subscribe(queue, pattern, "group=g", 0)));
    evbus_queue_free(queue);
    must_close(worker);
    ck_assert(report_has(publisher, "\"copying\":true"));
}

START_TEST(unfinished_copy_waits_while_no_bus_is_connected)
{
    publisher = open_bus(NULL, NULL);
    leave_copy_unfinished(patterns[_i]);
    publish(LATER, 0);
    must_close(publisher);
    advance(2 * DAY);

    publisher = open_bus(NULL, NULL);
    ck_assert_int_eq(run_worker(patterns[_i], NULL), EARLIER + LATER);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

/* A limit that is set ignores the holds of checkpoints. */
START_TEST(unfinished_copy_outlives_the_history)
{
    enum { STEPS = 15 };
    publisher = open_bus("history.ttl", "1h");
    leave_copy_unfinished(patterns[_i]);
    for (int step = 0; step < STEPS; step++) {
        publish(LATER, 0);
        advance(10 * MINUTE);
    }
    ck_assert_int_eq(run_worker(patterns[_i], NULL), EARLIER + STEPS * LATER);
    ck_assert_int_eq(gaps, 0);
}
END_TEST

/* ---- dead letters ---- */

static int reject(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)user;
    return evbus_event_reject(event, "invalid");
}

static evbus *bury_one(const char *ttl)
{
    evbus *worker = open_bus(ttl ? "group.dead.ttl" : NULL, ttl);
    must_subscribe(worker, "job.a", "group=g", reject, NULL);
    publish(1, 0);
    expect_stat(worker, "group_dead", 1, SOON);
    return worker;
}

START_TEST(dead_letters_expire_only_with_a_set_limit_and_are_counted)
{
    publisher = open_bus(NULL, NULL);
    must_close(bury_one(NULL));
    evbus *worker = bury_one("1h");
    advance(2 * HOUR);
    ck_assert(report_has(publisher, "\"dead\":1,\"retrying\":0,\"dead_dropped\":1,"));
    ck_assert_int_eq(log_count("dead letters have expired", "group.dead.ttl"), 1);
    must_close(worker);

    worker = bury_one(NULL);
    for (int i = 0; i < 3; i++)
        advance(20 * DAY);
    ck_assert(report_has(publisher, "\"dead\":2,\"retrying\":0,\"dead_dropped\":0,"));
    must_close(worker);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the lifetime of groups");
    suite_use_fixture(NULL, tear_down);
    suite_add_loop(suite, NULL, group_lasts_seven_days, 120, 2);
    suite_add_loop(suite, NULL, small_history_ends_no_lifetime_early, 120, EVB_COUNT(backlogs));
    suite_add_loop(suite, NULL, new_group_starts_an_hour_back, 120, 2);
    suite_add_loop(suite, NULL, expired_group_reruns_nothing, 120, 2);
    suite_add_loop(suite, "unconnected", unfinished_copy_waits_while_no_bus_is_connected, 120, 2);
    suite_add_loop(suite, NULL, unfinished_copy_outlives_the_history, 120, 2);
    suite_add(suite, NULL, dead_letters_expire_only_with_a_set_limit_and_are_counted, 120);
    return suite_run(suite, argc, argv);
}
