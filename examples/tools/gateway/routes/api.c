/* api.c - the addresses that answer with JSON once: publishing, the history, health, figures. */
#include "api.h"
#include "../base/member.h"
#include "../core/redact.h"
#include "../http/parameters.h"
#include "correlation.h"
#include "envelope.h"
#include "fleet.h"
#include "outline.h"
#include "publisher.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { LIMIT_MAX = 1000, ANSWER_MAX = 8 << 20 };

void time_text(char *text, size_t room)
{
    struct timespec now;
    struct tm parts;
    char day[32];
    clock_gettime(CLOCK_REALTIME, &now);
    gmtime_r(&now.tv_sec, &parts);
    strftime(day, sizeof day, "%Y-%m-%dT%H:%M:%S", &parts);
    snprintf(text, room, "%s.%03dZ", day, (int)(now.tv_nsec / 1000000));
}

static json_t *read_take(char *text)
{
    json_t *json = text ? json_loads(text, 0, NULL) : NULL;
    evbus_string_free(text);
    return json;
}

/* The event API knows three modes; without Redis, it is local-only for whatever reason. */
static const char *mode_name(const evbus *bus)
{
    return bus_is_connected(bus) ? evbus_mode_name(evbus_mode(bus)) : "local-only";
}

/* ---- POST /api/events/publish ---- */

/* The key of the event's data; NULL: none. A null payload yields to "data". */
static const char *data_key(const json_t *body)
{
    const json_t *payload = json_object_get(body, "payload"), *data = json_object_get(body, "data");
    if (payload && !(json_is_null(payload) && data))
        return "payload";
    if (data)
        return "data";
    return json_object_get(body, "metadata") ? "metadata" : NULL;
}

/* Whether the gateway acts on everything in "options". */
static bool are_known_options(json_t *options)
{
    const char *key;
    json_t *value;
    json_object_foreach(options, key, value)
    {
        if ((strcmp(key, "localOnly") != 0 && strcmp(key, "redisOnly") != 0) ||
            !(json_is_boolean(value) || json_is_null(value)))
            return false;
    }
    return json_is_object(options);
}

/* Why a client may not set this attribute, or NULL. A retry turns a dead letter into a job of
 * another type. Keys of the envelope need no check, because the library keeps attributes apart. */
static const char *why_reserved(const char *type, const char *key)
{
    const char *suffix = strrchr(type, '.');
    if (suffix && strcmp(suffix, ".dead") == 0 && strncmp(key, "dead.", strlen("dead.")) == 0)
        return "on a type that ends in .dead, this key is reserved for dead letters";
    return strcmp(key, "evbus.fence") == 0 ? "this key is reserved for a leader's fencing token"
                                           : NULL;
}

/* A member that has no meaning of its own becomes an attribute. Null stands for absent. */
static int set_member(evbus_event *event, const char *key, const struct member *member,
                      const json_t *body)
{
    const char *data_at = data_key(body);
    json_t *value = json_object_get(body, key);
    const char *string = json_string_value(value);
    if (data_at && strcmp(key, data_at) == 0)
        return evbus_event_set_json(event, member->value, (size_t)member->value_length);
    if (string && strlen(string) != json_string_length(value))
        return evbus_set_error(EVBUS_EINVAL, "only the payload may contain a NUL character");
    if (json_is_null(value) || strcmp(key, body_type_key(body)) == 0 ||
        (strcmp(key, "options") == 0 && are_known_options(value)))
        return 0;
    const char *why = why_reserved(evbus_event_type(event), key);
    if (why) {
        char message[160];
        snprintf(message, sizeof message, "%s: rename it, or move it into the payload", why);
        return evbus_set_error(EVBUS_EINVAL, message);
    }
    char *text = string ? strdup(string) : strndup(member->value, (size_t)member->value_length);
    int rc;
    if (!text)
        rc = evbus_set_error(EVBUS_ENOMEM, "out of memory");
    else if (strcmp(key, "correlationId") == 0 && (string || json_is_number(value)))
        rc = evbus_event_set_correlation(event, text);
    else if (string)
        rc = evbus_event_set_attr(event, key, text);
    else
        rc = evbus_event_set_attr_json(event, key, text);
    free(text);
    return rc;
}

