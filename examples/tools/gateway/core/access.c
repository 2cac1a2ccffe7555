/* access.c - the lifetime of an access, and whether a pattern lies within another one. */
#include "access.h"
#include <evbus.h>
#include <openssl/crypto.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

struct access_strings {
    int refs;
    size_t size;
    char bytes[];
};

/* The length of the word at `at`, without its dot. */
static size_t word_at(const char *at)
{
    return strcspn(at, ".");
}

char *access_init(struct access *access, const char *token, size_t room)
{
    size_t size = strlen(token) + 1 + room;
    struct access_strings *strings = calloc(1, sizeof *strings + size);
    *access = (struct access){.patterns = "", .strings = strings};
    if (!strings)
        return NULL;

    strings->refs = 1;
    strings->size = size;
    access->token = strings->bytes;
    return stpcpy(strings->bytes, token) + 1;
}

void access_fini(struct access *access)
{
    struct access_strings *strings = access->strings;
    *access = (struct access){0};
    if (strings && --strings->refs == 0) {
        OPENSSL_cleanse(strings->bytes, strings->size);
        free(strings);
    }
}

void access_set(struct access *access, const struct access *from)
{
    struct access previous = *access;
    *access = *from;
    if (access->strings)
        access->strings->refs++;
    access_fini(&previous);
}

int64_t access_clock_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

bool access_is_signed(const struct access *access)
{
    return access->expires_ms != 0;
}

bool access_has_expired(const struct access *access)
{
    return access_is_signed(access) && access_clock_ms() >= access->expires_ms;
}

bool access_names_task(const struct access *access, const char *id)
{
    for (const char *at = access->tasks; at && *at; at += strlen(at) + 1)
        if (strcmp(at, id) == 0)
            return true;
    return false;
}

bool access_covers(const struct access *access, const char *pattern)
{
    for (const char *at = access->patterns; at && *at; at += strlen(at) + 1)
        if (pattern_covers(at, pattern))
            return true;
    return !access->patterns;
}

bool pattern_covers(const char *allowed, const char *wanted)
{
    if (strncmp(wanted, "glob:", 5) == 0)
        return strcmp(allowed, ">") == 0;
    while (*allowed && *wanted) {
        size_t a = word_at(allowed), w = word_at(wanted);
        if (a == 1 && *allowed == '>')
            return true;
        if (w == 1 && *wanted == '>')
            return false;
        if (!(a == 1 && *allowed == '*') && (a != w || memcmp(allowed, wanted, a) != 0))
            return false;
        allowed += a + (allowed[a] == '.');
        wanted += w + (wanted[w] == '.');
    }
    return !*allowed && !*wanted;
}

bool pattern_can_be_granted(const char *pattern)
{
    return evbus_pattern_matches(pattern, "") >= 0 && strncmp(pattern, "glob:", 5) != 0;
}
