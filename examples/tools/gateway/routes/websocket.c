/*
 * websocket.c - messages of WebSocket clients.
 *
 * A client sends {"type":"subscribe","task_id":ID} or {"type":"subscribe","pattern":PATTERN}, the
 * same with "unsubscribe", {"type":"token","token":TOKEN} and {"type":"ping"}.
 *
 * With "lastEventId", a subscription shares the topic of event streams, and its messages have ids.
 */
#include "websocket.h"
#include "../base/member.h"
#include "../core/redact.h"
#include "../http/guard.h"
#include "api.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PING_MS = 30000 };

static const char tasks_path[] = "/ws/tasks";

bool websocket_is_path(const char *path)
{
    return strcmp(path, "/ws") == 0 || strcmp(path, tasks_path) == 0;
}

/* ---- to the client ---- */

static void send_json_take(struct client *client, json_t *json)
{
    client_send_take(client, message_json_take(json));
}

static void send_error(struct client *client, const char *text)
{
    json_t *error = json_string(text);
    send_json_take(client, json_pack("{s:s, s:o}", "type", "error", "error",
                                     error ? error : json_string("refused")));
}

/* JSON data as it was published; null for none and for bytes. */
static const char *data_of(const evbus_event *event)
{
    const char *data = evbus_event_is_json(event) ? evbus_event_data(event, NULL) : NULL;
    return data ? data : "null";
}

/* Was the task's id published as something other than a string? It is beside the data or in it. */
static bool has_typed_id(const evbus_event *event, const char *id)
{
    if (evbus_event_attr(event, "task_id"))
        return evbus_event_attr_is_json(event, "task_id") == 1;
    struct member member;
    for (const char *at = data_of(event); member_next(&at, &member);)
        if (member_has_name(&member, "task_id") && *member.value != '"' &&
            strlen(id) == (size_t)member.value_length && strncmp(member.value, id, strlen(id)) == 0)
            return true;
    return false;
}

/* `quoted`: the pattern as a JSON string. */
static struct message *pattern_message(const char *quoted, const evbus_event *event, const char *id)
{
    char *line = event ? event_line(event) : NULL;
    struct message *message = NULL;
    if (!event)
        message = message_print("{\"type\":\"position\",\"pattern\":%s,\"lastEventId\":\"%s\"}",
                                quoted, id);
    else if (line && id)
        message =
            message_print("{\"type\":\"event\",\"pattern\":%s,\"lastEventId\":\"%s\",\"event\":%s}",
                          quoted, id, line);
    else if (line)
        message = message_print("{\"type\":\"event\",\"pattern\":%s,\"event\":%s}", quoted, line);

    if (message)
        message->has_id = id != NULL;
    evbus_string_free(line);
    return message;
}

static struct message *event_message(const struct gateway *gateway, const struct topic *topic,
                                     const evbus_event *event, const char *id)
{
    json_t *name = json_string(topic_name(topic));
    char *quoted = name ? json_dumps(name, JSON_ENCODE_ANY) : NULL;
    struct message *message = NULL;
    if (topic->kind == TOPIC_GENERAL)
        message = message_print("{\"type\":\"general_update\",\"data\":%s}", data_of(event));
    else if (topic->kind == TOPIC_TASK && quoted)
        message =
            message_print("{\"type\":\"task_update\",\"task_id\":%s,\"data\":%s}",
                          gateway->settings.typed_ids && has_typed_id(event, topic_name(topic))
                              ? topic_name(topic)
                              : quoted,
                          data_of(event));
    else if (quoted)
        message = pattern_message(quoted, event, id);
    free(quoted);
    json_decref(name);
    return message;
}

static struct message *notice_message(const char *name, const char *json)
{
    return message_print("{\"type\":\"%s\",\"data\":%s}", name, json);
}

static const char *field_of(enum topic_kind kind)
{
    return kind == TOPIC_TASK ? "task_id" : "pattern";
}

static void send_refusal(struct client *client, enum topic_kind kind, const char *name,
                         const char *reason)
{
    send_json_take(client, json_pack("{s:s, s:o*, s:s}", "type", "error", "error",
                                     json_string(reason), field_of(kind), name));
}

static void on_joined(const struct interest *interest, const char *refusal)
{
    struct client *client = interest->client;
    const struct topic *topic = interest->topic;
    if (topic->stream.id[0] && !interest->replay) { /* a replay has not reached that id */
        client->has_id = true; /* from now on, a full backlog must not drop messages */
        client_send_take(client, event_message(client->gateway, topic, NULL, topic->stream.id));
    }

    if (refusal)
        send_refusal(client, topic->kind, topic_name(topic), refusal);
    else if (topic->kind != TOPIC_GENERAL)
        send_json_take(client, json_pack("{s:s, s:s}", "type", "subscribed", field_of(topic->kind),
                                         topic_name(topic)));
}

/* A ping every 30 seconds, and 15 seconds to answer it. Any input will do, even the handshake.
 * A client that is reading a backlog may not have reached the ping yet. */
static void keep_alive(struct client *client)
{
    if (client->needs_ping) {
        connection_ping(client->connection);
    } else if (!connection_was_heard(client->connection) &&
               now_ms() - client->progress_ms > PING_MS) {
        client_cut(client);
        client->closing = "it did not answer a ping";
    }
    client->needs_ping = !client->needs_ping;
}

static const struct client_kind websocket_kind = {
    .index = 0,
    .name = "WebSocket",
    .event = event_message,
    .notice = notice_message,
    .joined = on_joined,
    .keep_alive = keep_alive,
};

