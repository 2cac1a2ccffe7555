/*
 * scene.h - one round, in a process of its own: a bus of the host and a bus of the guest, which
 * uses everything while something is short; then the judgement, from outside the library.
 */
#ifndef SCARCE_SCENE_H
#define SCARCE_SCENE_H
#include "soak/scarce/site.h"
#include <signal.h>

enum {
    SCENE_SIGNAL = SIGUSR1 /* to its parent: a restart is wanted */
};
enum {
    SCENE_SAID = 3000,
    SCENE_LEFT = 4,
    SCENE_BACK_MS = 15000,
    SCENE_MS = 120000 /* longer than all its deadlines */
};

struct round { /* shared with the process that watches over it */
    struct shortage shortage;
    int descriptors; /* so many are free until subscriptions stand; -1: enough */
    bool tls;        /* and TCP, not the Unix socket */
    bool restart;    /* the server goes away and comes back in between */
    int lesson;      /* site_begin() */
    bool loud;       /* the guest's log and what it prints go to this process's output */
    bool bus_first;  /* it is freed before its subscriptions are given back */
    char path[108];
    int port;            /* of TLS */
    char ca[120];        /* a file: the one that signed its certificate */
    atomic_int restarts; /* 1: wanted, 2: done */
    atomic_bool over;
    uint64_t left[SCENE_LEFT]; /* sites of memory that was not given back; 0: no more */
    char doing[64];
    char said[SCENE_SAID]; /* what was wrong, a line each */
};

void scene_play(struct round *round); /* ends the process */
/* Adds a line to what was wrong. Any thread. */
void scene_complain(struct round *round, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

#endif
