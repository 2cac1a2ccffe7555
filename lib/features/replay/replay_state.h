/*
 * replay_state.h - the state of a subscription that reads one partition's history, which replay.c
 * and replay_resumable.c share. Loop only, except the inline functions.
 */
#ifndef EVB_REPLAY_STATE_H
#define EVB_REPLAY_STATE_H
#include "features/features.h"
#include "features/replay/bookmark.h"
#include "features/replay/progress.h"
#include "features/replay/replay_last.h"
#include "redis/shard/access.h"

struct evb_replay_holder;

struct evb_replay {
    struct evb_job job;   /* begins it */
    struct evb_node node; /* among the bus's, which holds a reference to the subscription then */
    evbus_sub *sub;       /* borrowed: it owns this */
    struct evb_partition *part; /* borrowed: of its types */
    int count;                  /* of these that the subscription has */
    struct evb_moment from;
    const struct evb_replay_holder *holder; /* fixed after init; NULL: it has no checkpoint */
    bool planned;                           /* fixed after init: it begins there, and not live */
    bool lags;                              /* the subscription was told so */
    bool awaits_time; /* from=AGE: the barrier for its start position is not answered yet */
    bool starts_live; /* resumable from now on, without a readable history: that is no gap */
    bool discarded;   /* of the first: the closing bus has discarded one of its events */
    bool polls;       /* Redis refuses its channel at maxmemory: it only reads */
    bool blind; /* there is no history to resume from, so live events are delivered as they are */
    struct evb_progress progress;
    struct evb_reader reader;
    struct evb_bookmark
        *bookmark;               /* of the subscription, owned by the first; NULL: not resumable */
    struct evb_last *latest;     /* owned; fixed after init; NULL: it did not ask for from=last */
    unsigned proofs;             /* of the bus's recovery, when the subscription joined */
    unsigned gaps;               /* of the bus's recovery, as far as `progress` knows of them */
    struct evb_position doubted; /* the lowest implausible position that awaits a barrier */
    int64_t doubted_ms;          /* monotonic: when its event arrived; 0: there is none */
    struct evb_shared_position read;   /* of the last event that it has read; 0-0: none */
    struct evb_shared_position unread; /* where it reads; 0-0: it does not */
};

/* One, or in a Cluster one for each partition of its types; NULL: it never reads the history. */
static inline struct evb_replay *evb_replay_of(const evbus_sub *sub)
{
    return sub->extra->part[EVB_PART_replay];
}

static inline int evb_replay_count(const struct evb_replay *all)
{
    return all ? all->count : 0;
}

#define EVB_REPLAY_EACH(sub, replay)                                                               \
    for (struct evb_replay *replay = evb_replay_of(sub),                                           \
                           *replay##_end = replay + evb_replay_count(replay);                      \
         replay < replay##_end; replay++)

/* Those that have checkpoints, or are not LIVE. */
static inline struct evb_node *evb_replays_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_replay];
}

static inline struct evb_recovery *evb_replay_recovery(const struct evb_replay *replay)
{
    return evb_redis_recovery(&replay->part->redis);
}

static inline const struct evb_stream_facts *evb_replay_facts(const struct evb_replay *replay)
{
    return &evb_redis_stream(&replay->part->redis)->facts;
}

/* The subscription has ended, or the bus is closing. */
bool evb_replay_is_over(const struct evb_replay *replay);
/* Redis refuses its channel at maxmemory. */
bool evb_replay_is_starved(const struct evb_replay *replay);
/* While it is set, the bus's recovery does not read for the subscription. */
void evb_replay_set_replaying(struct evb_replay *replay, bool on);
/* Sets that, and adds it to the bus's list. */
void evb_replay_activate(struct evb_replay *replay);
/* The position that its option `from` stands for. */
struct evb_position evb_replay_start_position(const struct evb_replay *replay);
/* Reports a gap, with the usual text and the current time if it has none. */
void evb_replay_report_gap(struct evb_replay *replay, struct evb_gap gap);
/* Reports a gap from its position until `to_ms`; 0: until now. `why` NULL: the usual text. */
void evb_replay_report_unread(struct evb_replay *replay, enum evb_loss cause, const char *why,
                              int64_t to_ms);
/* Reports a loss after a position that is only a time. The reader finds losses by counting entries,
 * which such a position does not allow. */
void evb_replay_check_time(struct evb_replay *replay);

#endif