/* False: refused. */
static bool fill_event(struct request *request, evbus_event *event, const json_t *body)
{
    struct member member;
    for (const char *at = request->body.bytes; request->status == 0 && member_next(&at, &member);) {
        json_t *key = json_loadb(member.name, (size_t)member.name_length, JSON_DECODE_ANY, NULL);
        if (!key)
            request_refuse(request, 503, "out of memory");
        else if (set_member(event, json_string_value(key), &member, body) != 0)
            request_refuse(request, evbus_last_code() == EVBUS_ENOMEM ? 503 : 400, "\"%.255s\": %s",
                           json_string_value(key), evbus_last_error());
        json_decref(key);
    }
    return request->status == 0;
}

/* False: refused. */
static bool read_confirm(struct request *request, bool local_only, enum confirm *confirm)
{
    char value[8];
    bool has_value = request_parameter(request, "confirm", value, sizeof value);
    *confirm = !has_value                  ? CONFIRM_IF_PROMPT
               : strcmp(value, "yes") == 0 ? CONFIRM_YES
                                           : CONFIRM_NO;
    if (has_value ? *confirm == CONFIRM_NO && strcmp(value, "no") != 0
                  : request_has_bare_parameter(request, "confirm"))
        request_refuse(request, 400, "confirm must be yes or no");
    else if (*confirm == CONFIRM_YES && !local_only &&
             evbus_mode(request->gateway->bus) == EVBUS_MODE_LOCAL_ONLY)
        request_refuse(request, 503,
                       "the gateway has no Redis to store the event: start it with --url, or set "
                       "the option localOnly");
    return request->status == 0;
}

static bool has_dedup(const struct gateway *gateway)
{
    return strtol(evbus_config_get(gateway->settings.config, "publish.dedup"), NULL, 10) != 0;
}

static void warn_of_misplaced_id(const struct request *request, const evbus_event *event)
{
    static bool is_checked;
    if (is_checked ||
        (!evbus_event_attr(event, "eventId") && !head_header(request->head, "idempotency-key")))
        return;

    if (has_dedup(request->gateway))
        fputs("evbus-gateway: publish.dedup ignores eventId in the body and the header "
              "Idempotency-Key: " EVENT_ID_ADVICE "\n",
              stderr);
    is_checked = true;
}

static void warn_without_dedup(const struct gateway *gateway)
{
    static bool is_checked;
    if (!is_checked && !has_dedup(gateway))
        fputs("evbus-gateway: a request has an eventId, but publish.dedup is off, so a retry "
              "duplicates the event: start the gateway with --set publish.dedup=10m\n",
              stderr);
    is_checked = true;
}

/* False: refused. */
static bool read_event_id(struct request *request, evbus_event *event)
{
    const struct url_parameter *id = head_find_parameter(request->head, "eventId");
    if (!id && !request_has_bare_parameter(request, "eventId")) {
        warn_of_misplaced_id(request, event);
        return true;
    }

    if (id && id->may_be_cut) { /* different events would count as duplicates */
        request_refuse(request, 400, "eventId: write a semicolon as %%3B, and remove line breaks");
        return false;
    }
    if (evbus_event_set_id(event, id ? id->value : "") != 0) {
        request_refuse(request, evbus_last_code() == EVBUS_ENOMEM ? 503 : 400, "eventId: %s",
                       evbus_last_error());
        return false;
    }
    warn_without_dedup(request->gateway);
    return true;
}

/* The gateway shows bytes under these keys, so clients also try to post them. False: refused. */
static bool check_base64(struct request *request, const json_t *body)
{
    static const char *const keys[] = {"dataBase64", "data_base64"};
    if (data_key(body) && !json_is_null(json_object_get(body, data_key(body))))
        return true;

    for (size_t i = 0; i < sizeof keys / sizeof keys[0] && request->status == 0; i++) {
        const json_t *value = json_object_get(body, keys[i]);
        if (value && !json_is_null(value))
            request_refuse(request, 400,
                           "\"%s\" is not read as the event's data: send the Base64 string in "
                           "\"payload\", and decode it in the subscriber",
                           keys[i]);
    }
    return request->status == 0;
}

