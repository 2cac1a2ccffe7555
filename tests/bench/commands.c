/*
 * commands.c - counts the commands that Redis runs for one event, including those inside scripts.
 * counts.sh calls "commands SOCKET" with an empty server of its own. One bus publishes single
 * events, each when the server is idle, and another receives them. The median of the events is
 * printed, so heartbeats and a busy machine do not change the result. It also counts a heartbeat
 * of an idle fleet beside pattern groups, the listing of a group with a backlog, and a scheduled
 * event and a dead letter, each alone and in a burst.
 */
#include "probe.h"
#include <evbus.h>
#include <evbus_test.h>
#include <hiredis/hiredis.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EVENTS  41
#define IDLE_MS 15 /* without a command: Redis has finished the event */
#define WAIT_MS 30000

enum { BUSES = 10, GROUPS = 50, BACKLOG = 1000, ROUNDS = 11, HEARTBEAT_MS = 600000 };
enum { BURST = 2000, HOUR_MS = 3600000 };

static const struct row {
    const char *name, *pattern, *options;
} rows[] = {
    {"commands-event", PROBE_TYPE, NULL},
    {"commands-job", PROBE_TYPE, "group=bench"},
    {"commands-pattern", "task.*", "group=bench"},
    {"commands-ordered", "task.*", "group=bench key=type"},
    {"commands-claim", PROBE_TYPE, "claim=bench"},
};

static redisContext *redis;
static long own_commands;
static atomic_int received;

static void must(int result, const char *what)
{
    if (result < 0)
        probe_fail("%s: %s", what, evbus_last_error());
}

static redisReply *run(const char *command)
{
    redisReply *reply = redisCommand(redis, command);
    if (!reply || reply->type == REDIS_REPLY_ERROR)
        probe_fail("%s: %s", command, reply ? reply->str : redis->errstr);
    own_commands++;
    return reply;
}

static long commands_of_buses(void)
{
    static const char field[] = "total_commands_processed:";
    redisReply *reply = run("INFO stats");
    const char *total = strstr(reply->str, field);
    if (!total)
        probe_fail("INFO has no %s", field);
    long count = atol(total + sizeof field - 1) - own_commands;
    freeReplyObject(reply);
    return count;
}

static long commands_when_idle(void)
{
    long count = commands_of_buses();
    for (int left = WAIT_MS; left > 0; left -= IDLE_MS) {
        long before = count;
        probe_sleep_ms(IDLE_MS);
        count = commands_of_buses();
        if (count == before)
            return count;
    }
    probe_fail("the buses never stop sending commands");
}

/* A quiet bus sends a heartbeat only when its clock is advanced. */
static evbus *open_bus(const char *socket, bool is_quiet)
{
    char url[256];
    snprintf(url, sizeof url, "unix://%s", socket);
    evbus_config *config = evbus_config_new();
    must(evbus_config_set(config, "redis.url", url), "redis.url");
    if (is_quiet) {
        must(evbus_config_set(config, "redis.ping.interval", "10m"), "redis.ping.interval");
        must(evbus_config_set(config, "redis.ping.timeout", "1h"), "redis.ping.timeout");
    }
    evbus *bus = evbus_open(config);
    must(bus ? evbus_wait_connected(bus, WAIT_MS) : -1, "opening");
    evbus_config_free(config);
    return bus;
}

static int on_event(evbus_sub *sub, evbus_event *event, void *user)
{
    (void)sub;
    (void)event;
    (void)user;
    received++;
    return 0;
}

static void send_one(evbus *publisher)
{
    received = 0;
    must(evbus_publish(publisher, PROBE_TYPE, PROBE_TEXT), "publishing");
    for (int left = WAIT_MS; !received; left--) {
        if (left == 0)
            probe_fail("an event did not arrive");
        probe_sleep_ms(1);
    }
}

static double commands_per_event(const struct row *row, const char *socket)
{
    double counts[EVENTS];
    freeReplyObject(run("FLUSHALL"));
    evbus *worker = open_bus(socket, false);
    evbus_sub *sub = evbus_subscribe(worker, row->pattern, row->options, on_event, NULL);
    must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "subscribing");
    evbus *publisher = open_bus(socket, false);
    long total = commands_when_idle();
    for (int i = 0; i < EVENTS; i++) {
        long before = total;
        send_one(publisher);
        total = commands_when_idle();
        counts[i] = (double)(total - before);
    }
    evbus_free(publisher);
    evbus_unsubscribe(sub);
    evbus_free(worker);
    return probe_quantile(counts, EVENTS, 0.5);
}

/* Leaves only these groups in Redis, without members. */
static void create_groups(const char *socket, const char *pattern, int count)
{
    freeReplyObject(run("FLUSHALL"));
    evbus *bus = open_bus(socket, false);
    for (int i = 0; i < count; i++) {
        char options[24];
        snprintf(options, sizeof options, "group=g%d", i);
        evbus_sub *sub = evbus_subscribe(bus, pattern, options, on_event, NULL);
        must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "subscribing");
        evbus_unsubscribe(sub);
    }
    evbus_free(bus);
}

