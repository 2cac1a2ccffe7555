/* started.c - see started.h. */
#include "bus/started.h"
#include "bus/deliver.h"
#include "bus/operation.h"

static const char type[] = "evbus.started";

static void deliver(struct evbus *bus, bool wildcards_too)
{
    evbus_event *event = evb_system_event(bus, type, NULL);
    if (!event)
        return;
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        const char *pattern = walk.sub->entry->pattern;
        if (strcmp(pattern, type) == 0)
            bus->started_taken |= evb_deliver_offer(bus, walk.sub, event, EVB_FROM_LOCAL);
        else if (wildcards_too &&
                 evb_pattern_matches(pattern, strlen(pattern), type, sizeof type - 1))
            evb_deliver_offer(bus, walk.sub, event, EVB_FROM_LOCAL);
    }
    evbus_event_unref(event);
}

static void deliver_late(struct evb_op *op)
{
    if (!op->bus->started_taken)
        deliver(op->bus, false);
    evb_op_free(op);
}

void evb_started_announce(struct evbus *bus)
{
    if (!evb_registry_is_empty(&bus->registry))
        deliver(bus, true);
}

void evb_started_subscribed(struct evbus *bus, const char *pattern)
{
    static const struct evb_op_type late = {.start = deliver_late};
    if (strcmp(pattern, type) != 0)
        return;
    struct evb_op *op = evb_op_new(bus, &late, sizeof *op);
    if (op && !evb_bus_post(bus, &op->job))
        evb_op_free(op);
}
