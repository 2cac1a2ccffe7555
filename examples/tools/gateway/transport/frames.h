/* frames.h - WebSocket on a wire. A failure breaks the wire. */
#ifndef GATEWAY_FRAMES_H
#define GATEWAY_FRAMES_H
#include "wire.h"

struct frames {
    struct wire *wire; /* NULL: the connection is no WebSocket */
    struct client *client;
    void (*on_message)(struct client *client, const char *text, size_t length);
    struct reader *reader; /* owned; NULL between messages */
    size_t reply_bytes;    /* of pongs, since the owner reset it */
    bool has_sent_close;   /* then nothing more is written, and no message is passed on */
    bool awaits_close;     /* from frames_close() until the client's Close frame, or a fault */
};

void frames_accept(struct frames *frames, const struct head *head); /* the handshake */
void frames_free(struct frames *frames);
void frames_read(struct frames *frames, const char *bytes, size_t length);
void frames_send(struct frames *frames, struct message *message); /* borrows */
void frames_ping(struct frames *frames);
void frames_close(struct frames *frames, const char *reason);

#endif
