/*
 * platform_fd.h - descriptors on Linux, macOS and FreeBSD. Any thread.
 *
 * Every new descriptor is non-blocking and closed on exec, and failures are -1 with errno. macOS
 * cannot set these flags atomically: a program that another thread starts at that moment inherits
 * the descriptor. Send with MSG_NOSIGNAL; for macOS, sockets also get SO_NOSIGPIPE.
 *
 * The inline functions also serve libevbus-test.a, which cannot call into the shared library.
 */
#ifndef EVB_PLATFORM_FD_H
#define EVB_PLATFORM_FD_H
#include "base/platform.h"
#include <errno.h>
#include <fcntl.h>
#include <sys/socket.h>
#include <unistd.h>
#if EVB_LINUX
#include <sys/eventfd.h>
#endif

#if defined(SOCK_CLOEXEC) && !defined(EVB_PORTABLE)

static inline int evb_fd_socket(int family)
{
    return socket(family, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
}

static inline int evb_fd_accept(int listener)
{
    return accept4(listener, NULL, NULL, SOCK_CLOEXEC | SOCK_NONBLOCK);
}

static inline int evb_fd_socket_pair(int fds[2])
{
    return socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, fds);
}

#else

/* Setting the flags of a new, valid descriptor cannot fail. SO_NOSIGPIPE fails on a connection that
 * is already reset, but an accepted socket has inherited the option from the listener. */
static inline int evb_fd_set_flags(int fd)
{
    if (fd < 0)
        return fd;
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    fcntl(fd, F_SETFL, O_NONBLOCK);
#ifdef SO_NOSIGPIPE
    setsockopt(fd, SOL_SOCKET, SO_NOSIGPIPE, &(int){1}, sizeof(int));
#endif
    return fd;
}

static inline int evb_fd_socket(int family)
{
    return evb_fd_set_flags(socket(family, SOCK_STREAM, 0));
}

static inline int evb_fd_accept(int listener)
{
    return evb_fd_set_flags(accept(listener, NULL, NULL));
}

static inline int evb_fd_socket_pair(int fds[2])
{
    int made[2]; /* a failed call may change its array */
    if (socketpair(AF_UNIX, SOCK_STREAM, 0, made) != 0)
        return -1;
    fds[0] = evb_fd_set_flags(made[0]);
    fds[1] = evb_fd_set_flags(made[1]);
    return 0;
}

#endif

/*
 * A wake-up channel: evb_wake_send() on write_fd makes read_fd readable until evb_wake_drain().
 * EVB_WAKE_IS_COUNTER: both are one eventfd, which never fills up, so a reader with edge-triggered
 * events need not drain it. Otherwise they are a socket pair. A failed open leaves both at -1.
 */
#define EVB_WAKE_IS_COUNTER EVB_LINUX

#if EVB_WAKE_IS_COUNTER
#define EVB_WAKE_CALL "eventfd" /* for error messages */

static inline int evb_wake_open(int *read_fd, int *write_fd)
{
    *read_fd = *write_fd = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    return *read_fd < 0 ? -1 : 0;
}

#else
#define EVB_WAKE_CALL "socketpair"

static inline int evb_wake_open(int *read_fd, int *write_fd)
{
    int fds[2] = {-1, -1};
    int rc = evb_fd_socket_pair(fds);
    *read_fd = fds[0];
    *write_fd = fds[1];
    return rc;
}

#endif

/* A full socket refuses the write, but is readable already. The reading end stays open as long as
 * the writing end, so there is no SIGPIPE. */
static inline void evb_wake_send(int write_fd)
{
    uint64_t one = 1;
    while (write(write_fd, &one, sizeof one) < 0 && errno == EINTR)
        continue;
}

/* False: no wake-up was pending. */
static inline bool evb_wake_drain(int read_fd)
{
    uint64_t counts[8];
    ssize_t length = read(read_fd, counts, sizeof counts);
    bool woken = length > 0;
    while (length == sizeof counts)
        length = read(read_fd, counts, sizeof counts);
    return woken;
}

static inline void evb_wake_close(int read_fd, int write_fd)
{
    if (read_fd < 0)
        return;
    if (write_fd != read_fd)
        close(write_fd);
    close(read_fd);
}

/* Makes TCP acknowledge what arrives next without a delay, where the system has such an option. */
void evb_fd_acknowledge_quickly(int fd);

/* Limits the bytes that TCP accepts before it can send them, where the system has that option. */
void evb_fd_limit_unsent(int fd, int bytes);

/* The bytes written to a socket that the peer's host has not acknowledged. -1: the system cannot
 * tell, as with gVisor. */
int evb_fd_unacknowledged(int fd);

/* Opens a pipe or terminal again for nonblocking writes, leaving the flags of `fd` unchanged.
 * -1: the system or the permissions do not allow that. */
int evb_fd_reopen_nonblocking(int fd);

/* A descriptor that never becomes readable or writable. Async-signal-safe. Except on Linux, a
 * second descriptor stays open until the process ends or calls exec. */
int evb_fd_never_ready(void);

/* Finds the descriptors that a new libevent base has opened, among `count` candidates, and that a
 * forked child would inherit. `taken` has room for `count`. Returns at most 3; 0 if in doubt. */
int evb_fd_of_event_base(const int *candidates, int count, int *taken);

#endif
