/*
 * sentinel.h - a master, two replicas and three Sentinels that watch over them, all real and on
 * ports of 127.0.0.1. Main thread only. Failures end the test.
 */
#ifndef HARNESS_SENTINEL_H
#define HARNESS_SENTINEL_H
#include "harness/server.h"

enum { SENTINEL_DATA = 3, SENTINEL_WATCH = 3 };

struct sentinels {
    struct server *data[SENTINEL_DATA]; /* the first one is the master at the beginning */
    struct server *watch[SENTINEL_WATCH];
    char hosts[100]; /* for sentinel.hosts */
};

/* Returns when the Sentinels know each other and both replicas: a failover is possible. `lines`
 * (may be NULL) go into the configuration of the Sentinels. */
void sentinels_start(struct sentinels *all, const char *lines);
/* From now on, the Sentinels replace a master that is silent for `silence_ms`. A busy machine can
 * cause that at any time, so call this just before stopping the master. Without it, only
 * sentinels_fail_over() starts a failover. */
void sentinels_detect_failures(struct sentinels *all, int silence_ms);
void sentinels_end(struct sentinels *all);
/* Returns when all Sentinels name this master, and both others follow it: the next failover is
 * possible. */
void sentinels_settle(struct sentinels *all, struct server *master);
/* The one that the i-th Sentinel names now; NULL: none of these. */
struct server *sentinels_master(struct sentinels *all, int i);
/* By command. Returns when a replica has been chosen, which is before the failover ends. */
void sentinels_fail_over(struct sentinels *all);

#endif
