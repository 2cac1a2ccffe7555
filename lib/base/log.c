/* log.c - lines go to the caller's function, to standard error, or nowhere. Any thread. */
#include "base/log.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/json.h"
#include "base/last_resort.h"
#include "base/minmax.h"
#include "base/secret.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

enum { LEVEL_BITS = 0xf, TALLY_MS = 1000 };
/* On standard error: the time between repeats of a line, and between lines after a burst. */
enum { REPEAT_MS = 30000, PACE_MS = 10000 };

/* The process's default: what buses opened later begin with. */
static struct evb_log defaults = {.level = -1, .setting = -1};

static int target_push(struct evb_log *log, evbus_log_fn fn, void *user)
{
    struct evb_log_target *target = evb_alloc(sizeof *target);
    if (!target)
        return evb_fail_memory();
    target->fn = fn;
    target->user = user;
    target->older = atomic_load(&log->target);
    while (!atomic_compare_exchange_weak(&log->target, &target->older, target))
        continue;
    return 0;
}

/* Inside a log function: 1 + the fork generation that called it; else 0. */
static _Thread_local unsigned calling;

void evb_log_init(struct evb_log *log, const char *name, int level)
{
    int default_level = atomic_load(&defaults.level);
    struct evb_log_target *target = atomic_load(&defaults.target);
    memset(log, 0, sizeof *log);
    snprintf(log->name, sizeof log->name, "%s", name);
    log->setting = level;
    atomic_init(&log->level, default_level < 0 ? level : default_level);
    atomic_init(&log->target, NULL);
    if (target && target->fn)
        target_push(log, target->fn, target->user);
}

void evb_log_init_child(struct evb_log *log, const char *name, struct evb_log *parent)
{
    memset(log, 0, sizeof *log);
    snprintf(log->name, sizeof log->name, "%s", name);
    atomic_init(&log->level, EVBUS_LOG_WARNING);
    log->configured = true;
    log->parent = parent;
}

void evb_log_fini(struct evb_log *log)
{
    struct evb_log_target *target = atomic_load(&log->target);
    while (target) {
        struct evb_log_target *older = target->older;
        evb_free(target);
        target = older;
    }
    atomic_store(&log->target, NULL);
}

int evb_log_check_level(int level)
{
    if (level > EVBUS_LOG_DEBUG)
        return evb_fail(EVBUS_EINVAL, "log level %d: 0 (none) to %d (debug)", level,
                        EVBUS_LOG_DEBUG);
    return 0;
}

static void send_line(struct evb_log *log, int level, const char *line)
{
    struct evb_log_target *target = atomic_load(&log->target);
    if (!target || !target->fn || level > atomic_load(&log->level))
        return;
    unsigned outer = calling;
    calling = evb_fork_generation() + 1;
    target->fn(level, line, target->user);
    calling = outer;
}

/* Skips words that begin with a digit: the counts, times and ids in which repeats differ. */
static uint64_t hash_wording(const char *line)
{
    uint64_t hash = 0;
    bool is_number = false;
    for (const char *at = line; *at; at++) {
        if (*at == ' ')
            is_number = at[1] >= '0' && at[1] <= '9';
        else if (!is_number)
            hash = hash * 131 + (unsigned char)*at;
    }
    return hash;
}

/* Each kind of line has its own budget, so that none can hide another. NULL: no limit. */
static struct evb_log_recent *budget_of(struct evb_log *log, int level)
{
    switch (level) {
    case EVB_LOG_TALLY:
    case EVB_LOG_LOSS:
        return NULL;
    case EVBUS_LOG_ERROR:
        return &log->errors;
    case EVB_LOG_GAP:
        return &log->gaps;
    case EVB_LOG_OUTAGE:
        return &log->outages;
    case EVB_LOG_STATE:
        return &log->states;
    default:
        return &log->warnings;
    }
}

static void remember_line(struct evb_log_recent *recent, uint64_t hash)
{
    unsigned slot = atomic_fetch_add(&recent->count, 1) % EVB_LOG_BURST;
    recent->lines[slot].hash = hash;
    recent->lines[slot].until_ms = evb_clock_mono_ms() + REPEAT_MS;
}

