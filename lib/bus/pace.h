/*
 * pace.h - backpressure without publish.wait. A publish call waits while a full receiver drains. A
 * receiver that has stalled is skipped, so that it holds up no other. Any thread.
 */
#ifndef EVB_PACE_H
#define EVB_PACE_H
#include "bus/backpressure.h"
#include "local/diversion.h"

struct evb_omissions { /* the receivers that do not take an event now */
    bool outbox;
    struct evb_skips *skips; /* ref; NULL: no subscription */
};

/* Whether an event may need more than room in the outbox. */
static inline bool evb_pace_is_strained(const struct evbus *bus)
{
    return atomic_load(&bus->metrics.full_backlogs) | atomic_load(&bus->metrics.diverted);
}

/* Waits if the call's `flags` and its thread allow that, and sets *omitted. 0, EVBUS_ECLOSED,
 * EVBUS_ENOMEM, or with EVBUS_TRY EVBUS_EFULL. The caller has a reference to the bus. */
int evb_pace_wait(struct evbus *bus, struct evb_thread *thread, const struct evb_demand *demand,
                  int flags, struct evb_omissions *omitted);
/* The subscriptions that a finished batch skips, as a reference in *skips. `is_promised`: the calls
 * of its members have succeeded, so no subscription misses it. 0, or EVBUS_ENOMEM. Loop only. */
int evb_pace_batch(struct evbus *bus, struct evb_thread *thread, const struct evb_demand *demand,
                   bool is_promised, struct evb_skips **skips);
/* Whether a call that cannot wait may exceed the limits of the outbox with `size` bytes. */
bool evb_pace_may_overdraw(const struct evb_partition *part, size_t size);
bool evb_pace_is_partial(const struct evb_omissions *omitted); /* a receiver misses the event */
/* Fails with EVBUS_EPARTIAL, and names those receivers. */
int evb_pace_fail_partial(const struct evbus *bus, const struct evb_demand *demand,
                          const struct evb_omissions *omitted);

#endif
