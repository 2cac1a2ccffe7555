/*
 * client.c - the queue of each client.
 *
 * The bus delivers a burst faster than any client reads. Holding it back would let one client delay
 * all, so a queue may exceed its limits for a short time while its client keeps reading.
 */
#include "client.h"
#include "../base/text.h"
#include "../core/redact.h"
#include "replay.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    KEEP_ALIVE_S = 15,
    BURST_MS = 5000,
    BURST_STALL_MS = 1000,     /* a client that reads nothing for so long is slow */
    BURST_EVENTS_FACTOR = 128, /* of --queue-events */
    BURST_BYTES_FACTOR = 8,    /* of --queue-bytes */
    BURST_MEMORY = 64 << 20    /* of all clients; they share their messages */
};

static size_t burst_bytes;
static struct list backlogs;
static struct list turns[KEEP_ALIVE_S];
static int turn; /* that was served last */

void client_log(const struct client *client, const char *what, const char *subject)
{
    char shown[NAME_MOST + 1];
    if (!settings_log_debug(&client->gateway->settings))
        return;
    text_copy_printable(shown, sizeof shown, subject ? subject : "");
    fprintf(stderr, "evbus-gateway: %s client %llu %s%s%s\n", client->kind->name,
            (unsigned long long)client->number, what, subject ? " " : "", shown);
}

struct client *client_open(struct gateway *gateway, struct connection *connection,
                           const struct client_kind *kind, const struct access *access)
{
    char address[64] = "";
    struct client *client = calloc(1, sizeof *client);
    if (!client)
        return NULL;
    client->ring = calloc((size_t)gateway->settings.queue_events, sizeof *client->ring);
    if (!client->ring) {
        free(client);
        return NULL;
    }
    client->kind = kind;
    client->gateway = gateway;
    client->connection = connection;
    access_set(&client->access, access);
    list_prepend(&gateway->clients, &client->link);
    client->capacity = gateway->settings.queue_events;
    client->number = ++gateway->figures.clients_accepted;
    list_append(&turns[turn], &client->turn);
    if (settings_log_debug(&gateway->settings))
        connection_peer(connection, address, sizeof address);
    client_log(client, "connected from", address);
    return client;
}

static struct message *take_first(struct client *client)
{
    struct message *message = client->ring[client->first];
    client->first = (client->first + 1) % client->capacity;
    client->count--;
    client->bytes -= message->length;
    if (--message->queued == 0 && message->in_burst) {
        message->in_burst = false;
        burst_bytes -= message->length;
    }
    return message;
}

/* False: no memory. */
static bool resize(struct client *client, int capacity)
{
    struct message **ring = calloc((size_t)capacity, sizeof(struct message *));
    if (!ring)
        return false;
    for (int i = 0; i < client->count; i++)
        ring[i] = client->ring[(client->first + i) % client->capacity];
    burst_bytes += (size_t)capacity * sizeof(struct message *);
    burst_bytes -= (size_t)client->capacity * sizeof(struct message *);
    free(client->ring);
    client->ring = ring;
    client->first = 0;
    client->capacity = capacity;
    return true;
}

void client_free(struct client *client)
{
    hub_leave_all(client->gateway->hub, client);
    client_log(client, client->closing ? "disconnected:" : "disconnected", client->closing);
    while (client->count > 0)
        message_unref(take_first(client));
    burst_bytes -= (size_t)(client->capacity - client->gateway->settings.queue_events) *
                   sizeof(struct message *);
    list_remove(&client->link);
    list_remove(&client->turn);
    list_remove(&client->backlog);
    access_fini(&client->access);
    free(client->ring);
    free(client);
}

void client_cut(struct client *client)
{
    client->closing = "cut off";
    connection_cut(client->connection);
}

static void cut_slow(struct client *client)
{
    if (!client->closing || client->count > 0)
        client->gateway->figures.clients_slow_closed++;
    client_cut(client);
    client->closing = "it read too slowly";
}

/* With this message, or as it is (NULL), against a multiple of the limits. One message always fits.
 */
static bool is_over(const struct client *client, const struct message *message, int events_factor,
                    int bytes_factor)
{
    const struct settings *settings = &client->gateway->settings;
    int count = client->count + (message != NULL);
    uint64_t bytes = client->bytes + (message ? message->length : 0);
    return count > 1 && (count > settings->queue_events * events_factor ||
                         bytes > (uint64_t)settings->queue_bytes * (unsigned)bytes_factor);
}

static bool keeps_up(const struct client *client, int64_t now)
{
    return now - client->burst_since_ms < BURST_MS &&
           now - client->waiting_since_ms < BURST_STALL_MS;
}

static bool admit_to_burst(struct client *client, struct message *message)
{
    int64_t now = now_ms();
    if (!client->burst_since_ms)
        client->burst_since_ms = now;
    if (!keeps_up(client, now) || burst_bytes >= BURST_MEMORY ||
        is_over(client, message, BURST_EVENTS_FACTOR, BURST_BYTES_FACTOR) ||
        (client->count == client->capacity && !resize(client, 2 * client->capacity)))
        return false;
    if (!message->in_burst)
        burst_bytes += message->length;
    message->in_burst = true;
    return true;
}

