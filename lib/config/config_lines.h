/* config_lines.h - reads the lines of a settings file. Any thread. */
#ifndef EVB_CONFIG_LINES_H
#define EVB_CONFIG_LINES_H
#include "base/plain_text.h"

/* Calls `take` for each line that is neither blank nor a comment, and then wipes the text. The file
 * has at most `most` bytes in an encoding of encoding.h; `kind` ("a settings file") names it in
 * messages. Returns 0 or the first error. */
int evb_lines_read(const char *path, const char *kind, size_t most, evb_line_fn take, void *user);

#endif
