/* trace.h - prints a flow, and reads one from a file. Main thread. */
#ifndef TRACE_H
#define TRACE_H
#include "flow.h"
#include <stdio.h>

/* `first` is the result of flow_arrange(). An event's line has at most `width` columns. */
void trace_print(FILE *out, const struct flow_step *first, int width);
/* Adds the events with this correlation id from a file with one envelope per line ("-": standard
 * input). Returns the number of invalid lines, or -1 if the file is unreadable; it reports both. */
int trace_read(const char *path, const char *correlation, struct flow *flow);

#endif
