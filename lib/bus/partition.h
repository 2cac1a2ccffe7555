/*
 * partition.h - where events live in Redis: a sharded Cluster has several partitions, which its
 * masters share, and any other topology has one. A type lies in one of them. Each has connections,
 * an outbox, a history and numbers of its own.
 */
#ifndef EVB_PARTITION_H
#define EVB_PARTITION_H
#include "config/config.h"
#include "event/match.h"
#include "event/seen.h"
#include "redis/shard/shard.h"

struct evbus;

enum { EVB_PARTITIONS_MOST = EVB_RIDERS }; /* what a sharded Cluster has: recorded there */

extern const char *const evb_partition_tags[EVB_PARTITIONS_MOST]; /* their hash tags */

#define EVB_DEAD_SUFFIX    ".dead" /* of the type of dead letters */
/* Letters that are stored as they are published count from here, which no outbox reaches. */
#define EVB_DEAD_FIRST_SEQ UINT64_C(1000000000000000)

struct evb_partition {
    /* fixed after open */
    struct evbus *bus;    /* borrowed */
    int number, count;    /* from 0 on, of so many that the bus has */
    const char *tag;      /* of its keys and channels, static */
    char *prefix, *inbox; /* owned: of its channels; this node's own channel there */
    char *all; /* owned: the channel of all its events, for patterns; NULL: Redis has patterns */
    size_t prefix_length;

    struct evb_redis redis;

    /* loop only */
    struct evb_seen seen;      /* what came of its events */
    uint64_t messages;         /* received */
    struct evb_last_type type; /* of the last */
    int64_t gap_from_us;       /* Unix time from which events may be missed; 0: none */
    int64_t gap_from_mono_us;  /* the same by the monotonic clock */
    int64_t unkept_to_us;      /* the end of the last window; INT64_MAX: it is open */
    int64_t unheard_ms;        /* monotonic: where it had no history yet it reads from there */
    bool was_ready;            /* with history, once at least */
    bool heard_unkept;         /* others' events came that no history has */
    char gap_reason[160];
};

/* EVB_PARTITIONS(bus, part) statement: for each partition of the bus. */
#define EVB_PARTITIONS(bus, part)                                                                  \
    for (struct evb_partition *part = (bus)->partition;                                            \
         part < (bus)->partition + (bus)->partition->count; part++)

struct evb_partition_settings {
    struct evbus *bus;
    const evbus_config *config;
    const char *node;
    bool sharded; /* of a Cluster: several, with sharded channels */
};

/* Makes an array of them, without connections. NULL: no memory. */
struct evb_partition *evb_partitions_new(const struct evb_partition_settings *settings);
void evb_partitions_free(
    struct evb_partition *all); /* their connections have ended; NULL is fine */
/* That of a type. Any thread, like the next ones; `all` is the array. */
struct evb_partition *evb_partition_of(struct evb_partition *all, const char *type, size_t length);
/* That of all types that the pattern matches; NULL: they may lie in several. */
struct evb_partition *evb_partition_of_pattern(struct evb_partition *all, const char *pattern,
                                               size_t length);
/* That of a name which is no type's: a leader's, a claim's. */
struct evb_partition *evb_partition_of_name(struct evb_partition *all, const char *name);
/* The one in which some bus is answered on this channel; NULL: none. */
struct evb_partition *evb_partition_of_inbox(struct evb_partition *all, const char *channel);
/* Of a set of partitions. */
static inline uint64_t evb_partition_bit(const struct evb_partition *part)
{
    return UINT64_C(1) << part->number;
}
/* Can Redis be asked? Any thread. */
static inline bool evb_partition_is_ready(const struct evb_partition *part)
{
    return atomic_load(&part->redis.state) == EVB_REDIS_READY;
}

#endif
