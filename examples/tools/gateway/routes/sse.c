/*
 * sse.c - Server-Sent Events.
 *
 * A client receives the id of its stream (stream.h) when it connects and whenever that moves. A
 * browser that lost its connection sends the last one, and first gets what came after it.
 */
#include "sse.h"
#include "../streams/replay.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { RETRY_MIN_MS = 1000, RETRY_SPREAD_MS = 2000 };

/* By the standard, a client keeps an id without an event for its next connection. */
static struct message *event_message(const struct gateway *, const struct topic *,
                                     const evbus_event *event, const char *id)
{
    char *line = event ? event_line(event) : NULL;
    struct message *message = NULL;
    if (!event)
        message = message_print("id: %s\n\n", id);
    else if (line && id)
        message = message_print("id: %s\ndata: %s\n\n", id, line);
    else if (line)
        message = message_print("data: %s\n\n", line);
    if (message)
        message->has_id = id != NULL;
    evbus_string_free(line);
    return message;
}

#define POSITION_LINES "event: position\ndata: {\"type\":\"evbus.position\"}\n\n"

/* For clients that forget an id without data. The name hides the message from onmessage. */
static struct message *event_or_position(const struct gateway *gateway, const struct topic *topic,
                                         const evbus_event *event, const char *id)
{
    if (event)
        return event_message(gateway, topic, event, id);

    struct message *message = message_print("id: %s\n" POSITION_LINES, id);
    if (message)
        message->has_id = true;
    return message;
}

static struct message *notice_message(const char *name, const char *json)
{
    return message_print("event: %s\ndata: %s\n\n", name, json);
}

/* A notice with a reason, after the lines `fields`. */
static struct message *reason_message(const char *fields, const char *name, const char *reason)
{
    json_t *data = json_pack("{s:s}", "reason", reason);
    char *json = data ? json_dumps(data, JSON_COMPACT) : NULL;
    struct message *message =
        message_print("%sevent: %s\ndata: %s\n\n", fields, name, json ? json : "{}");
    free(json);
    json_decref(data);
    return message;
}

static void on_joined(const struct interest *interest, const char *refusal)
{
    struct client *client = interest->client;
    const struct topic *topic = interest->topic;
    if (!client->has_id && topic->stream.id[0])
        client_send_take(client,
                         client->kind->event(client->gateway, topic, NULL, topic->stream.id));
    if (refusal) {
        client_send_take(client, reason_message("", "refused", refusal));
        return;
    }
    client_send_take(client, message_print(": live\n\n"));
}

/* A page cannot see ": live", so without an id it could not tell that its stream has started. */
static void on_joined_with_positions(const struct interest *interest, const char *refusal)
{
    if (!refusal && !interest->client->has_id && !interest->topic->stream.id[0])
        client_send_take(interest->client, message_print(POSITION_LINES));
    on_joined(interest, refusal);
}

static void keep_alive(struct client *client)
{
    if (client->count == 0)
        client_send_take(client, message_print(": alive\n\n"));
}

/* A page cannot see comments, so it needs a message to tell a quiet stream from a dead one. The
 * shared stream's id would make a client that is catching up skip events. */
static void repeat_position(struct client *client)
{
    const struct interest *interest = client->interests;
    if (client->count > 0 || !client->has_id || !interest) {
        keep_alive(client);
        return;
    }

    const char *id = interest->replay ? replay_id(interest->replay) : interest->topic->stream.id;
    client_send_take(client, event_or_position(client->gateway, interest->topic, NULL, id));
}

static const struct client_kind sse_kind = {
    .index = 1,
    .name = "SSE",
    .event = event_message,
    .notice = notice_message,
    .joined = on_joined,
    .keep_alive = keep_alive,
};

static const struct client_kind positions_kind = {
    .index = 2,
    .name = "SSE",
    .event = event_or_position,
    .notice = notice_message,
    .joined = on_joined_with_positions,
    .keep_alive = repeat_position,
};

/* For a browser that needs positions, although its page has not asked for them. */
static const struct client_kind implied_positions_kind = {
    .index = 2,
    .name = "SSE",
    .event = event_or_position,
    .notice = notice_message,
    .joined = on_joined,
    .keep_alive = keep_alive,
};

