/* dispatch.c - admits a request, collects its body and calls its route. */
#include "dispatch.h"
#include "dashboard/dashboard.h"
#include "http/parameters.h"
#include "routes.h"
#include "routes/actions.h"
#include "routes/api.h"
#include "routes/fleet.h"
#include "routes/fleet_metrics.h"
#include "routes/jobs.h"
#include "routes/sse.h"
#include "routes/trace.h"
#include "routes/websocket.h"
#include <string.h>

static const struct route routes[] = {
#define X(path, method, scope, serve) {path, METHOD_##method, SCOPE_##scope, serve},
    ROUTE_TABLE(X)
#undef X
};
enum { ROUTES = sizeof routes / sizeof routes[0] };

static const struct route websocket_route = {"/ws", METHOD_GET, SCOPE_READ, websocket_serve};

static const struct route *find_route(const char *path)
{
    for (size_t i = 0; i < ROUTES; i++)
        if (strcmp(routes[i].path, path) == 0)
            return &routes[i];
    return NULL;
}

static void refuse_method(struct request *request, const struct route *route)
{
    bool is_get = route->method == METHOD_GET;
    request->allow = is_get ? "GET, HEAD, OPTIONS" : "POST, OPTIONS";
    request_refuse(request, 405, "%s takes %s only", route->path, is_get ? "GET" : "POST");
}

static void refuse_access(struct request *request, int status)
{
    const struct pass *pass = &request->pass;
    refusal_log(&request->gateway->settings, pass->refusal, head_header(request->head, "origin"),
                pass->is_routine);
    request_refuse(request, status, "%s", pass->refusal);
}

/* An action can delete jobs, and without tokens, a proxy's users look like local programs. */
static bool is_closed_action(const struct request *request, const struct route *route)
{
    return route->method == METHOD_POST && route->scope == SCOPE_ADMIN && !request->gateway->tokens;
}

/* A preflight has no token. From an allowed origin it succeeds for any path, so that the page can
 * read the error of the request that follows. */
static void admit(struct request *request, const char *path)
{
    const struct route *route = find_route(path);
    enum method method = request->head->method == METHOD_HEAD ? METHOD_GET : request->head->method;
    bool is_preflight = method == METHOD_OPTIONS;
    int status = guard_check(request->gateway, request->head, route ? route->scope : SCOPE_NONE,
                             &request->pass);
    if (route && route->serve == sse_serve && sse_is_accepted(request))
        request->postpone = sse_postpone;

    if (is_preflight && (request->pass.origin[0] || (route && status != 403)))
        request_answer_take(request, 200, NULL);
    else if (!route && websocket_is_path(path))
        request_refuse(request, 426,
                       "%s is for WebSocket: open it with ws:// or wss://, and have your proxy "
                       "forward the Upgrade header",
                       path);
    else if (!route)
        request_refuse(request, 404,
                       "there is no %.200s here: evbus-gateway(1) lists all addresses", path);
    else if (method != route->method && !is_preflight)
        refuse_method(request, route);
    else if (status != 0)
        refuse_access(request, status);
    else if (is_closed_action(request, route))
        request_refuse(request, 403,
                       "the fleet's actions need a token with the scope \"admin\": start the "
                       "gateway with --tokens, or use the evbus tool");
    else if (request->gateway->ending && route->scope != SCOPE_NONE)
        request_refuse(request, 503, "the gateway is being stopped: try again");
    else
        request->route = route;
}

static bool needs_other_subprotocol(const struct head *head)
{
    const char *offers = head_header(head, "sec-websocket-protocol");
    return offers && *offers && !head_lists(head, "sec-websocket-protocol", SUBPROTOCOL);
}

static void admit_websocket(struct request *request, const char *path)
{
    int status =
        guard_check(request->gateway, request->head, websocket_route.scope, &request->pass);
    request->ends = true;
    if (request->head->method != METHOD_GET || !websocket_is_path(path))
        request_refuse(request, 404, "WebSocket is at /ws and /ws/tasks");
    else if (status != 0)
        refuse_access(request, status);
    else if (request->gateway->ending)
        request_refuse(request, 503, "the gateway is being stopped: try again");
    else if (needs_other_subprotocol(request->head))
        request_refuse(request, 400, "open the WebSocket without a subprotocol");
    else
        request->route = &websocket_route;
}

static void refuse_size(struct request *request, const char *bound, unsigned long long bytes)
{
    request->ends = true;
    request_refuse(request, 413, "the body has %s%llu bytes, and --body-bytes allows %d", bound,
                   bytes, request->gateway->settings.body_bytes);
}

static bool needs_body(const struct request *request)
{
    return request->route->method == METHOD_POST;
}

static enum admission on_head(struct request *request, const struct head *head)
{
    request->head = head;
    if (head->is_websocket)
        admit_websocket(request, head->path);
    else
        admit(request, head->path);

    if (request->route && request->route->scope != SCOPE_NONE)
        parameters_warn(head);
    if (head->body_bytes > (uint64_t)request->gateway->settings.body_bytes)
        refuse_size(request, "", head->body_bytes);
    if (!request->route || request->status != 0)
        return ADMISSION_REFUSED;
    if (!needs_body(request))
        return ADMISSION_IGNORES_BODY;

    request_delay_shutdown(request);
    return ADMISSION_NEEDS_BODY;
}

static void on_body(struct request *request, const char *bytes, size_t length)
{
    if (request->status != 0)
        return;

    size_t most = (size_t)request->gateway->settings.body_bytes;
    request->received += length;
    if (request->received > most)
        refuse_size(request, "more than ", most);
    else if (needs_body(request) && !text_add(&request->body, bytes, length))
        request_refuse(request, 503, "out of memory");
}

static void on_complete(struct request *request)
{
    on_body(request, "", 0); /* an empty body is a string too */
    if (request->status != 0)
        return;

    request_delay_shutdown(request);
    request->route->serve(request); /* may make a client of it */
}

static void on_invalid(struct request *request, int status, const char *reason)
{
    if (request->status == 0)
        request_refuse(request, status, "cannot read the request: %s", reason);
}

static void on_alarm(struct request *request)
{
    if (request->status == 0 && request->job && request->overdue)
        request->overdue(request);
}

const struct request_handlers dispatch_handlers = {
    .open = request_new,
    .head = on_head,
    .body = on_body,
    .complete = on_complete,
    .invalid = on_invalid,
    .alarm = on_alarm,
    .respond = request_make_response,
    .end = request_free,
};
