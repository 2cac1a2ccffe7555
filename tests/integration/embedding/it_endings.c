/* it_endings.c - evbus_free() and exit() send the outbox of a bus that was not closed, and closing
 * reports the events that were lost. */
#include "bus/bus.h"
#include "harness/bus.h"
#include "harness/log.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EVENTS = 100, STATUS = 7, SETUP_FAILED = 98, WAS_CALLED = 99 };

static struct server *server;
static evbus *bus;
static evbus_sub *sub;
static pid_t server_pid; /* for a child */

/* A wait that should not happen outlasts the test. */
static void open_bus(const char *key, const char *value)
{
    bus = server_bus(server, "close.timeout", "1h", "batch.interval", "1m", "batch.events", "1000",
                     key, value, NULL);
}

static bool publish(int flags, evbus_report_fn report)
{
    bool ok = true;
    for (int i = 0; i < EVENTS && ok; i++) {
        evbus_event *event = evbus_event_new("t");
        ok = (report ? evbus_publish_report(bus, event, flags, report, NULL)
                     : evbus_publish_event(bus, event, flags)) >= 0;
        evbus_event_unref(event);
    }
    return ok;
}

static long long count_stored(void)
{
    return server_command(server, "XLEN evbus:history:{0}");
}

static void expect_stored(int count)
{
    EXPECT_SOON(count_stored() == count);
    server_free(server);
}

/* ---- evbus_free() ---- */

START_TEST(free_sends_the_outbox)
{
    server = server_start(NULL);
    open_bus(NULL, NULL);
    if (_i > 0)
        expect_connected(bus, SOON);
    must(publish(_i == 2 ? EVBUS_BATCH : 0, NULL));
    bus_end(bus);
    expect_stored(_i == 2 ? 1 : EVENTS);
}
END_TEST

static int publish_and_free(evbus_sub *own, evbus_event *event, void *closes)
{
    (void)own, (void)event;
    publish(0, NULL);
    if (closes)
        evbus_close(bus, -1);
    evbus_free(bus);
    return 0;
}

static bool has_ended(evbus *freed)
{
    return atomic_load(&freed->refs) == 2; /* the test's and the subscription's */
}

START_TEST(free_in_a_handler_sends_the_outbox)
{
    server = server_start(NULL);
    open_bus(NULL, NULL);
    evb_bus_ref(bus);
    must(sub = evbus_subscribe(bus, "end", NULL, publish_and_free, _i ? &bus : NULL));
    evbus_event *end = evbus_event_new("end");
    must(evbus_publish_event(bus, end, EVBUS_LOCAL_ONLY) >= 0);
    evbus_event_unref(end);

    EXPECT_SOON(has_ended(bus));
    evbus_unsubscribe(sub);
    evb_bus_unref(bus);
    expect_stored(EVENTS);
}
END_TEST

static atomic_int calls;

static int wait_for_free(evbus_sub *own, evbus_event *event, void *user)
{
    (void)event, (void)user;
    atomic_fetch_add(&calls, 1);
    for (struct wait w = wait_for(SOON); atomic_load(&own->state) == EVB_SUB_LIVE && wait_more(&w);)
        continue;
    kill(server_pid, SIGCONT);
    return 0;
}

START_TEST(free_starts_no_handler_while_it_sends)
{
    if (server_skip_in_cluster("stops one server"))
        return;
    server = server_start(NULL);
    server_pid = server->pid;
    open_bus("workers", "1");
    log_watch(bus);
    must_subscribe(bus, "t", "deliver=workers", wait_for_free, NULL);
    server_stop(server);
    must(publish(0, NULL));
    expect_count(&calls, 1, SOON);

    bus_end(bus);
    ck_assert_int_eq(calls, 1);
    ck_assert_msg(log_count("waited for handlers", "dropped") > 0, "%s", log_tail());
    expect_stored(EVENTS);
}
END_TEST

