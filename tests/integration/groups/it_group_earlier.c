/* it_group_earlier.c - a new group without from= runs the jobs of the last hour first, unless a
 * group of the same name may have run them. */
#include "base/list.h"
#include "fixtures/group_report.h"
#include "harness/bus.h"
#include "harness/commandstats.h"
#include "harness/must.h"
#include "harness/program.h"
#include "harness/recorder.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define SKIPPED "group g is new, and skips the jobs"
#define TRIMMED "group g is new, and probably misses jobs"
#define HISTORY "evbus:history:{0}"

enum { MANY = 1500, PADDING = 14000 }; /* together, more than a group copies at once */

static const char *const patterns[] = {"job.a", "job.*"};

static struct server *server;
static evbus *producer, *worker;
static struct recorder handled;
static atomic_int gaps, named_gaps, is_held;
static int total;

static int note_gap(evbus_sub *, evbus_event *event, void *)
{
    named_gaps += strstr(evbus_event_data(event, NULL), "the group g has missed") != NULL;
    gaps++;
    return 0;
}

static evbus *open_bus(const char *setting, const char *value)
{
    evbus *bus = server_bus(server, setting, value, NULL);
    bus_subscribe(bus, "evbus.gap", NULL, note_gap, NULL);
    expect_connected(bus, SOON);
    return bus;
}

static void set_up(void)
{
    server = server_start(NULL);
    recorder_init(&handled);
    producer = open_bus(NULL, NULL);
}

static void tear_down(void)
{
    bus_end(producer);
    server_free(server);
    recorder_fini(&handled);
}

static void store_with(const char *type, int count, int padding, unsigned flags)
{
    for (int i = 0; i < count; i++) {
        evbus_event *event = event_numbered(type, 0, ++total, padding);
        must(evbus_publish_event(producer, event, flags) > 0);
        evbus_event_unref(event);
    }
    must(evbus_flush(producer, suite_patience(SOON)) == 0);
}

static void store(const char *type, int count)
{
    store_with(type, count, 0, 0);
}

static void store_many(void)
{
    store_with("job.a", MANY, PADDING, 0);
}

static void store_others(int count)
{
    for (int i = 0; i < count; i++)
        bus_publish(producer, "other", "1");
    must(evbus_flush(producer, suite_patience(SOON)) == 0);
}

/* Times in Redis have a resolution of a millisecond. */
static void pass_milliseconds(void)
{
    int64_t now_us = now_wall_us();
    EXPECT_SOON(now_wall_us() > now_us + 10000);
}

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    while (is_held)
        nap_us(5000);
    return recorder_handle(sub, event, user);
}

static void start_worker(const char *pattern, const char *options)
{
    worker = open_bus(NULL, NULL);
    log_watch(worker);
    must_subscribe(worker, pattern, options, handle, &handled);
}

/* A last job follows all others, so that `count` is final. It includes that job. */
static void finish_worker(const char *type, int count)
{
    store(type, 1);
    is_held = 0;
    EXPECT_SOON(recorder_has(&handled, 0, total) && recorder_received(&handled) >= count);
    EXPECT_SOON(!report_has(producer, "\"copying\":true"));
    must_close(worker);
    ck_assert_int_eq(recorder_received(&handled), count);
    ck_assert_int_eq(handled.doubled + handled.foreign + gaps, 0);
}

static void trim(int kept)
{
    ck_assert_int_gt(server_command(server, "XTRIM " HISTORY " MAXLEN %d", kept), 0);
}

/* ---- earlier jobs ---- */

START_TEST(earlier_jobs_run_before_live_ones)
{
    store_many();
    store_others(10);
    is_held = 1;
    start_worker(patterns[_i], "group=g deliver=workers key=all size=4");
    store("job.a", 20);
    ck_assert(report_has(producer, "\"copying\":true"));
    finish_worker("job.a", total + 1);
    ck_assert_int_eq(handled.reordered, 0);
    ck_assert_int_eq(log_warnings("group g"), 0);
}
END_TEST

START_TEST(unstored_job_reaches_a_group_that_is_copying)
{
    store_many();
    is_held = 1;
    start_worker("job.a", "group=g deliver=workers key=all size=4");
    store("job.a", 1); /* so that the publisher knows the group */
    store_with("job.a", 1, 0, EVBUS_NO_HISTORY);
    finish_worker("job.a", total + 1);
}
END_TEST