static double commands_per_listing(const char *socket)
{
    double counts[ROUNDS];
    create_groups(socket, PROBE_TYPE, 1);
    evbus *bus = open_bus(socket, true);
    for (int i = 0; i < BACKLOG; i++)
        must(evbus_publish(bus, PROBE_TYPE, PROBE_TEXT), "publishing");
    must(evbus_flush(bus, WAIT_MS), "flushing");
    for (int i = 0; i < ROUNDS; i++) {
        long before = commands_when_idle();
        char *groups = evbus_groups_json(bus, NULL, WAIT_MS);
        must(groups ? 0 : -1, "listing");
        evbus_string_free(groups);
        counts[i] = (double)(commands_of_buses() - before);
    }
    evbus_free(bus);
    return probe_quantile(counts, ROUNDS, 0.5);
}

/* For each bus. Redis's clock is not advanced, so work that the buses share is not due. */
static double commands_per_heartbeat(const char *socket)
{
    double counts[ROUNDS];
    evbus *fleet[BUSES];
    create_groups(socket, "task.*", GROUPS);
    for (int i = 0; i < BUSES; i++)
        fleet[i] = open_bus(socket, true);
    for (int i = 0; i < ROUNDS; i++) {
        long before = commands_when_idle();
        must(evbus_clock_advance(HEARTBEAT_MS, NULL, NULL), "advancing the clock");
        counts[i] = (double)(commands_when_idle() - before) / BUSES;
    }
    for (int i = 0; i < BUSES; i++)
        evbus_free(fleet[i]);
    return probe_quantile(counts, ROUNDS, 0.5);
}

/* Redis pauses during a burst, so that the size of the calls does not depend on the machine. */
static long begin_burst(void)
{
    long before = commands_when_idle();
    freeReplyObject(run("CLIENT PAUSE 30000 WRITE"));
    return before;
}

static long end_burst(evbus *bus, long before, int count)
{
    probe_sleep_ms(count > 1 ? 500 : IDLE_MS);
    freeReplyObject(run("CLIENT UNPAUSE"));
    must(evbus_flush(bus, WAIT_MS), "flushing");
    return (commands_when_idle() - before) / count;
}

static long schedule(evbus *bus, int count)
{
    long before = begin_burst();
    for (int i = 0; i < count; i++) {
        evbus_event *event = evbus_event_new(PROBE_TYPE);
        must(event ? evbus_event_set_delay(event, HOUR_MS) : -1, "setting the delay");
        must(evbus_publish_event(bus, event, 0), "publishing");
        evbus_event_unref(event);
    }
    return end_burst(bus, before, count);
}

/* Counts from the failure of the jobs. */
static long bury(evbus *bus, int count)
{
    static evbus_event *jobs[BURST];
    evbus_queue *queue = evbus_queue_open(bus, "size=4000");
    evbus_sub *sub = evbus_queue_subscribe(queue, PROBE_TYPE, "group=bench retries=0 ack=call", 0);
    must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "subscribing");
    for (int i = 0; i < count; i++)
        must(evbus_publish(bus, PROBE_TYPE, PROBE_TEXT), "publishing");
    for (int i = 0; i < count; i++)
        must(evbus_queue_next(queue, WAIT_MS, &jobs[i], NULL) - 1, "taking a job");

    long before = begin_burst();
    for (int i = 0; i < count; i++) {
        must(evbus_event_nack(jobs[i], 0), "failing a job");
        evbus_event_unref(jobs[i]);
    }
    long commands = end_burst(bus, before, count);
    evbus_unsubscribe(sub);
    evbus_queue_free(queue);
    return commands;
}

/* Prints the rows NAME for a single event, and NAMEs for each of a burst, rounded down. */
static void print_single_and_burst(const char *name, long (*count)(evbus *, int),
                                   const char *socket)
{
    double counts[ROUNDS];
    freeReplyObject(run("FLUSHALL"));
    evbus *bus = open_bus(socket, true);
    must(evbus_set_log(bus, EVBUS_LOG_ERROR, NULL, NULL), "setting the log level");
    for (int i = 0; i < ROUNDS; i++)
        counts[i] = (double)count(bus, 1);
    printf("%s %.0f\n", name, probe_quantile(counts, ROUNDS, 0.5));
    printf("%ss %ld\n", name, count(bus, BURST));
    evbus_free(bus);
}

int main(int argc, char **argv)
{
    if (argc != 2)
        probe_fail("usage: commands SOCKET");
    for (int left = WAIT_MS; !(redis = redisConnectUnix(argv[1])) || redis->err; left -= IDLE_MS) {
        if (left <= 0)
            probe_fail("no server listens on %s", argv[1]);
        redisFree(redis);
        probe_sleep_ms(IDLE_MS);
    }
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        printf("%s %.0f\n", rows[i].name, commands_per_event(&rows[i], argv[1]));
    printf("commands-listing %.0f\n", commands_per_listing(argv[1]));
    printf("commands-idle %.0f\n", commands_per_heartbeat(argv[1]));
    print_single_and_burst("commands-delay", schedule, argv[1]);
    print_single_and_burst("commands-letter", bury, argv[1]);
    redisFree(redis);
    return 0;
}
