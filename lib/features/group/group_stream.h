/*
 * group_stream.h - a group in Redis, as its members see it: its names, what they ask on the
 * publishing connection (redis/scripts/), and the command that reads. Loop only.
 */
#ifndef EVB_REDIS_GROUP_H
#define EVB_REDIS_GROUP_H
#include "redis/history/stream.h"

enum {
    EVB_GROUP_BATCH = 256, /* most entries in one command */
    EVB_GROUP_OWN = 4096,  /* most in an answer about those in hand */
    EVB_ENTRY_ID = 44      /* "<ms>-<n>" */
};

struct evb_group_wire { /* a bus's; borrowed texts */
    struct evb_stream *stream;
    struct evb_asks *asks;
    const char *control, *consumer;
    char *bell;      /* owned: a stream that wakes this bus's reader alone */
    int64_t ttl_ms;  /* of a group without members */
    int64_t beat_ms; /* members announce themselves so often */
    int64_t idle_ms; /* a consumer that has been silent for so long is gone */
    size_t max_data; /* most bytes of data that this bus takes */
};

struct evb_group_name { /* owned */
    char *channel, *group;
    char *key;   /* of the stream */
    char *retry; /* key of the due times of its retries */

    char epoch[EVB_EPOCH_TEXT]; /* of the history when the group was last seen; "": none */
};

struct evb_group_entry { /* borrowed from a reply */
    const char *id;
    const char *key; /* the ordering key; NULL: it has none */
    const struct evb_reply *envelope;
    int attempts; /* before this one */
    int doubt;    /* of these, perhaps not begun: its member died with others in hand, too */
};

enum evb_group_back { /* how an entry is given back; the numbers are those of the script */
                      EVB_BACK_UNBEGUN,        /* it was no attempt */
                      EVB_BACK_FAILED,         /* it was one */
                      EVB_BACK_TOO_BIG,        /* this bus has no room for it: for one that has */
                      EVB_BACK_INHERITED,      /* an earlier process of this name died with it */
                      EVB_BACK_FAILED_DELAYED, /* as FAILED, and it awaits its retry in Redis */
                      EVB_BACK_UNBEGUN_DELAYED /* as UNBEGUN, likewise; only if `times` is 1 */
};

static inline bool evb_back_is_delayed(enum evb_group_back how)
{
    return how == EVB_BACK_FAILED_DELAYED || how == EVB_BACK_UNBEGUN_DELAYED;
}

struct evb_group_hand { /* an entry in the hand of a consumer, as Redis sees it */
    char id[EVB_ENTRY_ID];
    int times; /* given out so often, this time included; another number: to another one */
    /* Members have had no room for it for so long (0: not known); or with EVB_BACK_*_DELAYED, the
     * delay. */
    int64_t idle_ms;
    char key[17]; /* the ordering key's 16 digits, or "" */
};

struct evb_group_found {        /* what a look for the entries of dead members found */
    int64_t moved;              /* so many were in nobody's hand, and go to the next reader */
    const char *next;           /* borrowed: where to go on; "": that was all */
    bool waits;                 /* there is one, for when this consumer has room */
    struct evb_group_hand hand; /* this consumer's now; id "": none */
};

int evb_group_wire_init(struct evb_group_wire *wire, struct evb_stream *stream,
                        struct evb_asks *asks, const char *node); /* 0, or EVBUS_ENOMEM */
void evb_group_wire_fini(struct evb_group_wire *wire);
int evb_group_name_init(struct evb_group_name *name, const struct evb_group_wire *wire,
                        const char *channel, const char *group); /* 0, or EVBUS_ENOMEM */
void evb_group_name_fini(struct evb_group_name *name);

/* False, of all: the link is not up. `feed`: the key of a pattern group's state, or NULL. */
bool evb_group_announce(const struct evb_group_wire *wire, const struct evb_group_name *name,
                        const char *feed, evb_ask_fn fn, void *user);
bool evb_group_settle(const struct evb_group_wire *wire, const char *key, const char *const entry[],
                      size_t count, evb_ask_fn fn, void *user);
/* The same for entries with ordering keys, for which events may wait in `line`. Entries that
 * another member has taken over are left alone. */
bool evb_group_free(const struct evb_group_wire *wire, const char *key, const char *line,
                    const struct evb_group_hand *const hand[], size_t count, evb_ask_fn fn,
                    void *user);
bool evb_group_requeue(const struct evb_group_wire *wire, const struct evb_group_name *name,
                       const struct evb_group_hand *const hand[], const enum evb_group_back how[],
                       size_t count, evb_ask_fn fn, void *user);
/* Looks for entries of members that are gone, from where the last answer said ("": the beginning),
 * and takes one of them if there is `room`; `grace_ms`: see takeover.lua. */
bool evb_group_takeover(const struct evb_group_wire *wire, const char *key, const char *from,
                        bool room, int64_t grace_ms, evb_ask_fn fn, void *user);
bool evb_group_found_read(struct evb_group_found *found, const struct evb_reply *reply);
bool evb_group_fetch(const struct evb_group_wire *wire, const char *key, const char *entry,
                     evb_ask_fn fn, void *user); /* {entry}, or {}: it has been deleted */
/* This consumer is to go, if it has nothing in hand. */
bool evb_group_leave(const struct evb_group_wire *wire, const char *key, evb_ask_fn fn, void *user);
/* They are in hand: nobody takes them over (redis.io/commands/xclaim). */
bool evb_group_renew(const struct evb_group_wire *wire, const char *key, const char *const entry[],
                     size_t count, evb_ask_fn fn, void *user);
/* The same, except for entries that another member has taken over: {entry...} still in hand. */
bool evb_group_hold(const struct evb_group_wire *wire, const char *key, const char *const entry[],
                    size_t count, evb_ask_fn fn, void *user);
/* This consumer's own (redis.io/commands/xpending): {{entry, consumer, idle, deliveries}...}. */
bool evb_group_own(const struct evb_group_wire *wire, const char *key, int64_t idle_ms,
                   evb_ask_fn fn, void *user);
bool evb_group_ring(const struct evb_group_wire *wire, evb_ask_fn fn, void *user);
bool evb_group_unbell(const struct evb_group_wire *wire, evb_ask_fn fn, void *user);

/* Appends a command that reads these streams. If it blocks (block_ms > 0), the bell ends it too. */
void evb_group_read(const struct evb_group_wire *wire, struct evb_buf *out, const char *const key[],
                    size_t count, int64_t most, int64_t block_ms);
/* {id, {"e", envelope, "a", attempts, "d", doubt}}; false: it is none. *id is set wherever there
 * is one. */
bool evb_group_entry_read(struct evb_group_entry *entry, const struct evb_reply *reply);

#endif