static void publish(struct request *request, json_t *body)
{
    json_t *options = json_object_get(body, "options");
    bool local_only = json_is_true(json_object_get(options, "localOnly"));
    bool redis_only = json_is_true(json_object_get(options, "redisOnly"));
    const char *type = json_string_value(json_object_get(body, body_type_key(body)));
    if (!type) {
        request_refuse(request, 400, "the body needs a \"type\", such as \"order.created\"");
        return;
    }
    if (!access_covers(&request->pass.access, type)) {
        request_log_refusal(request, "the token does not cover the type of the published event");
        request_refuse(request, 403,
                       "the token does not cover %.255s: add a pattern to its line in "
                       "the file given with --tokens",
                       type);
        return;
    }
    if (local_only && redis_only) {
        request_refuse(request, 400, "localOnly and redisOnly exclude each other");
        return;
    }
    evbus_event *event = evbus_event_new(type);
    if (!event) {
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
        return;
    }
    int target = 0;
    if (local_only)
        target = EVBUS_LOCAL_ONLY;
    else if (redis_only)
        target = EVBUS_REDIS_ONLY;
    evbus_event_set_input(event, NULL); /* events that this thread holds are not its cause */
    enum confirm confirm;
    correlation_set_id(request, event);
    if (check_base64(request, body) && fill_event(request, event, body) &&
        read_event_id(request, event) && read_confirm(request, local_only, &confirm)) {
        correlation_set_trace(request, event);
        publisher_submit(request, event, target, confirm);
    }
    evbus_event_unref(event);
}

void api_publish(struct request *request)
{
    json_error_t error;
    json_t *body = outline_load(request->body.bytes, request->body.length, &error);
    if (!body)
        request_refuse(request, 400, "the body is not JSON: line %d, column %d: %s", error.line,
                       error.column, error.text);
    else if (!json_is_object(body))
        request_refuse(request, 400, "the body must be an object with \"type\" and \"payload\"");
    else
        publish(request, body);
    json_decref(body);
}

/* ---- GET /api/events/history ---- */

struct search {
    char type[NAME_MOST + 2], source[8], since[40], until[40], correlation[512], order[16];
    int limit;
};

/* False: refused. */
static bool read_search(struct request *request, struct search *search)
{
    char limit[16] = "", *end, why[REFUSAL_ROOM];
    *search = (struct search){.limit = 50, .source = "both"};
    request_parameter(request, "eventType", search->type, sizeof search->type);
    request_parameter(request, "source", search->source, sizeof search->source);
    request_parameter(request, "order", search->order, sizeof search->order);
    request_parameter(request, "since", search->since, sizeof search->since);
    request_parameter(request, "until", search->until, sizeof search->until);
    request_parameter(request, "correlationId", search->correlation, sizeof search->correlation);
    if (request_parameter(request, "limit", limit, sizeof limit)) {
        search->limit = (int)strtol(limit, &end, 10);
        if (end == limit || *end || search->limit < 1 || search->limit > LIMIT_MAX) {
            request_refuse(request, 400, "limit must be a number from 1 to %d", LIMIT_MAX);
            return false;
        }
    }
    if (strcmp(search->source, "both") != 0 && strcmp(search->source, "redis") != 0 &&
        strcmp(search->source, "local") != 0) {
        request_refuse(request, 400, "source must be redis, local or both");
        return false;
    }
    if (guard_pattern(&request->pass.access, search->type[0] ? search->type : ">", why,
                      sizeof why)) {
        request_log_refusal(request, "the token does not cover the type or pattern of the search");
        request_refuse(request, 403, "%s", why);
        return false;
    }
    return true;
}

static bool is_withheld(const struct request *request, const evbus_event *event)
{
    return access_is_signed(&request->pass.access) && redact_is_private(event);
}

