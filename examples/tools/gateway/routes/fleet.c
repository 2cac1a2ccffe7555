/*
 * fleet.c - reads the state of the whole fleet.
 *
 * A query costs a broadcast or a scan, so it runs only on request, and equal requests share its
 * result for a short time. Each response is then reduced to the types that its token covers.
 */
#include "fleet.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    SHARE_MS = 1500,
    SHARE_MAX_MS = 30000,
    SHARE_FACTOR = 4, /* a slow scan is shared for this multiple of its duration */
    SERVICES_WAIT_MS = 1500,
    RESULTS_MAX = 32,
    LIMIT_DEFAULT = 100,
    LIMIT_MAX = 1000,
    TEXT_ROOM = 512
};

struct result {
    struct result *next;
    enum fleet_kind kind;
    char *query; /* owned; NULL unless FLEET_DEAD or FLEET_SCHEDULED */
    bool is_pending, is_outdated;
    int64_t started_ms, expires_ms;
    struct job *waiters; /* owned list of struct waiter */
    char *text;          /* owned */
    evbus_list *list;    /* owned */
};

struct waiter {
    struct job job;     /* first */
    fleet_answer_fn fn; /* NULL: the job's owner is a request */
};

static struct result *results;

/* ---- selections ---- */

bool fleet_print_option(FILE *out, const char *name, const char *value)
{
    char *quoted = value ? evbus_quote(value) : NULL;
    bool is_written = !value || (quoted && fprintf(out, " %s=%s", name, quoted) > 0);
    evbus_string_free(quoted);
    return is_written;
}

char *selection_query(const struct selection *selection, const char *kind)
{
    char *query = NULL;
    size_t length;
    FILE *out = open_memstream(&query, &length);
    if (!out)
        return NULL;
    bool is_whole = fputs(kind, out) >= 0 && fleet_print_option(out, "type", selection->type) &&
                    fleet_print_option(out, "group", selection->group) &&
                    fleet_print_option(out, "id", selection->id) &&
                    fleet_print_option(out, "until", selection->until) &&
                    fleet_print_option(out, "limit", selection->limit);
    if (fclose(out) == 0 && is_whole)
        return query;
    free(query);
    return NULL;
}

static const char *failed_type(const evbus_event *letter, char type[TEXT_ROOM])
{
    const char *full = evbus_event_type(letter), *dot = strrchr(full, '.');
    snprintf(type, TEXT_ROOM, "%.*s", dot ? (int)(dot - full) : 0, full);
    return type;
}

/* Groups of one name are distinct if their types or patterns differ, even if these overlap. */
bool selection_has_letter(const struct selection *selection, const struct access *access,
                          const evbus_event *letter)
{
    char type[TEXT_ROOM];
    const char *pattern = evbus_event_attr(letter, "dead.pattern");
    if (!access_covers(access, failed_type(letter, type)))
        return false;
    return !selection->group || !selection->type ||
           strcmp(selection->type, pattern ? pattern : type) == 0;
}

struct parameters {
    struct selection selection; /* points into the following */
    char type[TEXT_ROOM], group[TEXT_ROOM], id[TEXT_ROOM], until[TEXT_ROOM], limit_text[16];
    long limit;
    int searched;
};

/* False: the limit is invalid. The query finds one more event, which shows that there are more.
 * If the response will omit some events, it finds as many as any request may. */
static bool read_parameters(struct request *request, struct parameters *all)
{
    char *end = NULL;
    all->limit = LIMIT_DEFAULT;
    if (request_parameter(request, "limit", all->limit_text, sizeof all->limit_text))
        all->limit = strtol(all->limit_text, &end, 10);
    if ((end && *end) || all->limit < 1 || all->limit > LIMIT_MAX)
        return false;
    all->selection = (struct selection){
        .type = request_parameter(request, "type", all->type, TEXT_ROOM),
        .group = request_parameter(request, "group", all->group, TEXT_ROOM),
        .id = request_parameter(request, "id", all->id, TEXT_ROOM),
        .until = request_parameter(request, "until", all->until, TEXT_ROOM),
        .limit = all->limit_text,
    };
    const char *types = all->selection.type ? all->selection.type : ">";
    bool is_filtered = all->selection.group || !access_covers(&request->pass.access, types);
    all->searched = is_filtered ? LIMIT_MAX : (int)all->limit;
    snprintf(all->limit_text, sizeof all->limit_text, "%d", all->searched + 1);
    return true;
}

