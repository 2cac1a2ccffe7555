/* last_resort.c - writes to standard error that cannot harm the host. Any thread. */
#include "base/last_resort.h"
#include "base/list.h"
#include "base/platform_fd.h"
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

static struct stat loaded; /* descriptor 2 when the library was loaded */
static bool was_open;

__attribute__((constructor)) static void remember_file(void)
{
    int error = errno;
    was_open = fstat(STDERR_FILENO, &loaded) == 0;
    errno = error;
}

/* A daemon may have closed descriptor 2 and reused the number for its data. */
static bool is_same_file(int fd)
{
    struct stat now;
    return was_open && fstat(fd, &now) == 0 && now.st_dev == loaded.st_dev &&
           now.st_ino == loaded.st_ino;
}

static bool is_writable(int fd)
{
    struct pollfd request = {.fd = fd, .events = POLLOUT};
    return poll(&request, 1, 0) == 1 && request.revents == POLLOUT;
}

/* Another writer can fill a pipe or terminal after poll(). Linux can open it a second time, with
 * flags of its own; elsewhere, or without permission, poll() has to suffice. */
static void write_at_once(int fd, const char *text, size_t length)
{
    if (S_ISSOCK(loaded.st_mode)) {
        (void)!send(fd, text, length, MSG_DONTWAIT | MSG_NOSIGNAL);
        return;
    }
    bool reopens = S_ISFIFO(loaded.st_mode) || isatty(fd);
    int own = reopens ? evb_fd_reopen_nonblocking(fd) : -1;
    (void)!write(own >= 0 && is_same_file(own) ? own : fd, text, length);
    if (own >= 0)
        close(own);
}

/* Accepts a blocked signal if it has become pending since `before`. */
static void discard_signal(int number, const sigset_t *before)
{
    sigset_t pending, one;
    int taken;
    sigemptyset(&one);
    sigaddset(&one, number);
    if (!sigismember(before, number) && sigpending(&pending) == 0 && sigismember(&pending, number))
        sigwait(&one, &taken);
}

static void write_without_signals(int fd, const char *text, size_t length, bool may_block)
{
    static const int signals[] = {SIGPIPE, SIGXFSZ, SIGTTOU};
    sigset_t blocked, mask, before;
    sigemptyset(&blocked);
    for (size_t i = 0; i < EVB_COUNT(signals); i++)
        sigaddset(&blocked, signals[i]);
    pthread_sigmask(SIG_BLOCK, &blocked, &mask);
    sigpending(&before);
    errno = 0;
    if (may_block)
        (void)!write(fd, text, length);
    else
        write_at_once(fd, text, length);
    if (errno == EPIPE || errno == EFBIG)
        discard_signal(errno == EPIPE ? SIGPIPE : SIGXFSZ, &before);
    pthread_sigmask(SIG_SETMASK, &mask, NULL);
}

void evb_last_resort_write(const char *text, size_t length)
{
    int error = errno, cancel;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
    if (is_same_file(STDERR_FILENO) && is_writable(STDERR_FILENO))
        write_without_signals(STDERR_FILENO, text, length, false);
    pthread_setcancelstate(cancel, &cancel);
    errno = error;
}

void evb_stderr_write(const char *text, size_t length)
{
    write_without_signals(STDERR_FILENO, text, length, true);
}
