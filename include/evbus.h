/*
 * evbus.h - an event bus for the subscribers of this process and, through Redis, of others.
 *
 * Most programs need only these seven functions, in this order:
 *  evbus_open_env()     opens a bus with the environment's settings, such as EVBUS_REDIS_URL
 *  evbus_subscribe()    registers a handler for a pattern of event types, such as "task.*"
 *  evbus_publish()      publishes an event: a type and JSON data
 *  evbus_event_field()  reads a field of that data, in the handler
 *  evbus_close()        waits until events are sent and handled, and disconnects
 *  evbus_unsubscribe()  releases a subscription
 *  evbus_free()         releases the bus
 *
 * The manual describes each function in section 3; begin with evbus(3) and evbus(7).
 * These rules hold for all functions:
 *  - Functions that return an int return 0 or a positive value on success, and a negative EVBUS_E*
 *    code on failure. Functions that return a pointer return NULL on failure. evbus_last_error()
 *    then returns a message, and evbus_last_code() the code, for the calling thread. If the NULL of
 *    a failed call is passed to the next one, that fails too and keeps the first message.
 *  - Arguments are borrowed: the library copies what it keeps. A `const char *` result is valid as
 *    long as its object. A `char *` result must be released with evbus_string_free().
 *  - Handles are valid until the caller releases them, even if the bus was closed or freed before.
 *  - Any function may be called from any thread and any handler. Functions that wait take
 *    `timeout_ms` (-1: no limit; 0: do not wait, which evbus_request() refuses). On the bus's own
 *    loop they fail with EVBUS_EDEADLK; use their `_async` forms there, and system events in place
 *    of evbus_wait_connected() and evbus_sub_wait(). Inside a handler, closing and unsubscribing
 *    only start; evbus_sub_on_free() reports the end of a subscription.
 *  - Options are one string of "key=value" pairs, or NULL for the defaults. Values with spaces are
 *    quoted as in SQL ('it''s'); use evbus_quote() for text from outside. Unknown keys and bad
 *    values fail with EVBUS_EINVAL.
 *  - In a child of fork(), calls on the parent's handles fail with EVBUS_EFORK; only releasing them
 *    works. evbus_default() opens a new bus there.
 *  - For bindings to other languages: all types are opaque, only int, int64_t, size_t, pointers and
 *    UTF-8 strings are passed, and no macro is needed. Types of hiredis, libevent and OpenSSL do
 *    not appear here; evbus_open_on(), which needs libevent, is declared in evbus_libevent.h.
 */
