/* loop.c - the loop and its inbox. Posting: any thread; all else: the loop's thread. */
#include "base/loop.h"
#include "base/clock.h"
#include "base/ending.h"
#include "base/err.h"
#include "base/platform_fd.h"
#include "base/thread.h"
#include <errno.h>
#include <event2/event.h>
#include <evbus.h>
#include <fcntl.h>
#include <sched.h>
#include <string.h>
#include <unistd.h>

enum {
    JOBS_A_ROUND = 4096,
    BURST_JOBS = 8,     /* more than a single event, job or request posts */
    ROUNDS_A_TURN = 16, /* then sockets and timers get their turn */
    LATE_MS = 20,       /* or when so much time has gone, if a job asks */
    QUICK_US = 50,      /* a sleep so short cost whoever ended it more than it was worth */
    QUICK_SLEEPS = 16,  /* so many in a row: the loop lingers before the next */
    LINGER_US = 5,      /* about what a sleep costs */
    LINGER_YIELDS = 64, /* at most: a clock may stand */
    FREE_FDS = 8,       /* looked for; more than libevent takes: other threads open files, too */
    YEAR_S = 365 * 24 * 3600
};

void evb_loop_wake(struct evb_loop *loop)
{
    evb_wake_send(loop->wake_write_fd);
}

bool evb_loop_push(struct evb_loop *loop, struct evb_job *job)
{
    struct evb_job *newest = atomic_load_explicit(&loop->inbox, memory_order_relaxed);
    do
        job->next = newest;
    while (!atomic_compare_exchange_weak(&loop->inbox, &newest, job));
    return !newest && atomic_exchange(&loop->asleep, 0);
}

void evb_loop_post(struct evb_loop *loop, struct evb_job *job)
{
    if (evb_loop_push(loop, job))
        evb_loop_wake(loop);
}

static bool take_inbox(struct evb_loop *loop)
{
    struct evb_job *job = atomic_exchange(&loop->inbox, NULL);
    while (job) { /* newest first becomes oldest first */
        struct evb_job *older = job->next;
        job->next = loop->pending;
        loop->pending = job;
        job = older;
    }
    return loop->pending != NULL;
}

/* True: a burst was written to Redis. After a single event, a yield would delay the reply for as
 * long as another thread uses the core. */
static bool run_jobs(struct evb_loop *loop)
{
    int n = 0;
    for (; n < JOBS_A_ROUND && !loop->late && (loop->pending || take_inbox(loop)); n++) {
        struct evb_job *job = loop->pending;
        loop->pending = job->next;
        job->run(job);
    }
    return loop->idle && loop->idle(loop->user) && n >= BURST_JOBS;
}

/* Under load the loop does not sleep between two events: waking it costs a publisher microseconds.
 * Nor does it look before the time is up, so that events gather: each that is taken alone costs all
 * cache lines that both threads write a way to and fro. No pause instruction, which on a virtual
 * machine makes the other cores slower; and who shares this core gets it. True: something came. */
static bool linger(struct evb_loop *loop)
{
    if (!loop->lingers)
        return false;
    int64_t until_us = evb_clock_mono_us() + LINGER_US;
    int yields = 0;
    do
        sched_yield();
    while (++yields < LINGER_YIELDS && evb_clock_mono_us() < until_us);
    bool came = evb_loop_has_rest(loop);
    if (!came)
        loop->quick_sleeps = 0; /* in vain: it is not tried again at once */
    return came;
}

/* Until nothing is left. What is posted while a round writes makes the next round; and who posts to
 * this very core gets it once more before the loop sleeps, so that under load nobody has to wake it
 * for a few events at a time. */
static void run_rounds(struct evb_loop *loop)
{
    for (int n = 0; n < ROUNDS_A_TURN; n++) {
        bool wrote_burst = run_jobs(loop);
        if (wrote_burst && !evb_loop_has_rest(loop))
            sched_yield();
        if (loop->late || (!evb_loop_has_rest(loop) && !linger(loop)))
            return;
    }
}

void evb_loop_run_round(struct evb_loop *loop)
{
    loop->late = loop->crowded = false;
    atomic_store_explicit(&loop->begun_ms, evb_clock_rough_ms(), memory_order_relaxed);
    run_jobs(loop);
}

