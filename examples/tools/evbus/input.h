/* input.h - text from files and pipes, as shells and editors write it. Main thread. */
#ifndef INPUT_H
#define INPUT_H
#include <stdint.h>
#include <stdio.h>

struct input_file {
    FILE *file;
    const char *name; /* for messages */
    char *text;       /* owned: what was read last, followed by a NUL */
    size_t length, room;
    int64_t line;      /* the number of the line in `text`; 0: the input is not read by lines */
    size_t data_limit; /* event.max.bytes, if each text is the data of one event; else 0 */
    bool failed;
    /* Optional: waits until `fd` is readable. False: reading fails, without a message. */
    bool (*wait)(void *user, int fd);
    void *user;
};

/* Opens `path`, or standard input if it is "-" or NULL. Text in UTF-16 becomes UTF-8, and a
 * byte-order mark is left out; `bytes` stay as they are. What is there can be read at once: nothing
 * waits for more. This function and the next two report their errors on stderr. */
bool input_open(struct input_file *input, const char *path, bool bytes);
/* Reads the next line, without its line end, into input->text. False: the input has ended, or
 * cannot be read. A line that is too long is skipped. Errors set input->failed. */
bool input_line(struct input_file *input);
/* Reads the rest of the input into input->text. False: input->failed is set. */
bool input_all(struct input_file *input);
void input_close(struct input_file *input);

/* Whether somebody is sending data to standard input. It neither reads nor waits. */
bool input_is_piped(void);

bool input_is_blank(const char *line);

const char *input_begin(const char *text); /* behind a byte-order mark */
/* What to do about data that is no JSON: the end of a sentence, "" if nothing is known. */
const char *input_remedy(const char *data, size_t length);

#endif