#ifndef EVBUS_H
#define EVBUS_H
#include <stddef.h>
#include <stdint.h>
#ifdef __cplusplus
extern "C" {
#endif
#ifdef __GNUC__
#pragma GCC visibility push(default)
#endif

#define EVBUS_VERSION_NUMBER 0x001200 /* 0xMMmmpp: major, minor, patch */

typedef struct evbus evbus;               /* a bus */
typedef struct evbus_config evbus_config; /* settings for a bus */
typedef struct evbus_event evbus_event; /* an event: reference-counted, immutable once published */
typedef struct evbus_sub evbus_sub;     /* a subscription */
typedef struct evbus_queue evbus_queue; /* a queue from which the program takes events */
typedef struct evbus_list evbus_list;   /* the events that a query has found */

/* error codes */
enum {
    EVBUS_OK = 0,
    EVBUS_ENOMEM = -1,
    EVBUS_EINVAL = -2,
    EVBUS_ETIMEDOUT = -3,
    EVBUS_EAWAY = -4, /* Redis is unreachable, and the function needs it */
    EVBUS_EFULL = -5, /* a limit was reached */
    EVBUS_ETOOBIG = -6,
    EVBUS_ECLOSED = -7,
    EVBUS_ENOENT = -8,
    EVBUS_EPARSE = -9,
    EVBUS_ETLS = -10,
    EVBUS_EAUTH = -11,   /* Redis refused the user or the password */
    EVBUS_EDENIED = -12, /* refused by a Redis ACL, or a durable name is in use */
    EVBUS_ENOTSUP = -13,
    EVBUS_EDEADLK = -14,      /* the bus's loop would wait for itself */
    EVBUS_EFORK = -15,        /* the handle belongs to the parent process */
    EVBUS_ENORESPONDER = -16, /* there is no subscriber for a request */
    EVBUS_EREMOTE = -17,      /* refused by a responder, or by Redis */
    EVBUS_ESYS = -18,         /* a system call failed */
    EVBUS_EPARTIAL = -19      /* the event was published, but a full receiver has missed it */
};
/* Where an event was accepted: bits of the result of the publish functions. */
enum {
    EVBUS_SENT_LOCAL = 1,  /* handed to subscribers in this process */
    EVBUS_SENT_REDIS = 2,  /* accepted for Redis, which is connected */
    EVBUS_SENT_OUTBOX = 4, /* accepted for Redis, waits for the connection */
    EVBUS_SENT_BATCH = 8   /* waits in a batch */
};
/* flags for publishing */
enum {
    EVBUS_LOCAL_ONLY = 1, /* only to subscribers in this process */
    EVBUS_REDIS_ONLY = 2, /* only through Redis, also to subscribers in this process */
    EVBUS_NO_HISTORY = 4, /* not kept in Redis: disconnected subscribers miss it */
    EVBUS_BATCH = 8,      /* with others of its type in one event "<type>.batch" */
    EVBUS_FOLLOW_UP = 16, /* a group's job publishes it: no backlog limit refuses it */
    EVBUS_NO_WAIT = 32,   /* the call does not wait for room, as on an event loop */
    /* With a report: EVBUS_UNKNOWN after 60 s without an outcome. The event stays in the outbox. */
    EVBUS_REPORT_TIMEOUT = 64,
    EVBUS_TRY = 128,    /* EVBUS_EFULL where the call would wait for room: repeat it later */
    EVBUS_CONFIRM = 256 /* with a report: fail unless Redis stores the event or passes it on */
};
/* modes of a bus */
enum {
    EVBUS_MODE_CLOSED = 0,
    EVBUS_MODE_LOCAL_ONLY = 1, /* the settings name no Redis */
    EVBUS_MODE_HYBRID = 2,     /* local delivery and Redis, connected */
    EVBUS_MODE_REDIS_ONLY = 3, /* all events go through Redis, connected */
    EVBUS_MODE_DEGRADED = 4    /* Redis is unreachable; events are delivered locally meanwhile */
};
/* how an event arrived */
enum {
    EVBUS_ORIGIN_LOCAL = 1, /* within the process */
    EVBUS_ORIGIN_REDIS = 2, /* live from Redis */
    EVBUS_ORIGIN_REPLAY = 3 /* read from the history */
};
/* outcomes in the report of an event */
enum {
    EVBUS_ACKED = 1,      /* Redis accepted it */
    EVBUS_LOCAL_DONE = 2, /* it did not need Redis */
    EVBUS_EXPIRED = 3,    /* it waited longer than outbox.age or its own time to live */
    EVBUS_EVICTED = 4,    /* it was dropped because the outbox was full */
    EVBUS_FAILED = 5,     /* Redis refused it, or the bus was freed before it was sent */
    EVBUS_UNKNOWN = 6     /* it was sent, but the connection broke before Redis answered */
};
/* `receivers` in the report of an event that publish.dedup has dropped; it counts as EVBUS_ACKED */
enum { EVBUS_DUPLICATE = -2 };
/* log levels */
enum { EVBUS_LOG_ERROR = 1, EVBUS_LOG_WARNING = 2, EVBUS_LOG_INFO = 3, EVBUS_LOG_DEBUG = 4 };

/* Result of a group member's handler: the program has kept the event and will settle it later with
 * evbus_event_ack() or evbus_event_nack(). */
enum { EVBUS_LATER = 1 };
/* Handles an event. Returns 0 if it was handled, and a negative value if it failed. In a group, 1
 * is EVBUS_LATER; other positive values are failures, so do not return the result of
 * evbus_publish(). `sub` and `event` are borrowed: call evbus_event_ref() to keep the event. */
typedef int (*evbus_event_fn)(evbus_sub *sub, evbus_event *event, void *user);
/* Receives the report of an event, once, on the bus's loop. `outcome` is EVBUS_ACKED to
 * EVBUS_UNKNOWN, `error` the code behind it or 0, and `receivers` the number of connections to
 * which Redis passed the event, and of groups that have it, or -1, or EVBUS_DUPLICATE. */
typedef void (*evbus_report_fn)(evbus_event *event, int outcome, int error, int64_t receivers,
                                void *user);
/* The following receive the result of an `_async` function, once, on the bus's loop. After an
 * error, evbus_last_error() returns the message. */
typedef void (*evbus_done_fn)(int result, void *user);
/* `reply` is borrowed, or NULL after an error. */
typedef void (*evbus_reply_fn)(evbus_event *reply, int error, void *user);
/* `list` must be released with evbus_list_free(), or is NULL after an error. */
typedef void (*evbus_list_fn)(evbus_list *list, int error, void *user);
/* `text` is borrowed, or NULL after an error. */
typedef void (*evbus_text_fn)(const char *text, int error, void *user);
/* Follows an event through this process, on the thread where that happens. `step` is one of the
 * following, and `result` what publishing or the handler has returned. */
enum {
    EVBUS_TRACE_PUBLISH = 1,   /* about to be published: attributes can be set */
    EVBUS_TRACE_PUBLISHED = 2, /* `result`: EVBUS_SENT_* bits or an error */
    EVBUS_TRACE_HANDLE = 3,    /* a handler is about to be called */
    EVBUS_TRACE_HANDLED = 4    /* `result`: EVBUS_ENOENT if it was not called after all */
};
typedef void (*evbus_trace_fn)(int step, evbus_event *event, int result, void *user);
/* Receives a log line without newline, on any thread. */
typedef void (*evbus_log_fn)(int level, const char *line, void *user);
typedef void (*evbus_free_fn)(void *user);
/* Hands out the password for a new connection: writes a string of less than `room` bytes to
 * `password` and returns 0 or its length, or returns a negative value if it has none now. */
typedef int (*evbus_password_fn)(char *password, size_t room, void *user);

/* ---- library ---- */
const char *evbus_version(void);       /* such as "0.18.0" */
int evbus_version_number(void);        /* of the running library; see EVBUS_VERSION_NUMBER */
int evbus_has(const char *feature);    /* 1 or 0; for example "tls" */
const char *evbus_strerror(int error); /* such as "invalid argument"; never NULL */
const char *evbus_last_error(void);    /* message of this thread's last failure, or "" */
int evbus_last_code(void);             /* its code, or 0 */
void evbus_string_free(char *text);    /* accepts NULL */
char *evbus_quote(const char *text);   /* text as the value of an option: 'it''s' */
/* For wrappers such as evbus_jansson.h: stores a negative code and a message as this thread's last
 * failure. Returns the code. */
int evbus_set_error(int code, const char *message);
/* Replaces malloc(), realloc() and free() in this library; three NULLs restore them. Must be called
 * before any other function. */
int evbus_set_allocator(void *(*alloc)(size_t), void *(*resize)(void *, size_t),
                        void (*release)(void *));

/* ---- settings: see "man 5 evbus_config" ---- */
evbus_config *evbus_config_new(void);
void evbus_config_free(evbus_config *config);
int evbus_config_set(evbus_config *config, const char *key, const char *value);
/* Passwords are masked. Valid until the settings change. */
const char *evbus_config_get(const evbus_config *config, const char *key);
/* Reads EVBUS_<KEY>, <prefix><KEY> unless prefix is NULL, and names that other software uses. If a
 * value is bad, no variable takes effect; but a bad LOG_LEVEL, POLL_INTERVAL or other unprefixed
 * variable that does not concern the connection is ignored, with a warning in the log. */
int evbus_config_load_env(evbus_config *config, const char *prefix);
/* The same for a runtime with its own environment: "NAME=value" strings, followed by NULL. */
int evbus_config_load_vars(evbus_config *config, const char *prefix, const char *const *vars);
/* Reads `vars`, or the environment if that is NULL, after the program's settings and files. If these
 * name a server or ask for none, it skips the variables that may describe another one. */
int evbus_config_inherit_env(evbus_config *config, const char *const *vars);
int evbus_config_load_file(evbus_config *config, const char *path); /* lines "key = value" */
/* For passwords that expire: `fn` is called on the bus's loop before each connection, instead of
 * redis.password and redis.password.file. It must not block. NULL: the settings count again. */
int evbus_config_set_password_source(evbus_config *config, evbus_password_fn fn, void *user);
char *evbus_config_dump(const evbus_config *config); /* all values with their origins */
/* the list of all settings */
int evbus_config_count(void);
const char *evbus_config_key(int index);
const char *evbus_config_default(int index);
const char *evbus_config_help(int index);

/* ---- bus ---- */
/* Opens a bus with a thread of its own. NULL: the default settings, without Redis. Does not wait
 * for Redis and succeeds even if Redis is unreachable. */
evbus *evbus_open(const evbus_config *config);
/* The same for a Redis URL and further settings, "bus.name=shop log.stderr=yes" (or NULL).
 * Neither function reads settings from the environment. */
evbus *evbus_open_url(const char *url, const char *settings);
/* The same for such settings, the environment and a settings file, in descending precedence.
 * Either argument may be NULL. */
evbus *evbus_open_env(const char *file, const char *settings);
/* The shared bus of the process, opened from the environment by the first call, closed at exit. */
evbus *evbus_default(void);
/* Graceful shutdown: waits until all events are sent and handled, and disconnects. Meanwhile
 * handlers, and threads that process an event from a queue, can still publish and reply; other
 * callers get EVBUS_ECLOSED. Like evbus_flush(), it fails for dropped or refused events that have
 * not been reported yet; the bus is then closed.
 * EVBUS_ETIMEDOUT: closing continues. Prefer one call with the whole timeout: after several short
 * ones, the next process repeats more events.
 * To shut down, call evbus_close(), then evbus_unsubscribe() for each subscription, and then
 * evbus_free(), also after a timeout. Without unsubscribing, a job that is still running can be
 * redelivered. */
int evbus_close(evbus *bus, int timeout_ms);
int evbus_close_async(evbus *bus, int timeout_ms, evbus_done_fn fn, void *user);
/* Call this before unsubscribing, closing or exit() if the program is ending because of an error.
 * A durable subscription or leader whose running event stays unfinished then counts a crash. */
int evbus_note_crash(evbus *bus);
/* If the program has no handler for SIGTERM, installs one until the bus is freed. It sends the
 * outboxes within close.timeout, and then ends the process by that signal. Pass 0, or see the
 * manual page. */
int evbus_send_at_sigterm(evbus *bus, int replaces_handler);
/* The last step of a shutdown; see evbus_close(). Without closing, it sends the outbox for up to
 * close.timeout, as the process does at exit. Events that remain are dropped and logged. Waits for
 * running handlers, and up to a second for Redis to take the results of those that finished after
 * closing had timed out. */
void evbus_free(evbus *bus);
/* Waits until all events accepted before have their final outcome. EVBUS_EFULL, EVBUS_EDENIED,
 * EVBUS_EREMOTE: some were dropped or refused; the message has their number. */
int evbus_flush(evbus *bus, int timeout_ms);
/* EVBUS_ETIMEDOUT after 60 s, unless outbox.age or outbox.file is set. */
int evbus_flush_async(evbus *bus, evbus_done_fn fn, void *user);
/* Waits until the bus is connected and Redis has confirmed or refused all subscriptions,
 * groups included. */
int evbus_wait_connected(evbus *bus, int timeout_ms);
/* Connects now, even if the bus has given up. If it is connected, asks again for subscriptions that
 * the ACL refused. */
int evbus_reconnect(evbus *bus);
/* The password for later connections, instead of the settings' or the password source's; NULL
 * restores that. Never waits. */
int evbus_set_password(evbus *bus, const char *password);
int evbus_mode(const evbus *bus);         /* EVBUS_MODE_* */
const char *evbus_mode_name(int mode);    /* such as "hybrid" */
const char *evbus_node(const evbus *bus); /* unique id of the bus, 16 hexadecimal digits */
/* level: EVBUS_LOG_*, 0 for nothing, or -1 for the setting log.level. bus NULL: for all buses
 * opened later. fn NULL: no log. */
int evbus_set_log(evbus *bus, int level, evbus_log_fn fn, void *user);
/* Calls fn around publishing and handlers. Once for a bus, right after it was opened. */
int evbus_set_trace(evbus *bus, evbus_trace_fn fn, void *user);

/* ---- publish: returns EVBUS_SENT_* bits ----
 * Waits only while a full outbox or backlog drains, for inline handlers, and for the disk with
 * outbox.sync=always. */
int evbus_publish(evbus *bus, const char *type, const char *json);  /* json NULL: no data */
int evbus_publish_event(evbus *bus, evbus_event *event, int flags); /* once for each event */
/* evbus_publish() with a correlation id, unless `id` is NULL. */
int evbus_publish_correlated(evbus *bus, const char *type, const char *json, const char *id);
/* If the event is accepted, fn is called once with its outcome. */
int evbus_publish_report(evbus *bus, evbus_event *event, int flags, evbus_report_fn fn, void *user);
/* The correlation id of the events and requests that this thread publishes from now on, unless they
 * have their own or a cause; NULL: none. A handler starts without it. */
int evbus_set_thread_correlation(const char *id);
/* That id, else the one of the running handler's event, else NULL. Valid until the next set or the
 * handler's return. */
const char *evbus_thread_correlation(void);
/* For callers of EVBUS_TRY: what had no room, if that caused this thread's last failure. Sets *id,
 * unless it is NULL, to a number for that outbox or backlog, or to 0. */
enum {
    EVBUS_OBSTACLE_NONE = 0,     /* the failure has another cause */
    EVBUS_OBSTACLE_PASSING = 1,  /* waiting can help */
    EVBUS_OBSTACLE_OWN = 2,      /* a backlog whose consumer is this thread */
    EVBUS_OBSTACLE_TOO_SMALL = 3 /* the event is larger than the outbox */
};
int evbus_last_obstacle(int64_t *id);

/*
 * ---- subscribe ----
 * pattern: "task.created"; "task.*" (one more word); "task.>" (one or more words); ">" (all but
 *          evbus.*); "glob:task*" (a glob of Redis)
 * options: see evbus_subscribe(3) for details
 *  scope=both|local|redis, echo=yes|no
 *          events delivered in this process, through Redis, or both; with or without this bus's own
 *  deliver=loop|inline|workers
 *          call the handler on the bus's loop, on the publishing thread, or on worker threads (as
 *          many as the setting `workers` says)
 *  key=type|correlation|source|attr:NAME|all|none
 *          for workers: events with the same key are handled in order, one at a time; the default
 *          is all, but type in a group and for requests
 *  size=N, bytes=SIZE, full=drop-oldest|drop-newest|lag
 *          limits for waiting events, and what happens when one is reached; lag: read the rest from
 *          the history later. The defaults are the settings queue.*
 *  limit=N
 *          end after N handler calls
 *  from=now|last|all|AGE|TIME|POSITION
 *          begin in the history, then continue live; with group=, where a new group begins
 *  resumable=yes, expired=warn|quiet
 *          for queues: also deliver evbus.position, a value for from=, and evbus.missed, its gaps;
 *          quiet: do not log or count the gap of a position that is older than the history
 *  durable=NAME, retries=N|forever
 *          continue where the last subscription with this name stopped; retries, also for leader=:
 *          skip a failed event after N retries in place (default: forever)
 *  group=NAME, retries=N, timeout=TIME
 *          each event is handled by one member of the group; after the last retry, it is published
 *          as "<type>.dead"; an event that is not settled within the timeout has failed
 *  handler=ID
 *          for bindings: identifies the handler; a group takes only one for a pattern on each bus
 *  stall=TIME
 *          report the subscription as stalled if it has had work and finished none for this long
 *  claim=NAME
 *          each event is handled by one of the subscriptions with this name, the first to claim it
 *  leader=NAME, away=none|last
 *          only the leader among the buses with this name handles events; away: who does so while
 *          Redis is unreachable
 *  poll=2s|yes, when=away|always
 *          also call the handler with "evbus.poll" events, so that it can look for changes itself
 * With durable, group, claim and leader, an event may be handled again if its process dies.
 */
evbus_sub *evbus_subscribe(evbus *bus, const char *pattern, const char *options, evbus_event_fn fn,
                           void *user);
/* Calls fn(user) once, after the last handler call. */
int evbus_sub_on_free(evbus_sub *sub, evbus_free_fn fn);
/* Waits until Redis has confirmed the subscription. EVBUS_EDENIED: Redis refused it, or another
 * subscription still holds its durable name. */
int evbus_sub_wait(evbus_sub *sub, int timeout_ms);
const char *evbus_sub_pattern(const evbus_sub *sub);
int evbus_pattern_matches(const char *pattern, const char *type); /* 1, 0 or EVBUS_EINVAL */
/* With resumable=yes: which of the positions in evbus.position an event of this type replaces,
 * counted from 0. There are several only for a pattern in a sharded Cluster. */
int evbus_sub_partition(const evbus_sub *sub, const char *type);
/* name: "delivered", "failed", "dropped", "queued", "peak", "polled", "leading", "lag_ms",
 * "caught_up" or "slow"; -1 for other names. */
int64_t evbus_sub_stat(const evbus_sub *sub, const char *name);
/* Releases the handle. Outside handlers, no handler runs after it has returned. */
int evbus_unsubscribe(evbus_sub *sub);

/* ---- queues: the program takes events when it is ready ---- */
evbus_queue *evbus_queue_open(evbus *bus, const char *options); /* size= bytes= full= discard= */
/*
 * `tag` is returned with each event.
 * options: scope= echo= limit= from= durable= resumable= expired= group= retries= timeout= key=,
 * and:
 *  ack=next
 *          a group's event is acknowledged when this thread takes the next one (the default)
 *  ack=call
 *          a group's event is acknowledged by evbus_event_ack()
 *  ack=explicit
 *          the program completes every event. Allows concurrency=, batch= and all options of
 *          evbus_subscribe() but deliver=. An answer with the tag reports the subscription's end
 */
evbus_sub *evbus_queue_subscribe(evbus_queue *queue, const char *pattern, const char *options,
                                 int64_t tag);
/* 1: *event must be released with evbus_event_unref(); 0: there was none in time; EVBUS_ECLOSED:
 * the bus is closed and the queue is empty. tag may be NULL. */
int evbus_queue_next(evbus_queue *queue, int timeout_ms, evbus_event **event, int64_t *tag);
int evbus_queue_next_many(evbus_queue *queue, int timeout_ms, evbus_event **events, int64_t *tags,
                          int max); /* returns their number */
/* For a loop: what this thread publishes inherits the ids of `event`, its last pull from the queue,
 * until it releases the event, pulls again, or passes NULL. */
int evbus_queue_set_cause(evbus_queue *queue, evbus_event *event);
/* A descriptor for poll(), readable while the queue is not empty. Never read or close it. */
int evbus_queue_fd(evbus_queue *queue);
/* The same for runtimes that read and close what they poll: the caller's own. When it is readable,
 * read it, then take events until there are none. Its end of file: the queue was freed. */
int evbus_queue_fd_dup(evbus_queue *queue);
/* While on, closing waits for the backlog of the queue's subscriptions with ack=explicit, even if
 * no event is taken for 500 ms. For a consumer whose event loop may be busy. */
int evbus_queue_expect_consumer(evbus_queue *queue, int on);
/* name: "queued", "peak", "dropped", "slow" or "subscriptions" */
int64_t evbus_queue_stat(const evbus_queue *queue, const char *name);
/* Ends the queue's subscriptions, whose handles must still be released. */
void evbus_queue_free(evbus_queue *queue);

/* ---- events ---- */
evbus_event *evbus_event_new(const char *type);
evbus_event *evbus_event_copy(const evbus_event *event); /* unpublished, with a new id and time */
evbus_event *evbus_event_from_json(const char *json, size_t length); /* an object with a "type" */
evbus_event *evbus_event_ref(evbus_event *event);
void evbus_event_unref(evbus_event *event); /* accepts NULL */
/* Set the fields of an unpublished event. */
int evbus_event_set_id(evbus_event *event, const char *id);
int evbus_event_set_version(evbus_event *event, const char *version); /* of the data's schema */
int evbus_event_set_source(evbus_event *event, const char *source);
int evbus_event_set_time_us(evbus_event *event, int64_t unix_us);
int evbus_event_set_correlation(evbus_event *event, const char *id); /* default: the event's id */
/* Takes over the correlation id and trace attributes of `cause`, and sets it as the input. */
int evbus_event_set_cause(evbus_event *event, const evbus_event *cause);
/* Records the id of the cause, if there is no event for it. Set the correlation id first. */
int evbus_event_set_cause_id(evbus_event *event, const char *id);
/* The delivered event `input` is acknowledged only when `event` is safe. With correlation.inherit,
 * it is also the cause; NULL: `event` inherits nothing. */
int evbus_event_set_input(evbus_event *event, const evbus_event *input);
int evbus_event_set_json(evbus_event *event, const char *json, size_t length);
int evbus_event_set_bytes(evbus_event *event, const void *bytes, size_t length);
int evbus_event_set_attr(evbus_event *event, const char *name, const char *value);
/* The same with a number, a boolean, an object or an array: "7", "true", "{\"a\":1}". */
int evbus_event_set_attr_json(evbus_event *event, const char *name, const char *json);
int evbus_event_set_ttl(evbus_event *event, int64_t ttl_ms); /* longest wait for Redis; 0: none */
/* Redis keeps the event and has it published later: so long after now, or at that time. It replaces
 * a scheduled event with the same type and id, also with a delay of 0. See "man evbus_later". */
int evbus_event_set_delay(evbus_event *event, int64_t ms);
int evbus_event_set_due_us(evbus_event *event, int64_t unix_us);
/* Read the fields of an event. */
const char *evbus_event_type(const evbus_event *event);
const char *evbus_event_id(const evbus_event *event); /* "" before publishing, unless set */
const char *evbus_event_version(const evbus_event *event);
const char *evbus_event_source(const evbus_event *event);
const char *evbus_event_node(const evbus_event *event); /* id of the publishing bus, or NULL */
const char *evbus_event_correlation(const evbus_event *event);
const char *evbus_event_cause_id(const evbus_event *event); /* NULL: no cause is recorded */
/* Its text; of other values than texts, their JSON. NULL: not set. */
const char *evbus_event_attr(const evbus_event *event, const char *name);
/* 1: the attribute is a number, a boolean, an object or an array; 0: it is text, or not set. */
int evbus_event_attr_is_json(const evbus_event *event, const char *name);
int evbus_event_attr_count(const evbus_event *event);
const char *evbus_event_attr_name(const evbus_event *event, int index);
/* Text of a field of JSON data, such as "task.id" or "items.0.name": strings without quotes and
 * escapes, all other values as they stand. Valid as long as the event; NULL: no such field, or
 * null. */
const char *evbus_event_field(const evbus_event *event, const char *path);
/* Such a field as a number, in any locale. 0; or EVBUS_ENOENT (no such field, or null),
 * EVBUS_EPARSE (not such a number) or EVBUS_ETOOBIG, and *value is unchanged. */
int evbus_event_field_int(const evbus_event *event, const char *path, int64_t *value);
int evbus_event_field_double(const evbus_event *event, const char *path, double *value);
const char *evbus_event_timestamp(const evbus_event *event); /* RFC 3339, UTC, in milliseconds */
int64_t evbus_event_time_us(const evbus_event *event);
int64_t evbus_event_ttl(const evbus_event *event);
/* JSON text or binary data, followed by a NUL; NULL: no data. */
const char *evbus_event_data(const evbus_event *event, size_t *length);
int evbus_event_is_json(const evbus_event *event);
int evbus_event_origin(const evbus_event *event); /* EVBUS_ORIGIN_* */
/* Its position in the history, "<ms>-<n>"; NULL: none, or not known. */
const char *evbus_event_position(const evbus_event *event);
/* Until when a request can be answered, in Unix time; INT64_MAX: no limit; 0: not a request. */
int64_t evbus_event_deadline_ms(const evbus_event *event);
char *evbus_event_to_json(const evbus_event *event);
/* For bindings: all fields of `count` events in one call; see "man evbus_events_pack". Returns the
 * bytes needed; the buffer holds the records if that is at most `room`. */
enum {
    EVBUS_PACKED_DATA = 1,    /* the event has data */
    EVBUS_PACKED_JSON = 2,    /* which is JSON */
    EVBUS_PACKED_REQUEST = 4, /* it is a request */
    EVBUS_PACKED_ANSWER = 8   /* it is an answer from a queue */
};
int64_t evbus_events_pack(evbus_event *const *events, int count, void *buffer, size_t room);

/* Complete an event of a subscription that retries, or has ack=explicit. The first call counts.
 * EVBUS_EINVAL: it is no such event; EVBUS_ENOENT: it was completed or returned before. */
int evbus_event_attempt(const evbus_event *event); /* 1 for the first delivery */
/* 0: there is a retry left for the event, or the event was returned; otherwise 1. */
int evbus_event_is_last_attempt(const evbus_event *event);
int evbus_event_ack(evbus_event *event);
int evbus_event_nack(evbus_event *event, int delay_ms); /* failed: deliver again; -1: usual delay */
/* Like evbus_event_nack(). If this was the last attempt, `reason` becomes the dead letter's
 * dead.reason. It is copied, up to 500 bytes, and may be NULL. */
int evbus_event_fail(evbus_event *event, int delay_ms, const char *reason);
int evbus_event_reject(evbus_event *event, const char *reason); /* no retry: a dead letter now */
/* Not started, or cancelled: it is delivered again, and this attempt does not count. */
int evbus_event_return(evbus_event *event);
/* The same after delay_ms (0 or more), for a group's job only. It is no failure. */
int evbus_event_postpone(evbus_event *event, int delay_ms);
/* Acknowledges those that still need it, and releases a reference to each. Skips NULLs. */
int evbus_events_finish(evbus_event *const *events, int count);

/*
 * ---- requests ----
 * A request is an event that is published once and ends with at most one reply. The error of a
 * request without a reply is EVBUS_ETIMEDOUT, EVBUS_ENORESPONDER (no subscriber), EVBUS_EREMOTE (a
 * responder refused; the message is its own), EVBUS_ECLOSED, or what kept the request from Redis.
 */
/* options: timeout=5s. If this returns 0, fn is called once. */
int evbus_request_async(evbus *bus, evbus_event *event, const char *options, evbus_reply_fn fn,
                        void *user);
/* Returns the reply, which must be released with evbus_event_unref(). */
evbus_event *evbus_request(evbus *bus, evbus_event *event, int timeout_ms);
/* Reply to a request or refuse it, inside its handler or later, from any thread. */
int evbus_reply(evbus *bus, const evbus_event *request, evbus_event *reply);
int evbus_reply_error(evbus *bus, const evbus_event *request, const char *message);

/*
 * ---- history ----
 * query: type=PATTERN limit=50 since=10m until=2026-01-02T03:04:05Z correlation=ID
 *        source=both|redis|local id=ID dead=no|yes group=NAME waiting=no|yes order=time|position
 * since and until take an age, a time, a position or now; since also takes all. source=local are
 * the events that this process keeps (setting history.local.events). dead=yes finds the
 * dead letters of events of this type that were neither retried nor dropped, group=NAME those of
 * one group. waiting=yes finds the scheduled events that are not yet due.
 */
int evbus_history_async(evbus *bus, const char *query, evbus_list_fn fn, void *user);
evbus_list *evbus_history(evbus *bus, const char *query, int timeout_ms); /* newest first */
int evbus_list_count(const evbus_list *list);
int evbus_list_omitted(const evbus_list *list);                /* matches above event.max.bytes */
evbus_event *evbus_list_at(const evbus_list *list, int index); /* borrowed */
void evbus_list_free(evbus_list *list);                        /* accepts NULL */

/* Cancels a scheduled event, even one still in this bus's outbox: 1, or 0 if none has that id.
 * Fails while Redis is unreachable. */
int evbus_cancel_async(evbus *bus, const char *type, const char *id, evbus_done_fn fn, void *user);
int evbus_cancel(evbus *bus, const char *type, const char *id, int timeout_ms);

/*
 * ---- dead letters and groups: see "man evbus_groups" ----
 * `letter` is an event "<type>.dead", from evbus_history() or a subscription. Retrying gives the
 * event that failed back to the group that failed, and to no other subscriber; its attempts are
 * counted anew. Dropping settles the letter without that. The result is 1, or 0 if the letter was
 * retried or dropped before, by any process. EVBUS_ENOENT: the group or the event is gone.
 */
int evbus_dead_retry_async(evbus *bus, const evbus_event *letter, evbus_done_fn fn, void *user);
int evbus_dead_retry(evbus *bus, const evbus_event *letter, int timeout_ms);
int evbus_dead_drop_async(evbus *bus, const evbus_event *letter, evbus_done_fn fn, void *user);
int evbus_dead_drop(evbus *bus, const evbus_event *letter, int timeout_ms);
/* A JSON array with an object for each group of the types that match the pattern (NULL: all): its
 * members, and how many events are waiting, in flight, redelivered and dead. */
int evbus_groups_json_async(evbus *bus, const char *pattern, evbus_text_fn fn, void *user);
char *evbus_groups_json(evbus *bus, const char *pattern, int timeout_ms);
/* Operations on the group `group` of the type or pattern `type`: see "man evbus_group_pause".
 * Purge and delete return the number of events removed; the others return 1, or 0 if nothing
 * changed. `events` 0 removes the backlog limit. EVBUS_ENOENT: there is no such group. */
int evbus_group_pause_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                            void *user);
int evbus_group_pause(evbus *bus, const char *type, const char *group, int timeout_ms);
int evbus_group_resume_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                             void *user);
int evbus_group_resume(evbus *bus, const char *type, const char *group, int timeout_ms);
int evbus_group_purge_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                            void *user);
int evbus_group_purge(evbus *bus, const char *type, const char *group, int timeout_ms);
int evbus_group_delete_async(evbus *bus, const char *type, const char *group, evbus_done_fn fn,
                             void *user);
