/*
 * http.c - a small HTTP endpoint on the bus's own loop, for services without an HTTP server:
 * probes, metrics and statistics. Off unless http.listen is set. Opening: any thread; all else:
 * loop.
 */
#include "base/alloc.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/platform_fd.h"
#include "bus/feature.h"
#include "config/hosts.h"
#include "bus/simulate_bus.h"
#include "features/features.h"
#include "features/http/http_server.h"
#include <errno.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { WAITING_MOST = 64 };
enum { HTTP_OK = 200, HTTP_NOTFOUND = 404, HTTP_SERVUNAVAIL = 503 };

struct evb_http {
    struct evb_job job; /* attaches the socket to the loop */
    struct evbus *bus;
    struct evb_http_server *server; /* owned; NULL: not attached */
    int fd;                         /* owned; -1: none */
};

static struct evb_http *http_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_http];
}

/* ---- responses ---- */

/* Liveness only shows that the loop responds. */
static char *live(const struct evbus *)
{
    return evb_strdup("{\"live\":true}\n");
}

static const char json[] = "application/json";

static const struct page {
    const char *path, *type;
    char *(*text)(const struct evbus *bus);
    bool needs_ready; /* the status is 503 unless the bus is ready */
} pages[] = {
    {"/health", json, evbus_health_json, true},
    {"/health/live", json, live, false},
    {"/health/ready", json, evbus_health_json, true},
    {"/metrics", "text/plain; version=0.0.4; charset=utf-8", evbus_metrics_text, false},
    {"/stats", json, evbus_stats_json, false},
};

static const char no_page[] =
    "{\"error\":\"no such page: /health, /health/live, /health/ready, /metrics and /stats are "
    "here\"}\n";

static struct evb_http_answer answer_path(const char *path, void *bus)
{
    for (size_t i = 0; i < EVB_COUNT(pages); i++) {
        if (strcmp(pages[i].path, path) != 0)
            continue;
        int status = pages[i].needs_ready && evbus_ready(bus) != 1 ? HTTP_SERVUNAVAIL : HTTP_OK;
        return (struct evb_http_answer){status, pages[i].type, pages[i].text(bus)};
    }
    return (struct evb_http_answer){HTTP_NOTFOUND, json, evb_strdup(no_page)};
}

/* ---- opening and closing ---- */

static void attach(struct evb_job *job)
{
    struct evb_http *http = evb_container(job, struct evb_http, job);
    if (http->fd < 0)
        return;
    struct evbus *bus = http->bus;
    http->server = evb_http_server_new(&bus->loop, &bus->log, http->fd, answer_path, bus);
    if (!http->server)
        evb_log(&bus->log, EVBUS_LOG_ERROR, "http.listen: no memory");
}

/* Cuts the end off a range such as "127.0.0.1:9101-9115", and returns it. NULL: there is none. */
static const char *cut_range(char *text)
{
    char *colon = strrchr(text, ':');
    char *dash = colon && !strpbrk(colon, "%]") ? strchr(colon, '-') : NULL;
    if (!dash)
        return NULL;

    *dash = '\0';
    return dash + 1;
}

/* Returns the last port to try, 0 if the setting is empty, or an error. */
static int read_address(const char *setting, struct evb_host *first)
{
    struct evb_host hosts[EVB_HOSTS_MOST];
    char text[EVB_HOST_ROOM + 32];
    snprintf(text, sizeof text, "%s", setting);
    const char *range_end = cut_range(text);
    int count = evb_hosts_read("http.listen", text, 0, hosts);
    if (count <= 0)
        return count;

    *first = hosts[0];
    if (count > 1 || first->port == 0)
        return evb_fail(EVBUS_EINVAL, "http.listen: needs one address with a port, such as "
                                      "127.0.0.1:9101");
    if (!range_end)
        return first->port;

    char *rest;
    long last = strtol(range_end, &rest, 10);
    if (rest[strspn(rest, " \t")] || last < first->port || last > UINT16_MAX)
        return evb_fail(EVBUS_EINVAL, "http.listen: a range needs a first and a last port, up to "
                                      "65535, such as 127.0.0.1:9101-9115");
    return (int)last;
}

