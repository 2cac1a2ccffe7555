/*
 * replay_state.h - the state of a subscription that reads one partition's history, which the
 * files replay*.c share. Loop only, except the inline functions.
 */
#ifndef EVB_REPLAY_STATE_H
#define EVB_REPLAY_STATE_H
#include "features/features.h"
#include "features/replay/bookmark.h"
#include "features/replay/progress.h"
#include "features/replay/replay_last.h"
#include "features/replay/trend.h"
#include "redis/shard/access.h"

struct evb_final_read;

/* Hooks of the feature that keeps the checkpoint. They run on the loop, and may be NULL. */
struct evb_replay_holder {
    void (*begin)(evbus_sub *sub); /* the subscription is registered */
    /* A reference to the input that the handler gets instead of `event`; NULL: no memory. */
    evbus_event *(*view)(evbus_sub *sub, evbus_event *event);
    /* Returns the hash that has the checkpoint, or NULL, and writes the name of the subscription's
     * field of this kind. Replaces `*part` if the hash is in another partition. Required. */
    const char *(*field)(const evbus_sub *sub, const char *kind, struct evb_buf *name,
                         struct evb_partition **part);
    bool history_optional; /* a missing history is a gap only once a position is known */
};

struct evb_caught_up {                 /* see caught_up.h */
    atomic_bool is_marked, is_reached; /* any thread; neither is ever cleared */

    /* Fixed once `is_marked` is set. With a checkpoint, progress.h has the mark instead. */
    union {
        int64_t finished;           /* on the loop: the count of calls after the marked events */
        uint64_t arrivals;          /* with lanes: their count of arrivals */
        struct evb_position newest; /* in a queue: of the marked events */
    };
};

struct evb_replay_start {          /* see replay_older.h; all 0: unknown */
    int64_t ms, mono_ms;           /* the start, on the server's and on the monotonic clock */
    int64_t seen_ms, seen_mono_ms; /* when this process learned it */
};

struct evb_replay {
    struct evb_job job;         /* starts the replay on the loop */
    struct evb_node node;       /* in the bus's list, which holds a reference to `sub` */
    struct evb_node awake;      /* in evb_replay_lists.awake, or in no list */
    struct evb_job end_job;     /* first replay only: wakes them all when `sub` has ended */
    atomic_bool is_end_posted;  /* any thread */
    evbus_sub *sub;             /* borrowed; owns this struct */
    struct evb_partition *part; /* borrowed; the partition that is read */
    int count;                  /* number of replays of the subscription */
    struct evb_moment from;
    const struct evb_replay_holder *holder; /* fixed after init; NULL: no checkpoint */
    bool planned;                           /* fixed after init; starts in the history, not live */
    bool lags;                              /* the lag was reported with evb_sub_lag() */
    bool recovers;                          /* it continues the bus's recovery, */
    int recovered;                          /* and has read this many events before it lags */
    bool has_warned;                        /* first replay only: that it loses ground */
    atomic_bool is_losing;                  /* likewise; any thread: that degrades the bus */
    bool awaits_time;     /* from=AGE: waits for the barrier that gives the server's time */
    bool starts_live;     /* resumable from now without a readable history; not a gap */
    bool may_expire;      /* expired=quiet, until the subscription has first caught up */
    bool discarded;       /* first replay only: the closing bus has discarded an event */
    bool polls;           /* see evb_replay_is_starved(); live events are ignored */
    bool blind;           /* no history to resume from: live events are delivered untracked */
    bool has_sought;      /* it has begun to read the history at least once */
    bool has_read_all;    /* without a checkpoint: it has reached the end of the history once */
    struct {              /* see replay_careful.h */
        int64_t until_ms; /* monotonic: the time limit; 0: the reader waits for nothing */
        int64_t unlogged_crashes;
        bool is_on, awaits_reply;
    } careful;
    struct evb_gap lost_checkpoint; /* to report at the start, if it has a reason */
    struct {                        /* see replay_late.h */
        int64_t confirmed_ms;       /* monotonic: when Redis confirmed the channel; 0: not yet */
        int64_t held_ms;            /* monotonic: when the first live event was kept; 0: none was */
        bool has_begun;             /* a subscription starts late at most once */
        bool is_starting;           /* it has neither read an event nor joined the live ones */
        bool is_awaited;            /* by evbus_sub_wait(); written under the subscription's lock */
    } late;
    struct evb_replay_start start;
    struct {                            /* see replay_successor.h */
        struct evb_position checkpoint; /* at which it last took over */
        bool is_awaited;                /* reading waits for the reply */
        bool has_text;                  /* Redis has a predecessor's */
    } inherited;
    struct evb_progress progress;
    struct evb_reader reader;
    struct evb_final_read *final; /* owned; NULL: it has not begun */
    int64_t size, size_most; /* fixed after init: the backlog's limit, and how far it may grow */
    int64_t unstarted;       /* the backlog's length when the page size was last adapted */
    _Atomic int64_t started_closing; /* any thread: events started since the bus began to close */
    size_t withdrawn;                /* events that the closing bus has removed from its queue */
    /* Shared by the subscription's replays, and owned by the first. NULL: not resumable. */
    struct evb_bookmark *bookmark;
    struct evb_last *latest;     /* owned; fixed after init; NULL: not from=last */
    unsigned proofs;             /* the recovery's barrier count when the subscription joined */
    unsigned gaps;               /* the recovery's gap count that `progress` has accounted for */
    struct evb_position doubted; /* the lowest implausible position that awaits a barrier */
    int64_t doubted_ms;          /* monotonic: when its event arrived; 0: there is none */
    struct evb_shared_position read;   /* of the last entry read; 0-0: none */
    struct evb_shared_position unread; /* where reading continues; 0-0: not reading */
    struct evb_caught_up caught_up;    /* first replay only */
    struct evb_trend trend;            /* first replay only */
    int64_t arrivals;                  /* first replay only: live events for the subscription */
    char *lease_label; /* first replay only; owned; fixed after init: " (durable NAME)", or NULL */
};

