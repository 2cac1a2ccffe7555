/*
 * fleet_metrics.c - turns the shared results of fleet.c into Prometheus metrics. Loop only.
 *
 * A scrape reads its sources at the same time, and always ends with status 200 before Prometheus
 * gives up. A source that fails or is late has fleet_up 0 and no other samples.
 */
#include "fleet_metrics.h"
#include "api.h"
#include "fleet.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    WAIT_MS = 5000,
    STALE_MS = 60000, /* an older query has probably been interrupted by an outage */
    LABELS_MAX = 3
};

enum { GROUPS, DURABLES, SCHEDULED, SOURCES };

static const struct source {
    const char *name;
    enum fleet_kind kind;
    const char *types_key;              /* a row without it needs a token for all types */
    const char *labels[LABELS_MAX + 1]; /* members of a row; ends with NULL */
} sources[SOURCES] = {
    [GROUPS] = {"groups", FLEET_GROUPS, "type", {"group", "type"}},
    [DURABLES] = {"durables", FLEET_DURABLES_QUICK, "pattern", {"kind", "name", "pattern"}},
    [SCHEDULED] = {"scheduled", FLEET_SCHEDULED_COUNT, "type", {NULL}}};

/* ---- values: each function reads a member of a row, and returns a negative number if unknown ---- */

static double number(const json_t *value)
{
    return json_is_number(value) ? json_number_value(value) : -1;
}

static double seconds(const json_t *ms)
{
    return number(ms) / 1000;
}

static double flag(const json_t *value)
{
    return json_is_true(value) || json_is_string(value);
}

static double length(const json_t *array)
{
    return (double)json_array_size(array);
}

static double least_silence(const json_t *members)
{
    double least = -1;
    for (size_t i = 0; i < json_array_size(members); i++) {
        double silence = seconds(json_object_get(json_array_get(members, i), "silent_ms"));
        if (least < 0 || silence < least)
            least = silence;
    }
    return least;
}

static const struct metric {
    int source;
    const char *name, *key;
    double (*read)(const json_t *value);
    const char *help;
    const char *needs; /* a member that must not be null, or NULL */
} metrics[] = {
    {GROUPS, "group_waiting_events", "waiting", number, "Events that no member holds", NULL},
    {GROUPS, "group_in_flight_events", "in_hand", number, "Events that members hold", NULL},
    {GROUPS, "group_retrying_events", "retrying", number, "Waiting events that await a retry",
     NULL},
    {GROUPS, "group_uncopied_events", "uncopied", number,
     "Upper bound of the stored events that the group has yet to copy", NULL},
    {GROUPS, "group_redelivered_events", "again", number,
     "Events among the first 1000 that were delivered before", NULL},
    {GROUPS, "group_oldest_age_seconds", "oldest_ms", seconds,
     "How long the oldest event has been in the group", NULL},
    {GROUPS, "group_dead_letters", "dead", number,
     "Dead letters that were neither retried nor dropped", NULL},
    {GROUPS, "group_evicted_dead_letters", "dead_dropped", number,
     "Dead letters removed because of group.dead.max.bytes or group.dead.ttl", NULL},
    {GROUPS, "group_last_loss_timestamp_seconds", "lost_at_ms", seconds,
     "When the group last lost events, or 0", NULL},
    {GROUPS, "group_paused", "paused", flag, "Whether the group is paused", NULL},
    {GROUPS, "group_limit_events", "limit", number, "The backlog limit, or 0", NULL},
    {GROUPS, "group_members", "members", length,
     "Members, including dead ones that still hold events", NULL},
    {GROUPS, "group_silence_seconds", "members", least_silence,
     "Time since any member was last active", NULL},
    {DURABLES, "durable_held", "holder", flag, "Whether a process holds the lease", NULL},
    {DURABLES, "durable_lag_events", "lag_events", number,
     "Events of all types after the checkpoint", "position"},
    {DURABLES, "durable_lag_seconds", "lag_ms", seconds,
     "Age of the oldest event after the checkpoint", "position"},
    {DURABLES, "durable_trimmed", "trimmed", flag,
     "Whether the history has lost events after the checkpoint", "position"},
    {SCHEDULED, "scheduled_events", "total", number, "Scheduled events of all types", NULL}};

