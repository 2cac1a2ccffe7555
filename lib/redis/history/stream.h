/*
 * stream.h - a shard's history in Redis: its keys, whether this user may keep it, the
 * commands that publish and keep several events at once, the fence that tells what it holds.
 *
 * One stream a shard.
 * Loop only, except the state.
 */
#ifndef EVB_REDIS_STREAM_H
#define EVB_REDIS_STREAM_H
#include "base/log.h"
#include "event/system.h"
#include "event/position.h"
#include "redis/conn/asks.h"
#include "redis/conn/fault.h"
#include "redis/history/retention.h"
#include "redis/outbox/item.h"
#include "redis/conn/script.h"
#include <stdatomic.h>

/* The cause and the remedy, for the log and the health report. */
#define EVB_FULL_TEXT                                                                              \
    "Redis is out of memory (OOM) and refuses new events: raise maxmemory, run the consumers of "  \
    "groups that have a backlog, or lower history.max.bytes or history.ttl"

enum evb_stream_state {
    EVB_STREAM_OFF,   /* not wanted */
    EVB_STREAM_ASKED, /* not known on this connection yet */
    EVB_STREAM_ON,
    EVB_STREAM_LACKING /* refused: events are published alone, and each heartbeat probes */
};

struct evb_stream_settings {       /* borrowed texts live as long as the shard */
    bool enabled;                  /* the history; the scripts serve groups without it, too */
    bool sharded;                  /* in a Cluster, on sharded channels */
    bool bundles;                  /* events that can go as one message do (publish.coalesce) */
    const char *key_prefix, *node; /* key_prefix NULL: without Redis, no keys */
    const char *tag;               /* of its keys, which lie in one slot of a Cluster; NULL: "0" */
    int partitions;                /* of the bus; 0 counts as 1 */
    bool is_first;                 /* of those: it logs what concerns them all */
    int64_t ttl_ms, max_events, max_bytes;     /* as configured: see `retention` */
    int64_t lease_ms;                          /* lease.ttl, which pages must not endanger */
    int64_t dedup_ms;                          /* publish.dedup */
    int64_t allowance_bytes;                   /* outbox.bytes: see append_overdraft.lua */
    int role;                                  /* EVB_ROLE_* */
    bool ttl_given, events_given, bytes_given; /* false: that limit is only the default */
    struct evb_system system;
};

enum { EVB_EPOCH_TEXT = 48 };

struct evb_unstored {       /* events that were published while their bus was refused the history */
    int64_t from_ms, to_ms; /* Unix time of the server; 0: there are none */
    struct evb_position at; /* they are missing before the entry that follows this one */
};

struct evb_stream_facts { /* what a fence tells, as of its place among all that is published */
    char epoch[EVB_EPOCH_TEXT]; /* of the history's beginning; "": not known */
    struct evb_position last;   /* of the newest entry there ever was */
    struct evb_position first;  /* of the oldest that is there */
    struct evb_position gone;   /* of the newest that was trimmed, or behind it by its time */
    int64_t length;             /* -1: there is no stream */
    uint64_t begun; /* entries before the stream that is there; 0, too, if the server cannot tell */
    int64_t server_ms;
    int64_t asked_ms; /* monotonic: when it was asked; 0: not known */
    bool full;        /* Redis was at maxmemory */
    bool lacks_holds; /* a checkpoint in this partition may lack its hold (unreported.lua) */
    struct evb_unstored unstored;
    int64_t dropped_ms; /* the newest stamp of record_drops.lua; 0: none */
};

enum evb_stream_key {
    EVB_KEY_STREAM,
    EVB_KEY_STATE,
    EVB_KEY_MARK,
    EVB_KEY_LATEST,
    EVB_KEY_GROUPS,                 /* who has groups */
    EVB_APPEND_KEYS,                /* so many are keys of the script append */
    EVB_KEY_DEAD = EVB_APPEND_KEYS, /* dead letters that are settled */
    EVB_KEY_DEAD_ORDER,             /* their store: see unread.lua */
    EVB_KEY_DEAD_LETTERS,
    EVB_KEY_DEAD_STATE,
    EVB_KEY_DEAD_MARK,
    EVB_KEY_LATER, /* scheduled events: see schedule.lua */
    EVB_KEY_LATER_EVENTS,
    EVB_KEY_LATER_ORDER,
    EVB_KEY_LATER_DETAILS,
    EVB_KEY_LATER_TAKEN, /* see publish_due.lua */
    EVB_KEY_LATER_MARK,
    EVB_KEY_PARTITIONS,  /* in a Cluster: how many there are */
    EVB_KEY_CHECKPOINTS, /* see witness.lua */
    EVB_STREAM_KEYS
};

