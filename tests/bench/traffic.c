/* traffic.c - see traffic.h. */
#include "traffic.h"
#include "probe.h"
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define MAX_TYPES    1000
#define MAX_EVENTS   (1 << 28)
#define WINDOW_BYTES (32 << 20)
#define PATIENCE_MS  20000 /* for events that were published and have not arrived */
#define TICK_NS      1000000
#define STRIDE       64 /* events between looks at the clock and the window */
#define NUMBER_AT    6  /* after {"n":" */
#define NUMBER_WIDTH 10
#define NUMBER_END   (NUMBER_AT + NUMBER_WIDTH)

struct phase { /* in memory that both processes share */
    int64_t first, start_ns, length_ns;
    double per_tick; /* 0: full speed */
    _Atomic int64_t published, received;
};

static struct traffic traffic = {.types = 1, .size = PROBE_DATA, .ms = 1500};
static char types[MAX_TYPES][24];
static struct phase *phase;
static int start[2], done[2]; /* gates: to the publisher, and back */

static struct {
    int publisher; /* its pid */
    char *expected;
    unsigned char *seen; /* one bit per event */
    int64_t of_key[TRAFFIC_KEYS];
    double *latencies_us; /* of the paced phase */
} receiver;

static void *allocate(size_t count, size_t size)
{
    void *memory = calloc(count, size);
    if (!memory)
        probe_fail("out of memory");
    return memory;
}

const struct traffic *traffic_parse(char **words)
{
    const char *ms = getenv("BENCH_MS");
    if (ms && *ms)
        traffic.ms = atoi(ms);
    for (traffic.words = words; *words; words++) {
        if (!strncmp(*words, "types=", 6))
            traffic.types = atoi(*words + 6);
        else if (!strncmp(*words, "size=", 5))
            traffic.size = atoi(*words + 5);
        else if (!strcmp(*words, "jobs=exact"))
            traffic.jobs = TRAFFIC_EXACT;
        else if (!strcmp(*words, "jobs=pattern"))
            traffic.jobs = TRAFFIC_PATTERNED;
        else if (!strcmp(*words, "jobs=ordered"))
            traffic.jobs = TRAFFIC_ORDERED;
        else if (!strchr(*words, '.') || !strchr(*words, '='))
            probe_fail("unknown word \"%s\": see tests/bench/traffic.h", *words);
    }
    if (traffic.types < 1 || traffic.types > MAX_TYPES || traffic.size < 32 ||
        traffic.size > WINDOW_BYTES / STRIDE || traffic.ms < 10 || traffic.ms > 20000)
        probe_fail("use types=1..%d, size=32..%d and BENCH_MS=10..20000", MAX_TYPES,
                   WINDOW_BYTES / STRIDE);
    if (traffic.jobs == TRAFFIC_EXACT && traffic.types > 1)
        probe_fail("jobs=exact has one type: use jobs=pattern");
    for (int i = 0; i < traffic.types; i++)
        snprintf(types[i], sizeof types[i], "task.kind%d", i);
    return &traffic;
}

const char *traffic_type(int64_t number)
{
    return types[number % traffic.types];
}

char *traffic_data(int size)
{
    char *data = allocate((size_t)size + 1, 1);
    int head = sprintf(data, "{\"n\":\"%0*d\",\"pad\":\"", NUMBER_WIDTH, 0);
    memset(data + head, 'x', (size_t)(size - head));
    data[size - 2] = '"';
    data[size - 1] = '}';
    return data;
}

void traffic_number(char *data, int64_t number)
{
    for (int at = NUMBER_END - 1; at >= NUMBER_AT; at--, number /= 10)
        data[at] = (char)('0' + number % 10);
}

static int64_t due_ns(int64_t number)
{
    return phase->start_ns + (int64_t)((double)(number - phase->first) / phase->per_tick) * TICK_NS;
}

static int64_t paced_count(void)
{
    return 1 + (int64_t)(phase->per_tick * (double)phase->length_ns / TICK_NS);
}

/* Waits until this event may be published. False: the phase is over. */
static bool await_turn(int64_t number)
{
    int64_t index = number - phase->first, window = WINDOW_BYTES / traffic.size;
    if (phase->per_tick > 0) {
        if (index == paced_count())
            return false;
        if (index > 0 && due_ns(number) != due_ns(number - 1))
            probe_sleep_until_ns(due_ns(number));
    }
    if (index % STRIDE != 0)
        return true;
    if (window > TRAFFIC_WINDOW)
        window = TRAFFIC_WINDOW;
    for (int left = PATIENCE_MS; number - phase->received >= window; left--) {
        if (left == 0)
            probe_fail("only %lld of %lld events arrived", (long long)phase->received,
                       (long long)number);
        probe_sleep_ms(1);
    }
    return phase->per_tick > 0 || index == 0 || probe_now_ns() < phase->start_ns + phase->length_ns;
}

