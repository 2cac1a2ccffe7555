/*
 * sigterm.c - sends the outboxes at SIGTERM, and then ends the process by that signal. Any thread.
 *
 * The handler wakes a thread, which passes the signal to all threads and sends as the exit does.
 * Meanwhile they wait in the handler, so that the program goes no further than in a crash. But one
 * may hold a lock that a loop needs, such as malloc's. So they return when the sending has stalled,
 * and are interrupted again when that continues.
 */
#include "bus/sigterm.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/last_resort.h"
#include "base/platform.h"
#include "base/platform_fd.h"
#include "base/plural.h"
#include "base/signalled.h"
#include "base/thread.h"
#include "bus/bus_list.h"
#include "bus/exit.h"
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>

static const int signals[] = {SIGTERM, SIGINT};

enum { ARMED = -1, OFF }; /* the phases before a signal, whose number is the last phase */
enum { BLOCKED_MS = 20, STALLED_POLLS = 30 }; /* a pause of the process counts as one poll */
enum { PENDING_POLLS = 200, THREADS_PER_MS = 4 };

static struct {
    /* written under the lock */
    int buses; /* that have asked for the handler */
    pthread_t thread;
    int read_fd, write_fd; /* wake it */
    pid_t pid;
    struct sigaction replaced[SIGTERM + 1]; /* by signal */

    /* atomic */
    atomic_int phase;
    atomic_uint progress;    /* increases while no loop is blocked */
    atomic_int waiting;      /* threads in the handler */
    atomic_bool has_resumed; /* an interrupted thread has returned to the program */
    atomic_bool is_held;     /* the program blocks a pending signal */
} watch;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static void on_sigterm(int number);

static struct sigaction current_action(int number)
{
    struct sigaction action = {};
    sigaction(number, NULL, &action);
    return action;
}

static void uninstall(void)
{
    for (size_t i = 0; i < EVB_COUNT(signals); i++)
        if (current_action(signals[i]).sa_handler == on_sigterm)
            sigaction(signals[i], &watch.replaced[signals[i]], NULL);
}

/* ---- the program's threads ---- */

/* Later threads look less often, or thousands of them would keep the loops from running. */
static void wait_while_sending(void)
{
    int nap_ms = 1 + atomic_fetch_add(&watch.waiting, 1) / THREADS_PER_MS;
    unsigned seen = atomic_load(&watch.progress);
    for (int polls = 0; polls < STALLED_POLLS; polls += nap_ms) {
        poll(NULL, 0, nap_ms);
        unsigned now = atomic_load(&watch.progress);
        polls = now == seen ? polls : -nap_ms;
        seen = now;
    }
    atomic_fetch_sub(&watch.waiting, 1);
    atomic_store(&watch.has_resumed, true);
}

/* By a handler that the program has installed later, and which therefore decides. */
static bool is_passed_on(int number)
{
    void (*handler)(int) = current_action(number).sa_handler;
    bool was_removed =
        handler == watch.replaced[number].sa_handler && atomic_load(&watch.phase) == OFF;
    return handler != on_sigterm && !was_removed;
}

/* A repeated signal ends nothing early: one often comes to the process and one to its group. */
static void on_sigterm(int number)
{
    int saved_errno = errno, phase = ARMED;
    if (is_passed_on(number))
        return;

    if (watch.pid != getpid())
        phase = OFF;
    else if (atomic_compare_exchange_strong(&watch.phase, &phase, number))
        evb_wake_send(watch.write_fd);
    if (phase == OFF) {
        uninstall();
        raise(number);
    } else {
        wait_while_sending();
    }
    errno = saved_errno;
}

/* sigpending() reports only blocked signals. One that the program handles is left alone, because
 * unblocking it would take it from the main thread. */
