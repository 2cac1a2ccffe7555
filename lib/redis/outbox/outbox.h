/*
 * outbox.h - what the bus owes Redis: events accepted for it and not yet answered, in the
 * order of the wire, bounded in events, bytes and age.
 *
 * An item's way: admitted (publisher's thread: room is reserved) -> inbox of the loop -> waiting ->
 * written -> answered. Exactly one final outcome each. Admission: any thread; all else: loop only.
 */
#ifndef EVB_REDIS_OUTBOX_H
#define EVB_REDIS_OUTBOX_H
#include "base/log.h"
#include "base/metrics.h"
#include "redis/outbox/account.h"
#include "redis/outbox/item.h"
#include "redis/conn/resp.h"
#include "redis/outbox/spool.h"
#include "redis/outbox/tail.h"
#include "redis/outbox/window.h"
#include <evbus.h>
#include <stdatomic.h>
#include <stdint.h>

/* Hosted servers take 3,999 words behind a script: 13 are there always, an event has seven at most,
 * and each group of the events' types has one. */
enum { EVB_CALL_GROUPS = 3500 };

/* While so many commands are unanswered, events gather for a full call: most of what a small one
 * costs is the call. */
enum { EVB_CALLS_AHEAD = 16 };

enum { EVB_NUMBERS_KNOWN = 65536 }; /* the last ones: by far more than echoes are late */

struct evb_outbox {
    /* fixed after init */
    struct evb_account *account; /* borrowed: the bus's */
    int64_t max_age_ms;
    bool may_resend;
    int replicas;            /* so many must have an event before it is acknowledged */
    bool sharded;            /* of a Cluster: all events go by the script, which patterns need */
    bool bundles;            /* events that can go as one message do, without the script, too */
    const char *own;         /* borrowed: the id of the bus's node */
    struct evb_spool *spool; /* borrowed: numbers events when they are accepted; NULL: no file */
    struct evb_metrics *metrics;
    struct evb_log *log; /* NULL: silent */
    /* How many groups does its type have? With any, it goes by the script alone. NULL: none. */
    size_t (*grouped)(const struct evb_item *item, void *groups);
    void *groups;
    void (*scheduled)(struct evb_outbox *outbox, int64_t due_ms); /* Redis has it; NULL: none */

    /* any thread */
    struct evb_tail tail;
    uint64_t accepted_seq;    /* under the lock of `spool`: the last number that it gave */
    atomic_int up;            /* the link is READY */
    struct evb_window window; /* acknowledged; gives way to what is owed */

    /* loop only */
    struct evb_node node;    /* among the account's */
    struct evb_node waiting; /* never written, or refused for now */
    struct evb_node resend;  /* written on an earlier connection: goes before what waits */
    struct evb_node written;
    struct evb_node unsure; /* answered, and not known to be on the replicas */
    struct evb_node again;  /* refused for now, until all that was written is answered */
    bool history;           /* the script can be run: what is to be kept goes by it */
    bool no_script;         /* it cannot: what is for groups fails */
    bool hold;              /* a call of the script is under way that no other may follow */
    bool answering;         /* the events of one answer are being finished: */
    int64_t freed_events;   /* of these, not given back to the account yet */
    size_t freed_bytes;
    int64_t soonest_ms; /* monotonic: nothing expires before; INT64_MAX: nothing expires */
    int64_t with_ttl;   /* items that bring an end of their own */
    bool past;          /* events of earlier processes may be left, from the outbox's file */
    char speaker[EVB_NODE_LENGTH];            /* then: the node whose events are sent now */
    uint64_t speaker_seq;                     /* then: the highest of its numbers written */
    uint64_t seq;                             /* the last given */
    uint64_t told_seq;                        /* of the last event whose call was answered */
    uint64_t to_keep[EVB_NUMBERS_KNOWN / 64]; /* a bit for each of the last numbers */
    uint64_t written_count, answered_count;   /* commands on this connection */
    char refusal[600];     /* what the last error to PUBLISH says, and a remedy */
    int64_t complained_ms; /* monotonic: when one was last logged */
    int64_t complaints;    /* since then */
    bool doubtful; /* while a report is given: its event was in flight at a drop, and went again */
};

