/*
 * durable.c - a projection that resumes after a restart: keeps the type of each order's last
 * received event in the file FOLDER/ID, until SIGTERM. It can start before Redis. Set
 * EVBUS_REDIS_URL. With an ACL, grant &evbus:events:order.*, or it receives nothing.
 *
 *   mkdir orders; ./durable orders &
 *   evbus pub order.paid '{"id":7}'
 *
 * Redis stores one checkpoint for each durable name, so give every projection its own name, and a
 * new one if you delete its data. It can be down for seven days, unless history.ttl is set.
 */
#include <err.h>
#include <errno.h>
#include <evbus.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

/* Stands for your database. The checkpoint moves on afterwards, so the write must be on disk. */
static int store(int folder, const char *id, const char *status)
{
    int file = openat(folder, ".new", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0666);
    if (file < 0)
        return -1;
    int failed = dprintf(file, "%s\n", status) < 0 || fsync(file) < 0;
    if (close(file) < 0 || failed || renameat(folder, ".new", folder, id) < 0)
        return -1;
    return fsync(folder);
}

/* Gets the events in the order in which they reached Redis. Different publishers have no common
 * order, least of all after an outage: with several, put a version number in the data, and store
 * only higher ones. It must be idempotent, because a crash repeats the latest events. */
static int project(evbus_sub *, evbus_event *event, void *folder)
{
    const char *id = evbus_event_field(event, "id");
    if (!id || !id[0] || strlen(id) > 20 || id[strspn(id, "0123456789")])
        return evbus_event_reject(event, "the order has no numeric id"); /* logged and skipped */
    if (store(*(int *)folder, id, evbus_event_type(event)) < 0)
        return evbus_event_fail(event, -1, strerror(errno)); /* retried; later events wait */
    printf("order %s: %s\n", id, evbus_event_type(event));
    return 0;
}

static int report_gap(evbus_sub *, evbus_event *event, void *)
{
    warnx("the projection may be incomplete: %s", evbus_event_field(event, "reason"));
    return 0;
}

int main(int argc, char **argv)
{
    if (argc != 2 || argv[1][0] == '-')
        errx(2, "usage: durable FOLDER");
    int number, folder = open(argv[1], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (folder < 0)
        err(1, "%s", argv[1]);
    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    sigaddset(&stop, SIGINT);
    sigprocmask(SIG_BLOCK, &stop, NULL); /* before any thread */
    setvbuf(stdout, NULL, _IOLBF, 0);

    evbus *bus = evbus_open_env(NULL, "log.stderr=yes");
    evbus_sub *gaps = evbus_subscribe(bus, "evbus.gap", NULL, report_gap, NULL);
    /* from= applies only to the first run. */
    const char *options = "durable=order-status from=all deliver=workers";
    evbus_sub *orders = evbus_subscribe(bus, "order.*", options, project, &folder);
    if (!gaps || !orders) /* also if the bus could not be opened */
        errx(1, "%s", evbus_last_error());
    sigwait(&stop, &number);

    if (evbus_close(bus, 8000) < 0) /* saves the checkpoint */
        warnx("%s", evbus_last_error());
    evbus_unsubscribe(orders); /* waits for a handler that takes longer */
    evbus_unsubscribe(gaps);
    evbus_free(bus);
    return 0;
}