static _Thread_local struct {
    int loops;           /* that are in a turn on this thread */
    unsigned generation; /* of forks: a child's thread runs none of its parent's loops */
} turning_here;

bool evb_loop_any_turns_here(void)
{
    return turning_here.loops > 0 && turning_here.generation == evb_fork_generation();
}

void evb_loop_begin(struct evb_loop *loop)
{
    if (loop->depth++ == 0) {
        turning_here.loops = evb_loop_any_turns_here() ? turning_here.loops + 1 : 1;
        turning_here.generation = evb_fork_generation();
        atomic_store_explicit(&loop->thread, pthread_self(), memory_order_relaxed);
        atomic_store(&loop->asleep, 0);
        loop->late = loop->crowded = loop->lingers = false;
        atomic_store_explicit(&loop->has_cut_off, false, memory_order_relaxed);
        atomic_store_explicit(&loop->begun_ms, evb_clock_rough_ms(), memory_order_relaxed);
    }
}

static void end_round(struct evb_loop *loop)
{
    int64_t took_ms = evb_loop_lag_ms(loop);
    loop->busy_ms += took_ms;
    if (took_ms > atomic_load_explicit(&loop->longest_ms, memory_order_relaxed))
        atomic_store_explicit(&loop->longest_ms, took_ms, memory_order_relaxed);
    atomic_store_explicit(&loop->begun_ms, 0, memory_order_relaxed);
    if (took_ms >= EVB_LOOP_STALL_MS && loop->stalled)
        loop->stalled(took_ms, loop->user);
}

void evb_loop_end(struct evb_loop *loop)
{
    if (loop->depth > 1 || evb_loop_is_forked(loop)) {
        loop->depth--;
        return;
    }
    run_rounds(loop);
    end_round(loop);
    turning_here.loops--;
    loop->slept_us = evb_clock_mono_us();
    /* From here a post that finds the inbox empty wakes the loop; what came before is seen here. */
    atomic_store(&loop->asleep, 1);
    if ((loop->pending || atomic_load(&loop->inbox)) && atomic_exchange(&loop->asleep, 0))
        /* By the descriptor: event_active() would put it before sockets and timers */
        evb_loop_wake(loop);
    loop->depth--;
}

/* On its own thread alone: with the caller's base it is the caller's time. */
static bool is_rushed(struct evb_loop *loop)
{
    bool quick = loop->own && evb_clock_mono_us() - loop->slept_us < QUICK_US;
    loop->quick_sleeps = !quick ? 0 : loop->quick_sleeps + (loop->quick_sleeps < QUICK_SLEEPS);
    return loop->quick_sleeps == QUICK_SLEEPS;
}

static void on_wake(evutil_socket_t fd, short what, void *arg)
{
    struct evb_loop *loop = arg;
    (void)what;
    if (evb_loop_is_forked(loop))
        return;
    /* With edge triggering, which select and poll lack, a counter need not be read. */
    if (!EVB_WAKE_IS_COUNTER || !(event_base_get_features(loop->base) & EV_FEATURE_ET))
        evb_wake_drain((int)fd);
    evb_loop_begin(loop);
    loop->lingers = is_rushed(loop);
    evb_loop_end(loop);
    if (!atomic_load(&loop->stopping))
        return;
    if (loop->own)
        event_base_loopbreak(loop->base);
    else if (loop->gone)
        loop->gone(loop->gone_user);
}

/* ---- the base ---- */

/* libevent ends the process when it finds no descriptors for its pipe. So there have to be some,
 * whose numbers it will take: the lowest that are free. False: errno tells. */
static bool find_free(const struct evb_loop *loop, int fd[FREE_FDS])
{
    int found = 0, error;
    while (found < FREE_FDS && (fd[found] = fcntl(loop->wake_fd, F_DUPFD_CLOEXEC, 0)) >= 0)
        found++;
    error = errno;
    for (int i = 0; i < found; i++)
        close(fd[i]);
    errno = error;
    return found >= EVB_BASE_FDS;
}

