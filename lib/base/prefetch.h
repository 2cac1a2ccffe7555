/*
 * prefetch.h - an adaptive window: how many events a consumer keeps in flight, so that a distant
 * server does not leave its handler idle. Groups, claims and the history's reader use it. One
 * thread at a time.
 *
 * The size is what the handler has recently finished in EVB_PREFETCH_TRIPS round trips. While the
 * window limits the rate, it therefore grows by that factor with each round trip. A consumer that
 * alternates between fetching and handling then waits for a quarter of its time.
 *
 * A window that was filled for a fast handler is too large once the handler slows or hangs. The
 * consumer then keeps what the handler finishes in EVB_PREFETCH_HOLD_MS, and returns the excess.
 */
#ifndef EVB_PREFETCH_H
#define EVB_PREFETCH_H
#include <stdint.h>

enum { EVB_PREFETCH_TRIPS = 4, EVB_PREFETCH_MOST = 4096, EVB_PREFETCH_HOLD_MS = 2000 };

struct evb_prefetch {
    /* fixed after init */
    int64_t least, most; /* events */

    int64_t max_bytes; /* the owner may change it */
    int64_t size;
    int64_t event_bytes; /* of a recent event */
    int64_t finished;    /* events in the current period */
    int64_t since_us;    /* monotonic: when that period began */
    int64_t ceiling;     /* replaces `most` after a lost connection, */
    int64_t ceiling_us;  /* until then */

    int64_t held_since_us; /* monotonic: evb_prefetch_excess() measures from here; 0: it does not */
    int64_t held_finished; /* events since then */
};

/* The size begins at `least` and never falls below it. It grows only as far as its events fit into
 * `max_bytes`. */
void evb_prefetch_init(struct evb_prefetch *window, int64_t least, int64_t most, int64_t max_bytes);
void evb_prefetch_weigh(struct evb_prefetch *window, int64_t bytes); /* of an arriving event */
/* A negative `count` corrects an earlier call. */
void evb_prefetch_finish(struct evb_prefetch *window, int64_t count);
/* Adapts the size and returns it. `round_trip_us` 0: unknown. */
int64_t evb_prefetch_update(struct evb_prefetch *window, int64_t now_us, int64_t round_trip_us);
/* How many of the consumer's `unstarted` events it should return; the size shrinks to the rest.
 * Call it a few times a second, until `unstarted` is at most `least`. An excess is reported once
 * per EVB_PREFETCH_HOLD_MS, so a shorter stall returns nothing. */
int64_t evb_prefetch_excess(struct evb_prefetch *window, int64_t now_us, int64_t unstarted);
/* The connection closed during a read, which may have exceeded client-output-buffer-limit. The
 * window starts again, and stays much smaller for a while. */
void evb_prefetch_cut(struct evb_prefetch *window, int64_t now_us);

#endif
