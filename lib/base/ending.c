/* ending.c - a gate that fork(2) empties, and that is shut at the end. Any thread. */
#include "base/ending.h"
#include "base/platform.h"
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>

enum { FORK_WAIT_MS = 2000, MAX_LOOKUPS = 64 };

static pthread_rwlock_t gate = PTHREAD_RWLOCK_INITIALIZER;
/* Taken before `gate`, and held during a fork. */
static pthread_mutex_t entrance = PTHREAD_MUTEX_INITIALIZER;
static atomic_bool shut;
static atomic_int lookups[MAX_LOOKUPS]; /* thread ids; 0: the slot is free */
static void (*_Atomic first_call)(void);
static _Thread_local bool is_inside; /* a signal handler may fork or exit there */
static _Thread_local void (*release_thread)(void);

static void at_exit(void)
{
    void (*first)(void) = atomic_exchange(&first_call, NULL);
    if (first)
        first();
}

static void replace_lookup(int old_id, int new_id)
{
    for (int i = 0; i < MAX_LOOKUPS; i++) {
        int expected = old_id;
        if (atomic_compare_exchange_strong(&lookups[i], &expected, new_id))
            return;
    }
}

static bool may_fork(void)
{
    if (pthread_rwlock_trywrlock(&gate) != 0)
        return false;
    pthread_rwlock_unlock(&gate);
    for (int i = 0; i < MAX_LOOKUPS; i++) {
        int id = atomic_load(&lookups[i]);
        if (id && evb_platform_thread_is_running(id))
            return false;
    }
    return true;
}

/* The wait is bounded: OpenSSL reads a CA directory during the handshake, and it may need a lock
 * that another fork handler has taken. A pause of the whole process counts as one slice. */
static void before_fork(void)
{
    int cancel;
    if (is_inside)
        return;
    pthread_setcancelstate(PTHREAD_CANCEL_DISABLE, &cancel);
    pthread_mutex_lock(&entrance);
    for (int waited_ms = 0; waited_ms < FORK_WAIT_MS && !may_fork(); waited_ms++)
        poll(NULL, 0, 1);
    pthread_setcancelstate(cancel, &cancel);
}

static void after_fork(void)
{
    if (!is_inside)
        pthread_mutex_unlock(&entrance);
}

/* The threads that held it are not there in the child. */
static void forked(void)
{
    if (is_inside)
        entrance = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    else
        pthread_mutex_unlock(&entrance);
    gate = (pthread_rwlock_t)PTHREAD_RWLOCK_INITIALIZER;
    is_inside = false;
    for (int i = 0; i < MAX_LOOKUPS; i++)
        atomic_store(&lookups[i], 0);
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

void evb_ending_begin_lookup(void)
{
    pthread_mutex_lock(&entrance);
    replace_lookup(0, evb_platform_thread_id());
    pthread_mutex_unlock(&entrance);
}

void evb_ending_end_lookup(void)
{
    evb_platform_close_resolver();
    replace_lookup(evb_platform_thread_id(), 0);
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
