/* status_parse.h - validates status reports from other processes. Pure; any thread. */
#ifndef EVB_STATUS_PARSE_H
#define EVB_STATUS_PARSE_H
#include "base/buf.h"

enum { EVB_STATUS_BYTES = 16 * 1024 }; /* the maximum size of a report */

bool evb_status_is_node(const char *text, size_t length);
/* Validates a report, and appends its known members with control characters replaced. False: it is
 * malformed, and `out` has a part of it. */
bool evb_status_parse(const char *text, size_t length, struct evb_buf *out);
/* Validates "PID HOST NAME", and appends them as JSON members. False: it is malformed, and `out`
 * is unchanged. */
bool evb_status_parse_identity(const char *text, size_t length, struct evb_buf *out);

#endif
