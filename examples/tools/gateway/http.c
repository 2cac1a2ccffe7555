/* http.c - requests and answers, and what libwebsockets reports about connections. */
#include "http.h"
#include "actions.h"
#include "api.h"
#include "dashboard/dashboard.h"
#include "fleet.h"
#include "fleet_metrics.h"
#include "jobs.h"
#include "parameters.h"
#include "routes.h"
#include "sse.h"
#include "trace.h"
#include "websocket.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

enum {
    HEAD_ROOM = 2048,
    PATH_ROOM = 256,
    PIECE_BYTES = 4096, /* libwebsockets sends this much at once, and copies the rest */
    PIECES_A_TURN = 64,
    RETRY_S = 5,
    PREFLIGHT_S = 600
};

static const struct route routes[] = {
#define X(path, method, scope, serve) {path, LWSHUMETH_##method, SCOPE_##scope, serve},
    ROUTE_TABLE(X)
#undef X
};
enum { ROUTES = sizeof routes / sizeof routes[0] };

/* ---- the answer ---- */

void request_answer_take(struct request *request, int status, struct message *answer)
{
    message_unref(request->answer);
    request->status = status;
    request->answer = answer;
    connection_set_phase(request->wsi, PHASE_RESPONDING);
    lws_set_timeout(request->wsi, PENDING_TIMEOUT_HTTP_CONTENT, REQUEST_S);
    lws_callback_on_writable(request->wsi);
}

void request_answer_json_take(struct request *request, int status, json_t *json)
{
    struct message *answer = message_json_take(json);
    request_answer_take(request, answer ? status : HTTP_STATUS_INTERNAL_SERVER_ERROR, answer);
}

void request_refuse(struct request *request, int status, const char *format, ...)
{
    char text[1024];
    va_list values;
    va_start(values, format);
    vsnprintf(text, sizeof text, format, values);
    va_end(values);
    if (request->is_event_source && (status == 429 || status == 503)) {
        sse_postpone(request, text);
        return;
    }
    json_t *error = json_string(text);
    request_answer_json_take(request, status,
                             json_pack("{s:o}", "error", error ? error : json_string("refused")));
}

static const struct {
    int error, status;
} statuses[] = {{EVBUS_EINVAL, HTTP_STATUS_BAD_REQUEST},
                {EVBUS_EPARSE, HTTP_STATUS_BAD_REQUEST},
                {EVBUS_ETOOBIG, 413},
                {EVBUS_EFULL, 429},
                {EVBUS_ENOTSUP, 501},
                {EVBUS_EDENIED, 502},
                {EVBUS_EREMOTE, 502},
                {EVBUS_EAWAY, 503},
                {EVBUS_ECLOSED, 503},
                {EVBUS_ETIMEDOUT, 504}};

void request_refuse_error(struct request *request, int error, const char *message)
{
    int status = HTTP_STATUS_INTERNAL_SERVER_ERROR;
    for (size_t i = 0; i < sizeof statuses / sizeof statuses[0]; i++)
        if (statuses[i].error == error)
            status = statuses[i].status;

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
    if (request->status == 0)
        connection_set_phase(request->wsi, PHASE_WAITING);
    lws_set_timeout(request->wsi, PENDING_TIMEOUT_HTTP_CONTENT, 2 * ANSWER_S);
    lws_set_timer_usecs(request->wsi, ms * LWS_US_PER_MS);
}

static void refuse_overdue(struct request *request)
{
    request->job->owner = NULL;
    request->job = NULL;
    request_refuse(request, 504, "Redis has not answered for %d seconds: look at /health",
                   ANSWER_S);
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
    free(request->body);
    request->body = NULL;
    lws_set_timeout(request->wsi, NO_PENDING_TIMEOUT, 0);
    connection_set_phase(request->wsi, PHASE_WAITING);
}

static int unacked_bytes(int fd)
{
    int bytes = 0;
#if defined(SO_NWRITE) /* macOS */
    getsockopt(fd, SOL_SOCKET, SO_NWRITE, &bytes, &(socklen_t){sizeof bytes});
#elif defined(FIONWRITE) /* FreeBSD */
    ioctl(fd, FIONWRITE, &bytes);
#else
    ioctl(fd, TIOCOUTQ, &bytes);
#endif
    return bytes;
}