/* Other engines say "like Gecko", and Chromium always claims WebKit's version 537.36. */
static bool is_gecko_or_webkit(const char *agent)
{
    return strstr(agent, "Gecko/") ||
           (strstr(agent, "AppleWebKit/") && !strstr(agent, "AppleWebKit/537.36"));
}

/* The EventSource of these engines does. A plain fetch() sends no Pragma. */
static bool forgets_ids_without_data(const struct request *request)
{
    const char *agent = head_header(request->head, "user-agent");
    return agent && is_gecko_or_webkit(agent) && head_lists(request->head, "pragma", "no-cache") &&
           sse_is_accepted(request);
}

/* Many libraries pass named messages on like events, so positions are not the default. */
static const struct client_kind *kind_for(const struct request *request)
{
    static bool has_warned;
    const char *value = head_parameter(request->head, "positions");
    if (value && strcmp(value, "yes") == 0)
        return &positions_kind;
    if (value && strcmp(value, "no") == 0)
        return &sse_kind;

    if (value && !has_warned) {
        fputs("evbus-gateway: /events: the parameter positions is ignored: write yes or no\n",
              stderr);
        has_warned = true;
    }
    return forgets_ids_without_data(request) ? &implied_positions_kind : &sse_kind;
}

/* Where the client was, from the header or, for a first connection, from the URL. "": nowhere. */
static bool read_place(struct request *request, char *place, size_t room)
{
    const char *text = head_header(request->head, "last-event-id");
    if (!text || !*text)
        text = head_parameter(request->head, "lastEventId");
    place[0] = '\0';
    if (!text || !*text)
        return true;
    return stream_is_id(text) && (size_t)snprintf(place, room, "%s", text) < room;
}

/* The connection belongs to a client from now on, and the request is over. */
static void become_client(struct request *request, const char *pattern, const char *place)
{
    struct client *client = client_open(request->gateway, request->connection, kind_for(request),
                                        &request->pass.access);
    if (!client) {
        request_refuse(request, 503, "out of memory");
        return;
    }
    if (!hub_join(request->gateway->hub, client, TOPIC_STREAM, pattern, place[0] ? place : NULL)) {
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
        client_free(client);
        return;
    }
    request->status = 200;
    request->type = "text/event-stream";
    request->is_stream = true;
    request_become_client(request, client);
}

static void answer_head(struct request *request, const char *pattern)
{
    if (evbus_pattern_matches(pattern, "") < 0) {
        request_refuse_error(request, evbus_last_code(), evbus_last_error());
        return;
    }
    request->type = "text/event-stream";
    request->is_stream = true;
    request_answer_take(request, 200, NULL);
}

void sse_serve(struct request *request)
{
    char pattern[NAME_MOST + 2], place[STREAM_ID_ROOM], why[REFUSAL_ROOM];
    if (!request_parameter(request, "type", pattern, sizeof pattern))
        strcpy(pattern, ">");
    if (guard_pattern(&request->pass.access, pattern, why, sizeof why)) {
        request_log_refusal(request,
                            "the token does not cover the type or pattern of the event stream");
        request_refuse(request, 403, "%s", why);
    } else if (!read_place(request, place, sizeof place)) {
        request_refuse(request, 400,
                       "Last-Event-ID is no position in the history, such as 1763712345678-42");
    } else if (request_has_room_for_client(request)) {
        if (request->head->method == METHOD_HEAD)
            answer_head(request, pattern);
        else
            become_client(request, pattern, place);
    }
}

bool sse_is_accepted(const struct request *request)
{
    for (const char *value = NULL; (value = head_next_header(request->head, "accept", value));)
        if (strcasestr(value, "text/event-stream"))
            return true;
    return false;
}

/* The delays differ, so that browsers that were disconnected together do not return together. */
void sse_postpone(struct request *request, const char *reason)
{
    char retry[32];
    snprintf(retry, sizeof retry, "retry: %ld\n", RETRY_MIN_MS + random() % RETRY_SPREAD_MS);
    request->type = "text/event-stream";
    request->ends = true; /* the next connection may reach another gateway */
    request_answer_take(request, 200, reason_message(retry, "closing", reason));
}
