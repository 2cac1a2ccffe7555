/*
 * window.h - events that Redis has acknowledged lately, kept for a new master: a failover loses
 * what the old one had not passed on yet. Loop only, except the sums.
 */
#ifndef EVB_REDIS_WINDOW_H
#define EVB_REDIS_WINDOW_H
#include "redis/outbox/item.h"
#include <stdatomic.h>

struct evb_window {
    int64_t length_ms; /* fixed after init; 0: nothing is kept */

    /* loop only */
    struct evb_node items; /* in the order of their answers */
    int64_t heard_ms;      /* monotonic: when Redis last answered */
    int64_t worked_ms;     /* for so long it has worked: silence does not count */
    int64_t trimmed_ms;    /* `worked_ms` of the last trim */

    /* read by any thread */
    _Atomic int64_t events, bytes;
    _Atomic int64_t held_ms; /* how long events are kept: less than length_ms if room is scarce */
};

void evb_window_init(struct evb_window *window);
void evb_window_fini(struct evb_window *window);
/* Owns the item from now on, which has had its report. False: it is not kept, and the caller's. */
bool evb_window_keep(struct evb_window *window, struct evb_item *item);
/* Redis answered something else than an event. */
void evb_window_hear(struct evb_window *window);
/* Lets go of events since whose answer Redis has worked for longer than the window, and then of the
 * oldest until so much is left. A master that was silent may have passed on nothing meanwhile, even
 * if it answers again: no event grows old then. */
void evb_window_trim(struct evb_window *window, int64_t max_events, int64_t max_bytes);
/* Moves to `out` what the server does not have: of the scripts' events those with a number above
 * `mark`; others if `moved`, for nothing tells. The rest stays, for its replicas may lack it. */
void evb_window_take(struct evb_window *window, uint64_t mark, bool moved, struct evb_node *out);

#endif
