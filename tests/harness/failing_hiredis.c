/* failing_hiredis.c - an allocator for hiredis. */
#include "failing_hiredis.h"
#include "hiredis_allocator.h"
#include <stdlib.h>
#include <string.h>

static long left = -1; /* before one fails; -1: none does */
static bool ever, failed;

static bool fails(void)
{
    bool now = left == 0;
    left -= left > 0 || (now && !ever);
    failed = failed || now;
    return now;
}

static void *take(size_t size)
{
    return fails() ? NULL : malloc(size);
}

static void *take_zeroed(size_t count, size_t size)
{
    return fails() ? NULL : calloc(count, size);
}

static void *resize(void *memory, size_t size)
{
    return fails() ? NULL : realloc(memory, size);
}

static char *copy(const char *text)
{
    return fails() ? NULL : strdup(text);
}

void failing_hiredis_at(long n, bool for_good)
{
    hiredis_allocator_set((struct hiredis_allocator){take, take_zeroed, resize, copy, free});
    left = n;
    ever = for_good;
    failed = false;
}

bool failing_hiredis_off(void)
{
    left = -1;
    return failed;
}
