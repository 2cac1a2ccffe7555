/* plain_text.h - the syntax that settings files and the gateway's token file share. The gateway
 * links its own copy, so this module uses nothing else of the library. Pure; any thread. */
#ifndef EVB_PLAIN_TEXT_H
#define EVB_PLAIN_TEXT_H
#include <stddef.h>
#include <stdint.h>

enum { EVB_UTF8_PER_UNIT = 3 }; /* maximum bytes of UTF-8 for one UTF-16 code unit */

/* Writes a code point below 0x110000 as UTF-8, and returns the number of bytes. */
size_t evb_text_write_point(char *out, uint32_t point);
/* Recognizes UTF-16 by its byte-order mark, or by the zero byte of an ASCII character. */
bool evb_utf16_detect(const unsigned char *bytes, size_t length, bool *big);
/* Converts to UTF-8 and returns the end in `out`. NULL: the input is not valid UTF-16 (RFC 2781
 * section 2.2), contains a NUL, or iconv(3) has no converter for it. */
char *evb_utf16_read(const unsigned char *bytes, size_t length, bool big, char *out);

/* The length in bytes of the blank at the start of `text`, or at the end of its `length` bytes; 0:
 * none. A blank is a space, a tab, or an invisible Unicode space such as U+00A0. */
size_t evb_blank_at(const char *text);
size_t evb_blank_before(const char *text, size_t length);

/* Receives a trimmed line, which it may change, and its number from 1. Returns 0 or an error. */
typedef int (*evb_line_fn)(char *line, int number, void *user);

/* Calls `take` for each line that is neither blank nor a comment. Returns 0 or its first error. */
int evb_lines_split(char *text, evb_line_fn take, void *user);
/* Removes the blanks at both ends, in place. */
char *evb_line_trim(char *text);
/* The same, after removing a comment: a '#' at the start or after a blank, and all that follows. */
char *evb_line_uncomment(char *text);

#endif
