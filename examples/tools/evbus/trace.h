/* trace.h - prints a flow, and reads one from a file. Main thread. */
#ifndef TRACE_H
#define TRACE_H
#include "flow.h"
#include <stdio.h>

/* The flow is arranged and not empty. An event's line has at most `width` columns. */
void trace_print(FILE *out, const struct flow *flow, int width);
/* Adds the events with this correlation id from a file with one envelope per line ("-": standard
 * input). Returns the number of invalid lines, or -1 if the file is unreadable; it reports both. */
int trace_read(const char *path, const char *correlation, struct flow *flow);

#endif
