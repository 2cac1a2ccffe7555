/* subscribe.h - subscriptions and queues on a bus: what their public calls share. Any thread. */
#ifndef EVB_SUBSCRIBE_H
#define EVB_SUBSCRIBE_H
#include "bus/bus.h"
#include "bus/health.h"
#include "bus/sub_options.h"

enum { EVB_DECISION_OPEN, EVB_DECISION_GOOD }; /* negative: an error */

/* The outcome of a setup step in Redis that a subscription needs before it receives events.
 * Protected by the subscription's lock; changes signal the subscription's condition variable. */
struct evb_decision {
    int result;    /* EVB_DECISION_* */
    char why[240]; /* the error message; while undecided, the failure that is being retried */
};

void evb_decision_set(evbus_sub *sub, struct evb_decision *decision, int result, const char *why);
/* Waits for the decision. 0, or an error whose message begins with `what`. */
int evb_decision_wait(evbus_sub *sub, const struct evb_decision *decision, const char *what,
                      int timeout_ms);
/* For a feature's fault(): the error or failure that the decision holds, else 0. */
int evb_decision_fault(evbus_sub *sub, const struct evb_decision *decision, const char *what,
                       char why[EVB_REASON_TEXT]);

/* Closes the queues of a bus: queued events remain readable. */
void evb_queues_close(struct evbus *bus);
/* Calls `test` for each queue. True: it returned true for one, or there was no memory. */
bool evb_queues_any(struct evbus *bus, bool (*test)(evbus_queue *queue));
/* Events that wait for handlers and in queues; -1: no memory to count them. */
int64_t evb_bus_queued(const struct evbus *bus);
/* Subscriptions by EVB_SCOPE_*. False: no memory to count them. */
bool evb_bus_scopes(const struct evbus *bus, int64_t count[EVB_SCOPES]);

#endif
