/* bench.c - evbus bench: how fast events pass through this Redis. Main thread; the handler: the
 * receiving bus's loop. */
#include "cli.h"
#include "portable.h"
#include "progress.h"
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

enum { FLAG_EVENTS = CLI_OWN, FLAG_SIZE, FLAG_RATE, DATA_MAX = 1 << 20, EVENTS_MAX = 10000000 };
/* Events in flight wait in Redis's buffers. The history is larger, so that it can recover them. */
enum { AHEAD_EVENTS = 4000, AHEAD_BYTES = 3 << 20, ENVELOPE_BYTES = 300 };
#define HISTORY_BYTES "4MiB"

static const struct cli_flag flags[] = {
    {FLAG_EVENTS, "events", "N", "number of events (default 100000)", NULL},
    {FLAG_SIZE, "size", "BYTES", "size of each event's data (default 128)", NULL},
    {FLAG_RATE, "rate", "N", "events per second (default: unlimited)", NULL},
    {'W', "timeout", "TIME", "give up if no event arrives for this long (default 30s)", NULL},
    {0, NULL, NULL, NULL, NULL},
};

struct bench {
    int64_t events, size, rate, wait_ms;
    int64_t seen, seen_ms; /* `came` at the last sign of progress, and its time */
    char type[40];         /* of its own: nobody else gets the events */
    char *data;
    int64_t *took_us; /* from publishing to the handler */
    atomic_llong came;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    bool done; /* under lock: every event has come */
    evbus *from, *to;
    evbus_sub *sub;
};

static int take(void *state, int letter, char *value)
{
    struct bench *bench = state;
    if (letter == 'W')
        return cli_duration(value, 1, INT32_MAX, &bench->wait_ms);
    int64_t number = cli_number(value);
    int64_t most = letter == FLAG_SIZE ? DATA_MAX : EVENTS_MAX;
    if (number < 1 || number > most) {
        cli_error("\"%s\" is not a number from 1 to %lld", value, (long long)most);
        return -1;
    }
    if (letter == FLAG_EVENTS)
        bench->events = number;
    else if (letter == FLAG_SIZE)
        bench->size = number;
    else
        bench->rate = number;
    return 0;
}