static _Noreturn void publish_all(const struct traffic_publisher *publisher)
{
    char *data = traffic_data(traffic.size);
    void *handle = publisher->open();
    for (int64_t number = 0;;) { /* until the receiver ends this process */
        probe_gate_go(done);
        probe_gate_await(start);
        for (; await_turn(number); number++) {
            traffic_number(data, number);
            publisher->publish(handle, traffic_type(number), data, number);
        }
        publisher->finish(handle, number);
        phase->published = number;
    }
}

void traffic_begin(const struct traffic_publisher *publisher)
{
    phase = mmap(NULL, sizeof *phase, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (phase == MAP_FAILED)
        probe_fail("out of memory");
    probe_gate_init(start);
    probe_gate_init(done);
    receiver.publisher = probe_fork();
    if (receiver.publisher == 0)
        publish_all(publisher);
    close(done[1]); /* so that the publisher's death is noticed */
    receiver.expected = traffic_data(traffic.size);
    receiver.seen = allocate(MAX_EVENTS / 8, 1);
}

static bool in_order(int64_t number)
{
    if (traffic.jobs == TRAFFIC_ORDERED)
        return number / TRAFFIC_KEYS == receiver.of_key[number % TRAFFIC_KEYS]++;
    return traffic.jobs != TRAFFIC_EVENTS || number == phase->received;
}

void traffic_received(const char *data, size_t length)
{
    if (length != (size_t)traffic.size)
        probe_fail("an event has %zu bytes instead of %d", length, traffic.size);
    int64_t number = 0;
    for (int at = NUMBER_AT; at < NUMBER_END; at++)
        number = number * 10 + (data[at] - '0');
    memcpy(receiver.expected + NUMBER_AT, data + NUMBER_AT, NUMBER_WIDTH);
    if (number < 0 || number >= MAX_EVENTS || memcmp(data, receiver.expected, length) != 0)
        probe_fail("an event was changed: %.32s", data);
    if (receiver.seen[number / 8] >> number % 8 & 1)
        probe_fail("event %lld arrived twice", (long long)number);
    if (!in_order(number))
        probe_fail("event %lld arrived out of order", (long long)number);
    receiver.seen[number / 8] |= (unsigned char)(1 << number % 8);
    if (phase->per_tick > 0 && number - phase->first < paced_count())
        receiver.latencies_us[number - phase->first] =
            (double)(probe_now_ns() - due_ns(number)) / 1000;
    phase->received++;
}

/* Returns the number of its events. */
static double run_phase(int ms, double per_tick)
{
    phase->first = phase->published;
    phase->length_ns = ms * 1000000LL;
    phase->per_tick = per_tick;
    if (per_tick > 0)
        receiver.latencies_us = allocate((size_t)paced_count(), sizeof(double));
    phase->start_ns = probe_now_ns();
    probe_gate_go(start);
    probe_gate_await(done);
    for (int left = PATIENCE_MS; phase->received != phase->published; left--) {
        if (left == 0)
            probe_fail("only %lld of %lld events arrived", (long long)phase->received,
                       (long long)phase->published);
        probe_sleep_ms(1);
    }
    return (double)(phase->published - phase->first);
}

int64_t traffic_measure(double (*server_cpu_ns)(void))
{
    probe_gate_await(done);
    run_phase(traffic.ms / 8, 0);
    double server = server_cpu_ns();
    int64_t publisher = probe_pid_cpu_ns(receiver.publisher), own = probe_cpu_ns();
    double count = run_phase(traffic.ms, 0);
    double ns = (double)(probe_now_ns() - phase->start_ns) / count;
    probe_report("ns", ns);
    probe_report("receiver_ns", (double)(probe_cpu_ns() - own) / count);
    probe_report("publisher_ns",
                 (double)(probe_pid_cpu_ns(receiver.publisher) - publisher) / count);
    probe_report("server_ns", (server_cpu_ns() - server) / count);
    count = run_phase(traffic.ms * 2 / 3, TICK_NS / ns / 2);
    probe_report("p99_us", probe_quantile(receiver.latencies_us, (int)count, 0.99));
    probe_kill(receiver.publisher);
    return phase->published;
}
