/*
 * cursor.h - how far the history was heard, and whether something was lost since.
 *
 * A fence that arrived proves that all before it has arrived, though nothing matched. What
 * arrives after it says in its message where it stands in the history, and anybody may write
 * messages: such a place counts when the history has that very entry. So a cursor keeps several
 * places to go on from, the newest two and older ones at growing distances, and a reader takes
 * the newest that is there. The same finds the last entry that two servers have in common after
 * a failover. Entries are counted in their positions: two of them tell how many lie between.
 * Pure; loop only.
 */
#ifndef EVB_REDIS_CURSOR_H
#define EVB_REDIS_CURSOR_H
#include "event/seen.h"
#include "redis/history/stream.h"

enum evb_loss {
    EVB_LOSS_NONE,
    EVB_LOSS_TRIMMED,     /* by age, count or bytes */
    EVB_LOSS_EVICTED,     /* the stream was deleted: by maxmemory-policy, or by hand */
    EVB_LOSS_FLUSHED,     /* all keys were: FLUSHALL, or a restart without persistence */
    EVB_LOSS_ROLLED_BACK, /* the server lost its newest entries: failover, restart */
    /* Not found in the history: who tells of these has the words, too. */
    EVB_LOSS_TOO_LARGE, /* for event.max.bytes */
    EVB_LOSS_LIMIT,     /* recovery.max.events, recovery.max.time */
    EVB_LOSS_MEMORY,
    EVB_LOSS_REFUSED, /* the history cannot be read */
    EVB_LOSS_UNKEPT,  /* events were published without being stored */
    EVB_LOSS_OUTAGE,  /* an outage without history */
    EVB_LOSS_GROUP,   /* a group had no member for group.ttl */
    EVB_LOSSES
};

struct evb_step { /* an entry that was heard or read */
    struct evb_position at;
    uint64_t print; /* evb_print() of its event; 0: not known */
};

enum { EVB_STEPS_PAST = 16, EVB_STEPS = EVB_STEPS_PAST + 5 };

struct evb_cursor {
    char epoch[EVB_EPOCH_TEXT]; /* of `at`; "": not known */
    struct evb_position at;     /* all up to here was heard */
    bool exact; /* `at` is an entry, or the place before the first, not only a time */
    bool known;
    bool missed;              /* the newest that was heard could not be had: it is read, too */
    int64_t proven_ms;        /* server's time when it was last proven; 0: never */
    struct evb_step last[2];  /* heard since, by their messages; the newest first */
    struct evb_step fresh[2]; /* the same of those that were heard since the last proof */
    struct evb_step past[EVB_STEPS_PAST]; /* each half as often replaced as the one before it */
    /* Two steps that later ones do not replace: where it began, and the last that Redis confirmed
     * after a rollback or kept as a checkpoint. */
    struct evb_position origin, saved;
    uint32_t noted, kept; /* events towards the next step for `past`; steps that went there */
};

/* Begins at an entry, or before the first (0-0). */
void evb_cursor_set(struct evb_cursor *cursor, const char *epoch, struct evb_position at);
/* All since that time of the server may be missing. It stays known when it was last proven. */
void evb_cursor_set_time(struct evb_cursor *cursor, const char *epoch, int64_t server_ms);
/* The history was read up to this entry. */
void evb_cursor_move(struct evb_cursor *cursor, struct evb_position at);
/* An event arrived that says that it stands there. */
void evb_cursor_hear(struct evb_cursor *cursor, struct evb_position at, uint64_t print);
void evb_cursor_miss(struct evb_cursor *cursor); /* that one could not be had */
/* The fence of these facts arrived. */
void evb_cursor_prove(struct evb_cursor *cursor, const struct evb_stream_facts *facts);
/* The server's time from which on something may be missing that is lost behind `at`: that of the
 * entry, or when it was last proven, if that was later; else the beginning of the history. */
int64_t evb_cursor_time(const struct evb_cursor *cursor, struct evb_position at);
/* Where to go on from, newest first. How many: 0 where it stands at a time, or before the first. */
size_t evb_cursor_steps(const struct evb_cursor *cursor, struct evb_step steps[EVB_STEPS]);

/* As of the fence of these facts nothing was added that it has not heard. */
bool evb_cursor_is_at_end(const struct evb_cursor *cursor, const struct evb_stream_facts *facts);

/* Is all since that time of the server still there? */
enum evb_loss evb_loss_since(struct evb_position from, const struct evb_stream_facts *facts);
/* What a jump from `from` to `to` within one epoch means. `begun`: entries before the stream
 * that is there. `*count` is at most so many entries of all types, -1: not known. */
enum evb_loss evb_loss_between(struct evb_position from, struct evb_position to, uint64_t begun,
                               int64_t *count);
const char *evb_loss_name(enum evb_loss loss);  /* "trimmed" */
const char *evb_loss_words(enum evb_loss loss); /* of those that are found in the history */

#endif
