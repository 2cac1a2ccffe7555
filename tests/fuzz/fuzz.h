/* fuzz.h - what the fuzz targets share. A property that does not hold aborts the process, and
 * libFuzzer saves the input. */
#ifndef FUZZ_FUZZ_H
#define FUZZ_FUZZ_H
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define REQUIRE(condition) ((condition) ? (void)0 : fuzz_fail(__FILE__, __LINE__, #condition))

static inline _Noreturn void fuzz_fail(const char *file, int line, const char *condition)
{
    fprintf(stderr, "%s:%d: does not hold: %s\n", file, line, condition);
    abort();
}

/* A copy with a NUL after it; the caller frees. */
static inline char *fuzz_string(const void *bytes, size_t size)
{
    char *copy = malloc(size + 1);
    REQUIRE(copy);
    memcpy(copy, bytes, size);
    copy[size] = '\0';
    return copy;
}

/* Either may be NULL. */
static inline bool fuzz_same_string(const char *a, const char *b)
{
    return a && b ? strcmp(a, b) == 0 : a == b;
}

#endif
