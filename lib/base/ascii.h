/*
 * ascii.h - case and number formats that do not depend on the program's locale. After setlocale(3)
 * the C library may print 0,5 and consider 'I' and 'i' different letters. Any thread.
 */
#ifndef EVB_ASCII_H
#define EVB_ASCII_H
#include <stdarg.h>
#include <string.h>

static inline char evb_ascii_lower(char c)
{
    return c >= 'A' && c <= 'Z' ? (char)(c - 'A' + 'a') : c;
}

static inline char evb_ascii_upper(char c)
{
    return c >= 'a' && c <= 'z' ? (char)(c - 'a' + 'A') : c;
}

static inline bool evb_ascii_is_letter(char c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static inline int evb_ascii_hex(char c) /* the value of a hexadecimal digit, or -1 */
{
    if (c >= '0' && c <= '9')
        return c - '0';
    c = (char)(c | 0x20);
    return c >= 'a' && c <= 'f' ? c - 'a' + 10 : -1;
}

static inline bool evb_ends_with(const char *text, const char *end)
{
    size_t length = strlen(text), part = strlen(end);
    return length >= part && strcmp(text + length - part, end) == 0;
}

/* These ignore case. The second compares at most `length` bytes. */
bool evb_ascii_equal(const char *a, const char *b);
bool evb_ascii_equal_n(const char *a, const char *b, size_t length);

/* vsnprintf(3) and snprintf(3) in the locale "C". */
int evb_ascii_vformat(char *out, size_t room, const char *format, va_list args)
    __attribute__((format(printf, 3, 0)));
int evb_ascii_format(char *out, size_t room, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* Reads a floating-point number in the locale "C". */
double evb_ascii_to_double(const char *text);

#endif
