/*
 * it_outcomes.c - the table "What happens to an outgoing event" of lib/DESIGN.md. A handler
 * publishes a follow-up and an ordinary event on a second bus, whose server has the fault. it_room.c
 * and it_chain.c have the rows about a lack of room.
 */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { DATA = 20000 };

static struct server *server, *far;
static evbus *target;
static atomic_int calls, outcome;
static atomic_bool is_ready; /* the first call has published */

static void on_report(evbus_event *event, int result, int error, int64_t receivers, void *user)
{
    (void)event, (void)error, (void)receivers, (void)user;
    outcome = result;
}

static int handle(evbus_sub *sub, evbus_event *input, void *user)
{
    (void)sub, (void)user;
    if (!atomic_exchange(&is_ready, true)) {
        evbus_event *next = evbus_event_new("next"), *other = evbus_event_new("other");
        static const char data[DATA];
        ck_assert_int_eq(evbus_event_set_bytes(next, data, DATA), 0);
        ck_assert_int_eq(evbus_event_set_bytes(other, data, DATA), 0);
        ck_assert_int_eq(evbus_event_set_input(next, input), 0);
        ck_assert_int_gt(evbus_publish_event(target, next, 0), 0);
        ck_assert_int_gt(evbus_publish_report(target, other, 0, on_report, NULL), 0);
        evbus_event_unref(next);
        evbus_event_unref(other);
    }
    calls++;
    return 0;
}

/* ---- the faults ---- */

static void connect_target(void)
{
    server_run(far);
    ck_assert_int_eq(evbus_wait_connected(target, suite_patience(SOON)), 0);
}

static void refuse_for_now(void)
{
    connect_target();
    ck_assert_int_eq(server_command(far, "CONFIG SET min-replicas-to-write 1"), 0);
}

static bool has_refused(void *unused)
{
    (void)unused;
    char *text = server_text(far, "INFO errorstats");
    bool refused = strstr(text, "errorstat_NOREPLICAS") || strstr(text, "errorstat_ERR");
    free(text);
    return refused;
}

static void accept_again(void)
{
    ck_assert(until(has_refused, NULL, SOON));
    ck_assert_int_eq(server_command(far, "CONFIG SET min-replicas-to-write 0"), 0);
}

static void refuse_for_good(void)
{
    server_run(far);
    ck_assert_int_eq(server_command(far, "ACL SETUSER default resetchannels &evbus:inbox:*"), 0);
}

static void connect_late(void)
{
    nap_us(100000); /* at least outbox.age */
    connect_target();
}

static int64_t bytes_before;

static void suspend(void)
{
    connect_target();
    bus_publish(target, "first", NULL); /* loads the script */
    ck_assert_int_eq(evbus_flush(target, suite_patience(SOON)), 0);
    server_stop(far);
    bytes_before = evbus_stat(target, "bytes_out");
}

static void break_connection(void)
{
    expect_stat(target, "bytes_out", bytes_before + (int64_t)2 * DATA, SOON);
    server_kill(far);
}

static void end_target(void)
{
    bus_end(target);
    target = NULL;
}

static const struct row {
    const char *key, *value;
    void (*before)(void), (*after)(void); /* the handler's first call */
    int ordinary, in_file;                /* the outcome of the ordinary event */
    int calls;                            /* without a file; with one, the input runs once */
} rows[] = {
    {NULL, NULL, refuse_for_now, accept_again, EVBUS_ACKED, EVBUS_ACKED, 1},
    {NULL, NULL, refuse_for_good, NULL, EVBUS_FAILED, EVBUS_FAILED, 1},
    {"outbox.age", "50ms", NULL, connect_late, EVBUS_EXPIRED, EVBUS_ACKED, 1},
    {"publish.resend", "no", suspend, break_connection, EVBUS_UNKNOWN, EVBUS_UNKNOWN, 2},
    {NULL, NULL, NULL, end_target, EVBUS_FAILED, EVBUS_UNKNOWN, 2},
};
enum { ROWS = sizeof rows / sizeof *rows };

static const char *const kinds[] = {"group=g", "durable=d"};
enum { KINDS = sizeof kinds / sizeof *kinds };

/* Returns when the input is acknowledged: only then does closing leave nothing to a successor. */
static void run_worker(const char *options, void (*work)(const struct row *), const struct row *row)
{
    evbus *bus = server_bus(server, "lease.ttl", "1m", NULL);
    evbus_sub *sub = evbus_subscribe(bus, "job", options, handle, NULL);
    must_confirm(sub);
    int before = calls;
    bus_publish(bus, "job", NULL);
    expect_count(&calls, before + 1, SOON);
    if (work)
        work(row);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), 0);
    evbus_unsubscribe(sub);
    bus_end(bus);
}

static int expected_calls;

static void finish_row(const struct row *row)
{
    if (row->after)
        row->after();
    expect_count(&outcome, 1, SOON);
    expect_count(&calls, expected_calls, SOON);
    if (target)
        ck_assert_int_ne(evbus_flush(target, suite_patience(SOON)), EVBUS_ETIMEDOUT);
}

static void run_cell(int cell, bool has_file)
{
    const struct row *row = &rows[cell / KINDS];
    char path[200];
    if (server_skip_in_cluster("changes one server"))
        return;
    server = server_start("");
    far = server_plan(false, "");
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    target = server_bus(far, "reconnect.backoff.max", "100ms", "outbox.file", has_file ? path : "",
                        row->key, row->value, NULL);
    calls = outcome = 0;
    is_ready = false;
    expected_calls = has_file ? 1 : row->calls;
    if (row->before)
        row->before();
    run_worker(kinds[cell % KINDS], finish_row, row);
    ck_assert_int_eq(outcome, has_file ? row->in_file : row->ordinary);
    run_worker(kinds[cell % KINDS], NULL, NULL);
    ck_assert_int_eq(calls, expected_calls + 1);
    if (target)
        bus_end(target);
    server_free(far);
    server_free(server);
}

START_TEST(without_a_file)
{
    run_cell(_i, false);
}
END_TEST

START_TEST(with_a_file)
{
    run_cell(_i, true);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("outcomes");
    TCase *cells = tcase_create("cells");
    suite_set_timeout(cells, 60);
    tcase_add_loop_test(cells, without_a_file, 0, ROWS * KINDS);
    tcase_add_loop_test(cells, with_a_file, 0, ROWS * KINDS);
    suite_add_tcase(suite, cells);
    return suite_run(suite, argc, argv);
}
