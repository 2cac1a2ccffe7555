/*
 * member.c - a process of a system that has moved to this library. It speaks the peers' line
 * protocol (main.c); its arguments are settings. What it publishes and what it hears are JSON
 * objects with the event's fields.
 */
#include <evbus.h>
#include <jansson.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { WAIT_MS = 60000, HEARD = 8192, TEXT = 2048 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static char *heard[HEARD]; /* under lock, owned */
static int came, taken;    /* under lock */

static evbus *bus;
static evbus_sub *sub;
static char *form; /* of the events to publish, each # in it is the number */

/* Bytes stand in JSON as hexadecimal digits. */
static json_t *hex_of(const char *bytes, size_t length)
{
    char text[TEXT] = "";
    for (size_t i = 0; i < length && i < TEXT / 2 - 1; i++)
        snprintf(text + 2 * i, 3, "%02x", (unsigned char)bytes[i]);
    return json_string(text);
}

static size_t bytes_of(const char *hex, char *bytes)
{
    size_t length = strlen(hex) / 2;
    for (size_t i = 0; i < length; i++) {
        char digits[3] = {hex[2 * i], hex[2 * i + 1], '\0'};
        bytes[i] = (char)strtol(digits, NULL, 16);
    }
    return length;
}

static char *describe(const evbus_event *event)
{
    size_t length;
    const char *data = evbus_event_data(event, &length);
    json_t *attrs = json_object();
    for (int i = 0; i < evbus_event_attr_count(event); i++) {
        const char *name = evbus_event_attr_name(event, i);
        json_object_set_new(attrs, name, json_string(evbus_event_attr(event, name)));
    }
    json_t *fields =
        json_pack("{s:s, s:s, s:s, s:s, s:s, s:s, s:o}", "id", evbus_event_id(event), "type",
                  evbus_event_type(event), "version", evbus_event_version(event), "source",
                  evbus_event_source(event), "timestamp", evbus_event_timestamp(event),
                  "correlation", evbus_event_correlation(event), "attrs", attrs);
    if (data && evbus_event_is_json(event))
        json_object_set_new(fields, "data", json_loads(data, JSON_DECODE_ANY, NULL));
    else if (data)
        json_object_set_new(fields, "bytes", hex_of(data, length));
    char *text = json_dumps(fields, JSON_COMPACT);
    json_decref(fields);
    return text;
}

static int on_event(evbus_sub *from, evbus_event *event, void *user)
{
    (void)from, (void)user;
    char *text = describe(event);
    pthread_mutex_lock(&lock);
    heard[came++ % HEARD] = text;
    pthread_mutex_unlock(&lock);
    return 0;
}

static void take(void)
{
    pthread_mutex_lock(&lock);
    char *text = taken < came ? heard[taken++ % HEARD] : NULL;
    pthread_mutex_unlock(&lock);
    printf("%s\n", text ? text : "");
    free(text);
}

static void say(int result)
{
    if (result < 0)
        printf("error %s\n", evbus_last_error());
    else
        printf("ok\n");
}

static int set_attr(evbus_event *event, const char *name, json_t *value)
{
    if (json_is_string(value))
        return evbus_event_set_attr(event, name, json_string_value(value));
    char *text = json_dumps(value, JSON_ENCODE_ANY | JSON_COMPACT);
    int rc = evbus_event_set_attr_json(event, name, text);
    free(text);
    return rc;
}

static int set_data(evbus_event *event, json_t *fields)
{
    char bytes[TEXT];
    const char *hex = json_string_value(json_object_get(fields, "bytes"));
    if (hex)
        return evbus_event_set_bytes(event, bytes, bytes_of(hex, bytes));
    char *text = json_dumps(json_object_get(fields, "data"), JSON_ENCODE_ANY | JSON_COMPACT);
    int rc = evbus_event_set_json(event, text, strlen(text));
    free(text);
    return rc;
}

