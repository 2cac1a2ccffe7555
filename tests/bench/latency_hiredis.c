/*
 * latency_hiredis.c - what one would write with blocking hiredis. See latency.h for the words.
 *
 * An event is a PUBLISH, and is not stored. A job is an XADD, which the worker reads with XREADGROUP
 * and acknowledges with XACK. A request and its reply are one PUBLISH each.
 */
#include "latency.h"
#include "probe.h"
#include "resp.h"
#include <hiredis/hiredis.h>

static redisContext *commands, *messages;

static redisReply *checked(redisReply *reply)
{
    if (!reply || reply->type == REDIS_REPLY_ERROR)
        probe_fail("Redis: %s", reply ? reply->str : "the connection failed");
    return reply;
}

#define RUN(...) freeReplyObject(checked(redisCommand(__VA_ARGS__)))

static void connect_twice(void)
{
    commands = redisConnect("127.0.0.1", resp_port());
    messages = redisConnect("127.0.0.1", resp_port());
    if (!commands || !messages)
        probe_fail("out of memory");
    RUN(messages, "SUBSCRIBE replies");
}

static void subscribe(enum latency_kind kind)
{
    RUN(messages, "UNSUBSCRIBE replies");
    RUN(messages, kind == LATENCY_JOB ? "XGROUP CREATE jobs bench $ MKSTREAM" : "SUBSCRIBE tasks");
}

static void receive_message(void (*handle)(const char *data, size_t length))
{
    void *reply = NULL;
    redisGetReply(messages, &reply);
    const redisReply *data = checked(reply)->element[2];
    handle(data->str, data->len);
    freeReplyObject(reply);
}

static void echo(const char *data, size_t length)
{
    RUN(commands, "PUBLISH replies %b", data, length);
}

static void receive_job(void)
{
    redisReply *reply =
        checked(redisCommand(commands, "XREADGROUP GROUP bench c COUNT 1 BLOCK 0 STREAMS jobs >"));
    const redisReply *entry = reply->element[0]->element[1]->element[0];
    const redisReply *data = entry->element[1]->element[1];
    latency_arrived(data->str, data->len);
    RUN(commands, "XACK jobs bench %s", entry->element[0]->str);
    freeReplyObject(reply);
}

static void serve(enum latency_kind kind)
{
    for (;;) {
        if (kind == LATENCY_JOB)
            receive_job();
        else
            receive_message(kind == LATENCY_REQUEST ? echo : latency_arrived);
    }
}

static void send_message(enum latency_kind kind, const char *data)
{
    RUN(commands, kind == LATENCY_JOB ? "XADD jobs * e %s" : "PUBLISH tasks %s", data);
    if (kind == LATENCY_REQUEST)
        receive_message(latency_arrived);
}

int main(int argc, char **argv)
{
    (void)argc;
    resp_clear();
    latency_measure(&(struct latency_system){connect_twice, subscribe, serve, send_message},
                    argv + 1);
    resp_clear();
    return 0;
}
