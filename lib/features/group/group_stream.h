/*
 * group_stream.h - a group in Redis, as its members see it: its names, its entries, and the command
 * that reads them. Loop only.
 */
#ifndef EVB_REDIS_GROUP_H
#define EVB_REDIS_GROUP_H
#include "redis/history/stream.h"

enum {
    EVB_GROUP_BATCH = 256, /* most entries in one command */
    EVB_ENTRY_ID = 44      /* "<ms>-<n>" */
};

#define EVB_FINISHED_SUFFIX "@finished" /* follows the registry's key */

struct evb_group_wire { /* a bus's; borrowed texts */
    struct evb_stream *stream;
    const char *control, *consumer;
    char *bell;           /* owned: a stream that wakes this bus's reader alone */
    char *finished;       /* owned: the hash of group_finished.h */
    char *finished_count; /* owned: the key of this bus's count there */
    int64_t ttl_ms;       /* of a group without members */
    const char *ttl_mark; /* precedes it in join.lua; "": it is set explicitly */
    int64_t beat_ms;      /* members announce themselves so often */
    size_t max_data;      /* most bytes of data that this bus takes */

    int64_t bell_retry_ms; /* monotonic: reads leave out a lost bell until then; 0: they use it */
};

struct evb_group_name { /* owned */
    char *channel, *group;
    char *key;     /* of the stream */
    char *retry;   /* key of the due times of its retries */
    char *reasons; /* key of the reasons for those retries */
    char *returns; /* key of the counts of interrupted jobs */

    char epoch[EVB_EPOCH_TEXT]; /* of the history when the group was last seen; "": none */
};

struct evb_group_entry { /* borrowed from a reply */
    const char *id;
    const char *key; /* the ordering key; NULL: it has none */
    const struct evb_reply *envelope;
    int attempts; /* before this one */
    int doubt;    /* of these, perhaps not begun: its member died with others in hand, too */
};

/* How an entry is given back (requeue.lua). */
enum evb_group_back {
    EVB_BACK_UNBEGUN,         /* does not count as an attempt */
    EVB_BACK_FAILED,          /* counts as an attempt */
    EVB_BACK_TOO_BIG,         /* left to a member with a higher size limit */
    EVB_BACK_INHERITED,       /* an earlier process of this name died with it */
    EVB_BACK_FAILED_DELAYED,  /* as FAILED, and it awaits its retry in Redis */
    EVB_BACK_UNBEGUN_DELAYED, /* as UNBEGUN, likewise; forgets its crashes */
    EVB_BACK_LEFT,            /* as UNBEGUN, but in order unless there are other members */
    EVB_BACK_UNREAD           /* it waits for the next takeover, as after a lost reply */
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
    char key[17];               /* the ordering key's 16 digits, or "" */
    char event_id[EVB_ID_TEXT]; /* its end, or "" if the envelope has none */
};

int evb_group_wire_init(struct evb_group_wire *wire, struct evb_stream *stream,
                        const char *node); /* 0, or EVBUS_ENOMEM */
void evb_group_wire_fini(struct evb_group_wire *wire);
int evb_group_name_init(struct evb_group_name *name, const struct evb_group_wire *wire,
                        const char *channel, const char *group); /* 0, or EVBUS_ENOMEM */
void evb_group_name_fini(struct evb_group_name *name);

/* KIND:{TAG}:GROUP:CHANNEL, followed by :SUFFIX unless that is NULL. Owned; NULL: no memory. */
char *evb_group_key(const struct evb_group_wire *wire, const struct evb_group_name *name,
                    const char *kind, const char *suffix);
/* Appends a command that reads these streams. If it blocks (block_ms > 0), the bell ends it too. */
void evb_group_read(const struct evb_group_wire *wire, struct evb_buf *out, const char *const key[],
                    size_t count, int64_t most, int64_t block_ms);
/* {id, {"e", envelope, "a", attempts, "d", doubt}}; false: it is none. *id is set wherever there
 * is one. */
bool evb_group_entry_read(struct evb_group_entry *entry, const struct evb_reply *reply);

#endif