/* Whether the client has read since the last call. Writes alone do not show that: the kernel asks
 * for more only when a third of its buffer, often megabytes, has drained. */
static bool note_progress(struct request *request)
{
    int unacked = unacked_bytes(lws_get_socket_fd(request->wsi));
    bool has_read =
        request->written != request->written_before || unacked != request->unacked_before;
    request->written_before = request->written;
    request->unacked_before = unacked;
    lws_set_timer_usecs(request->wsi, request->gateway->settings.slow_ms * LWS_US_PER_MS);
    return has_read;
}

/* A download lasts while the client reads. */
static void on_timer(struct request *request)
{
    if (request->is_sending && !note_progress(request))
        lws_set_timeout(request->wsi, PENDING_TIMEOUT_LAGGING, LWS_TO_KILL_ASYNC);
    if (request->status == 0 && request->job && request->overdue)
        request->overdue(request);
}

struct head {
    struct lws *wsi;
    unsigned char bytes[LWS_PRE + HEAD_ROOM], *at;
    bool failed;
};

static void add_header(struct head *head, const char *name, const char *value)
{
    head->failed |= lws_add_http_header_by_name(head->wsi, (const unsigned char *)name,
                                                (const unsigned char *)value, (int)strlen(value),
                                                &head->at, head->bytes + sizeof head->bytes);
}

static void add_number(struct head *head, const char *name, int number)
{
    char text[16];
    snprintf(text, sizeof text, "%d", number);
    add_header(head, name, text);
}

static void add_origin(struct head *head, const struct pass *pass)
{
    if (pass->origin[0]) {
        add_header(head, "access-control-allow-origin:", pass->origin);
        add_header(head, "access-control-expose-headers:", "Retry-After, WWW-Authenticate");
        add_header(head, "vary:", "Origin");
    }
}

static void add_special(struct head *head, const struct request *request)
{
    if (request->status == HTTP_STATUS_UNAUTHORIZED)
        add_header(head, "www-authenticate:", "Bearer");
    if (request->status == 429 || request->status == 503)
        add_number(head, "retry-after:", RETRY_S);
    if (request->policy)
        add_header(head, "content-security-policy:", request->policy);
    if (request->ends)
        add_header(head, "connection:", "close");
    if (request->method == LWSHUMETH_OPTIONS) {
        add_header(head, "access-control-allow-methods:", "GET, POST");
        add_header(
            head, "access-control-allow-headers:", "Authorization, Content-Type, Last-Event-ID, *");
        add_number(head, "access-control-max-age:", PREFLIGHT_S);
    }
}

int http_write_head(struct lws *wsi, const struct request *request, const char *type,
                    lws_filepos_t length)
{
    struct head head = {.wsi = wsi};
    unsigned char *start = head.bytes + LWS_PRE, *end = head.bytes + sizeof head.bytes;
    head.at = start;
    if (lws_add_http_common_headers(wsi, (unsigned)request->status, type, length, &head.at, end))
        return -1;
    add_header(&head, "cache-control:", "no-store");
    add_header(&head, "x-content-type-options:", "nosniff");
    if (length == LWS_ILLEGAL_HTTP_CONTENT_LEN) /* or nginx holds a stream back */
        add_header(&head, "x-accel-buffering:", "no");
    add_origin(&head, &request->pass);
    add_special(&head, request);
    start[sizeof "HTTP/1." - 1] = '1'; /* during an upgrade, libwebsockets says 1.0 */
    if (head.failed || lws_finalize_write_http_header(wsi, start, &head.at, end))
        return -1;
    return 0;
}

static size_t unwritten(const struct request *request)
{
    bool has_body = request->answer && request->method != LWSHUMETH_HEAD;
    return has_body ? request->answer->length - request->written : 0;
}

