/* socket.c - a socket on its way to a server. Loop only. */
#include "redis/conn/socket.h"
#include "base/err.h"
#include "base/platform_fd.h"
#include "config/url.h"
#include "redis/conn/memory.h"
#include <errno.h>
#include <evbus.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

union name {
    struct sockaddr any;
    struct sockaddr_un path;
    struct sockaddr_storage room;
};

static socklen_t name_path(const char *path, union name *name)
{
    size_t length = strlen(path);
    if (length >= sizeof name->path.sun_path)
        return 0;
    name->path.sun_family = AF_UNIX;
    memcpy(name->path.sun_path, path, length + 1);
    return sizeof name->path;
}

/* getaddrinfo(3) for scopes such as "fe80::1%eth0"; it sends no query. */
static socklen_t name_host(const struct evb_address *address, union name *name)
{
    struct addrinfo hints = {.ai_socktype = SOCK_STREAM,
                             .ai_flags = AI_NUMERICHOST | AI_NUMERICSERV},
                    *found;
    char port[16];
    snprintf(port, sizeof port, "%d", address->port);
    if (getaddrinfo(address->host, port, &hints, &found) != 0)
        return 0;
    socklen_t length = found->ai_addrlen <= sizeof *name ? found->ai_addrlen : 0;
    memcpy(name, found->ai_addr, length);
    freeaddrinfo(found);
    return length;
}

void evb_socket_why(const struct evb_address *address, int error, char *out, size_t room)
{
    const char *why = evb_errno_text(error);
    bool colons = strchr(address->host, ':') != NULL;
    if (address->path)
        snprintf(out, room, "%s: %s", address->path, why);
    else
        snprintf(out, room, "%s%s%s:%d: %s", colons ? "[" : "", address->host, colons ? "]" : "",
                 address->port, why);
}

/* Lease renewals wait behind all unsent bytes, and the kernel would accept several MiB. The limit
 * does not count bytes in flight, so it does not slow a distant connection. */
static void limit_delays(int fd)
{
    enum { UNSENT_BYTES = 256 * 1024 };
    setsockopt(fd, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int));
    evb_fd_limit_unsent(fd, UNSENT_BYTES);
}

int evb_socket_open(const char *label, const struct evb_address *address)
{
    if (evb_url_is_memory(address->path))
        return evb_memory_connect(label, address->path);
    union name name = {0};
    socklen_t length = address->path ? name_path(address->path, &name) : name_host(address, &name);
    if (length == 0)
        return evb_fail(EVBUS_EINVAL, "%s: %s is not an address", label,
                        address->path ? address->path : address->host);
    int fd = evb_fd_socket(name.any.sa_family);
    if (fd < 0)
        return evb_fail(EVBUS_ESYS, "%s: socket: %s", label, evb_errno_text(errno));
    if (!address->path)
        limit_delays(fd);
    if (connect(fd, &name.any, length) == 0 || errno == EINPROGRESS)
        return fd;
    char why[240];
    evb_socket_why(address, errno, why, sizeof why);
    close(fd);
    return evb_fail(EVBUS_ESYS, "%s: %s", label, why);
}

void evb_socket_listens(int fd)
{
    evb_fd_acknowledge_quickly(fd);
}
