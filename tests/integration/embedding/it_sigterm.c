/* it_sigterm.c - evbus_send_at_sigterm(): what it sends, and which signals it leaves alone. */
#include "base/platform.h"
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <evbus_libevent.h>
#include <event2/event.h>
#include <fcntl.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EVENTS = 2000, LIFE_S = 100, QUIET_NAPS = 200 };

static struct server *server;
static struct outcome {
    atomic_int accepted, failed, steps, completed;
} *outcome; /* shared with the child */

static void begin(void)
{
    server = server_start(NULL);
    outcome =
        mmap(NULL, sizeof *outcome, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ck_assert_ptr_ne(outcome, MAP_FAILED);
}

static void end(void)
{
    server_free(server);
}

static void (*handler_of(int number))(int)
{
    struct sigaction action;
    must(sigaction(number, NULL, &action) == 0);
    return action.sa_handler;
}

static void mask_sigterm(int how)
{
    sigset_t term;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    must(pthread_sigmask(how, &term, NULL) == 0);
}

static void await_standstill(atomic_int *count)
{
    struct wait wait = wait_for(SOON);
    for (int naps = 0, seen = 0; naps < QUIET_NAPS; naps++) {
        ck_assert_msg(wait_more(&wait), "a thread is still running");
        int now = atomic_load(count);
        naps = now == seen ? naps : 0;
        seen = now;
        nap_us(1000);
    }
}

static pid_t start_child(void (*program)(void))
{
    pid_t pid = fork();
    if (pid == 0) {
        alarm(LIFE_S);
        signal(SIGTERM, SIG_DFL); /* Check has a handler */
        program();
        for (;;)
            pause();
    }
    return pid;
}

static void expect_terminated(pid_t pid)
{
    int status;
    must(waitpid(pid, &status, 0) == pid);
    ck_assert_msg(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM, "status %#x", status);
}

static void run_child(void (*program)(void))
{
    expect_terminated(start_child(program));
}

static evbus *open_watched(const char *close_timeout)
{
    evbus *bus = server_bus(server, "close.timeout", close_timeout, "batch.interval", "1h", NULL);
    must(evbus_send_at_sigterm(bus, 0) == 0);
    return bus;
}

static int count_stored(void)
{
    evbus *bus = server_bus(server, NULL);
    evbus_list *list = evbus_history(bus, "type=row since=all", suite_patience(SOON));
    int count = evbus_list_count(list);
    evbus_list_free(list);
    bus_end(bus);
    return count;
}

static void publish_rows(evbus *bus)
{
    for (int i = 0; i < EVENTS; i++)
        bus_publish(bus, "row", "1");
}

static void publish_on_two_buses(void)
{
    evbus *freed = open_watched("1m"), *first = open_watched("1m"), *second = open_watched("1m");
    bus_end(freed);
    publish_rows(first);
    publish_rows(second);
    kill(getpid(), SIGTERM);
    kill(getpid(), SIGTERM);
}

START_TEST(all_buses_send_before_the_process_ends)
{
    run_child(publish_on_two_buses);
    ck_assert_int_eq(count_stored(), 2 * EVENTS);
}
END_TEST

static pthread_mutex_t shared = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool is_waiting;

static int take_lock(evbus_sub *, evbus_event *, void *)
{
    atomic_store(&is_waiting, true);
    pthread_mutex_lock(&shared);
    pthread_mutex_unlock(&shared);
    return 0;
}

static void block_the_loop(evbus *bus)
{
    pthread_mutex_lock(&shared);
    must(evbus_subscribe(bus, "lock", "scope=local deliver=loop", take_lock, NULL));
    bus_publish(bus, "lock", "1");
    EXPECT_SOON(atomic_load(&is_waiting));
}

static void hold_a_lock_of_the_loop(void)
{
    evbus *bus = open_watched("1h");
    block_the_loop(bus);
    publish_rows(bus);
    raise(SIGTERM);
    pthread_mutex_unlock(&shared);
}

START_TEST(interrupted_thread_may_hold_what_the_loop_needs)
{
    run_child(hold_a_lock_of_the_loop);
    ck_assert_int_eq(count_stored(), EVENTS);
}
END_TEST

static void *publish_for_ever(void *bus)
{
    mask_sigterm(SIG_BLOCK);
    for (;;) {
        atomic_fetch_add(evbus_publish(bus, "row", "1") > 0 ? &outcome->accepted : &outcome->failed,
                         1);
        nap_us(1000);
    }
    return NULL;
}

/* The blocked loop keeps the process alive after the signal, until the publisher has stopped. */
static void publish_after_the_signal(void)
{
    pthread_t thread;
    evbus *bus = open_watched("1h");
    block_the_loop(bus);
    must(pthread_create(&thread, NULL, publish_for_ever, bus) == 0);
    EXPECT_SOON(atomic_load(&outcome->accepted) > 0);
    raise(SIGTERM);
    await_standstill(&outcome->accepted);
    pthread_mutex_unlock(&shared);
}

/* After an error, a job's handler would go on without its follow-up, or fail a healthy job. */
START_TEST(thread_that_blocks_the_signal_stops_at_its_next_publish_call)
{
    run_child(publish_after_the_signal);
    ck_assert_int_eq(atomic_load(&outcome->failed), 0);
    ck_assert_int_ge(count_stored(), atomic_load(&outcome->accepted));
}
END_TEST

static void *step_for_ever(void *)
{
    for (;;) {
        atomic_fetch_add(&outcome->steps, 1);
        nap_us(1000);
    }
    return NULL;
}

static void work_in_threads(void)
{
    pthread_t thread;
    publish_rows(open_watched("1h"));
    for (int i = 0; i < 8; i++)
        must(pthread_create(&thread, NULL, step_for_ever, NULL) == 0);
    EXPECT_SOON(atomic_load(&outcome->steps) > 0);
    raise(SIGTERM);
}

/* The stopped server keeps the process alive. */
START_TEST(all_threads_stop_where_they_are)
{
    if (!EVB_LINUX) {
        suite_skip("only Linux can signal each thread");
        return;
    }
    server_stop(server);
    pid_t pid = start_child(work_in_threads);
    EXPECT_SOON(atomic_load(&outcome->steps) > 0);
    await_standstill(&outcome->steps);
    server_continue(server);
    expect_terminated(pid);
    ck_assert_int_eq(count_stored(), EVENTS);
}
END_TEST

static void *run_base(void *base)
{
    evbus_config *config = server_config(server, "close.timeout", "1h", NULL);
    evbus *bus = evbus_open_on(base, config);
    must(evbus_send_at_sigterm(bus, 0) == 0);
    publish_rows(bus);
    raise(SIGTERM);
    event_base_loop(base, EVLOOP_NO_EXIT_ON_EMPTY);
    return NULL;
}

static void run_base_in_thread(void)
{
    pthread_t thread;
    must(pthread_create(&thread, NULL, run_base, event_base_new()) == 0);
}

START_TEST(thread_with_the_programs_event_base_sends)
{
    run_child(run_base_in_thread);
    ck_assert_int_eq(count_stored(), EVENTS);
}
END_TEST

static int close_ms;

static void get_the_signal_while_closing(void)
{
    evbus *bus = open_watched("1h");
    expect_connected(bus, SOON);
    block_the_loop(bus);
    publish_rows(bus);
    must(evbus_close(bus, close_ms) == EVBUS_ETIMEDOUT);
    raise(SIGTERM);
    pthread_mutex_unlock(&shared);
}

START_TEST(bus_sends_after_closing_has_polled_or_timed_out)
{
    close_ms = _i;
    run_child(get_the_signal_while_closing);
    ck_assert_int_eq(count_stored(), EVENTS);
}
END_TEST

/* ---- results ---- */

static const struct consumer {
    const char *options;
    bool pulls, is_offline;
} consumers[] = {
    {.options = "group=crew deliver=workers"},
    {.options = "group=crew deliver=loop"},
    {.options = "group=crew ack=next", .pulls = true},
    {.options = "group=crew ack=call", .pulls = true},
    {.options = "group=crew ack=explicit", .pulls = true},
    {.options = "claim=once deliver=workers"},
    {.options = "claim=once deliver=workers", .is_offline = true},
    {.options = "durable=feed deliver=workers"},
};
static const struct consumer *consumer;
static atomic_int is_working;

static void *pull_one(void *queue)
{
    evbus_event *job;
    must(evbus_queue_next(queue, suite_patience(SOON), &job, NULL) == 1);
    handle_hold(NULL, job, &is_working);
    if (strstr(consumer->options, "ack=next"))
        evbus_queue_next(queue, 0, &job, NULL);
    else
        evbus_event_ack(job);
    return NULL;
}

/* The job runs until `is_working` is cleared. */
static evbus_sub *start_job(evbus *bus)
{
    pthread_t thread;
    evbus_queue *queue = consumer->pulls ? evbus_queue_open(bus, NULL) : NULL;
    evbus_sub *sub = queue ? evbus_queue_subscribe(queue, "job", consumer->options, 0)
                           : bus_subscribe(bus, "job", consumer->options, handle_hold, &is_working);
    must(sub);
    must(consumer->is_offline || evbus_wait_connected(bus, suite_patience(SOON)) == 0);
    must(!queue || pthread_create(&thread, NULL, pull_one, queue) == 0);
    bus_publish(bus, "job", "1");
    expect_count(&is_working, 1, SOON);
    return sub;
}

static bool has_job(evbus *bus)
{
    char *jobs = evbus_jobs_json(bus, "type=job group=crew", suite_patience(SOON));
    must(jobs);
    bool is_listed = strstr(jobs, "\"ref\"");
    evbus_string_free(jobs);
    return is_listed;
}

static void expect_unfinished_job(void)
{
    evbus *bus = server_bus(server, NULL);
    ck_assert_msg(has_job(bus), "%s: the job was acknowledged", consumer->options);
    bus_end(bus);
}

/* The blocked loop of another bus keeps the process alive, and lets its threads continue. */
static void finish_after_the_signal(void)
{
    evbus *blocked = open_watched("1h");
    evbus_sub *sub = start_job(consumer->is_offline ? bus_with("redis.path", "/nonexistent", NULL)
                                                    : open_watched("1h"));
    block_the_loop(blocked);
    publish_rows(blocked);
    raise(SIGTERM);

    atomic_store(&is_working, 0);
    for (struct wait watch = watch_for(100); wait_more(&watch);)
        atomic_store(&outcome->completed, (int)evbus_sub_stat(sub, "delivered"));
    pthread_mutex_unlock(&shared);
}

START_TEST(nothing_is_completed_after_the_signal)
{
    consumer = &consumers[_i];
    run_child(finish_after_the_signal);
    if (strstr(consumer->options, "group="))
        expect_unfinished_job();
    else
        ck_assert_msg(!outcome->completed, "%s: the event was completed", consumer->options);
}
END_TEST

static void finish_while_the_signal_is_pending(evbus *bus)
{
    start_job(bus);
    mask_sigterm(SIG_BLOCK);
    kill(getpid(), SIGTERM);
    atomic_store(&is_working, 0);
}

static void receive_the_signal_late(void)
{
    finish_while_the_signal_is_pending(open_watched("1h"));
    nap_us(50'000);
    mask_sigterm(SIG_UNBLOCK);
}

START_TEST(result_waits_for_a_pending_signal)
{
    consumer = &consumers[0];
    run_child(receive_the_signal_late);
    expect_unfinished_job();
}
END_TEST

static void block_the_signal_until_the_job_is_done(void)
{
    evbus *bus = open_watched("1h");
    finish_while_the_signal_is_pending(bus);
    EXPECT_SOON(!has_job(bus));
    mask_sigterm(SIG_UNBLOCK);
}

START_TEST(program_that_blocks_the_signal_finishes_its_job)
{
    consumer = &consumers[0];
    run_child(block_the_signal_until_the_job_is_done);
}
END_TEST

/* ---- ending, and other handlers ---- */

static void block_the_loop_for_good(void)
{
    evbus *bus = open_watched("100ms");
    block_the_loop(bus);
    publish_rows(bus);
    raise(SIGTERM);
}

START_TEST(blocked_loop_delays_the_end_only_by_close_timeout)
{
    run_child(block_the_loop_for_good);
}
END_TEST

static void do_nothing(void)
{
    open_watched("1h");
    raise(SIGTERM);
}

START_TEST(idle_bus_ends_at_once)
{
    run_child(do_nothing);
}
END_TEST

START_TEST(handler_goes_with_the_last_bus_and_is_not_inherited)
{
    int status;
    signal(SIGTERM, SIG_DFL);
    for (int round = 0; round < 2; round++) {
        evbus *bus = open_watched("1m");
        must(evbus_send_at_sigterm(bus, 0) == 0);
        ck_assert(handler_of(SIGTERM) != SIG_DFL);
        pid_t pid = fork();
        if (pid == 0)
            _exit(handler_of(SIGTERM) != SIG_DFL);
        ck_assert(waitpid(pid, &status, 0) == pid && status == 0);
        bus_end(bus);
        ck_assert(handler_of(SIGTERM) == SIG_DFL);
    }
}
END_TEST

static void open_and_free_a_bus(void)
{
    bus_end(open_watched("1m"));
    must(handler_of(SIGTERM) == SIG_DFL);
    raise(SIGTERM);
}

START_TEST(forked_child_counts_only_its_own_buses)
{
    if (!suite_forks_whole()) {
        suite_skip("the child of a process with threads cannot start one");
        return;
    }
    signal(SIGTERM, SIG_DFL);
    evbus *bus = open_watched("1m");
    run_child(open_and_free_a_bus);
    bus_end(bus);
}
END_TEST

static void (*earlier)(int);
static atomic_int caught;

static void count_and_pass_on(int number)
{
    atomic_fetch_add(&caught, 1);
    if (earlier)
        earlier(number);
}

static void install_own(void)
{
    struct sigaction action = {.sa_handler = count_and_pass_on};
    must(sigaction(SIGTERM, &action, NULL) == 0);
}

START_TEST(program_keeps_its_own_handler)
{
    signal(SIGTERM, SIG_IGN);
    evbus *bus = open_watched("1m");
    must(evbus_send_at_sigterm(bus, 1) == 0);
    ck_assert(handler_of(SIGTERM) == SIG_IGN);

    install_own();
    must(evbus_send_at_sigterm(bus, 0) == 0);
    raise(SIGTERM);

    signal(SIGTERM, SIG_DFL);
    must(evbus_send_at_sigterm(bus, 0) == 0);
    earlier = handler_of(SIGTERM);
    install_own();
    raise(SIGTERM);
    publish_rows(bus);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    bus_end(bus);

    raise(SIGTERM);
    ck_assert_int_eq(atomic_load(&caught), 3);
}
END_TEST

static bool takes_sigint(int replaces_handler, void (*handler)(int), int flags)
{
    struct sigaction action = {.sa_handler = handler, .sa_flags = flags};
    must(sigaction(SIGINT, &action, NULL) == 0);
    evbus *bus = server_bus(server, NULL);
    must(evbus_send_at_sigterm(bus, replaces_handler) == 0);
    bool is_taken = handler_of(SIGINT) != handler;
    bus_end(bus);
    must(handler_of(SIGINT) == handler);
    return is_taken;
}

static void try_handlers_of_sigint(void)
{
    must(setsid() > 0);
    must(takes_sigint(1, SIG_DFL, 0));
    must(takes_sigint(1, count_and_pass_on, (int)SA_RESETHAND));
    must(!takes_sigint(1, count_and_pass_on, 0));
    must(!takes_sigint(1, SIG_IGN, 0));
    must(!takes_sigint(0, SIG_DFL, 0));

    int master = posix_openpt(O_RDWR | O_NOCTTY);
    must(master >= 0 && unlockpt(master) == 0);
    must(open(ptsname(master), O_RDWR) >= 0); /* it becomes the controlling terminal */
    must(!takes_sigint(1, SIG_DFL, 0));
    raise(SIGTERM);
}

START_TEST(sigint_is_handled_only_for_a_runtime_without_a_terminal)
{
    run_child(try_handlers_of_sigint);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("sigterm");
    suite_use_fixture(begin, end);
    suite_add(suite, NULL, all_buses_send_before_the_process_ends, 120);
    suite_add(suite, NULL, interrupted_thread_may_hold_what_the_loop_needs, 120);
    suite_add(suite, NULL, thread_that_blocks_the_signal_stops_at_its_next_publish_call, 120);
    suite_add(suite, NULL, all_threads_stop_where_they_are, 120);
    suite_add(suite, NULL, thread_with_the_programs_event_base_sends, 120);
    suite_add_loop(suite, NULL, bus_sends_after_closing_has_polled_or_timed_out, 120, 2);
    suite_add_loop(suite, NULL, nothing_is_completed_after_the_signal, 120,
                   sizeof consumers / sizeof *consumers);
    suite_add_realtime(suite, NULL, result_waits_for_a_pending_signal, 120);
    suite_add(suite, NULL, program_that_blocks_the_signal_finishes_its_job, 120);
    suite_add(suite, NULL, blocked_loop_delays_the_end_only_by_close_timeout, 120);
    suite_add(suite, NULL, idle_bus_ends_at_once, 120);
    suite_add(suite, NULL, handler_goes_with_the_last_bus_and_is_not_inherited, 120);
    suite_add(suite, NULL, forked_child_counts_only_its_own_buses, 120);
    suite_add(suite, NULL, program_keeps_its_own_handler, 120);
    suite_add(suite, NULL, sigint_is_handled_only_for_a_runtime_without_a_terminal, 120);
    return suite_run(suite, argc, argv);
}
