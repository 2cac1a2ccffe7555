/* request.c - reads the parameters of a request, and builds its response. */
#include "request.h"
#include "../core/redact.h"
#include "parameters.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#define RETRY_S     "5"
#define PREFLIGHT_S "600"

/* ---- the answer ---- */

void request_answer_take(struct request *request, int status, struct message *answer)
{
    message_unref(request->answer);
    request->status = status;
    request->answer = answer;
    connection_want_write(request->connection);
}

void request_answer_json_take(struct request *request, int status, json_t *json)
{
    struct message *answer = message_json_take(json);
    request_answer_take(request, answer ? status : 500, answer);
}

void request_refuse(struct request *request, int status, const char *format, ...)
{
    char text[1024];
    va_list values;
    va_start(values, format);
    vsnprintf(text, sizeof text, format, values);
    va_end(values);
    if (request->postpone && (status == 429 || status == 503)) {
        request->postpone(request, text);
        return;
    }
    json_t *error = json_string(text);
    request_answer_json_take(request, status,
                             json_pack("{s:o}", "error", error ? error : json_string("refused")));
}

static const struct {
    int error, status;
} statuses[] = {{EVBUS_EINVAL, 400},    {EVBUS_EPARSE, 400},  {EVBUS_ETOOBIG, 413},
                {EVBUS_EFULL, 429},     {EVBUS_ENOTSUP, 501}, {EVBUS_EDENIED, 502},
                {EVBUS_EREMOTE, 502},   {EVBUS_EAWAY, 503},   {EVBUS_ECLOSED, 503},
                {EVBUS_ETIMEDOUT, 504}, {EVBUS_EPARTIAL, 429}};

void request_refuse_error(struct request *request, int error, const char *message)
{
    int status = 500;
    for (size_t i = 0; i < sizeof statuses / sizeof statuses[0]; i++)
        if (statuses[i].error == error)
            status = statuses[i].status;
    message = redact_error(&request->pass.access, error, message);

    /* In a URL, this advice of the library would lead to a repeated parameter. */
    const char *advice = strstr(message, "give each pattern separately");
    if (advice)
        request_refuse(request, status, "%.*s" SEVERAL_TYPES_ADVICE, (int)(advice - message),
                       message);
    else
        request_refuse(request, status, "%s", message);
}

void request_wait_until(struct request *request, struct job *job, int ms,
                        void (*overdue)(struct request *request))
{
    request->job = job;
    request->overdue = overdue;
    connection_set_alarm(request->connection, ms);
}

static void refuse_overdue(struct request *request)
{
    request->job->owner = NULL;
    request->job = NULL;
    request_refuse(request, 504, "Redis has not answered for %d seconds: look at /health",
                   ANSWER_S);
}

void request_log_refusal(const struct request *request, const char *reason)
{
    refusal_log(&request->gateway->settings, reason, head_header(request->head, "origin"), false);
}

void request_wait(struct request *request, struct job *job)
{
    request_wait_until(request, job, ANSWER_S * 1000, refuse_overdue);
}

/* Queries take turns, so the progress of any of them counts. */
static void check_search(struct request *request)
{
    if (evbus_stat(request->gateway->bus, "query_pages") == request->query_pages)
        refuse_overdue(request);
    else
        request_wait_for_search(request, request->job);
}

void request_wait_for_search(struct request *request, struct job *job)
{
    request->query_pages = evbus_stat(request->gateway->bus, "query_pages");
    request_wait_until(request, job, ANSWER_S * 1000, check_search);
}

void request_suspend(struct request *request, struct job *job)
{
    request->job = job;
    text_fini(&request->body);
}

static void add_header(struct response *response, const char *name, const char *value)
{
    response->headers[response->header_count++] = (struct field){name, value};
}

static void add_origin(struct response *response, const struct pass *pass)
{
    if (pass->origin[0]) {
        add_header(response, "access-control-allow-origin", pass->origin);
        add_header(response, "access-control-expose-headers", "Retry-After, WWW-Authenticate");
        add_header(response, "vary", "Origin");
    }
}

