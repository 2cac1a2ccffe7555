/*
 * intake.h - parses the bytes of a connection into replies. Nearly all replies are messages, on a
 * subscribing connection, or integers, which answer PUBLISH. If complete in the input buffer, these
 * are parsed in place, without copying or allocation. The entries in a reply to XRANGE are parsed
 * here too, with one copy each. Everything else goes through hiredis's reader. Loop only.
 */
#ifndef EVB_REDIS_INTAKE_H
#define EVB_REDIS_INTAKE_H
#include "redis/conn/resp.h"
#include <stddef.h>

/* The longest incomplete message or entry that is kept in the buffer; longer ones go to hiredis.
 * Every bundle fits. */
enum { EVB_INTAKE_REST = 80 * 1024 };

struct evb_intake {
    size_t rest;   /* length of an incomplete message or entry; the next read follows it */
    bool paused;   /* set by take(), for a reply that hiredis has parsed: no further one follows */
    size_t unread; /* bytes that a pause has left where the next read begins */
    char bytes[EVB_INTAKE_REST + EVB_INTAKE];
};

/* The buffer for the next read. NULL: no memory, and gate->error is set. */
char *evb_intake_room(struct evb_gate *gate);
/* The size of that read: EVB_INTAKE, or more within a long reply, which saves system calls. */
size_t evb_intake_size(const struct evb_gate *gate);
/* Wipes and frees the buffer when the connection ends. The input may contain a password, because a
 * proxy may echo commands. */
void evb_intake_end(struct evb_gate *gate);
/* Calls take() for each reply that ends within the `length` bytes just read into that buffer, which
 * is modified. False: take() returned false, or the gate has an error. */
bool evb_intake(struct evb_gate *gate, struct redisReader *reader, size_t length,
                evb_reply_fn *take, void *user);

#endif
