/*
 * work_queue.c - jobs, each done by one of several processes that may crash.
 *
 *   work_queue work          does jobs until it gets SIGTERM; start as many as you like
 *   work_queue work crash    the same, but dies in the middle of its third job
 *   work_queue submit N      publishes N jobs; the fourth always fails
 *
 * This is a demonstration. For a service, start from worker.c.
 *
 * EVBUS_REDIS_URL names the Redis. Other workers take over a crashed worker's jobs after
 * EVBUS_GROUP_RECLAIM (60s). A job that crashes every worker becomes a dead letter. A job is
 * redelivered if its worker dies before acknowledging it, so the handler must be idempotent: for
 * example, store evbus_event_id() with the result, and skip known ids.
 */
#include <evbus.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define SETTINGS "log.stderr=yes"

static int crash_at; /* 0: never */

static const char *or_none(const char *text)
{
    return text ? text : "none";
}

/* On the bus's thread, one job after the other. Jobs that take long need "deliver=workers key=none":
 * several threads work on them then, and the bus goes on meanwhile. */
static int do_job(evbus_sub *sub, evbus_event *job, void *user)
{
    (void)sub;
    (void)user;
    if (crash_at > 0 && --crash_at == 0)
        _exit(7);
    if (evbus_event_field(job, "broken"))
        return -1; /* retried EVBUS_GROUP_RETRIES times, then published as "job.dead" */
    printf("done %s%s\n", or_none(evbus_event_data(job, NULL)),
           evbus_event_attempt(job) > 1 ? " (another try)" : "");
    fflush(stdout);
    return 0;
}

static int give_up(evbus_sub *sub, evbus_event *letter, void *user)
{
    (void)sub;
    (void)user;
    printf("given up %s: %s, %s times\n", or_none(evbus_event_data(letter, NULL)),
           or_none(evbus_event_attr(letter, "dead.reason")),
           or_none(evbus_event_attr(letter, "dead.attempts")));
    fflush(stdout);
    return 0;
}

/* Prints "ready" once the group exists. An unreachable Redis only delays that. */
static void wait_for_signal(evbus_sub *jobs)
{
    int number;
    sigset_t pending;
    while (evbus_sub_wait(jobs, 0) < 0) {
        sigpending(&pending);
        if (sigismember(&pending, SIGTERM) || sigismember(&pending, SIGINT))
            return;
        poll(NULL, 0, 10);
    }
    printf("ready\n");
    fflush(stdout);
    sigset_t ends;
    sigemptyset(&ends);
    sigaddset(&ends, SIGTERM);
    sigaddset(&ends, SIGINT);
    sigwait(&ends, &number);
}

static int work(evbus *bus)
{
    evbus_sub *letters = evbus_subscribe(bus, "job.dead", NULL, give_up, NULL);
    evbus_sub *jobs = evbus_subscribe(bus, "job", "group=workers size=2", do_job, NULL);
    int rc = jobs && letters ? 0 : evbus_last_code();
    if (rc == 0) {
        wait_for_signal(jobs);
        if (evbus_close(bus, 30000) < 0) /* hands unstarted jobs to the other workers */
            fprintf(stderr, "%s\n", evbus_last_error());
    }
    evbus_unsubscribe(jobs); /* waits for a job that takes longer */
    evbus_unsubscribe(letters);
    return rc;
}

static int submit(evbus *bus, int count)
{
    char json[64];
    int rc = evbus_wait_connected(bus, 30000); /* now it knows which types have groups */
    for (int n = 1; n <= count && rc >= 0; n++) {
        snprintf(json, sizeof json, "{\"n\":%d%s}", n, n == 4 ? ",\"broken\":true" : "");
        rc = evbus_publish(bus, "job", json);
    }
    return rc < 0 ? rc : evbus_flush(bus, 30000);
}

int main(int argc, char **argv)
{
    int is_worker = argc > 1 && !strcmp(argv[1], "work");
    int is_unknown = argc > 1 && !is_worker && strcmp(argv[1], "submit") != 0;
    if (is_unknown || (argc > 2 && argv[2][0] == '-')) {
        fprintf(stderr, "usage: work_queue work [crash] | work_queue submit N\n");
        return 2;
    }
    sigset_t ends;
    sigemptyset(&ends);
    sigaddset(&ends, SIGTERM);
    sigaddset(&ends, SIGINT);
    evbus *bus = evbus_open_env(NULL, SETTINGS);
    int rc = bus ? 0 : -1;
    if (rc == 0 && is_worker) {
        sigprocmask(SIG_BLOCK, &ends, NULL); /* work() waits for them */
        crash_at = argc > 2 ? 3 : 0;
        rc = work(bus);
    } else if (rc == 0) {
        rc = submit(bus, argc > 2 ? atoi(argv[2]) : 1);
    }
    if (rc < 0)
        fprintf(stderr, "%s\n", evbus_last_error());
    evbus_free(bus);
    return rc < 0;
}
