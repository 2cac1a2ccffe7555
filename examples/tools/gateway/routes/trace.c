/* trace.c - reads a correlation id's events and then its jobs, which can supply newer events, and
 * arranges them with the tool's flow.c. A token sees only the types that it covers. */
#include "trace.h"
#include "../../evbus/flow.h"
#include "api.h"
#include "fleet.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROWS_MAX = 1000, BYTES_MOST = 8 << 20, ID_ROOM = 512 };

struct trace {
    char id[ID_ROOM];
    struct flow flow;
    json_t *metadata; /* owned */
    size_t jobs;
};

static void trace_free(struct trace *trace)
{
    flow_fini(&trace->flow);
    json_decref(trace->metadata);
    free(trace);
}

/* ---- the response ---- */

/* The envelope is copied as text, so that its numbers keep their digits. */
static bool print_step(FILE *out, const struct flow_step *step, int depth)
{
    char *event = event_line(step->event);
    if (!event)
        return false;
    fprintf(out, "{\"depth\":%d,\"scheduled\":%s,", depth, step->is_scheduled ? "true" : "false");
    if (step->published_us)
        fprintf(out, "\"publishedMs\":%lld,", (long long)(step->published_us / 1000));
    fprintf(out, "\"event\":%s,\"jobs\":", event);
    evbus_string_free(event);
    bool is_whole =
        step->jobs ? json_dumpf(step->jobs, out, JSON_COMPACT) == 0 : fputs("[]", out) >= 0;
    return is_whole && fputc('}', out) != EOF;
}

static bool print_trace(FILE *out, struct trace *trace)
{
    const struct flow_step *first = flow_arrange(&trace->flow), *step = first;
    bool is_whole = !trace->flow.failed && trace->metadata;
    fputs("{\"steps\":[", out);
    for (int depth = 0; is_whole && step && ftell(out) < BYTES_MOST; step = flow_next(step, &depth))
        is_whole = (step == first || fputc(',', out) != EOF) && print_step(out, step, depth);
    if (step)
        json_object_set_new(trace->metadata, "truncated", json_true());
    fputs("],\"metadata\":", out);
    return is_whole && json_dumpf(trace->metadata, out, JSON_COMPACT) == 0 &&
           fputc('}', out) != EOF;
}

/* Frees the trace. */
static void respond(struct request *request, struct trace *trace)
{
    char *text = NULL;
    size_t length = 0;
    FILE *out = open_memstream(&text, &length);
    bool is_whole = out && print_trace(out, trace);
    if (out && fclose(out) == 0 && is_whole)
        request_answer_take(request, 200, message_new(text, length));
    else
        request_refuse(request, 503, "out of memory");
    free(text);
    trace_free(trace);
}

/* ---- queries ---- */

/* The caller frees it. `cursor` may be NULL. NULL: no memory, and the error is set. */
static char *query_of(const struct trace *trace, const char *start, const char *cursor)
{
    char *query = NULL;
    size_t length;
    FILE *out = open_memstream(&query, &length);
    bool is_whole = out && fprintf(out, "%s limit=%d", start, ROWS_MAX) > 0 &&
                    fleet_print_option(out, "correlation", trace->id) &&
                    fleet_print_option(out, "cursor", cursor);
    if (out && fclose(out) == 0 && is_whole)
        return query;
    free(query);
    evbus_set_error(EVBUS_ENOMEM, "out of memory");
    return NULL;
}

/* NULL: the request has ended, and the job and its trace are freed. */
static struct request *request_of(struct job *job)
{
    struct request *request = job->owner;
    if (request) {
        request->job = NULL;
        return request;
    }
    trace_free(job->state);
    job_free(job);
    return NULL;
}

static void respond_without_jobs(struct request *request, struct trace *trace, const char *why)
{
    json_object_set_new(trace->metadata, "jobsError", json_string(why));
    respond(request, trace);
}

static void on_jobs(struct job *job);