enum evb_admission { EVB_ADMIT, EVB_ADMIT_DROP, EVB_ADMIT_REFUSE, EVB_ADMIT_AWAY };

void evb_outbox_init(struct evb_outbox *outbox, struct evb_account *account,
                     struct evb_metrics *metrics);

/* Any thread. EVB_ADMIT: room is reserved. EVB_ADMIT_DROP: no room, and the policy drops the new
 * one. EVB_ADMIT_REFUSE: policy reject. EVB_ADMIT_AWAY: policy off, and Redis is away. */
enum evb_admission evb_outbox_admit(struct evb_outbox *outbox, size_t size);

void evb_outbox_take(struct evb_outbox *outbox,
                     struct evb_item *item); /* from the inbox; owned now */
void evb_outbox_report(struct evb_outbox *outbox,
                       struct evb_item *item); /* its outcome; owned now */
/* The events of the next command, numbered without a gap and now among the written: for a call of
 * the script, if `scripted`, or for PUBLISH, some in a bundle; 0: none. Expires what is too old. */
size_t evb_outbox_next(struct evb_outbox *outbox, struct evb_item *items[], size_t most);
/* Was the event of that number to be kept, whether or not it could be? One of the last. */
bool evb_outbox_was_to_keep(const struct evb_outbox *outbox, uint64_t seq);
/* Up to which number the answers to calls have come, when a call that begins with `first` is
 * written. */
uint64_t evb_outbox_told(const struct evb_outbox *outbox, const struct evb_item *first);
/* A new connection, before its first event: what the server lacks of the events that were
 * acknowledged lately goes again, before all others (see evb_window_take()). */
void evb_outbox_restore(struct evb_outbox *outbox, uint64_t mark, bool moved);
/* Lets go of what was acknowledged long enough ago. */
void evb_outbox_trim(struct evb_outbox *outbox);
size_t evb_outbox_oldest_length(const struct evb_outbox *outbox); /* that is unanswered; or 0 */
bool evb_outbox_settled(const struct evb_outbox *outbox); /* nothing is written and unanswered */
/* What was answered so far is on enough replicas. */
void evb_outbox_secured(struct evb_outbox *outbox);
void evb_outbox_retry(
    struct evb_outbox *outbox); /* what was refused for now waits again, in front */
void evb_outbox_link_lost(
    struct evb_outbox *outbox); /* what was in flight: in front again, or UNKNOWN */
void evb_outbox_expire(struct evb_outbox *outbox);
int64_t evb_outbox_next_expiry_ms(const struct evb_outbox *outbox); /* monotonic; INT64_MAX: none */
void evb_outbox_abandon(struct evb_outbox *outbox, int error); /* the bus ends: FAILED or UNKNOWN */

/*
 * what Redis's replies to the written events mean for them. Replies come in the
 * order of the commands; each function takes that to the oldest one. Loop only.
 */

/* Is the oldest command a call of the history's script? */
bool evb_answer_is_call(const struct evb_outbox *outbox);
/* To PUBLISH: the receivers, or an error; those that may pass put it back, until
 * evb_outbox_retry(). False: nothing was written. */
bool evb_answer_ok(struct evb_outbox *outbox, int64_t receivers);
bool evb_answer_error(struct evb_outbox *outbox, const char *error);
/* To a call: a result for each event (append.lua). False: it is none. `*keep` is what forbade
 * Redis to keep an event that it published, NULL: nothing. */
bool evb_answer_call(struct evb_outbox *outbox, const struct evb_reply *reply, const char **keep);
/* A call was refused as a whole and did nothing: its events wait for evb_outbox_retry(). `error`
 * NULL: that is no fault, and not logged. */
void evb_answer_refused(struct evb_outbox *outbox, const char *error);

#endif
