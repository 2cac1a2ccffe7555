/*
 * admin.h - what operators ask of Redis: a call goes to the loop, asks one question or several, and
 * tells its caller the result. If the connection breaks before an answer, the question is asked
 * again on the next one, so it must bear a repetition.
 */
#ifndef EVB_ADMIN_H
#define EVB_ADMIN_H
#include "bus/operation.h"
#include "features/features.h"

struct evb_admin { /* the first member of each call */
    struct evb_op op;

    /* fixed after init */
    /* Asks the next question with evb_ask_fn on_reply() and this call. False: no memory. */
    bool (*ask)(struct evb_admin *call);
    /* Takes an answer, which is no error: asks on, or ends the call. */
    void (*take)(struct evb_admin *call, const struct evb_reply *reply);
    void (*fini)(struct evb_admin *call); /* gives back what it owns beside itself; NULL: nothing */
    const char *what, *rights;            /* "dead letters cannot be settled", "+hget"; static */
    evbus_text_fn show;                   /* instead of op.done */

    /* loop only */
    struct evb_partition *part; /* borrowed: where it asks */
    bool asked;                 /* an answer is to come */
    bool interrupted; /* the last answer was lost: a SCAN cursor may be that of another server */
};

/* A zeroed call of `size` bytes. NULL: an error with a sentence: the bus cannot be asked. */
void *evb_admin_new(struct evbus *bus, size_t size);
void evb_admin_free(struct evb_admin *call); /* of one that was not posted */
/* The next three end the public function `name`. `call` is NULL if making it has failed: that
 * error is returned. 0: `fn` is called later; after an error the call is freed. */
int evb_admin_post(struct evb_admin *call, const char *name, evbus_done_fn fn, void *user);
int evb_admin_post_text(struct evb_admin *call, const char *name, evbus_text_fn fn, void *user);
/* Posts it and waits. The result; *text is the caller's. `text` NULL: the call makes none. */
int evb_admin_wait(struct evb_admin *call, const char *name, int timeout_ms, char **text);

/* How long a group member may be silent before it counts as dead. */
int64_t evb_admin_silence_ms(const struct evb_admin *call);

/* Loop only. */
void evb_admin_reply(const struct evb_reply *reply, void *call); /* an evb_ask_fn */
void evb_admin_go(struct evb_admin *call);                       /* asks, in call->part */
bool evb_admin_is_given_up(const struct evb_admin *call);        /* its caller has timed out */
/* Report the result and free the call. The buffer is emptied. */
void evb_admin_end(struct evb_admin *call, int result);
void evb_admin_end_text(struct evb_admin *call, struct evb_buf *text);

#endif
