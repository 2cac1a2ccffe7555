/*
 * retention.h - the limits of the history that a bus applies. A service that leaves one unset
 * adopts a larger one that another service has recorded in Redis (limits.lua). Loop only.
 */
#ifndef EVB_REDIS_RETENTION_H
#define EVB_REDIS_RETENTION_H
#include "base/log.h"
#include <stdint.h>

/* In the order in which scripts take them. The age is in milliseconds. */
enum evb_history_limit { EVB_LIMIT_AGE, EVB_LIMIT_EVENTS, EVB_LIMIT_BYTES, EVB_LIMITS };
enum { EVB_LIMIT_TEXT = 32 };
enum { EVB_HOLD_MS = 7 * 86400000 }; /* how long the default age limit spares unread events */

struct evb_own_limit {
    int64_t value;
    bool is_set; /* false: it is the default */
};

struct evb_retention { /* of one partition */
    /* fixed after init */
    struct evb_own_limit own[EVB_LIMITS];
    int64_t own_share[EVB_LIMITS];                 /* this partition's part of them */
    char default_text[EVB_LIMITS][EVB_LIMIT_TEXT]; /* that part after "+", for append.lua */
    bool is_service;
    int partitions;

    /* loop only */
    int64_t limit[EVB_LIMITS];   /* own or adopted; the age is INT64_MAX if a guest has none */
    int64_t share[EVB_LIMITS];   /* this partition's part of them */
    int64_t logged[EVB_LIMITS];  /* the largest adopted values in the log */
    bool has_warned[EVB_LIMITS]; /* of a full Redis */
};

void evb_retention_init(struct evb_retention *retention, const struct evb_own_limit own[EVB_LIMITS],
                        bool is_service, int partitions);
/* Takes the limits that a barrier has returned; 0: none is recorded. `log` may be NULL. */
void evb_retention_adopt(struct evb_retention *retention, const int64_t recorded[EVB_LIMITS],
                         struct evb_log *log);
/* Warns, once for each adopted limit, that it yields because Redis is full. */
void evb_retention_warn_of_full(struct evb_retention *retention, struct evb_log *log);
/* Writes the limit in the largest unit that divides it, so that equal values are equal texts. */
const char *evb_retention_text(const struct evb_retention *retention, enum evb_history_limit which,
                               char text[EVB_LIMIT_TEXT]);
const char *evb_limit_name(enum evb_history_limit which); /* "history.ttl" */

/* False for a guest's default, which applies only while no service uses the history. */
static inline bool evb_retention_is_firm(const struct evb_retention *retention,
                                         enum evb_history_limit which)
{
    return retention->is_service || retention->own[which].is_set;
}

static inline bool evb_retention_is_adopted(const struct evb_retention *retention,
                                            enum evb_history_limit which)
{
    return retention->is_service && retention->limit[which] > retention->own[which].value;
}

/* Such a limit spares unread events (holds.lua), and yields when memory is short. */
static inline bool evb_retention_is_default(const struct evb_retention *retention,
                                            enum evb_history_limit which)
{
    return retention->is_service && !retention->own[which].is_set &&
           !evb_retention_is_adopted(retention, which);
}

#endif
