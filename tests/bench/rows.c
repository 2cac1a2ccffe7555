/* rows.c - the goals; see rows.h. */
#include "rows.h"

#define GSIGNAL "vs GSignal"

/* The CPU time of a receiver in another language, against that language's Redis client. */
#define RECEIVER(language, row, what, pace, kind, goal, bound)                                     \
    {                                                                                              \
        language "." row, what, "receive_" language " " pace " evbus" kind,                        \
            "receive_" language " " pace " peer" kind, "cpu_ns", "ns", goal, bound                 \
    }
#define LANGUAGE(language, peer)                                                                   \
    RECEIVER(language, "cpu", "receive 128 B in bursts, CPU vs " peer, "burst", "",                \
             GOAL_RATIO_MOST, 1.2),                                                                \
        RECEIVER(language, "steady", "the same at 10,000/s", "steady", "", GOAL_NONE, 0)

/* End to end; see traffic.h. A bound of 0 means that the row has no goal. */
#define TRAFFIC(row, what, words, peer, bound)                                                     \
    {                                                                                              \
        "traffic." row, what, "traffic_evbus " words, peer, "ns", "k/s",                           \
            (bound) > 0 ? GOAL_RATE_LEAST : GOAL_NONE, bound                                       \
    }
#define COALESCE " publish.coalesce=yes"
/* Two rows against NATS with the same traffic: one by one, and coalesced. */
#define VS_NATS(row, what, words, bound, coalesced_bound)                                          \
    TRAFFIC(row, what, words, "traffic_nats " words, bound),                                       \
        TRAFFIC(row ".co", "the same, coalesced", words COALESCE, "traffic_nats " words,           \
                coalesced_bound)
/* Default settings against JetStream. No name begins with another, so each can be selected. */
#define FLEET(row, what, words, bound)                                                             \
    {                                                                                              \
        "fleet." row, what, "traffic_evbus " words, "traffic_nats " words, "ns", "k/s",            \
            GOAL_RATE_LEAST, bound                                                                 \
    }
#define BULLMQ(row, concurrency)                                                                   \
    {                                                                                              \
        "bullmq." row, "jobs in Node.js, " concurrency " at a time, vs BullMQ",                    \
            "node/traffic.mjs evbus " concurrency, "node/traffic.mjs bullmq " concurrency, "ns",   \
            "k/s", GOAL_NONE, 0                                                                    \
    }
/* What a job in Node.js costs Redis; see jobs_node.mjs. */
#define JOB_COST(row, what, kind, figure, unit, bound) \
    { \
        "cost." row, what ", vs BullMQ", "node/jobs.mjs evbus " kind, "node/jobs.mjs bullmq " kind, figure, unit, (bound) > 0 ? GOAL_RATIO_MOST : GOAL_NONE, bound \
    }
/* The median at 100 messages per second; see latency.h. */
#define LATENCY_VS(peer, kind, core)                                                               \
    {                                                                                              \
        "latency." kind "." core "." peer, kind " at 100/s, " core " core, vs " peer,              \
            "latency_evbus " kind " " core, "latency_" peer " " kind " " core, "p50_us", "us",     \
            GOAL_NONE, 0                                                                           \
    }
#define LATENCY(kind)                                                                              \
    LATENCY_VS("nats", kind, "idle"), LATENCY_VS("hiredis", kind, "idle"),                         \
        LATENCY_VS("nats", kind, "busy"), LATENCY_VS("hiredis", kind, "busy")
/* With 9,000 clients; see gateway.c. */
#define VS_NCHAN(kind, row, what, types, figure, unit, bound)                                      \
    {                                                                                              \
        "gateway." kind "." row, what ", vs Nchan", "gateway evbus " kind " " types,               \
            "gateway nchan " kind " " types, figure, unit,                                         \
            (bound) > 0 ? GOAL_RATIO_MOST : GOAL_NONE, bound                                       \
    }
#define GATEWAY(kind, connect_bound)                                                               \
    VS_NCHAN(kind, "event", "event for 1 of 9,000 clients, CPU", "own", "deliver_us", "us", 1.5),  \
        VS_NCHAN(kind, "broadcast", "broadcast, CPU per client", "shared", "deliver_us", "us", 1), \
        VS_NCHAN(kind, "connect", "connecting with its own type, CPU", "own", "connect_us", "us",  \
                 connect_bound),                                                                   \
        VS_NCHAN(kind, "memory.own", "memory per client, own type", "own", "kib", "KiB", 1),       \
        VS_NCHAN(kind, "memory.shared", "memory per client, shared type", "shared", "kib", "KiB",  \
                 1)