/* False: standard error has had this line lately, or too many others of its kind. */
static bool admit_line(struct evb_log_recent *recent, const char *line)
{
    uint64_t hash = hash_wording(line);
    int64_t now_ms = evb_clock_mono_ms();
    for (int i = 0; i < EVB_LOG_BURST; i++)
        if (recent->lines[i].hash == hash && now_ms < recent->lines[i].until_ms)
            return false;
    int64_t paid_ms = evb_max(atomic_load(&recent->paid_ms), now_ms) + PACE_MS;
    if (paid_ms - now_ms > (int64_t)EVB_LOG_BURST * PACE_MS)
        return false;
    recent->paid_ms = paid_ms;
    remember_line(recent, hash);
    return true;
}

/* Replaces the deferred line. NULL: there is none. */
static void defer_line(struct evb_log_deferred *deferred, const char *line)
{
    if (atomic_exchange(&deferred->is_busy, true))
        return; /* another thread is ending the process */
    if (line)
        memcpy(deferred->line, line, strlen(line) + 1);
    atomic_store(&deferred->is_set, line != NULL);
    atomic_store(&deferred->is_busy, false);
}

static void write_line(struct evb_log *log, int level, const char *line)
{
    char text[EVB_LOG_LINE + 16];
    struct evb_log_recent *recent = budget_of(log, level);
    if (!evb_log_is_unchosen(log))
        return;
    bool is_admitted = !recent || admit_line(recent, line);
    if (level == EVB_LOG_OUTAGE)
        defer_line(&log->deferred, is_admitted ? NULL : line);
    if (is_admitted)
        evb_last_resort_write(text, (size_t)snprintf(text, sizeof text, "libevbus: %s\n", line));
}

/* Writes nothing if the last line about the connection says the same. */
static void write_deferred(struct evb_log *log)
{
    struct evb_log_deferred *deferred = &log->deferred;
    if (atomic_exchange(&deferred->is_busy, true))
        return;
    uint64_t hash = hash_wording(deferred->line);
    unsigned last = (atomic_load(&log->outages.count) - 1) % EVB_LOG_BURST;
    if (atomic_exchange(&deferred->is_set, false) && hash != log->outages.lines[last].hash) {
        remember_line(&log->outages, hash);
        write_line(log, EVB_LOG_TALLY, deferred->line);
    }
    atomic_store(&deferred->is_busy, false);
}

static void release_early(struct evb_log *log)
{
    atomic_store(&log->is_released, true);
    for (int i = 0; log->early && i < EVB_LOG_EARLY; i++) {
        int level = atomic_exchange(&log->early->slots[i].held, 0);
        if (level)
            write_line(log, level, log->early->slots[i].line);
    }
}

/* False: it was not kept, because the slots are used up or have been replayed meanwhile. */
static bool keep_line(struct evb_log_early *early, int level, int held, const char *line)
{
    int slot = atomic_fetch_add(&early->count, 1), unwritten = 0;
    if (slot >= EVB_LOG_EARLY)
        return false;
    memcpy(early->slots[slot].line, line, strlen(line) + 1);
    atomic_store(&early->slots[slot].held, held);
    return atomic_compare_exchange_strong(&early->slots[slot].level, &unwritten, level);
}

void evb_log_replay(struct evb_log *log)
{
    for (int i = 0; log->early && i < EVB_LOG_EARLY; i++) {
        int level = atomic_exchange(&log->early->slots[i].level, -1);
        if (level > 0)
            send_line(log, level, log->early->slots[i].line);
    }
}

int evb_log_set(struct evb_log *log, int level, evbus_log_fn fn, void *user)
{
    int rc = evb_log_check_level(level);
    if (rc == 0)
        rc = target_push(log, fn, user);
    if (rc == 0)
        atomic_store(&log->level, level < 0 ? log->setting : level);
    return rc;
}

