/*
 * sigterm.c - sends the outboxes at SIGTERM, and then ends the process by that signal. Any thread.
 *
 * The handler wakes a thread, which sends as the exit does. Meanwhile the interrupted thread waits
 * in the handler, so that the program goes no further. But it may hold a lock that a loop needs,
 * such as malloc's. So it returns when the sending has stalled, and is interrupted again when that
 * continues.
 */
#include "bus/sigterm.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/last_resort.h"
#include "base/platform_fd.h"
#include "base/plural.h"
#include "base/thread.h"
#include "bus/bus_list.h"
#include "bus/exit.h"
#include <poll.h>
#include <signal.h>
#include <stdio.h>

enum { OFF, ARMED, SIGNALLED };
enum { BLOCKED_MS = 20, STALLED_POLLS = 30 }; /* a pause of the process counts as one poll */

static struct {
    /* written under the lock */
    int buses; /* that have asked for the handler */
    pthread_t thread;
    int read_fd, write_fd; /* wake it */
    pid_t pid;
    struct sigaction replaced;

    /* atomic */
    atomic_int phase;
    atomic_uint progress;    /* increases while no loop is blocked */
    atomic_bool has_resumed; /* an interrupted thread has returned to the program */
} watch;
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;

static void on_sigterm(int number);

static struct sigaction current_action(void)
{
    struct sigaction action = {};
    sigaction(SIGTERM, NULL, &action);
    return action;
}

static void uninstall(void)
{
    if (current_action().sa_handler == on_sigterm)
        sigaction(SIGTERM, &watch.replaced, NULL);
}

/* ---- the handler ---- */

static void wait_while_sending(void)
{
    unsigned seen = atomic_load(&watch.progress);
    for (int polls = 0; polls < STALLED_POLLS; polls++) {
        poll(NULL, 0, 1);
        unsigned now = atomic_load(&watch.progress);
        polls = now == seen ? polls : 0;
        seen = now;
    }
    atomic_store(&watch.has_resumed, true);
}

/* By a handler that the program has installed later, and which therefore decides. */
static bool is_passed_on(void)
{
    void (*handler)(int) = current_action().sa_handler;
    bool was_removed = handler == watch.replaced.sa_handler && atomic_load(&watch.phase) == OFF;
    return handler != on_sigterm && !was_removed;
}

/* A repeated signal ends nothing early: one often comes to the process and one to its group. */
static void on_sigterm(int number)
{
    int saved_errno = errno, phase = ARMED;
    if (is_passed_on())
        return;

    if (watch.pid != getpid())
        phase = OFF;
    else if (atomic_compare_exchange_strong(&watch.phase, &phase, SIGNALLED))
        evb_wake_send(watch.write_fd);
    if (phase == OFF) {
        uninstall();
        raise(number);
    } else {
        wait_while_sending();
    }
    errno = saved_errno;
}

/* ---- the thread ---- */

static void find_blocked(struct evbus *bus, void *found)
{
    *(bool *)found |= evb_loop_lag_ms(&bus->loop) > BLOCKED_MS;
}

static void note_progress(void)
{
    bool is_blocked = false;
    evb_bus_list_each(find_blocked, &is_blocked);
    if (is_blocked)
        return;

    atomic_fetch_add(&watch.progress, 1);
    if (atomic_exchange(&watch.has_resumed, false))
        kill(getpid(), SIGTERM);
}

/* The process would end with the events that its other threads still publish. */
static void halt_publishers(struct evbus *bus, void *)
{
    atomic_fetch_or(&bus->metrics.watches, EVB_WATCH_TERMINATED);
}

static void find_logging(struct evbus *bus, void *found)
{
    *(bool *)found |= atomic_load(&bus->log.level) > 0;
}

/* Not logged, because the program's log function can no longer run. */
static void report(long long lost)
{
    char text[200];
    int length = snprintf(text, sizeof text,
                          "evbus: %lld %s unconfirmed at SIGTERM, and may not have reached Redis: "
                          "raise close.timeout, or set outbox.file\n",
                          lost, evb_plural(lost, "event was", "events were"));
    evb_last_resort_write(text, (size_t)length);
}

/* The replaced handler runs first: that of Node.js restores the terminal. */
static void end_process(void)
{
    sigset_t term;
    sigemptyset(&term);
    sigaddset(&term, SIGTERM);
    uninstall();
    pthread_sigmask(SIG_UNBLOCK, &term, NULL);
    raise(SIGTERM);
    sigaction(SIGTERM, &(struct sigaction){.sa_handler = SIG_DFL}, NULL);
    raise(SIGTERM);
}

static void *run(void *)
{
    while (atomic_load(&watch.phase) == ARMED)
        poll(&(struct pollfd){.fd = watch.read_fd, .events = POLLIN}, 1, -1);
    if (atomic_load(&watch.phase) == OFF)
        return NULL;

    bool is_logging = false;
    evb_bus_list_each(find_logging, &is_logging); /* it also waits until the list is unlocked */
    evb_bus_list_each(halt_publishers, NULL);
    long long lost = evb_exit_send(note_progress);
    if (lost > 0 && is_logging)
        report(lost);
    end_process();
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

static void install(const struct sigaction *found)
{
    struct sigaction own = {.sa_handler = on_sigterm, .sa_flags = SA_RESTART | SA_ONSTACK}, before;
    watch.replaced = *found;
    sigaction(SIGTERM, &own, &before);
    if (before.sa_handler != found->sa_handler) /* another thread was faster */
        sigaction(SIGTERM, &before, NULL);
}

static int add_bus(struct evbus *bus, bool replaces_handler)
{
    struct sigaction found = current_action();
    bool is_installed = found.sa_handler == on_sigterm;
    if (!is_installed && !may_replace(&found, replaces_handler))
        return 0;

    int rc = atomic_load(&watch.phase) == OFF ? start() : 0;
    if (rc != 0)
        return rc;
    watch.buses += !atomic_exchange(&bus->sends_at_sigterm, true);
    if (!is_installed)
        install(&found);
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

/* Process 1 survives the default action, and would continue with muted buses. */
int evbus_send_at_sigterm(evbus *bus, int replaces_handler)
{
    int rc = evb_bus_check(bus, true);
    if (rc != 0 || !bus->wants_redis || getpid() == 1)
        return rc;

    pthread_mutex_lock(&lock);
    rc = add_bus(bus, replaces_handler);
    pthread_mutex_unlock(&lock);
    return rc;
}
