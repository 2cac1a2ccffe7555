/*
 * echo.h - events that this gateway has published, until they return from Redis with their
 * position. Event streams wait for that, except in an outage: then they receive the local copy, and
 * later only its id. Loop only.
 */
#ifndef GATEWAY_ECHO_H
#define GATEWAY_ECHO_H
#include "../base/list.h"
#include "../base/map.h"
#include <evbus.h>

struct echoes {
    struct map by_key;
    struct list all;     /* in publishing order */
    struct link *unsent; /* the first that echoes_next_unsent() has not returned */
};

/* Does nothing at the memory limit: the event then waits for Redis. */
void echoes_expect(struct echoes *echoes, evbus_event *event);
/* The event has returned. True: its local copy was sent. */
bool echoes_arrive(struct echoes *echoes, const evbus_event *event);
/* The oldest local copy that was not sent, which the caller sends and releases; NULL: none. */
evbus_event *echoes_next_unsent(struct echoes *echoes);
bool echoes_any_sent(const struct echoes *echoes);
/* Forgets those that were published before this monotonic time: the outbox has dropped them. */
void echoes_expire(struct echoes *echoes, int64_t before_ms);
void echoes_fini(struct echoes *echoes);

#endif
