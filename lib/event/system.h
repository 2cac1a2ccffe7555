/*
 * system.h - the name of a system in its messages. A system is the buses with one database and one
 * key.prefix. Databases share their channels, and so do prefixes with one channel.prefix. Pure; any
 * thread.
 *
 * The name is the member `sig`. It follows the sequence number; in a bundle (bundle.h) it is in the
 * first event's object, after any correlation id. The history stores the same text, so a script
 * builds only one string for each event.
 */
#ifndef EVB_SYSTEM_H
#define EVB_SYSTEM_H
#include <stddef.h>

#define EVB_SYSTEM_KEY "\"sig\":\""
enum {
    EVB_SYSTEM_LENGTH = 8,
    EVB_SYSTEM_MEMBER = sizeof EVB_SYSTEM_KEY + EVB_SYSTEM_LENGTH /* with its closing quote */
};

struct evb_system {
    char name[EVB_SYSTEM_LENGTH + 1];   /* the first digits of the SHA-1 of "DATABASE PREFIX" */
    char member[EVB_SYSTEM_MEMBER + 1]; /* "sig":"NAME"; "": messages name no system */
};

void evb_system_init(struct evb_system *system, int database, const char *key_prefix);
/* The offset of the member after the sequence number; 0: no bus has written this message. */
size_t evb_system_offset(const char *message, size_t length);
/* The length of the correlation id's member at the start of `members`, or 0. */
size_t evb_system_skip_correlation(const char *members, size_t length);
/* The name in a message, or NULL. At least EVB_SYSTEM_LENGTH + 1 bytes follow the pointer. */
const char *evb_system_find(const char *message, size_t length);

#endif
