/*
 * socket.h - a socket on its way to a server. hiredis's own would be open in whatever another
 * thread executes between socket(2) and fcntl(2). Loop only.
 */
#ifndef EVB_REDIS_SOCKET_H
#define EVB_REDIS_SOCKET_H
#include <stddef.h>

struct evb_tls_names;

struct evb_address { /* where a server is: numeric, or a Unix socket */
    char host[64];   /* "127.0.0.1", "::1"; "" for a Unix socket */
    int port;
    const char *path;                  /* borrowed; NULL for TCP */
    const struct evb_tls_names *names; /* borrowed; NULL: the TLS settings name the server */
};

/* "127.0.0.1:6379: Connection refused", for this errno. */
void evb_socket_why(const struct evb_address *address, int error, char *out, size_t room);
/* A descriptor, close-on-exec and not blocking, that becomes writable when it is connected or has
 * failed (SO_ERROR tells); EVBUS_ESYS or EVBUS_EINVAL with a sentence that begins with `label`. */
int evb_socket_open(const char *label, const struct evb_address *address);
/* After each write where the server has more to say than this side. Else the kernel takes it for a
 * dialogue, and keeps its acknowledgements back to send them with the next question. Redis, which
 * may have only so much on the way, then needs about 5 % more of its processor. */
void evb_socket_listens(int fd);

#endif
