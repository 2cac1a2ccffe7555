/* http_server.c - the connections of http.listen. Called by http.c and libevent, on the loop.
 * Socket callbacks do not run the loop's jobs, because a job may free the server. */
#include "features/http/http_server.h"
#include "base/alloc.h"
#include "base/buf.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/list.h"
#include "base/platform_fd.h"
#include "base/timer.h"
#include <errno.h>
#include <event2/event.h>
#include <event2/util.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum {
    CONNECTIONS_MAX = 32, /* further clients wait in the kernel's backlog */
    GRACE_MS = 250,       /* after this, a waiting client may replace a connection */
    RETRY_MS = 100,       /* before accepting again */
    IDLE_S = 10,
    HEADERS_MAX = 8192
};

/* DRAINING: closing a socket with unread input resets it, and the client may lose the response. */
enum stage { READING, WRITING, DRAINING };

struct connection {
    struct evb_node node;
    struct evb_http_server *server;
    int fd;              /* owned */
    struct event *event; /* owned */
    enum stage stage;
    int64_t accepted_ms;
    struct evb_buf response;
    size_t received, sent;
    char request[HEADERS_MAX + 1];
};

struct evb_http_server {
    /* fixed after init */
    struct evb_loop *loop;
    struct evb_log *log;
    evb_http_fn fn;
    void *user;
    struct event *listener; /* owned */
    /* loop only */
    struct evb_timer retry;      /* runs while the listener is paused */
    struct evb_node connections; /* owned, oldest first */
    int count;
    int error;   /* errno of the last accept; 0: it worked */
    bool logged; /* `error` has been logged */
};

/* ---- request and response ---- */

static const char *reason_of(int status)
{
    static const struct {
        int status;
        const char *reason;
    } reasons[] = {{200, "OK"},
                   {400, "Bad Request"},
                   {404, "Not Found"},
                   {431, "Request Header Fields Too Large"},
                   {501, "Not Implemented"},
                   {503, "Service Unavailable"}};
    for (size_t i = 0; i < EVB_COUNT(reasons); i++)
        if (reasons[i].status == status)
            return reasons[i].reason;
    return "Internal Server Error";
}

static void write_response(struct evb_buf *out, struct evb_http_answer answer, bool with_body)
{
    char date[40];
    const char *body = answer.body ? answer.body : "";
    evutil_date_rfc1123(date, sizeof date, NULL);
    evb_buf_printf(out,
                   "HTTP/1.1 %d %s\r\nDate: %s\r\nContent-Type: %s\r\nContent-Length: %zu\r\n"
                   "Cache-Control: no-store\r\nConnection: close\r\n\r\n",
                   answer.status, reason_of(answer.status), date, answer.type, strlen(body));
    if (with_body)
        evb_buf_text(out, body);
}

static struct evb_http_answer failure(int status)
{
    return (struct evb_http_answer){status, "text/plain", NULL};
}

/* A target is "/path?query" or "http://host/path?query". */
static const char *path_of(char *target)
{
    target[strcspn(target, "?#")] = '\0';
    const char *authority = *target == '/' ? NULL : strstr(target, "://");
    return authority ? evb_find_or_end(authority + 3, '/') : target;
}

/* Only the request line matters: no page depends on a header. */
static struct evb_http_answer answer_request(const struct evb_http_server *server, char *request)
{
    request[strcspn(request, "\r\n")] = '\0';
    const char *method = strsep(&request, " ");
    char *target = strsep(&request, " ");
    if (!request || strncmp(request, "HTTP/1.", 7) != 0)
        return failure(400);
    if (strcmp(method, "GET") != 0 && strcmp(method, "HEAD") != 0)
        return failure(501);
    struct evb_http_answer answer = server->fn(path_of(target), server->user);
    return answer.body ? answer : failure(500);
}

/* ---- a connection: the steps return false when it is to be closed ---- */

static bool must_wait(ssize_t result)
{
    return result < 0 && (errno == EAGAIN || errno == EINTR);
}

static bool read_request(struct connection *connection)
{
    ssize_t n = recv(connection->fd, connection->request + connection->received,
                     HEADERS_MAX - connection->received, 0);
    if (n <= 0)
        return must_wait(n);
    connection->received += (size_t)n;
    char *request = connection->request + strspn(connection->request, "\r\n");
    bool complete = strstr(request, "\n\r\n") || strstr(request, "\n\n");
    if (!complete && connection->received < HEADERS_MAX)
        return true;
    bool head = strncmp(request, "HEAD ", 5) == 0;
    struct evb_http_answer answer =
        complete ? answer_request(connection->server, request) : failure(431);
    write_response(&connection->response, answer, !head);
    evb_free(answer.body);
    connection->stage = WRITING;
    return !connection->response.failed;
}

static bool send_response(struct connection *connection)
{
    const struct evb_buf *response = &connection->response;
    ssize_t n = send(connection->fd, response->data + connection->sent,
                     response->length - connection->sent, MSG_NOSIGNAL);
    if (n < 0)
        return must_wait(n);
    connection->sent += (size_t)n;
    if (connection->sent < response->length)
        return true;
    connection->stage = DRAINING;
    return shutdown(connection->fd, SHUT_WR) == 0;
}

