/*
 * gateway.h - what the files of the gateway share. All of it belongs to the thread of main(), which
 * runs the loop; only gateway_post() may be called from others.
 */
#ifndef GATEWAY_H
#define GATEWAY_H
#include "../base/list.h"
#include "../transport/transport.h"
#include "settings.h"
#include "tokens.h"
#include <evbus.h>
#include <jansson.h>
#include <pthread.h>

/* The gateway's own figures, as /stats has them. */
#define FIGURES(X)                                                                                 \
    X(http_requests)       /* all, refused ones too */                                             \
    X(http_refused)        /* answered with a status of 400 or more */                             \
    X(published)           /* events accepted from clients */                                      \
    X(clients_accepted)    /* WebSocket and Server-Sent Events together */                         \
    X(clients_refused)     /* because of --clients */                                              \
    X(clients_slow_closed) /* because they did not read */                                         \
    X(positions_expired)   /* resumed subscriptions with a gap whose cause is trimmed */           \
    X(events_received)     /* from the bus */                                                      \
    X(messages_sent)       /* to clients */                                                        \
    X(messages_lost)       /* not sent, because a client's queue was full */

struct figures {
#define X(name) uint64_t name;
    FIGURES(X)
#undef X
};

/* Something that the bus answers later, on a thread of its own. */
struct job {
    struct job *next;
    struct gateway *gateway;
    void *owner;                   /* NULL: it has gone, and the answer is for nothing */
    void (*done)(struct job *job); /* on the loop; frees the job */
    evbus_list *list;              /* owned; of gateway_ask_history() */
    char *text;                    /* owned; of job_on_text() */
    void *state;                   /* owned by `done`: what earlier queries of the request found */
    int result;                    /* of job_on_result() */
    int error;
    char reason[256];
};

struct gateway {
    /* fixed after start */
    struct settings settings;
    struct tokens *tokens; /* NULL: everything is allowed, to this machine */
    evbus *bus;
    int wake_pipe[2]; /* for `posted` */
    /* loop only */
    struct hub *hub;
    struct figures figures;
    struct list clients; /* newest first */
    int request_count;   /* admitted, and not yet answered in full */
    int jobs;            /* that wait for the bus */
    struct timer *second, *deadline;
    bool ending, flushed;
    int64_t end_ms; /* when to end, whatever still waits */
    /* under lock */
    pthread_mutex_t lock;
    struct job *posted;
};

bool bus_is_connected(const evbus *bus);
bool gateway_watch_posted(struct gateway *gateway);
void gateway_post(struct gateway *gateway, struct job *job); /* any thread: done() on the loop */
void gateway_run_posted(struct gateway *gateway);
bool gateway_is_busy(const struct gateway *gateway); /* no more questions to the bus now */
/* Asks for past events. `done` gets the list, or the error and its reason. NULL: not asked, and
 * evbus_last_error() says why. */
struct job *gateway_ask_history(struct gateway *gateway, const char *query, void *owner,
                                void (*done)(struct job *job));
/* The same for evbus_groups_json(). */
struct job *gateway_ask_groups(struct gateway *gateway, void *owner, void (*done)(struct job *job));

/* For other calls: pass a new job and one of the callbacks below to an _async function of the bus,
 * and its return value to job_started(). That returns the job, or frees it and returns NULL. */
struct job *job_new(struct gateway *gateway, void *owner, void (*done)(struct job *job));
struct job *job_started(struct job *job, int rc);
void job_on_text(const char *text, int error, void *user);
void job_on_result(int result, void *user);
void job_free(struct job *job);
/* Adds "omitted" and "warning" to a response whose query has left out large events. */
void gateway_add_omitted(json_t *response, int count);
/* The count for a query of `types` (NULL: all). 0 unless the token covers them, because the list
 * does not tell which types it has left out. */
int gateway_count_omitted(const evbus_list *list, const struct access *access, const char *types);

#endif
