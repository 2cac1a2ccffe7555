/*
 * replay.h - past events for one client that was away: a subscription of its own, read as fast as
 * the client does, until it has caught up with the others. Loop only.
 */
#ifndef GATEWAY_REPLAY_H
#define GATEWAY_REPLAY_H
#include "hub.h"

bool replays_init(struct hub *hub); /* false: no memory */
/* 0, or a code as for stream_open(): then the interest is live. The replay may have to wait for
 * others of its client. */
int replay_start(struct interest *interest, const char *id);
void replay_free(struct replay *replay);
/* The last id that the client was sent, or else the one with which it resumed. */
const char *replay_id(const struct replay *replay);
void replays_start_next(struct client *client); /* after replay_free(), if the client stays */
/* Queues a message if the client has none, and frees the replay if it has caught up. */
void replay_read(struct replay *replay);
void replays_refill(struct client *client);    /* the same for all of a client */
void replays_read(struct hub *hub, int count); /* up to `count` of them, in turn */

#endif
