/*
 * tokens.h - the token file. It has a line for each static token and each signing key:
 *
 *     TOKEN SCOPE[,SCOPE]... [PATTERN]... [# COMMENT]
 *     KEY sign[,history] [PATTERN]... [# COMMENT]
 */
#ifndef GATEWAY_TOKENS_H
#define GATEWAY_TOKENS_H
#include "access.h"

struct tokens;

struct tokens *tokens_load(const char *path); /* NULL: evbus_last_error() names fault and line */
void tokens_free(struct tokens *tokens);      /* what tokens_check() has set stays valid */
/* Sets `access` to what the holder of `text` may do and returns NULL, or leaves it and returns a
 * constant error message. */
const char *tokens_check(const struct tokens *tokens, const char *text, struct access *access);

const char *scope_name(enum scope scope); /* the word in the file that grants it */

#endif
