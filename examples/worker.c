/* worker.c - handles jobs until SIGTERM. Set EVBUS_REDIS_URL. */
#include <err.h>
#include <evbus.h>
#include <signal.h>
#include <stdio.h>

/* Runs on several threads at once, and must be idempotent. */
static int send_invoice(evbus_sub *, evbus_event *job, void *bus)
{
    const char *order = evbus_event_field(job, "id");
    if (order == NULL)
        return -1; /* retried, and then a dead letter */
    printf("invoice for order %s\n", order);

    /* A redelivered job publishes this follow-up again. Its id comes
     * from the job, so that subscribers can recognize the duplicate. */
    char id[128];
    snprintf(id, sizeof id, "invoices:order-%s", order);
    size_t length;
    const char *json = evbus_event_data(job, &length);
    evbus_event *sent = evbus_event_new("invoice.sent");
    evbus_event_set_id(sent, id);
    evbus_event_set_json(sent, json, length);
    int rc = evbus_publish_event(bus, sent, 0);
    evbus_event_unref(sent);
    return rc < 0 ? -1 : 0; /* 0 acknowledges the job */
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

    evbus *bus = evbus_open_env(NULL, "log.stderr=yes");
    evbus_sub *sub = evbus_subscribe(bus, "order.paid",
                                     "group=invoices "
                                     "deliver=workers key=none",
                                     send_invoice, bus);
    if (!sub) /* also if the bus could not be opened */
        errx(1, "%s", evbus_last_error());
    sigwait(&stop, &number);

    if (evbus_close(bus, 8000) < 0) /* lets the handlers finish */
        warnx("%s", evbus_last_error());
    evbus_unsubscribe(sub); /* waits for those that take longer */
    evbus_free(bus);        /* acknowledges their jobs */
    return 0;
}
