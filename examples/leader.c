/*
 * leader.c - of several copies, the leader schedules tasks, until SIGTERM. They can start before
 * Redis. Set EVBUS_REDIS_URL. A folder stands for their database: the file ID.pending is a task.
 *   mkdir tasks; ./leader tasks & ./leader tasks &
 *   touch tasks/7.pending; evbus pub task.created '{"id":7}'    scheduled at once
 *   touch tasks/8.pending                                       no event: a poll finds it
 */
#include <dirent.h>
#include <err.h>
#include <errno.h>
#include <evbus.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* when=always also polls while Redis is connected, which finds a task whose event was lost. With
 * away=last, the leader keeps polling in an outage, and may overlap with its successor. */
#define OPTIONS "leader=scheduler poll=2s when=always away=last retries=3 deliver=workers"

static int fail(long id, const char *step)
{
    warn("task %ld: cannot %s", id, step);
    return -1;
}

/* Records the token, unless a newer leader has recorded a higher one. The file stays locked until
 * it is closed. */
static int accept_token(int fence, long id, const char *token)
{
    char highest[32] = "";
    if (lockf(fence, F_LOCK, 0) < 0)
        return fail(id, "lock the fencing token");
    if (read(fence, highest, sizeof highest - 1) < 0)
        return fail(id, "read the fencing token");
    if (strtoll(token, NULL, 10) < strtoll(highest, NULL, 10)) {
        warnx("task %ld: refused, because a newer leader has written", id);
        return -1;
    }
    if (pwrite(fence, token, strlen(token), 0) != (ssize_t)strlen(token))
        return fail(id, "write the fencing token");
    return 0;
}

/* It is idempotent, because an event and a poll can find the same task. */
static int mark_scheduled(int folder, long id, const char *token, const char *found_by)
{
    char pending[40], scheduled[40];
    snprintf(pending, sizeof pending, "%ld.pending", id);
    snprintf(scheduled, sizeof scheduled, "%ld.scheduled", id);
    if (renameat(folder, pending, folder, scheduled) < 0)
        return errno == ENOENT ? 0 : fail(id, "rename its file"); /* ENOENT: no longer pending */
    printf("task %ld scheduled by %s, fencing token %s\n", id, found_by, token);
    return 0;
}

/* One transaction, which refuses a former leader. evbus_leaders(7) shows the same in SQL. */
static int schedule(int folder, long id, const char *token, const char *found_by)
{
    int fence = openat(folder, "fence", O_RDWR | O_CREAT | O_CLOEXEC, 0666);
    if (fence < 0)
        return fail(id, "open the fencing token's file");
    int rc = accept_token(fence, id, token);
    if (rc == 0)
        rc = mark_scheduled(folder, id, token, found_by);
    close(fence); /* releases the lock */
    return rc;
}

/* Gets events and polls, one at a time, and only in the leader. */
static int on_task(evbus_sub *, evbus_event *event, void *tasks)
{
    const char *token = evbus_event_attr(event, "evbus.fence");
    const char *id = evbus_event_field(event, "id");
    if (strcmp(evbus_event_type(event), "evbus.poll") != 0)
        return id ? schedule(dirfd(tasks), strtol(id, NULL, 10), token, "event")
                  : evbus_event_reject(event, "the task has no id");
    rewinddir(tasks);
    for (const struct dirent *task; (task = readdir(tasks));)
        if (strstr(task->d_name, ".pending")) /* the next poll retries a failure */
            schedule(dirfd(tasks), strtol(task->d_name, NULL, 10), token, "poll");
    return 0;
}

int main(int argc, char **argv)
{
    DIR *tasks = argc == 2 ? opendir(argv[1]) : NULL;
    if (!tasks)
        errx(2, "usage: leader FOLDER (which must exist)");
    int number;
    sigset_t stop;
    sigemptyset(&stop);
    sigaddset(&stop, SIGTERM);
    sigaddset(&stop, SIGINT);
    sigprocmask(SIG_BLOCK, &stop, NULL); /* before any thread */
    setvbuf(stdout, NULL, _IOLBF, 0);

    /* Without bus.mode=hybrid, every copy whose URL is missing would lead. */
    evbus *bus = evbus_open_env(NULL, "bus.mode=hybrid log.stderr=yes");
    evbus_sub *sub = evbus_subscribe(bus, "task.created", OPTIONS, on_task, tasks);
    if (!sub) /* also if the bus could not be opened */
        errx(1, "%s", evbus_last_error());
    sigwait(&stop, &number);

    if (evbus_close(bus, 8000) < 0) /* another copy takes over at once */
        warnx("%s", evbus_last_error());
    evbus_unsubscribe(sub); /* waits for a handler that takes longer */
    evbus_free(bus);
    return closedir(tasks) < 0;
}
