/* websocket.h - messages of WebSocket clients. */
#ifndef GATEWAY_WEBSOCKET_H
#define GATEWAY_WEBSOCKET_H
#include "client.h"

bool websocket_is_path(const char *path);
/* For a connection that is to become a WebSocket. NULL: no memory. */
struct client *websocket_open(struct gateway *gateway, struct lws *wsi,
                              const struct access *access);
void websocket_start(struct client *client, const char *path); /* it has become one */
int websocket_receive(struct client *client, const char *bytes, size_t length); /* -1: close it */

#endif