static bool is_pending(void)
{
    sigset_t own, before, pending;
    sigemptyset(&own);
    for (size_t i = 0; i < EVB_COUNT(signals); i++)
        if (current_action(signals[i]).sa_handler == on_sigterm)
            sigaddset(&own, signals[i]);
    pthread_sigmask(SIG_BLOCK, &own, &before);
    sigpending(&pending);
    pthread_sigmask(SIG_SETMASK, &before, NULL);

    for (size_t i = 0; i < EVB_COUNT(signals); i++)
        if (sigismember(&pending, signals[i]) && sigismember(&own, signals[i]))
            return true;
    return false;
}

/* A job can see the signal end its child process before any thread has run the handler. */
static bool halt_if_signalled(void)
{
    bool is_due = atomic_load(&watch.phase) == ARMED && is_pending();
    int polls = is_due && !atomic_load(&watch.is_held) ? PENDING_POLLS : 0;
    while (polls-- > 0 && atomic_load(&watch.phase) == ARMED)
        poll(NULL, 0, 1);
    atomic_store(&watch.is_held, is_due);

    bool is_signalled = atomic_load(&watch.phase) > OFF;
    while (is_signalled && !evb_loop_any_turns_here())
        poll(NULL, 0, -1);
    return is_signalled;
}

/* ---- the thread ---- */

/* A loop on the program's event base needs one of the program's threads. */
static void find_blocked(struct evbus *bus, void *found)
{
    *(bool *)found |= !bus->loop.own || evb_loop_lag_ms(&bus->loop) > BLOCKED_MS;
}

static void note_progress(void)
{
    bool is_blocked = false;
    evb_bus_list_each(find_blocked, &is_blocked);
    if (is_blocked)
        return;

    atomic_fetch_add(&watch.progress, 1);
    int number = atomic_load(&watch.phase);
    if (atomic_exchange(&watch.has_resumed, false) && !evb_platform_signal_threads(number))
        kill(getpid(), number);
}

/* For the threads that the signal does not stop, or that continue during a stall. */
static void halt_publishers(struct evbus *bus, void *)
{
    atomic_fetch_or(&bus->metrics.watches, EVB_WATCH_TERMINATED);
}

static void find_logging(struct evbus *bus, void *found)
{
    *(bool *)found |= atomic_load(&bus->log.level) > 0;
}

/* Not logged, because the program's log function can no longer run. */
static void report(long long lost, int number)
{
    char text[200];
    int length = snprintf(text, sizeof text,
                          "evbus: %lld %s unconfirmed at %s, and may not have reached Redis: "
                          "raise close.timeout, or set outbox.file\n",
                          lost, evb_plural(lost, "event was", "events were"),
                          number == SIGINT ? "SIGINT" : "SIGTERM");
    evb_last_resort_write(text, (size_t)length);
}

/* The replaced handler runs first: that of Node.js restores the terminal. */
static void end_process(int number)
{
    sigset_t term;
    sigemptyset(&term);
    sigaddset(&term, number);
    uninstall();
    pthread_sigmask(SIG_UNBLOCK, &term, NULL);
    raise(number);
    sigaction(number, &(struct sigaction){.sa_handler = SIG_DFL}, NULL);
    raise(number);
}

static void *run(void *)
{
    while (atomic_load(&watch.phase) == ARMED)
        poll(&(struct pollfd){.fd = watch.read_fd, .events = POLLIN}, 1, -1);
    int number = atomic_load(&watch.phase);
    if (number == OFF)
        return NULL;

    evb_platform_signal_threads(number);
    bool is_logging = false;
    evb_bus_list_each(find_logging, &is_logging); /* it also waits until the list is unlocked */
    evb_bus_list_each(halt_publishers, NULL);
    long long lost = evb_exit_send(note_progress);
    if (lost > 0 && is_logging)
        report(lost, number);
    end_process(number);
    return NULL;
}

/* ---- starting and stopping; lock held ---- */

