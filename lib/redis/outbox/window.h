/*
 * window.h - the clocks and the size of the failover window. A failover loses what the old master
 * had not replicated, so acknowledged events stay in the outbox for a while. A master that is
 * silent or refuses writes may have replicated nothing, so while the window holds stored events,
 * those of script calls age only by accepted writes. Any reply ages the other events.
 * Loop only, except the sums.
 */
#ifndef EVB_REDIS_WINDOW_H
#define EVB_REDIS_WINDOW_H
#include "redis/outbox/account.h"
#include "redis/outbox/item.h"
#include <stdatomic.h>

struct evb_window_clock {
    int64_t heard_ms;  /* monotonic: when it last advanced */
    int64_t worked_ms; /* its time */
};

struct evb_window {
    /* fixed after init */
    int64_t length_ms;           /* 0: nothing is kept */
    struct evb_account *account; /* borrowed */

    /* loop only */
    struct evb_window_clock replies, writes;
    int64_t trimmed_ms; /* the time of `replies` at the last trim */
    int64_t stored;     /* how many of `events` Redis has stored */

    /* read by any thread */
    _Atomic int64_t events, bytes;
    _Atomic int64_t held_ms; /* how long events are kept: less than length_ms if room is scarce */
};

void evb_window_hear(struct evb_window *window);       /* Redis answered */
void evb_window_hear_write(struct evb_window *window); /* Redis accepted a write */
int64_t evb_window_age_ms(const struct evb_window *window, const struct evb_item *item);
/* Counts an item that is acknowledged now, or that an earlier process left in the window. */
void evb_window_add(struct evb_window *window, struct evb_item *item);
void evb_window_remove(struct evb_window *window, const struct evb_item *item);

#endif
