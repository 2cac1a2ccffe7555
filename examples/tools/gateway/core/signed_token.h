/* signed_token.h - JSON Web Tokens (RFC 7519) that an application signs with HS256. No I/O. */
#ifndef GATEWAY_SIGNED_TOKEN_H
#define GATEWAY_SIGNED_TOKEN_H
#include "access.h"

enum {
    SIGNING_KEY_MIN = 32, /* RFC 7518, section 3.2 */
    SIGNED_TOKEN_MAX = 8000,
    SIGNED_SCOPES = SCOPE_READ | SCOPE_HISTORY
};

struct signing_key {
    const struct signing_key *next;
    const struct access *access; /* its token is the key; signed tokens get at most the rest */
};

extern const char signed_token_expired[]; /* one of the messages of signed_token_check() */

bool signed_token_has_three_parts(const char *text);
/* Sets `access` and returns NULL, or leaves it and returns why `text` is refused at this Unix time.
 * The message is a constant, so it cannot quote a secret. */
const char *signed_token_check(const char *text, const struct signing_key *keys, int64_t time_ms,
                               struct access *access);

#endif
