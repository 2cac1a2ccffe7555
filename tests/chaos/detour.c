/*
 * detour.c - loaded by LD_PRELOAD, it sends a process's connections for 127.0.0.1 to the same port
 * of the address in CHAOS_DETOUR, where link.py delays them. Unlike a setting, this also covers the
 * addresses that the bus learns from a Sentinel or a Cluster. With CHAOS_SOURCE, connections come
 * from that address, so that a firewall rule can cut the process off.
 */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static int bind_source(int fd)
{
    const char *source = getenv("CHAOS_SOURCE");
    if (!source)
        return 0;
    struct sockaddr_in own = {.sin_family = AF_INET, .sin_addr.s_addr = inet_addr(source)};
    return bind(fd, (const struct sockaddr *)&own, sizeof own);
}

int connect(int fd, const struct sockaddr *address, socklen_t size)
{
    struct sockaddr_in detour;
    const char *entrance = getenv("CHAOS_DETOUR");
    if (address->sa_family == AF_INET && bind_source(fd) < 0)
        return -1;
    if (!entrance || address->sa_family != AF_INET || size != sizeof detour)
        return (int)syscall(SYS_connect, fd, address, size);
    memcpy(&detour, address, sizeof detour);
    if (detour.sin_addr.s_addr == htonl(INADDR_LOOPBACK))
        detour.sin_addr.s_addr = inet_addr(entrance);
    return (int)syscall(SYS_connect, fd, &detour, size);
}
