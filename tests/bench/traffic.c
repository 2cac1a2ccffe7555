/* traffic.c - see traffic.h. */
#include "traffic.h"
#include "probe.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#define MAX_TYPES    1000
#define MAX_THREADS  256
#define VARIANTS     61 /* of the data */
#define MAX_EVENTS   (1 << 28)
#define WINDOW_BYTES (32 << 20)
#define PATIENCE_MS  20000 /* for events that were published and have not arrived */
#define TICK_NS      1000000
#define STRIDE       64 /* events between looks at the clock and the window */
#define MEMBER_MAX   36
#define NUMBER_AT    6 /* after {"n":" */
#define NUMBER_WIDTH 10
#define NUMBER_END   (NUMBER_AT + NUMBER_WIDTH)

struct phase { /* in memory that both processes share */
    int64_t first, start_ns, length_ns;
    int64_t count;   /* 0: as many events as fit into its length */
    double per_tick; /* 0: full speed */
    _Atomic int64_t next, published, received;
};

static struct traffic traffic = {.types = 1, .size = PROBE_DATA, .ms = 1500, .publishers = 1};
static char types[MAX_TYPES][24];
static struct phase *phase;
static int start[2], done[2]; /* gates: to the publisher, and back */

static struct {
    int publisher; /* its pid */
    char *expected[VARIANTS];
    unsigned char *seen; /* one bit per event */
    int64_t of_key[TRAFFIC_KEYS];
    double *latencies_us; /* of the paced phase */
    void (*await_follow_ups)(void *user);
    void *user;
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
        else if (!strncmp(*words, "delay=", 6))
            traffic.delay_ms = atoi(*words + 6);
        else if (!strncmp(*words, "publishers=", 11))
            traffic.publishers = atoi(*words + 11);
        else if (!strncmp(*words, "backlog=", 8))
            traffic.backlog = atoi(*words + 8);
        else if (!strncmp(*words, "rate=", 5))
            traffic.rate = atoi(*words + 5);
        else if (!strncmp(*words, "groups=", 7))
            traffic.groups = atoi(*words + 7);
        else if (!strcmp(*words, "jobs=claimed"))
            traffic.jobs = TRAFFIC_CLAIMED;
        else if (!strcmp(*words, "jobs=exact"))
            traffic.jobs = TRAFFIC_EXACT;
        else if (!strcmp(*words, "jobs=chained"))
            traffic.jobs = TRAFFIC_CHAINED;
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
    if (traffic.publishers < 1 || traffic.publishers > MAX_THREADS || traffic.delay_ms < 0 ||
        traffic.backlog < 0 || (traffic.backlog && traffic.jobs) ||
        (traffic.publishers > 1 && traffic.jobs == TRAFFIC_ORDERED))
        probe_fail("use publishers=1..%d; jobs=ordered has one, and backlog= has no jobs",
                   MAX_THREADS);
    if (traffic.rate < 0 || traffic.groups < 0 || traffic.groups > TRAFFIC_GROUPS)
        probe_fail("use a positive rate= and groups=0..%d", TRAFFIC_GROUPS);
    if ((traffic.jobs == TRAFFIC_EXACT || traffic.jobs == TRAFFIC_CHAINED) && traffic.types > 1)
        probe_fail("jobs=exact and jobs=chained have one type: use jobs=pattern");
    for (int i = 0; i < traffic.types; i++)
        snprintf(types[i], sizeof types[i], "task.kind%d", i);
    return &traffic;
}

const char *traffic_type(int64_t number)
{
    return types[number % traffic.types];
}

static unsigned next_random(unsigned *state, unsigned below)
{
    *state = *state * 1664525 + 1013904223;
    return (*state >> 8) % below;
}

static void fill_text(char *text, int length, unsigned *state)
{
    static const char letters[] = "aeioubcdfghklmnprstvwy ";
    for (int i = 0; i < length; i++)
        text[i] = letters[next_random(state, sizeof letters - 1)];
}