static void add_special(struct response *response, const struct request *request)
{
    if (request->is_stream) /* or nginx holds it back */
        add_header(response, "x-accel-buffering", "no");
    if (request->status == 401)
        add_header(response, "www-authenticate", "Bearer");
    if (request->allow)
        add_header(response, "allow", request->allow);
    if (request->status == 429 || request->status == 503)
        add_header(response, "retry-after", RETRY_S);
    if (request->policy)
        add_header(response, "content-security-policy", request->policy);
    if (request->head && request->head->method == METHOD_OPTIONS) {
        add_header(response, "access-control-allow-methods", "GET, POST");
        add_header(response, "access-control-allow-headers",
                   "Authorization, Content-Type, Last-Event-ID, *");
        add_header(response, "access-control-max-age", PREFLIGHT_S);
    }
}

void request_make_response(struct request *request, struct response *response)
{
    *response = (struct response){.status = request->status,
                                  .body = request->answer,
                                  .is_endless = request->is_stream,
                                  .is_last = request->ends};
    request->gateway->figures.http_refused += request->status >= 400;
    add_header(response, "server", "evbus-gateway");
    add_header(response, "content-type", request->type);
    /* A proxy that compresses a stream holds its messages back. */
    add_header(response, "cache-control",
               request->is_stream ? "no-store, no-transform" : "no-store");
    add_header(response, "x-content-type-options", "nosniff");
    add_origin(response, &request->pass);
    add_special(response, request);
}

/* ---- the request ---- */

struct request *request_new(struct connection *connection, void *gateway)
{
    struct request *request = calloc(1, sizeof *request);
    if (!request)
        return NULL;
    request->gateway = gateway;
    request->connection = connection;
    request->type = "application/json";
    request->gateway->figures.http_requests++;
    return request;
}

void request_free(struct request *request)
{
    request->gateway->request_count -= request->delays_shutdown;
    if (request->job)
        request->job->owner = NULL;
    message_unref(request->answer);
    text_fini(&request->body);
    search_slot_unref(request->search_slot);
    access_fini(&request->pass.access);
    free(request);
}

void request_delay_shutdown(struct request *request)
{
    request->gateway->request_count += !request->delays_shutdown;
    request->delays_shutdown = true;
}

bool request_has_room_for_client(struct request *request)
{
    struct gateway *gateway = request->gateway;
    if (gateway->clients.count < gateway->settings.clients)
        return true;
    gateway->figures.clients_refused++;
    request_refuse(request, 429, "there are %d clients, and --clients allows no more: try later",
                   gateway->clients.count);
    return false;
}

void request_become_client(struct request *request, struct client *client)
{
    struct response response;
    if (request->head->is_websocket) {
        connection_start_websocket(request->connection, client);
    } else {
        request_make_response(request, &response);
        connection_start_stream(request->connection, client, &response);
    }
    request_free(request);
}

const char *request_parameter(struct request *request, const char *name, char *value, size_t room)
{
    const char *synonym = strcmp(name, "type") == 0        ? "eventType"
                          : strcmp(name, "eventType") == 0 ? "type"
                                                           : NULL;
    const char *found = head_parameter(request->head, name);
    if (!found && synonym)
        found = head_parameter(request->head, synonym);
    if (found)
        snprintf(value, room, "%s", found);
    return found ? value : NULL;
}

bool request_has_bare_parameter(struct request *request, const char *name)
{
    const struct head *head = request->head;
    for (int i = 0; i < head->parameter_count; i++)
        if (!head->parameters[i].value && strcmp(head->parameters[i].name, name) == 0)
            return true;
    return false;
}

const char *body_type_key(const json_t *body)
{
    return !json_object_get(body, "type") && json_object_get(body, "eventType") ? "eventType"
                                                                                : "type";
}