/* ---- responses ---- */

size_t fleet_keep_covered(json_t *array, const char *key, const struct access *access)
{
    for (size_t i = json_array_size(array); i-- > 0;) {
        const char *pattern = json_string_value(json_object_get(json_array_get(array, i), key));
        if (!pattern || !access_covers(access, pattern))
            json_array_remove(array, i);
    }
    return json_array_size(array);
}

static json_t *covered_services(json_t *services, const struct access *access)
{
    for (size_t i = json_array_size(services); i-- > 0;) {
        json_t *one = json_array_get(services, i);
        size_t left = fleet_keep_covered(json_object_get(one, "publishes"), "type", access) +
                      fleet_keep_covered(json_object_get(one, "subscriptions"), "pattern", access);
        json_object_del(one, "reason");                      /* it may name any type */
        if (!json_is_true(json_object_get(one, "answered"))) /* its types are unknown */
            json_array_set_new(
                services, i,
                json_pack("{s:O, s:b}", "node", json_object_get(one, "node"), "answered", 0));
        else if (left == 0)
            json_array_remove(services, i);
    }
    return services;
}

/* Names each member, so that one that the library adds later is not passed on unfiltered. */
static json_t *covered_fleet_take(json_t *all, const struct access *access)
{
    json_t *answer =
        json_pack("{s:O, s:O*, s:b, s:O, s:O*}", "complete", json_object_get(all, "complete"),
                  "note", json_object_get(all, "note"), "limited", 1, "services",
                  covered_services(json_object_get(all, "services"), access), "guests",
                  covered_services(json_object_get(all, "guests"), access));
    json_decref(all);
    return answer;
}

void fleet_respond(struct request *request, enum fleet_kind kind, const char *text)
{
    const struct access *access = &request->pass.access;
    if (access_covers(access, ">")) {
        struct message *answer = message_new(text, strlen(text));
        request_answer_take(request, answer ? 200 : 500, answer);
        return;
    }
    json_t *answer = json_loads(text, JSON_ALLOW_NUL, NULL);
    if (kind == FLEET_SERVICES)
        answer = covered_fleet_take(answer, access);
    else
        fleet_keep_covered(answer, kind == FLEET_GROUPS ? "type" : "pattern", access);
    request_answer_json_take(request, 200, answer);
}

static void set_text(json_t *object, const char *key, const char *text)
{
    json_t *value = text ? json_string(text) : json_null();
    json_object_set_new(object, key, value ? value : json_string("(not UTF-8)"));
}

static void describe_letter(json_t *row, const evbus_event *letter)
{
    char type[TEXT_ROOM];
    const char *attempts = evbus_event_attr(letter, "dead.attempts");
    set_text(row, "type", failed_type(letter, type));
    set_text(row, "source", evbus_event_attr(letter, "dead.source"));
    set_text(row, "group", evbus_event_attr(letter, "dead.group"));
    set_text(row, "reason", evbus_event_attr(letter, "dead.reason"));
    set_text(row, "event_id", evbus_event_attr(letter, "dead.id"));
    json_object_set_new(row, "attempts", json_integer(attempts ? strtol(attempts, NULL, 10) : 0));
}

static json_t *describe(const evbus_event *event, enum fleet_kind kind, bool has_envelope)
{
    json_t *row = json_object();
    char *envelope = has_envelope ? event_line(event) : NULL;
    set_text(row, "id", evbus_event_id(event));
    set_text(row, "time", evbus_event_timestamp(event));
    if (kind == FLEET_DEAD) {
        describe_letter(row, event);
    } else {
        set_text(row, "type", evbus_event_type(event));
        set_text(row, "source", evbus_event_source(event));
    }
    if (envelope)
        set_text(row, "envelope", envelope); /* as text, so that numbers keep their digits */
    evbus_string_free(envelope);
    return row;
}

json_t *fleet_describe_event(const evbus_event *event)
{
    json_t *row = describe(event, FLEET_SCHEDULED, false);
    set_text(row, "position", evbus_event_position(event));
    return row;
}

