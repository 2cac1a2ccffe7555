/* envelopes.h - splits a text into envelopes or CloudEvents, without changing them. The text holds
 * JSON objects, one after another or in arrays. Main thread. */
#ifndef ENVELOPES_H
#define ENVELOPES_H
#include <stddef.h>
#include <stdint.h>

/* Set `rest`, `end` and `line` to begin. */
struct envelopes {
    const char *rest, *end; /* what has not been read; borrowed */
    int64_t line;           /* the line on which `text` begins */
    const char *text;       /* the current object, which has not been validated */
    size_t length;
    bool in_array;
    const char *error; /* why the text ends early; NULL: it does not */
};

/* Finds the next object. False: there is none, or `error` is set. */
bool envelopes_next(struct envelopes *list);

#endif
