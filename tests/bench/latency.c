/* latency.c - see latency.h. */
#include "latency.h"
#include "probe.h"
#include <stdatomic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum { INTERVAL_MS = 10, WARM_UP = 10, MAX_MS = 20000 };
enum { MAX_MESSAGES = WARM_UP + MAX_MS / INTERVAL_MS };

static struct {
    int64_t sent_ns[MAX_MESSAGES];
    double took_us[MAX_MESSAGES];
    atomic_int arrived;
} * shared;

void latency_arrived(const char *data, size_t length)
{
    int64_t now_ns = probe_now_ns();
    int number = shared->arrived;
    char expected[PROBE_DATA + 1];
    probe_data(expected, number);
    if (length != PROBE_DATA || memcmp(data, expected, length) != 0)
        probe_fail("message %d is missing or was changed", number);
    shared->took_us[number] = (double)(now_ns - shared->sent_ns[number]) / 1000;
    shared->arrived++;
}

static int choose(const char *word, const char *const *choices)
{
    for (int i = 0; word && choices[i]; i++)
        if (!strcmp(word, choices[i]))
            return i;
    probe_fail("use the words event|job|request and idle|busy");
}

static int message_count(void)
{
    const char *text = getenv("BENCH_MS");
    int ms = text && *text ? atoi(text) : 1500;
    if (ms < INTERVAL_MS || ms > MAX_MS)
        probe_fail("use BENCH_MS=%d..%d", INTERVAL_MS, MAX_MS);
    return WARM_UP + ms / INTERVAL_MS;
}

static int start_receiver(const struct latency_system *system, enum latency_kind kind)
{
    int ready[2];
    probe_gate_init(ready);
    int pid = probe_fork();
    if (pid != 0) {
        close(ready[1]); /* so that the receiver's death is noticed */
        probe_gate_await(ready);
        return pid;
    }
    system->connect();
    system->subscribe(kind);
    probe_gate_go(ready);
    if (system->serve)
        system->serve(kind);
    for (;;)
        pause();
}

static int start_computing(void)
{
    int pid = probe_fork();
    if (pid != 0)
        return pid;
    for (;;)
        probe_now_ns();
}

/* Each message has its own offset, so that they do not keep step with the scheduler's ticks. */
static void send_all(const struct latency_system *system, enum latency_kind kind, int count)
{
    enum { OFFSET_STEP_US = 2473, OFFSETS_US = 4000 };
    int64_t start_ns = probe_now_ns();
    for (int64_t number = 0; number < count; number++) {
        char data[PROBE_DATA + 1];
        int64_t due_us = number * INTERVAL_MS * 1000 + number * OFFSET_STEP_US % OFFSETS_US;
        probe_data(data, number);
        probe_sleep_until_ns(start_ns + due_us * 1000);
        shared->sent_ns[number] = probe_now_ns();
        system->send(kind, data);
    }
    for (int left = LATENCY_WAIT_MS; shared->arrived < count; left--) {
        if (left == 0)
            probe_fail("only %d of %d messages arrived", shared->arrived, count);
        probe_sleep_ms(1);
    }
}

void latency_measure(const struct latency_system *system, char **words)
{
    enum latency_kind kind = choose(words[0], (const char *[]){"event", "job", "request", NULL});
    bool is_busy = choose(words[1], (const char *[]){"idle", "busy", NULL});
    int count = message_count();
    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (shared == MAP_FAILED)
        probe_fail("out of memory");
    probe_pin(PROBE_CLIENT_CORE);
    int receiver = start_receiver(system, kind);
    int computer = is_busy ? start_computing() : 0;
    system->connect();
    send_all(system, kind, count);
    if (is_busy)
        probe_kill(computer);
    probe_kill(receiver);
    probe_report("p50_us", probe_quantile(shared->took_us + WARM_UP, count - WARM_UP, 0.5));
    probe_report("p90_us", probe_quantile(shared->took_us + WARM_UP, count - WARM_UP, 0.9));
}