START_TEST(free_gives_up_after_close_timeout)
{
    server = server_plan(false, NULL);
    open_bus("close.timeout", "50ms");
    log_watch(bus);
    must(publish(0, NULL));
    bus_end(bus);
    ck_assert_msg(log_count("100 events were dropped unsent", "raise close.timeout") == 1, "%s",
                  log_tail());
    server_free(server);
}
END_TEST

static void ignore_result(int result, void *user)
{
    (void)result, (void)user;
}

START_TEST(free_keeps_to_the_timeout_of_closing)
{
    server = server_plan(false, NULL);
    open_bus(NULL, NULL);
    must(publish(0, NULL));
    if (_i < 2)
        ck_assert_int_eq(evbus_close(bus, _i * 20), EVBUS_ETIMEDOUT);
    else
        must(evbus_close_async(bus, 200, ignore_result, NULL) == 0);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(free_leaves_an_outage_to_the_outbox_file)
{
    char path[200];
    server = server_plan(false, NULL);
    snprintf(path, sizeof path, "%s/outbox", server->folder);
    open_bus("outbox.file", path);
    must(publish(0, NULL));
    bus_end(bus);

    server_run(server);
    open_bus("outbox.file", path);
    bus_end(bus);
    expect_stored(EVENTS);
}
END_TEST

/* ---- exit() ---- */

static void need(bool condition)
{
    if (!condition)
        _exit(SETUP_FAILED);
}

/* Returns the child's status. With a long close.timeout, an exit that cannot send would hang. */
static int await_end(pid_t pid)
{
    enum { EXIT_MS = 10000 };
    int status;
    pid_t ended;
    for (struct wait wait = wait_for(EXIT_MS); (ended = waitpid(pid, &status, WNOHANG)) == 0;) {
        if (!wait_more(&wait)) {
            kill(pid, SIGKILL);
            ck_abort_msg("the child has not ended: exit() was not reached, or cannot send the "
                         "outbox. In a handler on the loop, base/nested.c must run that loop");
        }
    }
    ck_assert_int_eq(ended, pid);
    return status;
}

/* `run` gets an open bus, and may call exit() itself. */
static void expect_exit(void (*run)(void), const char *close_timeout)
{
    evbus_config *config =
        server_config(server, "close.timeout", close_timeout, "lease.ttl", "1s", NULL);
    pid_t pid = fork();
    if (pid == 0) {
        server_pid = server->pid;
        server->pid = 0; /* an exit hook would kill it */
        need((bus = evbus_open(config)));
        evbus_config_free(config);
        run();
        exit(STATUS);
    }

    evbus_config_free(config);
    int status = await_end(pid);
    ck_assert_msg(WIFEXITED(status) && WEXITSTATUS(status) == STATUS, "status %x", status);
}

static void publish_only(void)
{
    need(publish(0, NULL));
}

static int publish_and_exit(evbus_sub *own, evbus_event *event, void *user)
{
    (void)own, (void)event, (void)user;
    publish_only();
    exit(STATUS);
}

static void exit_in_handler(const char *options)
{
    static evbus_event *end;
    need((sub = evbus_subscribe(bus, "end", options, publish_and_exit, NULL)));
    end = evbus_event_new("end");
    need(evbus_publish_event(bus, end, EVBUS_LOCAL_ONLY) >= 0);
    for (;;)
        pause();
}

static void exit_on_worker(void)
{
    exit_in_handler("deliver=workers");
}

static void exit_inline(void)
{
    exit_in_handler("deliver=inline");
}

static void exit_on_loop(void)
{
    need(evbus_set_log(bus, 0, NULL, NULL) == 0);
    exit_in_handler(NULL);
}

static void exit_on_remote_event(void)
{
    static evbus *other;
    need((sub = evbus_subscribe(bus, "end", NULL, publish_and_exit, NULL)));
    need(evbus_sub_wait(sub, suite_patience(SOON)) == 0);
    need((other = evbus_open(bus->config)) && evbus_publish(other, "end", NULL) >= 0);
    for (;;)
        pause();
}

START_TEST(exit_sends_the_outbox)
{
    static void (*const ways[])(void) = {publish_only, exit_on_worker, exit_inline, exit_on_loop,
                                         exit_on_remote_event};
    server = server_start(NULL);
    expect_exit(ways[_i], "1h");
    expect_stored(EVENTS + (ways[_i] == exit_on_remote_event));
}
END_TEST

static const char *input_options;

static void exit_on_stored_event(void)
{
    need(evbus_set_log(bus, 0, NULL, NULL) == 0);
    need((sub = evbus_subscribe(bus, "end", input_options, publish_and_exit, NULL)));
    for (;;)
        pause();
}

/* The handler runs inside a reply from Redis. */
START_TEST(exit_on_loop_sends_the_outbox_and_keeps_its_input)
{
    input_options = _i ? "durable=d from=all retries=0" : "durable=d from=all";
    server = server_start(NULL);
    open_bus(NULL, NULL);
    must(evbus_publish(bus, "end", NULL) >= 0);
    must_close(bus);
    expect_exit(exit_on_stored_event, "1h");
    ck_assert_int_eq(count_stored(), EVENTS + 1);

    open_bus(NULL, NULL);
    must(sub = evbus_subscribe(bus, "end", input_options, handle_count, &calls));
    expect_count(&calls, 1, SOON);
    evbus_unsubscribe(sub);
    bus_end(bus);
    server_free(server);
}
END_TEST

static int forbid_handler(evbus_sub *own, evbus_event *event, void *user)
{
    (void)own, (void)event, (void)user;
    _exit(WAS_CALLED);
}

static void forbid_report(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    (void)event, (void)outcome, (void)error, (void)receivers, (void)user;
    _exit(WAS_CALLED);
}

static void forbid_result(int result, void *user)
{
    (void)result, (void)user;
    _exit(WAS_CALLED);
}

static void forbid_late_line(int level, const char *line, void *user)
{
    (void)level, (void)user;
    if (strstr(line, "late"))
        _exit(WAS_CALLED);
}

static void *publish_during_exit(void *unused)
{
    while (atomic_load(&bus->last_send.state) == 0)
        nap_us(1000);
    need(evbus_publish(bus, "late", NULL) >= 0);
    evb_log(&bus->log, EVBUS_LOG_ERROR, "late");
    kill(server_pid, SIGCONT);
    return unused;
}

static void exit_with_callbacks(void)
{
    pthread_t thread;
    need(evbus_set_log(bus, EVBUS_LOG_ERROR, forbid_late_line, NULL) == 0);
    need((sub = evbus_subscribe(bus, "late", NULL, forbid_handler, NULL)));
    need(publish(0, forbid_report) && evbus_flush_async(bus, forbid_result, NULL) == 0);
    need(pthread_create(&thread, NULL, publish_during_exit, NULL) == 0);
    pthread_detach(thread);
}

START_TEST(exit_calls_none_of_the_program)
{
    if (server_skip_in_cluster("stops one server"))
        return;
    server = server_start(NULL);
    server_stop(server);
    expect_exit(exit_with_callbacks, "1h");
    ck_assert_int_ge(count_stored(), EVENTS);
    server_free(server);
}
END_TEST

/* Closing would acknowledge the events if they counted as handled. */
START_TEST(muted_bus_leaves_its_inputs_to_the_next_process)
{
    const char *options = _i ? "durable=d" : "group=g";
    server = server_start(NULL);
    evbus *muted = server_bus(server, NULL);
    must_subscribe(muted, "t", options, forbid_handler, NULL);
    atomic_fetch_or(&muted->metrics.watches, EVB_WATCH_MUTED);
    open_bus(NULL, NULL);
    must(publish(0, NULL) && evbus_flush(bus, suite_patience(SOON)) == 0);
    expect_stat(muted, _i ? "received" : "group_deliveries", 1, SOON);
    must_close(muted);

    must_subscribe(bus, "t", options, handle_count, &calls);
    expect_count(&calls, EVENTS, SOON);
    bus_end(bus);
    server_free(server);
}
END_TEST

static void publish_quietly(void)
{
    need(evbus_set_log(bus, 0, NULL, NULL) == 0);
    publish_only();
}

static void time_out_closing(void)
{
    publish_quietly();
    need(evbus_close(bus, 20) == EVBUS_ETIMEDOUT);
}

static void block_loop(void)
{
    static atomic_int is_held;
    need((sub = evbus_subscribe(bus, "t", NULL, handle_hold, &is_held)));
    publish_quietly();
    need(until_count(&is_held, 1, SOON));
}

static void fork_and_exit(void)
{
    int status;
    publish_quietly();
    if (fork() == 0)
        exit(STATUS);
    need(wait(&status) > 0 && WIFEXITED(status));
    _exit(WEXITSTATUS(status));
}

static const struct {
    void (*run)(void);
    const char *close_timeout;
} outages[] = {
    {publish_quietly, "50ms"}, {block_loop, "50ms"},  {time_out_closing, "1h"},
    {exit_on_loop, "50ms"},    {fork_and_exit, "1h"},
};

START_TEST(exit_ends_in_an_outage)
{
    server = server_plan(false, NULL);
    expect_exit(outages[_i].run, outages[_i].close_timeout);
    server_free(server);
}
END_TEST

/* ---- closing ---- */

static void lose_events(void)
{
    server = server_plan(false, NULL);
    bus = server_bus(server, "outbox.events", "90", "outbox.full", "drop-newest", NULL);
    log_watch(bus);
    must(publish(0, NULL));
    server_run(server);
}

START_TEST(close_reports_lost_events_once)
{
    lose_events();
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), EVBUS_EFULL);
    ck_assert_ptr_nonnull(strstr(evbus_last_error(), "10 events were dropped"));
    ck_assert_int_eq(evbus_mode(bus), EVBUS_MODE_CLOSED);
    must_close(bus);
    expect_stored(90);
}
END_TEST

