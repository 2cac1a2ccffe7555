/*
 * partition.h - where events live in Redis: a sharded Cluster has several partitions, which its
 * masters share, and any other topology has one. Each type belongs to one partition. Each partition
 * has its own connections, outbox, history and sequence numbers.
 */
#ifndef EVB_PARTITION_H
#define EVB_PARTITION_H
#include "config/config.h"
#include "event/match.h"
#include "event/seen.h"
#include "redis/history/receipts.h"
#include "redis/shard/shard.h"

struct evbus;

/* The number of partitions of a sharded Cluster, which is also recorded in Redis. */
enum { EVB_PARTITIONS_MOST = EVB_RIDERS };

extern const char *const evb_partition_tags[EVB_PARTITIONS_MOST]; /* hash tag by partition */

#define EVB_DEAD_SUFFIX    ".dead" /* ends the type of a dead letter */
/* The first sequence number of dead letters that are stored as they are published. No outbox
 * reaches this number. */
#define EVB_DEAD_FIRST_SEQ UINT64_C(1000000000000000)

struct evb_partition {
    /* fixed after open */
    struct evbus *bus;    /* borrowed */
    int number, count;    /* index from 0; the bus's number of partitions */
    const char *tag;      /* static: the hash tag of keys and channels */
    char *prefix, *inbox; /* owned: the channel prefix; this node's inbox channel */
    char *all; /* owned: channel with all events, for patterns; NULL: PSUBSCRIBE is used */
    size_t prefix_length;

    struct evb_redis redis;

    /* loop only */
    struct evb_seen seen;       /* received events, for deduplication */
    uint64_t messages;          /* received */
    struct evb_last_type type;  /* the last validated type */
    int64_t gap_from_us;        /* Unix time from which events may be missed; 0: none */
    int64_t gap_from_mono_us;   /* the same by the monotonic clock */
    int64_t unkept_to_us;       /* end of the last outage; INT64_MAX: not over yet */
    int64_t unheard_ms;         /* monotonic: where recovery starts without a position */
    bool has_tried;             /* its first connection attempt has ended */
    atomic_bool is_unreachable; /* any thread: its last connection attempt has failed */
    bool was_ready;             /* has connected with a history at least once */
    bool heard_unkept;          /* has received unstored events from other buses */
    char gap_reason[160];
    struct evb_receipts receipts;
    struct evb_node rollbacks; /* gaps that wait for resent events (rollback.c) */
    struct evb_timer rollback_timer;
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

/* Creates the array of partitions, without connections. NULL: no memory. */
[[nodiscard]] struct evb_partition *
evb_partitions_new(const struct evb_partition_settings *settings);
/* The connections must be closed. Accepts NULL. */
void evb_partitions_free(struct evb_partition *all);
/* The partition of a type; `all` is the array. Any thread, as are the following functions. */
struct evb_partition *evb_partition_of(struct evb_partition *all, const char *type, size_t length);
/* The partition of all types that the pattern matches; NULL: the types may span several. */
struct evb_partition *evb_partition_of_pattern(struct evb_partition *all, const char *pattern,
                                               size_t length);
/* The partition of a name that is not a type, such as a leader's or a claim's. */
struct evb_partition *evb_partition_of_name(struct evb_partition *all, const char *name);
/* The partition in which this channel is the inbox of any bus; NULL: not an inbox channel. */
struct evb_partition *evb_partition_of_inbox(struct evb_partition *all, const char *channel);
/* The partition's bit in a set of partitions. */
static inline uint64_t evb_partition_bit(const struct evb_partition *part)
{
    return UINT64_C(1) << part->number;
}
/* Whether the partition is connected and can send commands. Any thread. */
static inline bool evb_partition_is_ready(const struct evb_partition *part)
{
    return atomic_load(&part->redis.state) == EVB_REDIS_READY;
}

#endif