static void ask_jobs(struct request *request, struct trace *trace, const char *cursor)
{
    char *query = query_of(trace, "data=yes", cursor);
    struct job *job = query ? job_new(request->gateway, request, on_jobs) : NULL;
    const char *why = "out of memory";
    if (job) {
        job->state = trace;
        job =
            job_started(job, evbus_jobs_json_async(request->gateway->bus, query, job_on_text, job));
        why = evbus_last_error();
    }
    free(query);
    if (job)
        request_wait(request, job);
    else
        respond_without_jobs(request, trace, why);
}

static void on_jobs(struct job *job)
{
    struct trace *trace = job->state;
    struct request *request = request_of(job);
    if (!request)
        return;
    json_t *page = job->error ? NULL : json_loads(job->text, JSON_ALLOW_NUL, NULL);
    json_t *jobs = json_object_get(page, "jobs");
    const char *cursor = json_string_value(json_object_get(page, "cursor"));
    size_t count = fleet_keep_covered(jobs, "type", &request->pass.access);
    for (size_t i = 0; i < count && ++trace->jobs <= ROWS_MAX; i++)
        flow_add_job(&trace->flow, json_array_get(jobs, i), true);
    if (trace->jobs > ROWS_MAX)
        json_object_set_new(trace->metadata, "truncated", json_true());
    if (!page)
        respond_without_jobs(request, trace, job->error ? job->reason : "out of memory");
    else if (cursor && trace->jobs <= ROWS_MAX)
        ask_jobs(request, trace, cursor);
    else
        respond(request, trace);
    json_decref(page);
    job_free(job);
}

static void add_events(struct trace *trace, const evbus_list *list, const struct access *access)
{
    int count = evbus_list_count(list);
    for (int i = count - 1; i >= 0; i--)
        if (access_covers(access, evbus_event_type(evbus_list_at(list, i))))
            flow_add_event(&trace->flow, evbus_list_at(list, i), NULL);
    json_object_set_new(trace->metadata, "truncated", json_boolean(count == ROWS_MAX));
    gateway_add_omitted(trace->metadata, gateway_count_omitted(list, access, NULL));
}

static void on_events(struct job *job)
{
    struct trace *trace = job->state;
    struct request *request = request_of(job);
    if (!request)
        return;
    if (job->error)
        json_object_set_new(trace->metadata, "historyError", json_string(job->reason));
    else
        add_events(trace, job->list, &request->pass.access);
    job_free(job);
    if (!(request->pass.access.scopes & SCOPE_ADMIN))
        respond_without_jobs(request, trace, "the token needs the scope \"admin\"");
    else if (json_is_false(json_object_get(trace->metadata, "redisAvailable")))
        respond_without_jobs(request, trace, "Redis is unreachable");
    else
        ask_jobs(request, trace, NULL);
}

/* While Redis is unreachable, the gateway's memory may still have events. */
static struct job *ask_events(struct request *request, struct trace *trace)
{
    evbus *bus = request->gateway->bus;
    bool is_connected = bus_is_connected(bus);
    trace->metadata = json_pack("{s:b}", "redisAvailable", is_connected);
    if (!is_connected)
        api_add_memory(trace->metadata, bus);
    char *query = query_of(trace, is_connected ? "source=both" : "source=local", NULL);
    struct job *job =
        query ? gateway_ask_history(request->gateway, query, request, on_events) : NULL;
    free(query);
    return job;
}

void trace_serve(struct request *request)
{
    char id[ID_ROOM];
    if (!request_parameter(request, "correlationId", id, sizeof id) || !id[0]) {
        request_refuse(request, 400, "the parameter correlationId is required");
        return;
    }
    if (gateway_is_busy(request->gateway)) {
        request_refuse(request, 429, "too many queries are pending: try again");
        return;
    }
    struct trace *trace = calloc(1, sizeof *trace);
    if (!trace) {
        request_refuse(request, 503, "out of memory");
        return;
    }
    strcpy(trace->id, id);
    struct job *job = ask_events(request, trace);
    if (!job) {
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
        trace_free(trace);
        return;
    }
    job->state = trace; /* on_events() runs on this thread */
    request_wait_for_search(request, job);
}