/* The scope admin alone does not reveal event data. */
static void respond_with_events(struct request *request, const struct result *result)
{
    const struct access *access = &request->pass.access;
    struct parameters all = {0};
    read_parameters(request, &all);
    bool has_envelopes = all.selection.id && (access->scopes & SCOPE_HISTORY);
    int count = evbus_list_count(result->list);
    json_t *rows = json_array();
    long found = 0;
    for (int i = 0; i < count; i++) {
        const evbus_event *event = evbus_list_at(result->list, i);
        bool is_shown = result->kind == FLEET_DEAD
                            ? selection_has_letter(&all.selection, access, event)
                            : access_covers(access, evbus_event_type(event));
        if (is_shown && ++found <= all.limit)
            json_array_append_new(rows, describe(event, result->kind, has_envelopes));
    }
    bool has_more = found > all.limit || count > all.searched;
    json_t *answer = json_pack("{s:o, s:b}", "events", rows, "more", has_more);
    gateway_add_omitted(answer, gateway_count_omitted(result->list, access, all.selection.type));
    request_answer_json_take(request, 200, answer);
}

static void respond(struct request *request, const struct result *result)
{
    if (result->query)
        respond_with_events(request, result);
    else
        fleet_respond(request, result->kind, result->text);
}

/* ---- shared results ---- */

static void result_free(struct result *result)
{
    evbus_list_free(result->list);
    free(result->text);
    free(result->query);
    free(result);
}

/* Requests that have timed out or disconnected. */
static void prune_waiters(struct result *result)
{
    for (struct job **at = &result->waiters, *waiter; (waiter = *at) != NULL;) {
        if (waiter->owner) {
            at = &waiter->next;
            continue;
        }
        *at = waiter->next;
        free(waiter);
    }
}

void fleet_expire(void)
{
    int kept = 0;
    for (struct result **at = &results, *result; (result = *at) != NULL;) {
        prune_waiters(result);
        if (result->is_pending ||
            (!result->is_outdated && now_ms() < result->expires_ms && ++kept <= RESULTS_MAX)) {
            at = &result->next;
            continue;
        }
        *at = result->next;
        result_free(result);
    }
}

void fleet_invalidate(void)
{
    for (struct result *result = results; result; result = result->next)
        result->is_outdated |= result->kind != FLEET_SERVICES;
}

static int64_t share_ms(const struct result *result)
{
    int64_t ms =
        result->kind == FLEET_SERVICES ? 0 : SHARE_FACTOR * (now_ms() - result->started_ms);
    if (ms < SHARE_MS)
        return SHARE_MS;
    return ms > SHARE_MAX_MS ? SHARE_MAX_MS : ms;
}

static void notify(struct waiter *waiter, const struct result *result, const struct job *query)
{
    void *owner = waiter->job.owner;
    waiter->job.owner = NULL;
    if (waiter->fn) {
        waiter->fn(owner, &(struct fleet_answer){result->text, query->error ? query->reason : NULL,
                                                 result->started_ms});
        return;
    }
    struct request *request = owner;
    request->job = NULL;
    if (query->error)
        request_refuse_error(request, query->error, query->reason);
    else
        respond(request, result);
}

static void on_result(struct job *job)
{
    struct result *result = job->owner;
    result->is_pending = false;
    result->is_outdated |= job->error != 0;
    result->expires_ms = now_ms() + share_ms(result);
    result->text = job->text;
    result->list = job->list;
    job->text = NULL;
    job->list = NULL;
    for (struct job *waiter = result->waiters; waiter; waiter = waiter->next)
        if (waiter->owner)
            notify((struct waiter *)waiter, result, job);
    job_free(job);
    fleet_expire();
}

static bool start(struct gateway *gateway, struct result *result)
{
    if (result->query)
        return gateway_ask_history(gateway, result->query, result, on_result);
    if (result->kind == FLEET_GROUPS)
        return gateway_ask_groups(gateway, result, on_result);
    struct job *job = job_new(gateway, result, on_result);
    if (!job)
        return false;
    if (result->kind == FLEET_SCHEDULED_COUNT)
        return job_started(job, evbus_jobs_json_async(gateway->bus, "state=scheduled count=yes",
                                                      job_on_text, job));
    if (result->kind == FLEET_DURABLES_QUICK)
        return job_started(job, evbus_durables_quick_json_async(gateway->bus, job_on_text, job));
    if (result->kind == FLEET_DURABLES)
        return job_started(job, evbus_durables_json_async(gateway->bus, job_on_text, job));
    return job_started(job,
                       evbus_services_json_async(gateway->bus, SERVICES_WAIT_MS, job_on_text, job));
}

