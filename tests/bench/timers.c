/*
 * timers.c - "timers SOCKET KIND SIZE" gives a bus SIZE items of one kind, and lets callgrind count
 * one period of its timers: a heartbeat, a renewal and a takeover check, with their replies. The
 * bus's clock is stopped otherwise. timers.sh calls it with an empty server of its own.
 */
#include "base/clock.h"
#include "bus/bus.h"
#include "probe.h"
#include "redis/shard/access.h"
#include <evbus.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <valgrind/callgrind.h>

#define SETTINGS                                                                                   \
    "redis.ping.timeout=1h group.reclaim=20m lease.ttl=30m "                                       \
    "request.timeout=1h log.stderr=no"

enum { PERIOD_MS = 600000, WAIT_MS = 300000, TIMERS_MS = 20, WARMUP_PERIODS = 3 };

static evbus *bus;
static evbus_queue *queue;

static void must(int result, const char *what)
{
    if (result < 0)
        probe_fail("%s: %s", what, evbus_last_error());
}

/* ---- what the bus holds ---- */

static void subscribe(const char *pattern, const char *options, bool waits)
{
    evbus_sub *sub = evbus_queue_subscribe(queue, pattern, options, 0);
    if (!sub || (waits && evbus_sub_wait(sub, WAIT_MS) < 0))
        probe_fail("subscribing: %s", evbus_last_error());
}

static void hold_events(const char *pattern, const char *option, int size)
{
    char options[100];
    evbus_event *event;
    snprintf(options, sizeof options, "%s ack=explicit key=none concurrency=%d", option, size);
    subscribe(pattern, options, true);
    for (int i = 0; i < size; i++)
        must(evbus_publish(bus, PROBE_TYPE, PROBE_TEXT), "publishing");
    for (int i = 0; i < size; i++)
        if (evbus_queue_next(queue, WAIT_MS, &event, NULL) != 1)
            probe_fail("only %d of %d events arrived", i, size);
}

static void send_requests(const char *type, const char *options, int size)
{
    subscribe(type, options, true); /* it never replies */
    for (int i = 0; i < size; i++) {
        evbus_event *event = evbus_event_new(type);
        must(evbus_queue_request(queue, event, NULL, 0), "requesting");
        evbus_event_unref(event);
    }
}

static void add_subscriptions(const char *suffix, const char *option, int size)
{
    for (int i = 0; i < size; i++) {
        char pattern[40], options[40] = "";
        snprintf(pattern, sizeof pattern, "t%d.%s", i, suffix);
        if (option)
            snprintf(options, sizeof options, "%s=n%d ack=explicit", option, i);
        subscribe(pattern, options, i == size - 1);
    }
}

static const struct kind {
    const char *name;
    void (*fill)(const char *pattern, const char *option, int size);
    const char *pattern, *option, *heartbeat;
} kinds[] = {
    {"jobs", hold_events, PROBE_TYPE, "group=bench", "10m"},
    {"pattern-jobs", hold_events, "task.*", "group=bench", "10m"},
    {"claims", hold_events, PROBE_TYPE, "claim=bench", "10m"},
    {"requests", send_requests, PROBE_TYPE, NULL, "10m"},
    {"subscriptions", add_subscriptions, "due", NULL, "10m"},
    {"groups", add_subscriptions, "due", "group", "10m"},
    {"takeovers", add_subscriptions, "due", "group", "1h"}, /* no heartbeat hides their cost */
    {"pattern-groups", add_subscriptions, "*", "group", "10m"},
    {"durables", add_subscriptions, "due", "durable", "10m"},
    {"leaders", add_subscriptions, "due", "leader", "10m"},
};

/* ---- one period ---- */

static _Atomic int64_t now_us;
static struct evb_timer last_timer;
static sem_t idle;

static int64_t stopped_clock(void)
{
    return now_us;
}

static void ping(void *redis);

static void on_pong(const struct evb_reply *reply, void *redis)
{
    if (reply && evb_list_empty(&evb_redis_commands(redis)->list))
        sem_post(&idle);
    else
        ping(redis);
}

static void ping(void *redis)
{
    if (!evb_redis_send(redis, (const char *[]){"PING", NULL}, on_pong, redis))
        probe_fail("the bus has lost its connection");
}

/* The last millisecond is left to libevent: evb_timer_follow() searches all timers for each one
 * that it fires. */
static void advance(struct evb_job *job)
{
    (void)job;
    now_us += (PERIOD_MS - 1) * INT64_C(1000);
    evb_timer_follow(&bus->loop);
    now_us += 1000;
    evb_timer_set(&last_timer, TIMERS_MS);
}

static void run_period(void)
{
    static struct evb_job job = {.run = advance};
    evb_loop_post(&bus->loop, &job);
    sem_wait(&idle);
}

static void measure(const char *socket, const struct kind *kind, int size)
{
    char settings[400];
    snprintf(settings, sizeof settings, SETTINGS " redis.url=unix://%s redis.ping.interval=%s",
             socket, kind->heartbeat);
    now_us = evb_clock_mono_us();
    evb_clock_set(NULL, stopped_clock);
    sem_init(&idle, 0, 0);
    bus = evbus_open_env(NULL, settings);
    must(bus ? evbus_wait_connected(bus, WAIT_MS) : -1, "opening");
    queue = evbus_queue_open(bus, "size=100000 bytes=64MiB");
    must(evb_timer_init(&last_timer, &bus->loop, ping, &bus->partition->redis), "a timer");
    kind->fill(kind->pattern, kind->option, size);
    must(evbus_flush(bus, WAIT_MS), "flushing");
    for (int i = 0; i < WARMUP_PERIODS; i++)
        run_period();
    CALLGRIND_START_INSTRUMENTATION;
    run_period();
    CALLGRIND_STOP_INSTRUMENTATION;
}

int main(int argc, char **argv)
{
    for (size_t i = 0; argc == 4 && i < EVB_COUNT(kinds); i++) {
        if (strcmp(argv[2], kinds[i].name) != 0)
            continue;
        measure(argv[1], &kinds[i], atoi(argv[3]));
        _Exit(0); /* closing would wait for the events in flight */
    }
    probe_fail("usage: timers SOCKET KIND SIZE; timers.c lists the kinds");
}
