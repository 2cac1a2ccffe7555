/* gateway.c - the way back from the bus's threads to the loop. */
#include "gateway.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A query costs Redis and this process memory. */
enum { JOBS_MAX = 100 };

bool bus_is_connected(const evbus *bus)
{
    int mode = evbus_mode(bus);
    return mode == EVBUS_MODE_HYBRID || mode == EVBUS_MODE_REDIS_ONLY;
}

void gateway_post(struct gateway *gateway, struct job *job)
{
    pthread_mutex_lock(&gateway->lock);
    bool is_first = !gateway->posted;
    job->next = gateway->posted;
    gateway->posted = job;
    pthread_mutex_unlock(&gateway->lock);
    if (is_first)
        (void)!write(gateway->wake_pipe[1], "", 1);
}

void gateway_run_posted(struct gateway *gateway)
{
    pthread_mutex_lock(&gateway->lock);
    struct job *job = gateway->posted, *next;
    gateway->posted = NULL;
    pthread_mutex_unlock(&gateway->lock);
    for (; job; job = next) {
        next = job->next;
        job->done(job);
    }
}

static bool on_wake(void *user)
{
    char bytes[16];
    struct gateway *gateway = user;
    (void)!read(gateway->wake_pipe[0], bytes, sizeof bytes);
    gateway_run_posted(gateway);
    return true;
}

bool gateway_watch_posted(struct gateway *gateway)
{
    return loop_watch_pipe(gateway->wake_pipe, on_wake, gateway);
}

/* On the bus's loop. */
static void on_history(evbus_list *list, int error, void *user)
{
    struct job *job = user;
    job->list = list;
    job->error = error;
    if (error)
        snprintf(job->reason, sizeof job->reason, "%s", evbus_last_error());
    gateway_post(job->gateway, job);
}

bool gateway_is_busy(const struct gateway *gateway)
{
    return gateway->jobs >= JOBS_MAX;
}

/* The same. */
void job_on_text(const char *text, int error, void *user)
{
    struct job *job = user;
    job->text = text ? strdup(text) : NULL;
    job->error = error;
    if (!error && text && !job->text)
        job->error = EVBUS_ENOMEM;
    if (job->error)
        snprintf(job->reason, sizeof job->reason, "%s", error ? evbus_last_error() : "no memory");
    gateway_post(job->gateway, job);
}

void job_on_result(int result, void *user)
{
    struct job *job = user;
    job->result = result;
    job->error = result < 0 ? result : 0;
    if (job->error)
        snprintf(job->reason, sizeof job->reason, "%s", evbus_last_error());
    gateway_post(job->gateway, job);
}

struct job *job_new(struct gateway *gateway, void *owner, void (*done)(struct job *job))
{
    struct job *job = calloc(1, sizeof *job);
    if (job)
        *job = (struct job){.gateway = gateway, .owner = owner, .done = done};
    return job;
}

struct job *job_started(struct job *job, int rc)
{
    if (rc != 0) {
        free(job);
        return NULL;
    }
    job->gateway->jobs++;
    return job;
}

struct job *gateway_ask_history(struct gateway *gateway, const char *query, void *owner,
                                void (*done)(struct job *job))
{
    struct job *job = job_new(gateway, owner, done);
    return job ? job_started(job, evbus_history_async(gateway->bus, query, on_history, job)) : NULL;
}

struct job *gateway_ask_groups(struct gateway *gateway, void *owner, void (*done)(struct job *job))
{
    struct job *job = job_new(gateway, owner, done);
    return job ? job_started(job, evbus_groups_json_async(gateway->bus, NULL, job_on_text, job))
               : NULL;
}

void job_free(struct job *job)
{
    job->gateway->jobs--;
    evbus_list_free(job->list);
    free(job->text);
    free(job);
}

void gateway_add_omitted(json_t *response, int count)
{
    if (count <= 0)
        return;
    json_object_set_new(response, "omitted", json_integer(count));
    json_object_set_new(
        response, "warning",
        json_sprintf("%d event%s left out, because the data exceeds event.max.bytes: "
                     "raise the gateway's limit, as in --set event.max.bytes=64MiB",
                     count, count == 1 ? " was" : "s were"));
}

int gateway_count_omitted(const evbus_list *list, const struct access *access, const char *types)
{
    return access_covers(access, types ? types : ">") ? evbus_list_omitted(list) : 0;
}