/* libevent does not report which descriptors it took, and a forked child must close them. Those
 * that cannot be identified stay open in the child. */
static void find_taken(struct evb_loop *loop, const int fd[FREE_FDS])
{
    int taken[FREE_FDS], count = evb_fd_of_event_base(fd, FREE_FDS, taken);
    for (int i = 0; i < count; i++)
        evb_fork_own(loop->base_fd[i] = taken[i], false);
}

static int make_base(struct evb_loop *loop)
{
    int fd[FREE_FDS];
    if (!find_free(loop, fd))
        return evb_fail_errno("file descriptors for the event loop");
    struct event_config *config = event_config_new();
    if (!config)
        return evb_fail_memory();
    /* One thread alone touches it: libevent's own locks would only cost. */
    event_config_set_flag(config, EVENT_BASE_FLAG_NOLOCK);
    loop->base = event_base_new_with_config(config);
    event_config_free(config);
    if (!loop->base)
        return evb_fail(EVBUS_ENOMEM, "libevent: no event base (memory ran out)");
    find_taken(loop, fd);
    return 0;
}

/* ---- timers ---- */

static void on_spare(evutil_socket_t fd, short what, void *arg)
{
    (void)fd;
    (void)what;
    (void)arg;
}

static bool keep_place(struct event *spare)
{
    struct timeval year = {.tv_sec = YEAR_S};
    return event_pending(spare, EV_TIMEOUT, NULL) || event_add(spare, &year) == 0;
}

static bool make_spares(struct evb_loop *loop)
{
    for (int i = 0; i < EVB_LOOP_SPARES; i++) {
        loop->spare[i] = event_new(loop->base, -1, 0, on_spare, NULL);
        if (!loop->spare[i] || !keep_place(loop->spare[i]))
            return false;
    }
    return true;
}

/* libevent's heap of timers may have to grow for one more, and there may be no memory. Then a spare
 * one gives its place, and gets it back when there is. */
static void take_place(struct evb_loop *loop, struct event *timer, const struct timeval *in)
{
    for (int i = 0; i < EVB_LOOP_SPARES; i++) {
        if (!event_pending(loop->spare[i], EV_TIMEOUT, NULL))
            continue;
        event_del(loop->spare[i]);
        loop->spent = true;
        if (event_add(timer, in) == 0)
            return;
    }
}

void evb_loop_arm(struct evb_loop *loop, struct event *timer, int64_t ms)
{
    ms = ms > 0 ? ms : 0;
    struct timeval in = {.tv_sec = ms / 1000, .tv_usec = ms % 1000 * 1000};
    event_base_update_cache_time(loop->base);
    if (event_add(timer, &in) != 0) {
        take_place(loop, timer, &in);
        return;
    }
    int kept = 0;
    while (loop->spent && kept < EVB_LOOP_SPARES && keep_place(loop->spare[kept]))
        kept++;
    loop->spent = loop->spent && kept < EVB_LOOP_SPARES;
}

/* ---- beginning and end ---- */

int evb_loop_init(struct evb_loop *loop, struct event_base *base)
{
    memset(loop, 0, sizeof *loop);
    loop->own = !base;
    loop->generation = evb_fork_generation();
    for (int i = 0; i < EVB_BASE_FDS; i++)
        loop->base_fd[i] = -1;
    atomic_init(&loop->asleep, 1);
    atomic_init(&loop->thread, pthread_self());
    if (evb_wake_open(&loop->wake_fd, &loop->wake_write_fd) != 0)
        return evb_fail_errno(EVB_WAKE_CALL);
    evb_fork_own(loop->wake_write_fd, false);
    evb_fork_own(loop->wake_fd, base != NULL);
    loop->base = base;
    int rc = base ? 0 : make_base(loop);
    if (rc == 0) {
        short what = EV_READ | EV_PERSIST | (EVB_WAKE_IS_COUNTER ? EV_ET : 0);
        loop->wake = event_new(loop->base, loop->wake_fd, what, on_wake, loop);
        if (!loop->wake || event_add(loop->wake, NULL) != 0 || !make_spares(loop))
            rc = evb_fail_memory();
    }
    if (rc != 0)
        evb_loop_fini(loop);
    return rc;
}