int evbus_group_delete(evbus *bus, const char *type, const char *group, int timeout_ms);
int evbus_group_limit_async(evbus *bus, const char *type, const char *group, int64_t events,
                            evbus_done_fn fn, void *user);
int evbus_group_limit(evbus *bus, const char *type, const char *group, int64_t events,
                      int timeout_ms);

/*
 * ---- jobs: see "man evbus_jobs_json" ----
 * query: type=PATTERN group=NAME state=waiting|in_flight|retrying|dead|scheduled id=ID limit=100
 *        cursor=CURSOR correlation=ID data=no|yes count=no|yes
 * A JSON object with one page of jobs. More may follow, even after an empty page, until its
 * "cursor" is null.
 */
int evbus_jobs_json_async(evbus *bus, const char *query, evbus_text_fn fn, void *user);
char *evbus_jobs_json(evbus *bus, const char *query, int timeout_ms);
/* `ref` is a listed job's "ref". The result is 1, or 0 if the job has moved or finished since.
 * EVBUS_EREMOTE: the job is in flight, or it is to be run and already waits for a member. */
int evbus_job_run_async(evbus *bus, const char *ref, evbus_done_fn fn, void *user);
int evbus_job_run(evbus *bus, const char *ref, int timeout_ms);
int evbus_job_remove_async(evbus *bus, const char *ref, evbus_done_fn fn, void *user);
int evbus_job_remove(evbus *bus, const char *ref, int timeout_ms);