/* Writes one member of an object, of fewer than MEMBER_MAX bytes. */
static int write_member(char *out, int index, unsigned *state)
{
    char text[20] = "";
    unsigned number = next_random(state, 1000000);
    fill_text(text, 4 + (int)next_random(state, sizeof text - 4), state);
    switch (next_random(state, 4)) {
    case 0:
        return sprintf(out, "\"price%d\":%u.%02u,", index, number / 100, number % 100);
    case 1:
        return sprintf(out, "\"items%d\":[%u,%u,true],", index, number, number % 97);
    case 2:
        return sprintf(out, "\"user%d\":{\"id\":%u},", index, number);
    default:
        return sprintf(out, "\"name%d\":\"%s\",", index, text);
    }
}

char *traffic_data(int size, int variant)
{
    char *data = allocate((size_t)size + 1, 1);
    unsigned state = (unsigned)variant * 2654435761u;
    int at = sprintf(data, "{\"n\":\"%0*d\",", NUMBER_WIDTH, 0);
    for (int index = 0; at + MEMBER_MAX + (int)sizeof "\"note\":\"\"}" <= size; index++)
        at += write_member(data + at, index, &state);
    at += sprintf(data + at, "\"note\":\"");
    fill_text(data + at, size - 2 - at, &state);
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

/* Whether the phase has another event. A number that has been taken is always published. */
static bool take_number(int64_t *number)
{
    *number = phase->next;
    do {
        int64_t index = *number - phase->first;
        if (phase->count ? index == phase->count
                         : index > 0 && index % STRIDE == 0 &&
                               probe_now_ns() >= phase->start_ns + phase->length_ns)
            return false;
    } while (!atomic_compare_exchange_weak(&phase->next, number, *number + 1));
    return true;
}

/* Waits until this event may be published. */
static void await_turn(int64_t number)
{
    int64_t window = WINDOW_BYTES / traffic.size;
    if (phase->per_tick > 0 && (traffic.publishers > 1 || due_ns(number) != due_ns(number - 1)))
        probe_sleep_until_ns(due_ns(number));
    if ((number - phase->first) % STRIDE != 0 || traffic.backlog)
        return;
    if (window > TRAFFIC_WINDOW)
        window = TRAFFIC_WINDOW;
    for (int left = PATIENCE_MS; number - phase->received >= window; left--) {
        if (left == 0)
            probe_fail("only %lld of %lld events arrived", (long long)phase->received,
                       (long long)number);
        probe_sleep_ms(1);
    }
}

struct sender { /* one connection of the publishing process */
    const struct traffic_publisher *publisher;
    void *handle;
    char *data[VARIANTS];
    int64_t total;
    pthread_t thread;
};

static void *publish_phase(void *user)
{
    struct sender *sender = user;
    for (int64_t number; take_number(&number); sender->total++) {
        char *data = sender->data[number % VARIANTS];
        await_turn(number);
        traffic_number(data, number);
        sender->publisher->publish(sender->handle, traffic_type(number), data, number);
    }
    sender->publisher->finish(sender->handle, sender->total);
    return NULL;
}

static _Noreturn void publish_all(const struct traffic_publisher *publisher)
{
    static struct sender senders[MAX_THREADS];
    for (int i = 0; i < traffic.publishers; i++) {
        senders[i].publisher = publisher;
        senders[i].handle = publisher->open();
        for (int variant = 0; variant < VARIANTS; variant++)
            senders[i].data[variant] = traffic_data(traffic.size, variant);
    }
    for (;;) { /* until the receiver ends this process */
        probe_gate_go(done);
        probe_gate_await(start);
        for (int i = 0; i < traffic.publishers; i++)
            if (pthread_create(&senders[i].thread, NULL, publish_phase, &senders[i]) != 0)
                probe_fail("a publisher's thread cannot be started");
        for (int i = 0; i < traffic.publishers; i++)
            pthread_join(senders[i].thread, NULL);
        phase->published = phase->next;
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
    for (int variant = 0; variant < VARIANTS; variant++)
        receiver.expected[variant] = traffic_data(traffic.size, variant);
    receiver.seen = allocate(MAX_EVENTS / 8, 1);
}

static bool in_order(int64_t number)
{
    if (traffic.jobs == TRAFFIC_ORDERED)
        return number / TRAFFIC_KEYS == receiver.of_key[number % TRAFFIC_KEYS]++;
    return traffic.jobs != TRAFFIC_EVENTS || traffic.publishers > 1 || number == phase->received;
}

void traffic_received(const char *data, size_t length)
{
    if (length != (size_t)traffic.size)
        probe_fail("an event has %zu bytes instead of %d", length, traffic.size);
    int64_t number = 0;
    for (int at = NUMBER_AT; at < NUMBER_END; at++)
        number = number * 10 + (data[at] - '0');
    char *expected = receiver.expected[number > 0 ? number % VARIANTS : 0];
    memcpy(expected + NUMBER_AT, data + NUMBER_AT, NUMBER_WIDTH);
    if (number < 0 || number >= MAX_EVENTS || memcmp(data, expected, length) != 0)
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

static void publish_for(int ms, double per_tick)
{
    phase->first = phase->published;
    phase->length_ns = ms * 1000000LL;
    phase->per_tick = per_tick;
    phase->count = per_tick > 0 ? paced_count() : traffic.backlog;
    if (per_tick > 0)
        receiver.latencies_us = allocate((size_t)paced_count(), sizeof(double));
    phase->start_ns = probe_now_ns();
    probe_gate_go(start);
    probe_gate_await(done);
}

/* Returns the number of the phase's events. */
static double await_receipts(void)
{
    for (int left = PATIENCE_MS; phase->received != phase->published; left--) {
        if (left == 0)
            probe_fail("only %lld of %lld events arrived", (long long)phase->received,
                       (long long)phase->published);
        probe_sleep_ms(1);
    }
    if (traffic.jobs == TRAFFIC_CHAINED)
        receiver.await_follow_ups(receiver.user);
    return (double)(phase->published - phase->first);
}

static double run_phase(int ms, double per_tick)
{
    publish_for(ms, per_tick);
    return await_receipts();
}

void traffic_prepare(void)
{
    probe_gate_await(done);
    if (traffic.backlog)
        publish_for(0, 0);
    phase->start_ns = probe_now_ns();
}

int64_t traffic_measure(double (*server_cpu_ns)(void), void (*await_follow_ups)(void *), void *user)
{
    receiver.await_follow_ups = await_follow_ups;
    receiver.user = user;
    double per_tick = traffic.rate * (TICK_NS / 1e9);
    if (!traffic.backlog)
        run_phase(traffic.ms / 8, per_tick);
    double server = server_cpu_ns();
    int64_t publisher = probe_pid_cpu_ns(receiver.publisher), own = probe_cpu_ns();
    double count = traffic.backlog ? await_receipts() : run_phase(traffic.ms, per_tick);
    double ns = (double)(probe_now_ns() - phase->start_ns) / count;
    probe_report("ns", ns);
    probe_report("receiver_ns", (double)(probe_cpu_ns() - own) / count);
    probe_report("publisher_ns",
                 (double)(probe_pid_cpu_ns(receiver.publisher) - publisher) / count);
    probe_report("server_ns", (server_cpu_ns() - server) / count);
    if (!traffic.backlog && !traffic.rate) {
        count = run_phase(traffic.ms * 2 / 3, TICK_NS / ns / 2);
        probe_report("p99_us", probe_quantile(receiver.latencies_us, (int)count, 0.99));
    }
    probe_kill(receiver.publisher);
    return phase->published;
}
