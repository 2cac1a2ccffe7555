/*
 * site.h - the places where the library asks for something that may run out: memory (its own
 * allocations, hiredis's and libevent's; never the host's malloc) and system calls. A site is a
 * call stack. The table of sites is shared by a test's process and its children; one shortage a
 * process.
 *
 * A process has two sides: the host, whose calls always succeed, and the guest. A thread belongs to
 * the side that was on when it made its first call.
 */
#ifndef SCARCE_SITE_H
#define SCARCE_SITE_H
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

enum {
    SITE_DEPTH = 10,
    SITE_KEY = 5, /* so many frames make a site: those farther out depend on how busy a loop is */
    SITES_MAX = 16384,
    SITE_REFUSED = 12,
    SITE_FOR_GOOD = 3600000 /* a span_ms */
};

struct site {
    _Atomic uint64_t id;     /* 0: unused; the same in each run of one build */
    const char *call;        /* "memory", "connect", ... */
    void *frame[SITE_DEPTH]; /* return addresses, innermost first */
    int depth;
    atomic_int early, late; /* calls while learning: before the server's restart, and after it */
    atomic_int lessons;     /* in which it was called, as bits */
};

struct shortage {
    uint64_t site; /* 0: none */
    int nth;       /* its n-th call fails, from 1 */
    int span_ms;   /* and for so long all of the kind: memory, or this system call; 0: only that */
    int error;     /* errno */

    atomic_int refused;        /* calls that failed */
    uint64_t by[SITE_REFUSED]; /* the sites of the first of them */
};

void site_init(void);            /* before the library is used, and before any fork() */
struct site *site_at(int index); /* 0..SITES_MAX-1; id 0: none */
struct site *site_find(uint64_t id);

/* ---- in the process of a round ---- */
void site_host(bool on); /* this thread's side, and that of threads seen first from now on */
/* Several calls that the thread makes from one line of a test are told apart by it. */
void site_label(int label);
/* The guest's calls count from now on. `lesson`: a bit, and nothing fails; 0: it is none. */
void site_begin(struct shortage *shortage, int lesson);
void site_restarted(void); /* what is learned now is late */
/* Memory of the guest that is still there, by site; NULL: no more. Not told is the one thing that a
 * process keeps, which the first lesson shows. */
const struct site *site_leak(void);

/* Asked before a system call: 0, or the errno that it gives instead. */
int site_refuses(const char *call);

#endif
