/* it_group_skipped.c - the warning that a new group skips stored jobs. */
#include "base/list.h"
#include "harness/program.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdlib.h>
#include <string.h>

#define SKIPPED "group g is new", "discards its waiting jobs"

static struct server *server;
static evbus *producer;
static atomic_int handled;

static void store(const char *type)
{
    bus_publish(producer, type, "1");
    ck_assert_int_eq(evbus_flush(producer, suite_patience(SOON)), 0);
}

static void set_up(void)
{
    server = server_start(NULL);
    producer = server_bus(server, NULL);
    store("job.a");
}

static void tear_down(void)
{
    bus_end(producer);
    server_free(server);
}

/* Closing waits for the reply that causes the warning. */
static void run_worker(const char *pattern, const char *options, int jobs)
{
    evbus *bus = server_bus(server, NULL);
    log_watch(bus);
    expect_connected(bus, SOON);

    must_subscribe(bus, pattern, options, handle_count, &handled);
    must_subscribe(bus, pattern, options, handle_count, &handled);
    expect_count(&handled, jobs, SOON);
    must_close(bus);
    ck_assert_int_eq(handled, jobs);
}

START_TEST(only_the_first_worker_warns_and_the_remedy_works)
{
    run_worker("job.a", "group=g", 0);
    ck_assert_int_eq(log_count(SKIPPED), 1);
    run_worker("job.a", "group=g", 0);

    ck_assert_int_ge(evbus_group_delete(producer, "job.a", "g", suite_patience(SOON)), 0);
    run_worker("job.a", "group=g from=all", 1);
    ck_assert_int_eq(log_count(SKIPPED), 1);
}
END_TEST

static const char *const quiet[][2] = {
    {"job.a", "group=g from=now"}, {"job.b", "group=g"}, {"job.*", "group=g"}};

START_TEST(other_groups_do_not_warn)
{
    run_worker(quiet[_i][0], quiet[_i][1], 0);
    ck_assert_int_eq(log_count(SKIPPED), 0);
}
END_TEST

START_TEST(job_that_has_left_the_history_causes_no_warning)
{
    evbus *bus = server_bus(server, NULL);
    log_watch(bus);
    expect_connected(bus, SOON);
    ck_assert_int_eq(server_command(server, "HSET evbus:history:{0}:latest evbus:events:old 1-1"),
                     1);

    must_subscribe(bus, "old", "group=g", handle_count, &handled);
    must_close(bus);
    ck_assert_int_eq(log_count(SKIPPED), 0);
}
END_TEST

/* A job is stored between the call that subscribes and the creation of the group. */
static void join_busy_type(evbus *bus, const char *type)
{
    atomic_int is_held = 0;
    log_watch(bus);
    expect_connected(bus, SOON);
    bus_hold_loop(bus, &is_held);
    bus_subscribe(bus, type, "group=g", handle_count, &handled);
    int64_t subscribed_ms = now_wall_us() / 1000;
    EXPECT_SOON(now_wall_us() / 1000 > subscribed_ms + 10);
    store(type);
    is_held = 0;

    expect_count(&handled, 1, SOON);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    bus_end(bus);
}

START_TEST(busy_type_warns_only_if_it_has_earlier_jobs)
{
    for (int i = 0; i < 200; i++)
        bus_publish(producer, "job.other", "1");
    store("job.other");
    join_busy_type(server_bus(server, NULL), _i ? "job" : "job.a");
    ck_assert_int_eq(log_count(SKIPPED), !_i);
}
END_TEST

static long long bytes_sent_by_redis(void)
{
    static const char label[] = "total_net_output_bytes:";
    char *stats = server_text(server, "INFO stats");
    long long bytes = atoll(strstr(stats, label) + strlen(label));
    free(stats);
    return bytes;
}

START_TEST(search_for_earlier_jobs_fetches_no_data)
{
    static char number[500000];
    memset(number, '1', sizeof number - 1);
    bus_publish(producer, "job.a", number);
    store("job.other");
    long long before = bytes_sent_by_redis();
    join_busy_type(server_bus(server, NULL), "job.a");
    ck_assert_int_eq(log_count(SKIPPED), 1);
    ck_assert_int_lt(bytes_sent_by_redis() - before, sizeof number / 2);
}
END_TEST

START_TEST(tool_names_its_own_flag)
{
    char *argv[] = {
        (char *)program_built("evbus"), "sub", "-s", server->socket, "--group", "g", "job.a", NULL};
    struct program *tool = program_start_tool(NULL, argv);
    program_expect_err(tool, "; --since now silences this warning");
    program_expect_err(tool, "subscribe with --since all, which");
    program_free(tool);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("group_skipped");
    suite_use_fixture(set_up, tear_down);
    suite_add(suite, NULL, only_the_first_worker_warns_and_the_remedy_works, 120);
    suite_add_loop(suite, NULL, other_groups_do_not_warn, 120, EVB_COUNT(quiet));
    suite_add(suite, NULL, job_that_has_left_the_history_causes_no_warning, 120);
    suite_add_loop(suite, NULL, busy_type_warns_only_if_it_has_earlier_jobs, 120, 2);
    suite_add(suite, NULL, search_for_earlier_jobs_fetches_no_data, 120);
    suite_add(suite, NULL, tool_names_its_own_flag, 120);
    return suite_run(suite, argc, argv);
}
