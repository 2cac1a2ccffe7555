/*
 * traffic.h - end to end: one process publishes numbered events and another receives them. Both
 * share one core, and the server has the other. Every system's program takes the same words:
 *   types=N                      event types, published in turn (default 1)
 *   size=N                       bytes of varied JSON (default 128)
 *   jobs=exact|pattern|ordered   acknowledged jobs; ordered: by TRAFFIC_KEYS keys
 *   jobs=claimed                 events under claim=; for NATS, the same as jobs=exact
 *   jobs=chained                 as jobs=exact, and each job publishes its data again as a follow-up.
 *                                The job is acknowledged when the server has confirmed that
 *   delay=MS                     round trip between the receiver and the server (delay.h)
 *   publishers=N                 N connections, each of which awaits every confirmation
 *   backlog=N                    a durable subscription catches up on N stored events. There is one
 *                                phase, from subscribing to the last receipt, and no latency
 *   rate=N                       N events per second instead of full speed, and no latency
 *   groups=N                     libevbus only: the receiver also joins N pattern groups that match
 *                                none of the events
 *   NAME.NAME=VALUE              a setting of libevbus, such as publish.coalesce=yes
 *
 * A run has three phases: a warm-up, BENCH_MS (default 1500) at full speed, and two thirds of that
 * time at half the measured rate. It fails unless every event arrives once, unchanged, and in order
 * where order is promised. It reports:
 *   ns         time per event, from the first publish to the last receipt and confirmation
 *   server_ns, publisher_ns, receiver_ns
 *              CPU time per event at full speed
 *   p99_us     latency at half load. Events are due in one burst per millisecond, and latency
 *              counts from that time, so a publisher that falls behind hides nothing
 */
#ifndef BENCH_TRAFFIC_H
#define BENCH_TRAFFIC_H
#include <stddef.h>
#include <stdint.h>

#define TRAFFIC_PATTERN     "task.*" /* matches all types */
#define TRAFFIC_FOLLOW_UP   "result.done"
#define TRAFFIC_KEYS        1000
#define TRAFFIC_GROUPS      100
#define TRAFFIC_WINDOW      20000 /* most events that are published and not yet received */
/* Every server retains as much as the default history does. */
#define TRAFFIC_KEPT_EVENTS 1000000
#define TRAFFIC_KEPT_BYTES  (256 << 20)

enum traffic_jobs {
    TRAFFIC_EVENTS,
    TRAFFIC_EXACT,
    TRAFFIC_CHAINED,
    TRAFFIC_CLAIMED,
    TRAFFIC_PATTERNED,
    TRAFFIC_ORDERED
};

struct traffic {
    int types, size, ms, delay_ms, publishers, backlog, rate, groups;
    enum traffic_jobs jobs;
    char **words; /* all of them, up to a NULL */
};

struct traffic_publisher { /* runs in its own process, with one thread for each handle */
    void *(*open)(void);
    void (*publish)(void *handle, const char *type, const char *data, int64_t number);
    void (*finish)(void *handle, int64_t total); /* waits until the server has confirmed them */
};

const struct traffic *traffic_parse(char **words);
const char *traffic_type(int64_t number);
char *traffic_data(int size, int variant);       /* JSON of that size; never freed */
void traffic_number(char *data, int64_t number); /* writes the number into such data */

/* Starts the publishing process. Call it before any thread exists. */
void traffic_begin(const struct traffic_publisher *publisher);
void traffic_received(const char *data, size_t length); /* on one thread at a time */
void traffic_prepare(void); /* call it before subscribing: publishes the backlog, if any */
/* Call it once events can be received. Returns how many were published. With jobs=chained, a phase
 * ends when `await_follow_ups(user)` returns. */
int64_t traffic_measure(double (*server_cpu_ns)(void), void (*await_follow_ups)(void *),
                        void *user);
#endif