static int64_t now_us(void)
{
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

/* Data begins with the time of its publishing. */
static int on_event(evbus_sub *, evbus_event *event, void *user)
{
    struct bench *bench = user;
    const char *data = evbus_event_data(event, NULL);
    int64_t at = atomic_fetch_add(&bench->came, 1);
    if (at < bench->events)
        bench->took_us[at] = now_us() - strtoll(data + strlen("{\"at\":"), NULL, 10);
    if (at + 1 == bench->events) {
        pthread_mutex_lock(&bench->lock);
        bench->done = true;
        pthread_cond_signal(&bench->changed);
        pthread_mutex_unlock(&bench->lock);
    }
    return 0;
}

/* Whether fewer than `expected` events have arrived, and none within the timeout. */
static bool is_stalled(struct bench *bench, int64_t expected)
{
    int64_t came = atomic_load(&bench->came), now_ms = cli_now_ms();
    if (came != bench->seen || came >= expected) {
        bench->seen = came;
        bench->seen_ms = now_ms;
    }
    return now_ms - bench->seen_ms >= bench->wait_ms;
}

static int give_up(struct bench *bench)
{
    char why[512];
    cli_why_away(bench->from, why, sizeof why);
    cli_error("only %lld of %lld events were received, and none for %g s (%s): run 'evbus doctor'",
              (long long)bench->seen, (long long)bench->events, (double)bench->wait_ms / 1000, why);
    return CLI_TIMEOUT;
}

static int wait_for_all(struct bench *bench)
{
    enum { CHECK_MS = 100 };
    pthread_mutex_lock(&bench->lock);
    while (!bench->done && !is_stalled(bench, bench->events))
        portable_cond_wait(&bench->changed, &bench->lock, cli_now_ms() + CHECK_MS);
    bool done = bench->done;
    pthread_mutex_unlock(&bench->lock);
    return done ? CLI_OK : give_up(bench);
}

static void stamp(struct bench *bench)
{
    char head[40];
    int length = snprintf(head, sizeof head, "{\"at\":%19lld", (long long)now_us());
    memcpy(bench->data, head, (size_t)length);
}

/* So many are under way at most that no queue overflows. */
static int publish_all(struct bench *bench)
{
    int64_t begun_us = now_us(), ahead = AHEAD_BYTES / (bench->size + ENVELOPE_BYTES);
    if (ahead > AHEAD_EVENTS)
        ahead = AHEAD_EVENTS;
    bench->seen_ms = cli_now_ms();
    for (int64_t i = 0; i < bench->events;) {
        int64_t due_us = bench->rate ? begun_us + i * 1000000 / bench->rate : 0;
        if (i - atomic_load(&bench->came) >= ahead || now_us() < due_us) {
            if (is_stalled(bench, i))
                return give_up(bench);
            usleep(bench->rate ? 50 : 200);
            continue;
        }
        stamp(bench);
        int rc = evbus_publish(bench->from, bench->type, bench->data);
        if (rc == EVBUS_EFULL) {
            if (is_stalled(bench, i + 1))
                return give_up(bench);
            usleep(200);
            continue;
        }
        if (rc < 0) {
            cli_error("%s", evbus_last_error());
            return CLI_ERROR;
        }
        progress_set(++i);
    }
    return CLI_OK;
}

static int by_size(const void *a, const void *b)
{
    int64_t x = *(const int64_t *)a, y = *(const int64_t *)b;
    return (x > y) - (x < y);
}

static void report(const struct cli *cli, struct bench *bench, int64_t spent_us)
{
    static const struct {
        const char *name;
        double part;
    } parts[] = {{"p50", 0.5}, {"p95", 0.95}, {"p99", 0.99}, {"max", 1}};
    double rate = (double)bench->events * 1e6 / (double)spent_us;
    qsort(bench->took_us, (size_t)bench->events, sizeof *bench->took_us, by_size);
    if (cli->json)
        printf("{\"events\":%lld,\"per_second\":%.0f", (long long)bench->events, rate);
    else
        printf(
            "%lld events of %lld bytes in %.2f s: %.0f per second\nlatency from publish to handler",
            (long long)bench->events, (long long)bench->size, (double)spent_us / 1e6, rate);
    for (size_t i = 0; i < sizeof parts / sizeof parts[0]; i++) {
        int64_t at = (int64_t)(parts[i].part * (double)(bench->events - 1));
        double ms = (double)bench->took_us[at] / 1000;
        if (cli->json)
            printf(",\"%s_ms\":%.3f", parts[i].name, ms);
        else
            printf("%s %s %.2f ms", i ? "," : ":", parts[i].name, ms);
    }
    printf(cli->json ? "}\n" : "\n");
}

/* Keys and channels of its own: otherwise its events would push those of services out of the
 * history, and reach their patterns. They lie below "inbox:" because the usual ACL allows both
 * keys and channels there. */
static int isolate(struct cli *cli)
{
    char keys[200], channels[220];
    snprintf(keys, sizeof keys, "%sinbox:bench:", evbus_config_get(cli->config, "key.prefix"));
    snprintf(channels, sizeof channels, "%sevents:", keys);
    if (evbus_config_set(cli->config, "key.prefix", keys) == 0 &&
        evbus_config_set(cli->config, "channel.prefix", channels) == 0 &&
        evbus_config_set(cli->config, "history.max.bytes", HISTORY_BYTES) == 0 &&
        evbus_config_set(cli->config, "history.ttl", "10m") == 0)
        return CLI_OK;
    cli_error("%s", evbus_last_error());
    return CLI_ERROR;
}

static int prepare(struct cli *cli, struct bench *bench)
{
    int connect_ms = cli_timeout_ms(cli, "redis.connect.timeout", 5000);
    snprintf(bench->type, sizeof bench->type, "bench.p%d", (int)getpid());
    bench->data = malloc((size_t)bench->size + 40);
    bench->took_us = calloc((size_t)bench->events, sizeof *bench->took_us);
    if (!bench->data || !bench->took_us) {
        cli_error("out of memory");
        return CLI_ERROR;
    }
    int64_t padding = bench->size - (int64_t)strlen("{\"at\":0000000000000000000,\"x\":\"\"}");
    stamp(bench);
    snprintf(bench->data + strlen("{\"at\":0000000000000000000"), 10, ",\"x\":\"");
    char *end = bench->data + strlen("{\"at\":0000000000000000000,\"x\":\"");
    memset(end, 'x', padding > 0 ? (size_t)padding : 0);
    snprintf(end + (padding > 0 ? padding : 0), 3, "\"}");
    bench->to = cli_open(cli);
    bench->from = bench->to ? cli_open(cli) : NULL;
    if (!bench->from)
        return cli->status;
    int status = cli_connect(bench->to, connect_ms);
    if (status == CLI_OK)
        status = cli_connect(bench->from, connect_ms);
    if (status != CLI_OK)
        return status;
    bench->sub = evbus_subscribe(bench->to, bench->type, "size=100000 bytes=1GiB", on_event, bench);
    if (bench->sub && evbus_sub_wait(bench->sub, connect_ms) == 0)
        return CLI_OK;
    cli_error("%s", evbus_last_error());
    return CLI_ERROR;
}

static int run(struct cli *cli, int argc, char **argv)
{
    struct bench bench = {.events = 100000, .size = 128, .wait_ms = 30000};
    if (cli_parse(cli, &cli_bench, argc, argv, take, &bench) != 0)
        return cli->status;
    if (cli->count > 0)
        return cli_usage("bench", "unexpected argument \"%s\"", cli->words[0]);
    pthread_mutex_init(&bench.lock, NULL);
    portable_cond_init(&bench.changed);
    cli_default(cli, "outbox.full", "reject"); /* a refused event can wait for -W */
    cli->logs_warnings = true;                 /* such as events that Redis refuses */
    int status = isolate(cli);
    if (status == CLI_OK)
        status = prepare(cli, &bench);
    progress_begin(cli, PROGRESS_QUERY, "publishing", bench.events);
    int64_t begun_us = now_us();
    if (status == CLI_OK)
        status = publish_all(&bench);
    if (status == CLI_OK)
        status = wait_for_all(&bench);
    int64_t spent_us = now_us() - begun_us;
    progress_end();
    if (status == CLI_OK)
        report(cli, &bench, spent_us);
    if (bench.from)
        evbus_close(bench.from, 0); /* the rest of a failed run is not worth sending */
    evbus_free(bench.from);
    evbus_free(bench.to);
    evbus_unsubscribe(bench.sub);
    free(bench.data);
    free(bench.took_us);
    pthread_cond_destroy(&bench.changed);
    pthread_mutex_destroy(&bench.lock);
    return status;
}

const struct cli_command cli_bench = {
    .name = "bench",
    .words = "[FLAG]...",
    .summary = "Measure throughput and latency through Redis",
    .notes = "The benchmark has its own channels and history, so services do not see its\n"
             "events. That history uses about " HISTORY_BYTES " in Redis, for 12 hours.\n"
             "To measure without a history, add -X history.enabled=no.\n",
    .flags = flags,
    .run = run,
    .connects = true,
};
