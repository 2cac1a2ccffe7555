/* report_timeout.c - evbus_publish_report(), and its flag EVBUS_REPORT_TIMEOUT. Any thread; the
 * callbacks: loop. */
#include "bus/report_timeout.h"
#include "base/alloc.h"
#include "base/err.h"
#include "bus/publish.h"

struct timed_report {
    /* fixed after init */
    struct evb_job job; /* starts the timer */
    struct evbus *bus;  /* borrowed: the outcome comes before the bus is freed */
    evbus_event *event; /* borrowed: the bus holds it until the outcome */
    evbus_report_fn fn;
    void *user;

    atomic_int refs; /* one for the job, and one for the outcome */

    /* loop only */
    struct evb_timer timer;
    bool is_reported;
};

static void release(struct timed_report *report)
{
    if (atomic_fetch_sub(&report->refs, 1) > 1)
        return;
    evb_timer_fini(&report->timer);
    evb_free(report);
}

static void on_outcome(evbus_event *event, int outcome, int error, int64_t receivers, void *user)
{
    struct timed_report *report = user;
    evb_timer_stop(&report->timer);
    if (!report->is_reported) {
        report->is_reported = true;
        report->fn(event, outcome, error, receivers, report->user);
    }
    release(report);
}

static void on_timeout(void *user)
{
    struct timed_report *report = user;
    char why[EVB_FAULT_TEXT];
    evb_bus_away(report->bus, why);
    evb_fail(EVBUS_ETIMEDOUT,
             "Redis has not confirmed the event after %d ms (%s): it stays in the outbox, so do "
             "not publish it again",
             EVB_REPORT_TIMEOUT_MS, why);

    report->is_reported = true;
    struct evb_thread *thread = evb_callback_enter();
    report->fn(report->event, EVBUS_UNKNOWN, EVBUS_ETIMEDOUT, -1, report->user);
    evb_callback_leave(thread);
}

static void start_timer(struct evb_job *job)
{
    struct timed_report *report = evb_container(job, struct timed_report, job);
    if (!report->is_reported)
        evb_timer_set(&report->timer, EVB_REPORT_TIMEOUT_MS);
    release(report);
}

static int publish_timed(struct evbus *bus, evbus_event *event, int flags, evbus_report_fn fn,
                         void *user)
{
    struct timed_report *report = evb_alloc(sizeof *report);
    if (!report)
        return evb_fail_memory();
    *report = (struct timed_report){
        .job.run = start_timer, .bus = bus, .event = event, .fn = fn, .user = user, .refs = 2};
    int rc = evb_timer_init(&report->timer, &bus->loop, on_timeout, report);

    evb_bus_ref(bus); /* an inline handler may free it */
    if (rc == 0)
        rc = evb_publish(bus, event, flags,
                         &(struct evb_publish){.report = on_outcome, .user = report});
    if (rc < 0) /* no outcome follows */
        atomic_store(&report->refs, 1);
    if (rc < 0 || !evb_bus_post(bus, &report->job))
        release(report);
    evb_bus_unref(bus);
    return rc;
}

bool evb_report_timeout_applies(const struct evbus *bus)
{
    return bus->wants_redis && evb_config_number(bus->config, EVB_CFG_OUTBOX_AGE) == 0 &&
           !bus->spool;
}

int evbus_publish_report(evbus *bus, evbus_event *event, int flags, evbus_report_fn fn, void *user)
{
    if (!fn)
        return evb_fail(EVBUS_EINVAL, "evbus_publish_report: no report function (NULL)");
    bool is_timed = flags & EVBUS_REPORT_TIMEOUT && evb_bus_check(bus, false) == 0 &&
                    evb_report_timeout_applies(bus);
    flags &= ~EVBUS_REPORT_TIMEOUT;
    if (is_timed)
        return publish_timed(bus, event, flags, fn, user);
    return evb_publish(bus, event, flags, &(struct evb_publish){.report = fn, .user = user});
}
