/*
 * latency.h - light traffic between two processes: 100 messages of 128 bytes per second. Both
 * processes share one core, and the server has the other. Every system's program takes two words:
 *   event|job|request   an event or job counts from the publish call to its handler, and a request
 *                       until the caller has the reply
 *   idle|busy           busy: a third process computes on the clients' core
 *
 * A run lasts BENCH_MS (default 1500) after a warm-up. It fails unless every message arrives once,
 * unchanged and in order. It reports the median as p50_us, and the 90th percentile as p90_us.
 */
#ifndef BENCH_LATENCY_H
#define BENCH_LATENCY_H
#include <stddef.h>

#define LATENCY_WAIT_MS 20000

enum latency_kind { LATENCY_EVENT, LATENCY_JOB, LATENCY_REQUEST };

struct latency_system {
    void (*connect)(void);                /* in each process */
    void (*subscribe)(enum latency_kind); /* in the receiver; returns when that is confirmed */
    void (*serve)(enum latency_kind);     /* receives for ever; NULL if a thread does that */
    void (*send)(enum latency_kind, const char *data); /* a request waits for its echo */
};

void latency_measure(const struct latency_system *system, char **words);
/* For the handler of an event or job, and for the caller that has a reply. */
void latency_arrived(const char *data, size_t length);
#endif
