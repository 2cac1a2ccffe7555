/*
 * traffic_nats.c - NATS with its own C client, end to end. See traffic.h for the words.
 *
 * JetStream has a memory stream. The publisher is asynchronous and waits for all confirmations at
 * the end. Events go to an ordered consumer, and jobs to a durable queue consumer with explicit
 * acknowledgements. Ordered jobs are divided by key among PARTITIONS consumers, each of which has
 * one job in flight. A chained job publishes asynchronously to a second stream, and is acknowledged
 * when that is confirmed. With history.enabled=no, it is core NATS without a stream.
 */
#include "delay.h"
#include "probe.h"
#include "traffic.h"
#include <nats/nats.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define STREAM     "bench"
#define RESULTS    "results" /* the stream of follow-ups */
#define UNANSWERED 4000      /* the fastest of 500 to 20,000 */
#define UNACKED    1000      /* the default; 20,000 costs the server more */
#define PARTITIONS 64
#define WAIT_MS    30000

struct client {
    natsConnection *connection;
    jsCtx *stream; /* NULL: plain */
};

static const struct traffic *traffic;
static bool with_stream = true;

static struct { /* the jobs whose follow-ups await confirmation; these come in publishing order */
    natsMsg *jobs[2 * UNANSWERED];
    size_t added, confirmed; /* each belongs to one thread */
} held;

static void must(natsStatus status, const char *what)
{
    if (status != NATS_OK)
        probe_fail("nats: %s: %s: %s", what, natsStatus_GetText(status), nats_GetLastError(NULL));
}

static void on_refused(jsCtx *stream, jsPubAckErr *error, void *user)
{
    (void)stream;
    (void)user;
    probe_fail("nats: an event was refused: %s", error->ErrText);
}

static void on_confirmed(jsCtx *stream, natsMsg *follow_up, jsPubAck *confirmation,
                         jsPubAckErr *error, void *user)
{
    if (!confirmation)
        on_refused(stream, error, user);
    natsMsg *job = held.jobs[held.confirmed++ % (2 * UNANSWERED)];
    if (memcmp(natsMsg_GetData(job), natsMsg_GetData(follow_up), (size_t)traffic->size) != 0)
        probe_fail("nats: a follow-up was confirmed out of order");
    must(natsMsg_Ack(job, NULL), "acknowledging");
    natsMsg_Destroy(job);
    natsMsg_Destroy(follow_up);
}

static int server_port(void)
{
    const char *port = getenv("BENCH_NATS_PORT");
    if (!port)
        probe_fail("BENCH_NATS_PORT names no server: run this through the bench program");
    return atoi(port);
}

static struct client *dial(int port, jsPubAckHandler on_answer)
{
    char url[32];
    jsOptions options;
    natsOptions *settings;
    struct client *client = calloc(1, sizeof *client);
    snprintf(url, sizeof url, "nats://127.0.0.1:%d", port);
    must(client ? natsOptions_Create(&settings) : NATS_NO_MEMORY, "settings");
    must(natsOptions_SetURL(settings, url), "the URL");
    /* All partitions share one thread. */
    must(natsOptions_UseGlobalMessageDelivery(settings, traffic->jobs == TRAFFIC_ORDERED),
         "delivery");
    must(natsConnection_Connect(&client->connection, settings), "connecting");
    natsOptions_Destroy(settings);
    must(jsOptions_Init(&options), "options");
    options.PublishAsync.MaxPending = UNANSWERED;
    options.PublishAsync.StallWait = WAIT_MS;
    options.PublishAsync.AckHandler = on_answer;
    options.PublishAsync.ErrHandler = on_answer ? NULL : on_refused;
    if (with_stream)
        must(natsConnection_JetStream(&client->stream, client->connection, &options), "JetStream");
    return client;
}

static void *open_publisher(void)
{
    return dial(server_port(), NULL);
}

static const char *partition_subject(char subject[32], int partition)
{
    snprintf(subject, 32, "task.part%d", partition);
    return subject;
}

static void publish(void *user, const char *type, const char *data, int64_t number)
{
    struct client *client = user;
    char subject[32];
    if (traffic->jobs == TRAFFIC_ORDERED)
        type = partition_subject(subject, (int)(number % TRAFFIC_KEYS % PARTITIONS));
    if (client->stream && traffic->publishers > 1)
        must(js_Publish(NULL, client->stream, type, data, traffic->size, NULL, NULL), "publishing");
    else if (client->stream)
        must(js_PublishAsync(client->stream, type, data, traffic->size, NULL), "publishing");
    else
        must(natsConnection_Publish(client->connection, type, data, traffic->size), "publishing");
}

static void flush(void *user)
{
    struct client *client = user;
    jsPubOptions options;
    jsPubOptions_Init(&options);
    options.MaxWait = WAIT_MS;
    if (client->stream)
        must(js_PublishAsyncComplete(client->stream, &options), "awaiting the answers");
    else
        must(natsConnection_FlushTimeout(client->connection, WAIT_MS), "flushing");
}

static void finish(void *client, int64_t total)
{
    (void)total;
    flush(client);
}