struct evb_stream {
    /* fixed after init */
    struct evb_stream_settings set;
    struct evb_log *log;
    struct evb_scripts scripts;
    char *keys[EVB_STREAM_KEYS]; /* owned */
    struct evb_fault *fault;     /* borrowed: why it is lacking; NULL: nobody asks */
    const void **sole_reader;    /* borrowed, shared by the partitions: see reader.c */
    int64_t idle_ms;             /* the lifetime of its own keys, such as its mark */

    _Atomic int state; /* EVB_STREAM_*; read by any thread */
    atomic_bool full;  /* Redis is at maxmemory; read by any thread */

    /* loop only, of this connection */
    bool alone;        /* the next call must not be followed before its answer */
    bool awaited;      /* such a call is under way */
    bool needs_text;   /* the next call includes the script's text */
    bool no_script;    /* it cannot be run at all */
    char refusal[200]; /* the error that showed that; "": another cause */
    uint64_t sent_seq; /* of the last event in a call */
    int undeclared;    /* calls in a row that lacked streams of groups */
    struct evb_stream_facts facts;
    struct evb_position page_end; /* the history's last position in a page since those facts */

    int64_t asked_ms;  /* monotonic: when the last fence was sent */
    int64_t oom_ms;    /* monotonic: when a call was last refused at maxmemory; 0: never */
    bool told;         /* that it is lacking, in the log */
    bool fence_denied; /* the last one was */
    bool omits_index;  /* of checkpoints, because a fence with that key was denied */
    int64_t hold_ms;   /* how long a lost permission counts as a temporary refusal */
    int64_t call_denied_ms, fence_denied_ms; /* monotonic: since when; 0: they run */

    /* loop only, across connections */
    struct evb_retention retention;
    bool awaits_holds;   /* with sharding: any partition's `lacks_holds` is true or not known */
    int64_t appended_ms; /* monotonic: when a call last succeeded; 0: never */
    int64_t moved_ms;    /* the server's time when it replaced another server; 0: it is the first */
    int64_t unstored_ms; /* monotonic: of this bus's first event that no fence has reported */
    bool unstored_sent;  /* a fence that reports them all is under way */
    bool unstored_news;  /* facts.unstored has changed while this bus was running */
};

int evb_stream_init(struct evb_stream *stream, const struct evb_stream_settings *settings,
                    struct evb_log *log); /* 0, or EVBUS_ENOMEM */
void evb_stream_fini(struct evb_stream *stream);
/* Adds the name of a key that lies in the slot of the history: "evbus:durable:{0}:name". */
void evb_stream_key(const struct evb_stream *stream, struct evb_buf *out, const char *kind,
                    const char *name);
bool evb_stream_may_be(const struct evb_stream *stream);            /* on, or not known yet */
bool evb_stream_is_on(const struct evb_stream *stream);             /* any thread */
const char *evb_stream_state_name(const struct evb_stream *stream); /* "on"; any thread */
void evb_stream_link_up(struct evb_stream *stream);   /* a new connection: all is open */
void evb_stream_link_lost(struct evb_stream *stream); /* not known until the next one */
/* The script cannot be run: from now on, on this connection, events are published alone. */
void evb_stream_lacks(struct evb_stream *stream, const char *error);
/* An event of that time (monotonic) was published without being stored, which was not intended.
 * The next fence that succeeds records it in Redis. */
void evb_stream_note_unstored(struct evb_stream *stream, int64_t since_ms);
bool evb_stream_is_refused(const struct evb_stream *stream); /* the history, or all scripts */
/* Asks whether it still is: the reply is an error, or the integer 1. False: the link is not up. */
bool evb_stream_probe(struct evb_stream *stream, struct evb_asks *asks, evb_ask_fn fn, void *user);

/* Records whether Redis is at maxmemory. Logs a change, and the adopted limits that yield. */
void evb_stream_set_full(struct evb_stream *stream, bool full);
bool evb_stream_is_blocked(const struct evb_stream *stream); /* do its events wait for memory? */

