/*
 * workers.h - the bus's threads for handlers that take their time. They know no subscription: they
 * run what is asked of them, whoever asked first. Started by the first subscription that needs
 * them. Lock: workers (a leaf).
 */
#ifndef EVB_WORKERS_H
#define EVB_WORKERS_H
#include "base/list.h"
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>

enum {
    EVB_WORKERS_NONE,
    EVB_WORKERS_STARTING,
    EVB_WORKERS_GIVING_UP, /* one did not start: those that did are leaving */
    EVB_WORKERS_RUNNING,
    EVB_WORKERS_LEAVING
};

enum { EVB_WORKERS_HUNG_MS = 15 * 60000 };
#define EVB_WORKERS_HUNG_TEXT "all workers have been in the same handler calls for 15 minutes"

struct evb_work { /* embedded in what is worked on */
    struct evb_node node;
    int asked; /* workers that are to run it and have not begun */
    void (*run)(struct evb_work *work);
};

struct evb_workers {
    /* Threads there are to be; the owner sets it before the first start. 0: then it becomes the
     * number of processors that the process may use, from 2 to 8. */
    int count;

    pthread_mutex_t lock;
    pthread_cond_t wanted;  /* work was asked for, or all leave */
    pthread_cond_t changed; /* another state; a thread has arrived; nobody works */
    /* under lock */
    int state;             /* EVB_WORKERS_* */
    struct evb_node queue; /* of work that is asked for */
    int sleeping, busy;    /* threads that wait for work; that run some */
    int arrived, failed;   /* threads that began to run; that found no memory */
    int alive;             /* threads that have not left */
    void (*gone)(void *user);
    void *user;
    struct {
        const void *owner;          /* only compared; NULL: no thread is reserved */
        void (*notify)(void *user); /* NULL: the owner knows that the thread is free */
        void *user;
    } reserved;

    pthread_t *threads; /* owned; the starter's, then fixed */
    int thread_count;   /* of them */
    atomic_int waiting; /* works asked for and not begun, and a reservation */

    _Atomic int64_t progress_ms; /* monotonic, within a second: when a worker last began a call */
};

void evb_workers_init(struct evb_workers *workers);
/* All `count` of them, named after the bus; nothing if they run already. 0, or
 * EVBUS_ESYS, EVBUS_ENOMEM (none runs then), EVBUS_ECLOSED. */
int evb_workers_start(struct evb_workers *workers, const char *name);
/* One more worker is to run work->run(work); several may at a time. False: they are leaving, and
 * nobody will. */
bool evb_workers_ask(struct evb_workers *workers, struct evb_work *work);
/* Keeps one thread free of work. True: it is free now. Otherwise another owner has the reservation,
 * or the next free thread calls notify(user). */
bool evb_workers_reserve(struct evb_workers *workers, const void *owner, void (*notify)(void *user),
                         void *user);
/* Ends the owner's reservation, if any. If `first` (may be NULL) is asked for, it runs next. */
void evb_workers_release(struct evb_workers *workers, const void *owner, struct evb_work *first);
/* Other work waits for a worker: who runs some should come to a stop and ask again. */
bool evb_workers_crowded(const struct evb_workers *workers);
/* The work is asked for, and all threads are busy. */
bool evb_workers_delay(struct evb_workers *workers, const struct evb_work *work);
bool evb_workers_are_here(const struct evb_workers *workers); /* this thread is one of them */
/* For work that makes several calls in one run: the next call begins. */
void evb_workers_note_progress(struct evb_workers *workers);
/* All workers are busy, and none has begun a call for EVB_WORKERS_HUNG_MS. */
bool evb_workers_are_hung(const struct evb_workers *workers);
/* Until nothing is asked for and nothing runs; false: the time is up. Not on a worker's thread. */
bool evb_workers_wait_idle(struct evb_workers *workers, int timeout_ms);
/* Whether work runs or can start, apart from `blocked` threads that are not expected to finish. */
bool evb_workers_are_busy(struct evb_workers *workers, int blocked);
/* No thread sleeps any more: each leaves when nothing is left to do. The last one calls gone(user)
 * (NULL: nobody is told), or this call does where none was started. Never waits for a handler. */
void evb_workers_leave(struct evb_workers *workers, void (*gone)(void *user), void *user);
void evb_workers_join(struct evb_workers *workers); /* after leave; not on a worker's thread */
void evb_workers_fini(struct evb_workers *workers);
int evb_workers_running(const struct evb_workers *workers); /* threads there are */

#endif
