/* encoding.h - decodes text files, and trims values. Pure; any thread. */
#ifndef EVB_ENCODING_H
#define EVB_ENCODING_H
#include "base/plain_text.h"

/* Converts the contents of `path` to UTF-8 without a byte-order mark. UTF-16 is recognized by its
 * mark, or by the zero bytes of its ASCII characters. *text is owned, with a NUL after its *length
 * bytes; if it is replaced, the old buffer is wiped. Returns 0, EVBUS_ENOMEM, or EVBUS_EINVAL with
 * a message if the bytes are not text. */
int evb_utf8_from_file(const char *path, char **text, size_t *length);

/* A copy of `text` without the blanks, line ends and pair of quotes that env files and secret
 * stores leave around a value; unchanged if nothing would remain. NULL: no memory. */
char *evb_unwrap(const char *text);

#endif