/*
 * ---- durable subscriptions and leaders: see "man evbus_durables_json" ----
 * A JSON array of those that Redis stores, each with its holder, checkpoint and lag.
 */
int evbus_durables_json_async(evbus *bus, evbus_text_fn fn, void *user);
char *evbus_durables_json(evbus *bus, int timeout_ms);
/* The same for monitoring: it does not wait for a scan of a large database. */
int evbus_durables_quick_json_async(evbus *bus, evbus_text_fn fn, void *user);
char *evbus_durables_quick_json(evbus *bus, int timeout_ms);
/* Deletes the checkpoint of a durable subscription, and returns 1. EVBUS_ENOENT: there is none.
 * EVBUS_EREMOTE: a process holds its lease. */
int evbus_durable_delete_async(evbus *bus, const char *name, evbus_done_fn fn, void *user);
int evbus_durable_delete(evbus *bus, const char *name, int timeout_ms);
/* The same for a leader. Its fencing token is kept. */
int evbus_leader_delete_async(evbus *bus, const char *name, evbus_done_fn fn, void *user);
int evbus_leader_delete(evbus *bus, const char *name, int timeout_ms);
/* Asks the running durable subscription or leader `name` to skip an event that it is retrying.
 * Returns 1 when it has. EVBUS_ENOENT: it is not retrying that event. */
