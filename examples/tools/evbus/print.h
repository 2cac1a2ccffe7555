/* print.h - one event as one line, whatever its publisher put into it. Main thread. */
#ifndef PRINT_H
#define PRINT_H
#include <evbus.h>
#include <jansson.h>
#include <stdbool.h>
#include <stdio.h>

/* The first bad conversion of a --format, "" for a % at its end, NULL: it is good. */
const char *print_format_check(const char *format);
void print_format(FILE *out, const char *format, evbus_event *event);
void print_line(FILE *out, evbus_event *event, bool colour); /* time, type, data */
int print_width(void);                                       /* of the terminal; else 80 */
/* As print_format(), in `width` columns at most, "..." for what is left out. */
void print_cut(FILE *out, const char *format, evbus_event *event, int width, bool pad);
/* For somebody who watches: local time, source, type and as much of the data as fits. */
void print_watched(FILE *out, evbus_event *event, int width, bool colour);
void print_json(FILE *out, evbus_event *event); /* its envelope */
/* JSON that was written elsewhere, and a line end: nothing in it drives a terminal. */
void print_json_text(FILE *out, const char *json);
/* The same for a value, whose reference it takes. False: it is NULL or there is no memory,
 * which is reported as an output error. */
bool print_json_take(FILE *out, json_t *value);
void print_text(FILE *out, const char *text);       /* the same for words; "-" for none */
const char *print_origin(const evbus_event *event); /* "local", "redis" */

int print_text_width(const char *text); /* how many characters print_text() writes */
/* print_text() as a table's cell: padded to `width`, then two spaces. */
void print_column(FILE *out, const char *text, int width);
/* Escapes every control character except the line feed. */
void print_lines(FILE *out, const char *text, size_t length);
void print_scrub(char *text); /* replaces control characters and invalid UTF-8 with '?' */

enum { PRINT_TIME_ROOM = 40 };
/* Writes a Unix time like an event's timestamp, and returns `text`. NULL: it is out of range. */
const char *print_time_text(char text[PRINT_TIME_ROOM], int64_t ms);

#endif
