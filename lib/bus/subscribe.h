/* subscribe.h - subscriptions and queues on a bus: what their public calls share. Any thread. */
#ifndef EVB_SUBSCRIBE_H
#define EVB_SUBSCRIBE_H
#include "bus/bus.h"
#include "bus/health.h"
#include "bus/sub_options.h"

enum { EVB_DECISION_OPEN, EVB_DECISION_GOOD }; /* less: an error */

/* What a feature waits to hear from Redis before its subscription gets events. Under the
 * subscription's lock; its condition tells of changes. */
struct evb_decision {
    int result;    /* EVB_DECISION_* */
    char why[240]; /* of an error; or, while it is open, of a failure that is being retried */
};

void evb_decision_set(evbus_sub *sub, struct evb_decision *decision, int result, const char *why);
/* 0, or the error with a sentence; `what` begins it. */
int evb_decision_wait(evbus_sub *sub, const struct evb_decision *decision, const char *what,
                      int timeout_ms);
/* For a feature's fault(): the error or failure that the decision holds, else 0. */
int evb_decision_fault(evbus_sub *sub, const struct evb_decision *decision, const char *what,
                       char why[EVB_REASON_TEXT]);

/* Closes the queues of a bus: what waits in them stays. */
void evb_queues_close(struct evbus *bus);
/* Calls `test` for each queue. True: it returned true for one, or there was no memory. */
bool evb_queues_any(struct evbus *bus, bool (*test)(evbus_queue *queue));
/* Events that wait for handlers and in queues; -1: no memory to count them. */
int64_t evb_bus_queued(const struct evbus *bus);
/* Subscriptions by EVB_SCOPE_*. False: no memory to count them. */
bool evb_bus_scopes(const struct evbus *bus, int64_t count[EVB_SCOPES]);

#endif
