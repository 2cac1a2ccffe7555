/*
 * flow.h - the events and jobs of one correlation id, as a tree. For `evbus history --trace` and
 * the gateway's dashboard. Main thread.
 *
 * An event's parent is the cause that it records, and a dead letter's is the event that failed. All
 * other events are roots, as are those whose cause is missing or shares its id with another type.
 *
 * A scheduled event's timestamp is its due time, even if it was run early. Its position or the age of
 * its job then says when it was published.
 */
#ifndef FLOW_H
#define FLOW_H
#include <evbus.h>
#include <jansson.h>

struct flow_step {
    evbus_event *event;   /* ref */
    json_t *jobs;         /* owned array, or NULL */
    int64_t ms, number;   /* its position; without one, its publication or timestamp, and 0 */
    int64_t published_us; /* its timestamp, unless that is a due time; 0: unknown, or not yet */
    size_t index;         /* in the order of addition */
    bool is_scheduled, has_position;

    /* set by flow_arrange() */
    struct flow_step *cause, *first_effect, *sibling;
    const struct flow_step *namesake;     /* the first later step with this id and another type */
    const struct flow_step *reached_from; /* in the search for cycles */
};

struct flow { /* zeroed: empty */
    struct flow_step *steps;
    size_t count;
    json_t *indexes; /* owned: "TYPE ID" -> index of the latest such step */
    bool failed;     /* something was left out for lack of memory */
};

/* The `published_us` of an event on its own. */
int64_t flow_publication_us(evbus_event *event);
/* `envelope` is the JSON that the event was parsed from, which has its position, or NULL. */
void flow_add_event(struct flow *flow, evbus_event *event, const char *envelope);
/* Attaches a job of evbus_jobs_json() to its event. If `may_add`, a missing event is taken from the
 * job's envelope. */
void flow_add_job(struct flow *flow, json_t *job, bool may_add);
/* Sorts and links the steps; nothing may be added afterwards. Returns the first root, or NULL. */
const struct flow_step *flow_arrange(struct flow *flow);
/* The next step, depth first, or NULL. Updates `*depth`, which is 0 for a root. */
const struct flow_step *flow_next(const struct flow_step *step, int *depth);
void flow_fini(struct flow *flow);

#endif
