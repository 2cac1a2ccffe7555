/* ahead.c - clocks that a test moves ahead. The timers of all buses follow, as if the time had
 * passed. Any thread. */
#include "base/ahead.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/platform.h"
#include "base/thread.h"
#include "base/timer.h"
#include "base/wait.h"
#include <errno.h>
#include <evbus.h>
#include <evbus_test.h>
#include <limits.h>
#include <poll.h>
#include <time.h>

/* How long to wait for a handler to return. The time is counted in slices, so that a pause of the
 * whole process uses only one. */
enum { PATIENCE_MS = 10000, SLICE_MS = 100, SLICES = PATIENCE_MS / SLICE_MS };

struct evb_turn { /* on the stack of a call that waits for the loops; under turn_lock */
    pthread_cond_t ended;
    int left;    /* loops that have not ended their turn */
    int next_ms; /* until the earliest timer of the loops that have finished */
};

static pthread_mutex_t turn_lock = PTHREAD_MUTEX_INITIALIZER; /* taken after `lock` */
static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct evb_node buses = {&buses, &buses}; /* under lock */
static _Atomic int64_t ahead_us, left_ms, next_skip_ms, last_skip_ms;

/* The parent's buses do not run in the child, and the thread that held the lock is not there. */
static void forked(void)
{
    lock = turn_lock = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    evb_list_init(&buses);
}

__attribute__((constructor)) static void ahead_load(void)
{
    pthread_atfork(NULL, NULL, forked);
}

static int64_t clock_us(clockid_t id)
{
    struct timespec now;
    clock_gettime(id, &now);
    return (int64_t)now.tv_sec * 1000000 + now.tv_nsec / 1000 + atomic_load(&ahead_us);
}

static int64_t wall_us(void)
{
    return clock_us(CLOCK_REALTIME);
}

static int64_t mono_us(void)
{
    return clock_us(EVB_CLOCK_MONO);
}

static void end(struct evb_ahead *ahead)
{
    int next_ms = evb_timer_next_ms(ahead->loop);
    ahead->followed = false;
    pthread_mutex_lock(&turn_lock);
    struct evb_turn *turn = ahead->turn;
    ahead->turn = NULL;
    atomic_store(&ahead->taken, false);
    if (turn) {
        turn->left--;
        turn->next_ms = next_ms < turn->next_ms ? next_ms : turn->next_ms;
        pthread_cond_signal(&turn->ended);
    }
    pthread_mutex_unlock(&turn_lock);
}

/* Runs twice per turn. libevent calls it after the ready sockets, so a timely reply is handled
 * before its timeout fires. The second call ends the turn, after the resulting output is
 * written. */
static void follow(void *user)
{
    struct evb_ahead *ahead = user;
    if (ahead->followed) {
        if (ahead->end_turn)
            ahead->end_turn(ahead);
        end(ahead);
        return;
    }
    if (ahead->begin_turn)
        ahead->begin_turn(ahead);
    if (atomic_exchange(&ahead->moved, false))
        evb_timer_follow(ahead->loop);
    ahead->followed = true;
    evb_timer_set(&ahead->timer, 0);
}

static void follow_job(struct evb_job *job)
{
    struct evb_ahead *ahead = evb_container(job, struct evb_ahead, job);
    if (!atomic_load(&ahead->loop->stopping))
        evb_timer_set(&ahead->timer, 0);
}

int evb_ahead_join(struct evb_ahead *ahead, struct evb_loop *loop, struct evb_workers *workers)
{
    ahead->loop = loop;
    ahead->workers = workers;
    ahead->job.run = follow_job;
    if (evb_timer_init(&ahead->timer, loop, follow, ahead) != 0)
        return EVBUS_ENOMEM;
    pthread_mutex_lock(&lock);
    evb_list_push(&buses, &ahead->node);
    pthread_mutex_unlock(&lock);
    return 0;
}

