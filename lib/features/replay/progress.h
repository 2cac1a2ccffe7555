/*
 * progress.h - what one subscription has received from one history, what it has handled, and where
 * its successor must resume. A state machine without I/O, for lagging, from=, durable= and leader=
 * subscriptions alike. Loop only, except where a function says otherwise.
 *
 *   PAUSED --resume--> SEEKING --> CATCHING_UP <--> JOINED --> LIVE
 *                         |            ^   ^                     |
 *                         v            |   +--- no room ---------+
 *                     ROLLED_BACK -----+
 *
 * A lost connection leads to SEEKING and a lost lease to PAUSED, from any state.
 *
 * Positions say where to read, but a rollback invalidates them: publishers resend, and an event
 * gets a second position. An event is therefore identified by its publisher and sequence number.
 * The history stores each publisher's events in sequence, also when they are resent, so the last
 * number delivered from each publisher identifies every duplicate.
 *
 * With checkpoints, each event is pending from its delivery until its completion. The checkpoint is
 * the position before the first pending event. A pending event that a rollback has removed has no
 * position until it is read again; it can only reappear after what has been read so far.
 *
 * A live event whose position is implausible is tracked like any other, but the checkpoint does not
 * pass it until a barrier or the history confirms that position.
 */
#ifndef EVB_PROGRESS_H
#define EVB_PROGRESS_H
#include "base/list.h"
#include "base/map.h"
#include "event/event.h"
#include "redis/history/reader.h"
#include <pthread.h>

/* The latest publishers are remembered however old their events are: after a rollback, reading
 * resumes several hundred events earlier, which may have been days ago. */
enum { EVB_PROGRESS_PUBLISHERS = 1024 };

enum evb_progress_state {
    EVB_PROGRESS_PAUSED,      /* another process may hold the lease */
    EVB_PROGRESS_SEEKING,     /* the server has not confirmed the position yet */
    EVB_PROGRESS_ROLLED_BACK, /* rereads events that were already received */
    EVB_PROGRESS_CATCHING_UP, /* reads events that were not received yet */
    EVB_PROGRESS_JOINED,      /* receives live events, and may be ahead of the bus */
    EVB_PROGRESS_LIVE         /* receives what the bus receives or recovers */
};

enum evb_progress_source {
    EVB_PROGRESS_STORED, /* the subscription read the event from the history */
    EVB_PROGRESS_FRESH,  /* the bus receives the event for the first time */
    EVB_PROGRESS_REPEAT  /* the bus has received the event before */
};

struct evb_checkpoint {
    struct evb_position at;
    const char *epoch; /* of the history that contains `at`; "": unknown */
};

struct evb_finished {               /* of one publisher, after a rollback */
    char node[EVB_NODE_LENGTH + 1]; /* the publisher */
    uint64_t seq;                   /* its events up to this number are handled */
    uint64_t ms;                    /* evb_progress.lost_ms */
};

struct evb_progress;

struct evb_progress_hooks {
    void (*stop_reading)(struct evb_progress *progress); /* before the cursor changes */
    /* Has the subscription been offered every event up to the bus's cursor? Called while live. */
    bool (*has_bus_events)(struct evb_progress *progress);
    bool (*is_retrying)(struct evb_progress *progress); /* `lead_most` applies only then */
    /* Was this resent event first published before the subscription's start? */
    bool (*predates)(struct evb_progress *progress, const evbus_event *event);
};

struct evb_progress {
    /* fixed after init */
    const struct evb_progress_hooks *hooks;
    const struct evb_cursor *bus_cursor; /* borrowed */
    uint64_t lead_most; /* events that are delivered from the first pending one on; 0: any number */
    bool checkpoints;   /* durable= or leader= */

    /* loop only */
    enum evb_progress_state state;
    struct evb_cursor cursor;   /* where reading continues; LIVE: `bus_cursor` applies instead */
    struct evb_position origin; /* start or last takeover; earlier events are not wanted */
    uint64_t lost_ms;   /* the time in its position at the last rollback or resent event; or 0 */
    uint64_t reread_ms; /* a reread skips earlier positions, also on the next connection; or 0 */
    struct evb_position joined; /* JOINED: the history was read up to here */
    int64_t barrier_ms;         /* JOINED: server time at the last barrier before joining */
    uint64_t horizon_ms;        /* set by the owner; a later live position is implausible */
    struct evb_map publishers;  /* node -> its last delivered event; owned */
    struct evb_node by_age;     /* the publishers, least recently seen first */
    unsigned losses;            /* calls of evb_progress_expect_duplicates() */
    bool has_read;              /* has not always been LIVE */
    bool confirmed;             /* the current server has the checkpoint's position */
    struct {                    /* the bus's own events that are still unread */
        int64_t count;
        uint64_t first, last; /* their sequence numbers */
        char node[EVB_NODE_LENGTH];
    } own;