/* Returns how many events it has printed. `passed` also counts the withheld ones. */
static int print_events(FILE *out, const struct request *request, const evbus_list *list, int limit,
                        int *passed)
{
    int count = 0;
    for (*passed = 0; *passed < evbus_list_count(list) && count < limit && ftell(out) < ANSWER_MAX;
         ++*passed) {
        const evbus_event *event = evbus_list_at(list, *passed);
        if (is_withheld(request, event))
            continue;
        if (count++ > 0)
            fputc(',', out);
        envelope_print(out, event, request->gateway->settings.config);
    }
    return count;
}

void api_add_memory(json_t *metadata, evbus *bus)
{
    evbus_list *kept = evbus_history(bus, "source=local since=all limit=100000", 0);
    int count = kept ? evbus_list_count(kept) : 0;
    if (count > 0)
        json_object_set_new(metadata, "memorySince",
                            json_string(evbus_event_timestamp(evbus_list_at(kept, count - 1))));
    evbus_list_free(kept);
}

static struct message *history_message(struct request *request, const struct search *search,
                                       const evbus_list *list)
{
    char *text = NULL, now[40];
    size_t length = 0;
    int passed;
    FILE *out = open_memstream(&text, &length);
    if (!out)
        return NULL;
    time_text(now, sizeof now);
    fputs("{\"events\":[", out);
    int count = print_events(out, request, list, search->limit, &passed);
    bool is_truncated = count < search->limit && passed < evbus_list_count(list);
    /* To be certain, a search for one more event might have to read the whole history. */
    bool may_have_more = is_truncated || count == search->limit || passed == LIMIT_MAX;
    json_t *metadata = json_pack("{s:i, s:i, s:s, s:s, s:s, s:b, s:b, s:b}", "totalReturned", count,
                                 "limit", search->limit, "source", search->source, "timestamp", now,
                                 "eventBusMode", mode_name(request->gateway->bus), "redisAvailable",
                                 bus_is_connected(request->gateway->bus), "truncated", is_truncated,
                                 "more", may_have_more);
    gateway_add_omitted(metadata, evbus_list_omitted(list));
    if (search->type[0])
        json_object_set_new(metadata, "eventType", json_string(search->type));
    if (!bus_is_connected(request->gateway->bus))
        api_add_memory(metadata, request->gateway->bus);
    char *end = metadata ? json_dumps(metadata, JSON_COMPACT) : NULL;
    fprintf(out, "],\"metadata\":%s}", end ? end : "null");
    free(end);
    json_decref(metadata);
    struct message *message = fclose(out) == 0 ? message_new(text, length) : NULL;
    free(text);
    return message;
}

static void on_history(struct job *job)
{
    struct request *request = job->owner;
    struct search search;
    if (request)
        request->job = NULL;
    if (request && job->error)
        request_refuse_error(request, job->error, job->reason);
    else if (request && read_search(request, &search))
        request_answer_take(request, 200, history_message(request, &search, job->list));
    search_slot_unref(job->state);
    job_free(job);
}

static bool print_option(FILE *out, const char *name, const char *value)
{
    char *quoted = evbus_quote(value);
    bool is_written = quoted && fprintf(out, " %s=%s", name, quoted) > 0;
    evbus_string_free(quoted);
    return is_written;
}

/* NULL: no memory. An option left out would find more than was asked for. */
static char *search_query(const struct search *search)
{
    char *query = NULL;
    size_t length;
    FILE *out = open_memstream(&query, &length);
    if (!out)
        return NULL;
    fprintf(out, "limit=%d source=%s", search->limit, search->source);
    bool is_whole =
        print_option(out, "type", search->type[0] ? search->type : ">") &&
        (!search->order[0] || print_option(out, "order", search->order)) &&
        (!search->since[0] || print_option(out, "since", search->since)) &&
        (!search->until[0] || print_option(out, "until", search->until)) &&
        (!search->correlation[0] || print_option(out, "correlation", search->correlation));
    if (fclose(out) == 0 && is_whole)
        return query;
    free(query);
    return NULL;
}

/* False: refused. */
static bool admit_search(struct request *request)
{
    const char *why = NULL;
    if (gateway_is_busy(request->gateway))
        why = "too many queries are waiting for the history: try again";
    else if (access_is_signed(&request->pass.access))
        why = search_slot_reserve(&request->pass.access, &request->search_slot);

    if (why)
        request_refuse(request, 429, "%s", why);
    return !why;
}