static void close_wake(void)
{
    evb_fork_disown(watch.read_fd);
    evb_fork_disown(watch.write_fd);
    evb_wake_close(watch.read_fd, watch.write_fd);
}

static int start(void)
{
    if (evb_wake_open(&watch.read_fd, &watch.write_fd) != 0)
        return evb_fail_errno(EVB_WAKE_CALL);
    evb_fork_own(watch.read_fd, false);
    evb_fork_own(watch.write_fd, false);

    watch.pid = getpid();
    atomic_store(&evb_signalled_test, halt_if_signalled);
    atomic_store(&watch.phase, ARMED);
    int error = evb_thread_start(&watch.thread, NULL, "evbus-sigterm", run, NULL);
    if (error == 0)
        return 0;
    atomic_store(&watch.phase, OFF);
    close_wake();
    errno = error;
    return evb_fail_errno("pthread_create");
}

static void stop(void)
{
    if (!atomic_compare_exchange_strong(&watch.phase, &(int){ARMED}, OFF))
        return; /* the process is ending */
    uninstall();
    evb_wake_send(watch.write_fd);
    pthread_join(watch.thread, NULL);
    close_wake();
}

static bool may_replace(const struct sigaction *action, bool replaces_handler)
{
    if (action->sa_handler == SIG_DFL || action->sa_handler == SIG_IGN)
        return action->sa_handler == SIG_DFL;
    return replaces_handler && !(action->sa_flags & SA_RESTART);
}

static void install(int number, const struct sigaction *found)
{
    struct sigaction own = {.sa_handler = on_sigterm, .sa_flags = SA_RESTART | SA_ONSTACK}, before;
    watch.replaced[number] = *found;
    sigaction(number, &own, &before);
    if (before.sa_handler != found->sa_handler) /* another thread was faster */
        sigaction(number, &before, NULL);
}

static int add_bus(struct evbus *bus, int number, bool replaces_handler)
{
    struct sigaction found = current_action(number);
    bool is_installed = found.sa_handler == on_sigterm;
    if (!is_installed && !may_replace(&found, replaces_handler))
        return 0;

    int rc = atomic_load(&watch.phase) == OFF ? start() : 0;
    if (rc != 0)
        return rc;
    watch.buses += !atomic_exchange(&bus->sends_at_sigterm, true);
    if (!is_installed)
        install(number, &found);
    return 0;
}

/* The child has neither the thread nor the buses. */
static void forked(void)
{
    lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    if (atomic_exchange(&watch.phase, OFF) != OFF)
        uninstall();
    watch.buses = 0;
    atomic_store(&watch.has_resumed, false);
}

__attribute__((constructor)) static void sigterm_load(void)
{
    pthread_atfork(NULL, NULL, forked);
}

void evb_sigterm_forget(struct evbus *bus)
{
    if (!atomic_load(&bus->sends_at_sigterm) || evb_loop_is_forked(&bus->loop))
        return;

    pthread_mutex_lock(&lock);
    if (--watch.buses == 0)
        stop();
    pthread_mutex_unlock(&lock);
}

/* PM2 and Fly.io stop a service with SIGINT. In a terminal it is Ctrl-C, which must stay quick. */
static int add_sigint(struct evbus *bus)
{
    int terminal = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (terminal < 0)
        return add_bus(bus, SIGINT, current_action(SIGINT).sa_flags & SA_RESETHAND);
    close(terminal);
    return 0;
}

/* Process 1 survives the default action, and would continue with muted buses. */
int evbus_send_at_sigterm(evbus *bus, int replaces_handler)
{
    int rc = evb_bus_check(bus, true);
    if (rc != 0 || !bus->wants_redis || getpid() == 1)
        return rc;

    pthread_mutex_lock(&lock);
    rc = add_bus(bus, SIGTERM, replaces_handler);
    if (rc == 0 && replaces_handler)
        rc = add_sigint(bus);
    pthread_mutex_unlock(&lock);
    return rc;
}
