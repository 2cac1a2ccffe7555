/* endings.c - the ways in which a C program ends; run.py has the expected results. */
#include <evbus.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

enum { EVENTS = 3, PATIENCE_MS = 60000 };

static sem_t started;

static void must(int succeeded)
{
    if (succeeded)
        return;
    fprintf(stderr, "%s\n", evbus_last_error());
    _exit(2);
}

static int print(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    puts("handled");
    return 0;
}

static int call_exit(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub, (void)event, (void)user;
    sem_wait(&started);
    exit(0);
}

static evbus *publish(evbus *bus, const char *options, evbus_event_fn handler)
{
    must(bus != NULL);
    must(!handler || evbus_subscribe(bus, "task", options, handler, NULL));
    for (int i = 0; i < EVENTS; i++)
        must(evbus_publish(bus, "task", NULL) >= 0);
    return bus;
}

static void end_by_close(void)
{
    evbus *bus = publish(evbus_open_env(NULL, NULL), "deliver=workers", print);
    must(evbus_close(bus, PATIENCE_MS) == 0);
    evbus_free(bus);
}

static void end_by_free(void)
{
    evbus_free(publish(evbus_open_env(NULL, NULL), "deliver=workers", print));
}

static void end_by_return(void)
{
    publish(evbus_default(), NULL, print);
}

static void end_unclosed(void)
{
    publish(evbus_open_env(NULL, NULL), NULL, NULL);
}

static void end_with_handler(void)
{
    publish(evbus_open_env(NULL, NULL), "deliver=workers", print);
}

static void end_after_fork(void)
{
    end_unclosed();
    int status = 0;
    must(fork() == 0 || (wait(&status) > 0 && status == 0));
}

static void exit_in_handler(evbus *bus, const char *options)
{
    sem_init(&started, 0, 0);
    publish(bus, options, call_exit);
    sem_post(&started);
    for (;;)
        pause();
}

static void end_in_handler(void)
{
    exit_in_handler(evbus_default(), NULL);
}

static void end_on_worker(void)
{
    exit_in_handler(evbus_open_env(NULL, NULL), "deliver=workers");
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(void);
    } endings[] = {
        {"close", end_by_close},           {"free", end_by_free},
        {"free_outage", end_by_free},      {"return", end_by_return},
        {"outage", end_by_return},         {"unclosed", end_unclosed},
        {"unclosed_outage", end_unclosed}, {"unclosed_handler", end_with_handler},
        {"fork", end_after_fork},          {"handler_exits", end_in_handler},
        {"worker_exits", end_on_worker},
    };
    for (size_t i = 0; argc == 2 && i < sizeof endings / sizeof *endings; i++) {
        if (strcmp(argv[1], endings[i].name) == 0) {
            endings[i].run();
            return 0;
        }
    }
    fprintf(stderr, "usage: %s ENDING\n", argv[0]);
    return 2;
}
