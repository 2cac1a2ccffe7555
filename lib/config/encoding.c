/* encoding.c - converts files to UTF-8, and unwraps values. */
#include "config/encoding.h"
#include "base/alloc.h"
#include "base/err.h"
#include "base/platform.h"
#include <evbus.h>
#include <stdint.h>
#include <string.h>

int evb_utf8_from_file(const char *path, char **text, size_t *length)
{
    const unsigned char *bytes = (const unsigned char *)*text;
    bool big = false;
    char *out, *end;

    if (!evb_utf16_detect(bytes, *length, &big)) {
        if (memchr(bytes, '\0', *length))
            return evb_fail(EVBUS_EINVAL, "%s: holds a NUL byte; save it as text in UTF-8", path);
        if (*length >= 3 && memcmp(bytes, "\xef\xbb\xbf", 3) == 0)
            memmove(*text, *text + 3, (*length -= 3) + 1);
        return 0;
    }
    out = evb_calloc(*length / 2 + 1, EVB_UTF8_PER_UNIT);
    if (!out)
        return evb_fail_memory();
    end = evb_utf16_read(bytes, *length, big, out);
    evb_wipe(*text, *length);
    evb_free(*text);
    *text = out;
    *length = end ? (size_t)(end - out) : *length / 2 * EVB_UTF8_PER_UNIT;
    return end ? 0
               : evb_fail(EVBUS_EINVAL,
                          "%s: begins as UTF-16 but is invalid, or iconv(3) cannot convert it; "
                          "save it in UTF-8",
                          path);
}

static size_t padding_at(const char *text)
{
    return *text == '\r' || *text == '\n' ? 1 : evb_blank_at(text);
}

static size_t padding_before(const char *text, size_t length)
{
    return length && strchr("\r\n", text[length - 1]) ? 1 : evb_blank_before(text, length);
}

char *evb_unwrap(const char *text)
{
    const char *begin = text;
    size_t length, padding;

    while ((padding = padding_at(begin)))
        begin += padding;
    for (length = strlen(begin); (padding = padding_before(begin, length));)
        length -= padding;
    if (length > 2 && strchr("\"'", *begin) && begin[length - 1] == *begin)
        return evb_strndup(begin + 1, length - 2);
    return length ? evb_strndup(begin, length) : evb_strdup(text);
}
