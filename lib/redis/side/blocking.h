/*
 * blocking.h - the connection on which a bus waits for entries of its groups' streams
 * (redis.io/commands/xreadgroup with BLOCK): opened only where it has groups, while the shard is
 * READY, and again by itself. Loop only.
 */
#ifndef EVB_REDIS_BLOCKING_H
#define EVB_REDIS_BLOCKING_H
#include "redis/shard/shard.h"

enum evb_blocking_state {
    EVB_BLOCKING_CLOSED,
    EVB_BLOCKING_OPENING,
    EVB_BLOCKING_IDLE,    /* nothing is asked */
    EVB_BLOCKING_READING, /* an answer is to come */
    EVB_BLOCKING_PAUSED   /* it failed, and will be opened again */
};

struct evb_blocking_hooks {
    void (*up)(void *user); /* nothing that an earlier connection was asked will come any more */
    void (*answer)(const struct evb_reply *reply, void *user); /* IDLE with the last one */
    void (*down)(int error, const char *why, void *user);
};

struct evb_blocking {
    /* fixed after init */
    struct evb_redis *redis; /* borrowed: its address and credentials */
    const struct evb_blocking_hooks *hooks;
    void *user;

    enum evb_blocking_state state;
    size_t awaited;      /* replies, while READING */
    int64_t asked_ms;    /* monotonic: the last command */
    char failure[EVB_FAULT_TEXT]; /* why the last attempt to open it failed; "": it did not */
    struct evb_conn conn;
    struct evb_backoff backoff;
    struct evb_retry retry; /* while PAUSED */
    struct evb_timer timer; /* the same */
};

int evb_blocking_init(struct evb_blocking *blocking, struct evb_redis *redis,
                      const struct evb_blocking_hooks *hooks, void *user); /* 0, or ENOMEM */
void evb_blocking_fini(struct evb_blocking *blocking);
void evb_blocking_open(struct evb_blocking *blocking); /* from CLOSED: the shard is READY */
void evb_blocking_close(struct evb_blocking *blocking);
/* Sends `count` commands, from IDLE. Redis may delay a reply by `block_ms`. A reply may be
 * `reply_bytes` long, even if that is above the usual limit of a frame. */
void evb_blocking_ask(struct evb_blocking *blocking, const struct evb_buf *commands, size_t count,
                      size_t reply_bytes, int64_t block_ms);

#endif
