/*
 * service.c - an ordinary service: handles events and publishes follow-ups until SIGTERM. It can
 * start before Redis. Its settings come from the environment; for TLS with a private CA:
 *
 *   export EVBUS_REDIS_URL=rediss://redis.example.com:6380 EVBUS_TLS_CA_FILE=/etc/ssl/redis-ca.pem
 *   ./service &
 *   evbus pub config.changed '{"version":7}' --correlation deploy-42
 *   evbus history --trace deploy-42
 *
 * Every running copy receives each event, also those from an outage, but none from before its
 * start. For work that must be done once, or survive a restart, copy worker.c or durable.c.
 */
#include <err.h>
#include <evbus.h>
#include <signal.h>
#include <stdio.h>

/* Runs on the bus's thread, so it must not block. Slow handlers need deliver=workers. */
static int apply_config(evbus_sub *, evbus_event *event, void *bus)
{
    const char *version = evbus_event_field(event, "version");
    if (version == NULL)
        return -1; /* logged, and not retried */
    printf("version %s, correlation id %s\n", version, evbus_event_correlation(event));

    /* The follow-up gets the event's correlation id. Outside a handler, set one with
     * evbus_set_thread_correlation(). */
    return evbus_publish(bus, "config.applied", evbus_event_data(event, NULL)) < 0 ? -1 : 0;
}

/* The mode is "degraded" while Redis is unreachable, and "hybrid" while it is connected. */
static int report_mode(evbus_sub *, evbus_event *event, void *)
{
    printf("mode: %s\n", evbus_event_field(event, "to"));
    return 0;
}

/* The bus could not recover some events. This handler must not block either, so notify a thread of
 * your own, which reloads your state from its source. */
static int report_gap(evbus_sub *, evbus_event *event, void *)
{
    printf("gap: %s\n", evbus_event_field(event, "reason"));
    return 0;
}

int main(void)
{
    int number;
    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    sigaddset(&stop, SIGINT);
    sigprocmask(SIG_BLOCK, &stop, NULL); /* before any thread */
    setvbuf(stdout, NULL, _IOLBF, 0);

    /* Without bus.mode=hybrid, a process whose URL is missing would run alone, and seem healthy. */
    evbus *bus = evbus_open_env(NULL, "bus.mode=hybrid log.stderr=yes");
    evbus_sub *modes = evbus_subscribe(bus, "evbus.mode", NULL, report_mode, NULL);
    evbus_sub *gaps = evbus_subscribe(bus, "evbus.gap", NULL, report_gap, NULL);
    evbus_sub *changes = evbus_subscribe(bus, "config.changed", NULL, apply_config, bus);
    if (!modes || !gaps || !changes) /* also if the bus could not be opened */
        errx(1, "%s", evbus_last_error());
    sigwait(&stop, &number);

    int rc = evbus_close(bus, 8000); /* handles the backlog, and sends the follow-ups */
    if (rc < 0)
        warnx("%s", evbus_last_error());
    evbus_unsubscribe(changes); /* waits for a handler that takes longer */
    evbus_unsubscribe(gaps);
    evbus_unsubscribe(modes);
    evbus_free(bus);
    return rc < 0;
}