static void start_search(struct request *request, struct search *search,
                         void (*done)(struct job *job))
{
    /* While Redis is away, this process may still know something. */
    bool is_away = strcmp(search->source, "both") == 0 && !bus_is_connected(request->gateway->bus);
    if (is_away) {
        strcpy(search->source, "local");
        search->order[0] = '\0';
    }
    char *query = search_query(search);
    if (!query) {
        request_refuse(request, 503, "out of memory");
        return;
    }
    struct job *job = gateway_ask_history(request->gateway, query, request, done);
    free(query);
    if (!job) {
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
        return;
    }
    job->state = search_slot_ref(request->search_slot);
    request_wait_for_search(request, job);
}

static bool has_withheld(const struct request *request, const evbus_list *list)
{
    for (int i = 0; i < evbus_list_count(list); i++)
        if (is_withheld(request, evbus_list_at(list, i)))
            return true;
    return false;
}

/* If withheld events have used up the limit, a longer search finds those behind them. */
static void on_first_history(struct job *job)
{
    struct request *request = job->owner;
    struct search search;
    if (!request || job->error || !has_withheld(request, job->list) ||
        !read_search(request, &search) || evbus_list_count(job->list) < search.limit ||
        search.limit == LIMIT_MAX) {
        on_history(job);
        return;
    }

    request->job = NULL;
    search.limit = LIMIT_MAX;
    start_search(request, &search, on_history);
    search_slot_unref(job->state);
    job_free(job);
}

void api_history(struct request *request)
{
    struct search search;
    if (read_search(request, &search) && admit_search(request))
        start_search(request, &search, on_first_history);
}

static void on_groups(struct job *job)
{
    struct request *request = job->owner;
    if (request)
        request->job = NULL;
    if (request && job->error)
        request_refuse_error(request, job->error, job->reason);
    else if (request)
        fleet_respond(request, FLEET_GROUPS, job->text);
    job_free(job);
}

void api_groups(struct request *request)
{
    struct job *job = gateway_is_busy(request->gateway)
                          ? NULL
                          : gateway_ask_groups(request->gateway, request, on_groups);
    if (job)
        request_wait(request, job);
    else if (gateway_is_busy(request->gateway))
        request_refuse(request, 429, "too many queries are waiting: try again");
    else
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
}

/* ---- health and figures ---- */

/* The gateway's own figures name the patterns of all its clients. False: refused. */
static bool require_all_types(struct request *request)
{
    if (access_covers(&request->pass.access, ">"))
        return true;
    request_log_refusal(request,
                        "the token does not cover all types, as health and statistics need");
    request_refuse(request, 403,
                   "the token does not cover all types, which %s can name: use a token for \">\"",
                   request->route->path);
    return false;
}

/* Adds one for each subscription: to those that need Redis, or to those that do not. */
static void count_subscriptions(const evbus *bus, json_t *local, json_t *redis)
{
    size_t i;
    json_t *stats = read_take(evbus_stats_json(bus)), *one;
    json_array_foreach(json_object_get(stats, "per_subscription"), i, one)
    {
        const char *pattern = json_string_value(json_object_get(one, "pattern"));
        const char *state = json_string_value(json_object_get(one, "redis"));
        json_t *to = state && strcmp(state, "local") != 0 ? redis : local;
        if (pattern)
            json_object_set_new(to, pattern,
                                json_integer(json_integer_value(json_object_get(to, pattern)) + 1));
    }
    json_decref(stats);
}