int evbus_durable_skip_async(evbus *bus, const char *name, const char *id, int timeout_ms,
                             evbus_done_fn fn, void *user);
int evbus_durable_skip(evbus *bus, const char *name, const char *id, int timeout_ms);
/* Moves a checkpoint that no process is using, and returns 1. `kind`, `name`, `pattern` and
 * `position` are as in evbus_durables_json(), and `to` is a value of from=. Waits for the lease of
 * a crashed holder. EVBUS_EREMOTE: the checkpoint is no longer at `position`. */
int evbus_durable_move_async(evbus *bus, const char *kind, const char *name, const char *pattern,
                             const char *position, const char *to, int timeout_ms, evbus_done_fn fn,
                             void *user);
int evbus_durable_move(evbus *bus, const char *kind, const char *name, const char *pattern,
                       const char *position, const char *to, int timeout_ms);

/*
 * ---- services: see "man evbus_services_json" ----
 * A JSON object with the status of every bus on this Redis. The call ends when all have answered,
 * or after wait_ms (-1: the setting request.timeout) with the others listed as silent.
 */
int evbus_services_json_async(evbus *bus, int wait_ms, evbus_text_fn fn, void *user);
char *evbus_services_json(evbus *bus, int wait_ms);

/*
 * ---- claims ----
 * A key in Redis that only one call wins, for ttl_ms (0: the setting claim.ttl). A claim's result
 * is 1 if this call has won the key, and 0 if it is held, even by this bus. A renewal's is 1 if
 * the bus now holds the key for ttl_ms, and 0 if it does not hold it.
 */
