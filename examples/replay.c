/*
 * replay.c - prints the events in the history of the Redis that EVBUS_REDIS_URL names, and exits
 * when it has reached the end and a second has passed without events.
 *
 *   replay         starts at the oldest event
 *   replay FILE    saves its position in FILE, and resumes after that position on the next run
 */
#include <evbus.h>
#include <stdio.h>
#include <string.h>

enum { IDLE_MS = 1000, TIMEOUT_MS = 30000 };

/* Starts after the saved position, or at the oldest event if there is none. */
static void where_to_begin(const char *path, char *option, size_t room)
{
    char position[64];
    FILE *file = path ? fopen(path, "r") : NULL;
    snprintf(option, room, "from=all");
    if (file && fscanf(file, "%63s", position) == 1)
        snprintf(option, room, "from=%s", position);
    if (file)
        fclose(file);
}

/* Saves the position of a handled event. After a crash before this, the event is repeated. */
static int note(const char *path, const char *position)
{
    char fresh[4096];
    if (!path || !position) /* an event that is not in the history has no position */
        return 0;
    snprintf(fresh, sizeof fresh, "%s.new", path);
    FILE *file = fopen(fresh, "w");
    if (!file || fprintf(file, "%s\n", position) < 0 || fclose(file) != 0 ||
        rename(fresh, path) != 0) {
        perror(fresh);
        return 1;
    }
    return 0;
}

/* The position of the event that was stored last; "" if there is none. */
static int find_end(evbus *bus, char *end, size_t room)
{
    evbus_list *list = evbus_history(bus, "order=position limit=1", TIMEOUT_MS);
    if (!list)
        return -1;
    const char *position =
        evbus_list_count(list) ? evbus_event_position(evbus_list_at(list, 0)) : NULL;
    snprintf(end, room, "%s", position ? position : "");
    evbus_list_free(list);
    return 0;
}

int main(int argc, char **argv)
{
    const char *path = argc > 1 ? argv[1] : NULL;
    char option[80], end[64] = "";
    evbus_event *event;
    if (argc > 2 || (path && path[0] == '-')) {
        fprintf(stderr, "usage: replay [FILE]\n");
        return 2;
    }
    /* Any other role trims the history, possibly to shorter limits than the services have. */
    evbus *bus = evbus_open_env(NULL, "bus.role=observer log.stderr=yes");
    evbus_queue *queue = evbus_queue_open(bus, "full=lag"); /* bounded, and loses nothing */
    where_to_begin(path, option, sizeof option);
    evbus_sub *gaps = evbus_queue_subscribe(queue, "evbus.gap", NULL, 0); /* reports lost events */
    evbus_sub *sub = evbus_queue_subscribe(queue, ">", option, 0);
    int rc = gaps && sub && evbus_wait_connected(bus, TIMEOUT_MS) == 0 ? 0 : 1;
    if (rc == 0 && find_end(bus, end, sizeof end) != 0)
        rc = 1;
    if (rc != 0)
        fprintf(stderr, "%s\n", evbus_last_error());
    int at_end = !end[0] || strcmp(option + strlen("from="), end) == 0;
    while (rc == 0 && evbus_queue_next(queue, at_end ? IDLE_MS : TIMEOUT_MS, &event, NULL) == 1) {
        const char *position = evbus_event_position(event), *data = evbus_event_data(event, NULL);
        printf("%s %s %s\n", position ? position : "-", evbus_event_type(event), data ? data : "-");
        rc = fflush(stdout) != 0 || ferror(stdout); /* a crash would lose buffered output */
        if (rc == 0)
            rc = note(path, position);
        else
            perror("standard output");
        at_end = at_end || (position && strcmp(position, end) == 0);
        evbus_event_unref(event);
    }
    if (rc == 0 && !at_end && evbus_mode(bus) == EVBUS_MODE_DEGRADED) {
        fprintf(stderr, "the replay is incomplete: Redis is unreachable\n");
        rc = 1;
    }
    evbus_unsubscribe(sub);
    evbus_unsubscribe(gaps);
    evbus_queue_free(queue);
    evbus_free(bus);
    return rc;
}