static int set_field(evbus_event *event, const char *name, const char *value)
{
    int ms = 0;
    if (!strcmp(name, "id"))
        return evbus_event_set_id(event, value);
    if (!strcmp(name, "source"))
        return evbus_event_set_source(event, value);
    if (!strcmp(name, "correlation"))
        return evbus_event_set_correlation(event, value);
    if (sscanf(value, "2024-12-22T10:30:00.%3d", &ms) ==
        1) /* all peers' events are of that second */
        return evbus_event_set_time_us(event, INT64_C(1734863400000000) + ms * 1000);
    return 0;
}

static int fill(evbus_event *event, json_t *fields)
{
    const char *name;
    json_t *value;
    int rc = set_data(event, fields);
    json_object_foreach(fields, name, value)
    {
        if (rc == 0 && json_is_string(value))
            rc = set_field(event, name, json_string_value(value));
    }
    json_object_foreach(json_object_get(fields, "attrs"), name, value)
    {
        if (rc == 0)
            rc = set_attr(event, name, value);
    }
    return rc;
}

static int publish_one(const char *type, const char *text, int flags)
{
    json_t *fields = json_loads(text, 0, NULL);
    evbus_event *event = evbus_event_new(type);
    int rc = fill(event, fields);
    rc = rc == 0 ? evbus_publish_event(bus, event, flags) : rc;
    evbus_event_unref(event);
    json_decref(fields);
    return rc;
}

static void publish(const char *type, int from, int to, int flags)
{
    int rc = 0;
    for (int n = from; n <= to && rc >= 0; n++) {
        char text[TEXT] = "";
        size_t length = 0;
        for (const char *at = form; *at && length < TEXT - 16; at++)
            length +=
                (size_t)snprintf(text + length, 16, *at == '#' ? "%d" : "%c", *at == '#' ? n : *at);
        rc = publish_one(type, text, flags);
    }
    say(rc < 0 ? rc : evbus_flush(bus, WAIT_MS));
}

static void subscribe(const char *type, const char *options)
{
    sub = evbus_subscribe(bus, type, options, on_event, NULL);
    say(sub ? evbus_sub_wait(sub, WAIT_MS) : evbus_last_code());
}

static void stop(bool unsubscribes)
{
    if (sub && unsubscribes)
        evbus_unsubscribe(sub);
    int rc = evbus_close(bus, WAIT_MS);
    if (sub && !unsubscribes)
        evbus_unsubscribe(sub);
    evbus_free(bus);
    say(rc);
}

static void obey(char *line)
{
    char verb[16] = "", word[64] = "", options[64] = "";
    int from = 0, to = 0, flags = 0;
    sscanf(line, "%15s %63s %63s", verb, word, options);
    sscanf(line, "%*s %*s %d %d %d", &from, &to, &flags);
    if (!strcmp(verb, "form")) {
        free(form);
        form = strdup(line + 5);
        say(0);
    } else if (!strcmp(verb, "sub"))
        subscribe(word, options);
    else if (!strcmp(verb, "pub"))
        publish(word, from, to, flags);
    else if (!strcmp(verb, "take"))
        take();
    else if (!strcmp(verb, "lock"))
        printf("%d\n", evbus_claim(bus, word, 0, WAIT_MS));
    else if (!strcmp(verb, "unlock"))
        printf("%d\n", evbus_release(bus, word));
    else if (!strcmp(verb, "stop") || !strcmp(verb, "close"))
        stop(!strcmp(verb, "stop"));
    else
        printf("error no such command: %s\n", verb);
}

int main(int argc, char **argv)
{
    char *line = NULL;
    size_t room = 0;
    int rc = 0;
    evbus_config *config = evbus_config_new();
    for (int i = 1; i < argc && rc == 0; i++) {
        char *value = strchr(argv[i], '=');
        *value = '\0';
        rc = evbus_config_set(config, argv[i], value + 1);
    }
    bus = rc == 0 ? evbus_open(config) : NULL;
    evbus_config_free(config);
    if (!bus || evbus_wait_connected(bus, WAIT_MS) != 0) {
        printf("error %s\n", evbus_last_error());
        return EXIT_FAILURE;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    while (getline(&line, &room, stdin) > 0) {
        line[strcspn(line, "\n")] = '\0';
        obey(line);
    }
    free(line);
    free(form);
    return EXIT_SUCCESS;
}
