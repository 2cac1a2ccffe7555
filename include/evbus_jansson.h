/*
 * evbus_jansson.h - event data as jansson values. See "man evbus_jansson".
 *
 * The functions are inline, so only programs that include this header link jansson (2.11 or later).
 * As in jansson, a function whose name ends in _new steals the reference to its value, even if it
 * fails; the others borrow it. Errors are reported as in evbus.h.
 */
#ifndef EVBUS_JANSSON_H
#define EVBUS_JANSSON_H
#include <evbus.h>
#include <jansson.h>
#include <stdio.h>
#include <string.h>
#ifdef __cplusplus
extern "C" {
#endif

/* Sets the data of an unpublished event to any JSON value. NULL is an error, not "no data". */
static inline int evbus_jansson_set(evbus_event *event, const json_t *value)
{
    const size_t flags = JSON_COMPACT | JSON_ENCODE_ANY;
    char buffer[1024];
    if (!event) /* fails, and keeps the message that says why there is no event */
        return evbus_event_set_json(event, NULL, 0);
    if (!value)
        return evbus_set_error(EVBUS_EINVAL,
                               "the JSON value is NULL: check for a string that is NULL or not "
                               "UTF-8, or a wrong format; json_pack_ex() reports the cause");

    /* Not json_dumps(): if it runs out of memory inside a key, it can return damaged text. */
    size_t length = json_dumpb(value, buffer, sizeof buffer, flags);
    if (length == 0)
        return evbus_set_error(EVBUS_EINVAL,
                               "jansson cannot encode the value: it has a string that is not "
                               "UTF-8 or a circular reference, or memory ran out");
    if (length <= sizeof buffer)
        return evbus_event_set_json(event, buffer, length);

    json_malloc_t allocate;
    json_free_t release;
    json_get_alloc_funcs(&allocate, &release);
    char *text = (char *)allocate(length);
    int rc = text && json_dumpb(value, text, length, flags) == length
                 ? evbus_event_set_json(event, text, length)
                 : evbus_set_error(EVBUS_ENOMEM, "out of memory");
    if (text)
        release(text);
    return rc;
}

static inline int evbus_jansson_set_new(evbus_event *event, json_t *value)
{
    int rc = evbus_jansson_set(event, value);
    json_decref(value);
    return rc;
}

/* Like evbus_publish(), with a value as the data. Returns EVBUS_SENT_* bits. */
static inline int evbus_jansson_publish(evbus *bus, const char *type, const json_t *value)
{
    if (!bus) /* fails, and keeps the message that says why there is no bus */
        return evbus_publish(bus, type, NULL);
    evbus_event *event = evbus_event_new(type);
    int rc = event ? evbus_jansson_set(event, value) : evbus_last_code();
    if (rc == 0)
        rc = evbus_publish_event(bus, event, 0);
    evbus_event_unref(event);
    return rc;
}

static inline int evbus_jansson_publish_new(evbus *bus, const char *type, json_t *value)
{
    int rc = evbus_jansson_publish(bus, type, value);
    json_decref(value);
    return rc;
}

/* Parses the event's data. Returns a new reference, which must be released with json_decref().
 * EVBUS_ENOENT: the event has no data; EVBUS_EPARSE: it is binary, or jansson rejects it. */
static inline json_t *evbus_jansson_load(const evbus_event *event)
{
    size_t length;
    const char *data = evbus_event_data(event, &length);
    if (!event)
        return NULL;
    if (!data) {
        evbus_set_error(EVBUS_ENOENT, "the event has no data");
        return NULL;
    }
    if (!evbus_event_is_json(event)) {
        evbus_set_error(EVBUS_EPARSE, "the event's data is binary: use evbus_event_data()");
        return NULL;
    }

    json_error_t error;
    json_t *value = json_loadb(data, length, JSON_DECODE_ANY | JSON_ALLOW_NUL, &error);
    if (value)
        return value;
    /* jansson leaves the text empty for most failed allocations. */
    if (!error.text[0] || json_error_code(&error) == json_error_out_of_memory) {
        evbus_set_error(EVBUS_ENOMEM, "out of memory");
        return NULL;
    }
    char message[JSON_ERROR_TEXT_LENGTH + 64];
    char *excerpt = strstr(error.text, " near '"); /* quotes the data, which may be secret */
    if (excerpt)
        *excerpt = '\0';
    snprintf(message, sizeof message, "jansson cannot parse the event's data: %s at byte %d",
             error.text, error.position);
    evbus_set_error(EVBUS_EPARSE, message);
    return NULL;
}

#ifdef __cplusplus
}
#endif
#endif
