/*
 * secret.h - finds and masks credentials in text. Any thread. It uses nothing else of the library,
 * because the tool and the gateway link their own copy.
 */
#ifndef EVB_SECRET_H
#define EVB_SECRET_H
#include <stddef.h>

/* Where a secret seems to begin: in a URL's login, after "password=", or in a PEM key. NULL:
 * nowhere. */
const char *evb_secret_find(const char *text, size_t length);

/* Masks such secrets in each word of a message, which may become shorter. */
void evb_secret_mask_message(char *message);

/* These take one whole value, such as a command-line argument. To them, a login is everything
 * between "://" and the last '@', and also "user:password@host", which could otherwise be an id. */
bool evb_secret_is_in_value(const char *value);
void evb_secret_mask_value(char *value); /* keeps its length */
/* The path names no existing file, and is a URL with a login, a key or a certificate. */
bool evb_secret_is_in_path(const char *path);

/* What a secret has at one of its ends that is probably a mistake, such as "a line break"; NULL:
 * nothing. The text is static. */
const char *evb_secret_stray_end(const char *secret);

#endif
