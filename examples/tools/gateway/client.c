/* client.c - the queue of each client. */
#include "client.h"
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { UNSENT_BYTES = 65536 };

/* What a slow client has not taken shall wait in its queue, where it is counted and limited, and
 * not in megabytes of the system's buffer. */
static void limit_buffer(struct lws *wsi)
{
    int bytes = UNSENT_BYTES;
    setsockopt(lws_get_socket_fd(wsi), IPPROTO_TCP, TCP_NOTSENT_LOWAT, &bytes, sizeof bytes);
}

struct client *client_open(struct gateway *gateway, struct lws *wsi, const struct client_kind *kind,
                           const struct access *access)
{
    struct client *client = calloc(1, sizeof *client);
    if (!client)
        return NULL;
    client->ring = calloc((size_t)gateway->settings.queue_events, sizeof *client->ring);
    if (!client->ring) {
        free(client);
        return NULL;
    }
    limit_buffer(wsi);
    client->session.kind = SESSION_CLIENT;
    client->kind = kind;
    client->gateway = gateway;
    client->wsi = wsi;
    client->access = *access;
    client->next = gateway->clients;
    client->link = &gateway->clients;
    if (client->next)
        client->next->link = &client->next;
    gateway->clients = client;
    gateway->client_count++;
    gateway->figures.clients_accepted++;
    return client;
}

static struct message *take_first(struct client *client)
{
    struct message *message = client->ring[client->first];
    client->first = (client->first + 1) % client->gateway->settings.queue_events;
    client->count--;
    client->bytes -= message->length;
    return message;
}

void client_free(struct client *client)
{
    hub_leave_all(&client->gateway->hub, client);
    if (client->job)
        client->job->owner = NULL;
    while (client->count > 0)
        message_unref(take_first(client));
    *client->link = client->next;
    if (client->next)
        client->next->link = client->link;
    client->gateway->client_count--;
    free(client->ring);
    free(client->text);
    free(client);
}

void client_cut(struct client *client)
{
    client->closing = "cut off";
    lws_set_timeout(client->wsi, PENDING_TIMEOUT_LAGGING, LWS_TO_KILL_ASYNC);
}

static void cut_slow(struct client *client)
{
    if (!client->closing || client->count > 0)
        client->gateway->figures.clients_slow_closed++;
    client_cut(client);
}

/* False: the client was cut instead, because it will ask for all that is missing. */
static bool make_room(struct client *client, size_t length)
{
    const struct settings *settings = &client->gateway->settings;
    while (client->count > 0 && (client->count == settings->queue_events ||
                                 client->bytes + length > (size_t)settings->queue_bytes)) {
        if (client->kind->resumes && client->position[0]) {
            cut_slow(client);
            return false;
        }
        message_unref(take_first(client));
        client->lost++;
        client->gateway->figures.messages_lost++;
    }
    return true;
}

void client_send(struct client *client, struct message *message)
{
    if (!message || client->closing || !make_room(client, message->length))
        return;
    if (client->count == 0)
        client->waiting_since_ms = now_ms();
    int at = (client->first + client->count) % client->gateway->settings.queue_events;
    client->ring[at] = message_ref(message);
    client->count++;
    client->bytes += message->length;
    lws_callback_on_writable(client->wsi);
}

void client_send_take(struct client *client, struct message *message)
{
    client_send(client, message);
    message_unref(message);
}

void client_close(struct client *client, const char *why)
{
    char json[200];
    if (client->closing)
        return;
    snprintf(json, sizeof json, "{\"reason\":\"%s\"}", why);
    client_send_take(client, client->kind->notice("closing", json));
    if (!client->closing)
        client->closing = why;
    lws_callback_on_writable(client->wsi);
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

int client_write(struct client *client)
{
    struct message *message;
    do {
        message = next_message(client);
        if (!message)
            break;
        int written =
            lws_write(client->wsi, message_text(message), message->length, client->kind->frame);
        if (message->position[0])
            memcpy(client->position, message->position, sizeof client->position);
        message_unref(message);
        if (written < 0)
            return -1;
        client->gateway->figures.messages_sent++;
        client->waiting_since_ms = now_ms();
    } while (!lws_send_pipe_choked(client->wsi));
    if (client->count > 0 || client->lost > 0)
        lws_callback_on_writable(client->wsi);
    else if (client->closing)
        return -1;
    return 0;
}

bool client_has_room(const struct client *client)
{
    const struct settings *settings = &client->gateway->settings;
    return !client->closing && client->count < settings->queue_events / 2 &&
           client->bytes < (size_t)settings->queue_bytes / 2;
}

void clients_check(struct gateway *gateway)
{
    int64_t limit_ms = now_ms() - gateway->settings.slow_ms;
    for (struct client *client = gateway->clients; client; client = client->next)
        if (client->count > 0 && client->waiting_since_ms < limit_ms)
            cut_slow(client);
}

void clients_close_all(struct gateway *gateway, const char *why)
{
    for (struct client *client = gateway->clients; client; client = client->next)
        client_close(client, why);
}
