/*
 * http_server.h - a minimal HTTP/1.1 server for GET and HEAD (RFC 9112), one request per
 * connection. Loop only, unless a function says otherwise.
 *
 * libevent's evhttp is not fit for a library inside a host process: it accepts connections
 * without a limit, spins and writes to stderr when descriptors run out, and raises SIGPIPE.
 */
#ifndef EVB_HTTP_SERVER_H
#define EVB_HTTP_SERVER_H
#include "base/log.h"
#include "base/loop.h"

struct evb_http_server;

struct evb_http_answer {
    int status;
    const char *type; /* static */
    char *body;       /* the server frees it; NULL: no memory */
};

/* `path` is the request's path without the query string. The callback must not free the server. */
typedef struct evb_http_answer (*evb_http_fn)(const char *path, void *user);

/* Serves the listening socket `fd`, which stays the caller's and must outlive the server. NULL: no
 * memory. */
[[nodiscard]] struct evb_http_server *
evb_http_server_new(struct evb_loop *loop, struct evb_log *log, int fd, evb_http_fn fn, void *user);
/* Closes the server's connections. Accepts NULL. */
void evb_http_server_free(struct evb_http_server *server);

#endif
