/* cycle.c - see cycle.h. */
#include "bus/cycle.h"
#include "local/pull.h"
#include <stdio.h>
#include <string.h>

/* A thread's first events are all sampled while they have a cause. The interval is prime, so that
 * handlers that take turns are sampled equally. */
enum { FIRST_EVENTS = 1024, SAMPLE_EVERY = 61, UNCAUSED_EVERY = 23 };
enum { RECENT_EVENTS = 20000 }; /* above this, all counts are halved */
enum { SAMPLES_MIN = 16 };      /* fewer can all fall on the first outputs of a bulk publisher */
enum { NAMES_TEXT = 160 };

static int64_t count_published(const struct evbus *bus)
{
    return evb_metrics_read(&bus->metrics, EVB_COUNT_published_local) +
           evb_metrics_read(&bus->metrics, EVB_COUNT_published_redis_only);
}

/* Returns the number of recent events. Lock held. */
static int64_t forget_old(struct evb_cycles *cycles, int64_t published)
{
    while (published - cycles->forgotten > RECENT_EVENTS) {
        cycles->forgotten += (published - cycles->forgotten) / 2;
        for (int i = 0; i < EVB_CYCLE_EDGES; i++)
            cycles->edge[i].events /= 2;
    }
    return published - cycles->forgotten;
}

/* A new edge replaces the rarest. Lock held. */
static struct evb_cycle_edge *edge_of(struct evb_cycles *cycles, uint32_t from,
                                      const evbus_event *event)
{
    uint32_t to = evb_event_type_hash(event);
    struct evb_cycle_edge *rarest = cycles->edge;
    for (struct evb_cycle_edge *edge = rarest; edge < cycles->edge + EVB_CYCLE_EDGES; edge++) {
        if (edge->events && edge->from == from && edge->to == to)
            return edge;
        rarest = edge->events < rarest->events ? edge : rarest;
    }
    *rarest = (struct evb_cycle_edge){.from = from, .to = to};
    snprintf(rarest->name, sizeof rarest->name, "%.63s", event->type.ptr);
    return rarest;
}

EVB_NOINLINE void evb_cycle_note(struct evbus *bus, struct evb_thread *thread,
                                 const evbus_event *event)
{
    unsigned calls = evb_thread_published(thread);
    struct evb_trigger handled;
    bool is_caused = evb_trigger_find(thread, bus, event, &handled);
    if (calls >= FIRST_EVENTS)
        thread->until_sample = SAMPLE_EVERY;
    else
        thread->until_sample = is_caused ? 1 : UNCAUSED_EVERY;
    thread->sample_at = calls + (unsigned)thread->until_sample;
    if (!is_caused || event->schedule == EVB_SCHEDULE_LATER)
        return;
    int64_t published = count_published(bus);
    pthread_mutex_lock(&bus->queues_lock);
    forget_old(&bus->cycles, published);
    struct evb_cycle_edge *edge = edge_of(&bus->cycles, handled.type, event);
    edge->events += calls <= FIRST_EVENTS ? 1 : SAMPLE_EVERY;
    edge->samples += edge->samples < SAMPLES_MIN;
    edge->is_own |= handled.node == evb_node_key(bus->node);
    pthread_mutex_unlock(&bus->queues_lock);
}

/* Sets of edges have one bit for each. Returns those that own events reach from this type. */
static uint32_t reachable(const struct evb_cycles *cycles, uint32_t type, uint32_t known)
{
    for (int i = 0; i < EVB_CYCLE_EDGES; i++) {
        const struct evb_cycle_edge *edge = &cycles->edge[i];
        if (!(known >> i & 1) && edge->events && edge->is_own && edge->from == type)
            known = reachable(cycles, edge->to, known | UINT32_C(1) << i);
    }
    return known;
}

/* A type in a cycle is the target of an edge. */
static const char *name_of(const struct evb_cycles *cycles, uint32_t type)
{
    for (int i = 0; i < EVB_CYCLE_EDGES; i++)
        if (cycles->edge[i].events && cycles->edge[i].to == type)
            return cycles->edge[i].name;
    return "";
}

/* Lists the types of the cycle through `start`. Returns how many events result from it; 0: there
 * is none. */
static int64_t trace(const struct evb_cycles *cycles, int start, char *names, size_t room)
{
    uint32_t results = reachable(cycles, cycles->edge[start].to, 0);
    int64_t events = 0;
    names[0] = '\0';
    for (int i = 0; results >> start & 1 && i < EVB_CYCLE_EDGES; i++) {
        const struct evb_cycle_edge *edge = &cycles->edge[i];
        if (!(results >> i & 1))
            continue;
        events += edge->events;
        bool is_named = !(reachable(cycles, edge->to, 0) >> start & 1);
        for (int j = 0; j < i; j++)
            is_named |= results >> j & 1 && cycles->edge[j].from == edge->from &&
                        reachable(cycles, cycles->edge[j].to, 0) >> start & 1;
        size_t used = strlen(names);
        if (!is_named)
            snprintf(names + used, room - used, "%s%s", used ? ", " : "",
                     name_of(cycles, edge->from));
    }
    return events;
}

/* A handler that republishes each event once causes only half of the events. */
static bool find(struct evbus *bus, char names[NAMES_TEXT])
{
    bool found = false;
    int64_t published = count_published(bus);
    pthread_mutex_lock(&bus->queues_lock);
    int64_t recent = forget_old(&bus->cycles, published);
    for (int i = 0; !found && i < EVB_CYCLE_EDGES; i++)
        found = bus->cycles.edge[i].samples == SAMPLES_MIN &&
                3 * trace(&bus->cycles, i, names, NAMES_TEXT) > 2 * recent && names[0];
    pthread_mutex_unlock(&bus->queues_lock);
    return found;
}

bool evb_cycle_floods(struct evbus *bus)
{
    char names[NAMES_TEXT];
    return find(bus, names);
}

const char *evb_cycle_remedy(struct evbus *bus, const char *usual, char text[EVB_CYCLE_TEXT])
{
    char names[NAMES_TEXT];
    if (!find(bus, names))
        return usual;
    snprintf(text, EVB_CYCLE_TEXT,
             "handlers feed on their own output in a cycle (%s); narrow the pattern, or make the "
             "handler ignore these events. If the cycle is intended, use group= to pace it",
             names);
    return atomic_exchange(&bus->cycles.reported, true) ? NULL : text;
}
