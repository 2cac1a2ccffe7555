/*
 * resp.h - reply objects of our own for hiredis's reader: from an arena, and through a gate
 * that checks every frame's shape, depth, count and size before anybody acts on it. RESP2 only
 * (redis.io/docs/reference/protocol-spec). Loop only.
 */
#ifndef EVB_REDIS_REPLY_H
#define EVB_REDIS_REPLY_H
#include "base/buf.h"
#include <stdbool.h>
#include <stddef.h>

struct redisReader;

enum evb_reply_kind {
    EVB_REPLY_STRING,
    EVB_REPLY_STATUS,
    EVB_REPLY_ERROR,
    EVB_REPLY_INTEGER,
    EVB_REPLY_NIL,
    EVB_REPLY_ARRAY
};

struct evb_reply { /* lives until the next one is read */
    enum evb_reply_kind kind;
    long long integer;
    const char *text; /* NUL behind it */
    size_t length;
    size_t
        cut; /* STRING: so many bytes were skipped, for they are above this bus's limit; 0: whole */
    size_t count;            /* 0 unless it is an ARRAY */
    struct evb_reply **item; /* ARRAY */
};

struct evb_arena_block;

enum {
    EVB_GATE_DEPTH = 4,
    EVB_INTAKE = 16 * 1024, /* bytes of a read of messages; more would overrun the bound of a
                               subscription before its handler has a turn */
};

/* False: the connection may be gone, with gate and reader. */
typedef bool evb_reply_fn(const struct evb_reply *reply, void *user);

struct evb_intake;

struct evb_gate {
    bool pushes;        /* a subscribing connection: arrays are pushes of a known shape */
    bool buffer_grew;   /* the reader's buffer is large, and is to be freed when it is empty */
    size_t max_bytes;   /* of one frame */
    size_t longest;     /* string that is kept; what is longer is cut */
    size_t max_depth;   /* of nested arrays; EVB_GATE_DEPTH unless its owner sets another */
    const char *error;  /* what the peer broke; lives as long as the reader; or NULL */
    int level;          /* of the reader: 0 idle, 1 at or in a top-level item, more inside arrays */
    size_t frame_bytes; /* kept of the frame that is being read */
    size_t skip;        /* bytes still to come of a string that is cut: not for the reader */
    size_t cut;         /* length of that string, for the reply that stands for it */
    struct evb_intake *input;      /* owned by intake.c: what came last; NULL: nothing yet */
    size_t used;                   /* in the newest block */
    struct evb_arena_block *block; /* owned, newest first */
    struct evb_arena_block *spare; /* owned: blocks of the previous reply, for the next one */
};

extern const char evb_gate_no_memory[]; /* gate.error when no frame is to blame */
void evb_gate_init(struct evb_gate *gate, size_t max_bytes);
void evb_gate_fini(struct evb_gate *gate);
/* A program's own hiredis overrides ours. 0 if it is compatible, else an error with its message.
 * Any thread. */
int evb_gate_check_hiredis(void);
struct redisReader *evb_gate_reader_new(struct evb_gate *gate); /* NULL: out of memory */
void evb_gate_reader_free(struct redisReader *reader);
/* Parses up to EVB_INTAKE bytes. False: handle() returned false, or gate.error is set. */
bool evb_gate_feed(struct evb_gate *gate, struct redisReader *reader, const char *bytes,
                   size_t length, evb_reply_fn *handle, void *user);
bool evb_gate_saw_tls(const struct evb_gate *gate); /* gate.error was caused by a TLS alert */
void evb_gate_reset(struct evb_gate *gate);         /* after each reply: its objects are gone */
/* The REDIS_REPLY_* type of the item that the reader has begun, or -1. */
int evb_gate_pending_type(const struct redisReader *reader);
/* Whether the next input begins an item of a top-level array, other than the last one. */
bool evb_gate_is_between_items(const struct redisReader *reader);
/* If so, this adds an item that the caller has parsed itself. Returns `size` bytes for the caller
 * to fill, which begin with the item's evb_reply. NULL: the frame would be too large, or memory is
 * short; the reader then reports that when it gets the item. */
void *evb_gate_add_item(struct evb_gate *gate, struct redisReader *reader, size_t size,
                        size_t frame_bytes);
/* When the reader waits for a string of more than `longest` bytes, it is given an empty one
 * instead. True: it has more to read, once gate.skip bytes of the input have been dropped. A length
 * above what Redis sends is an error of the gate. */
bool evb_gate_cut(struct evb_gate *gate, struct redisReader *reader, size_t longest);
/* Checks the item that the reader has begun. False, with gate.error: it is not RESP2, or its line
 * is too long. With each read, hiredis searches an unfinished line from its beginning. */
bool evb_gate_line(struct evb_gate *gate, const struct redisReader *reader);
/* Whether `reply`, which may be NULL, has this shape:
 *
 *   :  integer    $  string    +  string or status    ?  string or nil    _  nil    .  anything
 *   [ ]  array of exactly the items between the brackets
 *
 * In an array, the items after | are optional, and those after * repeat as a group any number of
 * times. "[:$|:]" has two or three items, "[$*$:]" is a string followed by pairs, and "[*.]" is any
 * array. */
bool evb_reply_fits(const struct evb_reply *reply, const char *shape);
/* "message", "pmessage", "subscribe", ...: is the array one of these pushes, whole and well-typed?
 */
bool evb_reply_is_push(const struct evb_reply *reply, const char *kind);
/* Those that come all the time. */
bool evb_reply_is_message(const struct evb_reply *reply);
bool evb_reply_is_pmessage(const struct evb_reply *reply);
bool evb_reply_is_smessage(const struct evb_reply *reply); /* on a sharded channel */

#endif
