/*
 * follow_up.h - recognizes the events that a group's job publishes, which no backlog limit refuses.
 * Where the publishing thread does not show the job, the event's correlation id does. Any thread.
 */
#ifndef EVB_FOLLOW_UP_H
#define EVB_FOLLOW_UP_H
#include "base/list.h"
#include <evbus.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

enum { EVB_JOB_BUCKETS = 128 };

struct evb_job_mark {     /* embedded in a job; zeroed: it is not listed */
    struct evb_node node; /* in a bucket */
    uint64_t hash;        /* of the job's correlation id */
};

struct evb_jobs { /* those that the members of a bus have received and not settled */
    atomic_int count;
    /* under lock (a leaf) */
    pthread_mutex_t lock;
    struct evb_node bucket[EVB_JOB_BUCKETS];
};

void evb_jobs_init(struct evb_jobs *jobs);
void evb_jobs_fini(struct evb_jobs *jobs);
/* Both on the loop. Removing a mark that is not listed does nothing. */
void evb_jobs_add(struct evb_jobs *jobs, struct evb_job_mark *mark, const evbus_event *event);
void evb_jobs_remove(struct evb_jobs *jobs, struct evb_job_mark *mark);
/* Whether this thread is handling a job of `bus`, or the event was given the correlation id of one
 * of `jobs`. */
bool evb_is_follow_up(const evbus *bus, struct evb_jobs *jobs, const evbus_event *event);

#endif