    /* under lock (a leaf) */
    pthread_mutex_t lock;
    struct evb_map pending;       /* key -> event; owned */
    struct evb_node placed;       /* pending events, in the order of the history */
    struct evb_node unplaced;     /* pending events without a position */
    struct evb_position frontier; /* events up to here are delivered or skipped */
    struct evb_position admitted; /* of the newest event that evb_progress_admit() has accepted */
    struct evb_position oldest;   /* the history has trimmed the events before this position */
    struct evb_position left;     /* of the first event that evb_progress_leave() has; 0-0: none */
    struct evb_position end;      /* the frontier when the history was first read to its end */
    bool has_end;                 /* `end` is set; evb_progress_start() clears it */
    uint64_t placements;          /* how often an event has entered `placed` */
    bool is_too_far;              /* an event was refused because of `lead_most` */
    size_t placed_count;          /* the length of `placed` */
    size_t sampled_count; /* what it was when evb_progress_estimate_ms() was first called, */
    int64_t sampled_ms;   /* and when that was; 0: never */
    bool closing;         /* evb_progress_admit() was called with `closing` */
    size_t unadmitted;    /* the placed events after `admitted` at that time */
    bool moved;           /* a completion has moved the checkpoint since it was read */
};

/* `state` is PAUSED with checkpoints, SEEKING for from=, and otherwise LIVE. Any thread. */
void evb_progress_init(struct evb_progress *progress, enum evb_progress_state state,
                       const struct evb_cursor *bus_cursor, const struct evb_progress_hooks *hooks);
void evb_progress_fini(struct evb_progress *progress);

/* ---- transitions ---- */

/* Allows reading once a position is known. `saved` is the checkpoint in Redis, or NULL. Reading
 * continues at the subscription's own position unless `saved` is later. Does nothing unless
 * PAUSED. */
void evb_progress_resume(struct evb_progress *progress, const struct evb_checkpoint *saved);
/* Sets the position. A position with sequence number 0 is only a time. */
void evb_progress_start(struct evb_progress *progress, const struct evb_checkpoint *from);
void evb_progress_pause(struct evb_progress *progress);
/* PAUSED: delivered events whose handler has not begun are cancelled, and will be delivered
 * again. */
void evb_progress_recall(struct evb_progress *progress);
/* The pending events are discarded, and no longer hold the checkpoint back. */
void evb_progress_forget_pending(struct evb_progress *progress);
/* The handled event with this evb_seen_key() is read and delivered again. */
void evb_progress_redeliver(struct evb_progress *progress, uint64_t key);
/* Whether the history has this pending event after the cursor, because an earlier event is to be
 * redelivered. The checkpoint cannot pass it before it is read again. Any thread. */
bool evb_progress_will_reread(struct evb_progress *progress, uint64_t key);
/* Recalls such an event, which must not have started. True: the caller must discard its copy. */
bool evb_progress_recall_ahead(struct evb_progress *progress, uint64_t key);
/* The connection is lost, and the next server may have another history. */
void evb_progress_disconnect(struct evb_progress *progress);
/* The subscription must read the history, from this event on; NULL: after the last event. */
void evb_progress_fall_behind(struct evb_progress *progress, const evbus_event *event);
/* The newest entries of the history are lost. Reading continues after `at`, and skips the positions
 * before `start_ms` until it has found a later one or the end of the history. */
void evb_progress_roll_back(struct evb_progress *progress, struct evb_position at,
                            uint64_t start_ms);
/* Events that were delivered may come again, because Redis has lost them or they are reread. */
void evb_progress_expect_duplicates(struct evb_progress *progress);
/* The subscription has read the history up to its last position, `end`. */
void evb_progress_join(struct evb_progress *progress, struct evb_position end);
/* JOINED: Redis was flushed, and its clock was set back since the last entry that was read. Live
 * events of the new history then look as if they had been read. */
bool evb_progress_has_history_restarted(const struct evb_progress *progress,
                                        const struct evb_stream_facts *facts);
/* JOINED: the bus has caught up with the subscription. */
void evb_progress_follow_bus(struct evb_progress *progress);

/* ---- events ---- */

static inline bool evb_progress_is_live(const struct evb_progress *progress)
{
    return progress->state >= EVB_PROGRESS_JOINED;
}