/* ---- a scrape ---- */

struct scrape {
    struct job link; /* first; its owner is the request, or NULL once that has ended */
    int pending;
    struct reading {
        struct scrape *scrape;
        struct job *waiter; /* borrowed; NULL: nothing is pending */
        json_t *rows;       /* owned; NULL: not read */
        int64_t started_ms;
    } readings[SOURCES];
};

/* Logs each change of a source's failure. `reason` NULL: it was read. */
static void log_change(int source, const char *reason)
{
    static char logged[SOURCES][sizeof((struct job *)0)->reason];
    const char *name = sources[source].name, *text = reason ? reason : "";
    if (strncmp(logged[source], text, sizeof logged[source] - 1) == 0)
        return;
    snprintf(logged[source], sizeof logged[source], "%s", text);
    if (reason)
        fprintf(stderr, "evbus-gateway: the fleet metrics lack \"%s\": %s\n", name, reason);
    else
        fprintf(stderr, "evbus-gateway: the fleet metrics have \"%s\" again\n", name);
}

/* ---- the response ---- */

struct writer {
    FILE *out;
    const char *prefix;
    const struct access *access;
};

static void write_head(const struct writer *writer, const char *name, const char *help)
{
    fprintf(writer->out, "# HELP %s_fleet_%s %s.\n# TYPE %s_fleet_%s gauge\n", writer->prefix, name,
            help, writer->prefix, name);
}

/* The value comes from JSON, so it is valid UTF-8. */
static void write_label(FILE *out, const char *name, const char *value)
{
    fprintf(out, "%s=\"", name);
    for (; value && *value; value++) {
        if (strchr("\"\\\n", *value))
            putc('\\', out);
        putc(*value == '\n' ? 'n' : *value, out);
    }
    putc('"', out);
}

static void write_sample(const struct writer *writer, const struct metric *metric,
                         const json_t *row, double value)
{
    const char *const *names = sources[metric->source].labels;
    fprintf(writer->out, "%s_fleet_%s", writer->prefix, metric->name);
    for (int i = 0; names[i]; i++) {
        putc(i ? ',' : '{', writer->out);
        write_label(writer->out, names[i], json_string_value(json_object_get(row, names[i])));
    }
    fprintf(writer->out, "%s %.15g\n", names[0] ? "}" : "", value);
}

static bool have_same_labels(const struct source *source, const json_t *row, const json_t *other)
{
    for (const char *const *name = source->labels; *name; name++)
        if (!json_equal(json_object_get(row, *name), json_object_get(other, *name)))
            return false;
    return other != NULL;
}

/* The rows are sorted by their labels. Prometheus rejects a repeated series, so rows with the same
 * labels, such as a leader's checkpoints without a pattern, become one sample with their maximum. */
static void write_metric(const struct writer *writer, const struct metric *metric,
                         const json_t *rows)
{
    const struct source *source = &sources[metric->source];
    double largest = -1;
    write_head(writer, metric->name, metric->help);
    for (size_t i = 0; i < json_array_size(rows); i++) {
        const json_t *row = json_array_get(rows, i);
        const char *types = json_string_value(json_object_get(row, source->types_key));
        double value = metric->read(json_object_get(row, metric->key));
        if (!access_covers(writer->access, types ? types : ">"))
            continue;
        if (value > largest &&
            !(metric->needs && json_is_null(json_object_get(row, metric->needs))))
            largest = value;
        if (have_same_labels(source, row, json_array_get(rows, i + 1)))
            continue;
        if (largest >= 0)
            write_sample(writer, metric, row, largest);
        largest = -1;
    }
}

