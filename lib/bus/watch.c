/* watch.c - see watch.h. */
#include "bus/watch.h"
#include "base/err.h"
#include "bus/bus.h"
#include "local/explicit.h"
#include <evbus_test.h>

/* An event that is being taken or completed shows only in the bus's counters, so they come last. */
void evb_watch_inspect(struct evb_ahead *ahead, struct evb_consumers *consumers)
{
    struct evbus *bus = evb_container(ahead, struct evbus, ahead);
    struct evb_walk walk = evb_registry_walk(&bus->registry);
    while (evb_walk_next(&walk)) {
        const struct evb_explicit *explicit = walk.sub->extra->explicit;
        if (explicit && atomic_load(&explicit->watched) && evb_explicit_is_busy(walk.sub))
            consumers->busy = true;
    }
    consumers->busy = consumers->busy || walk.failed || atomic_load(&bus->flights.working) > 0;
    consumers->operations += atomic_load(&bus->flights.operations);
}

int evbus_memory_watch(evbus_sub *sub, int on)
{
    if (!sub || !sub->extra->explicit)
        return evb_fail(EVBUS_EINVAL, "evbus_memory_watch: needs a subscription with ack=explicit");
    atomic_store(&sub->extra->explicit->watched, on != 0);
    return 0;
}