/* The subscription's array of replays, one for each partition of its types. NULL: the subscription
 * never reads the history. */
static inline struct evb_replay *evb_replay_of(const evbus_sub *sub)
{
    return sub->extra->part[EVB_PART_replay];
}

static inline int evb_replay_count(const struct evb_replay *all)
{
    return all ? all->count : 0;
}

static inline struct evb_replay *evb_replay_in(const evbus_sub *sub,
                                               const struct evb_partition *part)
{
    struct evb_replay *all = evb_replay_of(sub);
    return all && all->count > 1 ? &all[part->number] : all;
}

#define EVB_REPLAY_EACH(sub, replay)                                                               \
    for (struct evb_replay *replay = evb_replay_of(sub),                                           \
                           *replay##_end = replay ? replay + evb_replay_count(replay) : NULL;      \
         replay != replay##_end; replay++)

struct evb_replay_lists {
    struct evb_node all; /* the replays that have checkpoints or are not LIVE */
    /* Those that the next progress hook visits. The others are woken by what they wait for: their
     * channel, a reply, a connection or a heartbeat. */
    struct evb_node awake;
    bool has_handed_over;   /* a replay may have `recovers` set */
    bool has_returned;      /* to a channel, since the last progress hook */
    int announced;          /* evbus.slow events since the last recovery was handed over */
    int64_t handed_over_ms; /* monotonic */
    int64_t warned_ms;      /* monotonic: when lost ground was last logged */
    /* see replay_late.h */
    uint64_t unreadable;         /* bits: partitions that have refused a read on this connection */
    struct evb_timer hold_timer; /* initialized on demand */
};

static inline struct evb_replay_lists *evb_replay_lists(const struct evbus *bus)
{
    return bus->part[EVB_PART_replay];
}

static inline struct evb_node *evb_replays_of(const struct evbus *bus)
{
    return &evb_replay_lists(bus)->all;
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
/* Redis refuses the subscription's channel because maxmemory is reached, or the bus has left it. */
bool evb_replay_is_starved(const struct evb_replay *replay);
/* While the replaying flag is set, the bus's recovery does not read for the subscription. */
void evb_replay_set_replaying(struct evb_replay *replay, bool on);
/* Makes the next progress hook visit the replay, if it is in the bus's list. */
void evb_replay_wake(struct evb_replay *replay);
/* Wakes all replays of the subscription, and requests that hook. */
void evb_replay_advance_soon(const evbus_sub *sub);
/* Sets the replaying flag, and adds the replay to the bus's list. */
void evb_replay_activate(struct evb_replay *replay);
/* True: the bus has found a loss or skipped entries since the last call. */
bool evb_replay_notice_gaps(struct evb_replay *replay);
/* From the next start on, the reader takes turns with others, and shares their pages. */
void evb_replay_share_reads(struct evb_replay *replay);
/* The reads that begin between these calls can share a command. */
void evb_replay_hold_reads(struct evb_partition *part);
void evb_replay_release_reads(struct evb_partition *part);
/* Activates the replay, and starts reading at its cursor. */
void evb_replay_read_on(struct evb_replay *replay);
/* True: no other replay of the subscription lags, so the caller reports the lag. */
bool evb_replay_begin_lag(struct evb_replay *replay);
/* Reports the end of the subscription's lag, unless another of its replays still lags. */
void evb_replay_end_lag(struct evb_replay *replay);
/* A subscription that started live has no origin until it falls behind. If that happens during the
 * first handshake, the server's time is unknown, and a later call sets it. */
void evb_replay_set_live_origin(struct evb_replay *replay);
/* The start position that the option `from` specifies. */
struct evb_position evb_replay_start_position(const struct evb_replay *replay);
/* Reports a gap. `reason` defaults to the standard text of the cause, and `to_ms` to now. */
void evb_replay_report_gap(struct evb_replay *replay, struct evb_gap gap);
/* Reports what the reader has found. The gap of a rollback may wait: see bus/rollback.h. */
void evb_replay_report_lost(struct evb_replay *replay, const struct evb_lost *lost);
/* Reports a gap from the read position until `to_ms` (0: now). `why` NULL: the standard text. */
void evb_replay_report_unread(struct evb_replay *replay, enum evb_loss cause, const char *why,
                              int64_t to_ms);

#endif
