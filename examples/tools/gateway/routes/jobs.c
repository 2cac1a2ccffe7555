/* jobs.c - lists and finds jobs. Each response is reduced to the types that its token covers. A page
 * is cheap and depends on its cursor, so results are not shared. */
#include "jobs.h"
#include "fleet.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { TEXT_ROOM = 512, EVENTS_MAX = 10 };

/* Takes the request from its job. NULL: the request has ended, or is refused now. */
static struct request *request_of(const struct job *job)
{
    struct request *request = job->owner;
    if (request)
        request->job = NULL;
    if (request && job->error)
        request_refuse_error(request, job->error, job->reason);
    return job->error ? NULL : request;
}

static bool may_see_events(const struct request *request)
{
    return request->pass.access.scopes & SCOPE_HISTORY;
}

static int count_missing_events(struct request *request, const json_t *jobs)
{
    char data[8];
    int count = 0;
    if (!request_parameter(request, "data", data, sizeof data) || strcmp(data, "yes") != 0)
        return 0;
    for (size_t i = 0; i < json_array_size(jobs); i++)
        count += !json_is_string(json_object_get(json_array_get(jobs, i), "envelope"));
    return count;
}

static void on_page(struct job *job)
{
    struct request *request = request_of(job);
    json_t *page = request ? json_loads(job->text, JSON_ALLOW_NUL, NULL) : NULL;
    if (request) {
        json_t *jobs = json_object_get(page, "jobs");
        size_t count = fleet_keep_covered(jobs, "type", &request->pass.access);
        for (size_t i = 0; i < count && !may_see_events(request); i++)
            json_object_del(json_array_get(jobs, i), "correlation");
        gateway_add_omitted(page, count_missing_events(request, jobs));
        request_answer_json_take(request, 200, page);
    }
    job_free(job);
}

static void on_events(struct job *job)
{
    struct request *request = request_of(job);
    json_t *rows = request ? json_array() : NULL;
    for (int i = 0; request && i < evbus_list_count(job->list); i++) {
        const evbus_event *event = evbus_list_at(job->list, i);
        if (json_array_size(rows) < EVENTS_MAX &&
            access_covers(&request->pass.access, evbus_event_type(event)))
            json_array_append_new(rows, fleet_describe_event(event));
    }
    if (request) {
        json_t *answer = json_pack("{s:o}", "events", rows);
        char type[TEXT_ROOM];
        const char *types = request_parameter(request, "type", type, sizeof type);
        gateway_add_omitted(answer, gateway_count_omitted(job->list, &request->pass.access, types));
        request_answer_json_take(request, 200, answer);
    }
    job_free(job);
}

/* `start` followed by those of the parameters `names` that the request has; free() it. NULL:
 * refused. */
static char *query_of(struct request *request, const char *start, const char *const *names)
{
    if (gateway_is_busy(request->gateway)) {
        request_refuse(request, 429, "too many queries are pending: try again");
        return NULL;
    }
    char *query = NULL, value[TEXT_ROOM];
    size_t length;
    FILE *out = open_memstream(&query, &length);
    bool is_whole = out && fputs(start, out) >= 0;
    for (; is_whole && *names; names++)
        is_whole = fleet_print_option(out, *names,
                                      request_parameter(request, *names, value, sizeof value));
    if (out && fclose(out) == 0 && is_whole)
        return query;
    request_refuse(request, 503, "out of memory");
    free(query);
    return NULL;
}

static void wait_for(struct request *request, struct job *job)
{
    if (job && job->done == on_events)
        request_wait_for_search(request, job);
    else if (job)
        request_wait(request, job);
    else
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
}

void jobs_list(struct request *request)
{
    static const char *const names[] = {"type",   "group",       "state", "id", "limit",
                                        "cursor", "correlation", "data",  NULL};
    char value[TEXT_ROOM];
    if (!may_see_events(request) &&
        (request_parameter(request, "data", value, sizeof value) ||
         request_parameter(request, "correlation", value, sizeof value))) {
        request_refuse(request, 403,
                       "for event data and correlation ids, the token needs the scope \"history\"");
        return;
    }
    char *query = query_of(request, "", names);
    struct job *job = query ? job_new(request->gateway, request, on_page) : NULL;
    if (job)
        wait_for(request, job_started(job, evbus_jobs_json_async(request->gateway->bus, query,
                                                                 job_on_text, job)));
    else if (query)
        request_refuse(request, 503, "out of memory");
    free(query);
}

void jobs_history(struct request *request)
{
    static const char *const names[] = {"type", "id", NULL};
    char id[TEXT_ROOM];
    if (!request_parameter(request, "id", id, sizeof id)) {
        request_refuse(request, 400, "the parameter id is required");
        return;
    }
    char *query = query_of(request, "source=redis", names);
    if (query)
        wait_for(request, gateway_ask_history(request->gateway, query, request, on_events));
    free(query);
}
