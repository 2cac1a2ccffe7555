/* portable.c - the only file of the tool that differs between systems. Any thread. */
#include "portable.h"
#include "cli.h"
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>
#ifdef __linux__
#include <sys/prctl.h>
#endif

static void set_flags(int fd, int flags)
{
    fcntl(fd, F_SETFD, FD_CLOEXEC);
    fcntl(fd, F_SETFL, flags);
}

int portable_socket(int family, int flags)
{
    int fd = socket(family, SOCK_STREAM, 0);
    if (fd >= 0)
        set_flags(fd, flags);
    return fd;
}

int portable_pipe(int fds[2], int flags)
{
    if (pipe(fds) != 0)
        return -1;
    set_flags(fds[0], flags);
    set_flags(fds[1], flags);
    return 0;
}

bool portable_shrink_pipe(int fd)
{
#ifdef F_SETPIPE_SZ
    return fcntl(fd, F_SETPIPE_SZ, 1) > 0; /* rounded up to a page */
#else
    (void)fd;
    return false;
#endif
}

void portable_adopt_orphans(void)
{
#ifdef __linux__
    prctl(PR_SET_CHILD_SUBREAPER, 1UL, 0UL, 0UL, 0UL);
#endif
}

static struct timespec to_timespec(int64_t ms)
{
    return (struct timespec){.tv_sec = ms / 1000, .tv_nsec = (long)(ms % 1000) * 1000000};
}

#ifdef __APPLE__

int portable_nameless_file(void)
{
    FILE *file = tmpfile();
    if (!file)
        return -1;
    int fd = fcntl(fileno(file), F_DUPFD_CLOEXEC, 0);
    fclose(file);
    return fd;
}

void portable_cond_init(pthread_cond_t *cond)
{
    pthread_cond_init(cond, NULL);
}

int portable_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ms)
{
    int64_t left_ms = until_ms - cli_now_ms();
    struct timespec left = to_timespec(left_ms > 0 ? left_ms : 0);
    return pthread_cond_timedwait_relative_np(cond, lock, &left);
}

static int read_some(void *cookie, char *out, int room)
{
    struct portable_reader *reader = cookie;
    return (int)reader->read(reader, out, (size_t)room);
}

FILE *portable_stream(struct portable_reader *reader)
{
    return funopen(reader, read_some, NULL, NULL, reader->close);
}

#else

int portable_nameless_file(void)
{
    return memfd_create("event", MFD_CLOEXEC);
}

void portable_cond_init(pthread_cond_t *cond)
{
    pthread_condattr_t attr;
    pthread_condattr_init(&attr);
    pthread_condattr_setclock(&attr, CLOCK_MONOTONIC);
    pthread_cond_init(cond, &attr);
    pthread_condattr_destroy(&attr);
}

int portable_cond_wait(pthread_cond_t *cond, pthread_mutex_t *lock, int64_t until_ms)
{
    struct timespec until = to_timespec(until_ms);
    return pthread_cond_timedwait(cond, lock, &until);
}

FILE *portable_stream(struct portable_reader *reader)
{
    return fopencookie(reader, "r",
                       (cookie_io_functions_t){.read = reader->read, .close = reader->close});
}

#endif