void websocket_serve(struct request *request)
{
    bool follows_tasks = strcmp(request->head->path, tasks_path) == 0;
    if (!request_has_room_for_client(request))
        return;
    struct client *client =
        client_open(request->gateway, request->connection, &websocket_kind, &request->pass.access);
    if (!client) {
        request_refuse(request, 503, "out of memory");
        return;
    }
    request_become_client(request, client);
    if (follows_tasks && access_covers(&client->access, "general_updates"))
        hub_join(client->gateway->hub, client, TOPIC_GENERAL, "", NULL);
}

/* ---- from the client ---- */

/* What a message is about: a task or a pattern. NULL: neither, which the client has been told. */
static const char *subject_of(struct client *client, const json_t *message, enum topic_kind *kind,
                              char *text, size_t room)
{
    const json_t *task = json_object_get(message, "task_id");
    const char *name = json_string_value(task ? task : json_object_get(message, "pattern"));
    *kind = task ? TOPIC_TASK : TOPIC_PATTERN;
    if (json_is_integer(task))
        snprintf(text, room, "%" JSON_INTEGER_FORMAT, json_integer_value(task));
    else
        snprintf(text, room, "%s", name ? name : "");
    if (text[0] && strlen(text) < room - 1)
        return text;
    send_error(client, "say what to subscribe to: a \"task_id\" or a \"pattern\", of at most 255 "
                       "characters");
    return NULL;
}

/* All tasks share one type, so each client that resumed a task would read the updates of all. */
static void subscribe_with_ids(struct client *client, enum topic_kind kind, const char *name,
                               const json_t *last_id)
{
    const char *id = json_is_null(last_id) ? "" : json_string_value(last_id);
    if (kind == TOPIC_TASK)
        send_refusal(client, kind, name,
                     "a task_id cannot resume: publish a task's progress to its user's type, and "
                     "subscribe to that");
    else if (!id || (id[0] && !stream_is_id(id)))
        send_refusal(client, kind, name,
                     "lastEventId is invalid: send the last one that this subscription received, "
                     "or \"\" to start now");
    else if (!hub_join(client->gateway->hub, client, TOPIC_STREAM, name, id[0] ? id : NULL))
        send_refusal(client, kind, name,
                     redact_error(&client->access, evbus_last_code(), evbus_last_error()));
}

static void on_subscribe(struct client *client, const json_t *message)
{
    char name[NAME_MOST], why[REFUSAL_ROOM];
    enum topic_kind kind;
    const json_t *last_id = json_object_get(message, "lastEventId");
    int most = client->gateway->settings.subscriptions;
    if (!subject_of(client, message, &kind, name, sizeof name))
        return;
    if (guard_subscription(&client->access, kind, name, why, sizeof why)) {
        refusal_log(&client->gateway->settings, /* `why` quotes the client */
                    "the token does not cover the pattern or task of the WebSocket subscription",
                    NULL, false);
        send_refusal(client, kind, name, why);
    } else if (client->interest_count >= most &&
               !hub_find(client->gateway->hub, client, kind, name)) {
        snprintf(why, sizeof why,
                 "there are %d subscriptions, and --subscriptions allows no more: "
                 "unsubscribe from some, or use a pattern",
                 most);
        send_refusal(client, kind, name, why);
    } else if (last_id) {
        subscribe_with_ids(client, kind, name, last_id);
    } else if (!hub_join(client->gateway->hub, client, kind, name, NULL)) {
        send_refusal(client, kind, name,
                     redact_error(&client->access, evbus_last_code(), evbus_last_error()));
    }
}

static void on_unsubscribe(struct client *client, const json_t *message)
{
    char name[NAME_MOST];
    enum topic_kind kind;
    if (!subject_of(client, message, &kind, name, sizeof name))
        return;
    struct interest *interest = hub_find(client->gateway->hub, client, kind, name);
    if (interest)
        hub_leave(client->gateway->hub, interest);
    send_json_take(client, json_pack("{s:s, s:s}", "type", "unsubscribed", field_of(kind), name));
}

static void on_token(struct client *client, const json_t *message)
{
    const char *token = json_string_value(json_object_get(message, "token"));
    const char *why = guard_replace_token(client, token);
    if (why)
        send_error(client, why);
    else
        send_json_take(client, json_pack("{s:s, s:I}", "type", "token", "exp",
                                         (json_int_t)(client->access.expires_ms / 1000)));
}

static void on_ping(struct client *client, const json_t *)
{
    char now[40];
    time_text(now, sizeof now);
    send_json_take(client, json_pack("{s:s, s:s}", "type", "pong", "timestamp", now));
}

static const struct {
    const char *type;
    void (*take)(struct client *client, const json_t *message);
} commands[] = {{"subscribe", on_subscribe},
                {"unsubscribe", on_unsubscribe},
                {"token", on_token},
                {"ping", on_ping}};

void websocket_receive(struct client *client, const char *text, size_t length)
{
    if (client->closing) /* it would receive no reply */
        return;

    char why[300];
    json_error_t error;
    json_t *message = json_loadb(text, length, 0, &error);
    const char *type = json_string_value(json_object_get(message, "type"));
    size_t i = 0, count = sizeof commands / sizeof commands[0];
    while (type && i < count && strcmp(commands[i].type, type) != 0)
        i++;
    if (type && i < count) {
        commands[i].take(client, message);
    } else {
        snprintf(why, sizeof why,
                 "%s%s%s: send an object with the type \"subscribe\", "
                 "\"unsubscribe\", \"token\" or \"ping\"",
                 message ? "" : "the message is not JSON (",
                 message ? "the type is none that the gateway knows" : error.text,
                 message ? "" : ")");
        send_error(client, why);
    }
    json_decref(message);
}