/* The next events are of this node: the bus's, or that of an earlier process whose outbox it sends.
 * Each has a mark of its own. */
void evb_stream_speak_for(struct evb_stream *stream, const char *node);
/* One command that publishes and keeps these, numbered without a gap, and gives them to `groups`.
 * Up to the number `told` the answers to calls have come. `matches`: see evb_grouped_declare(). */
void evb_stream_append(struct evb_stream *stream, struct evb_link *link,
                       struct evb_item *const items[], size_t count, const struct evb_words *groups,
                       const struct evb_buf *matches, uint64_t told);
/* Adds the three arguments of append.lua that hold the lifetimes and limits. Without `own`, for
 * storing the events of others, they apply only if no service uses the history. */
void evb_stream_put_retention(const struct evb_stream *stream, struct evb_words *words, bool own);
/* Its reply: an error that is no event's. True: what it held may go again at once. */
bool evb_stream_refused(struct evb_stream *stream, const char *error);
/* What to report for such an error; NULL: it is no fault. `follows`: behind a refused call. */
const char *evb_stream_cause(const struct evb_stream *stream, const char *error, bool follows);
/* Its reply: the types have other groups. True: what it held may go again at once. */
bool evb_stream_undeclared(struct evb_stream *stream);
void evb_stream_appended(struct evb_stream *stream); /* its reply: a result for each */

/* A bus whose heartbeats have no barrier must still renew its limits in Redis, and learn those of
 * other services. True: it is time for that. */
bool evb_stream_limits_are_due(const struct evb_stream *stream);
/* A fence on the channel. Without `trims`, a service removes nothing. False: the link is not up. */
bool evb_stream_fence(struct evb_stream *stream, struct evb_asks *asks, const char *channel,
                      const char *text, bool trims, evb_ask_fn fn, void *user);
/* Takes the facts from its reply. 0: its first item is what PUBLISH returned. Else EVBUS_EPARSE,
 * EVBUS_EAWAY (retry later) or EVBUS_ENOTSUP (it lacks a key or the history: send another). */
int evb_stream_fenced(struct evb_stream *stream, const struct evb_reply *reply);
struct evb_filter { /* see filter.lua; borrowed texts, each of which may be NULL */
    const char *prefix, *patterns;
    const char *id, *correlation;
    const char *earliest, *latest;
    int longest;         /* read.lua returns only the size of a longer envelope; 0: no limit */
    int64_t reply_bytes; /* read.lua ends a page with the entry that reaches this; 0: no limit */
};
/* Reads entries of the stream: see read.lua. `filter` may be NULL. */
bool evb_stream_read(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                     const char *till, bool back, int64_t most, const struct evb_filter *filter,
                     evb_ask_fn fn, void *user);
enum { EVB_PAGE_BYTES = 1 << 20 }; /* a page ends with the entry that reaches its size */
/* The same forward to the end, with another size than EVB_PAGE_BYTES. */
bool evb_stream_read_page(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                          int64_t most, int64_t bytes, const struct evb_filter *filter,
                          evb_ask_fn fn, void *user);
/* Adds the first keys of every script about dead letters. */
void evb_stream_dead_keys(const struct evb_stream *stream, struct evb_words *keys);
struct evb_letters { /* which dead letters; borrowed texts */
    bool stored;     /* those in the store; else those that are only in the history */
    const char *from, *till;
    const char *group, *id; /* "": any */
    const struct evb_filter *filter;
    int64_t most; /* letters; 0: as many as fit a page */
};
/* Reads back those that are still to be settled, as such a page: see list_letters.lua. */
bool evb_stream_letters(struct evb_stream *stream, struct evb_asks *asks,
                        const struct evb_letters *letters, evb_ask_fn fn, void *user);
/* Reads back those that wait for their time, as such a page: see list_scheduled.lua. */
bool evb_stream_waiting(struct evb_stream *stream, struct evb_asks *asks, const char *from,
                        const char *till, int64_t most, const struct evb_filter *filter,
                        evb_ask_fn fn, void *user);
/* Is it such a page: a head, and three texts for each entry? */
enum { EVB_PAGE_HEAD = 4 };
bool evb_stream_is_page(const struct evb_reply *reply);

#endif
