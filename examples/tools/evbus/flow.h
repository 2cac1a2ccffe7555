/*
 * flow.h - the events and jobs of one correlation id, as a tree. Main thread.
 *
 * Redis stores an event before its effects, so positions give the causal order. No event names its
 * cause: that is taken to be the latest earlier event to which its publisher subscribes or, if the
 * subscriptions are unknown, the latest from another publisher. The dashboard's flow.js does the same.
 */
#ifndef FLOW_H
#define FLOW_H
#include <evbus.h>
#include <jansson.h>
#include <stdbool.h>

struct flow_step {
    evbus_event *event; /* ref */
    json_t *jobs;       /* owned array, or NULL */
    int64_t ms, number; /* its position; without one, its timestamp and 0 */
    size_t index;       /* in the order of addition */
    bool is_scheduled;
    struct flow_step *cause, *first_effect, *sibling; /* set by flow_arrange() */
};

struct flow { /* zeroed: empty */
    struct flow_step *steps;
    size_t count;
    json_t *indexes; /* owned: "TYPE ID" -> index of the latest such step */
    bool failed;     /* something was left out for lack of memory */
};

/* `envelope` is the JSON that the event was parsed from, which has its position, or NULL. */
void flow_add_event(struct flow *flow, evbus_event *event, const char *envelope);
/* Attaches a job of evbus_jobs_json() to its event. If `may_add`, a missing event is taken from the
 * job's envelope. */
void flow_add_job(struct flow *flow, json_t *job, bool may_add);
/* Sorts and links the steps; nothing may be added afterwards. `services` is that array of
 * evbus_services_json(), or NULL. */
void flow_arrange(struct flow *flow, const json_t *services);
void flow_fini(struct flow *flow);

#endif
