/*
 * denial.h - names the key, command or database for which Redis's ACL refused a script call. Redis
 * names no key, and before 7.2 no command that a script calls. Pure; any thread.
 */
#ifndef EVB_REDIS_DENIAL_H
#define EVB_REDIS_DENIAL_H
#include "redis/conn/script.h"

enum { EVB_DENIAL_TEXT = 200 };

/* Each returns `error`, or an error of the same class (error.h) in `out` that names the rule. */

/* `words` are those of the call after the script, in RESP and followed by a NUL. */
const char *evb_denial_of_call(const char *error, enum evb_script script, const char *words,
                               char out[EVB_DENIAL_TEXT]);
/* For a call whose keys all begin with `key_prefix`. */
const char *evb_denial_of_script(const char *error, enum evb_script script, const char *key_prefix,
                                 char out[EVB_DENIAL_TEXT]);

#endif
