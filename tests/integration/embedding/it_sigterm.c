/* it_sigterm.c - evbus_send_at_sigterm(): what it sends, and which signals it leaves alone. */
#include "harness/bus.h"
#include "harness/must.h"
#include "harness/soon.h"
#include "harness/suite.h"
#include "harness/until.h"
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EVENTS = 2000, LIFE_S = 100 };

static struct server *server;

static void begin(void)
{
    server = server_start(NULL);
}

static void end(void)
{
    server_free(server);
}

static void (*handler_of_sigterm(void))(int)
{
    struct sigaction action;
    must(sigaction(SIGTERM, NULL, &action) == 0);
    return action.sa_handler;
}

/* It must end by SIGTERM. */
static void run_child(void (*program)(void))
{
    int status;
    pid_t pid = fork();
    if (pid == 0) {
        alarm(LIFE_S);
        signal(SIGTERM, SIG_DFL); /* Check has a handler */
        program();
        for (;;)
            pause();
    }
    must(waitpid(pid, &status, 0) == pid);
    ck_assert_msg(WIFSIGNALED(status) && WTERMSIG(status) == SIGTERM, "status %#x", status);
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

static struct outcome {
    atomic_int accepted, failed;
} *outcome; /* shared with the child */

static void *publish_for_ever(void *bus)
{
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
    enum { QUIET_NAPS = 200 };
    pthread_t thread;
    evbus *bus = open_watched("1h");
    block_the_loop(bus);
    must(pthread_create(&thread, NULL, publish_for_ever, bus) == 0);
    EXPECT_SOON(atomic_load(&outcome->accepted) > 0);
    raise(SIGTERM);

    for (int naps = 0, seen = 0; naps < QUIET_NAPS; naps++) {
        nap_us(1000);
        int accepted = atomic_load(&outcome->accepted);
        naps = accepted == seen ? naps : 0;
        seen = accepted;
    }
    pthread_mutex_unlock(&shared);
}

/* After an error, a job's handler would go on without its follow-up, or fail a healthy job. */
START_TEST(other_threads_stop_at_their_next_publish_call)
{
    outcome =
        mmap(NULL, sizeof *outcome, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    ck_assert_ptr_ne(outcome, MAP_FAILED);
    run_child(publish_after_the_signal);
    ck_assert_int_eq(atomic_load(&outcome->failed), 0);
    ck_assert_int_ge(count_stored(), atomic_load(&outcome->accepted));
}
END_TEST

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
        ck_assert(handler_of_sigterm() != SIG_DFL);
        pid_t pid = fork();
        if (pid == 0)
            _exit(handler_of_sigterm() != SIG_DFL);
        ck_assert(waitpid(pid, &status, 0) == pid && status == 0);
        bus_end(bus);
        ck_assert(handler_of_sigterm() == SIG_DFL);
    }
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
    ck_assert(handler_of_sigterm() == SIG_IGN);

    install_own();
    must(evbus_send_at_sigterm(bus, 0) == 0);
    raise(SIGTERM);

    signal(SIGTERM, SIG_DFL);
    must(evbus_send_at_sigterm(bus, 0) == 0);
    earlier = handler_of_sigterm();
    install_own();
    raise(SIGTERM);
    publish_rows(bus);
    must(evbus_flush(bus, suite_patience(SOON)) == 0);
    bus_end(bus);

    raise(SIGTERM);
    ck_assert_int_eq(atomic_load(&caught), 3);
}
END_TEST

int main(int argc, char **argv)
{
    Suite *suite = suite_create("sigterm");
    suite_use_fixture(begin, end);
    suite_add(suite, NULL, all_buses_send_before_the_process_ends, 120);
    suite_add(suite, NULL, interrupted_thread_may_hold_what_the_loop_needs, 120);
    suite_add(suite, NULL, other_threads_stop_at_their_next_publish_call, 120);
    suite_add(suite, NULL, blocked_loop_delays_the_end_only_by_close_timeout, 120);
    suite_add(suite, NULL, idle_bus_ends_at_once, 120);
    suite_add(suite, NULL, handler_goes_with_the_last_bus_and_is_not_inherited, 120);
    suite_add(suite, NULL, program_keeps_its_own_handler, 120);
    return suite_run(suite, argc, argv);
}
