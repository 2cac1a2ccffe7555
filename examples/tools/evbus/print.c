/* print.c - one event as one line. Main thread. */
#include "print.h"
#include "output.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <time.h>
#include <unistd.h>

/* How many bytes from `text` on are one character beyond ASCII that may be shown; 0: escape the
 * byte. C1, U+0080 to U+009F, are control characters to a terminal too. */
static size_t wide(const unsigned char *text, size_t length)
{
    size_t size = text[0] >= 0xc2 && text[0] < 0xe0   ? 2
                  : text[0] >= 0xe0 && text[0] < 0xf0 ? 3
                  : text[0] >= 0xf0 && text[0] < 0xf5 ? 4
                                                      : 0;
    if (size == 0 || size > length || ((text[0] == 0xc2 || text[0] == 0xe0) && text[1] < 0xa0) ||
        (text[0] == 0xf0 && text[1] < 0x90)) /* C1, or an overlong encoding */
        return 0;
    for (size_t i = 1; i < size; i++)
        if ((text[i] & 0xc0) != 0x80)
            return 0;
    return size;
}

/* The code point of a bidirectional control character, which makes a terminal reorder the text
 * around it. 0 for any other character. `size` is the result of wide(). */
static unsigned bidi_control(const unsigned char *text, size_t size)
{
    unsigned code = size == 2 ? (text[0] & 0x1fU) << 6 | (text[1] & 0x3fU)
                    : size == 3
                        ? (text[0] & 0x0fU) << 12 | (text[1] & 0x3fU) << 6 | (text[2] & 0x3fU)
                        : 0;
    bool is_mark = code == 0x061c || code == 0x200e || code == 0x200f;
    return is_mark || (code >= 0x202a && code <= 0x202e) || (code >= 0x2066 && code <= 0x2069)
               ? code
               : 0;
}

/* Writes one character. The escape of a bidirectional control keeps JSON valid and equivalent. */
static void put_character(FILE *out, const unsigned char *text, size_t size)
{
    unsigned code = bidi_control(text, size);
    if (code)
        fprintf(out, "\\u%04x", code);
    else
        fwrite(text, 1, size, out);
}

/* The length of the characters at the start of the text that need no escape. */
static size_t safe_length(const unsigned char *text, size_t length)
{
    size_t safe = 0;
    while (safe < length) {
        if (text[safe] >= ' ' && text[safe] < 0x7f) {
            safe++;
            continue;
        }
        size_t size = wide(text + safe, length - safe);
        if (size == 0 || bidi_control(text + safe, size))
            break;
        safe += size;
    }
    return safe;
}

/* Control characters could drive the reader's terminal, and a line end would look like another
 * event. In JSON they can stand only between tokens. */
static void put_safe(FILE *out, const char *text, size_t length, bool json)
{
    const unsigned char *bytes = (const unsigned char *)text;
    size_t size;
    for (size_t i = 0; i < length; i += size) {
        unsigned char byte = bytes[i];
        size_t safe = safe_length(bytes + i, length - i);
        size = safe > 0 ? safe : wide(bytes + i, length - i);
        if (safe > 0)
            fwrite(bytes + i, 1, safe, out);
        else if (size > 0)
            put_character(out, bytes + i, size);
        else if (json && (byte == '\n' || byte == '\r' || byte == '\t'))
            putc(' ', out);
        else
            fprintf(out, "\\x%02x", byte);
        size += size == 0;
    }
}

bool print_json_take(FILE *out, json_t *value)
{
    char *text = value ? json_dumps(value, JSON_COMPACT) : NULL;
    json_decref(value);
    if (!text) {
        output_fail(ENOMEM);
        return false;
    }
    print_json_text(out, text);
    free(text);
    return true;
}

void print_text(FILE *out, const char *text)
{
    text = text && text[0] ? text : "-";
    put_safe(out, text, strlen(text), false);
}

