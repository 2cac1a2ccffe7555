/* password_file.c - reads redis.password.file. */
#include "redis/conn/password_file.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/platform.h"
#include "config/encoding.h"
#include <errno.h>
#include <evbus.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { WRITER_MS = 10000 }; /* longest wait for a command such as <(vault read ...) */

static int file_fail(const char *path, const char *why)
{
    return evb_fail(EVBUS_ESYS, "redis.password.file: %s: %s", path, why);
}

/* False: the time is up, and there is no input. */
static bool await_input(int fd, int64_t until_ms)
{
    int ready;
    do {
        int64_t left_ms = until_ms - evb_clock_mono_ms();
        ready = poll(&(struct pollfd){fd, POLLIN, 0}, 1, left_ms > 0 ? (int)left_ms : 0);
    } while (ready < 0 && errno == EINTR);
    return ready != 0;
}

/* Reads up to one byte more than a password may have. NULL, or the reason for the failure. */
static const char *read_all(int fd, bool is_pipe, int wait_ms, char *out, size_t *length)
{
    int64_t until_ms = evb_clock_mono_ms() + wait_ms;
    /* Until a writer opens a FIFO, read() reports its end, but poll() waits. */
    if (is_pipe && wait_ms > 0 && !await_input(fd, until_ms))
        return "nothing was written to the pipe in time";
    while (*length <= EVB_PASSWORD_MOST) {
        ssize_t n = read(fd, out + *length, EVB_PASSWORD_MOST + 1 - *length);
        if (n == 0)
            return NULL;
        if (n > 0) {
            *length += (size_t)n;
        } else if (errno == EAGAIN) {
            if (!await_input(fd, until_ms))
                return "its writer has not closed it in time";
        } else if (errno != EINTR) {
            return evb_errno_text(errno);
        }
    }
    return "larger than 64 KiB, which is too large for a password";
}

/* Removes the trailing line break that echo and editors add. */
static void cut_line_break(char *text, size_t length)
{
    length -= length && text[length - 1] == '\n';
    length -= length && text[length - 1] == '\r';
    text[length] = '\0';
}

/* Spaces on the password's own line stay. */
static void cut_blank_lines(char *text)
{
    size_t end = strlen(text);
    while (end && strchr(" \t\r\n", text[end - 1]))
        end--;
    text[end + strcspn(text + end, "\r\n")] = '\0';
}

/* Returns as evb_password_file_read(). */
static int keep(struct evb_password_file *file, const char *path, const char *text, bool is_pipe)
{
    if (file->whole && !strcmp(file->whole, text))
        return 0;
    struct evb_password_file next = {
        .trimmed = evb_strdup(text), .whole = evb_strdup(text), .is_pipe = is_pipe};
    if (!next.trimmed || !next.whole) {
        evb_password_file_fini(&next);
        return evb_fail_memory();
    }
    cut_blank_lines(next.trimmed);
    if (!next.trimmed[0]) {
        evb_password_file_fini(&next);
        return file_fail(path,
                         is_pipe ? "empty: a pipe serves only one bus, so use a file" : "empty");
    }
    evb_password_file_fini(file);
    *file = next;
    return 1;
}

static int read_open(struct evb_password_file *file, const char *path, int fd)
{
    struct stat status;
    size_t length = 0;
    char *text = evb_calloc(1, EVB_PASSWORD_MOST + 2);
    if (!text)
        return evb_fail_memory();
    bool is_pipe = fstat(fd, &status) == 0 && S_ISFIFO(status.st_mode);
    const char *why = read_all(fd, is_pipe, file->trimmed ? 0 : WRITER_MS, text, &length);
    size_t raw_length = length;
    int rc = why ? file_fail(path, why) : evb_utf8_from_file(path, &text, &length);
    if (rc == EVBUS_EINVAL)
        rc = file_fail(path, "holds a NUL byte, or broken UTF-16: save it as text in UTF-8");
    if (rc == 0) {
        cut_line_break(text, length);
        rc = keep(file, path, text, is_pipe);
    }
    evb_wipe(text, raw_length > length ? raw_length : length); /* decoding may change the length */
    evb_free(text);
    return rc;
}

int evb_password_file_read(struct evb_password_file *file, const char *path)
{
    if (file->is_pipe) /* by now, /dev/fd/N may be another file */
        return file_fail(path, "a pipe is read only once");
    int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK); /* a FIFO can block */
    if (fd < 0)
        return file_fail(path, evb_errno_text(errno));
    int rc = read_open(file, path, fd);
    close(fd);
    return rc;
}

const char *evb_password_file_text(const struct evb_password_file *file)
{
    if (!file->trimmed)
        return "";
    return file->uses_whole ? file->whole : file->trimmed;
}

bool evb_password_file_refused(struct evb_password_file *file, int64_t pause_ms)
{
    int64_t now_ms = evb_clock_mono_ms();
    file->uses_whole = file->whole && !file->uses_whole && now_ms >= file->whole_at_ms &&
                       strcmp(file->whole, file->trimmed) != 0;
    if (file->uses_whole)
        file->whole_at_ms = now_ms + pause_ms;
    return file->uses_whole;
}

void evb_password_file_fini(struct evb_password_file *file)
{
    evb_wipe_free(file->trimmed);
    evb_wipe_free(file->whole);
    *file = (struct evb_password_file){0};
}
