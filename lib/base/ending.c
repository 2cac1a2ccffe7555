/* ending.c - a gate that fork(2) empties, and that is shut at the end. Any thread. */
#include "base/ending.h"
#include "base/platform.h"
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>

enum { FORK_WAIT_MS = 2000, MAX_LOOKUPS = 64 };

struct lookup {
    atomic_bool is_used;
    atomic_int thread_id;
    void *_Atomic resolver;
};

static pthread_rwlock_t gate = PTHREAD_RWLOCK_INITIALIZER;
/* Taken before `gate`, and held during a fork. */
static pthread_mutex_t entrance = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool shut;
static struct lookup lookups[MAX_LOOKUPS]; /* claimed under `entrance` */
static void (*_Atomic first_call)(void);
static _Thread_local bool is_inside; /* a signal handler may fork or exit there */
/* This thread's calls of fork() in progress: more than one if a signal handler forks there. */
static _Thread_local volatile sig_atomic_t forks;
static _Thread_local struct lookup *own_lookup;
static _Thread_local void (*release_thread)(void);

static void at_exit(void)
{
    void (*first)(void) = atomic_exchange(&first_call, NULL);
    if (first)
        first();
}

static bool may_fork(void)
{
    if (pthread_rwlock_trywrlock(&gate) != 0)
        return false;
    pthread_rwlock_unlock(&gate);
    for (int i = 0; i < MAX_LOOKUPS; i++)
        if (atomic_load(&lookups[i].is_used) &&
            evb_platform_thread_is_running(atomic_load(&lookups[i].thread_id)))
            return false;
    return true;
}

/* The wait is bounded: OpenSSL reads a CA directory during the handshake, and it may need a lock
 * that another fork handler has taken. A pause of the whole process counts as one slice. */
static void before_fork(void)
{
    int cancel;
    forks++;
    if (is_inside)
        return;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
    if (forks == 1)
        pthread_mutex_lock(&entrance);
    for (int waited_ms = 0; waited_ms < FORK_WAIT_MS && !may_fork(); waited_ms++)
        poll(NULL, 0, 1);
    pthread_setcancelstate(cancel, &cancel);
}

static void after_fork(void)
{
    if (forks == 1 && !is_inside)
        pthread_mutex_unlock(&entrance);
    forks--;
}

/* The threads that held it are not there in the child. */
static void forked(void)
{
    if (forks > 1 || is_inside)
        entrance = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    else
        pthread_mutex_unlock(&entrance);
    gate = (pthread_rwlock_t)PTHREAD_RWLOCK_INITIALIZER;
    is_inside = false;
    for (int i = 0; i < MAX_LOOKUPS; i++)
        if (atomic_exchange(&lookups[i].is_used, false))
            evb_platform_discard_resolver(atomic_load(&lookups[i].resolver));
    forks--;
}

__attribute__((constructor(101))) static void ending_start(void)
{
    /* An allocator such as jemalloc registers its fork handlers on first use. They must be older
     * than ours, so that threads in the gate can allocate while before_fork() waits. */
    void *volatile first_use = malloc(1);
    free(first_use);
    pthread_atfork(before_fork, after_fork, forked);
}

bool evb_ending_register(void (*first)(void))
{
    if (first)
        atomic_store(&first_call, first);
    return atexit(at_exit) == 0;
}

bool evb_ending_enter(void)
{
    if (atomic_load(&shut))
        return false;
    is_inside = true;
    pthread_mutex_lock(&entrance);
    pthread_rwlock_rdlock(&gate);
    pthread_mutex_unlock(&entrance);
    if (!atomic_load(&shut))
        return true;
    evb_ending_leave();
    return false;
}

void evb_ending_leave(void)
{
    if (is_inside)
        pthread_rwlock_unlock(&gate);
    is_inside = false;
}

void evb_ending_shut(void)
{
    atomic_store(&shut, true); /* first: new readers must not delay the end */
    if (is_inside)
        return;
    pthread_rwlock_wrlock(&gate);
    pthread_rwlock_unlock(&gate);
}

bool evb_ending_is_shut(void)
{
    return atomic_load(&shut);
}

void evb_ending_begin_lookup(void)
{
    pthread_mutex_lock(&entrance);
    void *resolver = evb_platform_open_resolver();
    for (int i = 0; i < MAX_LOOKUPS && !own_lookup; i++)
        if (!atomic_load(&lookups[i].is_used))
            own_lookup = &lookups[i];
    if (own_lookup) {
        atomic_store(&own_lookup->thread_id, evb_platform_thread_id());
        atomic_store(&own_lookup->resolver, resolver);
        atomic_store(&own_lookup->is_used, true);
    }
    pthread_mutex_unlock(&entrance);
}

void evb_ending_end_lookup(void)
{
    evb_platform_close_resolver();
    if (own_lookup)
        atomic_store(&own_lookup->is_used, false);
    own_lookup = NULL;
}

void evb_ending_at_thread_end(void (*release)(void))
{
    release_thread = release;
}

void evb_ending_end_thread(void)
{
    if (!release_thread || !evb_ending_enter())
        return;
    release_thread();
    evb_ending_leave();
}
