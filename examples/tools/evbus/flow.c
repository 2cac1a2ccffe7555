/* flow.c - orders the events of a flow, and links each to its recorded cause. */
#include "flow.h"
#include "fields.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { KEY_ROOM = 1024 };
enum { SKEW_MS = 5000 }; /* between the clocks of a publisher, Redis and this process */

static const char *key_of(const char *type, const char *id, char key[KEY_ROOM])
{
    snprintf(key, KEY_ROOM, "%s %s", type, id);
    return key;
}

static struct flow_step *find(const struct flow *flow, const char *type, const char *id)
{
    char key[KEY_ROOM];
    const json_t *index = json_object_get(flow->indexes, key_of(type, id, key));
    return index ? &flow->steps[json_integer_value(index)] : NULL;
}

static int64_t wall_ms(void)
{
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return (int64_t)now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static bool is_due_after(const struct flow_step *step, int64_t ms)
{
    return ms > 0 && evbus_event_time_us(step->event) / 1000 - SKEW_MS > ms;
}

static void locate(struct flow_step *step, const char *envelope)
{
    json_t *parsed =
        envelope ? json_loads(envelope, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL) : NULL;
    const char *position =
        parsed ? field_text(parsed, "position", "") : evbus_event_position(step->event);
    char *end;
    step->ms = strtoll(position ? position : "", &end, 10);
    step->has_position = *end == '-';
    if (step->has_position)
        step->number = strtoll(end + 1, NULL, 10);
    else
        step->ms = evbus_event_time_us(step->event) / 1000;
    json_decref(parsed);

    if (!is_due_after(step, step->has_position ? step->ms : wall_ms()))
        step->published_us = evbus_event_time_us(step->event);
    else if (step->has_position)
        step->published_us = step->ms * 1000;
}

int64_t flow_publication_us(evbus_event *event)
{
    struct flow_step step = {.event = event};
    locate(&step, NULL);
    return step.published_us;
}

/* A dead job may be attached to its letter, which has another timestamp. */
static void date_by_job(struct flow_step *step, const json_t *job)
{
    const json_t *age = json_object_get(job, "age_ms");
    if (step->has_position || !json_is_integer(age) ||
        strcmp(field_text(job, "time", ""), evbus_event_timestamp(step->event)) != 0)
        return;

    int64_t ms = wall_ms() - json_integer_value(age);
    if (is_due_after(step, ms) && ms < step->ms) {
        step->ms = ms;
        step->published_us = ms * 1000;
    }
}

/* The envelope of a dead job is its letter's, which the history may have too. */
static struct flow_step *add_envelope(struct flow *flow, const char *envelope, bool is_scheduled)
{
    evbus_event *event = evbus_event_from_json(envelope, strlen(envelope));
    if (!event)
        return NULL;
    if (is_scheduled || !find(flow, evbus_event_type(event), evbus_event_id(event)))
        flow_add_event(flow, event, envelope);
    struct flow_step *step = find(flow, evbus_event_type(event), evbus_event_id(event));
    if (step)
        step->is_scheduled = is_scheduled;
    if (step && is_scheduled)
        step->published_us = 0;
    evbus_event_unref(event);
    return step;
}

/* ---- causes ---- */

/* The event that gave the flow its id comes first, even if it has no position. */
static int rank_of(const struct flow_step *step)
{
    if (step->is_scheduled)
        return 2;
    return strcmp(evbus_event_id(step->event), evbus_event_correlation(step->event)) != 0;
}

static int by_position(const void *left, const void *right)
{
    const struct flow_step *a = left, *b = right;
    if (rank_of(a) != rank_of(b))
        return rank_of(a) - rank_of(b);
    if (a->ms != b->ms)
        return a->ms < b->ms ? -1 : 1;
    if (a->number != b->number)
        return a->number < b->number ? -1 : 1;
    return (a->index > b->index) - (a->index < b->index);
}

static struct flow_step *first_with_id(const struct flow *flow, const json_t *firsts,
                                       const char *id)
{
    const json_t *index = id ? json_object_get(firsts, id) : NULL;
    return index ? &flow->steps[json_integer_value(index)] : NULL;
}

/* An object from each id to the index of its first step. */
static json_t *index_ids(struct flow *flow)
{
    json_t *firsts = json_object();
    for (size_t i = 0; i < flow->count; i++) {
        const evbus_event *event = flow->steps[i].event;
        struct flow_step *first = first_with_id(flow, firsts, evbus_event_id(event));
        if (!first)
            flow->failed |= json_object_set_new_nocheck(firsts, evbus_event_id(event),
                                                        json_integer((json_int_t)i)) != 0;
        else if (!first->namesake &&
                 strcmp(evbus_event_type(first->event), evbus_event_type(event)) != 0)
            first->namesake = &flow->steps[i];
    }
    return firsts;
}

/* The attributes of a dead letter also reach the copies that a program publishes again. */
static const char *cause_id_of(const evbus_event *event)
{
    const char *suffix = strrchr(evbus_event_type(event), '.');
    const char *failed_id = evbus_event_attr(event, "dead.id");
    return failed_id && suffix && !strcmp(suffix, ".dead") ? failed_id
                                                           : evbus_event_cause_id(event);
}

/* A cause usually comes before its effect, but not if the publishers' clocks decide the order. */
static struct flow_step *cause_of(const struct flow *flow, const json_t *firsts,
                                  const struct flow_step *step)
{
    struct flow_step *first = first_with_id(flow, firsts, cause_id_of(step->event));
    bool is_ambiguous = first && first->namesake && (first->namesake < step || first > step);
    return is_ambiguous ? NULL : first;
}

/* Programs can set any ids, so causes can form cycles. */
static void break_cycle(struct flow_step *start)
{
    for (struct flow_step *step = start; step && !step->reached_from; step = step->cause) {
        step->reached_from = start;
        if (step->cause && step->cause->reached_from == start)
            step->cause = NULL;
    }
}

/* ---- the flow ---- */

void flow_add_event(struct flow *flow, evbus_event *event, const char *envelope)
{
    char key[KEY_ROOM];
    struct flow_step *steps = flow->steps;
    if ((flow->count & (flow->count - 1)) == 0) /* full at each power of two */
        steps = realloc(flow->steps, (flow->count ? flow->count * 2 : 1) * sizeof *steps);
    if (!steps) {
        flow->failed = true;
        return;
    }
    flow->steps = steps;
    if (!flow->indexes)
        flow->indexes = json_object();
    key_of(evbus_event_type(event), evbus_event_id(event), key);
    flow->failed |=
        json_object_set_new_nocheck(flow->indexes, key, json_integer((json_int_t)flow->count)) != 0;
    evbus_event_ref(event);
    steps[flow->count] = (struct flow_step){.event = event, .index = flow->count};
    locate(&steps[flow->count++], envelope);
}

void flow_add_job(struct flow *flow, json_t *job, bool may_add)
{
    bool is_scheduled = strcmp(field_text(job, "state", ""), "scheduled") == 0;
    struct flow_step *step = find(flow, field_text(job, "type", ""), field_text(job, "id", ""));
    if (may_add && (!step || is_scheduled)) /* an id can be scheduled again */
        step = add_envelope(flow, field_text(job, "envelope", ""), is_scheduled);
    if (!step)
        return;
    date_by_job(step, job);
    if (!step->jobs)
        step->jobs = json_array();
    json_object_del(job, "envelope");
    flow->failed |= json_array_append(step->jobs, job) != 0;
}

const struct flow_step *flow_arrange(struct flow *flow)
{
    struct flow_step *first_root = NULL;
    if (flow->count)
        qsort(flow->steps, flow->count, sizeof *flow->steps, by_position);
    json_t *firsts = index_ids(flow);
    for (size_t i = 0; i < flow->count; i++)
        flow->steps[i].cause = cause_of(flow, firsts, &flow->steps[i]);
    json_decref(firsts);
    for (size_t i = flow->count; i-- > 0;)
        break_cycle(&flow->steps[i]);
    for (size_t i = flow->count; i-- > 0;) {
        struct flow_step *step = &flow->steps[i];
        struct flow_step **first = step->cause ? &step->cause->first_effect : &first_root;
        step->sibling = *first;
        *first = step;
    }
    return first_root;
}

/* Without recursion, because a chain can have any length. */
const struct flow_step *flow_next(const struct flow_step *step, int *depth)
{
    if (step->first_effect) {
        ++*depth;
        return step->first_effect;
    }
    for (; step->cause && !step->sibling; step = step->cause)
        --*depth;
    return step->sibling;
}

void flow_fini(struct flow *flow)
{
    for (size_t i = 0; i < flow->count; i++) {
        evbus_event_unref(flow->steps[i].event);
        json_decref(flow->steps[i].jobs);
    }
    free(flow->steps);
    json_decref(flow->indexes);
}
