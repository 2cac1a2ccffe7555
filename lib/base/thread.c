/* thread.c - one record a thread. Any thread. */
#include "base/thread.h"
#include "base/alloc.h"
#include "base/clock.h"
#include "base/err.h"
#include "base/log.h"
#include "base/platform.h"
#include "base/way.h"
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>

struct evb_correlation {
    struct evb_correlation *outer; /* owned */
    unsigned depth;                /* the thread's `callbacks` when it was set */
    char id[];
};

static struct evb_thread *_Atomic records;
_Thread_local struct evb_thread *evb_thread_known;
static _Thread_local const struct evb_thread *inherited;
static pthread_key_t key;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static atomic_bool watched; /* the key tells of a thread's end */

static void pop_correlation(struct evb_thread *thread)
{
    struct evb_correlation *innermost = thread->correlations;
    thread->correlations = innermost->outer;
    evb_free(innermost);
}

/* Frees the record for another thread. */
static void record_release(struct evb_thread *thread)
{
    for (int i = 0; i < EVB_HAZARDS; i++) /* pthread_exit() inside a handler left them */
        atomic_store(&thread->hazard[i], NULL);
    thread->hazards = thread->callbacks = thread->handled = 0;
    thread->delivering = thread->is_inherited = false;
    thread->handling = NULL;
    while (thread->correlations)
        pop_correlation(thread);
    evb_thread_forget_pulled(thread, NULL);
    atomic_fetch_add(&thread->life, 1);
    atomic_store(&thread->used, 0);
}

static void thread_gone(void *record)
{
    evb_thread_known = NULL;
    record_release(record);
}

/* The other threads do not exist in the child, whatever their records held. */
static void forked(void)
{
    for (struct evb_thread *t = atomic_load(&records); t; t = t->next) {
        pthread_mutex_init(&t->pull_lock, NULL);
        if (t == evb_thread_known || t->is_inherited)
            continue;
        t->correlations = NULL; /* not freed: its thread may have been changing the list */
        t->deferred = NULL;
        t->deferred_end = &t->deferred;
        t->deferred_count = t->deferred_bytes = 0;
        record_release(t);
    }
    /* To its own buses, the child is not inside a callback, so it gets a new record. The old one
     * stays intact for the calls on its stack, to which it may return. */
    struct evb_thread *own = evb_thread_known;
    if (own && (own->callbacks || own->delivering)) {
        own->is_inherited = true;
        inherited = own;
        evb_thread_known = NULL;
    }
}

/* Long enough for every processor to write out what it had stored, and for a thread that was about
 * to store without a barrier to do so. */
enum { SETTLE_US = 2000 };

atomic_bool evb_hazard_light;
static atomic_llong settled_us; /* monotonic; until then hazards may be set that are not visible */

static void start(void)
{
    atomic_store(&evb_hazard_light, evb_platform_barrier_init());
    atomic_store(&watched, pthread_key_create(&key, thread_gone) == 0);
    pthread_atfork(NULL, NULL, forked);
}

/* When the library is loaded: a fork while another thread was at it could leave a child that waits
 * for that thread for ever. */
__attribute__((constructor)) static void thread_load(void)
{
    pthread_once(&once, start);
}

/* When a plugin is closed, thread_gone() is not there any more at a thread's end. */
__attribute__((destructor)) static void thread_unload(void)
{
    if (atomic_exchange(&watched, false))
        pthread_key_delete(key);
}

static struct evb_thread *record_take(void)
{
    for (struct evb_thread *t = atomic_load(&records); t; t = t->next) {
        int unused = 0;
        if (atomic_compare_exchange_strong(&t->used, &unused, 1))
            return t;
    }
    struct evb_thread *t = evb_calloc(1, sizeof *t);
    if (!t)
        return NULL;
    atomic_init(&t->used, 1);
    pthread_mutex_init(&t->pull_lock, NULL);
    t->deferred_end = &t->deferred;
    t->next = atomic_load(&records);
    while (!atomic_compare_exchange_weak(&records, &t->next, t))
        continue;
    return t;
}