/* Writes the head if it is not out yet, and as much of the body as the connection takes. */
static int write_answer(struct request *request)
{
    struct message *answer = request->answer;
    if (!request->is_sending) {
        request->is_sending = true;
        if (request->status >= 400)
            request->gateway->figures.http_refused++;
        lws_filepos_t length = answer ? answer->length : 0;
        if (http_write_head(request->wsi, request, request->type,
                            request->is_stream_head ? LWS_ILLEGAL_HTTP_CONTENT_LEN : length) != 0)
            return -1;
    }
    for (int i = 0; i < PIECES_A_TURN && unwritten(request) > 0; i++) {
        if (i > 0 && lws_send_pipe_choked(request->wsi))
            break;
        bool is_last = unwritten(request) <= PIECE_BYTES;
        size_t length = is_last ? unwritten(request) : PIECE_BYTES;
        if (lws_write(request->wsi, message_text(answer) + request->written, length,
                      is_last ? LWS_WRITE_HTTP_FINAL : LWS_WRITE_HTTP) < 0)
            return -1;
        request->written += length;
    }
    return 0;
}

/* ---- the request ---- */

static struct request *request_new(struct gateway *gateway, struct lws *wsi)
{
    char *path;
    int length;
    struct request *request = calloc(1, sizeof *request);
    if (!request)
        return NULL;
    request->session.kind = SESSION_REQUEST;
    request->gateway = gateway;
    request->wsi = wsi;
    request->type = "application/json";
    request->method = lws_http_get_uri_and_method(wsi, &path, &length);
    gateway->figures.http_requests++;
    return request;
}

void request_free(struct request *request)
{
    request->gateway->request_count -= request->route != NULL;
    if (request->job)
        request->job->owner = NULL;
    message_unref(request->answer);
    free(request->body);
    free(request);
}

/* libwebsockets copies one parameter after the other, and gives up if there is no room for one. */
static const char *find_parameter(struct request *request, const char *name, char *value,
                                  size_t room)
{
    char key[32], any[HEADER_BYTES];
    snprintf(key, sizeof key, "%s=", name);
    const char *found = lws_get_urlarg_by_name(request->wsi, key, any, sizeof any);
    if (found)
        snprintf(value, room, "%s", found);
    return found ? value : NULL;
}

const char *request_parameter(struct request *request, const char *name, char *value, size_t room)
{
    const char *synonym = strcmp(name, "type") == 0        ? "eventType"
                          : strcmp(name, "eventType") == 0 ? "type"
                                                           : NULL;
    const char *found = find_parameter(request, name, value, room);
    return found || !synonym ? found : find_parameter(request, synonym, value, room);
}

bool request_has_bare_parameter(struct request *request, const char *name)
{
    char any[HEADER_BYTES];
    for (int i = 0;
         lws_hdr_copy_fragment(request->wsi, any, sizeof any, WSI_TOKEN_HTTP_URI_ARGS, i) >= 0; i++)
        if (strcmp(any, name) == 0)
            return true;
    return false;
}

const char *body_type_key(const json_t *body)
{
    return !json_object_get(body, "type") && json_object_get(body, "eventType") ? "eventType"
                                                                                : "type";
}

static const struct route *find_route(const char *path)
{
    for (size_t i = 0; i < ROUTES; i++)
        if (strcmp(routes[i].path, path) == 0)
            return &routes[i];
    return NULL;
}

/* Bytes of the body; -1: not said. */
static long long body_size(struct lws *wsi)
{
    char text[24];
    int length = lws_hdr_copy(wsi, text, sizeof text, WSI_TOKEN_HTTP_CONTENT_LENGTH);
    if (length != 0)
        return length > 0 ? atoll(text) : -1;
    return lws_hdr_total_length(wsi, WSI_TOKEN_HTTP_TRANSFER_ENCODING) > 0 ? -1 : 0;
}

/* Without a length, libwebsockets takes all further input for the body of these methods. */
static bool has_endless_body(const struct request *request)
{
    return lws_hdr_total_length(request->wsi, WSI_TOKEN_HTTP_CONTENT_LENGTH) <= 0 &&
           (request->method == LWSHUMETH_POST || request->method == LWSHUMETH_PUT ||
            request->method == LWSHUMETH_PATCH);
}

