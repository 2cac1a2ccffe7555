/*
 * link.h - one non-blocking connection to Redis, on the bus's loop. What is written and what the
 * replies mean is its owner's. Loop only.
 *
 * Of hiredis it uses only the reader (resp.h). redisContext writes with SIGPIPE and leaves
 * passwords in memory. redisAsyncContext also drops the connection when one SUBSCRIBE is refused,
 * asserts on frames that a peer may send, and allocates for every command and message.
 */
#ifndef EVB_REDIS_LINK_H
#define EVB_REDIS_LINK_H
#include "base/buf.h"
#include "base/loop.h"
#include "base/metrics.h"
#include "redis/conn/resp.h"
#include "redis/conn/socket.h"
#include "redis/conn/tls.h"
#include <stddef.h>
#include <stdint.h>

/* Bytes that wait, beyond which the owner holds back. With what comes last, as much as Redis takes
 * in four reads: a short one more would cost it as much as a full one. */
#define EVB_LINK_FULL (63 * 1024)

enum evb_link_stage { EVB_LINK_CLOSED, EVB_LINK_CONNECTING, EVB_LINK_SECURING, EVB_LINK_UP };

struct evb_link;

struct evb_link_hooks { /* a hook may close the link, and up() may then free it */
    void (*up)(struct evb_link *link, void *user);
    void (*reply)(struct evb_link *link, const struct evb_reply *reply, void *user);
    /* Once for each evb_link_open() that answered 0 and was not closed by the owner. */
    void (*down)(struct evb_link *link, int error, const char *why, void *user);
};

struct evb_link_door { /* what a link does that shares a connection (trunk.c) */
    void (*send)(struct evb_link *link, const char *bytes, size_t length);
    size_t (*backlog)(const struct evb_link *link);
    void (*flush)(struct evb_link *link);
    uint64_t (*delivered)(const struct evb_link *link);
    int64_t (*receiving_us)(const struct evb_link *link);
    void (*read)(struct evb_link *link);
    void (*leave)(struct evb_link *link);
    bool (*is_dialing)(const struct evb_link *link);
};

struct evb_link {
    /* fixed after init */
    struct evb_loop *loop;
    struct evb_metrics *metrics;
    const struct evb_link_hooks *hooks;
    void *user;
    const char *name; /* "publisher", "subscriber" */
    size_t max_frame; /* a longer string is skipped: the `cut` of its reply */

    const struct evb_link_door *door; /* of this opening; NULL: the connection is its own */
    struct evb_trunk *trunk;          /* borrowed: the door's */
    struct evb_address address;       /* of this opening */
    const struct evb_tls *tls;        /* borrowed, of this opening; NULL: plaintext */

    struct redisReader *reader;        /* owned; NULL: closed */
    struct evb_io io;                  /* owned while there is a reader */
    struct event *readable, *writable; /* owned */
    struct evb_buf out;                /* what is written; */
    size_t taken;                      /* of it the kernel has these bytes already */
    uint64_t written;                  /* bytes since it is up */
    struct evb_gate gate;
    enum evb_link_stage stage;
    bool writable_added;
    bool held;            /* set by the owner, for this opening: nothing is written yet */
    bool heard;           /* a byte came */
    bool has_worked;      /* an earlier opening got a reply, so the choice of TLS is right */
    bool handing_out;     /* a reply, to the hook */
    bool secret;          /* what waits to be written may hold a password */
    unsigned epoch;       /* counts openings: tells whether a hook closed or reopened it */
    int64_t last_read_us; /* monotonic */
    int64_t receiving_us; /* see evb_link_receiving_us() */
};

void evb_link_init(struct evb_link *link, struct evb_loop *loop, struct evb_metrics *metrics,
                   const char *name, size_t max_frame, const struct evb_link_hooks *hooks,
                   void *user);
/* Starts to connect; up() or down() follows. 0, or EVBUS_ESYS / EVBUS_ENOMEM with a sentence.
 * `tls` (NULL: plaintext) is borrowed; up() comes when the peer is verified. */
int evb_link_open(struct evb_link *link, const struct evb_address *address,
                  const struct evb_tls *tls);
void evb_link_close(struct evb_link *link); /* no hook is called; closed is fine */
/* True while it waits for the TCP connection. */
bool evb_link_is_dialing(const struct evb_link *link);
void evb_link_send(struct evb_link *link, const char *bytes, size_t length);
/* If the buffer ran out of memory, the link fails at its next read or write instead. */
void evb_link_send_buf(struct evb_link *link, const struct evb_buf *commands);
size_t evb_link_backlog(const struct evb_link *link); /* bytes not in the kernel yet */
void evb_link_flush(struct evb_link *link);
/* Bytes that have reached the peer since the link is up: more each time while one large command is
 * on its way. */
uint64_t evb_link_delivered(const struct evb_link *link);
/* The total time for which an array reply had begun to arrive and was incomplete. */
int64_t evb_link_receiving_us(const struct evb_link *link);
/* What is there now, a turn's worth: before a deadline judges. */
void evb_link_read(struct evb_link *link);
/* From the hook `reply` of a subscribing connection that is not shared, for a reply other than a
 * message: nothing more is read until evb_link_resume(). Both may fail the link. */
void evb_link_pause(struct evb_link *link);
void evb_link_resume(struct evb_link *link); /* does nothing unless it is paused */
bool evb_link_is_paused(const struct evb_link *link);
/* Appends a command in RESP; the words end with NULL. */
void evb_link_command(struct evb_link *link, const char *const *words);
void evb_link_fail(struct evb_link *link, int error, const char *why); /* down() at once */
/* What to say more when it does not come up in time; "" for nothing. Static text. */
const char *evb_link_silence(const struct evb_link *link);

#endif
