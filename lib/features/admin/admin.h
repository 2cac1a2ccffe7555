/*
 * admin.h - administrative calls. A call is posted to the loop, sends one or more commands to Redis
 * and reports the result to its caller. If the connection breaks before a reply, the command is
 * resent on the next connection, so it must be idempotent.
 */
#ifndef EVB_ADMIN_H
#define EVB_ADMIN_H
#include "bus/operation.h"
#include "bus/own_writes.h"
#include "features/features.h"

struct evb_admin { /* the first member of each call */
    struct evb_op op;

    /* fixed after init */
    /* Sends the next command, with evb_admin_reply() as its callback. False: no memory. */
    bool (*ask)(struct evb_admin *call);
    /* For pipelining, or NULL: whether ask() has another command for `part` that does not depend
     * on the pending replies. Replies arrive in order. */
    bool (*has_more)(struct evb_admin *call);
    /* Handles a reply that is not an error: sends the next command, or ends the call. */
    void (*take)(struct evb_admin *call, const struct evb_reply *reply);
    void (*fini)(struct evb_admin *call); /* frees what the call owns; may be NULL */
    const char *what, *rights;            /* "dead letters cannot be settled", "+hget"; static */
    evbus_text_fn show;                   /* instead of op.done */
    struct evb_own_writes writes;         /* set `first` and `last` to wait for earlier events */

    /* loop only */
    struct evb_partition *part; /* borrowed: where commands are sent */
    int pending;                /* replies; `part` changes only while there are none */
    bool interrupted; /* the last reply was lost: a SCAN cursor may be that of another server */
};

struct evb_admin_scan {  /* a bus's last background scan for durables and leaders; loop only */
    struct evb_buf keys; /* owned; each ends with a NUL */
    int64_t next_ms;     /* monotonic: no scan starts before this */
};
struct evb_admin_scan *evb_admin_scan_of(const struct evb_admin *call);

/* Allocates a zeroed call of `size` bytes. Returns NULL and sets the last error on failure. */
[[nodiscard]] void *
evb_admin_new(struct evbus *bus, size_t size, bool (*ask)(struct evb_admin *call),
              void (*take)(struct evb_admin *call, const struct evb_reply *reply));
void *evb_admin_reject(struct evb_admin *call); /* frees a call that was not posted; returns NULL */
/* The next four implement the public function `name`. If `call` is NULL because creating it
 * failed, they return that error. 0: `fn` is called later. After an error the call is freed. */
int evb_admin_post(struct evb_admin *call, const char *name, evbus_done_fn fn, void *user);
int evb_admin_post_text(struct evb_admin *call, const char *name, evbus_text_fn fn, void *user);
/* Post the call, wait and return its result. The caller owns the text; NULL: an error. */
int evb_admin_wait(struct evb_admin *call, const char *name, int timeout_ms);
char *evb_admin_wait_text(struct evb_admin *call, const char *name, int timeout_ms);

/* How long a group member may be silent before it counts as dead. */
int64_t evb_admin_silence_ms(const struct evb_admin *call);

/* Loop only. */
void evb_admin_reply(const struct evb_reply *reply, void *call); /* an evb_ask_fn */
bool evb_admin_is_given_up(const struct evb_admin *call);        /* its caller has timed out */
/* The type of a channel of call->part. NULL: the channel has another prefix. */
const char *evb_admin_type_of(const struct evb_admin *call, const char *channel);
int evb_admin_malformed(const char *subject); /* fails with EVBUS_EPARSE for a reply about it */
/* Runs ask() in call->part if no reply is pending, and then while has_more() is true. */
void evb_admin_go(struct evb_admin *call);
/* Report the result and free the call. The buffer is emptied. */
void evb_admin_end(struct evb_admin *call, int result);
void evb_admin_end_text(struct evb_admin *call, struct evb_buf *text);

#endif
