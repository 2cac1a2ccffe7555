/* flow.c - orders the events of a flow, and infers their causes. */
#include "flow.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { KEY_ROOM = 1024, LOOK_BACK = 1000 /* steps that are tried as a cause */ };

static const char *text_of(const json_t *object, const char *key)
{
    const char *text = json_string_value(json_object_get(object, key));
    return text ? text : "";
}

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

static void locate(struct flow_step *step, const char *envelope)
{
    json_t *parsed =
        envelope ? json_loads(envelope, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL, NULL) : NULL;
    const char *position = parsed ? text_of(parsed, "position") : evbus_event_position(step->event);
    char *end;
    step->ms = strtoll(position ? position : "", &end, 10);
    if (*end == '-')
        step->number = strtoll(end + 1, NULL, 10);
    else
        step->ms = evbus_event_time_us(step->event) / 1000;
    json_decref(parsed);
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

/* An object from each service's name to an object whose keys are its patterns. */
static json_t *patterns_by_name(const json_t *services)
{
    json_t *all = json_object();
    for (size_t i = 0; i < json_array_size(services); i++) {
        const json_t *service = json_array_get(services, i);
        const json_t *subscriptions = json_object_get(service, "subscriptions");
        const char *name = text_of(service, "name");
        if (!subscriptions || json_integer_value(json_object_get(service, "subscriptions_omitted")))
            continue;
        if (!json_object_get(all, name))
            json_object_set_new(all, name, json_object());
        for (size_t k = 0; k < json_array_size(subscriptions); k++)
            json_object_set_new(json_object_get(all, name),
                                text_of(json_array_get(subscriptions, k), "pattern"), json_true());
    }
    return all;
}

static bool matches_any(json_t *patterns, const evbus_event *event)
{
    for (void *at = json_object_iter(patterns); at; at = json_object_iter_next(patterns, at))
        if (evbus_pattern_matches(json_object_iter_key(at), evbus_event_type(event)) == 1)
            return true;
    return false;
}

static struct flow_step *cause_of(struct flow_step *steps, size_t index, const json_t *by_name)
{
    const char *source = evbus_event_source(steps[index].event);
    const char *failed_id = evbus_event_attr(steps[index].event, "dead.id");
    json_t *patterns = json_object_get(by_name, source);
    for (size_t back = 1; back <= index && back <= LOOK_BACK; back++) {
        struct flow_step *other = &steps[index - back];
        if (failed_id && strcmp(failed_id, evbus_event_id(other->event)) == 0)
            return other;
        if (failed_id)
            continue;
        bool is_letter = evbus_event_attr(other->event, "dead.id");
        bool is_own = strcmp(source, evbus_event_source(other->event)) == 0;
        if (!other->is_scheduled &&
            (patterns ? matches_any(patterns, other->event) : !is_own && !is_letter))
            return other;
        if (is_own && !is_letter)
            return other->cause;
    }
    return NULL;
}

/* ---- the flow ---- */

void flow_add_event(struct flow *flow, evbus_event *event, const char *envelope)
{
    char key[KEY_ROOM];
    struct flow_step *steps = flow->steps;
    if ((flow->count & (flow->count - 1)) == 0) /* full at each power of two */
        steps = realloc(steps, (flow->count ? flow->count * 2 : 1) * sizeof *steps);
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
    bool is_scheduled = strcmp(text_of(job, "state"), "scheduled") == 0;
    struct flow_step *step = find(flow, text_of(job, "type"), text_of(job, "id"));
    if (may_add && (!step || is_scheduled)) /* an id can be scheduled again */
        step = add_envelope(flow, text_of(job, "envelope"), is_scheduled);
    if (!step)
        return;
    if (!step->jobs)
        step->jobs = json_array();
    json_object_del(job, "envelope");
    flow->failed |= json_array_append(step->jobs, job) != 0;
}

void flow_arrange(struct flow *flow, const json_t *services)
{
    json_t *by_name = patterns_by_name(services);
    struct flow_step *first_root = NULL;
    if (flow->count)
        qsort(flow->steps, flow->count, sizeof *flow->steps, by_position);
    for (size_t i = 0; i < flow->count; i++)
        flow->steps[i].cause = cause_of(flow->steps, i, by_name);
    for (size_t i = flow->count; i-- > 0;) {
        struct flow_step *step = &flow->steps[i];
        struct flow_step **first = step->cause ? &step->cause->first_effect : &first_root;
        step->sibling = *first;
        *first = step;
    }
    json_decref(by_name);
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
