/*
 * queue_poll.c - a program with a poll(2) loop of its own. Lines "TYPE JSON" from stdin are
 * published; what the bus has is printed, in this thread. Settings come from the environment: with
 * EVBUS_REDIS_URL set, two of these talk to each other.
 */
#include <evbus.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static void publish_line(evbus *bus, char *line)
{
    char *json = strchr(line, ' ');
    if (json)
        *json++ = '\0';
    if (evbus_publish(bus, line, json) < 0)
        fprintf(stderr, "%s: %s\n", line, evbus_last_error());
}

struct line {
    char text[4096];
    size_t length; /* sizeof text: the line is too long */
};

/* Adds a character to the line. A newline publishes the line. */
static void add_input(evbus *bus, struct line *line, char c)
{
    if (c != '\n') {
        if (line->length < sizeof line->text)
            line->text[line->length++] = c;
        return;
    }
    if (line->length == sizeof line->text) {
        fprintf(stderr, "skipped a line that is too long\n");
    } else if (line->length > 0) {
        line->text[line->length] = '\0';
        publish_line(bus, line->text);
    }
    line->length = 0;
}

static void print_waiting(evbus_queue *queue)
{
    evbus_event *event;
    int64_t left = evbus_queue_stat(queue, "queued"); /* new events must not starve the loop */
    while (left-- > 0 && evbus_queue_next(queue, 0, &event, NULL) == 1) {
        const char *data = evbus_event_data(event, NULL);
        printf("%s %s\n", evbus_event_type(event), data ? data : "");
        evbus_event_unref(event);
    }
    fflush(stdout);
}

static void serve(evbus *bus, evbus_queue *queue)
{
    char text[4096];
    struct line line = {.length = 0};
    struct pollfd fds[] = {{.fd = evbus_queue_fd(queue), .events = POLLIN},
                           {.fd = STDIN_FILENO, .events = POLLIN}};
    for (;;) {
        if (poll(fds, 2, -1) < 0 && errno != EINTR)
            return;
        if (fds[0].revents)
            print_waiting(queue);
        if (!fds[1].revents)
            continue;
        ssize_t n = read(STDIN_FILENO, text, sizeof text);
        if (n == 0)
            add_input(bus, &line, '\n'); /* the last line may lack its newline */
        if (n <= 0)
            return;
        for (ssize_t i = 0; i < n; i++)
            add_input(bus, &line, text[i]);
    }
}

/* Makes reading fail, so that the program ends normally and sends its remaining events. */
static void on_sigterm(int number)
{
    (void)number;
    dup2(open("/dev/null", O_WRONLY), STDIN_FILENO);
}

int main(void)
{
    signal(SIGTERM, on_sigterm);
    evbus *bus = evbus_open_env(NULL, "log.stderr=yes");
    evbus_queue *queue = evbus_queue_open(bus, "size=10000 full=drop-oldest");
    evbus_sub *sub = evbus_queue_subscribe(queue, ">", NULL, 0);
    if (sub)
        serve(bus, queue);
    int rc = !sub || evbus_flush(bus, 30000) < 0; /* fails unless Redis has all events */
    if (rc)
        fprintf(stderr, "%s\n", evbus_last_error());
    print_waiting(queue);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    evbus_free(bus);
    return rc;
}
