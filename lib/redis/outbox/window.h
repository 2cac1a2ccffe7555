/*
 * window.h - the clock and the size of the failover window. A failover loses what the old master
 * had not replicated, so acknowledged events stay in the outbox for a while. The clock runs only
 * while Redis works: a master that is silent or refuses writes may have replicated nothing.
 * Loop only, except the sums.
 */
#ifndef EVB_REDIS_WINDOW_H
#define EVB_REDIS_WINDOW_H
#include "redis/outbox/item.h"
#include <stdatomic.h>

struct evb_window {
    int64_t length_ms; /* fixed after init; 0: nothing is kept */

    /* loop only */
    int64_t heard_ms;   /* monotonic: when Redis last answered */
    int64_t worked_ms;  /* the clock */
    int64_t trimmed_ms; /* `worked_ms` of the last trim */

    /* read by any thread */
    _Atomic int64_t events, bytes;
    _Atomic int64_t held_ms; /* how long events are kept: less than length_ms if room is scarce */
};

/* Redis answered: advances the clock. */
void evb_window_hear(struct evb_window *window);
/* Counts an item that is acknowledged now, or that an earlier process left in the window. */
void evb_window_add(struct evb_window *window, struct evb_item *item);
void evb_window_remove(struct evb_window *window, const struct evb_item *item);

#endif
