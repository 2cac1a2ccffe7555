/*
 * fleet.h - GET /fleet/...: services, groups, durables, dead letters and scheduled events of all
 * processes. Loop only.
 */
#ifndef GATEWAY_FLEET_H
#define GATEWAY_FLEET_H
#include "../http/request.h"
#include <stdio.h>

void fleet_services(struct request *request);
void fleet_groups(struct request *request);
void fleet_durables(struct request *request);
void fleet_dead(struct request *request);
void fleet_scheduled(struct request *request);

void fleet_expire(void);     /* frees the shared results that are too old */
void fleet_invalidate(void); /* after a change: later requests get new results */

enum fleet_kind {
    FLEET_SERVICES,
    FLEET_GROUPS,
    FLEET_DURABLES,
    FLEET_DURABLES_QUICK,
    FLEET_DEAD,
    FLEET_SCHEDULED,
    FLEET_SCHEDULED_COUNT
};

struct fleet_answer {
    const char *text;   /* JSON; borrowed */
    const char *reason; /* of the failure; NULL: success */
    int64_t started_ms; /* when the query began */
};
typedef void (*fleet_answer_fn)(void *owner, const struct fleet_answer *answer);

/* Passes a shared result of a kind that has no query to `fn`. Returns NULL if `fn` has already been
 * called. Otherwise the job is valid until that call, which setting its owner to NULL cancels. */
struct job *fleet_read(struct gateway *gateway, enum fleet_kind kind, fleet_answer_fn fn,
                       void *owner);

/* Responds with the services, groups or durables in `text` that the token covers. */
void fleet_respond(struct request *request, enum fleet_kind kind, const char *text);
/* Adds an option to a query, unless `value` is NULL. False: out of memory. */
bool fleet_print_option(FILE *out, const char *name, const char *value);
/* Removes the objects whose member `key` the token does not cover. Returns how many are left. */
size_t fleet_keep_covered(json_t *array, const char *key, const struct access *access);
/* Its id, time, type, source and position. */
json_t *fleet_describe_event(const evbus_event *event);

/* Selects dead letters or scheduled events. NULL members select all. */
struct selection {
    const char *type, *group, *id, *until, *limit;
};

/* The query for evbus_history(), beginning with `kind`; free() it. NULL: out of memory. */
char *selection_query(const struct selection *selection, const char *kind);
/* Whether the token covers the event that failed, and the letter belongs to the selected group. */
bool selection_has_letter(const struct selection *selection, const struct access *access,
                          const evbus_event *letter);

#endif
