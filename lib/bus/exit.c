/*
 * exit.c - sends the events of the buses that are open at exit(), and reports those that remain.
 * The exiting thread.
 *
 * This runs as late as possible, so that the program's exit hooks and destructors can still use and
 * close their buses. Its objects are gone by then, so the buses are muted first: they call no
 * handler, callback or log function any more. exit() may have been called by a signal handler, so
 * this thread allocates nothing and waits for no lock. The exception is a handler on a bus's own
 * thread, which blocks signals: if it has called exit(), this thread must run that bus's loop.
 */
#include "bus/exit.h"
#include "base/clock.h"
#include "base/ending.h"
#include "base/nested.h"
#include "base/plural.h"
#include "bus/bus_list.h"
#include "bus/drops.h"
#include "bus/last_send.h"
#include "config/url.h"
#include "redis/conn/tls_library.h"
#include <poll.h>
#include <unistd.h>

struct pass {                /* over all buses */
    bool is_tls_only;        /* it leaves out the others */
    int64_t waited_ms;       /* by this exit so far */
    bool found;              /* a bus that the exit has to wait for */
    struct evb_loop *nested; /* that this thread has to run, or NULL */
};

static int64_t waited_ms; /* by the earlier steps of the exit */

static bool calls_log_function(struct evbus *bus)
{
    const struct evb_log_target *target = atomic_load(&bus->log.target);
    return target && target->fn != evb_log_print;
}

static bool has_server(const struct evbus *bus)
{
    return bus->wants_redis && !evb_url_is_memory(evb_config_text(bus->config, EVB_CFG_REDIS_PATH));
}

static bool uses_tls(const struct evbus *bus)
{
    return evb_config_number(bus->config, EVB_CFG_TLS_ENABLED);
}

/* The pid differs in a child that has run no fork handlers. */
static bool is_selected(const struct evbus *bus, const struct pass *pass)
{
    return atomic_load(&bus->pid) == getpid() && (!pass->is_tls_only || uses_tls(bus));
}

/* Other callbacks interrupt the loop in the middle of its work, and the program's base has the
 * program's events. */
static bool is_in_handler_on_loop(const struct evbus *bus)
{
    return bus->loop.own && evb_loop_turns_here(&bus->loop) && evb_thread_known &&
           evb_thread_known->handling;
}

static bool can_run_loop(const struct evbus *bus)
{
    return !evb_loop_is_here(&bus->loop) || is_in_handler_on_loop(bus);
}

static bool must_send(struct evbus *bus, const struct pass *pass)
{
    return has_server(bus) && !bus->owner && can_run_loop(bus) &&
           evb_last_send_limit_ms(bus) > pass->waited_ms && evb_last_send_has_events(bus) &&
           !(uses_tls(bus) && evb_ending_is_shut());
}

static void find_unsent(struct evbus *bus, void *user)
{
    struct pass *pass = user;
    pass->found = pass->found || (is_selected(bus, pass) && must_send(bus, pass));
}

static void mute(struct evbus *bus)
{
    atomic_fetch_or(&bus->metrics.watches, EVB_WATCH_MUTED);
    if (calls_log_function(bus))
        atomic_store(&bus->log.level, 0);
}

/* Before OpenSSL's cleanup, older hooks have yet to run, and may close the bus. */
static void mute_and_send(struct evbus *bus, void *user)
{
    struct pass *pass = user;
    if (!is_selected(bus, pass))
        return;

    if (!pass->is_tls_only || is_in_handler_on_loop(bus))
        mute(bus);
    if (must_send(bus, pass) && is_in_handler_on_loop(bus))
        pass->nested = &bus->loop;
    if (must_send(bus, pass))
        evb_last_send_start(bus, evb_last_send_limit_ms(bus) - pass->waited_ms, NULL);
}

/* The loop applies the limit too, unless a handler blocks it. */
static void find_sending(struct evbus *bus, void *user)
{
    struct pass *pass = user;
    pass->found = pass->found ||
                  (is_selected(bus, pass) && evb_last_send_is_running(bus) && must_send(bus, pass));
}

static bool any_bus(void (*find)(struct evbus *bus, void *user), struct pass *pass)
{
    pass->found = false;
    evb_bus_list_try_each(find, pass);
    return pass->found;
}

static void send_all(bool is_tls_only, void (*on_wait)(void))
{
    struct pass pass = {.is_tls_only = is_tls_only, .waited_ms = waited_ms};
    if (!any_bus(find_unsent, &pass))
        return;

    int64_t since_ms = evb_clock_mono_ms() - waited_ms;
    evb_bus_list_try_each(mute_and_send, &pass);
    while (any_bus(find_sending, &pass)) {
        if (pass.nested)
            evb_nested_turn(pass.nested);
        if (on_wait)
            on_wait();
        poll(NULL, 0, 1);
        pass.waited_ms = evb_clock_mono_ms() - since_ms;
    }
    waited_ms = pass.waited_ms;
}

static void report_unsent(struct evbus *bus, void *pass)
{
    if (!is_selected(bus, pass) || calls_log_function(bus) ||
        (!atomic_load(&bus->log.target) && !evb_log_is_unchosen(&bus->log)))
        return;

    evb_bus_release_log(bus);
    evb_drops_flush(bus);
    long long lost = has_server(bus) ? evb_last_send_count_unsaved(bus) : 0;
    if (lost > 0)
        evb_log(&bus->log, EVB_LOG_LOSS,
                "%lld %s unconfirmed when the process exited, and may not have reached Redis: %s",
                lost, evb_plural(lost, "event was", "events were"),
                can_run_loop(bus)
                    ? "raise close.timeout, or set outbox.file"
                    : "the exit has stopped the bus's event loop; let closing finish first");
}

static void send_before_tls_cleanup(void)
{
    send_all(true, NULL);
}

/* The priority puts it after the destructors of a program that contains the library, and before
 * the one that stops using OpenSSL. */
__attribute__((destructor(102))) static void exit_unload(void)
{
    send_all(false, NULL);
    evb_bus_list_try_each(report_unsent, &(struct pass){0});
}

void evb_exit_watch(struct evbus *bus)
{
    evb_tls_before_cleanup(send_before_tls_cleanup);
    atomic_store(&bus->pid, getpid());
}

static void add_unsaved(struct evbus *bus, void *sum)
{
    if (is_selected(bus, &(struct pass){}) && has_server(bus) && !bus->owner)
        *(long long *)sum += evb_last_send_count_unsaved(bus);
}

long long evb_exit_send(void (*on_wait)(void))
{
    long long lost = 0;
    send_all(false, on_wait);
    evb_bus_list_try_each(add_unsaved, &lost);
    return lost;
}

void evb_exit_count_wait(int64_t ms)
{
    waited_ms += ms;
}