void evb_ahead_leave(struct evb_ahead *ahead)
{
    if (ahead->timer.event && !evb_loop_is_forked(ahead->loop)) {
        pthread_mutex_lock(&lock);
        evb_list_remove(&ahead->node);
        atomic_store(&left_ms, evb_clock_mono_ms());
        evb_timer_stop(&ahead->timer);
        if (atomic_load(&ahead->taken))
            end(ahead); /* under the lock: a call that gives up no longer finds this bus */
        pthread_mutex_unlock(&lock);
    }
    evb_timer_fini(&ahead->timer);
}

/* Shifts the start of the current loop iteration, so that the clock step does not count as a
 * stall. */
static void shift_round(struct evb_loop *loop, int64_t ms)
{
    int64_t begun_ms = atomic_load(&loop->begun_ms);
    while (begun_ms && !atomic_compare_exchange_weak(&loop->begun_ms, &begun_ms, begun_ms + ms))
        continue;
}

static struct evb_ahead *bus_of(struct evb_node *node)
{
    return evb_container(node, struct evb_ahead, node);
}

static int fail_busy(void)
{
    return evb_fail(EVBUS_ETIMEDOUT,
                    "cannot advance the clocks: a handler has not returned for %d ms: does it "
                    "wait for this thread?",
                    PATIENCE_MS);
}

static void move_clocks(int64_t ms)
{
    pthread_mutex_lock(&lock);
    EVB_LIST_EACH(&buses, node)
        shift_round(bus_of(node)->loop, ms);
    atomic_fetch_add(&ahead_us, ms * 1000);
    evb_clock_set(wall_us, mono_us);
    EVB_LIST_EACH(&buses, node)
        atomic_store(&bus_of(node)->moved, true);
    pthread_mutex_unlock(&lock);
}

/* Asks a loop for a turn. Both locks are held, which keeps the bus alive. A loop on the program's
 * own event base is not waited for, because the caller may be the thread that runs it. */
static void ask(struct evb_ahead *ahead, struct evb_turn *turn)
{
    if (!atomic_exchange(&ahead->taken, true)) {
        ahead->turn = ahead->loop->own ? turn : NULL;
        turn->left += ahead->turn != NULL;
        evb_loop_post(ahead->loop, &ahead->job);
    } else if (ahead->loop->own) {
        turn->next_ms = 0;
    }
}

static void forget(const struct evb_turn *turn)
{
    pthread_mutex_lock(&lock);
    pthread_mutex_lock(&turn_lock);
    EVB_LIST_EACH(&buses, node)
        if (bus_of(node)->turn == turn)
            bus_of(node)->turn = NULL;
    pthread_mutex_unlock(&turn_lock);
    pthread_mutex_unlock(&lock);
}

/* Runs a turn of every loop. Returns the ms until the earliest timer (0 if another thread is
 * advancing a bus), or an error. */
static int turn_loops(void)
{
    struct evb_turn turn = {.next_ms = INT_MAX};
    evb_cond_init(&turn.ended);
    pthread_mutex_lock(&lock);
    pthread_mutex_lock(&turn_lock);
    EVB_LIST_EACH(&buses, node)
        ask(bus_of(node), &turn);
    pthread_mutex_unlock(&lock);
    for (int slices = 0; turn.left > 0 && slices < SLICES;) {
        int rc = evb_cond_wait(&turn.ended, &turn_lock, evb_deadline_ms(SLICE_MS));
        slices = rc == ETIMEDOUT ? slices + 1 : 0;
    }
    bool late = turn.left > 0;
    pthread_mutex_unlock(&turn_lock);
    if (late)
        forget(&turn);
    pthread_cond_destroy(&turn.ended);
    return late ? fail_busy() : turn.next_ms;
}

/* The workers signal only when all are idle, so this polls while one is blocked. */
static bool await_workers_briefly(struct evb_ahead *ahead)
{
    for (int64_t end_ms = evb_deadline_ms(SLICE_MS); evb_time_left_ms(end_ms) > 0;) {
        struct evb_consumers own = {0};
        if (ahead->inspect)
            ahead->inspect(ahead, &own);
        if (!own.blocked_workers)
            return evb_workers_wait_idle(ahead->workers, SLICE_MS);
        if (!evb_workers_are_busy(ahead->workers, own.blocked_workers))
            return true;
        poll(NULL, 0, 1);
    }
    return false;
}

