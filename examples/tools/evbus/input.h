/* input.h - text from files and pipes, as shells and editors write it. Main thread. */
#ifndef INPUT_H
#define INPUT_H
#include <stdbool.h>
#include <stdio.h>
#include <sys/types.h>

/* `path`, or standard input if it is "-" or NULL. Text in UTF-16 becomes UTF-8, and a byte-order
 * mark is left out; `bytes` stay as they are. What is there can be read at once: nothing waits for
 * more. NULL with errno. */
FILE *input_open(const char *path, bool bytes);
const char *input_error(void); /* why reading has failed, by errno */

/* The next line without its end, as getline(3); -1: there is none, or ferror(). */
ssize_t input_line(FILE *in, char **line, size_t *room);
bool input_is_blank(const char *line);

const char *input_begin(const char *text); /* behind a byte-order mark */
/* What to do about data that is no JSON: the end of a sentence, "" if nothing is known. */
const char *input_remedy(const char *data, size_t length);

#endif