static void *loop_main(void *arg)
{
    struct evb_loop *loop = arg;
    evb_loop_begin(loop);
    evb_loop_end(loop);
    while (!atomic_load(&loop->stopping))
        if (event_base_dispatch(loop->base) < 0)
            break;
    if (loop->gone) {
        pthread_detach(pthread_self());
        loop->gone(loop->gone_user);
    }
    evb_ending_end_thread();
    return NULL;
}

int evb_loop_start(struct evb_loop *loop, const char *name)
{
    if (!loop->own)
        return 0;
    pthread_t thread;
    int rc = evb_thread_start(&thread, NULL, name, loop_main, loop);
    if (rc != 0) {
        errno = rc;
        return evb_fail_errno("pthread_create");
    }
    atomic_store(&loop->thread, thread);
    loop->own_thread = thread;
    return 0;
}

void evb_loop_stop(struct evb_loop *loop)
{
    atomic_store(&loop->stopping, 1);
    evb_loop_wake(loop);
}

void evb_loop_stop_alone(struct evb_loop *loop, void (*gone)(void *user), void *user)
{
    loop->gone = gone;
    loop->gone_user = user;
    evb_loop_stop(loop);
}

void evb_loop_join(struct evb_loop *loop)
{
    if (loop->own)
        pthread_join(loop->own_thread, NULL);
}

bool evb_loop_has_rest(const struct evb_loop *loop)
{
    return loop->pending || atomic_load(&loop->inbox);
}

void evb_loop_run_rest(struct evb_loop *loop)
{
    while (loop->pending || take_inbox(loop)) {
        struct evb_job *job = loop->pending;
        loop->pending = job->next;
        job->run(job);
    }
}

void evb_loop_fini(struct evb_loop *loop)
{
    if (loop->wake)
        event_free(loop->wake);
    for (int i = 0; i < EVB_LOOP_SPARES; i++) {
        if (loop->spare[i])
            event_free(loop->spare[i]);
        loop->spare[i] = NULL;
    }
    if (loop->own && loop->base) {
        event_base_loop(loop->base, EVLOOP_NONBLOCK); /* what libevent put off: a lookup's end */
        for (int i = 0; i < EVB_BASE_FDS; i++)
            evb_fork_disown(loop->base_fd[i]);
        event_base_free(loop->base);
    }
    loop->wake = NULL;
    loop->base = NULL;
    if (loop->wake_fd >= 0) {
        evb_fork_disown(loop->wake_fd);
        evb_fork_disown(loop->wake_write_fd);
        evb_wake_close(loop->wake_fd, loop->wake_write_fd);
    }
    loop->wake_fd = loop->wake_write_fd = -1;
}

bool evb_loop_is_here(const struct evb_loop *loop)
{
    return pthread_equal(atomic_load_explicit(&loop->thread, memory_order_relaxed), pthread_self());
}

int64_t evb_loop_lag_ms(const struct evb_loop *loop)
{
    int64_t begun_ms = atomic_load_explicit(&loop->begun_ms, memory_order_relaxed);
    int64_t lag_ms = begun_ms ? evb_clock_rough_ms() - begun_ms : 0;
    return lag_ms > 0 ? lag_ms : 0; /* another thread's clock may be a tick behind */
}

int64_t evb_loop_longest_ms(const struct evb_loop *loop)
{
    int64_t longest_ms = atomic_load_explicit(&loop->longest_ms, memory_order_relaxed);
    int64_t lag_ms = evb_loop_lag_ms(loop);
    return lag_ms > longest_ms ? lag_ms : longest_ms;
}

int64_t evb_loop_round_ms(const struct evb_loop *loop)
{
    int64_t begun_ms = atomic_load_explicit(&loop->begun_ms, memory_order_relaxed);
    return begun_ms ? begun_ms : evb_clock_rough_ms();
}

bool evb_loop_is_late(struct evb_loop *loop)
{
    loop->late = loop->late || evb_loop_lag_ms(loop) >= LATE_MS;
    return loop->late;
}

bool evb_loop_turns_here(const struct evb_loop *loop)
{
    return evb_loop_is_here(loop) && loop->depth > 0;
}
