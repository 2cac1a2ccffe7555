/* ascii.c - case and number formats that do not depend on the program's locale. Any thread. */
#include "base/ascii.h"
#include "base/platform.h"
#include <locale.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

bool evb_ascii_equal(const char *a, const char *b)
{
    return evb_ascii_equal_n(a, b, SIZE_MAX);
}

bool evb_ascii_equal_n(const char *a, const char *b, size_t length)
{
    for (size_t i = 0; i < length && (a[i] || b[i]); i++)
        if (evb_ascii_lower(a[i]) != evb_ascii_lower(b[i]))
            return false;
    return true;
}

/* uselocale(3) affects only this thread. */
int evb_ascii_vformat(char *out, size_t room, const char *format, va_list args)
{
    locale_t before = uselocale(evb_c_locale());
    int length = vsnprintf(out, room, format, args);
    uselocale(before);
    return length;
}

int evb_ascii_format(char *out, size_t room, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    int length = evb_ascii_vformat(out, room, format, args);
    va_end(args);
    return length;
}

double evb_ascii_to_double(const char *text)
{
    locale_t before = uselocale(evb_c_locale());
    double value = strtod(text, NULL);
    uselocale(before);
    return value;
}
