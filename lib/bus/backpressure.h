/*
 * backpressure.h - publish.wait: a publisher waits until its event finds room in the outbox and in
 * the local backlogs. Without that setting, pace.h uses the same functions. Any thread.
 *
 * Nothing is reserved. An event that has found room is admitted whatever happens meanwhile, so each
 * publishing thread can exceed a limit by one event.
 */
#ifndef EVB_BACKPRESSURE_H
#define EVB_BACKPRESSURE_H
#include "bus/bus.h"

struct evb_demand { /* what one event needs */
    const evbus_event *event;
    struct evb_text type;             /* that local subscribers get: its own, or its batch's */
    const struct evb_partition *part; /* of that type; may be NULL if it does not go to Redis */
    const struct evb_flow *flow;      /* of the input that it follows; NULL: none */
    unsigned how;                     /* how it is delivered locally (local/sub.h); 0: it is not */
    size_t outbox_size;               /* bytes in the outbox; 0: none */
    size_t report_size;               /* bytes as a report or a member of a batch; 0: none */
};

bool evb_backpressure_fits(const struct evbus *bus,
                           const struct evb_demand *demand); /* the outbox */
/* Whether a full backlog of this subscription concerns the publisher of a local event. */
bool evb_backpressure_can_hold_up(const evbus_sub *sub, unsigned how);
bool evb_backpressure_is_full(evbus_sub *sub);
struct evb_fill evb_backpressure_fill(evbus_sub *sub);
/* Whether this thread runs the subscription's handler, or takes events from its queue. */
bool evb_backpressure_is_consumer(const struct evb_thread *thread, const evbus_sub *sub);
/* Waits for a moment, unless there was a wake-up since `wakes` was read. False: all workers would
 * be waiting for a worker. */
bool evb_backpressure_pause(struct evbus *bus, const evbus_event *event, bool needs_worker,
                            unsigned wakes);

/* A quick check. False: evb_backpressure_wait() has to decide. */
bool evb_backpressure_is_clear(const struct evbus *bus, const struct evb_demand *demand);
/* 0, EVBUS_EFULL, or EVBUS_ECLOSED. The caller has a reference to the bus. Sets *backlog, which
 * must be NULL, to a reference if the last obstacle was that subscription's backlog. */
int evb_backpressure_wait(struct evbus *bus, struct evb_thread *thread,
                          const struct evb_demand *demand, bool may_wait, evbus_sub **backlog);
/* Whether this thread is a worker, and others wait for a receiver that needs a worker. */
bool evb_backpressure_has_rivals(struct evbus *bus);
/* Counts a published event in the backlogs that it has entered (local/shortage.h). The caller has a
 * reference to the bus. */
void evb_backpressure_count(struct evbus *bus, struct evb_thread *thread,
                            const struct evb_demand *demand, struct evb_input *input);
struct evb_fill evb_backpressure_measure(struct evb_obstacle obstacle);
void evb_backpressure_wake(struct evbus *bus); /* there may be room, or the bus is closing */

#endif
