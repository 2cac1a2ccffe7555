/*
 * ask.c - request-reply. The first two forms use the Redis that EVBUS_REDIS_URL names.
 *
 *   ask serve      answers requests until its standard input ends, or it gets SIGTERM
 *   ask TEXT...    sends each text as a request, and prints the reply
 *   ask            does both in one process, without Redis
 *
 * ASK_TIMEOUT_MS limits each wait; the default is 5000. This is an interactive demonstration. For a
 * service, start from service.c.
 */
#include <ctype.h>
#include <evbus.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static int timeout_ms = 5000;
static evbus_sub *responder; /* main() releases it after closing */

/* Replies to text.upper with the text in capitals, or with an error if it is empty or too long. */
static int on_request(evbus_sub *sub, evbus_event *request, void *user)
{
    evbus *bus = user;
    char text[256];
    size_t length = 0;
    const char *data = evbus_event_data(request, &length);
    (void)sub;
    if (evbus_event_deadline_ms(request) == 0)
        return 0; /* a plain event, not a request */
    if (length == 0 || length > sizeof text)
        return evbus_reply_error(bus, request, length ? "too long a text" : "no text");
    for (size_t i = 0; i < length; i++)
        text[i] = (char)toupper((unsigned char)data[i]);
    evbus_event *reply = evbus_event_new("text.is");
    int rc = evbus_event_set_bytes(reply, text, length);
    if (rc == 0)
        rc = evbus_reply(bus, request, reply);
    evbus_event_unref(reply);
    return rc;
}

/* Sends a request, and prints the reply or the error. */
static int ask(evbus *bus, const char *text)
{
    evbus_event *request = evbus_event_new("text.upper");
    int rc = evbus_event_set_bytes(request, text, strlen(text));
    evbus_event *reply = rc < 0 ? NULL : evbus_request(bus, request, timeout_ms);
    const char *answer = reply ? evbus_event_data(reply, NULL) : NULL;
    if (reply)
        printf("%s\n", answer ? answer : "");
    else
        printf("%s: %s\n", evbus_strerror(evbus_last_code()), evbus_last_error());
    evbus_event_unref(request);
    evbus_event_unref(reply);
    return reply ? 0 : 1;
}

static int ask_all(evbus *bus, char **texts)
{
    int failed = 0;
    for (; *texts; texts++)
        failed |= ask(bus, *texts);
    return failed;
}

/* Makes reading fail, so that the program ends normally and sends its remaining events. */
static void on_sigterm(int number)
{
    (void)number;
    dup2(open("/dev/null", O_WRONLY), STDIN_FILENO);
}

static int input_has_ended(void)
{
    char text[256];
    struct pollfd input = {.fd = STDIN_FILENO, .events = POLLIN};
    return poll(&input, 1, 0) == 1 && read(STDIN_FILENO, text, sizeof text) <= 0;
}

static int serve(evbus *bus, char **unused)
{
    (void)unused;
    signal(SIGTERM, on_sigterm);
    responder = evbus_subscribe(bus, "text.upper", NULL, on_request, bus);
    int rc = responder ? evbus_sub_wait(responder, 0) : -1;
    while (rc == EVBUS_ETIMEDOUT) { /* an unreachable Redis only delays the subscription */
        if (input_has_ended())
            return 0;
        rc = evbus_sub_wait(responder, 100);
    }
    puts(rc == 0 ? "serving" : evbus_last_error());
    fflush(stdout);
    while (rc == 0 && getchar() != EOF)
        continue;
    return rc != 0;
}

static int both(evbus *bus, char **unused)
{
    (void)unused;
    responder = evbus_subscribe(bus, "text.upper", NULL, on_request, bus);
    return ask(bus, "hello");
}

int main(int argc, char **argv)
{
    int (*work)(evbus * bus, char **texts) = argc == 1                       ? both
                                             : strcmp(argv[1], "serve") == 0 ? serve
                                                                             : ask_all;
    if (argc > 1 && strcmp(argv[1], "--help") == 0) {
        fprintf(stderr, "usage: ask [serve | TEXT...]\n");
        return 2;
    }
    const char *limit = getenv("ASK_TIMEOUT_MS");
    if (limit)
        timeout_ms = atoi(limit);
    const char *settings = "log.stderr=yes";
    evbus *bus = work == both ? evbus_open_url("", settings) : evbus_open_env(NULL, settings);
    if (!bus || (work == ask_all && evbus_wait_connected(bus, timeout_ms) != 0)) {
        fprintf(stderr, "%s\n", evbus_last_error());
        evbus_free(bus);
        return 1;
    }
    int failed = work(bus, argv + 1);
    if (evbus_close(bus, timeout_ms) < 0) { /* sends the last reply */
        fprintf(stderr, "%s\n", evbus_last_error());
        failed = 1;
    }
    if (responder)
        evbus_unsubscribe(responder);
    evbus_free(bus);
    return failed;
}
