/* encoding.h - a text file as editors save it. Pure; any thread. Called by config*.c. */
#ifndef EVB_ENCODING_H
#define EVB_ENCODING_H
#include <stdbool.h>
#include <stddef.h>

/* Turns what was read from `path` into UTF-8 without a byte-order mark; UTF-16 is known by its mark
 * or by the zero bytes of its ASCII characters. *text is owned and has a NUL behind its *length
 * bytes; another one may take its place, and the old one is wiped. 0, EVBUS_ENOMEM, or EVBUS_EINVAL
 * for bytes that are no text, with a sentence. */
int evb_utf8_from_file(const char *path, char **text, size_t *length);

/* How many bytes at the start of `text`, or at the end of its `length` bytes, are one blank: a
 * space, a tab, or one of the spaces that are typed and pasted unseen, such as U+00A0. 0: none. */
size_t evb_blank_at(const char *text);
size_t evb_blank_before(const char *text, size_t length);

/* A copy of `text` without the blanks, line ends and pair of quotes that env files and secret
 * stores leave around a value; unchanged if nothing else is there. NULL: no memory. */
char *evb_unwrap(const char *text);

#endif