/* The job under a limit enters the group directly, so the copy must not include it. */
START_TEST(direct_job_is_not_copied_again)
{
    store_many();
    is_held = 1;
    start_worker("job.a", "group=g deliver=workers key=all size=4");
    must(evbus_group_limit(producer, "job.a", "g", 10 * MANY, suite_patience(SOON)) == 1);
    store("job.a", 1);
    must(evbus_group_limit(producer, "job.a", "g", 0, suite_patience(SOON)) == 1);
    finish_worker("job.a", total + 1);
}
END_TEST

START_TEST(other_types_are_not_read)
{
    store_others(MANY);
    pass_milliseconds();
    start_worker(patterns[_i], "group=g");
    ck_assert_int_lt(server_calls(server, "xrange"), MANY / 32);
    finish_worker("job.a", 1);
}
END_TEST

START_TEST(short_history_is_a_warning_and_no_gap)
{
    store("job.a", 20);
    store_others(100);
    store("job.a", 10);
    trim(100);
    start_worker(patterns[_i], "group=g");
    finish_worker("job.a", 10 + 1);
    ck_assert_int_eq(log_warnings(TRIMMED), 1);
}
END_TEST

START_TEST(from_now_silences_that_warning)
{
    store("job.a", 30);
    trim(10);
    pass_milliseconds();
    start_worker("job.a", "group=g from=now");
    finish_worker("job.a", 1);
    ck_assert_int_eq(log_warnings(TRIMMED), 0);
}
END_TEST

START_TEST(trimming_of_other_types_is_no_warning)
{
    store_others(MANY);
    store("job.a", 10);
    trim(MANY / 2);
    start_worker(patterns[_i], "group=g");
    finish_worker("job.a", 10 + 1);
    ck_assert_int_eq(log_warnings(TRIMMED), 0);
}
END_TEST

/* In the second half, a heartbeat has had the chance to remove the type from the index. */
START_TEST(trimmed_jobs_are_a_gap)
{
    store("job.a", 30);
    store_others(10);
    trim(10);
    pass_milliseconds();
    if (_i >= 2)
        must_close(open_bus(NULL, NULL));
    start_worker(patterns[_i % 2], "group=g");
    expect_count(&named_gaps, 1, SOON);
    gaps--;
    finish_worker("job.a", 1);
}
END_TEST

START_TEST(trimming_during_the_copy_is_a_gap)
{
    enum { LIVE = 20 };
    store_many();
    pass_milliseconds();
    is_held = 1;
    start_worker(patterns[_i], "group=g deliver=workers key=all size=4");
    must(evbus_group_pause(producer, patterns[_i], "g", suite_patience(SOON)) == 1);
    store("job.a", LIVE);
    trim(LIVE + 1);
    must(evbus_group_resume(producer, patterns[_i], "g", suite_patience(SOON)) == 1);
    is_held = 0;
    EXPECT_SOON(recorder_has(&handled, 0, total));
    expect_count(&named_gaps, 1, SOON);
    must_close(worker);
}
END_TEST

START_TEST(small_look_back_does_not_wait_for_its_handler)
{
    store("job.a", 4 * MANY);
    is_held = 1;
    start_worker(patterns[_i], "group=g deliver=workers key=none size=4");
    EXPECT_SOON(!report_has(producer, "\"copying\":true"));
    trim(0);
    finish_worker("job.a", total + 1);
}
END_TEST

/* A read takes up to 16 entries. */
START_TEST(new_groups_share_one_scan)
{
    enum { GROUPS = 12, OTHERS = 20000 };
    char type[20];
    for (int round = 0; round < 2; round++) {
        for (int i = 0; i < GROUPS; i++) {
            snprintf(type, sizeof type, "job.%d", i);
            store(type, 1);
        }
        store_others(round ? 1 : OTHERS);
    }
    pass_milliseconds();
    worker = open_bus(NULL, NULL);
    for (int i = 0; i < GROUPS; i++) {
        snprintf(type, sizeof type, "job.%d", i);
        bus_subscribe(worker, type, "group=g", handle, &handled);
    }
    EXPECT_SOON(recorder_received(&handled) == total);
    ck_assert_int_lt(server_calls(server, "xrange"), 3 * OTHERS / 16);
    must_close(worker);
}
END_TEST

/* ---- guards ---- */

static void run_and_delete(const char *pattern)
{
    start_worker(pattern, "group=g");
    finish_worker("job.a", 1);
    must(evbus_group_delete(producer, pattern, "g", suite_patience(SOON)) == 0);
    pass_milliseconds();
}

