/*
 * hub.h - which client wants which events. The bus has one subscription for each pattern, however
 * many clients want it; updates of tasks are sorted by task. Loop only.
 */
#ifndef GATEWAY_HUB_H
#define GATEWAY_HUB_H
#include "map.h"
#include <evbus.h>
#include <stdbool.h>

struct client;
struct gateway;
struct replay;

enum topic_kind {
    TOPIC_PATTERN, /* all events whose type matches */
    TOPIC_TASK,    /* the updates of one task */
    TOPIC_GENERAL  /* updates for everyone who follows tasks */
};

enum { NAME_MOST = 260, EVENT_ID_ROOM = 64 };

struct topic {
    struct map_node node;
    enum topic_kind kind;
    struct topic *source; /* whose events these are a part of; NULL: it has a subscription */
    evbus_sub *sub;       /* owned, or NULL */
    struct interest *first;
    int users;                  /* interests, and topics whose source it is */
    bool confirmed;             /* by Redis, or it does not need Redis */
    char latest[EVENT_ID_ROOM]; /* the id of its last event */
    char key[];                 /* a letter for its kind, and its name */
};

struct interest {
    struct topic *topic;
    struct client *client;
    struct interest *next, **link;   /* in the topic */
    struct interest *next_of_client; /* in the client */
    bool told;                       /* the client knows that it has joined */
    struct replay *replay;           /* owned: it reads past events first; NULL: live */
};

struct hub {
    struct gateway *gateway;
    evbus_queue *queue;
    evbus_sub *system[3]; /* what the bus says about subscriptions */
    struct map topics;
    struct replay *replays; /* list */
};

int hub_open(struct hub *hub, struct gateway *gateway); /* 0, or -1 with evbus_last_error() */
void hub_close(struct hub *hub);
int hub_fd(const struct hub *hub); /* readable when hub_drain() has something to do */
int hub_drain(struct hub *hub);    /* a share of what waits; -1: the bus has ended */

const char *topic_name(const struct topic *topic);

/* NULL: evbus_last_error() says why. `position`: the client has all events up to this one; NULL:
 * from now on. */
struct interest *hub_join(struct hub *hub, struct client *client, enum topic_kind kind,
                          const char *name, const char *position);
bool hub_leave(struct hub *hub, struct client *client, enum topic_kind kind, const char *name);
void hub_leave_all(struct hub *hub, struct client *client);

#endif
