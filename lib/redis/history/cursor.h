/*
 * cursor.h - how far a bus has received the history, and whether events were lost since.
 *
 * The arrival of a barrier (fence) proves that all earlier events have arrived, even if none
 * matched. Later messages state their own position in the history, but any client can publish a
 * message, so such a position is trusted only if the history has that very entry. A cursor
 * therefore keeps several positions to resume from (steps): the newest two, and older ones at
 * growing distances. A reader uses the newest that exists. The same search finds the last entry
 * that two servers have in common after a failover. A position includes an entry count, so two
 * positions show how many entries lie between them. Pure; loop only.
 */
#ifndef EVB_REDIS_CURSOR_H
#define EVB_REDIS_CURSOR_H
#include "event/seen.h"
#include "redis/history/stream.h"

enum evb_loss {
    EVB_LOSS_NONE,
    EVB_LOSS_TRIMMED,     /* by age, count or bytes */
    EVB_LOSS_EVICTED,     /* the stream was deleted: by maxmemory-policy, or by hand */
    EVB_LOSS_FLUSHED,     /* all keys were deleted: FLUSHALL, restart without persistence */
    EVB_LOSS_ROLLED_BACK, /* the server lost its newest entries: failover, restart */
    /* These are not detected in the history; the code that reports one supplies its message. */
    EVB_LOSS_TOO_LARGE, /* for event.max.bytes */
    EVB_LOSS_LIMIT,     /* recovery.max.events, recovery.max.time */
    EVB_LOSS_MEMORY,
    EVB_LOSS_REFUSED, /* the history cannot be read */
    EVB_LOSS_UNKEPT,  /* events were published without being stored */
    EVB_LOSS_OUTAGE,  /* an outage without history */
    EVB_LOSS_GROUP,   /* a group had no member for group.ttl */
    EVB_LOSS_DROPPED, /* a publisher dropped events before they reached Redis */
    EVB_LOSSES
};

struct evb_step { /* an entry that was received live, or read */
    struct evb_position at;
    uint64_t print; /* evb_print() of its event; 0: not known */
};

enum { EVB_STEPS_PAST = 16, EVB_STEPS = EVB_STEPS_PAST + 5 };

struct evb_cursor {
    char epoch[EVB_EPOCH_TEXT]; /* of `at`; "": not known */
    struct evb_position at;     /* all events up to here were received */
    bool exact; /* `at` is an entry or precedes the first entry; false: only a time */
    bool known;
    bool missed;                          /* the newest step's own event must be read too */
    int64_t proven_ms;                    /* server's time when it was last proven; 0: never */
    struct evb_step last[2];              /* positions of later messages, newest first */
    struct evb_step fresh[2];             /* the same, but only since the last proof */
    struct evb_step past[EVB_STEPS_PAST]; /* each is replaced half as often as its predecessor */
    /* Two steps that later ones do not replace: where the cursor began, and the last that Redis
     * confirmed after a rollback or kept as a checkpoint. */
    struct evb_position origin, saved;
    uint32_t noted, kept; /* events towards the next step of `past`; steps added to it */
};

/* Begins at an entry, or before the first (0-0). */
void evb_cursor_set(struct evb_cursor *cursor, const char *epoch, struct evb_position at);
/* Events since that server time may be missing. Keeps the time of the last proof. */
void evb_cursor_set_time(struct evb_cursor *cursor, const char *epoch, int64_t server_ms);
/* The history was read up to this entry. */
void evb_cursor_move(struct evb_cursor *cursor, struct evb_position at);
/* Records the arrival of an event whose message states this position. */
void evb_cursor_hear(struct evb_cursor *cursor, struct evb_position at, uint64_t print);
void evb_cursor_miss(struct evb_cursor *cursor); /* that event must be read again */
/* Records the arrival of the barrier that returned `facts`. */
void evb_cursor_prove(struct evb_cursor *cursor, const struct evb_stream_facts *facts);
/* The server time at which a loss after `at` may begin: the later of the entry's time and the last
 * proof, or else the beginning of the history. */
int64_t evb_cursor_time(const struct evb_cursor *cursor, struct evb_position at);
/* Lists the positions to resume from, newest first, and returns their number: 0 if the cursor is at
 * a time, or before the first entry. */
size_t evb_cursor_steps(const struct evb_cursor *cursor, struct evb_step steps[EVB_STEPS]);

/* True if the cursor had reached the end of the history at the barrier that returned `facts`. */
bool evb_cursor_is_at_end(const struct evb_cursor *cursor, const struct evb_stream_facts *facts);

/* Why events after `from` are missing from the history; EVB_LOSS_NONE if none are. */
enum evb_loss evb_loss_since(struct evb_position from, const struct evb_stream_facts *facts);
/* Classifies a jump from `from` to `to` within one epoch. `begun` is the number of entries before
 * the current stream. `*count` is an upper bound of the lost entries, of all types; -1: unknown. */
enum evb_loss evb_loss_between(struct evb_position from, struct evb_position to, uint64_t begun,
                               int64_t *count);
const char *evb_loss_name(enum evb_loss loss);  /* "trimmed" */
const char *evb_loss_words(enum evb_loss loss); /* for losses detected in the history */

#endif
