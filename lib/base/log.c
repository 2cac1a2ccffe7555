/* log.c - lines go to the caller's function, or nowhere. Any thread. */
#include "base/log.h"
#include "base/alloc.h"
#include "base/ascii.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/fork.h"
#include "base/json.h"
#include "base/last_resort.h"
#include "base/secret.h"
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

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

/* False: it was not kept, because the slots are used up or have been replayed meanwhile. */
static bool keep_line(struct evb_log_early *early, int level, const char *line)
{
    int slot = atomic_fetch_add(&early->count, 1), unwritten = 0;
    if (slot >= EVB_LOG_EARLY)
        return false;
    memcpy(early->slots[slot].line, line, strlen(line) + 1);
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

void evb_log(struct evb_log *log, int level, const char *format, ...)
{
    if (level > atomic_load_explicit(&log->level, memory_order_relaxed))
        return;
    struct evb_log_target *target = atomic_load_explicit(&log->target, memory_order_acquire);
    bool early = !target && log->early && atomic_load(&log->early->count) < EVB_LOG_EARLY;
    if (!early && (!target || !target->fn))
        return;
    char line[EVB_LOG_LINE];
    int n = snprintf(line, sizeof line, "%s: ", log->name);
    va_list args;
    va_start(args, format);
    evb_ascii_vformat(line + n, sizeof line - (size_t)n, format, args);
    va_end(args);
    evb_secret_mask_message(line);
    evb_text_tame(line); /* words of peers must not forge lines, nor drive a terminal */
    if (!early || !keep_line(log->early, level, line))
        send_line(log, level, line);
}

void evb_log_print(int level, const char *line, void *user)
{
    static const char *const levels[] = {"", "error", "warning", "info", "debug"};
    char time[EVB_TIME_TEXT], text[1100];
    (void)user;
    evb_time_write(evb_clock_us(), time);
    int length = snprintf(text, sizeof text, "%s %s %s\n", time, levels[level], line);
    (void)!write(STDERR_FILENO, text, (size_t)length);
}

bool evb_log_is_unchosen(struct evb_log *log)
{
    return !log->configured && !atomic_load(&log->target) && !atomic_load(&defaults.target);
}

void evb_log_last_resort(struct evb_log *log, const char *text)
{
    char line[EVB_LOG_LINE];
    if (!evb_log_is_unchosen(log))
        return;
    snprintf(line, sizeof line - 1, "libevbus: %s: %.900s", log->name, text);
    evb_secret_mask_message(line);
    evb_text_tame(line);
    size_t length = strlen(line);
    line[length] = '\n';
    evb_last_resort_write(line, length + 1);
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
