/* message.c - shared text. */
#include "message.h"
#include "map.h"
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

struct message_key {
    struct map_node node; /* first */
    struct message *message;
    char text[];
};

static struct map shared;

struct message *message_new(const char *text, size_t length)
{
    struct message *message = malloc(sizeof *message + length + 1);
    if (!message)
        return NULL;
    message->key = NULL;
    message->refs = 1;
    message->length = length;
    message->queued = 0;
    message->in_burst = message->has_id = false;
    memcpy(message->text, text, length);
    message->text[length] = '\0';
    return message;
}

struct message *message_print(const char *format, ...)
{
    va_list values;
    char *text = NULL;
    va_start(values, format);
    int length = vasprintf(&text, format, values);
    va_end(values);
    if (length < 0)
        return NULL;
    struct message *message = message_new(text, (size_t)length);
    free(text);
    return message;
}

struct message *message_json_take(json_t *json)
{
    char *text = json ? json_dumps(json, JSON_COMPACT | JSON_REAL_PRECISION(15)) : NULL;
    struct message *message = text ? message_new(text, strlen(text)) : NULL;
    free(text);
    json_decref(json);
    return message;
}

struct message *message_ref(struct message *message)
{
    if (message)
        message->refs++;
    return message;
}

void message_unref(struct message *message)
{
    if (!message || --message->refs > 0)
        return;

    if (message->key) {
        map_remove(&shared, &message->key->node);
        free(message->key);
    }
    free(message);
}

void message_share(struct message *message, const char *key)
{
    size_t room = strlen(key) + 1;
    struct message_key *entry = message ? malloc(sizeof *entry + room) : NULL;
    if (!entry)
        return;

    entry->message = message;
    memcpy(entry->text, key, room);
    if (map_add(&shared, &entry->node, entry->text) == 0)
        message->key = entry;
    else
        free(entry);
}

struct message *message_find(const char *key)
{
    const struct message_key *entry = (struct message_key *)map_find(&shared, key);
    return entry ? message_ref(entry->message) : NULL;
}

/* Line breaks in JSON stand between values only, where a space means the same. */
char *event_line(const evbus_event *event)
{
    char *json = evbus_event_to_json(event);
    for (char *at = json; at && (at = strpbrk(at, "\r\n")) != NULL;)
        *at++ = ' ';
    return json;
}