/* Returns 0 and sets `*out`, or returns an errno, or EVBUS_EINVAL with its message set. */
static int listen_on(const char *host, int port, int *out)
{
    struct addrinfo hints = {.ai_flags = AI_NUMERICHOST | AI_PASSIVE, .ai_socktype = SOCK_STREAM},
                    *found;
    const char *name = strcmp(host, "localhost") == 0 ? "127.0.0.1" : host;
    int on = 1;
    if (getaddrinfo(name, EVB_NUMBER(port), &hints, &found) != 0)
        return evb_fail(EVBUS_EINVAL,
                        "http.listen: \"%s\" is not an address: use 127.0.0.1:9101 or 0.0.0.0:9101",
                        host);

    int fd = evb_fd_socket(found->ai_family);
    bool bound = fd >= 0 && setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &on, sizeof on) == 0 &&
                 bind(fd, found->ai_addr, found->ai_addrlen) == 0 && listen(fd, WAITING_MOST) == 0;
    int error = bound ? 0 : errno;
    freeaddrinfo(found);

    if (bound)
        *out = fd;
    else if (fd >= 0)
        close(fd);
    return error;
}

static int listen_in_range(struct evb_http *http, const struct evb_host *first, int last)
{
    int port = first->port, error;
    while ((error = listen_on(first->name, port, &http->fd)) == EADDRINUSE && port < last)
        port++;

    bool is_range = last > first->port;
    if (!error && is_range)
        evb_log(&http->bus->log, EVBUS_LOG_INFO, "http.listen: serving on port %d", port);
    if (error <= 0)
        return error;

    if (error == EADDRINUSE && is_range)
        return evb_fail(EVBUS_ESYS, "http.listen: %s:%d-%d: all ports are in use; widen the range",
                        first->name, first->port, last);
    return evb_fail(EVBUS_ESYS, "http.listen: %s:%d: %s%s", first->name, port,
                    evb_errno_text(error),
                    error == EADDRINUSE ? "; for several processes, name a range of ports" : "");
}

static int open_http(struct evbus *bus)
{
    struct evb_http *http = http_of(bus);
    struct evb_host first;
    int last = read_address(evb_config_text(bus->config, EVB_CFG_HTTP_LISTEN), &first);
    http->bus = bus;
    http->fd = -1;
    if (last <= 0)
        return last;

    int rc = listen_in_range(http, &first, last);
    if (rc == EVBUS_ESYS && evb_simulated_store(bus)) { /* parallel tests share their settings */
        evb_log(&bus->log, EVB_LOG_ROUTINE, "%s; this bus on memory:// runs without it",
                evbus_last_error());
        return 0;
    }
    if (http->fd >= 0)
        evb_fork_own(http->fd, true);
    http->job.run = attach;
    if (rc == 0)
        evb_loop_post(&bus->loop, &http->job);
    return rc;
}

static void stop(struct evb_http *http)
{
    evb_http_server_free(http->server);
    evb_fork_disown(http->fd);
    if (http->fd >= 0)
        close(http->fd);
    http->server = NULL;
    http->fd = -1;
}

/* The server runs until the last phase, so that probes can observe the shutdown. */
static bool close_http(struct evbus *bus, enum evb_close_phase phase)
{
    if (phase == EVB_CLOSE_DROP)
        stop(http_of(bus));
    return true;
}

static void free_http(struct evbus *bus)
{
    struct evb_http *http = http_of(bus);
    if (http && http->bus && !http->server)
        stop(http);
}

const struct evb_feature evb_feature_http = {
    .state = sizeof(struct evb_http), .open = open_http, .close = close_http, .free = free_http};
