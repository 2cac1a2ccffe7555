/* platform_fd.c - descriptors on Linux, macOS and FreeBSD. Any thread. */
#include "base/platform_fd.h"
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <sys/ioctl.h>
#if EVB_LINUX
#include <sys/epoll.h>
#endif

void evb_fd_acknowledge_quickly(int fd)
{
#if EVB_LINUX
    int one = 1; /* a Unix socket has no such option, and does not need it */
    setsockopt(fd, IPPROTO_TCP, TCP_QUICKACK, &one, sizeof one);
#else
    (void)fd;
#endif
}

void evb_fd_limit_unsent(int fd, int bytes)
{
#ifdef TCP_NOTSENT_LOWAT
    setsockopt(fd, IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
#else
    (void)fd, (void)bytes;
#endif
}

int evb_fd_unacknowledged(int fd)
{
    int bytes = 0;
#if defined(__APPLE__)
    int rc = getsockopt(fd, SOL_SOCKET, SO_NWRITE, &bytes, &(socklen_t){sizeof bytes});
#elif defined(__FreeBSD__)
    int rc = ioctl(fd, FIONWRITE, &bytes);
#else
    int rc = ioctl(fd, TIOCOUTQ, &bytes);
#endif
    return rc == 0 ? bytes : -1;
}

int evb_fd_reopen_nonblocking(int fd)
{
#if EVB_LINUX
    char path[32];
    snprintf(path, sizeof path, "/proc/self/fd/%d", fd);
    return open(path, O_WRONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
#else
    (void)fd;
    return -1;
#endif
}

int evb_fd_never_ready(void)
{
#if EVB_LINUX
    return epoll_create1(EPOLL_CLOEXEC); /* an empty set */
#else
    /* A socket with a full buffer, whose peer stays open but never reads or writes. */
    static const char filler[1024];
    int fds[2], size = sizeof filler;
    if (evb_fd_socket_pair(fds) != 0)
        return -1;
    setsockopt(fds[0], SOL_SOCKET, SO_SNDBUF, &size, sizeof size);
    while (write(fds[0], filler, sizeof filler) > 0)
        continue;
    return fds[0];
#endif
}

#ifdef __linux__

/* With epoll, libevent takes a set and both ends of a pipe. Another thread may have opened some of
 * the candidates meanwhile, so they are looked up by name and not touched. */
int evb_fd_of_event_base(const int *candidates, int count, int *taken)
{
    int pipes = 0, sets = 0;
    char path[32], name[64], pipe[64] = "";
    for (int i = 0; i < count && candidates[i] >= 0; i++) {
        snprintf(path, sizeof path, "/proc/self/fd/%d", candidates[i]);
        ssize_t length = readlink(path, name, sizeof name - 1);
        name[length > 0 ? length : 0] = '\0';
        bool is_pipe = strncmp(name, "pipe:", 5) == 0;
        bool is_set = strcmp(name, "anon_inode:[eventpoll]") == 0;
        if (is_pipe && pipes && strcmp(name, pipe) != 0)
            return 0;
        if (is_pipe)
            memcpy(pipe, name, sizeof pipe);
        if (is_pipe || is_set)
            taken[pipes + sets] = candidates[i];
        pipes += is_pipe;
        sets += is_set;
    }
    return pipes == 2 && sets <= 1 ? pipes + sets : 0;
}

#else

/* With kqueue, libevent takes only the queue, which a child does not inherit. */
int evb_fd_of_event_base(const int *, int, int *)
{
    return 0;
}

#endif
