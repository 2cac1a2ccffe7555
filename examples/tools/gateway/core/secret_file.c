/* secret_file.c - reads and decodes the token file. */
#include "secret_file.h"
#include <errno.h>
#include <evbus.h>
#include <openssl/crypto.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { FILE_MAX = 16 << 20 };

static int split(const char *path, char *bytes, size_t length, evb_line_fn take, void *user)
{
    bool big;
    if (!evb_utf16_detect((unsigned char *)bytes, length, &big))
        return memchr(bytes, '\0', length)
                   ? secret_file_fail(path, ": holds a NUL byte; save it as text in UTF-8")
                   : evb_lines_split(bytes, take, user);
    size_t size = (length / 2 + 1) * EVB_UTF8_PER_UNIT;
    char *text = calloc(1, size);
    if (!text)
        return secret_file_fail(path, ": out of memory");
    int error = evb_utf16_read((unsigned char *)bytes, length, big, text)
                    ? evb_lines_split(text, take, user)
                    : secret_file_fail(path, ": begins as UTF-16 but is invalid, or iconv(3) "
                                             "cannot convert it; save it in UTF-8");
    OPENSSL_cleanse(text, size);
    free(text);
    return error;
}

int secret_file_read(const char *path, evb_line_fn take, void *user)
{
    FILE *in = fopen(path, "re");
    if (!in)
        return secret_file_fail(path, ": %s", strerror(errno));
    setvbuf(in, NULL, _IONBF, 0);
    char *bytes = calloc(1, FILE_MAX + 2);
    size_t length = bytes ? fread(bytes, 1, FILE_MAX + 1, in) : 0;
    int error;
    if (!bytes || ferror(in))
        error = secret_file_fail(path, ": %s", strerror(errno));
    else if (length > FILE_MAX)
        error = secret_file_fail(path, ": a token file holds at most %d bytes", FILE_MAX);
    else
        error = split(path, bytes, length, take, user);
    fclose(in);
    OPENSSL_cleanse(bytes, length);
    free(bytes);
    return error;
}

int secret_file_fail(const char *path, const char *format, ...)
{
    char why[320], message[1024];
    va_list values;
    va_start(values, format);
    vsnprintf(why, sizeof why, format, values);
    va_end(values);
    snprintf(message, sizeof message, "%s%s", path, why);
    return evbus_set_error(EVBUS_EINVAL, message);
}
