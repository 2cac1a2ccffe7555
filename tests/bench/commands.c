/*
 * commands.c - counts the commands that Redis runs for one event, including those inside scripts.
 * counts.sh calls "commands SOCKET" with an empty server of its own. One bus publishes single
 * events, each when the server is idle, and another receives them. The median of the events is
 * printed, so heartbeats and a busy machine do not change the result.
 */
#include "probe.h"
#include <evbus.h>
#include <hiredis/hiredis.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define EVENTS  41
#define IDLE_MS 15 /* without a command: Redis has finished the event */
#define WAIT_MS 30000

static const struct row {
    const char *name, *pattern, *options;
} rows[] = {
    {"commands-event", PROBE_TYPE, NULL},
    {"commands-job", PROBE_TYPE, "group=bench"},
    {"commands-pattern", "task.*", "group=bench"},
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

static evbus *open_bus(const char *socket)
{
    char url[256];
    snprintf(url, sizeof url, "unix://%s", socket);
    evbus_config *config = evbus_config_new();
    must(evbus_config_set(config, "redis.url", url), "redis.url");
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
    evbus *worker = open_bus(socket);
    evbus_sub *sub = evbus_subscribe(worker, row->pattern, row->options, on_event, NULL);
    must(sub ? evbus_sub_wait(sub, WAIT_MS) : -1, "subscribing");
    evbus *publisher = open_bus(socket);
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
    redisFree(redis);
    return 0;
}