START_TEST(deleted_group_runs_only_later_jobs_and_the_remedy_works)
{
    run_and_delete(patterns[_i]);
    store("job.a", 5);
    start_worker(patterns[_i], "group=g");
    finish_worker("job.a", total + 1);
    ck_assert_int_eq(log_count(SKIPPED, "a removed group"), 1);

    must(evbus_group_delete(producer, patterns[_i], "g", suite_patience(SOON)) == 0);
    recorder_fini(&handled);
    recorder_init(&handled);
    start_worker(patterns[_i], "group=g from=all");
    finish_worker("job.a", total + 1);
    ck_assert_int_eq(log_count(SKIPPED), 1);
}
END_TEST

START_TEST(guard_that_skips_nothing_is_silent)
{
    store_others(5);
    start_worker("job.a", "group=g");
    must_close(worker);
    must(evbus_group_delete(producer, "job.a", "g", suite_patience(SOON)) == 0);
    pass_milliseconds();
    store("job.a", 5);
    start_worker("job.a", "group=g");
    finish_worker("job.a", 5 + 1);
    ck_assert_int_eq(log_count(SKIPPED), 0);
}
END_TEST

static const struct {
    const char *before, *pattern, *options;
    bool is_deleted;
    int earlier, warnings;
} changes[] = {
    {"job.a", "job.*", "group=g", false, 0, 1}, {"job.*", "job.a", "group=g", false, 0, 1},
    {"*.a", "job.>", "group=g", false, 0, 1},   {"glob:jo?.a", "job.*", "group=g", false, 0, 1},
    {"job.*", "job.a", "group=g", true, 0, 1},  {"job.*", "job.a", "group=g from=now", false, 0, 0},
    {"job.b", "job.a", "group=g", false, 1, 0}, {"*.b", "*.a", "group=g", false, 1, 0},
    {"job.*", "job.a", "group=h", false, 1, 0},
};

START_TEST(changed_pattern_reruns_nothing)
{
    start_worker(changes[_i].before, "group=g");
    must_close(worker);
    store("job.a", 1);
    if (changes[_i].is_deleted)
        must(evbus_group_delete(producer, changes[_i].before, "g", suite_patience(SOON)) == 1);
    pass_milliseconds();

    start_worker(changes[_i].pattern, changes[_i].options);
    finish_worker("job.a", changes[_i].earlier + 1);
    ck_assert_int_eq(log_count(SKIPPED, "with another pattern"), changes[_i].warnings);
}
END_TEST

START_TEST(tool_names_its_own_flag)
{
    char *argv[] = {
        (char *)program_built("evbus"), "sub", "-s", server->socket, "--group", "g", "job.a", NULL};
    run_and_delete("job.a");
    struct program *tool = program_start_tool(NULL, argv);
    program_expect_err(tool, "; --since now silences this warning");
    program_expect_err(tool, "subscribe with --since all, which");
    program_free(tool);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("the earlier jobs of a new group");
    suite_use_fixture(set_up, tear_down);
    suite_add_loop(suite, NULL, earlier_jobs_run_before_live_ones, 120, 2);
    suite_add(suite, NULL, unstored_job_reaches_a_group_that_is_copying, 120);
    suite_add(suite, NULL, direct_job_is_not_copied_again, 120);
    suite_add_loop(suite, NULL, other_types_are_not_read, 120, 2);
    suite_add_loop(suite, NULL, short_history_is_a_warning_and_no_gap, 120, 2);
    suite_add(suite, NULL, from_now_silences_that_warning, 120);
    suite_add_loop(suite, NULL, trimming_of_other_types_is_no_warning, 120, 2);
    suite_add_loop(suite, NULL, trimmed_jobs_are_a_gap, 120, 4);
    suite_add_loop(suite, NULL, trimming_during_the_copy_is_a_gap, 120, 2);
    suite_add_loop(suite, NULL, small_look_back_does_not_wait_for_its_handler, 120, 2);
    suite_add(suite, NULL, new_groups_share_one_scan, 120);
    suite_add_loop(suite, NULL, deleted_group_runs_only_later_jobs_and_the_remedy_works, 120, 2);
    suite_add(suite, NULL, guard_that_skips_nothing_is_silent, 120);
    suite_add_loop(suite, NULL, changed_pattern_reruns_nothing, 120, EVB_COUNT(changes));
    suite_add(suite, NULL, tool_names_its_own_flag, 120);
    return suite_run(suite, argc, argv);
}
