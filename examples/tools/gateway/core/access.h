/* access.h - what the holder of a token may do. Loop only. */
#ifndef GATEWAY_ACCESS_H
#define GATEWAY_ACCESS_H
#include <stddef.h>
#include <stdint.h>

enum scope {
    SCOPE_NONE = 0, /* open to all */
    SCOPE_PUBLISH = 1,
    SCOPE_READ = 2,
    SCOPE_HISTORY = 4,
    SCOPE_ADMIN = 8,    /* health, statistics, and the bus's own events */
    SCOPE_METRICS = 16, /* included in admin */
    SCOPE_TRACE = 32,   /* included in history, except for signed tokens */
    SCOPE_ALL = 63,
    SCOPE_SIGN = 64 /* marks a signing key, which is not a token itself */
};

/* Copy it with access_set(). In a list, each string ends with a NUL, and an empty one is the end. */
struct access {
    unsigned scopes;                /* SCOPE_* bits */
    const char *token;              /* NULL: none is needed */
    const char *patterns;           /* a list; NULL: all types */
    const char *tasks;              /* a list of ids; NULL: none */
    int64_t expires_ms;             /* Unix time; 0 unless the token is signed */
    struct access_strings *strings; /* a counted reference to the memory of the above, or NULL */
};

/* Makes an access that allows nothing, with a copy of `token`. Returns `room` zeroed bytes for its
 * lists, or NULL without memory. */
char *access_init(struct access *access, const char *token, size_t room);
void access_fini(struct access *access); /* leaves it zeroed */
/* Releases what `access` had, which may be all zeros, and shares the strings of `from`. */
void access_set(struct access *access, const struct access *from);

int64_t access_clock_ms(void); /* Unix time */
bool access_is_signed(const struct access *access);
bool access_has_expired(const struct access *access);
bool access_names_task(const struct access *access, const char *id);
/* Whether it may have all events that match a pattern (or have this type). */
bool access_covers(const struct access *access, const char *pattern);

/* Whether every type that matches `wanted` matches `allowed`, too. */
bool pattern_covers(const char *allowed, const char *wanted);
bool pattern_can_be_granted(const char *pattern); /* it is valid, and not a glob */

#endif