static bool await_workers(struct evb_ahead *ahead)
{
    for (int slices = 0; slices < SLICES; slices++)
        if (await_workers_briefly(ahead))
            return true;
    return false;
}

/* Waits until all workers are idle. Returns 1 if there are workers, 0 if not, or an error. Holds
 * the lock to keep them alive; only a closing bus waits for that lock meanwhile. */
static int rest_workers(void)
{
    int some = 0;
    bool idle = true;
    pthread_mutex_lock(&lock);
    EVB_LIST_EACH(&buses, node)
        if (idle && evb_workers_running(bus_of(node)->workers) > 0) {
            idle = await_workers(bus_of(node));
            some = 1;
        }
    pthread_mutex_unlock(&lock);
    return idle ? some : fail_busy();
}

int evbus_clock_advance(int64_t ms, void (*moved)(void *user), void *user)
{
    if (ms < 0 || ms > INT64_MAX / 4000)
        return evb_fail(EVBUS_EINVAL, "evbus_clock_advance: %lld ms: the time must not be negative",
                        (long long)ms);
    if (evb_thread_in_callback())
        return evb_fail(EVBUS_EDEADLK,
                        "a handler cannot advance the clocks, because that waits for handlers");
    if (ms > 0)
        move_clocks(ms);
    if (moved)
        moved(user);
    int next_ms = turn_loops(), rc = next_ms < 0 ? next_ms : rest_workers();
    if (rc < 0)
        return rc;
    return rc > 0 ? turn_loops() /* what they have published */ : next_ms;
}

struct evb_consumers evb_ahead_inspect(void)
{
    struct evb_consumers sum = {0};
    pthread_mutex_lock(&lock);
    EVB_LIST_EACH(&buses, node)
        bus_of(node)->inspect(bus_of(node), &sum);
    pthread_mutex_unlock(&lock);
    return sum;
}

/* Polls, so that completing an event need not signal anything. */
static int await_consumers(void)
{
    for (int slices = 0; slices < SLICES; slices++)
        for (int64_t end_ms = evb_deadline_ms(SLICE_MS); evb_time_left_ms(end_ms) > 0;) {
            if (!evb_ahead_inspect().busy)
                return 0;
            poll(NULL, 0, 1);
        }
    return fail_busy();
}

int evb_ahead_advance_all(int64_t ms, void (*moved)(void *user), void *user)
{
    if (evb_thread_in_callback()) /* fails, without the lock that another caller may hold */
        return evbus_clock_advance(ms, moved, user);
    struct evb_consumers before = evb_ahead_inspect();
    int next_ms = evbus_clock_advance(ms, moved, user);
    struct evb_consumers after = evb_ahead_inspect();
    bool idle = !before.busy && !after.busy && before.operations == after.operations;
    return next_ms < 0 || idle ? next_ms : await_consumers();
}

int evb_ahead_turn(int64_t, void (*moved)(void *user), void *user)
{
    if (moved)
        moved(user);
    return turn_loops();
}

void evb_ahead_each(void (*fn)(struct evb_ahead *ahead, void *user), void *user)
{
    pthread_mutex_lock(&lock);
    EVB_LIST_EACH(&buses, node)
        fn(bus_of(node), user);
    pthread_mutex_unlock(&lock);
}

int64_t evb_ahead_left_ms(void)
{
    return atomic_load(&left_ms);
}

void evb_ahead_set_skip(int64_t next_ms, int64_t last_ms)
{
    atomic_store(&next_skip_ms, next_ms);
    atomic_store(&last_skip_ms, last_ms);
}

int64_t evb_ahead_next_skip_ms(void)
{
    return atomic_load(&next_skip_ms);
}

int64_t evb_ahead_last_skip_ms(void)
{
    return atomic_load(&last_skip_ms);
}