static void keep_result(int result, void *kept)
{
    atomic_store((atomic_int *)kept, result);
}

START_TEST(callback_and_later_call_get_the_loss)
{
    static atomic_int result;
    lose_events();
    must(evbus_close_async(bus, -1, keep_result, &result) == 0);
    EXPECT_SOON(result == EVBUS_EFULL);
    ck_assert_int_eq(evbus_close(bus, suite_patience(SOON)), EVBUS_EFULL);
    bus_end(bus);
    server_free(server);
}
END_TEST

START_TEST(close_omits_what_a_flush_has_reported)
{
    lose_events();
    ck_assert_int_eq(evbus_flush(bus, suite_patience(SOON)), EVBUS_EFULL);
    must_close(bus);
    server_free(server);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("endings");
    suite_add_loop(suite, "free", free_sends_the_outbox, 120, 3);
    suite_add_loop(suite, "free_in_handler", free_in_a_handler_sends_the_outbox, 120, 2);
    suite_add(suite, "free_handlers", free_starts_no_handler_while_it_sends, 120);
    suite_add(suite, "free_timeout", free_gives_up_after_close_timeout, 120);
    suite_add_loop(suite, "free_after_close", free_keeps_to_the_timeout_of_closing, 120, 3);
    suite_add(suite, "free_file", free_leaves_an_outage_to_the_outbox_file, 120);
    suite_add_loop(suite, "exit", exit_sends_the_outbox, 120, 5);
    suite_add_loop(suite, "exit_input", exit_on_loop_sends_the_outbox_and_keeps_its_input, 120, 2);
    suite_add(suite, "exit_callbacks", exit_calls_none_of_the_program, 120);
    suite_add_loop(suite, "muted", muted_bus_leaves_its_inputs_to_the_next_process, 120, 2);
    suite_add_loop(suite, "exit_outage", exit_ends_in_an_outage, 120, EVB_COUNT(outages));
    suite_add(suite, "close", close_reports_lost_events_once, 120);
    suite_add(suite, "close_async", callback_and_later_call_get_the_loss, 120);
    suite_add(suite, "close_flushed", close_omits_what_a_flush_has_reported, 120);
    return suite_run(suite, argc, argv);
}
