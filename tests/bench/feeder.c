/*
 * feeder.c - the CPU time that a receiver in another language spends per event.
 *   feeder burst|steady PROGRAM [ARGUMENT...]
 * The receiver connects to 127.0.0.1:$BENCH_PORT, decodes the data of each task.created, and writes
 * one byte when it is subscribed and one after every STEP events. At most two steps are in flight,
 * which fits a backlog of the default size.
 */
#include "probe.h"
#include <evbus.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { STEP = 500 };

static const struct pace {
    const char *name;
    int warm_steps, steps;
    int interval_ns; /* between events */
} paces[] = {{"burst", 40, 120, 0}, {"steady", 40, 20, 100000}};

static int start_receiver(char **argv, int *progress)
{
    int fds[2];
    probe_gate_init(fds);
    int pid = probe_fork();
    if (pid == 0) {
        probe_pin(PROBE_CLIENT_CORE);
        dup2(fds[1], STDOUT_FILENO);
        execvp(argv[0], argv);
        probe_fail("%s cannot be run", argv[0]);
    }
    close(fds[1]);
    *progress = fds[0];
    return pid;
}

static void await_step(int progress)
{
    char byte;
    if (read(progress, &byte, 1) != 1)
        probe_fail("the receiver has ended");
}

static evbus *open_publisher(void)
{
    evbus_config *config = evbus_config_new();
    evbus_config_set(config, "redis.host", "127.0.0.1");
    evbus_config_set(config, "history.enabled", "no");
    int rc = evbus_config_set(config, "redis.port", getenv("BENCH_PORT"));
    evbus *bus = rc == 0 ? evbus_open(config) : NULL;
    evbus_config_free(config);
    if (evbus_wait_connected(bus, 5000) != 0)
        probe_fail("no Redis at BENCH_PORT: %s", evbus_last_error());
    return bus;
}

static void sleep_until(int64_t ns)
{
    struct timespec until = {ns / 1000000000, ns % 1000000000};
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
}

static void feed(evbus *bus, int progress, int steps, int interval_ns)
{
    char data[PROBE_DATA + 1];
    int length = snprintf(data, sizeof data, "{\"id\":17,\"state\":\"running\",\"note\":\"");
    memset(data + length, 'x', (size_t)(PROBE_DATA - length));
    memcpy(data + PROBE_DATA - 2, "\"}", 3);
    int64_t due_ns = probe_now_ns();
    for (int step = 0; step < steps; step++) {
        for (int i = 0; i < STEP; i++) {
            if (evbus_publish(bus, PROBE_TYPE, data) < 0)
                probe_fail("%s", evbus_last_error());
            if (interval_ns)
                sleep_until(due_ns += interval_ns);
        }
        if (step > 0)
            await_step(progress);
    }
    await_step(progress);
}

int main(int argc, char **argv)
{
    if (argc < 3)
        probe_fail("usage: feeder burst|steady PROGRAM [ARGUMENT...]");
    const struct pace *pace = &paces[strcmp(argv[1], paces[0].name) != 0];
    int progress, pid = start_receiver(argv + 2, &progress);
    probe_pin(PROBE_SERVER_CORE);
    evbus *bus = open_publisher();
    await_step(progress);
    feed(bus, progress, pace->warm_steps, 0);
    int64_t before_ns = probe_pid_cpu_ns(pid);
    feed(bus, progress, pace->steps, pace->interval_ns);
    probe_report("cpu_ns", (double)(probe_pid_cpu_ns(pid) - before_ns) / (pace->steps * STEP));
    probe_kill(pid);
    evbus_free(bus);
    return 0;
}
