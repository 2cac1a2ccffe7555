/* log.h - one bus's log: a level and the caller's function. Any thread; takes no lock. */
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

enum { EVB_LOG_LINE = 1024, EVB_LOG_EARLY = 8 };

/* The first lines of a log that has no target yet. All zero: empty. */
struct evb_log_early {
    atomic_int count; /* slots that writers have claimed */
    struct {
        atomic_int level; /* 0: not written yet; -1: replayed */
        char line[EVB_LOG_LINE];
    } slots[EVB_LOG_EARLY];
};

struct evb_log {
    _Atomic int level;
    struct evb_log_target *_Atomic target;
    /* fixed after init */
    int setting;                 /* what level -1 means */
    bool configured;             /* log.stderr is given, or log.level excludes warnings */
    char name[32];               /* the bus, in front of each line */
    struct evb_log_early *early; /* borrowed; NULL: lines without a target are lost */
};

void evb_log_init(struct evb_log *log, const char *name,
                  int level); /* the process's default target */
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
/* Writes a warning to standard error in that case. */
void evb_log_last_resort(struct evb_log *log, const char *text);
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
