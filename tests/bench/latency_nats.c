/*
 * latency_nats.c - NATS with its own C client. See latency.h for the words.
 *
 * Events and jobs go through a memory stream of JetStream, to an ordered consumer or to a queue
 * consumer with explicit acknowledgements. Requests use core NATS. The client is set to send at
 * once; by default, it collects messages for a millisecond.
 */
#include "latency.h"
#include "probe.h"
#include <nats/nats.h>
#include <stdio.h>
#include <stdlib.h>

#define STREAM "bench"

static natsConnection *connection;
static jsCtx *stream;

static void must(natsStatus status, const char *what)
{
    if (status != NATS_OK)
        probe_fail("nats: %s: %s", what, natsStatus_GetText(status));
}

static void connect_client(void)
{
    char url[32];
    natsOptions *settings;
    const char *port = getenv("BENCH_NATS_PORT");
    if (!port)
        probe_fail("BENCH_NATS_PORT names no server: run this through the bench program");
    snprintf(url, sizeof url, "nats://127.0.0.1:%s", port);
    must(natsOptions_Create(&settings), "settings");
    must(natsOptions_SetURL(settings, url), "the URL");
    must(natsOptions_SetSendAsap(settings, true), "sending at once");
    must(natsConnection_Connect(&connection, settings), "connecting");
    must(natsConnection_JetStream(&stream, connection, NULL), "JetStream");
    natsOptions_Destroy(settings);
}

static void note_arrival(natsMsg *message)
{
    latency_arrived(natsMsg_GetData(message), (size_t)natsMsg_GetDataLength(message));
    natsMsg_Destroy(message);
}

/* The client acknowledges a job when this returns. */
static void on_message(natsConnection *from, natsSubscription *sub, natsMsg *message, void *user)
{
    (void)from;
    (void)sub;
    (void)user;
    note_arrival(message);
}

static void on_request(natsConnection *from, natsSubscription *sub, natsMsg *request, void *user)
{
    (void)sub;
    (void)user;
    must(natsConnection_Publish(from, natsMsg_GetReply(request), natsMsg_GetData(request),
                                PROBE_DATA),
         "replying");
    natsMsg_Destroy(request);
}

static void consume_stream(enum latency_kind kind)
{
    natsSubscription *sub;
    jsStreamConfig config;
    jsSubOptions options;
    jsStreamConfig_Init(&config);
    config.Name = STREAM;
    config.Subjects = (const char *[]){PROBE_TYPE};
    config.SubjectsLen = 1;
    config.Storage = js_MemoryStorage;
    must(js_AddStream(NULL, stream, &config, NULL, NULL), "making the stream");
    jsSubOptions_Init(&options);
    options.Ordered = kind == LATENCY_EVENT;
    if (kind == LATENCY_JOB) {
        options.Queue = options.Config.Durable = STREAM;
        options.Config.AckPolicy = js_AckExplicit;
    }
    must(js_Subscribe(&sub, stream, PROBE_TYPE, on_message, NULL, NULL, &options, NULL),
         "subscribing to the stream");
}

static void subscribe(enum latency_kind kind)
{
    natsSubscription *sub;
    js_DeleteStream(stream, STREAM, NULL, NULL); /* left by the previous run */
    if (kind == LATENCY_REQUEST)
        must(natsConnection_Subscribe(&sub, connection, PROBE_TYPE, on_request, NULL),
             "subscribing");
    else
        consume_stream(kind);
    must(natsConnection_FlushTimeout(connection, LATENCY_WAIT_MS), "flushing");
}

static void send_message(enum latency_kind kind, const char *data)
{
    natsMsg *reply;
    if (kind != LATENCY_REQUEST) {
        must(js_PublishAsync(stream, PROBE_TYPE, data, PROBE_DATA, NULL), "publishing");
        return;
    }
    must(natsConnection_Request(&reply, connection, PROBE_TYPE, data, PROBE_DATA, LATENCY_WAIT_MS),
         "requesting");
    note_arrival(reply);
}

int main(int argc, char **argv)
{
    (void)argc;
    latency_measure(&(struct latency_system){connect_client, subscribe, NULL, send_message},
                    argv + 1);
    js_DeleteStream(stream, STREAM, NULL, NULL);
    return 0;
}
