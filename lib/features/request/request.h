/*
 * request.h - asking: requests that wait for their reply, from their publication to their one end.
 * reply.c is the other side. Loop only, but for the doors of evbus.h.
 */
#ifndef EVB_REQUEST_H
#define EVB_REQUEST_H
#include "base/pending.h"
#include "base/timer.h"
#include "features/features.h"

#define EVB_REPLY_TYPE    "reply" /* of others' replies that name none */
/* Before a request's id in a failure notice, so that older requesters take it for a late reply. */
#define EVB_FAILED_PREFIX "failed:"

struct evb_requests { /* of a bus */
    /* any thread */
    _Atomic int64_t waiting;     /* for their replies */
    _Atomic int64_t own_replies; /* to such, on their way to the loop */
    atomic_int blocked;          /* workers that wait in evbus_request() */
    atomic_int overdue;          /* those of them that have waited for long */
    atomic_uint starvations;     /* how often they were found to block their responder */
    /* loop only */
    struct evb_pendings pendings;
    struct evb_timer due; /* fires when the first of them is due, or earlier */
};

static inline struct evb_requests *evb_requests_of(const struct evbus *bus)
{
    return bus->part[EVB_PART_request];
}

/* A frozen reply to one of this bus's own requests, which may not wait any more. */
void evb_request_answered(struct evbus *bus, evbus_event *reply);
/* Tells the requester why a group has given up, unless the request is answered. The requester
 * reports that at the deadline, because another subscriber may still reply. Best effort. */
void evb_request_failed(struct evbus *bus, const evbus_event *request, const char *message);

#endif
