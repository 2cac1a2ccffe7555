/* log.h - one bus's log: a level and the caller's function. If the program has chosen no log,
 * warnings and errors go to standard error. Any thread; takes no lock. */
#ifndef EVB_LOG_H
#define EVB_LOG_H
#include <evbus.h>
#include <stdatomic.h>
#include <stdbool.h>

struct evb_log_target { /* fixed after creation; replaced whole, kept until the log ends */
    struct evb_log_target *older;
    evbus_log_fn fn;
    void *user;
};

enum { EVB_LOG_LINE = 1024, EVB_LOG_EARLY = 8, EVB_LOG_BURST = 16 };

/* Levels for evb_log() that are EVBUS_LOG_WARNING in a log, and differ only on standard error. */
enum {
    EVB_LOG_ROUTINE = EVBUS_LOG_WARNING | 0x10, /* a healthy program can cause it: not written */
    EVB_LOG_OUTAGE = EVBUS_LOG_WARNING | 0x20,  /* the connection is down, or up again; loop only */
    EVB_LOG_TALLY = EVBUS_LOG_WARNING | 0x30,   /* never omitted: the caller limits its rate */
    EVB_LOG_LOSS = EVBUS_LOG_WARNING | 0x40,    /* likewise, and written without delay */
    EVB_LOG_GAP = EVBUS_LOG_WARNING | 0x50,     /* a loss whose rate the caller does not limit */
    EVB_LOG_STATE = EVBUS_LOG_WARNING | 0x60    /* of a side connection, or of the server */
};

/* The first lines of a log that has no target yet. All zero: empty. */
struct evb_log_early {
    atomic_int count; /* slots that writers have claimed */
    struct {
        atomic_int level; /* 0: not written yet; -1: replayed */
        atomic_int held;  /* its level while it waits for standard error; else 0 */
        char line[EVB_LOG_LINE];
    } slots[EVB_LOG_EARLY];
};

/* The latest lines of one kind on standard error. Racing threads can at worst write a line too
 * many. */
struct evb_log_recent {
    atomic_uint count;
    _Atomic int64_t paid_ms; /* monotonic: when the budget is full again */
    struct {
        _Atomic uint64_t hash;
        _Atomic int64_t until_ms; /* monotonic: when it may be repeated */
    } lines[EVB_LOG_BURST];
};

/* The last line of EVB_LOG_OUTAGE, if the rate limit has kept it off standard error. */
struct evb_log_deferred {
    atomic_bool is_busy; /* the thread that sets it owns `line` */
    atomic_bool is_set;
    char line[EVB_LOG_LINE];
};

struct evb_log {
    _Atomic int level;
    struct evb_log_target *_Atomic target;
    atomic_bool is_released; /* see evb_log_release() */
    struct evb_log_recent errors, gaps, outages, states, warnings;
    struct evb_log_deferred deferred;
    /* fixed after init */
    int setting;                 /* what level -1 means */
    bool configured;             /* log.stderr is given, or log.level excludes warnings */
    char name[32];               /* the bus, in front of each line */
    struct evb_log_early *early; /* borrowed; NULL: lines without a target are lost */
    struct evb_log *parent;      /* borrowed: it gets all lines instead; NULL: none */
};

void evb_log_init(struct evb_log *log, const char *name,
                  int level); /* the process's default target */
/* A log that passes its warnings and errors to `parent`, and drops other lines. */
void evb_log_init_child(struct evb_log *log, const char *name, struct evb_log *parent);
void evb_log_fini(struct evb_log *log);
int evb_log_check_level(int level); /* 0 or EVBUS_EINVAL */
/* Passes the early lines to the target, once. */
void evb_log_replay(struct evb_log *log);
int evb_log_set(struct evb_log *log, int level, evbus_log_fn fn, void *user);
int evb_log_set_default(int level, evbus_log_fn fn, void *user);
void evb_log(struct evb_log *log, int level, const char *format, ...)
    __attribute__((format(printf, 3, 4)));
/* An evbus_log_fn: writes the line to standard error, with its time and level. */
void evb_log_print(int level, const char *line, void *user);
bool evb_log_is_unchosen(struct evb_log *log); /* the program has made no choice about this log */
/* In that case, writes a text that is not logged to standard error, without delay. */
void evb_log_last_resort(struct evb_log *log, const char *format, ...)
    __attribute__((format(printf, 2, 3)));
/* Programs set their log after opening, so the early lines reach standard error only with this
 * call, or when a warning finds no free slot. Later ones are written at once. Also writes the
 * deferred line. */
void evb_log_release(struct evb_log *log);
bool evb_log_has_deferred(struct evb_log *log);
/* Keeps the lines of EVB_LOG_OUTAGE that are not yet released off standard error. */
void evb_log_withdraw_outage(struct evb_log *log);
/* How often a line that sums up repeated events is due. */
int evb_log_tally_ms(struct evb_log *log);
/* Limits a repeated message, so that a lasting fault cannot fill a disk. True if `interval_ms` have
 * passed since it was last true. `*last_ms` starts at 0 and belongs to the calling thread. */
bool evb_log_due(int64_t *last_ms, int64_t interval_ms);
bool evb_log_takes(struct evb_log *log, int level); /* a line of that level goes somewhere */
bool evb_log_is_calling(void);                      /* this thread stands inside a log function */

/* Are lines about single events wanted? Asked for each event, so it costs one branch while they are
 * not. There are none about what a log function publishes: it would be called for ever. */
static inline bool evb_log_takes_events(struct evb_log *log)
{
    return atomic_load_explicit(&log->level, memory_order_relaxed) >= EVBUS_LOG_DEBUG &&
           evb_log_takes(log, EVBUS_LOG_DEBUG) && !evb_log_is_calling();
}

#endif
