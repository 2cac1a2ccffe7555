/* started.c - see started.h. */
#include "bus/started.h"
#include "base/alloc.h"
#include "bus/deliver.h"
#include "bus/waiter.h"

static const char type[] = "evbus.started";

static void deliver(struct evbus *bus, bool wildcards_too)
{
    size_t count = 0;
    evbus_event *event = evb_system_event(bus, type, NULL);
    evbus_sub **subs = event ? evb_registry_list(&bus->registry, &count) : NULL;
    for (size_t i = 0; subs && i < count; i++) {
        const char *pattern = subs[i]->entry->pattern;
        if (strcmp(pattern, type) == 0)
            bus->started_taken |= evb_deliver_offer(bus, subs[i], event, EVB_FROM_LOCAL);
        else if (wildcards_too &&
                 evb_pattern_matches(pattern, strlen(pattern), type, sizeof type - 1))
            evb_deliver_offer(bus, subs[i], event, EVB_FROM_LOCAL);
        evb_sub_unref(subs[i]);
    }
    evb_free(subs);
    evbus_event_unref(event);
}

static void deliver_job(struct evb_job *job)
{
    struct evb_waiter *waiter = evb_waiter_of(job);
    if (!waiter->bus->started_taken)
        deliver(waiter->bus, false);
    evb_waiter_end(waiter, 0);
}

void evb_started_announce(struct evbus *bus)
{
    if (!evb_registry_is_empty(&bus->registry))
        deliver(bus, true);
}

void evb_started_subscribed(struct evbus *bus, const char *pattern)
{
    if (strcmp(pattern, type) != 0)
        return;
    struct evb_waiter *waiter = evb_waiter_new(bus, deliver_job, NULL, NULL);
    if (waiter && !evb_bus_post(bus, &waiter->job))
        evb_waiter_end(waiter, 0);
}
