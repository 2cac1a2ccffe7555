/* input.c - a stream that decodes. Main thread. */
#include "input.h"
#include "../../../lib/base/platform_iconv.h"
#include "cli.h"
#include "portable.h"
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#define MARK "\xef\xbb\xbf" /* the byte-order mark in UTF-8 */

enum { READ_MAX = 512 << 20 };
enum { SLACK = 4096 }; /* read beyond a data limit, for line ends: the library checks exactly */
enum reading { READ_DONE, READ_TOO_LONG, READ_FAILED };

struct input {
    struct portable_reader reader; /* first: the functions receive its address */
    const struct input_file *owner;
    int fd;
    bool begun;    /* its encoding is known */
    iconv_t codec; /* NULL: the text is in UTF-8 already */
    char bytes[16384];
    size_t length; /* of what was read and not yet handed out */
};

/* Reads more behind what is there: the number of bytes, 0 at the end, -1 with errno. */
static ssize_t fill(struct input *input)
{
    const struct input_file *owner = input->owner;
    ssize_t n;
    if (owner->wait && !owner->wait(owner->user, input->fd)) {
        errno = ECANCELED;
        return -1;
    }
    do
        n = read(input->fd, input->bytes + input->length, sizeof input->bytes - input->length);
    while (n < 0 && errno == EINTR);
    input->length += n > 0 ? (size_t)n : 0;
    return n;
}

static void drop(struct input *input, size_t length)
{
    input->length -= length;
    memmove(input->bytes, input->bytes + length, input->length);
}

/* By its mark, or by the zero bytes of its first character, which is ASCII in JSON. */
static const char *utf16_of(const struct input *input)
{
    const char *bytes = input->bytes;
    if (input->length < 2)
        return NULL;
    if (memcmp(bytes, "\xff\xfe", 2) == 0 || (bytes[0] && !bytes[1]))
        return "UTF-16LE";
    return memcmp(bytes, "\xfe\xff", 2) == 0 || (!bytes[0] && bytes[1]) ? "UTF-16BE" : NULL;
}

static int begin(struct input *input)
{
    ssize_t n = 1;
    while (n > 0 &&
           (input->length < 2 || (input->length < 3 && memcmp(input->bytes, MARK, 2) == 0)))
        n = fill(input);
    if (n < 0)
        return -1;
    const char *encoding = utf16_of(input);
    if (encoding && (input->codec = iconv_open("UTF-8", encoding)) == (iconv_t)-1) {
        input->codec = NULL;
        errno = EILSEQ;
        return -1;
    }
    if (encoding && input->bytes[0] && input->bytes[1])
        drop(input, 2);
    else if (input->length >= 3 && memcmp(input->bytes, MARK, 3) == 0)
        drop(input, 3);
    input->begun = true;
    return 0;
}

/* Decodes what is there into `out`; the length, or -1: this is no UTF-16. */
static ssize_t decode(struct input *input, char *out, size_t room)
{
    char *from = input->bytes, *to = out;
    size_t left = input->length;
    if (iconv(input->codec, &from, &left, &to, &room) == (size_t)-1 && errno == EILSEQ && to == out)
        return -1;
    drop(input, input->length - left);
    return to - out;
}

static ssize_t read_text(void *cookie, char *out, size_t room)
{
    struct input *input = cookie;
    if (!input->begun && begin(input) != 0)
        return -1;
    for (ssize_t n = 1;;) {
        ssize_t length = (ssize_t)(room < input->length ? room : input->length);
        if (input->codec) {
            length = decode(input, out, room);
        } else {
            memcpy(out, input->bytes, (size_t)length);
            drop(input, (size_t)length);
        }
        if (length != 0 || (n == 0 && input->length == 0))
            return length;
        if (n == 0)
            errno = EILSEQ; /* half a character at the end */
        if (n == 0 || (n = fill(input)) < 0)
            return -1;
    }
}

static int close_text(void *cookie)
{
    struct input *input = cookie;
    if (input->codec)
        iconv_close(input->codec);
    int rc = input->fd == STDIN_FILENO ? 0 : close(input->fd);
    free(input);
    return rc;
}

/* `path` NULL: standard input. Returns NULL with errno. */
static FILE *open_stream(const struct input_file *owner, const char *path, bool bytes)
{
    struct input *input = calloc(1, sizeof *input);
    if (!input)
        return NULL;
    input->owner = owner;
    input->begun = bytes;
    input->fd = path ? open(path, O_RDONLY | O_CLOEXEC | O_NOCTTY) : STDIN_FILENO;
    input->reader = (struct portable_reader){read_text, close_text};
    FILE *in = input->fd < 0 ? NULL : portable_stream(&input->reader);
    if (in)
        return in;
    int error = errno;
    if (input->fd > STDIN_FILENO)
        close(input->fd);
    free(input);
    errno = error;
    return NULL;
}

