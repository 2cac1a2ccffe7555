/*
 * oversize.h - finds an event that is too large for Redis, so that it blocks no later one.
 *
 * At client-query-buffer-limit, Redis closes the connection without a reply, which looks like any
 * other disconnection. So a large event that has been in flight at two of them is held back for a
 * pause on each new connection. It fails only if several connections in a row outlast their pause,
 * and end as soon as the event is sent. A connection that ends during a pause clears the event.
 * Loop only.
 */
#ifndef EVB_REDIS_OVERSIZE_H
#define EVB_REDIS_OVERSIZE_H
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct evb_redis;

enum { EVB_OVERSIZE_BYTES = 1024 * 1024 }; /* Redis accepts no lower limit */

struct evb_oversize {
    uint64_t seq;      /* of the suspected event; 0: none */
    int closes;        /* consecutive disconnections that have followed it */
    int64_t sent_ms;   /* monotonic: when a large event was last written */
    int64_t window_ms; /* a disconnection counts if it comes this soon after that */
};

/* Call it before the outbox is rewound, when a READY connection has ended with `error`. */
void evb_oversize_note_loss(struct evb_redis *redis, int error);
/* True if the outbox must not write its next event now. Only needed while `seq` is set. */
bool evb_oversize_holds(struct evb_redis *redis);
/* Fails the oldest unanswered event, for which Redis has sent EVB_ERROR_TOO_LARGE. False: that
 * error is about something else. */
bool evb_oversize_refuse(struct evb_redis *redis);

#endif
