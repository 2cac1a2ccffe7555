/* hiredis_allocator.h - replaces the allocator of hiredis, whatever its version. */
#ifndef HARNESS_HIREDIS_ALLOCATOR_H
#define HARNESS_HIREDIS_ALLOCATOR_H
#include <stddef.h>

struct hiredis_allocator {
    void *(*malloc)(size_t size);
    void *(*calloc)(size_t count, size_t size);
    void *(*realloc)(void *memory, size_t size);
    char *(*strdup)(const char *text);
    void (*free)(void *memory);
};

/* No other thread may be in hiredis. */
void hiredis_allocator_set(struct hiredis_allocator allocator);

#endif