void api_bus_health(struct request *request)
{
    if (!require_all_types(request))
        return;

    const evbus *bus = request->gateway->bus;
    bool connected = bus_is_connected(bus), has_redis = evbus_mode(bus) != EVBUS_MODE_LOCAL_ONLY;
    char now[40];
    json_t *local = json_object(), *redis = json_object();
    json_t *health = read_take(evbus_health_json(bus));
    time_text(now, sizeof now);
    count_subscriptions(bus, local, redis);
    size_t local_count = json_object_size(local), redis_count = json_object_size(redis);
    json_t *answer =
        json_pack("{s:O, s:s, s:s, s:{s:o, s:i}, s:{s:b, s:b, s:b}}", "status",
                  json_object_get(health, "status"), "mode", mode_name(bus), "timestamp", now,
                  "local", "subscriptions", local, "totalSubscriptions", (int)local_count,
                  "capabilities", "crossServiceEvents", connected, "persistentHistory", connected,
                  "fallbackMode", !connected);
    if (has_redis)
        json_object_set_new(answer, "redis",
                            json_pack("{s:o, s:i, s:O}", "subscriptions", redis,
                                      "totalSubscriptions", (int)redis_count, "health",
                                      json_object_get(health, "redis")));
    else
        json_decref(redis);
    json_decref(health);
    request_answer_json_take(request, connected || !has_redis ? 200 : 206, answer);
}

void api_health(struct request *request)
{
    if (!require_all_types(request))
        return;

    char *text = evbus_health_json(request->gateway->bus);
    request_answer_take(request, text ? 200 : 500, text ? message_new(text, strlen(text)) : NULL);
    evbus_string_free(text);
}

/* That the loop answers is all there is to say. Redis has no part in it. */
void api_live(struct request *request)
{
    request_answer_json_take(request, 200, json_pack("{s:b}", "live", 1));
}

/* It needs no token, so it avoids the health report, which visits every subscription. */
void api_ready(struct request *request)
{
    const evbus *bus = request->gateway->bus;
    bool ready = evbus_ready(bus) == 1 && !request->gateway->ending;
    json_t *answer =
        json_pack("{s:b, s:{s:{s:b, s:b}}}", "ready", ready, "checks", "eventBus", "connected",
                  bus_is_connected(bus), "redisEnabled", evbus_mode(bus) != EVBUS_MODE_LOCAL_ONLY);
    request_answer_json_take(request, ready ? 200 : 503, answer);
}

/* The metrics of the bus, and those of this program. */
void api_metrics(struct request *request)
{
    if (!require_all_types(request))
        return;

    struct gateway *gateway = request->gateway;
    char *bus = evbus_metrics_text(gateway->bus), *text = NULL;
    size_t length;
    FILE *out = bus ? open_memstream(&text, &length) : NULL;
    if (out) {
        fprintf(out,
                "%s# HELP evbus_gateway_clients Clients.\n# TYPE evbus_gateway_clients gauge\n"
                "evbus_gateway_clients %d\n"
                "# HELP evbus_gateway_waiting Publish requests that wait for room or Redis.\n"
                "# TYPE evbus_gateway_waiting gauge\nevbus_gateway_waiting %d\n",
                bus, gateway->clients.count, publisher_waiting());
#define X(name)                                                                                    \
    fprintf(out,                                                                                   \
            "# HELP evbus_gateway_" #name "_total See /stats.\n# TYPE evbus_gateway_" #name        \
            "_total counter\nevbus_gateway_" #name "_total %lld\n",                                \
            (long long)gateway->figures.name);
        FIGURES(X)
#undef X
    }
    struct message *answer = out && fclose(out) == 0 ? message_new(text, length) : NULL;
    free(text);
    evbus_string_free(bus);
    request->type = METRICS_TYPE;
    request_answer_take(request, answer ? 200 : 500, answer);
}

/* The statistics of the bus, and "gateway" with those of this program. */
void api_stats(struct request *request)
{
    if (!require_all_types(request))
        return;

    struct gateway *gateway = request->gateway;
    char *bus = evbus_stats_json(gateway->bus);
    json_t *own =
        json_pack("{s:i, s:i}", "clients", gateway->clients.count, "waiting", publisher_waiting());
#define X(name) json_object_set_new(own, #name, json_integer((json_int_t)gateway->figures.name));
    FIGURES(X)
#undef X
    char *text = own ? json_dumps(own, JSON_COMPACT) : NULL;
    struct message *answer =
        bus && text ? message_print("%.*s,\"gateway\":%s}", (int)strlen(bus) - 1, bus, text) : NULL;
    free(text);
    json_decref(own);
    evbus_string_free(bus);
    request_answer_take(request, answer ? 200 : 500, answer);
}