/* Enforces the limits. False: the client was cut instead, because it will ask for all that is
 * missing. */
static bool trim(struct client *client, const struct message *message)
{
    client->burst_since_ms = -BURST_MS; /* no other burst until it has caught up */
    while (is_over(client, message, 1, 1)) {
        if (client->has_id) {
            cut_slow(client);
            return false;
        }
        message_unref(take_first(client));
        client->lost++;
        client->gateway->figures.messages_lost++;
    }
    return true;
}

static bool make_room(struct client *client, struct message *message)
{
    return !is_over(client, message, 1, 1) || admit_to_burst(client, message) ||
           trim(client, message);
}

static void enqueue(struct client *client, struct message *message)
{
    if (!message && !client->closing) {
        client->closing = "out of memory";
        connection_want_write(client->connection);
    }
    if (!message || client->closing || !make_room(client, message))
        return;
    if (client->count == 0)
        client->waiting_since_ms = now_ms();
    if (!client->backlog.list)
        list_append(&backlogs, &client->backlog);
    int at = (client->first + client->count) % client->capacity;
    client->ring[at] = message_ref(message);
    message->queued++;
    client->count++;
    client->bytes += message->length;
    connection_want_write(client->connection);
}

void client_send(struct client *client, struct message *message)
{
    client_close_if_expired(client);
    enqueue(client, message);
}

void client_send_take(struct client *client, struct message *message)
{
    client_send(client, message);
    message_unref(message);
}

void client_send_gap(struct client *client, const char *json)
{
    char *redacted = NULL;
    if (access_is_signed(&client->access))
        json = redacted = redact_gap(&client->access, json);
    client_send_take(client, json ? client->kind->notice("gap", json) : NULL);
    free(redacted);
}

void client_close_if_expired(struct client *client)
{
    if (access_has_expired(&client->access))
        client_close(client, "its token has expired");
}

void client_close(struct client *client, const char *why)
{
    char json[200];
    if (client->closing)
        return;
    snprintf(json, sizeof json, "{\"reason\":\"%s\"}", why);
    struct message *notice = client->kind->notice("closing", json);
    enqueue(client, notice);
    message_unref(notice);
    if (!client->closing)
        client->closing = why;
    connection_want_write(client->connection);
}

/* What was lost stood before all that waits. */
static struct message *next_message(struct client *client)
{
    char json[40];
    if (client->lost > 0) {
        snprintf(json, sizeof json, "{\"count\":%llu}", (unsigned long long)client->lost);
        client->lost = 0;
        return client->kind->notice("lost", json);
    }
    return client->count > 0 ? take_first(client) : NULL;
}

static bool is_half_empty(const struct client *client)
{
    const struct settings *settings = &client->gateway->settings;
    return !client->closing && client->count < settings->queue_events / 2 &&
           client->bytes < (size_t)settings->queue_bytes / 2;
}

void client_write(struct client *client)
{
    struct message *message;
    for (bool has_room = true; has_room && (message = next_message(client)) != NULL;) {
        has_room = connection_send(client->connection, message);
        client->has_id |= message->has_id;
        message_unref(message);
        client->gateway->figures.messages_sent++;
        if (client->replay_count > 0)
            replays_refill(client);
    }
    client->waiting_since_ms = now_ms();
    if (is_half_empty(client))
        client->burst_since_ms = 0;
    if (client->count > 0 || client->lost > 0)
        connection_want_write(client->connection);
    else if (client->closing)
        connection_close(client->connection, client->closing);
}

/* If its socket has room, a client is waiting for the gateway, which may have been paused. */
static void check_backlog(struct client *client, const struct settings *settings, int64_t now)
{
    int usual = settings->queue_events;
    bool has_unsent = connection_has_unsent(client->connection);
    if (has_unsent && connection_made_progress(client->connection))
        client->progress_ms = now;

    if (client->count > 0 && now - client->waiting_since_ms > settings->slow_ms &&
        now - client->progress_ms > settings->slow_ms && connection_is_full(client->connection))
        cut_slow(client);
    else if (!client->closing && is_over(client, NULL, 1, 1) && !keeps_up(client, now))
        trim(client, NULL);

    if (client->capacity > usual && client->count <= usual)
        resize(client, usual);
    if (client->count == 0 && !has_unsent)
        list_remove(&client->backlog);
}

void clients_check(struct gateway *gateway)
{
    int64_t now = now_ms();
    for (struct link *at = backlogs.first, *next; at; at = next) {
        next = at->next;
        check_backlog(CONTAINER_OF(at, struct client, backlog), &gateway->settings, now);
    }
    turn = (turn + 1) % KEEP_ALIVE_S;
    LIST_EACH(struct client, client, &turns[turn], turn) {
        client_close_if_expired(client);
        client->kind->keep_alive(client);
    }
}

void clients_close_all(struct gateway *gateway, const char *why)
{
    LIST_EACH(struct client, client, &gateway->clients, link) {
        client_close(client, why);
        hub_leave_all(gateway->hub, client); /* or closing the bus would warn of its events */
    }
}
