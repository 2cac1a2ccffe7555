/*
 * message.h - a piece of text on its way to clients. It is made once and shared by all that get it.
 */
#ifndef GATEWAY_MESSAGE_H
#define GATEWAY_MESSAGE_H
#include <evbus.h>
#include <jansson.h>
#include <stddef.h>

struct message {
    size_t length;
    struct message_key *key; /* owned; NULL: message_find() does not find it */
    int refs;
    int queued;    /* in so many backlogs */
    bool in_burst; /* it counts against the memory for bursts */
    bool has_id;   /* a client can resume after it */
    char text[];
};

/* These return NULL without memory; all other functions accept that. */
struct message *message_new(const char *text, size_t length);
struct message *message_print(const char *format, ...) __attribute__((format(printf, 1, 2)));
struct message *message_json_take(json_t *json);
struct message *message_ref(struct message *message);
void message_unref(struct message *message);

/* Lets message_find() return the message until it is freed. Without memory, this does nothing. */
void message_share(struct message *message, const char *key);
struct message *message_find(const char *key); /* a new reference, or NULL */

/* The event as JSON on one line; must be released with evbus_string_free(). */
char *event_line(const evbus_event *event);

#endif
