/*
 * client.h - a browser or program that stays connected to get events, over WebSocket or
 * Server-Sent Events: its queue of messages, and what happens when it reads too slowly. Loop only.
 */
#ifndef GATEWAY_CLIENT_H
#define GATEWAY_CLIENT_H
#include "../base/message.h"
#include "../core/gateway.h"
#include "hub.h"

enum { CLIENT_KINDS = 3 };

struct client_kind {
    int index; /* below CLIENT_KINDS; kinds with the same `event` share it */
    const char *name;
    /* `id`: where a stream is after the event; NULL: it has not moved. Only a kind that is given ids
     * is asked for one without an event. */
    struct message *(*event)(const struct gateway *gateway, const struct topic *topic,
                             const evbus_event *event, const char *id);
    /* Something about the stream itself: "lost", "gap" or "closing", with an object. */
    struct message *(*notice)(const char *name, const char *json);
    /* From now on nothing is missed; or `refusal` says why Redis refuses the subscription. */
    void (*joined)(const struct interest *interest, const char *refusal);
    void (*keep_alive)(struct client *client); /* every 15 seconds */
};

struct client {
    /* fixed after client_open() */
    const struct client_kind *kind;
    struct gateway *gateway;
    struct connection *connection;
    struct access access;       /* owned; a reload or a renewal replaces it */
    uint64_t number;            /* in the log */
    struct link link;           /* among all */
    struct link turn;           /* among those whose keep_alive() is due in the same second */
    struct interest *interests; /* owned by the hub */
    int interest_count;
    int replay_count; /* of the interests that are reading the history now */
    uint64_t gap;     /* the hub's number of the last one that it received */
    /* its queue */
    struct message **ring; /* owned: settings.queue_events of them, or more in a burst */
    struct link backlog;   /* among those whose queue clients_check() has to look at */
    int first, count, capacity;
    size_t bytes;
    uint64_t lost;            /* since it was last told */
    int64_t waiting_since_ms; /* when it last took something, if count > 0 */
    int64_t progress_ms;      /* when it was last seen reading while more output was waiting */
    int64_t burst_since_ms;   /* when it exceeded its limits; 0: it has caught up since */
    bool has_id;              /* after a broken connection it asks for what it missed */
    const char *closing;      /* why it is closed when its queue is empty; NULL: it is not */
    /* the kind's own */
    bool needs_ping;
};

/* NULL: no memory. The caller has checked --clients. */
struct client *client_open(struct gateway *gateway, struct connection *connection,
                           const struct client_kind *kind, const struct access *access);
void client_free(struct client *client); /* its connection has ended */
/* A line at log.level=debug. `subject` may be NULL, and is the client's own text. */
void client_log(const struct client *client, const char *what, const char *subject);
/* A message of NULL, for which there was no memory, disconnects the client. */
void client_send(struct client *client, struct message *message);      /* borrows */
void client_send_take(struct client *client, struct message *message); /* owns */
/* Sends the data of evbus.gap, as far as the client's token may see it. */
void client_send_gap(struct client *client, const char *json);
void client_close_if_expired(struct client *client); /* client_send() does this first */
/* Says why, and closes the connection as soon as what waits has been written. */
void client_close(struct client *client, const char *why);
void client_cut(struct client *client);   /* now: what was written may never arrive */
void client_write(struct client *client); /* its connection has room */
/* Once a second: sends pings, ends bursts that last too long, and closes clients that read nothing. */
void clients_check(struct gateway *gateway);
void clients_close_all(struct gateway *gateway, const char *why);

#endif