/* False: refused. */
static bool expect_body(struct request *request)
{
    long long size = body_size(request->wsi);
    int most = request->gateway->settings.body_bytes;
    if (size < 0) {
        request->ends = true;
        request_refuse(request, 411, "send the body with Content-Length, not in chunks");
    } else if (size > most) {
        request->ends = true;
        request_refuse(request, 413, "the body has %lld bytes, and --body-bytes allows %d", size,
                       most);
    } else if (request->status == 0) {
        request->body_room = (size_t)size;
        request->body = malloc((size_t)size + 1);
        if (!request->body)
            request_refuse(request, HTTP_STATUS_SERVICE_UNAVAILABLE, "out of memory");
    }
    return request->status == 0;
}

/* A client that expects "100 Continue" holds its body back until then, and after a refusal may
 * never send it. HTTP/1.0 has no such status (RFC 9110, section 10.1.1). */
static int invite_body(struct request *request)
{
    static const char line[] = "HTTP/1.1 100 Continue\r\n\r\n";
    unsigned char bytes[LWS_PRE + sizeof line];
    char expect[16], version[16];
    if (lws_hdr_copy(request->wsi, expect, sizeof expect, WSI_TOKEN_HTTP_EXPECT) <= 0 ||
        lws_hdr_copy(request->wsi, version, sizeof version, WSI_TOKEN_HTTP) <= 0 ||
        strcasecmp(expect, "100-continue") != 0 || strcasecmp(version, "HTTP/1.1") != 0)
        return 0;
    if (request->status != 0) {
        request->ends = true;
        return 0;
    }
    memcpy(bytes + LWS_PRE, line, sizeof line);
    int rc = lws_write(request->wsi, bytes + LWS_PRE, sizeof line - 1, LWS_WRITE_HTTP_HEADERS);
    if (rc >= 0 && !lws_partial_buffered(request->wsi))
        return 0;
    connection_set_phase(request->wsi, PHASE_CLOSING); /* it has not read earlier responses */
    return -1;
}

/* A preflight has no token. From an allowed origin it succeeds for any path, so that the page can
 * read the error of the request that follows. */
static void admit(struct request *request, const char *path)
{
    const struct route *route = find_route(path);
    int method = request->method == LWSHUMETH_HEAD ? LWSHUMETH_GET : request->method;
    bool is_preflight = method == LWSHUMETH_OPTIONS;
    int status = guard_check(request->gateway, request->wsi, route ? route->scope : SCOPE_NONE,
                             &request->pass);
    request->is_event_source = route && route->serve == sse_serve && sse_is_accepted(request);
    if (is_preflight && (request->pass.origin[0] || (route && status != HTTP_STATUS_FORBIDDEN)))
        request_answer_take(request, HTTP_STATUS_OK, NULL);
    else if (!route && websocket_is_path(path))
        request_refuse(request, 426,
                       "%s is for WebSocket: open it with ws:// or wss://, and have your proxy "
                       "forward the Upgrade header",
                       path);
    else if (!route)
        request_refuse(request, HTTP_STATUS_NOT_FOUND,
                       "there is no %.200s here: evbus-gateway(1) lists all addresses", path);
    else if (method != route->method && !is_preflight)
        request_refuse(request, HTTP_STATUS_METHOD_NOT_ALLOWED, "%s takes %s only", path,
                       route->method == LWSHUMETH_GET ? "GET" : "POST");
    else if (status != 0)
        request_refuse(request, status, "%s", request->pass.refusal);
    else if (request->gateway->ending && route->scope != SCOPE_NONE)
        request_refuse(request, 503, "the gateway is being stopped: try again");
    else
        request->route = route;
    request->gateway->request_count += request->route != NULL;
}

/* libwebsockets 4.1 loops for ever on a request with a body if it has read that request together
 * with an earlier one. So a connection is reused only if exactly one whole request was read. */
