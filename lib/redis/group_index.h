/*
 * group_index.h - which groups types have, as publishers know it: read from the registry in Redis
 * (registry.lua) before the shard is READY and whenever members tell on the channel for
 * it. A call that publishes declares the groups' streams; if the registry has others, the call does
 * nothing, and its answer tells them. The same holds for pattern groups (patterns.lua).
 * Loop only, unless noted.
 */
#ifndef EVB_REDIS_GROUPED_H
#define EVB_REDIS_GROUPED_H
#include "base/sha1.h"
#include "base/map.h"
#include "redis/history/recovery.h"
#include "redis/history/stream.h"

struct evb_lost_group { /* borrowed texts; it was removed for lack of members */
    const char *channel, *name;
    int64_t entries; /* lost with it; -1: Redis had already deleted them */
    bool is_early;   /* before group.ttl, because there was no room for its backlog */
};

struct evb_grouped_hooks {
    void (*known)(void *user); /* the registry is read, or cannot be */
    void (*failed)(int error, const char *why, void *user);
    struct evb_lacks *lacks;
    void (*gone)(const struct evb_lost_group *group, void *user); /* removed, by this node */
    void *user;
};

struct evb_group_types {
    struct evb_map map; /* channel -> its groups (group_index.c), owned */
    size_t bytes;       /* of the groups' streams */
    bool all;           /* there are too many to know: each type may have some */
    bool scheduled;     /* the registry says that scheduled events wait (schedule_store.lua) */
    int64_t soonest_ms; /* Unix time: when the first group or record of one is over; INT64_MAX */
    int64_t lead_ms;    /* how much earlier a group can be over if memory is short */
    int64_t seen_ms;    /* Unix time: when a bus was last recorded as connected; 0: never */
    int64_t begun_ms;   /* Unix time: the earliest start that a group has recorded; 0: none */
    struct evb_pattern_group *patterns; /* owned: the rows of the list of pattern groups */
    size_t pattern_count;
    struct evb_buf copies; /* "GROUP:CHANNEL" and a NUL for each unfinished copy (backfill.lua) */
    char list_digest[EVB_SHA1_TEXT]; /* of those rows */
};

struct evb_grouped {
    /* fixed after init */
    struct evb_stream *stream; /* borrowed: the registry's key; NULL: without Redis */
    struct evb_asks *asks;     /* borrowed */
    struct evb_grouped_hooks hooks;
    char *control;                       /* owned: the channel on which members tell */
    const struct evb_recovery *recovery; /* borrowed: its hooks report gaps */

    char epoch[EVB_EPOCH_TEXT]; /* of the history when `types` was read; "": not known */
    struct evb_group_types types;
    struct evb_group_types next; /* the same, while it is read */
    struct evb_group_types lost; /* the same before a loss of data, while members may return */
    int64_t lost_ms;             /* monotonic: when that loss was reported */
    int64_t interval_ms;         /* of the heartbeat */
    uint64_t calls;              /* for which streams were declared */
    bool known;                  /* on this connection */
    bool reading, anew;          /* a page is asked; once more after it */
    bool deaf;                   /* the channel is refused: each heartbeat reads */
    bool forgetting, refilling;
    bool measuring;         /* `forgetting` is about backlogs that do not fit */
    bool is_routine;        /* that search also covers a server without maxmemory */
    int64_t measure_at_ms;  /* monotonic: the next routine search */
    int64_t measured;       /* groups that this search has passed */
    bool patterns_denied;   /* the user may not access their keys: other buses serve them */
    bool has_logged_denial; /* on this connection */
    uint64_t patterns_call; /* the last command for events that declared such keys */

    /* read by any thread */
    atomic_bool may_lose_jobs; /* a member has found that Redis evicts any key (eviction.lua) */
    atomic_bool
        has_unsharded; /* a sharded bus has found groups that were created without sharding */
};

int evb_grouped_init(struct evb_grouped *grouped, struct evb_stream *stream, struct evb_asks *asks,
                     const struct evb_grouped_hooks *hooks); /* 0, or ENOMEM */
void evb_grouped_fini(struct evb_grouped *grouped);
/* The connection is gone; what was known stays true enough until the next one. */
void evb_grouped_lost(struct evb_grouped *grouped);
void evb_grouped_clear(struct evb_grouped *grouped); /* forgets the groups, without a warning */
bool evb_grouped_is_known(const struct evb_grouped *grouped);
void evb_grouped_read(struct evb_grouped *grouped); /* once more, if it is being read */
/* Writes the remedy for `has_unsharded`. False: there are no such groups. Any thread. */
bool evb_grouped_advise(const struct evb_grouped *grouped, char *out, size_t room);
/* After a barrier: if the history has been replaced, the next heartbeat reads the registry. */
void evb_grouped_check_epoch(struct evb_grouped *grouped);
/* The registry has it, and what was read before was asked before. */
void evb_grouped_add(struct evb_grouped *grouped, const char *channel, const char *group);
/* Calls `fn` with the channel of each known group of this name; with none if memory is short. */
void evb_grouped_visit(const struct evb_grouped *grouped, const char *name, bool patterns_only,
                       void (*fn)(const char *channel, void *user), void *user);
/* An answer to append.lua. True: the registry has groups that were not known. They are now. */
bool evb_grouped_learn(struct evb_grouped *grouped, const struct evb_reply *reply);
/* An error of append.lua after `answered` other commands for events. True: it may be about the keys
 * of pattern groups, which the next call leaves out. */
bool evb_grouped_is_denied(struct evb_grouped *grouped, const struct evb_reply *reply,
                           uint64_t answered);
/* With each heartbeat: reads where nobody tells, refills pattern groups, removes groups that have
 * no members, and records that a bus is connected. */
void evb_grouped_beat(struct evb_grouped *grouped, int64_t interval_ms);
/* Whether a heartbeat can free memory: by continuing a copy, or by removing an abandoned group. */
bool evb_grouped_may_free_memory(const struct evb_grouped *grouped);
/* The outbox's question: how many groups does the event's type have, as far as is known?
 * EVB_GROUPS_UNKNOWN where there may be some. */
size_t evb_grouped_count(const struct evb_item *item, void *grouped);
/* Adds a key of a group. `kind` is "group" (its stream), "line", "feed" or "retry"; its channel is
 * `prefix` followed by `type`. Any thread. */
void evb_grouped_add_key(const struct evb_grouped *grouped, struct evb_words *keys,
                         const char *kind, const char *group, const char *prefix, const char *type);
/* Adds the streams of the groups of these events' types, each once. Unless `matches` is NULL, it
 * gets the text that saves append_registry.lua the search for pattern groups, or stays empty. */
void evb_grouped_declare(struct evb_grouped *grouped, struct evb_item *const items[], size_t count,
                         struct evb_words *keys, struct evb_buf *matches);

struct evb_registered_group {
    const char *name; /* borrowed, and not terminated */
    size_t name_length;
    int64_t until_ms; /* the server's time */
};

/* Reads the next group of a registry value, "GROUP=UNTIL GROUP=UNTIL ...", and advances `row`.
 * False: there is none. */
bool evb_group_row_next(const char **row, struct evb_registered_group *group);

#endif
