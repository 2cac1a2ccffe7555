/*
 * intake.h - from the bytes of a connection to its replies. Nearly all are messages, on a
 * subscribing connection, or numbers, which answer PUBLISH. Those that lie whole in what came are
 * handed out where they stand: nothing is copied or allocated for them. Everything else goes
 * through hiredis's reader. Loop only.
 */
#ifndef EVB_REDIS_INTAKE_H
#define EVB_REDIS_INTAKE_H
#include "redis/conn/resp.h"
#include <stdbool.h>
#include <stddef.h>

enum { EVB_INTAKE_REST = 80 * 1024 }; /* longer beginnings go to the reader; no bundle has one */

struct evb_input {
    size_t rest; /* length of an incomplete message, which ends where the next read begins */
    char bytes[EVB_INTAKE_REST + EVB_INTAKE]; /* reads go to the last EVB_INTAKE bytes */
};

/* Where the next EVB_INTAKE bytes go; NULL: no memory, an error of the gate. */
char *evb_intake_room(struct evb_gate *gate);
/* With the connection. What came may have had a password in it: a proxy may repeat what it is
 * told. */
void evb_intake_end(struct evb_gate *gate);
/* Hands out the replies that end within the `length` bytes that came there; they are changed.
 * False: take() said so, or the gate has an error. */
bool evb_intake(struct evb_gate *gate, struct redisReader *reader, size_t length,
                evb_reply_fn *take, void *user);

#endif