static void write_all(const struct writer *writer, const struct reading readings[SOURCES])
{
    write_head(writer, "up", "Whether this source was read from Redis");
    for (int i = 0; i < SOURCES; i++)
        fprintf(writer->out, "%s_fleet_up{source=\"%s\"} %d\n", writer->prefix, sources[i].name,
                readings[i].rows != NULL);
    write_head(writer, "age_seconds", "Time since the reading of this source began");
    for (int i = 0; i < SOURCES; i++)
        if (readings[i].rows)
            fprintf(writer->out, "%s_fleet_age_seconds{source=\"%s\"} %.3f\n", writer->prefix,
                    sources[i].name, (double)(now_ms() - readings[i].started_ms) / 1000);
    for (size_t i = 0; i < sizeof metrics / sizeof metrics[0]; i++)
        write_metric(writer, &metrics[i], readings[metrics[i].source].rows);
}

static void respond(struct request *request, const struct scrape *scrape)
{
    char *text = NULL;
    size_t size;
    struct writer writer = {open_memstream(&text, &size),
                            evbus_config_get(request->gateway->settings.config, "metrics.prefix"),
                            &request->pass.access};
    if (writer.out)
        write_all(&writer, scrape->readings);
    bool is_whole = writer.out && !ferror(writer.out);
    is_whole &= writer.out && fclose(writer.out) == 0;
    struct message *answer = is_whole ? message_new(text, size) : NULL;
    free(text);
    request->job = NULL;
    request->type = METRICS_TYPE;
    request_answer_take(request, answer ? 200 : 500, answer);
}

/* ---- reading ---- */

static void scrape_end(struct scrape *scrape)
{
    if (scrape->link.owner)
        respond(scrape->link.owner, scrape);
    for (int i = 0; i < SOURCES; i++) {
        if (scrape->readings[i].waiter) {
            scrape->readings[i].waiter->owner = NULL;
            log_change(i, "Redis has not answered within the time limit of a scrape");
        }
        json_decref(scrape->readings[i].rows);
    }
    free(scrape);
}

static void on_overdue(struct request *request)
{
    scrape_end((struct scrape *)request->job);
}

/* An object is a single row. NULL: no memory. */
static json_t *rows_of(const char *text)
{
    json_t *json = json_loads(text, JSON_ALLOW_NUL, NULL);
    return json_is_object(json) ? json_pack("[o]", json) : json;
}

static void on_read(void *owner, const struct fleet_answer *answer)
{
    struct reading *reading = owner;
    struct scrape *scrape = reading->scrape;
    const char *reason = answer->reason;
    reading->waiter = NULL;
    reading->started_ms = answer->started_ms;
    if (!reason && now_ms() - answer->started_ms > STALE_MS)
        reason = "the figures are more than a minute old";
    if (!reason && !(reading->rows = rows_of(answer->text)))
        reason = "out of memory";
    log_change((int)(reading - scrape->readings), reason);
    if (--scrape->pending == 0)
        scrape_end(scrape);
}

/* Prometheus sends its own time limit. Half of that remains for the response. */
static int wait_ms(struct request *request)
{
    const char *text = head_header(request->head, "x-prometheus-scrape-timeout-seconds");
    double ms = text ? strtod(text, NULL) * 1000 / 2 : 0;
    return ms >= 1 && ms < WAIT_MS ? (int)ms : WAIT_MS;
}

void fleet_metrics(struct request *request)
{
    struct gateway *gateway = request->gateway;
    struct scrape *scrape = calloc(1, sizeof *scrape);
    if (!scrape) {
        request_refuse(request, 503, "out of memory");
        return;
    }
    scrape->link.owner = request;
    scrape->pending = SOURCES + 1; /* a source may answer immediately */
    request_wait_until(request, &scrape->link, wait_ms(request), on_overdue);
    for (int i = 0; i < SOURCES; i++) {
        struct reading *reading = &scrape->readings[i];
        reading->scrape = scrape;
        if (evbus_mode(gateway->bus) == EVBUS_MODE_DEGRADED) /* shared results are not current */
            on_read(reading, &(struct fleet_answer){.reason = "Redis is unreachable"});
        else
            reading->waiter = fleet_read(gateway, sources[i].kind, on_read, reading);
    }
    if (--scrape->pending == 0)
        scrape_end(scrape);
}
