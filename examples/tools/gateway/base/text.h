/* text.h - a string that grows. All zeros is an empty one. */
#ifndef GATEWAY_TEXT_H
#define GATEWAY_TEXT_H
#include <stddef.h>

struct text {
    char *bytes; /* owned; a NUL follows them. NULL until the first text_add(). */
    size_t length, room;
};

bool text_add(struct text *text, const char *bytes, size_t length); /* false: no memory */
void text_fini(struct text *text);                                  /* leaves it empty */

/* For the log: copies as much as fits, with "?" for each byte that is not printable ASCII. */
void text_copy_printable(char *to, size_t room, const char *from);

#endif