/* One of the bus's own events has arrived from Redis. The event counts in `own` until it is
 * delivered or skipped. */
void evb_progress_await_own(struct evb_progress *progress, const evbus_event *event);
/* The event no longer counts in `own`, if it did. */
void evb_progress_pass_own(struct evb_progress *progress, const evbus_event *event);

/* For an event that the subscription has not read itself. */
static inline bool evb_progress_is_plausible(const struct evb_progress *progress,
                                             const evbus_event *event)
{
    return event->position.ms <= progress->horizon_ms || event->origin == EVBUS_ORIGIN_REPLAY;
}

/* Calls deliver() unless the event is a duplicate. deliver() returns false if there is no room, and
 * may complete the event. Unless the result is EVB_TAKEN, the event must be offered again. */
enum evb_taken evb_progress_offer(struct evb_progress *progress, evbus_event *event,
                                  enum evb_progress_source source,
                                  bool (*deliver)(evbus_event *event, void *user), void *user);
/* The entry that was read at this position is not for the subscription. */
void evb_progress_skip(struct evb_progress *progress, struct evb_position at);
/* The same for a live event. */
void evb_progress_skip_live(struct evb_progress *progress, const evbus_event *event);
/* The history has no event before this position any more. */
void evb_progress_set_oldest(struct evb_progress *progress, struct evb_position oldest);
/* Whether the event with this evb_seen_key() may start. After a call with `closing`, the backlog
 * stays in Redis. The exceptions are events that the history lacks, and holes: events before one
 * that has started, because the next process would repeat that one. Any thread. */
bool evb_progress_admit(struct evb_progress *progress, uint64_t key, bool closing);
/* From now on, the holes stay in Redis too. Any thread. */
void evb_progress_leave_holes(struct evb_progress *progress);
/* The next process resumes at the event with this evb_seen_key(), so neither it nor a later one may
 * start. False: it is not pending. Any thread. */
bool evb_progress_leave(struct evb_progress *progress, uint64_t key);
/* Whether `lead_most` is reached. If so, evb_progress_complete() reports the next move. */
bool evb_progress_is_too_far(struct evb_progress *progress);
/* The handler for the event with this evb_seen_key() is about to run. False: it must not, because
 * the event was recalled or has begun already. Any thread. */
bool evb_progress_begin(struct evb_progress *progress, uint64_t key);
/* Undoes evb_progress_begin(), so that the event can be recalled. Any thread. */
void evb_progress_return(struct evb_progress *progress, uint64_t key);
/* The event is handled; unknown keys are ignored. True: the checkpoint has moved, for the first
 * time since it was read or was too far behind. Any thread. */
bool evb_progress_complete(struct evb_progress *progress, uint64_t key);

/* ---- the checkpoint ---- */

bool evb_progress_has_checkpoint(const struct evb_progress *progress);
/* False: there is none to save now, and the one in Redis must stay. */
bool evb_progress_checkpoint(struct evb_progress *progress, struct evb_position *at);
/* A rollback can put handled events behind the checkpoint `at`. Lists the latest publishers whose
 * events that may concern, and returns their number. */
size_t evb_progress_list_finished(struct evb_progress *progress, struct evb_position at,
                                  struct evb_finished list[], size_t most);
/* Treats the events that a predecessor has listed as duplicates. */
void evb_progress_add_finished(struct evb_progress *progress, const struct evb_finished *finished);
/* No event between the checkpoint and `at` is for the subscription. */
void evb_progress_advance(struct evb_progress *progress, struct evb_position at);
/* Whether the history has been read to its end, and the events up to *end have been delivered. With
 * `completed`, none of them may be pending either. Any thread. */
bool evb_progress_has_passed_end(struct evb_progress *progress, bool completed,
                                 struct evb_position *end);
/* Whether the event with this evb_seen_key() is pending. Any thread. */
bool evb_progress_is_pending(struct evb_progress *progress, uint64_t key);
/* The number of pending events that have a position. Any thread. */
size_t evb_progress_count_pending(struct evb_progress *progress);
/* The time that they need, at the rate at which their number has fallen since the first call.
 * INT64_MAX: it has not fallen. Any thread. */
int64_t evb_progress_estimate_ms(struct evb_progress *progress, int64_t now_ms, bool only_holes);
/* The position of the first pending event; 0-0: there is none. Any thread. */
struct evb_position evb_progress_first_pending(struct evb_progress *progress);
bool evb_progress_is_unsaved(struct evb_progress *progress);

#endif