static int on_writable(struct request *request)
{
    struct lws *wsi = request->wsi;
    bool is_first = !request->is_sending;
    if (request->status == 0)
        return 0;
    if (is_first)
        request->ends |= request->is_body_pending || connections_hold_input(lws_get_context(wsi));
    int rc = write_answer(request);
    if (rc == 0 && (unwritten(request) > 0 || lws_partial_buffered(wsi))) {
        if (is_first) { /* on_timer() takes over from the fixed time limit */
            lws_set_timeout(wsi, NO_PENDING_TIMEOUT, 0);
            note_progress(request);
        }
        lws_callback_on_writable(wsi);
        return 0;
    }
    bool ends = request->ends || request->is_stream_head;
    if (ends)
        connection_linger(wsi, request->gateway->settings.body_bytes);
    else
        connection_set_phase(wsi, PHASE_IDLE);
    connection_set_session(wsi, NULL);
    lws_set_timer_usecs(wsi, LWS_SET_TIMER_USEC_CANCEL);
    request_free(request);
    return rc != 0 || ends || lws_http_transaction_completed(wsi) ? -1 : 0;
}

static int on_request(struct gateway *gateway, struct lws *wsi, const char *path)
{
    struct request *request = request_new(gateway, wsi);
    if (!request)
        return -1;
    connection_set_session(wsi, &request->session);
    connection_set_phase(wsi, PHASE_READING);
    request->is_body_pending = body_size(wsi) != 0;
    request->ends = has_endless_body(request);
    admit(request, path);
    if (request->route && request->route->scope != SCOPE_NONE)
        parameters_warn(wsi, request->route->path);
    if (request->method == LWSHUMETH_POST || body_size(wsi) != 0) {
        if (!expect_body(request) || request->body_room > 0)
            return invite_body(request);
        request->body[0] = '\0';
        request->route->serve(request);
    } else if (request->status == 0) {
        request->route->serve(request); /* may make a client of it */
    }
    return 0;
}

static void on_body(struct request *request, const char *bytes, size_t length)
{
    if (length == 0 || !request->body || request->body_length + length > request->body_room)
        return;
    memcpy(request->body + request->body_length, bytes, length);
    request->body_length += length;
}

/* libwebsockets has cancelled the time limit. It repeats this call for input after the body. */
static void on_body_end(struct request *request)
{
    if (!request->is_sending)
        lws_set_timeout(request->wsi, PENDING_TIMEOUT_HTTP_CONTENT, REQUEST_S);
    if (!request->is_body_pending) {
        request->ends |= body_size(request->wsi) != 0;
        return;
    }
    request->is_body_pending = false;
    if (request->status == 0) {
        request->body[request->body_length] = '\0';
        request->route->serve(request);
    }
}

/* ---- WebSocket ---- */

/* 0: go on; -1: refused. */
static int on_websocket(struct gateway *gateway, struct lws *wsi)
{
    char path[PATH_ROOM] = "";
    struct request *request = request_new(gateway, wsi);
    struct client *client = NULL;
    if (!request)
        return -1;
    int status = guard_check(gateway, wsi, SCOPE_READ, &request->pass);
    if (lws_hdr_copy(wsi, path, sizeof path, WSI_TOKEN_GET_URI) < 0 || !websocket_is_path(path))
        request_refuse(request, HTTP_STATUS_NOT_FOUND, "WebSocket is at /ws and /ws/tasks");
    else if (status != 0)
        request_refuse(request, status, "%s", request->pass.refusal);
    else if (gateway->ending)
        request_refuse(request, 503, "the gateway is being stopped: try again");
    else if (gateway->client_count >= gateway->settings.clients) {
        gateway->figures.clients_refused++;
        request_refuse(request, 429,
                       "there are %d clients, and --clients allows no more: try later",
                       gateway->client_count);
    } else {
        client = websocket_open(gateway, wsi, &request->pass.access);
    }
    if (client) {
        parameters_warn(wsi, path);
        connection_set_session(wsi, &client->session);
        connection_set_phase(wsi, PHASE_READING);
    } else if (request->status != 0) {
        request->ends = true;
        write_answer(request);
        connection_linger(wsi, gateway->settings.body_bytes);
    }
    request_free(request);
    return client ? 0 : -1;
}

/* The gateway speaks only HTTP/1.1, and a server may ignore an offer of h2c. libwebsockets has no
 * call for that, but reads `protocol` again after this callback, and serves the request as plain
 * HTTP if it finds no name that it knows. For an unknown protocol it has already sent status 403
 * and released the headers, including `protocol`. */
