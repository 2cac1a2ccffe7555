/* output.c - write errors on standard output. Main thread. */
#include "output.h"
#include "cli.h"
#include "portable.h"
#include "signals.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

enum { RECHECK_MS = 50 };

static int first_error; /* an errno value; 0: none */
static bool allows_closed_pipe;

bool output_init(void)
{
    /* Without these signals, write(2) returns an error. */
    signal(SIGPIPE, SIG_IGN);
    signal(SIGXFSZ, SIG_IGN);
    /* The connection to Redis must not get the number of a closed standard descriptor. The
     * placeholder is open in the wrong direction, so that using it still fails with EBADF. */
    for (int fd = STDIN_FILENO; fd <= STDERR_FILENO; fd++) {
        if (fcntl(fd, F_GETFD) < 0 &&
            open("/dev/null", fd == STDIN_FILENO ? O_WRONLY : O_RDONLY) != fd) {
            cli_error("descriptor %d is closed, and /dev/null cannot replace it: %s", fd,
                      strerror(errno));
            return false;
        }
    }
    return true;
}

void output_fail(int error)
{
    if (first_error)
        return;
    first_error = error;
    if (error != EPIPE) /* `evbus history | head` needs no message */
        cli_error("cannot write to standard output: %s", strerror(error));
}

bool output_flush(void)
{
    if (first_error)
        return false;
    if (fflush(stdout) != 0)
        output_fail(errno);
    else if (ferror(stdout)) /* an earlier write failed, and stdio does not keep its errno */
        output_fail(signals_poll(-1, true, 0) ? EPIPE : EIO);
    return !first_error;
}

/* Linux answers FIONREAD at both ends of a pipe, and macOS reports the number as its size. */
static bool has_unread_bytes(void)
{
    struct stat file;
    int count;
    return fstat(STDOUT_FILENO, &file) == 0 && S_ISFIFO(file.st_mode) &&
           (file.st_size > 0 || (ioctl(STDOUT_FILENO, FIONREAD, &count) == 0 && count > 0));
}

/* Only Linux, which also resizes pipes, keeps the bytes when the reader exits. Elsewhere, an empty
 * pipe without a reader proves nothing. */
static bool may_have_discarded(void)
{
    struct stat file;
    struct pollfd out = {.fd = STDOUT_FILENO, .events = POLLOUT};
    return poll(&out, 1, 0) == 1 && out.revents & (POLLERR | POLLHUP) &&
           fstat(STDOUT_FILENO, &file) == 0 && S_ISFIFO(file.st_mode) &&
           !portable_shrink_pipe(STDOUT_FILENO);
}

/* poll(2) has no event for an empty pipe, unless the pipe is so small that a line fills it. */
bool output_await_reader(int64_t until_ms)
{
    bool is_closed = false;
    for (int round = 0; has_unread_bytes(); round++) {
        if (is_closed || signals_end() || (until_ms >= 0 && cli_now_ms() >= until_ms))
            return false;

        bool wakes = round == 0 && portable_shrink_pipe(STDOUT_FILENO);
        struct pollfd out = {.fd = STDOUT_FILENO, .events = wakes ? POLLOUT : 0};
        poll(&out, 1, wakes || round >= RECHECK_MS ? RECHECK_MS : round);
        is_closed = out.revents & (POLLERR | POLLHUP);
    }
    return !may_have_discarded();
}

void output_write(const char *bytes, size_t length)
{
    if (fwrite(bytes, 1, length, stdout) != length)
        output_fail(errno);
}

void output_allow_closed_pipe(void)
{
    allows_closed_pipe = true;
}

int output_finish(int status)
{
    if (output_flush() && fclose(stdout) != 0) /* NFS reports a full disk only now */
        output_fail(errno);
    bool failed = first_error && !(first_error == EPIPE && allows_closed_pipe);
    return failed && status == CLI_OK ? CLI_ERROR : status;
}
