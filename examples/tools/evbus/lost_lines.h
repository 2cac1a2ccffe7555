/* lost_lines.h - names the input lines whose events Redis has not confirmed, on stderr. Adjacent
 * lines with the same outcome form a range. One thread at a time. */
#ifndef LOST_LINES_H
#define LOST_LINES_H
#include <stdint.h>

struct lost_lines {
    const char *unit;    /* "line", or "event" if the numbers count events */
    int64_t first, last; /* of the open range, from 1; those before `first` are printed. 0: none */
    bool may_be_stored;
};

/* `outcome` is that of the delivery report for an event of this line. If the line begins a range
 * and `reason` is not NULL, both are printed immediately. */
void lost_lines_report(struct lost_lines *lines, int64_t line, int outcome, const char *reason);
void lost_lines_flush(struct lost_lines *lines);

#endif
