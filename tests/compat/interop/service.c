/*
 * service.c - a service for the dashboard's test, configured by the environment. SIGINT closes its
 * bus. Its arguments are triples:
 *
 *     publish TYPE DATA                         20 times a second
 *     handle|fail|error|hang PATTERN OPTIONS    fail rejects the event; error returns -1
 *     nack PATTERN OPTIONS                      fails with a reason
 *     flaky PATTERN OPTIONS                     fails one call in 50
 *     once PATTERN OPTIONS                      unsubscribes as soon as it has a backlog
 */
#include <evbus.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int handle(evbus_sub *sub, evbus_event *event, void *user)
{
    static atomic_int calls;
    if (strcmp(user, "flaky") == 0)
        return ++calls % 50 == 0 ? -1 : 0;
    const char *reason = evbus_event_field(event, "error");
    if (strcmp(user, "nack") == 0)
        return evbus_event_fail(event, -1, reason ? reason : "no stock");
    if (strcmp(user, "once") == 0) {
        while (evbus_sub_stat(sub, "queued") < 2)
            usleep(1000);
        evbus_unsubscribe(sub);
        return 0;
    }
    while (strcmp(user, "hang") == 0)
        pause();
    if (strcmp(user, "fail") != 0)
        return strcmp(user, "error") == 0 ? -1 : 0;
    evbus_event_reject(event, reason ? reason : "card declined");
    return 0;
}

static volatile sig_atomic_t is_stopped;

static void on_signal(int number)
{
    is_stopped = number;
}

int main(int argc, char **argv)
{
    signal(SIGINT, on_signal);
    evbus_config *config = evbus_config_new();
    evbus *bus = evbus_config_load_env(config, NULL) < 0 ? NULL : evbus_open(config);
    int rc = bus ? evbus_wait_connected(bus, 20000) : -1;
    for (int i = 1; rc >= 0 && i + 2 < argc; i += 3) {
        if (strcmp(argv[i], "publish") == 0)
            continue;
        evbus_sub *sub = evbus_subscribe(bus, argv[i + 1], argv[i + 2], handle, argv[i]);
        rc = sub ? evbus_sub_wait(sub, 20000) : -1;
    }
    fprintf(stderr, "%s\n", rc < 0 ? evbus_last_error() : "ready");
    while (rc >= 0 && usleep(50000) == 0 && !is_stopped)
        for (int i = 1; i + 2 < argc; i += 3)
            if (strcmp(argv[i], "publish") == 0)
                evbus_publish(bus, argv[i + 1], argv[i + 2]);
    evbus_close(bus, 5000);
    evbus_free(bus);
    evbus_config_free(config);
    return rc < 0;
}
