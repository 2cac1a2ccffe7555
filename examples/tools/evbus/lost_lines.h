/* lost_lines.h - names the input lines whose events Redis has not confirmed, on stderr. Adjacent
 * lines with the same outcome share a message. One thread at a time. */
#ifndef LOST_LINES_H
#define LOST_LINES_H
#include <stdbool.h>
#include <stdint.h>

struct lost_lines {      /* the range that is not printed yet; zeroed: none */
    int64_t first, last; /* counted from 1 */
    bool may_be_stored;
};

/* `outcome` is that of the delivery report for an event of this line. */
void lost_lines_report(struct lost_lines *lines, int64_t line, int outcome);
void lost_lines_flush(struct lost_lines *lines);

#endif
