/* lost_lines.c - prints each range when it ends, because the input may be endless. */
#include "lost_lines.h"
#include "cli.h"
#include <inttypes.h>

void lost_lines_report(struct lost_lines *lines, int64_t line, int outcome)
{
    bool is_lost = outcome != EVBUS_ACKED && outcome != EVBUS_LOCAL_DONE;
    bool may_be_stored = outcome == EVBUS_UNKNOWN;
    bool is_adjacent = line == lines->last || line == lines->last + 1;
    if (!is_lost || !is_adjacent || may_be_stored != lines->may_be_stored)
        lost_lines_flush(lines);
    if (!is_lost)
        return;
    if (lines->first == 0)
        lines->first = line;
    lines->last = line;
    lines->may_be_stored = may_be_stored;
}

void lost_lines_flush(struct lost_lines *lines)
{
    const char *result = lines->may_be_stored ? "possibly not stored" : "not stored";
    if (lines->last > lines->first)
        cli_error("lines %" PRId64 "-%" PRId64 ": %s", lines->first, lines->last, result);
    else if (lines->last > 0)
        cli_error("line %" PRId64 ": %s", lines->last, result);
    *lines = (struct lost_lines){0};
}
