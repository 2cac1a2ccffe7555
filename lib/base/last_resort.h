/* last_resort.h - writes to standard error on behalf of a program that has no log. Any thread. */
#ifndef EVB_LAST_RESORT_H
#define EVB_LAST_RESORT_H
#include <stddef.h>

/* Writes nothing if that would block, or if descriptor 2 is no longer the file that it was when the
 * library was loaded. Raises no signal, and changes neither the descriptor's flags nor errno. */
void evb_last_resort_write(const char *text, size_t length);

#endif