static void on_message(natsConnection *connection, natsSubscription *sub, natsMsg *message,
                       void *user)
{
    const struct client *client = user;
    const char *data = natsMsg_GetData(message);
    (void)connection;
    (void)sub;
    traffic_received(data, (size_t)natsMsg_GetDataLength(message));
    if (traffic->jobs == TRAFFIC_CHAINED) {
        held.jobs[held.added++ % (2 * UNANSWERED)] = message;
        must(js_PublishAsync(client->stream, TRAFFIC_FOLLOW_UP, data, traffic->size, NULL),
             "publishing a follow-up");
        return;
    }
    if (traffic->jobs)
        must(natsMsg_Ack(message, NULL), "acknowledging");
    natsMsg_Destroy(message);
}

static double server_cpu_ns(void)
{
    return (double)probe_pid_cpu_ns(atoi(getenv("BENCH_NATS_PID")));
}

static void make_stream(jsCtx *stream, const char *name, const char *subject)
{
    jsStreamConfig config;
    const char *subjects[] = {subject};
    jsStreamConfig_Init(&config);
    config.Name = name;
    config.Subjects = subjects;
    config.SubjectsLen = 1;
    config.Storage = js_MemoryStorage;
    config.MaxMsgs = TRAFFIC_KEPT_EVENTS;
    config.MaxBytes = TRAFFIC_KEPT_BYTES;
    js_DeleteStream(stream, name, NULL, NULL); /* left by a run that failed */
    must(js_AddStream(NULL, stream, &config, NULL, NULL), "making the stream");
}

static natsSubscription *subscribe(struct client *client, int partition)
{
    char name[32], subject[32] = TRAFFIC_PATTERN;
    natsSubscription *sub;
    jsSubOptions options;
    jsSubOptions_Init(&options);
    options.Ordered = !traffic->jobs;
    if (traffic->jobs) {
        snprintf(name, sizeof name, STREAM "%d", partition);
        options.Queue = options.Config.Durable = name;
        options.ManualAck = true;
        options.Config.AckPolicy = js_AckExplicit;
        options.Config.MaxAckPending = traffic->jobs == TRAFFIC_ORDERED ? 1 : UNACKED;
    }
    if (traffic->jobs == TRAFFIC_ORDERED)
        partition_subject(subject, partition);
    if (client->stream)
        must(js_Subscribe(&sub, client->stream, subject, on_message, client, NULL, &options, NULL),
             "subscribing to the stream");
    else
        must(natsConnection_Subscribe(&sub, client->connection, TRAFFIC_PATTERN, on_message, NULL),
             "subscribing");
    must(natsSubscription_SetPendingLimits(sub, -1, -1), "limits");
    must(natsConnection_FlushTimeout(client->connection, WAIT_MS), "flushing");
    return sub;
}

static void await_acknowledgements(natsSubscription *sub)
{
    for (int left = WAIT_MS; left > 0; left--) {
        jsConsumerInfo *info;
        must(natsSubscription_GetConsumerInfo(&info, sub, NULL, NULL), "looking at the consumer");
        bool all = info->NumAckPending == 0;
        jsConsumerInfo_Destroy(info);
        if (all)
            return;
        probe_sleep_ms(1);
    }
    probe_fail("nats: not all jobs were acknowledged");
}

static void end_stream(jsCtx *stream, const char *name, int64_t total)
{
    jsStreamInfo *info;
    must(js_GetStreamInfo(&info, stream, name, NULL, NULL), "looking at the stream");
    if (info->State.LastSeq != (uint64_t)total)
        probe_fail("nats: %d events were stored", (int)info->State.LastSeq);
    jsStreamInfo_Destroy(info);
    must(js_DeleteStream(stream, name, NULL, NULL), "deleting the stream");
}

int main(int argc, char **argv)
{
    static const struct traffic_publisher publisher = {open_publisher, publish, finish};
    traffic = traffic_parse(argv + 1);
    for (int i = 1; i < argc; i++)
        with_stream &= strcmp(argv[i], "history.enabled=no") != 0;
    if (!with_stream && (traffic->jobs || traffic->backlog || traffic->publishers > 1))
        probe_fail("nats: jobs=, backlog= and publishers= need a stream");
    bool chained = traffic->jobs == TRAFFIC_CHAINED;
    int port = delay_start(server_port(), traffic->delay_ms);
    probe_pin(PROBE_CLIENT_CORE);
    traffic_begin(&publisher);
    struct client *client = dial(port, chained ? on_confirmed : NULL);
    if (with_stream)
        make_stream(client->stream, STREAM, TRAFFIC_PATTERN);
    if (chained)
        make_stream(client->stream, RESULTS, TRAFFIC_FOLLOW_UP);
    traffic_prepare();
    natsSubscription *subs[PARTITIONS];
    int count = traffic->jobs == TRAFFIC_ORDERED ? PARTITIONS : 1;
    for (int i = 0; i < count; i++)
        subs[i] = subscribe(client, i);
    int64_t total = traffic_measure(server_cpu_ns, flush, client);
    for (int i = 0; i < count; i++) {
        if (traffic->jobs)
            await_acknowledgements(subs[i]);
        natsSubscription_Destroy(subs[i]);
    }
    if (with_stream)
        end_stream(client->stream, STREAM, total);
    if (chained)
        end_stream(client->stream, RESULTS, total);
    jsCtx_Destroy(client->stream);
    natsConnection_Destroy(client->connection);
    free(client);
    nats_Close();
    return 0;
}