int evb_log_set_default(int level, evbus_log_fn fn, void *user)
{
    return evb_log_set(&defaults, level, fn, user);
}

__attribute__((format(printf, 3, 0))) static void
format_line(const struct evb_log *log, char line[EVB_LOG_LINE], const char *format, va_list args)
{
    int n = snprintf(line, EVB_LOG_LINE, "%s: ", log->name);
    evb_ascii_vformat(line + n, EVB_LOG_LINE - (size_t)n, format, args);
    evb_secret_mask_message(line);
    evb_text_tame(line); /* words of peers must not forge lines, nor drive a terminal */
}

void evb_log(struct evb_log *log, int level, const char *format, ...)
{
    int public_level = level & LEVEL_BITS;
    if (public_level > atomic_load_explicit(&log->level, memory_order_relaxed))
        return;
    struct evb_log_target *target = atomic_load_explicit(&log->target, memory_order_acquire);
    bool early = !target && log->early && atomic_load(&log->early->count) < EVB_LOG_EARLY;
    bool writes =
        public_level <= EVBUS_LOG_WARNING && level != EVB_LOG_ROUTINE && evb_log_is_unchosen(log);
    if (!early && !writes && !log->parent && (!target || !target->fn))
        return;
    char line[EVB_LOG_LINE];
    va_list args;
    va_start(args, format);
    format_line(log, line, format, args);
    va_end(args);
    if (log->parent) { /* which reports outages itself */
        evb_log(log->parent, level == EVB_LOG_OUTAGE ? EVB_LOG_ROUTINE : level, "%s", line);
        return;
    }
    bool waits = writes && level != EVB_LOG_LOSS;
    bool is_kept = early && keep_line(log->early, public_level, waits ? level : 0, line);
    if (waits && (!is_kept || atomic_load(&log->is_released)))
        release_early(log);
    if (writes && !(waits && is_kept))
        write_line(log, level, line);
    if (!is_kept)
        send_line(log, public_level, line);
}

void evb_log_print(int level, const char *line, void *user)
{
    static const char *const levels[] = {"", "error", "warning", "info", "debug"};
    char time[EVB_TIME_TEXT], text[1100];
    (void)user;
    evb_time_write(evb_clock_us(), time);
    int length = snprintf(text, sizeof text, "%s %s %s\n", time, levels[level], line);
    evb_stderr_write(text, (size_t)length);
}

bool evb_log_is_unchosen(struct evb_log *log)
{
    return !log->configured && !atomic_load(&log->target) && !atomic_load(&defaults.target);
}

void evb_log_last_resort(struct evb_log *log, const char *format, ...)
{
    char line[EVB_LOG_LINE];
    va_list args;
    va_start(args, format);
    format_line(log, line, format, args);
    va_end(args);
    write_line(log, EVB_LOG_LOSS, line);
}

void evb_log_release(struct evb_log *log)
{
    release_early(log);
    write_deferred(log);
}

bool evb_log_has_deferred(struct evb_log *log)
{
    return atomic_load(&log->deferred.is_set);
}

void evb_log_withdraw_outage(struct evb_log *log)
{
    for (int i = 0; log->early && i < EVB_LOG_EARLY; i++)
        atomic_compare_exchange_strong(&log->early->slots[i].held, &(int){EVB_LOG_OUTAGE}, 0);
}

int evb_log_tally_ms(struct evb_log *log)
{
    return evb_log_is_unchosen(log->parent ? log->parent : log) ? REPEAT_MS : TALLY_MS;
}

bool evb_log_due(int64_t *last_ms, int64_t interval_ms)
{
    int64_t now_ms = evb_clock_mono_ms();
    if (*last_ms && now_ms - *last_ms < interval_ms)
        return false;
    *last_ms = now_ms;
    return true;
}

bool evb_log_takes(struct evb_log *log, int level)
{
    struct evb_log_target *target = atomic_load(&log->target);
    return target && target->fn && level <= atomic_load(&log->level);
}

bool evb_log_is_calling(void)
{
    return calling == evb_fork_generation() + 1;
}