static int on_upgrade(struct gateway *gateway, struct lws *wsi, char *protocol)
{
    if (lws_hdr_total_length(wsi, WSI_TOKEN_UPGRADE) <= 0) {
        connection_linger(wsi, gateway->settings.body_bytes);
        return -1;
    }
    if (strcasecmp(protocol, "h2c") != 0)
        return on_websocket(gateway, wsi);
    protocol[0] = '-';
    return 0;
}

static void on_established(struct client *client, struct lws *wsi)
{
    char path[PATH_ROOM] = "";
    lws_hdr_copy(wsi, path, sizeof path, WSI_TOKEN_GET_URI);
    websocket_start(client, path);
    connection_end_frames(wsi); /* after the handshake */
}

static int on_client_writable(struct client *client, struct lws *wsi)
{
    if (!connection_begin_frames(wsi))
        return 0;
    int rc = client_write(client);
    connection_end_frames(wsi);
    if (rc == 0)
        return 0;
    if (client->closing)
        lws_close_reason(wsi, LWS_CLOSE_STATUS_GOINGAWAY, (unsigned char *)client->closing,
                         strlen(client->closing));
    return -1;
}

static void on_end(struct lws *wsi, struct session *session)
{
    if (!session)
        return;
    connection_set_session(wsi, NULL);
    if (session->kind == SESSION_CLIENT)
        client_free((struct client *)session);
    else
        request_free((struct request *)session);
}

int http_callback(struct lws *wsi, enum lws_callback_reasons reason, void *user, void *in,
                  size_t length)
{
    struct gateway *gateway = lws_context_user(lws_get_context(wsi));
    struct session *session = connection_session(wsi);
    bool is_client = session && session->kind == SESSION_CLIENT;
    (void)user;
    switch (reason) {
    case LWS_CALLBACK_FILTER_NETWORK_CONNECTION:
        connections_on_accept(wsi);
        return 0;
    case LWS_CALLBACK_SERVER_NEW_CLIENT_INSTANTIATED:
        return connection_open(wsi) ? 0 : -1;
    case LWS_CALLBACK_SSL_INFO:
        connection_on_tls_alert(wsi, in);
        return 0;
    case LWS_CALLBACK_HTTP:
        return on_request(gateway, wsi, in);
    case LWS_CALLBACK_HTTP_BODY:
        if (session && !is_client)
            on_body((struct request *)session, in, length);
        return 0;
    case LWS_CALLBACK_HTTP_BODY_COMPLETION:
        if (session && !is_client)
            on_body_end((struct request *)session);
        return 0;
    case LWS_CALLBACK_HTTP_WRITEABLE:
        if (!session)
            return 0;
        return is_client ? client_write((struct client *)session)
                         : on_writable((struct request *)session);
    case LWS_CALLBACK_TIMER:
        if (session && !is_client)
            on_timer((struct request *)session);
        return 0;
    case LWS_CALLBACK_HTTP_CONFIRM_UPGRADE:
        return on_upgrade(gateway, wsi, in);
    case LWS_CALLBACK_ESTABLISHED:
        if (is_client)
            on_established((struct client *)session, wsi);
        return is_client ? 0 : -1;
    case LWS_CALLBACK_RECEIVE:
        return is_client ? websocket_receive((struct client *)session, in, length) : -1;
    case LWS_CALLBACK_RECEIVE_PONG:
        if (is_client)
            ((struct client *)session)->silent_s = 0;
        return 0;
    case LWS_CALLBACK_SERVER_WRITEABLE:
        return is_client ? on_client_writable((struct client *)session, wsi) : -1;
    case LWS_CALLBACK_CLOSED:
    case LWS_CALLBACK_CLOSED_HTTP:
    case LWS_CALLBACK_RAW_CLOSE_FILE:
    case LWS_CALLBACK_WSI_DESTROY:
        on_end(wsi, session);
        connection_free(wsi);
        return 0;
    case LWS_CALLBACK_EVENT_WAIT_CANCELLED:
        gateway_run_posted(gateway);
        return 0;
    default:
        return 0;
    }
}
