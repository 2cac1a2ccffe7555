/*
 * durable.h - a subscription that goes on where it was after a restart: its place is kept in Redis
 * under its name, by one holder at a time, who has a lease. Loop only, but for what says otherwise.
 */
#ifndef EVB_DURABLE_H
#define EVB_DURABLE_H
#include "features/features.h"
#include "features/replay/progress.h"

enum evb_durable_state {
    EVB_DURABLE_OPEN, /* not asked yet, or the link is down */
    EVB_DURABLE_ASKED,
    EVB_DURABLE_GRANTED, /* it holds the name, and Redis does not know yet where it begins */
    EVB_DURABLE_HELD,    /* and does */
    EVB_DURABLE_REFUSED  /* another process holds it, or Redis refuses */
};

struct evb_durable;

static inline struct evb_durable *evb_durable_of(const evbus_sub *sub) /* NULL: no durable= */
{
    return sub->extra->part[EVB_PART_durable];
}

/* Before the subscription's first event, when its handler is set. `part` has its types. Any thread.
 * 0, or EVBUS_ENOMEM. */
int evb_durable_plan(evbus_sub *sub, struct evb_partition *part, const char *name,
                     struct evb_progress *progress);
void evb_durable_begin(evbus_sub *sub); /* it is registered */
/* Asks for the lease where it is not held, saves what moved, gives back what has ended. */
void evb_durable_look(struct evbus *bus);

#endif