static struct result *find(enum fleet_kind kind, const char *query)
{
    fleet_expire();
    struct result *at = results;
    while (at && (at->is_outdated || at->kind != kind || (query && strcmp(query, at->query) != 0)))
        at = at->next;
    return at;
}

/* Returns the shared result, which may be pending. NULL: see evbus_last_error(). */
static struct result *find_or_start(struct gateway *gateway, enum fleet_kind kind,
                                    const char *query)
{
    struct result *result = find(kind, query);
    if (result)
        return result;
    if (gateway_is_busy(gateway)) {
        evbus_set_error(EVBUS_EFULL, "too many queries are pending: try again");
        return NULL;
    }
    result = calloc(1, sizeof *result);
    if (!result || (query && !(result->query = strdup(query)))) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        free(result);
        return NULL;
    }
    result->kind = kind;
    result->is_pending = true;
    result->started_ms = now_ms();
    if (!start(gateway, result)) {
        result_free(result);
        return NULL;
    }
    result->next = results;
    results = result;
    return result;
}

/* NULL: see evbus_last_error(). */
static struct job *add_waiter(struct result *result, fleet_answer_fn fn, void *owner)
{
    struct waiter *waiter = calloc(1, sizeof *waiter);
    if (!waiter) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        return NULL;
    }
    *waiter = (struct waiter){{.next = result->waiters, .owner = owner}, fn};
    result->waiters = &waiter->job;
    return &waiter->job;
}

static void serve(struct request *request, enum fleet_kind kind, const char *query)
{
    struct result *result = find_or_start(request->gateway, kind, query);
    struct job *waiter = result && result->is_pending ? add_waiter(result, NULL, request) : NULL;
    if (waiter && query)
        request_wait_for_search(request, waiter);
    else if (waiter)
        request_wait(request, waiter);
    else if (result && !result->is_pending)
        respond(request, result);
    else if (evbus_last_code() == EVBUS_ENOMEM)
        request_refuse(request, 503, "out of memory");
    else
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
}

struct job *fleet_read(struct gateway *gateway, enum fleet_kind kind, fleet_answer_fn fn,
                       void *owner)
{
    struct result *result = find_or_start(gateway, kind, NULL);
    struct job *waiter = result && result->is_pending ? add_waiter(result, fn, owner) : NULL;
    if (result && !result->is_pending)
        fn(owner, &(struct fleet_answer){.text = result->text, .started_ms = result->started_ms});
    else if (!waiter)
        fn(owner, &(struct fleet_answer){.reason = evbus_last_error()});
    return waiter;
}

/* ---- routes ---- */

static void serve_events(struct request *request, enum fleet_kind kind)
{
    struct parameters all;
    if (!read_parameters(request, &all)) {
        request_refuse(request, 400, "limit must be a number from 1 to %d", LIMIT_MAX);
        return;
    }
    char *query = selection_query(&all.selection, kind == FLEET_DEAD ? "dead=yes" : "waiting=yes");
    if (query)
        serve(request, kind, query);
    else
        request_refuse(request, 503, "out of memory");
    free(query);
}

void fleet_services(struct request *request)
{
    serve(request, FLEET_SERVICES, NULL);
}

void fleet_groups(struct request *request)
{
    serve(request, FLEET_GROUPS, NULL);
}

void fleet_durables(struct request *request)
{
    char quick[8] = "";
    request_parameter(request, "quick", quick, sizeof quick);
    serve(request, strcmp(quick, "yes") == 0 ? FLEET_DURABLES_QUICK : FLEET_DURABLES, NULL);
}

void fleet_dead(struct request *request)
{
    serve_events(request, FLEET_DEAD);
}

void fleet_scheduled(struct request *request)
{
    serve_events(request, FLEET_SCHEDULED);
}