static bool drain(struct connection *connection)
{
    ssize_t n = recv(connection->fd, connection->request, HEADERS_MAX, 0);
    return n > 0 || must_wait(n);
}

/* Goes as far as the socket allows, so that a probe needs a single iteration of a busy loop. */
static bool advance(struct connection *connection)
{
    bool open = connection->stage != READING || read_request(connection);
    open = open && (connection->stage != WRITING || send_response(connection));
    return open && (connection->stage != DRAINING || drain(connection));
}

static void connection_free(struct connection *connection)
{
    evb_list_remove(&connection->node);
    connection->server->count--;
    if (connection->event)
        event_free(connection->event);
    evb_fork_disown(connection->fd);
    close(connection->fd);
    evb_buf_fini(&connection->response);
    evb_free(connection);
}

static void on_ready(evutil_socket_t fd, short what, void *arg);

/* Waits once for what the stage needs. */
static bool watch(struct connection *connection)
{
    struct timeval idle = {.tv_sec = IDLE_S};
    if (connection->event)
        event_free(connection->event);
    connection->event =
        event_new(connection->server->loop->base, connection->fd,
                  connection->stage == WRITING ? EV_WRITE : EV_READ, on_ready, connection);
    return connection->event && event_add(connection->event, &idle) == 0;
}

static void on_ready(evutil_socket_t, short what, void *arg)
{
    struct connection *connection = arg;
    struct evb_http_server *server = connection->server;
    if (evb_loop_is_forked(server->loop))
        return;
    if (what != EV_TIMEOUT && advance(connection) && watch(connection))
        return;
    connection_free(connection);
    if (server->retry.at_ms) /* there is a slot and a descriptor now */
        evb_timer_set(&server->retry, 0);
}

static void connection_start(struct evb_http_server *server, int fd)
{
    struct connection *connection = evb_calloc(1, sizeof *connection);
    if (!connection) {
        close(fd);
        return;
    }
    connection->server = server;
    connection->fd = fd;
    connection->accepted_ms = evb_clock_mono_ms();
    evb_fork_own(fd, true);
    evb_list_push(&server->connections, &connection->node);
    server->count++;
    if (!advance(connection) || !watch(connection))
        connection_free(connection);
}

/* ---- accepting ---- */

static struct connection *oldest(const struct evb_http_server *server)
{
    return evb_container(server->connections.next, struct connection, node);
}

/* Idle connections must not lock probes out. False: all are too young to be closed. */
static bool make_room(struct evb_http_server *server)
{
    if (server->count < CONNECTIONS_MAX)
        return true;
    struct connection *connection = oldest(server);
    if (evb_clock_mono_ms() - connection->accepted_ms < GRACE_MS)
        return false;
    advance(connection); /* its request may have arrived while the loop was busy */
    connection_free(connection);
    return true;
}

/* The socket stays readable while a client waits, so the loop would spin. */
static void pause_accepting(struct evb_http_server *server)
{
    event_del(server->listener);
    evb_timer_set(&server->retry, RETRY_MS);
}

static void on_retry(void *user)
{
    struct evb_http_server *server = user;
    if (event_add(server->listener, NULL) != 0)
        pause_accepting(server);
    if (!server->error || server->logged)
        return;
    server->logged = true;
    evb_log(server->log, EVBUS_LOG_WARNING,
            "http.listen: cannot accept connections (%s); retrying every %d ms",
            evb_errno_text(server->error), RETRY_MS);
}

static void on_accept(evutil_socket_t listener, short, void *arg)
{
    struct evb_http_server *server = arg;
    if (evb_loop_is_forked(server->loop))
        return;
    if (!make_room(server)) {
        pause_accepting(server);
        return;
    }
    /* Only the first client is known to be waiting, so no room is made for further ones. */
    for (int room = CONNECTIONS_MAX - server->count; room > 0; room--) {
        int fd = evb_fd_accept(listener);
        if (fd < 0 && (must_wait(fd) || errno == ECONNABORTED))
            return;
        if (fd < 0) {
            server->error = errno;
            pause_accepting(server);
            return;
        }
        server->error = 0;
        server->logged = false;
        connection_start(server, fd);
    }
}

struct evb_http_server *evb_http_server_new(struct evb_loop *loop, struct evb_log *log, int fd,
                                            evb_http_fn fn, void *user)
{
    struct evb_http_server *server = evb_alloc(sizeof *server);
    if (!server)
        return NULL;
    *server = (struct evb_http_server){.loop = loop, .log = log, .fn = fn, .user = user};
    evb_list_init(&server->connections);
    server->listener = event_new(loop->base, fd, EV_READ | EV_PERSIST, on_accept, server);
    if (server->listener && evb_timer_init(&server->retry, loop, on_retry, server) == 0 &&
        event_add(server->listener, NULL) == 0)
        return server;
    evb_http_server_free(server);
    return NULL;
}

void evb_http_server_free(struct evb_http_server *server)
{
    if (!server)
        return;
    while (server->count)
        connection_free(oldest(server));
    if (server->listener)
        event_free(server->listener);
    evb_timer_fini(&server->retry);
    evb_free(server);
}