int print_text_width(const char *text)
{
    const unsigned char *bytes = (const unsigned char *)text;
    size_t length = strlen(text), size;
    int width = 0;
    for (size_t i = 0; i < length; i += size ? size : 1) {
        size = bytes[i] >= ' ' && bytes[i] < 0x7f ? 1 : wide(bytes + i, length - i);
        if (bidi_control(bytes + i, size))
            width += (int)strlen("\\u0000");
        else
            width += size ? 1 : (int)strlen("\\x00");
    }
    return length ? width : 1;
}

void print_column(FILE *out, const char *text, int width)
{
    int used = print_text_width(text);
    print_text(out, text);
    fprintf(out, "%*s  ", used < width ? width - used : 0, "");
}

void print_lines(FILE *out, const char *text, size_t length)
{
    for (const char *end; (end = memchr(text, '\n', length)) != NULL; text = end + 1) {
        put_safe(out, text, (size_t)(end - text), false);
        putc('\n', out);
        length -= (size_t)(end - text) + 1;
    }
    put_safe(out, text, length, false);
}

void print_scrub(char *text)
{
    unsigned char *bytes = (unsigned char *)text;
    size_t length = strlen(text), size;
    for (size_t i = 0; i < length; i += size ? size : 1) {
        size = bytes[i] >= ' ' && bytes[i] < 0x7f ? 1 : wide(bytes + i, length - i);
        if (size == 0 || bidi_control(bytes + i, size))
            memset(bytes + i, '?', size ? size : 1);
    }
}

static void put_data(FILE *out, evbus_event *event)
{
    size_t length = 0;
    const char *data = evbus_event_data(event, &length);
    if (data)
        put_safe(out, data, length, evbus_event_is_json(event) == 1);
}

const char *print_time_text(char text[PRINT_TIME_ROOM], int64_t ms)
{
    time_t seconds = (time_t)(ms / 1000);
    struct tm parts;
    if (ms <= 0 || !gmtime_r(&seconds, &parts))
        return NULL;
    size_t length = strftime(text, PRINT_TIME_ROOM, "%Y-%m-%dT%H:%M:%S", &parts);
    snprintf(text + length, PRINT_TIME_ROOM - length, ".%03dZ", (int)(ms % 1000));
    return text;
}

const char *print_origin(const evbus_event *event)
{
    return evbus_event_origin(event) == EVBUS_ORIGIN_LOCAL ? "local" : "redis";
}

/* ---- --format ---- */

static const char conversions[] = "tdiscTno%";

const char *print_format_check(const char *format)
{
    for (const char *p = format; (p = strchr(p, '%')) != NULL; p += 2)
        if (p[1] == '\0' || !strchr(conversions, p[1]))
            return p + 1;
    return NULL;
}

static void put_conversion(FILE *out, char letter, evbus_event *event)
{
    switch (letter) {
    case 't':
        print_text(out, evbus_event_type(event));
        break;
    case 'd':
        put_data(out, event);
        break;
    case 'i':
        print_text(out, evbus_event_id(event));
        break;
    case 's':
        print_text(out, evbus_event_source(event));
        break;
    case 'c':
        print_text(out, evbus_event_correlation(event));
        break;
    case 'T':
        print_text(out, evbus_event_timestamp(event));
        break;
    case 'n':
        print_text(out, evbus_event_node(event));
        break;
    case 'o':
        print_text(out, print_origin(event));
        break;
    default:
        putc('%', out);
    }
}

void print_format(FILE *out, const char *format, evbus_event *event)
{
    for (const char *p = format; *p; p++) {
        if (*p == '%')
            put_conversion(out, *++p, event);
        else if (*p == '\\' && (p[1] == 'n' || p[1] == 't'))
            putc(*++p == 'n' ? '\n' : '\t', out);
        else
            putc(*p, out);
    }
    putc('\n', out);
}

/* ---- the other two forms ---- */

void print_line(FILE *out, evbus_event *event, bool colour)
{
    if (colour)
        fprintf(out, "\033[2m");
    print_text(out, evbus_event_timestamp(event));
    fprintf(out, colour ? "\033[0m \033[1;36m" : " ");
    print_text(out, evbus_event_type(event));
    fprintf(out, colour ? "\033[0m " : " ");
    put_data(out, event);
    putc('\n', out);
}

