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

struct redisReader;

enum {
    EVB_INTAKE = 16 * 1024,      /* bytes of a read; more would overrun the bound of a subscription
                               before its handler has a turn */
    EVB_INTAKE_REST = 80 * 1024, /* longer beginnings go through the reader; no bundle has one */
};

struct evb_input {
    size_t rest; /* length of an incomplete message, which ends where the next read begins */
    char bytes[EVB_INTAKE_REST + EVB_INTAKE]; /* reads go to the last EVB_INTAKE bytes */
};

/* False: the connection may be gone, with gate and reader. */
typedef bool evb_intake_fn(const struct evb_reply *reply, void *user);

/* Where the next EVB_INTAKE bytes go; NULL: no memory, an error of the gate. */
char *evb_intake_room(struct evb_gate *gate);
/* With the connection. What came may have had a password in it: a proxy may repeat what it is
 * told. */
void evb_intake_end(struct evb_gate *gate);
/* Hands out the replies that end within the `length` bytes that came there; they are changed.
 * False: take() said so, or the gate or the reader has an error. */
bool evb_intake(struct evb_gate *gate, struct redisReader *reader, size_t length,
                evb_intake_fn *take, void *user);

#endif
