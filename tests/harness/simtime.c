/* simtime.c - a clock that only the waits of event loops advance. */
#include "harness/simtime.h"
#include "base/clock.h"
#include "harness/until.h"
#include <stdatomic.h>
#include <sys/epoll.h>
#include <sys/stat.h>

enum {
    BUSY_US = 1,   /* an iteration that finds something to do */
    IDLE_US = 10,  /* one that finds nothing and may not wait, so that polling reaches a timer */
    SLICE_MS = 10, /* the longest real wait: the other threads may have ended by then */
};

static const int64_t START_US = INT64_C(1000000) * 1000000;

static _Atomic int64_t mono_us; /* 0: not started */
static int64_t wall_offset_us;
static atomic_bool skips;

/* Threads that wait at the same time do not add up. */
static void advance_to(int64_t us)
{
    int64_t seen = atomic_load(&mono_us);
    while (seen < us && !atomic_compare_exchange_weak(&mono_us, &seen, us))
        ;
}

#if defined(__SANITIZE_THREAD__) || __has_feature(thread_sanitizer)
enum { SANITIZER_THREADS = 1 }; /* it starts at a fork, or before the program's second thread */
#else
enum { SANITIZER_THREADS = 0 };
#endif

static bool has_one_thread(void)
{
    struct stat tasks;
    return stat("/proc/self/task", &tasks) == 0 && tasks.st_nlink <= 2 + 1 + SANITIZER_THREADS;
}

void simtime_start(void)
{
    if (!simtime_is_on()) {
        wall_offset_us = now_wall_us() / 1000 * 1000 - START_US;
        atomic_store(&skips, true);
        atomic_store(&mono_us, START_US);
    }
    evb_clock_set(simtime_wall_us, simtime_mono_us);
}

bool simtime_is_on(void)
{
    return atomic_load(&mono_us) != 0;
}

void simtime_stop_skipping(void)
{
    atomic_store(&skips, false);
}

void simtime_pass_ms(int64_t ms)
{
    atomic_fetch_add(&mono_us, ms * 1000);
}

int64_t simtime_wall_us(void)
{
    return simtime_mono_us() + wall_offset_us;
}

int64_t simtime_mono_us(void)
{
    return atomic_load(&mono_us);
}

int simtime_epoll_wait(int fd, struct epoll_event *events, int max, int timeout_ms)
{
    if (!simtime_is_on())
        return epoll_pwait(fd, events, max, timeout_ms, NULL);
    /* Threads are counted first, because one may wake the loop and then end. */
    bool skip = timeout_ms == 0 || (timeout_ms > 0 && atomic_load(&skips) && has_one_thread());
    int64_t from_us = simtime_mono_us(), waited_us = timeout_ms ? timeout_ms * 1000LL : IDLE_US;
    int ready = epoll_pwait(fd, events, max, 0, NULL);
    if (ready != 0) {
        waited_us = BUSY_US;
    } else if (!skip) {
        int slice_ms = timeout_ms > 0 && timeout_ms < SLICE_MS ? timeout_ms : SLICE_MS;
        int64_t real_us = now_us();
        ready = epoll_pwait(fd, events, max, slice_ms, NULL);
        real_us = now_us() - real_us;
        waited_us = real_us < slice_ms * 1000LL ? real_us : slice_ms * 1000LL;
    }
    advance_to(from_us + waited_us);
    return ready;
}