/* Reports errno, and returns false. */
static bool fail(struct input_file *input)
{
    char where[32] = "";
    bool is_cancelled = errno == ECANCELED;
    const char *why = errno == EILSEQ
                          ? "it begins as UTF-16 but is not valid UTF-16; convert it to UTF-8"
                          : strerror(errno);
    if (input->line)
        snprintf(where, sizeof where, ", line %" PRId64, input->line);
    if (!is_cancelled)
        cli_error("cannot read %s%s: %s", input->name, where, why);
    input->failed = true;
    return false;
}

bool input_open(struct input_file *input, const char *path, bool bytes)
{
    bool is_file = path && strcmp(path, "-") != 0;
    *input = (struct input_file){.name = is_file ? path : "standard input"};
    input->file = open_stream(input, is_file ? path : NULL, bytes);
    return input->file || fail(input);
}

/* Reads up to the byte `end` (EOF: the end of the input), which is left out. */
static enum reading read_until(struct input_file *input, int end)
{
    size_t limit = input->data_limit ? input->data_limit + SLACK : READ_MAX;
    for (input->length = 0; input->length <= limit; input->length++) {
        if (input->length == input->room) {
            size_t room = input->room < limit / 2 ? 2 * input->room + SLACK : limit + 1;
            char *more = realloc(input->text, room);
            if (!more)
                return READ_FAILED;
            input->text = more;
            input->room = room;
        }
        int c = getc_unlocked(input->file);
        if (c == end || c == EOF) {
            input->text[input->length] = '\0';
            return ferror(input->file) ? READ_FAILED : READ_DONE;
        }
        input->text[input->length] = (char)c;
    }
    return READ_TOO_LONG;
}

static bool fail_too_long(struct input_file *input)
{
    char where[32] = "";
    if (input->line)
        snprintf(where, sizeof where, ", line %" PRId64, input->line);
    if (input->data_limit)
        cli_error("%s%s: the data is too large: event.max.bytes allows %zu%s", input->name, where,
                  input->data_limit, input->line ? "" : "; -l publishes one event per line");
    else
        cli_error("%s%s: more than %d MiB: split it", input->name, where, READ_MAX >> 20);
    input->failed = true;
    return false;
}

bool input_line(struct input_file *input)
{
    enum reading result;
    for (input->line++; (result = read_until(input, '\n')) == READ_TOO_LONG; input->line++) {
        fail_too_long(input);
        for (int c = 0; c != '\n' && c != EOF;)
            c = getc_unlocked(input->file);
    }
    if (result == READ_FAILED)
        return fail(input);
    if (input->length == 0 && feof(input->file))
        return false;
    while (input->length > 0 && input->text[input->length - 1] == '\r')
        input->text[--input->length] = '\0';
    return true;
}

bool input_all(struct input_file *input)
{
    enum reading result = read_until(input, EOF);
    return result == READ_DONE || (result == READ_FAILED ? fail(input) : fail_too_long(input));
}

void input_close(struct input_file *input)
{
    if (input->file)
        fclose(input->file);
    free(input->text);
}

/* Supervisors and ssh leave an idle pipe open, so an empty one counts only at a terminal, where it
 * means a slow producer. The nameless file that --exec gives to every command does not count. */
bool input_is_piped(void)
{
    struct stat info;
    int waiting = 0;
    if (fstat(STDIN_FILENO, &info) != 0 || S_ISCHR(info.st_mode))
        return false;
    if (S_ISREG(info.st_mode))
        return (info.st_nlink > 0 || !getenv("EVBUS_ID")) &&
               lseek(STDIN_FILENO, 0, SEEK_CUR) < info.st_size;
    bool is_idle = poll(&(struct pollfd){.fd = STDIN_FILENO, .events = POLLIN}, 1, 0) == 0;
    if (is_idle)
        return S_ISFIFO(info.st_mode) && isatty(STDERR_FILENO);
    return ioctl(STDIN_FILENO, FIONREAD, &waiting) == 0 && waiting > 0;
}

bool input_is_blank(const char *line)
{
    return line[strspn(line, " \t\r\n")] == '\0';
}

const char *input_begin(const char *text)
{
    return strncmp(text, MARK, strlen(MARK)) == 0 ? text + strlen(MARK) : text;
}

const char *input_remedy(const char *data, size_t length)
{
    json_t *text = json_stringn(data, length);
    json_decref(text);
    if (!text) /* jansson takes UTF-8 alone */
        return "; it may be in Windows-1252 or Latin-1: convert it to UTF-8";
    if (memchr(data, '\r', length) && !memchr(data, '\n', length))
        return "; its lines may end in \\r, as on old Macs: convert them to \\n";
    return "";
}