EVB_NOINLINE struct evb_thread *evb_thread_adopt(void)
{
    pthread_once(&once, start);
    struct evb_thread *thread = record_take();
    const char *id = inherited ? evb_thread_correlation(inherited) : NULL;
    if (!thread || evb_thread_set_correlation(thread, id) != 0 ||
        (atomic_load(&watched) && pthread_setspecific(key, thread) != 0)) {
        if (thread)
            record_release(thread);
        evb_fail_memory();
        return NULL;
    }
    thread->has_inherited_call = inherited != NULL;
    return evb_thread_known = thread;
}

const char *evb_thread_correlation(const struct evb_thread *thread)
{
    const struct evb_correlation *innermost = thread->correlations;
    return innermost && innermost->depth == thread->callbacks ? innermost->id : NULL;
}

int evb_thread_set_correlation(struct evb_thread *thread, const char *id)
{
    if (!id) {
        evb_thread_end_correlation(thread);
        return 0;
    }
    size_t size = strlen(id) + 1;
    struct evb_correlation *next = evb_alloc(sizeof *next + size);
    if (!next)
        return evb_fail_memory();
    memcpy(next->id, id, size); /* first, because `id` may be the current one */
    evb_thread_end_correlation(thread);
    next->outer = thread->correlations;
    next->depth = thread->callbacks;
    thread->correlations = next;
    return 0;
}

EVB_NOINLINE void evb_thread_end_correlation(struct evb_thread *thread)
{
    if (evb_thread_correlation(thread))
        pop_correlation(thread);
}

int evb_thread_start(pthread_t *thread, const pthread_attr_t *attributes, const char *name,
                     void *(*run)(void *), void *arg)
{
    static const int faults[] = {SIGSEGV, SIGBUS, SIGFPE, SIGILL, SIGABRT};
    sigset_t blocked, before;
    char shortened[16]; /* Linux takes no longer name */
    snprintf(shortened, sizeof shortened, "%s", name);
    sigfillset(&blocked);
    for (size_t i = 0; i < sizeof faults / sizeof faults[0]; i++)
        sigdelset(&blocked, faults[i]);
    pthread_sigmask(SIG_SETMASK, &blocked, &before);
    int rc = evb_platform_thread_create(thread, attributes, shortened, run, arg);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    return rc;
}

bool evb_thread_in_callback(void)
{
    return (evb_thread_known && evb_thread_known->callbacks > 0) || evb_log_is_calling();
}

const struct evb_handling *evb_thread_inherited_call(void)
{
    return inherited ? inherited->handling : NULL;
}

struct evb_thread *evb_thread_first(void)
{
    return atomic_load(&records);
}

void evb_thread_count_pulled(const void *event, int change)
{
    for (int i = 0; evb_thread_known && i < EVB_PULLED_SLOTS; i++) {
        struct evb_pulled *pulled = &evb_thread_known->pulled[i];
        int refs = pulled->event == event ? atomic_load(&pulled->refs) : 0;
        if (refs > 0) {
            atomic_store_explicit(&pulled->refs, refs + change, memory_order_release);
            return;
        }
    }
}

void evb_thread_forget_pulled(struct evb_thread *thread, const void *bus)
{
    for (int i = 0; i < EVB_PULLED_SLOTS; i++)
        if (!bus || thread->pulled[i].bus == bus)
            atomic_store(&thread->pulled[i].queue, NULL);
}

bool evb_thread_samples(struct evb_thread *thread)
{
    int64_t now_ms = evb_clock_rough_ms();
    if (thread->seen++ % 16 && now_ms == thread->sampled_ms)
        return false;
    thread->sampled_ms = now_ms;
    return true;
}

void evb_hazard_barrier(void)
{
    pthread_once(&once, start);
    atomic_thread_fence(memory_order_seq_cst);
    if (atomic_load(&evb_hazard_light) && !evb_platform_barrier()) {
        atomic_store(&settled_us, evb_clock_mono_us() + SETTLE_US);
        atomic_store(&evb_hazard_light, false);
    }
    while (atomic_load(&settled_us) > evb_clock_mono_us())
        sched_yield();
}

/* From the last slot to the first: evb_hazard_swap() moves an object down, and must not slip
 * past. */
bool evb_hazard_held(const void *object)
{
    for (struct evb_thread *t = atomic_load(&records); t; t = t->next)
        for (int n = EVB_HAZARDS - 1; n >= 0; n--)
            if (atomic_load(&t->hazard[n]) == object)
                return true;
    return false;
}