int evbus_claim_async(evbus *bus, const char *key, int64_t ttl_ms, evbus_done_fn fn, void *user);
int evbus_claim(evbus *bus, const char *key, int64_t ttl_ms, int timeout_ms);
int evbus_renew_async(evbus *bus, const char *key, int64_t ttl_ms, evbus_done_fn fn, void *user);
int evbus_renew(evbus *bus, const char *key, int64_t ttl_ms, int timeout_ms);
int evbus_release(evbus *bus, const char *key); /* never waits */

/*
 * ---- answers from a queue: for programs that cannot be called from the bus's loop ----
 * Each function does what the one without "queue_" does, on the queue's bus. It never waits. If it
 * succeeds, evbus_queue_next() returns one answer with this `tag`, an event "evbus.answer". Answers
 * need no room in the queue and are never dropped.
 */
int evbus_queue_publish(evbus_queue *queue, evbus_event *event, int flags, int64_t tag);
int evbus_queue_request(evbus_queue *queue, evbus_event *event, const char *options, int64_t tag);
int evbus_queue_history(evbus_queue *queue, const char *query, int64_t tag);
int evbus_queue_flush(evbus_queue *queue, int64_t tag);
int evbus_queue_claim(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag);
int evbus_queue_renew(evbus_queue *queue, const char *key, int64_t ttl_ms, int64_t tag);
int evbus_queue_cancel(evbus_queue *queue, const char *type, const char *id, int64_t tag);
int evbus_queue_dead_retry(evbus_queue *queue, const evbus_event *letter, int64_t tag);
int evbus_queue_dead_drop(evbus_queue *queue, const evbus_event *letter, int64_t tag);
int evbus_queue_groups_json(evbus_queue *queue, const char *pattern, int64_t tag);
int evbus_queue_services_json(evbus_queue *queue, int wait_ms, int64_t tag);
int evbus_queue_group_pause(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_resume(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_purge(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_delete(evbus_queue *queue, const char *type, const char *group, int64_t tag);
int evbus_queue_group_limit(evbus_queue *queue, const char *type, const char *group, int64_t events,
                            int64_t tag);
int evbus_queue_jobs_json(evbus_queue *queue, const char *query, int64_t tag);
int evbus_queue_job_run(evbus_queue *queue, const char *ref, int64_t tag);
int evbus_queue_job_remove(evbus_queue *queue, const char *ref, int64_t tag);
int evbus_queue_durables_json(evbus_queue *queue, int64_t tag);
int evbus_queue_durable_delete(evbus_queue *queue, const char *name, int64_t tag);
/* evbus_close_async(). The answer comes before the queue reports EVBUS_ECLOSED. */
int evbus_queue_close_bus(evbus_queue *queue, int timeout_ms, int64_t tag);
/* evbus_set_log(), with one answer for each line: its result is the level, its text the line. At
 * most 1000 lines wait. */
int evbus_queue_log(evbus_queue *queue, int level, int64_t tag);
/* Read an answer. */
int evbus_answer_error(const evbus_event *answer); /* 0 or EVBUS_E* */
/* The error's message; without an error, the text that was asked for, or "". */
const char *evbus_answer_text(const evbus_event *answer);
/* What the function returns when it waits; of publish, the outcome: EVBUS_ACKED to EVBUS_UNKNOWN. */
int64_t evbus_answer_result(const evbus_event *answer);
int64_t evbus_answer_receivers(const evbus_event *answer); /* see evbus_report_fn; or -1 */
/* Its events: the reply, those found in the history, or the one published. */
int evbus_answer_count(const evbus_event *answer);
evbus_event *evbus_answer_at(const evbus_event *answer, int index); /* borrowed */

/* ---- statistics and health: never wait; see "man evbus_health" ---- */
int64_t evbus_stat(const evbus *bus, const char *name);
char *evbus_stats_json(const evbus *bus);
char *evbus_health_json(const evbus *bus);
int evbus_ready(const evbus *bus); /* 1: the process may be given traffic */
/* For Prometheus. The first call also starts the measurement of durations. */
char *evbus_metrics_text(const evbus *bus);
char *evbus_metrics_text_many(const evbus *const *buses, int count); /* in one text */

#ifdef __GNUC__
#pragma GCC visibility pop
#endif
#ifdef __cplusplus
}
#endif
#endif
