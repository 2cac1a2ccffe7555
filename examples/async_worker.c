/*
 * async_worker.c - handles jobs asynchronously on the program's own libevent loop, until SIGTERM.
 * The handler starts the work and returns EVBUS_LATER. A timer stands for that work, which could
 * be an HTTP request, and must be idempotent. Set EVBUS_REDIS_URL, and link with libevent.
 *
 * Closing does not wait for such jobs, so the order is: unsubscribe, finish them, close, free.
 */
#include <err.h>
#include <evbus_libevent.h>
#include <event2/event.h>
#include <signal.h>
#include <stdio.h>

enum { WORK_MS = 100 };

static struct event_base *base;
static evbus *bus;
static evbus_sub *jobs; /* NULL once the program is stopping */
static int running;

static void on_closed(int result, void *)
{
    if (result < 0)
        warnx("%s", evbus_last_error());
    event_base_loopbreak(base);
}

static void close_if_finished(void)
{
    if (jobs || running > 0)
        return;
    int rc = evbus_close_async(bus, 8000, on_closed, NULL);
    if (rc < 0)
        on_closed(rc, NULL);
}

/* The job is acknowledged only when Redis has the events that name it as their input. A
 * redelivered job can publish this follow-up again. */
static int publish_result(evbus_event *job)
{
    size_t length;
    const char *order = evbus_event_data(job, &length);
    evbus_event *booked = evbus_event_new("parcel.booked");
    int rc = evbus_event_set_json(booked, order, length);
    rc = rc < 0 ? rc : evbus_event_set_input(booked, job);
    rc = rc < 0 ? rc : evbus_publish_event(bus, booked, 0);
    evbus_event_unref(booked);
    return rc;
}

static void finish_job(evutil_socket_t, short, void *job)
{
    printf("parcel for order %s\n", evbus_event_field(job, "id"));
    int rc = publish_result(job);
    rc = rc < 0 ? evbus_event_fail(job, -1, evbus_last_error()) : evbus_event_ack(job);
    if (rc < 0)
        warnx("%s", evbus_last_error());
    evbus_event_unref(job);
    running--;
    close_if_finished();
}

static int start_job(evbus_sub *, evbus_event *job, void *)
{
    if (evbus_event_field(job, "id") == NULL)
        return evbus_event_reject(job, "the order has no id");
    struct timeval duration = {WORK_MS / 1000, WORK_MS % 1000 * 1000L};
    if (event_base_once(base, -1, EV_TIMEOUT, finish_job, job, &duration) < 0)
        return evbus_event_fail(job, -1, "cannot start a timer");
    evbus_event_ref(job);
    running++;
    return EVBUS_LATER;
}

static void on_signal(evutil_socket_t, short, void *)
{
    if (!jobs)
        return;
    evbus_unsubscribe(jobs); /* returns the unstarted jobs to the group */
    jobs = NULL;
    close_if_finished();
}

static struct event *watch_signal(int number)
{
    struct event *event = evsignal_new(base, number, on_signal, NULL);
    if (!event || event_add(event, NULL) < 0)
        errx(1, "cannot watch signal %d", number);
    return event;
}

int main(void)
{
    setvbuf(stdout, NULL, _IOLBF, 0);
    base = event_base_new();
    if (!base)
        errx(1, "cannot create an event loop");
    struct event *term = watch_signal(SIGTERM), *interrupt = watch_signal(SIGINT);

    evbus_config *config = evbus_config_new();
    if (evbus_config_set(config, "log.stderr", "yes") < 0 ||
        evbus_config_load_env(config, NULL) < 0)
        errx(1, "%s", evbus_last_error());
    bus = evbus_open_on(base, config);
    evbus_config_free(config);
    /* size= limits the jobs that run at once. */
    jobs = evbus_subscribe(bus, "order.packed", "group=parcels size=16", start_job, NULL);
    if (!jobs)
        errx(1, "%s", evbus_last_error());

    event_base_dispatch(base);
    evbus_free(bus);
    event_free(term);
    event_free(interrupt);
    event_base_free(base);
    return 0;
}