/* The columns that a line may have. */
int print_width(void)
{
    enum { WIDTH = 80, WIDTH_MAX = 500 };
    struct winsize size;
    if (!isatty(STDOUT_FILENO) || ioctl(STDOUT_FILENO, TIOCGWINSZ, &size) != 0)
        return WIDTH;
    return size.ws_col < WIDTH ? WIDTH : size.ws_col > WIDTH_MAX ? WIDTH_MAX : size.ws_col;
}

void print_cut(FILE *out, const char *format, evbus_event *event, int width, bool pad)
{
    char *text = NULL;
    size_t length, end = 0, cut = 0;
    int columns = 0;
    FILE *memory = open_memstream(&text, &length);
    if (!memory) {
        output_fail(ENOMEM);
        return;
    }
    print_format(memory, format, event);
    if (fclose(memory) == 0 && length > 0) {
        length--; /* the line's end */
        for (; end < length; end++) {
            bool starts = ((unsigned char)text[end] & 0xc0) != 0x80;
            if (starts && columns == width)
                break;
            if (starts && columns <= width - 3)
                cut = end;
            columns += starts;
        }
        if (end < length)
            fprintf(out, "%.*s...", (int)cut, text);
        else
            fwrite(text, 1, end, out);
        if (pad)
            fprintf(out, "%*s", width - columns, "");
    }
    free(text);
}

/* Each service has a colour of its own, so that the eye can follow one. */
void print_watched(FILE *out, evbus_event *event, int width, bool colour)
{
    enum { TIME = 12, SOURCE = 12, TYPE = 24 };
    static const int colours[] = {31, 32, 33, 34, 35, 36};
    unsigned sum = 0;
    char when[32];
    time_t seconds = (time_t)(evbus_event_time_us(event) / 1000000);
    struct tm local;
    for (const char *at = evbus_event_source(event); *at; at++)
        sum = sum * 31 + (unsigned char)*at;
    localtime_r(&seconds, &local);
    strftime(when, sizeof when, "%H:%M:%S", &local);
    fprintf(out, colour ? "\033[2m%s.%03d\033[0m " : "%s.%03d ", when,
            (int)(evbus_event_time_us(event) / 1000 % 1000));
    if (colour)
        fprintf(out, "\033[%dm", colours[sum % (sizeof colours / sizeof colours[0])]);
    print_cut(out, "%s", event, SOURCE, true);
    fputs(colour ? "\033[0m \033[1m" : " ", out);
    print_cut(out, "%t", event, TYPE, true);
    fputs(colour ? "\033[0m " : " ", out);
    print_cut(out, "%d", event, width - TIME - SOURCE - TYPE - 3, false);
    putc('\n', out);
}

/* Only strings hold DEL and C1, U+0080 to U+009F, and there an escape says the same. */
void print_json_text(FILE *out, const char *json)
{
    const unsigned char *p = (const unsigned char *)json, *end = p + strlen(json);
    flockfile(out);
    for (size_t size; p < end; p += size ? size : 1) {
        size = wide(p, (size_t)(end - p));
        if (size > 0)
            put_character(out, p, size);
        else if (p[0] == 0xc2 && p[1] >= 0x80 && p[1] < 0xa0)
            fprintf(out, "\\u%04x", *++p);
        else if (*p >= 0x80) /* not UTF-8 */
            fputs("\\ufffd", out);
        else if (*p == 0x7f)
            fputs("\\u007f", out);
        else
            putc_unlocked(*p < ' ' ? ' ' : *p, out);
    }
    putc('\n', out);
    funlockfile(out);
}

void print_json(FILE *out, evbus_event *event)
{
    char *json = evbus_event_to_json(event);
    if (json)
        print_json_text(out, json);
    else
        output_fail(ENOMEM);
    evbus_string_free(json);
}