/* See values/README.md. Each name is a group, so that it has its own rounds. */
#define VALUE(name, peer, sample)                                                                  \
    {                                                                                              \
        "values-" name "." sample, "CPU vs " peer, "carry_" name " evbus " sample,                 \
            "carry_" name " peer " sample, "cpu_ns", "ns", GOAL_NONE, 0                            \
    }
#define SIZES(name, peer, kind) VALUE(name, peer, kind ".small"), VALUE(name, peer, kind ".large")
#define VALUES(name, peer)                                                                         \
    SIZES(name, peer, "floats"), SIZES(name, peer, "hashes"), SIZES(name, peer, "string"),         \
        SIZES(name, peer, "unicode"), SIZES(name, peer, "nested"), SIZES(name, peer, "bytes")
#define LARGE "types=20 size=16384"
#define JOBS  "jobs=exact"

const struct bench_row bench_rows[] = {
    {"local.1", "inline, 1 type x 1 subscriber " GSIGNAL, "local inline 1", "peer_gsignal 1", "ns",
     "ns", GOAL_RATIO_MOST, 0.6},
    {"local.10", "inline, 10 subscribers " GSIGNAL, "local inline 10", "peer_gsignal 10", "ns",
     "ns", GOAL_RATIO_MOST, 0.15},
    {"local.stamped", "id and timestamp read vs not", "local stamped 1", "local inline 1", "ns",
     "ns", GOAL_EXTRA_MOST, 150},
    {"local.types", "1,000 types x 1 subscriber vs 1 x 1", "local types 1000", "local inline 1",
     "ns", "ns", GOAL_RATIO_MOST, 1.3},
    {"local.patterns", "10,000 patterns, one matches, vs 1 x 1", "local patterns 10000",
     "local inline 1", "ns", "ns", GOAL_RATIO_MOST, 3},
    {"publish.rate", "publish 128 B, rate vs raw sockets", "wire publish", "peer_raw publish", "ns",
     "k/s", GOAL_RATE_LEAST, 0.95},
    {"publish.cpu", "publish 128 B, client CPU vs redisAsyncCommand", "wire publish",
     "peer_hiredis publish", "cpu_ns", "ns", GOAL_RATIO_MOST, 0.5},
    {"publish.joined", "the same with publish.coalesce", "wire publish coalesced",
     "peer_hiredis publish", "cpu_ns", "ns", GOAL_RATIO_MOST, 0.5},
    {"publish.file", "the same with outbox.file, vs without", "wire publish file", "wire publish",
     "cpu_ns", "ns", GOAL_RATIO_MOST, 1.3},
    {"receive.cpu", "receive 128 B, client CPU vs hiredis async", "wire receive",
     "peer_hiredis receive", "cpu_ns", "ns", GOAL_RATIO_MOST, 1.0},
    LANGUAGE("python", "redis-py"),
    RECEIVER("python", "async", "in bursts, a coroutine vs redis.asyncio", "burst", "-async",
             GOAL_RATIO_MOST, 1.2),
    LANGUAGE("node", "ioredis"),
    LANGUAGE("go", "redigo"),
    {"history.publish", "with history, 128 B, rate vs raw XADD + PUBLISH", "wire publish history",
     "peer_raw history", "ns", "k/s", GOAL_RATE_LEAST, 0.9},
    {"cluster.masters", "publish into 3 masters vs 1, client CPU", "wire cluster 3",
     "wire cluster 1", "cpu_ns", "ns", GOAL_RATIO_MOST, 1.15},
    {"memory.exact", "memory a subscription, exact types", "local memory exact", NULL, "bytes", "B",
     GOAL_VALUE_MOST, 512},
    {"memory.pattern", "memory a subscription, patterns", "local memory pattern", NULL, "bytes",
     "B", GOAL_VALUE_MOST, 512},
    {"memory.outbox", "memory for an event in the outbox", "local store outbox", NULL, "bytes", "B",
     GOAL_VALUE_MOST, 353},
    {"memory.backlog", "memory for an event in a backlog", "local store backlog", NULL, "bytes",
     "B", GOAL_VALUE_MOST, 640},
    {"idle.wakes", "idle 2 s between heartbeats: wake-ups", "wire idle", NULL, "wakes", "",
     GOAL_VALUE_MOST, 0},
    {"idle.memory", "idle: memory, beside bare hiredis + libevent", "wire idle",
     "peer_hiredis idle", "kib", "KiB", GOAL_VALUE_MOST, 250},
    {"stored.event", "Redis's memory for an event, vs a bare XADD", "stored event", "stored bare",
     "bytes", "B", GOAL_NONE, 0},
    {"stored.job", "the same for a waiting job", "stored job", "stored bare", "bytes", "B",
     GOAL_NONE, 0},
    LATENCY("event"),
    LATENCY("job"),
    LATENCY("request"),
    BULLMQ("one", "1"),
    BULLMQ("hundred", "100"),
    JOB_COST("job", "Redis's CPU for a job", "done", "server_us", "us", 1),
    JOB_COST("scheduled", "the same to schedule one", "scheduled", "server_us", "us", 1),
    JOB_COST("dead", "the same for a dead letter", "dead", "server_us", "us", 1),
    JOB_COST("memory.job", "Redis's memory for a waiting job", "done", "bytes", "B", 0),
    JOB_COST("memory.scheduled", "the same for a scheduled one", "scheduled", "bytes", "B", 0),
    VS_NATS("nohistory", "1 type, 128 B, no history, vs core NATS", "history.enabled=no", 0, 1),
    VS_NATS("one", "1 type, 128 B, vs JetStream", "types=1", 0.8, 3),
    VS_NATS("types", "20 types in turn, 128 B, vs JetStream", "types=20", 0, 3),
    VS_NATS("1k", "20 types, 1 KiB, vs JetStream", "types=20 size=1024", 0, 1.5),
    VS_NATS("16k", "20 types, 16 KiB, vs JetStream", LARGE, 0, 0),
    TRAFFIC("16k.redis", "20 types, 16 KiB, vs Redis's ceiling", LARGE, "traffic_redis " LARGE,
            0.9),
    TRAFFIC("jobs.co", "jobs, exact group, coalesced, vs JetStream", JOBS COALESCE,
            "traffic_nats " JOBS, 1),
    TRAFFIC("jobs.redis", "jobs, exact group, vs Redis's ceiling", JOBS, "traffic_redis " JOBS,
            0.85),
    /* "As fast as an exact group", less the 10 % that is noise. */
    TRAFFIC("pattern", "jobs, pattern group, vs exact group", "jobs=pattern", "traffic_evbus " JOBS,
            0.9),
    TRAFFIC("pattern.co", "the same, both coalesced", "jobs=pattern" COALESCE,
            "traffic_evbus " JOBS COALESCE, 0),
    TRAFFIC("ordered", "jobs, ordered by 1,000 UUIDs, vs exact group", "jobs=ordered",
            "traffic_evbus " JOBS, 0.5),
    TRAFFIC("ordered.co", "the same, both coalesced", "jobs=ordered" COALESCE,
            "traffic_evbus " JOBS COALESCE, 0),
    {"traffic.single", "1,000/s, 10 pattern groups vs none, Redis CPU",
     "traffic_evbus rate=1000 groups=10", "traffic_evbus rate=1000", "server_ns", "ns",
     GOAL_RATIO_MOST, 1.3},
    FLEET("jobs", "jobs, exact group, vs JetStream", JOBS, 1),
    FLEET("ordered", "jobs ordered by 1,000 UUIDs, vs 64 consumers", "jobs=ordered", 0.75),
    FLEET("chain", "jobs that each publish a follow-up", "jobs=chained", 1),
    FLEET("many.events", "64 publishers, one event in flight each", "publishers=64", 0.85),
    FLEET("many.jobs", "the same, as jobs", "publishers=64 " JOBS, 0.8),
    FLEET("many.pattern", "the same, as a pattern group's jobs", "publishers=64 jobs=pattern", 0.8),
    FLEET("catchup.128", "durable catching up", "backlog=200000", 1.5),
    FLEET("catchup.16k", "the same, 16 KiB", "backlog=10000 size=16384", 1),
    FLEET("far.jobs", "jobs, 20 ms round trip", "delay=20 " JOBS, 0.8),
    FLEET("far.chain", "jobs with follow-ups, 20 ms", "delay=20 jobs=chained", 1),
    FLEET("far.claims", "claims, 20 ms, vs JetStream's jobs", "delay=20 jobs=claimed", 0.6),
    FLEET("far.catchup", "durable catching up, 20 ms", "delay=20 backlog=200000", 1),
    GATEWAY("ws", 0),
    GATEWAY("sse", 3),
    VALUES("python", "json"),
    VALUES("node", "JSON"),
    VALUES("go", "encoding/json"),
    VALUES("lua", "cjson"),
    VALUES("tool", "jansson"),
    VALUES("gateway", "jansson"),
};

const size_t bench_row_count = sizeof bench_rows / sizeof *bench_rows;
